// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/engine/exchange.hpp"
#include "distlock/engine/votes.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/redlock.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <type_traits>
#include <utility>
#include <vector>

namespace distlock::detail {

/// One master of a quorum: sends it a command and reads its vote, both without waiting. Reconnects along the way.
///
/// (This is one long class because each step has to keep the vote, and what the master may hold, in agreement with what was sent.)
template <parallel_connection Conn, clock_source Clock>
class voter {
public:
    using time_point = lease_clock::time_point;
    using duration = lease_clock::duration;
    using channel_type = typename channel<Conn>::type;

    /// Its connection can send a release again if necessary.
    static constexpr bool entrusts = exchange<Conn>::entrusts;

    /// `patience`: how long it may take to answer.
    voter(Conn& over, vote& its, duration patience)
        : conn_{over}
        , vote_{its}
        , patience_{patience} {}
    voter(const voter&) = delete;
    voter& operator=(const voter&) = delete;
    ~voter() = default;

    std::remove_reference_t<channel_type>& connection() noexcept { return conn_; }

    std::string name() const { return std::string{address_of(conn_, "a master")}; }

    /// Changes how long it may take to answer.
    void allow(duration patience) noexcept { patience_ = patience; }

    /// True if it has just refused our login, and should be left alone.
    bool wants_rest() {
        if constexpr (requires { conn_.rests(); }) {
            return conn_.rests();
        } else {
            return false;
        }
    }

    /// True if it is probably well, and has only closed its connection.
    bool expects_to_reconnect() {
        if constexpr (requires { conn_.expects_to_reconnect(); }) {
            return conn_.expects_to_reconnect();
        } else {
            return false;
        }
    }

    /// Whether sentinels may replace it.
    bool may_move() const noexcept { return detail::may_move(conn_); }
    /// Asks the sentinels until `until`. Returns true, once, when we are connected to its successor.
    bool has_moved([[maybe_unused]] time_point until) {
        if constexpr (requires {
                          conn_.has_moved(until);
                          conn_.failovers();
                      }) {
            if (may_move() && conn_.has_moved(until) && !wants_rest()) {
                conn_.ready(Clock::now()); // begins to connect
            }
            const auto count = conn_.failovers();
            return std::exchange(failovers_, count) != count;
        } else {
            return false;
        }
    }

    /// A round begins. With `may_rest`, we do not connect to it if it wants_rest(). Until `sure_by`, the command waits for the sentinels of a
    /// master that may have been replaced.
    void begin(const protocol::command& command, bool may_rest = false, time_point sure_by = {}) {
        sure_by_ = sure_by;
        may_rest_ = may_rest;
        if (entrusts && protocol::redlock::grants(command)) {
            // The connection has the releases of our earlier tokens. A master that stays away must not be owed those of all later ones too.
            vote_.may_hold = false;
        } else if (command.is(protocol::redlock::adopt_script) && !stays_away()) {
            vote_.may_hold = true; // the earlier owner may have reached it, even if we do not
        }
        if (protocol::redlock::grants(command)) {
            vote_.last_acquire = granted::no;
            acquire_ticket_ = 0;
        }
        vote_.is = vote::state::to_be_asked;
        code_ = round_code_ = command.code();
        was_told_ = is_ready_ = false;
        rejoins_ = 0;
        begun_ = Clock::now();
        // After a pause it may be back, and need the whole time to connect.
        if (begun_ - given_up_at_ > std::chrono::seconds{1}) {
            waited_for_ = std::min(waited_for_, patience_);
        }
    }

    /// Goes on connecting, but does not send the acquire yet. Returns true if go_on() would send it now.
    bool get_ready(const protocol::command& acquire) {
        is_ready_ = vote_.is == vote::state::to_be_asked && can_send(acquire);
        return is_ready_;
    }

    /// Sends the command and reads the reply as far as that is possible now.
    void go_on(protocol::command& command) {
        if (vote_.is == vote::state::to_be_asked) {
            send(command);
        }
        while (vote_.is == vote::state::asked && receive(command)) {
        }
        // A master that is working through the commands before ours is not silent. Commands that were given up would only come again, and make
        // its backlog longer.
        if (is_asked() && Clock::now() >= answers_by()) {
            asked_at_ = std::max(asked_at_, heard_at());
        }
    }

    /// Called when a quorum has agreed without this master. Its vote is not needed, so the command need not wait for its sentinels.
    void follow_quorum(protocol::command& command) {
        sure_by_ = {};
        if (is_connecting()) {
            send(command);
        }
    }

    bool is_asked() const noexcept { return vote_.is == vote::state::asked; }
    /// True if it has not voted yet, but has answered a login or an earlier command `since` then.
    bool is_only_slow(time_point since) { return is_asked() && heard_at() >= since; }
    /// True if go_on() could not send the command yet, because the connection is still being made or checked, or is far behind.
    bool is_connecting() const noexcept { return vote_.is == vote::state::to_be_asked && !is_ready_; }
    /// For how long earlier rounds have waited for the connection. Those before a pause count as one `patience` at most.
    duration waited_for() const noexcept { return waited_for_; }
    /// Until when its vote in this round is waited for.
    time_point answers_by() const noexcept { return asked_at_ + patience_; }
    /// When it will have owed us its next reply for `patience`. That may be the reply to an earlier round.
    time_point late_at() const noexcept { return owes_since_ + patience_; }
    bool is_late() const noexcept { return owes_a_reply() && Clock::now() >= late_at(); }

    /// Whether it may hold our lock.
    bool may_hold() const noexcept { return vote_.may_hold; }

    /// Called when the votes are counted, after a round of this length. A command that could not be sent to this master by now is dropped.
    void end_voting(duration length) {
        if (is_ready_) {
            vote_.become(vote::state::not_sent, "too few of the others are connected");
        } else if (vote_.is == vote::state::to_be_asked || vote_.is == vote::state::not_sent) {
            waited_for_ += length;
            given_up_at_ = Clock::now();
            vote_.is = vote::state::not_sent;
        }
    }

    /// To be called again and again after a quorum has confirmed an extension: restores the key if this master has lost it. At first the key lives
    /// only for the time in `extension`. If the master says in time that it has restored it, it gets the extension too. Returns false if there
    /// is nothing more to wait for.
    bool restore(protocol::command& extension) {
        constexpr int most =
            4; // a waiter takes this master's vote and gives it back, so the key is only free half of the time
        constexpr const auto* rejoin = &protocol::redlock::rejoin_script;
        constexpr std::chrono::milliseconds longest{250}; // the lease is running
        if (vote_.is == vote::state::no && rejoins_ < most && (rejoins_ == 0 || Clock::now() - begun_ < longest)) {
            ++rejoins_;
            code_ = rejoin;
            send(extension);
            vote_.may_hold = true;
        } else if (vote_.is == vote::state::yes && code_ == rejoin) {
            rejoins_ = most;
            code_ = round_code_;
            send(extension);
        }
        return is_asked() && !is_late();
    }

private:
    /// A user's transport counts the commands of other locks too, whose age we do not know.
    bool owes_a_reply() const noexcept { return conn_.received() < ticket_; }

    /// True if the last attempt to connect to it has failed.
    bool stays_away() {
        if constexpr (requires { conn_.has_failed(); }) {
            return conn_.has_failed();
        } else {
            return false;
        }
    }

    time_point heard_at() {
        if constexpr (requires { conn_.heard_at(); }) {
            return conn_.heard_at();
        } else {
            return time_point::min();
        }
    }

    bool awaits_sentinels() {
        if constexpr (requires { conn_.awaits_sentinels(); }) {
            return Clock::now() < sure_by_ && conn_.awaits_sentinels();
        } else {
            return false;
        }
    }

    /// For how long the oldest command of all locks has had no reply; zero if the transport does not say.
    duration backlog() {
        if constexpr (requires { conn_.backlog(); }) {
            return conn_.backlog();
        } else {
            return {};
        }
    }

    /// True if the commands of all locks together keep it so busy that a new one would be answered far too late.
    bool is_behind() {
        if constexpr (requires { conn_.backlog(); }) {
            if (backlog() > std::max<duration>(2 * patience_, std::chrono::seconds{1})) {
                // The round waits for this connection, and replies that nobody reads would wake it at once.
                conn_.go_on();
                return true;
            }
        }
        return false;
    }

    /// Goes on connecting. If that returns false, the vote says why, and whether to look again in this round.
    bool can_send(const protocol::command& command) {
        const auto now = Clock::now();
        if (!was_told_) {
            read_late_replies();
        }
        // A release has been sent by now. The connection repeats it to the next master, but only if it learns of that one.
        if (vote_.is == vote::state::to_be_asked && awaits_sentinels()) {
            return false;
        }
        // Another round may have been refused since this one began: a watchdog has hundreds under way.
        const auto before = std::exchange(readiness_, may_rest_ && wants_rest() ? readiness::no : conn_.ready(now));
        if (readiness_ != readiness::now) {
            cannot_send(readiness_ == readiness::later ? vote::state::to_be_asked : vote::state::not_sent);
            return false;
        }
        if (before != readiness::now) {
            owes_since_ = now; // unanswered releases may only just have been sent again, over the new connection
        } else if constexpr (requires { conn_.backlog(); }) {
            // Or over the same one: a release that went out with the login is repeated when its answer is read, which may be much later.
            owes_since_ = std::max(owes_since_, now - backlog());
        }
        const bool grants = protocol::redlock::grants(command);
        const bool confirms_nothing = command.is(protocol::redlock::confirm_script) && !vote_.may_hold;
        // Look again in this round, because another thread may be about to read the replies.
        if ((grants || confirms_nothing) && !is_late() && is_behind()) {
            vote_.become(vote::state::to_be_asked, "it still owes an answer");
            return false;
        }
        waited_for_ = {};
        // A master that hangs runs all commands it was sent as soon as it goes on. So do not send it one acquire after another.
        if (grants && is_late()) {
            vote_.become(vote::state::not_sent, "it still owes an answer");
            return false;
        }
        return true;
    }

    void send(protocol::command& command) {
        const auto now = Clock::now();
        const bool gives_back = protocol::redlock::gives_back(command);
        const bool grants = protocol::redlock::grants(command);
        if (!owes_a_reply()) {
            owes_since_ = now;
        }
        std::error_code ec;
        if (gives_back && vote_.may_hold && !was_told_) {
            // Send the release over the existing stream before that is given up: a master that hangs will then read it after our earlier
            // commands.
            command.send_whole_text();
            entrust(command, now, ec);
            ticket_ = conn_.sent();
            was_told_ = entrusts || ec != errc::unreachable;
        }
        if (!std::exchange(is_ready_, false) && !can_send(command)) {
            return;
        }
        if (!was_told_) {
            // Sending takes no time unless the socket is full. That of a slow master stays full, and a watchdog has hundreds of commands for it.
            const auto limit = now + std::chrono::milliseconds{backlog() > patience_ ? 0 : 5};
            ec.clear();
            teach(command);
            gives_back ? entrust(command, limit, ec) : conn_.send(command.argv(), limit, ec);
        }
        vote_.may_hold = vote_.may_hold || (grants && ec != errc::unreachable);
        if (ec) {
            cannot_send(ec == errc::unreachable ? vote::state::not_sent : vote::state::no_answer);
            return;
        }
        ticket_ = conn_.sent();
        if (grants) {
            vote_.last_acquire = granted::maybe;
            acquire_ticket_ = ticket_;
        }
        asked_at_ = now;
        vote_.become(vote::state::asked);
    }

    void cannot_send(vote::state what) {
        taught_.clear();
        vote_.become(what, trouble());
        if (what == vote::state::not_sent && protocol::is_refusal(vote_.why)) {
            vote_.is = vote::state::refused;
            vote_.answer = reply::error(vote_.why);
        }
    }

    void entrust(const protocol::command& release, time_point until, std::error_code& ec) {
        if constexpr (entrusts) {
            // The connection must not repeat, to a master that forbids the key, the release of every lock that the others grant.
            if (!is_forbidden_ || vote_.may_hold) {
                return conn_.entrust(release.argv(), until, ec);
            }
        }
        conn_.send(release.argv(), until, ec);
    }

    /// Reads the replies to earlier commands, which were decided without this master.
    void read_late_replies() {
        for (auto before = conn_.received(); before < conn_.sent(); before = conn_.received()) {
            std::error_code lost;
            const auto answer = conn_.try_receive(lost);
            note(answer, lost);
            if (conn_.received() == before) {
                break;
            }
            owes_since_ = Clock::now(); // it has answered, so the time for its next reply begins now
        }
    }

    /// Notes what a reply says about the master, even if it comes too late to count. Otherwise a master that is always the last to answer could not
    /// tell us that it has forgotten a script, and would never vote again.
    void note(const std::optional<reply>& answer, std::error_code lost) noexcept {
        if (!answer) {
            return;
        }
        if (conn_.received() == acquire_ticket_ && !lost && !protocol::is_from_a_proxy(*answer)) {
            vote_.last_acquire = agrees(*answer) ? granted::yes : granted::no;
        }
        const auto error = answer->is_error() ? std::string_view{answer->text()} : std::string_view{};
        if (protocol::remedy_for(error) == protocol::remedy::whole_text) {
            taught_.clear();
        } else {
            is_forbidden_ = protocol::forbids_scripts(error) || protocol::has_code(error, "MOVED");
        }
    }

    /// Chooses between EVAL and EVALSHA. The first time a script is sent as EVAL, because nobody may be waiting when a slow master
    /// answers NOSCRIPT. A release is always sent as EVAL, in case the master has forgotten the script.
    void teach(protocol::command& command) {
        if (code_ == nullptr) {
            return;
        }
        command.replace_script(*code_);
        const bool knows = std::ranges::find(taught_, code_) != taught_.end();
        if (!knows || protocol::redlock::gives_back(command)) {
            command.send_whole_text();
        }
        if (!knows) {
            taught_.push_back(code_);
        }
    }

    /// Reads the next reply. Returns false if there is nothing to read yet.
    bool receive(protocol::command& command) {
        std::error_code ec;
        auto answer = conn_.try_receive(ec);
        if (ec) {
            taught_.clear();
        } else if (!answer) {
            return false;
        }
        note(answer, ec);
        if (conn_.received() < ticket_) { // that was the end of an earlier command
            owes_since_ = Clock::now();
            return true;
        }
        if (ec) {
            vote_.become(vote::state::no_answer, trouble());
            return true;
        }
        if (answer->is_error() && protocol::has_code(answer->text(), "WRONGTYPE") &&
            protocol::redlock::seeks_token(command)) {
            answer = reply::integer(-1); // readers or another program have the key, so it holds no token of ours
        }
        if (protocol::is_from_a_proxy(*answer)) {
            vote_.become(vote::state::no_answer, answer->text());
        } else if (answer->is_error()) {
            const auto remedy = protocol::remedy_for(answer->text());
            if (remedy == protocol::remedy::whole_text && code_ != nullptr) {
                send(command);
                return is_asked();
            }
            if (remedy == protocol::remedy::reconnect) {
                conn_.drop();
            }
            vote_.become(vote::state::refused, answer->text());
            const bool has_not_run = is_forbidden_ || !protocol::temporary_code(answer->text()).empty();
            if (entrusts && has_not_run && protocol::redlock::grants(command)) { // see begin()
                vote_.may_hold = false;
            }
        } else {
            const bool says_yes = agrees(*answer);
            vote_.become(says_yes ? vote::state::yes : vote::state::no);
            vote_.may_hold = (vote_.may_hold || says_yes) && !protocol::redlock::gives_back(command);
            if (says_yes && protocol::redlock::gives_back(command)) {
                vote_.last_acquire = granted::yes;
            }
        }
        vote_.answer = std::move(*answer);
        return true;
    }

    static bool agrees(const reply& answer) noexcept {
        return !answer.is_error() && !answer.is_nil() && (!answer.is_integer() || answer.as_integer() > 0);
    }

    auto trouble() const { return last_error_of(conn_, "no connection"); }

    channel_type conn_;
    vote& vote_;
    duration patience_;
    readiness readiness_ = readiness::now; // what the connection said last
    duration waited_for_{0};
    time_point given_up_at_{};                      // when a round last ended without a connection
    time_point begun_{};                            // this round
    time_point sure_by_{};                          // see begin()
    time_point asked_at_{};                         // its patience counts from here
    time_point owes_since_{};                       // since when it owes us the next reply
    std::uint64_t ticket_ = 0;                      // of our last command
    std::uint64_t acquire_ticket_ = 0;              // of our last acquire
    std::uint64_t failovers_ = 0;                   // at the last call of has_moved()
    bool was_told_ = false;                         // this round's release was sent to it
    bool is_ready_ = false;                         // see get_ready()
    bool may_rest_ = false;                         // in this round
    bool is_forbidden_ = false;                     // its latest reply says that it will not take this key from us
    int rejoins_ = 0;                               // how often it was asked to restore the key in this round
    const protocol::script* code_ = nullptr;        // the script that it is asked to run
    const protocol::script* round_code_ = nullptr;  // the one with which this round began
    std::vector<const protocol::script*> taught_{}; // scripts whose text was sent over its connection
};

} // namespace distlock::detail
