// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/crowds.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/detail/scope_exit.hpp"
#include "distlock/detail/sleeper.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/release_scripts.hpp"
#include "distlock/protocol/takes_a_lock.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/client_identity.hpp"
#include "distlock/transport/connections.hpp"
#include "distlock/transport/conversation.hpp"
#include "distlock/transport/question.hpp"
#include "distlock/transport/stream.hpp"

#include <algorithm>
#include <chrono>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <memory>
#include <optional>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::detail {

/// A lock's transport (connection.hpp) over the connections that all threads of the process share. For one thread at a time. (It is long because it has
/// all of the optional members.)
template <threading_clock Clock>
class borrower {
public:
    using time_point = lease_clock::time_point;
    using access = std::shared_ptr<server_access<Clock>>;
    using handle = typename conversation<Clock>::handle;

    /// See exchange.
    static constexpr bool has_one_server = true;

    explicit borrower(access of)
        : of_{std::move(of)} {}
    borrower(const borrower&) = delete;
    borrower& operator=(const borrower&) = delete;
    ~borrower() = default;

    reply execute(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec) {
        return finish(ask(argv, deadline), deadline, ec);
    }

    /// Sends a command that blocks at the server, over a connection that no other thread uses meanwhile. At the deadline, or when a stop is
    /// requested, tells the server to end the command, and still returns its reply. Returns nil if there is no free and open connection within 20 ms:
    /// the waiter cannot hear a call meanwhile, so it has to ask.
    reply await(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec) {
        return await(argv, deadline, std::stop_token{}, ec);
    }
    reply await(std::span<const std::string_view> argv, time_point deadline, const std::stop_token& stop,
                std::error_code& ec) {
        constexpr std::chrono::milliseconds moment{20};
        const auto patience = std::min(deadline, Clock::now() + moment);
        if (auto over = take_open(patience, patience, stop)) {
            return block_over(std::move(over), argv, deadline, stop, ec);
        }
        ec.clear();
        return {};
    }
    /// The same, but waits for a connection until the deadline.
    reply block(std::span<const std::string_view> argv, time_point deadline, const std::stop_token& stop,
                std::error_code& ec) {
        if (protocol::waits_for_a_call(argv)) { // of a lock over a user's wrapper
            return await(argv, deadline, stop, ec);
        }
        // A lost release goes with the next command. This one uses another connection, so it spares the shared one a little of its time.
        if (const auto now = Clock::now(); deadline > now && !stop.stop_requested() && common().has_unsent()) {
            common().finish(now + std::min<lease_clock::duration>((deadline - now) / 10, longest_farewell / 2));
        }
        if (auto over = here().take(deadline, stop)) {
            return block_over(std::move(over), argv, deadline, stop, ec);
        }
        ec = errc::unreachable;
        reason_ = "all " + std::to_string(of_->to.options().connections) + " connections are in use";
        return {};
    }

    /// Sends `change` and then `blocking`, which may block at the server for `longest` (WAIT), over one stream. That is an extra connection, unless
    /// none is free or can be opened. Returns the reply to `change`, which should be 1, and puts the other into `answer`.
    reply execute_and_wait(std::span<const std::string_view> change, std::span<const std::string_view> blocking,
                           lease_clock::duration longest, reply& answer, time_point deadline, std::error_code& ec) {
        const auto first = write(change, command_timeout());
        const auto second = write(blocking, command_timeout() + longest);
        second->blocks_for = longest;
        auto extra = find_room(second, deadline, ec);
        if (ec) {
            return {};
        }
        if (extra) {
            first->patience = std::min(first->patience, busy_machine + 2 * latest_answer());
            second->patience = first->patience + longest;
        }
        auto& over = extra ? *extra : common();
        over.ask(first, deadline);
        over.ask(second, deadline);
        auto changed = finish_over(over, first, deadline, ec);
        if (ec) {
            over.give_up(*second);
            here().close_idle(); // what has broken one idle connection has probably broken them all
        } else {
            answer = finish_over(over, second, deadline, ec);
            insist_on_stream(first->stream, *second, ec);
        }
        if (extra) {
            if (ec || !changed.is_integer(1)) { // it may lead to another server than the shared one does
                extra->drop(conversation<Clock>::any_stream);
            }
            here().give_back(std::move(extra));
        } else {
            std::erase(spare_, second); // other threads may still look at it
        }
        return changed;
    }
    /// Has the next check of the master ask another sentinel.
    void doubt_master() { common().doubt_master(); }

    // ---- to send now, and read the reply later

    void send(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec) {
        if (auto asked = start(argv, deadline, ec)) {
            post(std::move(asked));
        }
    }
    /// The same, but returns the question, which the caller passes to finish(). Returns nullptr if it was not sent.
    handle start(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec) {
        ec.clear();
        auto asked = ask(argv, deadline);
        if (!wait_until_sent(asked, deadline)) {
            common().give_up(*asked);
        }
        if (asked->is_settled() && asked->stream == 0) {
            if (const auto refusal = take_answer(asked, ec);
                refusal.is_error()) { // of the login, or of the right to release locks
                reason_ = refusal.text();
            }
            ec = errc::unreachable;
            return nullptr;
        }
        if (std::exchange(unfinished_, asked) && !argv.empty() && argv.front() == "WAIT") {
            wait_behind_write_ = asked;
        }
        return asked;
    }
    /// The same without waiting for a connection.
    handle ask(std::span<const std::string_view> argv, time_point until = {}) {
        auto asked = write(argv, command_timeout());
        // Sending to a full socket does not notice a stop. The wait for the reply does, and sends the rest.
        common().ask(asked, until, stop().stop_possible() ? Clock::now() + shortest_exchange : until);
        return asked;
    }
    /// The same for a release that the caller repeats by itself if necessary. Releases that are sent together share the text of their script.
    handle ask_to_release(std::span<const std::string_view> argv) {
        auto asked = write_release(argv);
        common().ask(asked, {});
        return asked;
    }
    /// Returns false if the command still waits for a connection at the deadline, or when a stop is requested.
    bool wait_until_sent(const handle& asked, time_point deadline) {
        return until_stop(deadline, stop(), {},
                          [&](time_point until) { return common().wait_until_sent(*asked, bell_, until); });
    }
    /// Returns false if the reply has not arrived by `until`. The command goes on all the same, until finish() or give_up().
    bool wait_for(const handle& asked, time_point until) { return common().wait(*asked, bell_, until); }
    void give_up(const handle& asked) { common().give_up(*asked); }
    reply finish(const handle& asked, time_point deadline, std::error_code& ec) {
        auto& over = common();
        auto answer = finish_over(over, asked, deadline, ec);
        open_attempt_ = asked->takes_a_lock && ec ? asked : nullptr;
        if (asked == unfinished_) {
            unfinished_.reset();
        }
        if (asked == wait_behind_write_) {
            wait_behind_write_.reset();
            insist_on_stream(stream_, *asked, ec);
        }
        if (asked->is_settled() && asked->stream != 0 && std::exchange(stream_, asked->stream) != asked->stream) {
            address_ = over.address();
        }
        return answer;
    }
    void entrust(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec) {
        const auto attempt = take_open_attempt();
        const auto ask_release = [&] {
            auto made = write_release(argv);
            made->is_release = true;
            made->undoes = attempt;
            common().ask(made, deadline);
            return made;
        };
        here();
        for (const auto& each : posted_) { // a quorum does not wait for all its masters
            if (each->takes_a_lock && !each->is_settled()) {
                common().note_undone(*each);
            }
        }
        // A server that hangs finds this copy behind our attempt, even if we get no other connection to it. The caller waits for the second one.
        if (attempt && common().is_overdue()) {
            ask_release();
        }
        auto asked = ask_release();
        common().wait_until_sent(*asked, bell_, deadline);
        ec.clear();
        post(std::move(asked));
    }
    /// Returns the last command if that was an attempt to lock and had no reply in time; otherwise nullptr. The next release is its undo.
    handle take_open_attempt() noexcept { return std::move(open_attempt_); }
    reply receive(time_point deadline, std::error_code& ec) {
        here();
        if (posted_.empty()) {
            ec = errc::unknown_outcome;
            reason_ = "there is no reply to wait for";
            return {};
        }
        const auto oldest = std::move(posted_.front());
        posted_.erase(posted_.begin());
        return finish(oldest, deadline, ec);
    }
    /// The same without waiting: returns nullopt if the reply has not arrived.
    std::optional<reply> try_receive(std::error_code& ec) {
        ec.clear();
        auto& over = common();
        if (!posted_.empty() && !posted_.front()->is_settled()) {
            over.go_on();
        }
        return posted_.empty() || !posted_.front()->is_settled() ? std::nullopt : std::optional{receive({}, ec)};
    }
    std::uint64_t sent() const noexcept { return sent_; }
    std::uint64_t received() const noexcept { return sent_ - posted_.size(); }
    /// Tries until `until` to send the releases that no thread waits for any more. Returns false if a command older than 50 ms is still unanswered.
    bool settle_releases(time_point until) {
        const bool are_settled = common().finish(until);
        if (!are_settled) {
            make_room();
        }
        return are_settled;
    }

    // ---- to ask several servers at once

    readiness ready(time_point until) {
        auto& over = common();
        const auto is = over.ready(until);
        if (is != readiness::now) {
            reason_ = over.last_error();
        }
        return is;
    }
    /// See conversation.
    bool awaits_sentinels() { return may_move() && common().awaits_sentinels(); }
    /// See conversation.
    std::uint64_t failovers() { return common().failovers(); }
    /// See conversation.
    bool rests() {
        const bool does = common().rests();
        if (does) {
            reason_ = common().last_error();
        }
        return does;
    }
    /// False if the command that has ended last never left this process. An error reply to it is then a refusal of our login.
    bool was_sent() const noexcept { return was_sent_; }
    /// True if the last attempt to connect has failed, whichever lock made it.
    bool has_failed() { return common().has_failed(); }
    /// See conversation.
    bool is_unresponsive() { return common().is_unresponsive(); }
    /// See conversation.
    bool expects_to_reconnect() { return common().expects_to_reconnect(); }
    /// When the latest reply has arrived, for whichever lock.
    time_point heard_at() { return common().heard_at(); }
    /// See conversation.
    lease_clock::duration backlog() { return common().backlog(); }
    /// Connects, sends and reads as far as that is possible without waiting.
    void go_on() { common().go_on(); }
    /// Waits until ready() or try_receive() of one of them may make progress, or until `until`, but never longer than 5 ms.
    template <std::derived_from<borrower> Own>
    static void wait_any(std::span<Own* const> which, time_point until) {
        if (which.empty()) {
            return;
        }
        constexpr std::chrono::milliseconds longest{5}; // a connection may be due for its next attempt
        constexpr std::chrono::milliseconds moment{1};  // a wait for streams does not notice other threads' calls
        const borrower& first = *which.front();
        std::vector<stream*> watched;
        const stream_source* source = nullptr;
        std::vector<bool> leads;
        leads.reserve(which.size());
        // Also after an exception: nobody could use a connection whose lead is not given back.
        const scope_exit at_the_end{[&] {
            for (std::size_t i = 0; i < leads.size(); ++i) {
                borrower& each = *which[i];
                each.common().give_lead_back(each.next_posted(), leads[i]);
            }
        }};
        for (borrower* const each : which) {
            auto* const its = each->common().take_lead(each->next_posted(), first.bell_);
            leads.push_back(its != nullptr);
            if (its != nullptr &&
                (source == nullptr || source->kind_of_streams() == each->of_->to.source().kind_of_streams())) {
                source = &each->of_->to.source();
                watched.push_back(its);
            }
        }
        const auto now = Clock::now();
        if (source == nullptr) {
            first.bell_->sleep_until(std::min(until, now + longest));
        } else {
            const bool are_all = watched.size() == which.size();
            source->wait_any(watched, std::min(until, now + (are_all ? longest : moment)));
        }
    }

    /// The threads that wait for locks of this server.
    crowds<Clock>& waiting() { return here().waiting; }

    /// Closes the connection that brought the last reply, unless it has been closed already.
    void drop() { common().drop(stream_); }
    /// See exchange. Asks the sentinels.
    /// @{
    bool may_move() const noexcept { return of_->to.moves(); }
    bool has_moved(time_point until, std::span<const std::string_view> last_words = {}) {
        const auto found = common().next_stream(std::min(until, Clock::now() + command_timeout()), last_words);
        return std::exchange(expected_stream_, found) != found || !common().is_open();
    }
    /// @}
    std::string_view address() const noexcept { return address_.empty() ? of_->to.address() : address_; }
    std::string_view last_error() const noexcept { return reason_; }

    /// From now on, a wait for a reply also ends when a stop is requested. `stop` has to exist until the next call of obey(); nullptr turns this
    /// off.
    void obey(const std::stop_token* stop) noexcept { stop_ = stop; }

    /// Sends ASKING in front of the next command, because the cluster is moving its slot to this server (ASK).
    void ask_before_next() noexcept { is_asking_ = true; }
    /// Says how long an answer takes. In a cluster, the latest answer may have come from any node.
    void expect(lease_clock::duration answer) noexcept { expected_answer_ = answer; }
    /// See exchange.
    std::uint64_t next_stream() { return common().next_stream({}); }
    /// True if the next command has to wait for a new connection.
    bool has_to_connect() { return common().has_to_connect(); }
    bool is_open() { return common().is_open(); }

private:
    // Before a WAIT the lock is taken, and the server has just answered. So an extra connection only gets this long and a few round trips.
    static constexpr std::chrono::milliseconds busy_machine{400};

    lease_clock::duration command_timeout() const noexcept { return of_->to.options().command_timeout; }
    lease_clock::duration latest_answer() { return std::max(waiting().latest_answer.load(), expected_answer_); }

    /// Returns an extra connection for a WAIT, or nullptr if it is to go over the shared one. Sets `ec` if it cannot be sent at all.
    std::unique_ptr<conversation<Clock>> find_room(const handle& blocking, time_point deadline, std::error_code& ec) {
        constexpr int round_trips_to_connect = 6; // with sentinels and TLS
        const auto trip = latest_answer();
        const auto now = Clock::now();
        const auto half_time = now + (deadline - now) / 2;
        auto extra = take_open({}, std::min(now + busy_machine + round_trips_to_connect * trip, half_time), stop());
        bool is_admitted = false;
        if (!extra) {
            typename crowds<Clock>::place in_line{waiting(), {}, now, half_time, stop()}; // no lock has the empty key
            const bool has_turn = in_line.wait(half_time);
            // Nobody may be left to read the replies that make room, so the first in line has to look.
            for (const auto since = Clock::now(); has_turn && !extra && !stop().stop_requested();) {
                is_admitted = here().admit_to_common(blocking);
                if (is_admitted || Clock::now() >= half_time) {
                    break;
                }
                const auto pause = (Clock::now() - since) / 4 + std::chrono::milliseconds{1};
                Clock::sleep_until(std::min(Clock::now() + pause, half_time), stop());
                extra = take_open({}, std::min(Clock::now() + trip, half_time), stop());
            }
        }
        ec.clear();
        if (extra) {
            return extra;
        }
        if (stop().stop_requested()) { // on the shared connection, WAIT would hold up the caller's own release
            ec = errc::unreachable;
            reason_ = "a stop was requested";
        } else if (!is_admitted && waiting().lacked_replicas) { // if they answer, one more WAIT does no harm
            ec = errc::unreachable;
            reason_ = "all connections are waiting for replicas";
        }
        return nullptr;
    }

    /// The connections of this process. A forked child first forgets what belongs to its parent.
    connections<Clock>& here() {
        if (!process_.is_current()) {
            here_ = of_->by_process.share();
            bell_ = std::make_shared<sleeper<Clock>>();
            posted_.clear(); // the parent has sent these
            spare_.clear();
            unfinished_.reset();
            process_.renew();
        }
        return *here_;
    }
    conversation<Clock>& common() { return here().common; }

    handle write(std::span<const std::string_view> argv, lease_clock::duration patience) {
        here();
        const auto found = std::ranges::find_if(spare_, [](const handle& each) { return each->is_free(); });
        handle made;
        if (found != spare_.end()) {
            made = std::move(*found);
            spare_.erase(found);
        } else {
            made = std::make_shared<question<Clock>>();
        }
        made->write(argv, patience, std::exchange(is_asking_, false));
        made->takes_a_lock = protocol::takes_a_lock(argv);
        return made;
    }
    handle write_release(std::span<const std::string_view> argv) {
        auto made = write(argv, command_timeout());
        made->cut_out_script(protocol::script_of_release(argv));
        return made;
    }
    void post(handle asked) {
        posted_.push_back(std::move(asked));
        ++sent_;
    }
    question<Clock>* next_posted() const noexcept { return posted_.empty() ? nullptr : posted_.front().get(); }

    /// WAIT only counts what its own stream has written. Over a new one, it may report replicas that lack the write.
    void insist_on_stream(std::uint64_t of_write, const question<Clock>& its_wait, std::error_code& ec) {
        if (!ec && its_wait.stream != of_write) {
            ec = errc::unknown_outcome;
            reason_ = "the connection broke between the two commands";
        }
    }

    /// Closes our idle connections if the shared one cannot connect. The server may be full, and over TLS it does not say so.
    void make_room() {
        if (has_failed()) {
            here().close_idle();
        }
    }

    reply take_answer(const handle& asked, std::error_code& ec) {
        reply answer;
        was_sent_ = !asked->is_settled() || asked->stream != 0;
        if (asked->is_settled()) {
            answer = std::move(asked->answer);
            ec = asked->failure ? make_error_code(*asked->failure) : std::error_code{};
            reason_ = asked->reason ? *asked->reason : std::string{};
            if (!was_sent_) {
                address_ = common().address(); // the sentinels may have named another server
                make_room();
            }
        } else {
            ec = errc::unknown_outcome;
            // A release stays queued if connecting fails.
            reason_ = asked->is_release && has_failed() ? common().last_error() : "no reply in time";
        }
        constexpr std::size_t most = 4;
        if (spare_.size() < most && !(ec && asked->takes_a_lock)) { // an undo may refer to a failed attempt
            spare_.push_back(asked);
        }
        return answer;
    }

    std::stop_token stop() const noexcept { return stop_ != nullptr ? *stop_ : std::stop_token{}; }

    /// Calls `wait` until it returns true. Gives up at the deadline, or when a stop is requested. Notices a stop after `deafness`, or after 50 ms if
    /// that is longer.
    template <class Wait>
    static bool until_stop(time_point deadline, const std::stop_token& stop, lease_clock::duration deafness,
                           Wait wait) {
        deafness = std::max<lease_clock::duration>(deafness, std::chrono::milliseconds{50});
        for (;;) {
            const auto wake = stop.stop_possible() ? std::min(deadline, Clock::now() + deafness) : deadline;
            if (wait(wake)) {
                return true;
            }
            // If the command times out, wait() returns before `wake`.
            if (stop.stop_requested() || wake == deadline || Clock::now() < wake) {
                return false;
            }
        }
    }
    /// Waits for the reply. Returns false if it has not arrived.
    bool wait(conversation<Clock>& over, question<Clock>& asked, time_point deadline, const std::stop_token& stop,
              lease_clock::duration deafness = {}) {
        bool cannot_send = false; // we may learn that at the very end of a step, and the next step would not know
        const auto step = [&](time_point until) { return over.wait(asked, bell_, until, &cannot_send) || cannot_send; };
        return until_stop(deadline, stop, deafness, step) && asked.is_settled();
    }
    /// Takes an extra connection. Returns nullptr if none is free by `free_by`, or if it is not open by `open_by`; then the next caller goes on
    /// connecting.
    std::unique_ptr<conversation<Clock>> take_open(time_point free_by, time_point open_by,
                                                   const std::stop_token& stop) {
        auto extra = here().take(free_by, stop);
        const auto opens_by = [&](time_point wake) { return extra->opens_by(wake); };
        if (extra && !(here().admit_to_connect(*extra) && until_stop(open_by, stop, {}, opens_by))) {
            here().give_back(std::move(extra));
        }
        return extra;
    }
    reply finish_over(conversation<Clock>& over, const handle& asked, time_point deadline, std::error_code& ec) {
        // Even after a stop, wait for as long as an answer usually takes: the caller wants to know that nothing is left on the server.
        if (!wait(over, *asked, deadline, stop(), 2 * latest_answer())) {
            over.give_up(*asked);
        }
        return take_answer(asked, ec);
    }
    reply block_over(std::unique_ptr<conversation<Clock>> over, std::span<const std::string_view> argv,
                     time_point deadline, const std::stop_token& stop, std::error_code& ec) {
        constexpr std::chrono::hours endless{24 * 365};
        const auto asked = write(argv, endless);
        over->ask(asked, deadline);
        const bool is_answered = outwait(*over, *asked, deadline, stop);
        auto answer = take_answer(asked, ec);
        if (!is_answered || answer.is_error()) { // after an error, the server may not be the one to ask any more
            over->drop(conversation<Clock>::any_stream);
        }
        here().give_back(std::move(over));
        return answer;
    }
    /// Waits for the reply to a blocking command. At the deadline, or when a stop is requested, tells the server to end the command. Returns false
    /// if there is still no reply 100 ms later.
    bool outwait(conversation<Clock>& over, question<Clock>& asked, time_point deadline, const std::stop_token& stop) {
        if (wait(over, asked, deadline, stop)) {
            return true;
        }
        over.give_up(asked);
        constexpr std::chrono::milliseconds moment{10}; // then unblock again: the command may have arrived only now
        const auto limit = Clock::now() + longest_farewell;
        while (!asked.is_settled() && Clock::now() < limit && unblock(over.self(), limit)) {
            over.wait(asked, bell_, std::min(limit, Clock::now() + moment));
        }
        return asked.is_settled();
    }
    /// Tells the server to end the command that blocks our connection (https://redis.io/docs/latest/commands/client-unblock/). Compares the address
    /// too, because after a failover another client may have our ID. Returns false if it does not work.
    ///
    /// CLIENT UNBLOCK crashes older servers if the command has not begun because writes are paused, as in a failover
    /// (https://github.com/valkey-io/valkey/pull/2117). So first make sure that the command has arrived, and that a script runs behind it: a pause
    /// holds up scripts too.
    bool unblock(const client_identity& who, time_point until) {
        if (!who.is_known()) {
            return false;
        }
        std::error_code ec;
        const auto tell = [&](std::initializer_list<std::string_view> argv) {
            auto asked = write({argv.begin(), argv.size()}, command_timeout());
            common().ask(asked, until);
            return asked;
        };
        const auto answer_to = [&](const handle& asked) {
            common().wait(*asked, bell_, until);
            common().give_up(*asked);
            return take_answer(asked, ec);
        };
        const auto listing = tell({"CLIENT", "LIST", "ID", who.id});
        const bool runs_scripts = answer_to(tell({"EVAL", "return 1", "0"})).is_integer();
        const auto found = answer_to(listing);
        if (!runs_scripts || !found.is_string() || client_identity::in(found.text()) != who) {
            return false;
        }
        return !is_blocked(found.text()) || answer_to(tell({"CLIENT", "UNBLOCK", who.id})).is_integer();
    }

    const access of_;
    std::shared_ptr<connections<Clock>> here_ = of_->by_process.share();
    process_mark process_{}; // the process that has used this object last
    bool is_asking_ = false;
    bool was_sent_ = true;
    handle open_attempt_;      // see take_open_attempt()
    handle unfinished_;        // the last command of start(), until its reply is read
    handle wait_behind_write_; // a WAIT that has followed such a command
    const std::stop_token* stop_ = nullptr;
    lease_clock::duration expected_answer_{};
    typename conversation<Clock>::bell bell_ = std::make_shared<sleeper<Clock>>();
    std::vector<handle> posted_; // sent, but their replies have not been received
    std::vector<handle> spare_;  // to be used again
    std::uint64_t sent_ = 0;
    std::uint64_t stream_ = 0;          // that brought the last reply
    std::uint64_t expected_stream_ = 1; // at the last call of has_moved()
    std::string address_;               // of that stream's server
    std::string reason_;
};

} // namespace distlock::detail
