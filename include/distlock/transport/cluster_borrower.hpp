// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/crowds.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/detail/per_process.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/protocol/takes_a_lock.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/borrower.hpp"
#include "distlock/transport/cluster_nodes.hpp"
#include "distlock/transport/slot.hpp"
#include "distlock/transport/slot_map.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <deque>
#include <map>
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

/// A lock's transport to a cluster: sends each command to the master of its keys' slot, and follows the slot if it has moved. For one thread at a
/// time. (It is long because it has the optional members of a transport too.)
template <threading_clock Clock>
class cluster_borrower {
public:
    using time_point = lease_clock::time_point;
    using nodes = per_process<cluster_nodes<Clock>>;

    /// See exchange.
    static constexpr bool is_our_cluster = true;

    explicit cluster_borrower(std::shared_ptr<nodes> of)
        : of_{std::move(of)} {}

    reply execute(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec) {
        return follow(argv, deadline, obeyed(), ec, [&](server& to, time_point until) {
            const auto asked = to.ask(argv, until);
            return to.finish(asked, to.is_open() || connects(to, asked, until) ? until : time_point{}, ec);
        });
    }
    reply await(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec) {
        return await(argv, deadline, std::stop_token{}, ec);
    }
    reply await(std::span<const std::string_view> argv, time_point deadline, const std::stop_token& stop,
                std::error_code& ec) {
        return follow(argv, deadline, stop, ec,
                      [&](server& to, time_point) { return to.await(argv, deadline, stop, ec); });
    }
    reply block(std::span<const std::string_view> argv, time_point deadline, const std::stop_token& stop,
                std::error_code& ec) {
        return follow(argv, deadline, stop, ec,
                      [&](server& to, time_point) { return to.block(argv, deadline, stop, ec); });
    }

    reply execute_and_wait(std::span<const std::string_view> change, std::span<const std::string_view> blocking,
                           lease_clock::duration longest, reply& answer, time_point deadline, std::error_code& ec) {
        return follow(change, deadline, obeyed(), ec, [&](server& to, time_point) {
            return to.execute_and_wait(change, blocking, longest, answer, deadline, ec);
        });
    }

    /// If the server redirects the command, receive() follows the redirection.
    void send(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec) {
        ec.clear();
        here().see_to_releases();
        const auto slot = slot_of_all(argv);
        if (!slot) {
            posted_.push_back({.answer = several_slots()});
        } else {
            // WAIT only counts writes of its own connection, so it goes where the command before it went, even if the slot has moved.
            const bool follows = !posted_.empty() && posted_.back().to != nullptr && keys_of(argv).empty();
            const auto* const to =
                follows ? posted_.back().to : here().master_of(*slot, deadline, obeyed(), reason_, refusal_);
            auto asked = to != nullptr ? at(*to).start(argv, deadline, ec) : nullptr;
            if (!asked && (to != nullptr || !refusal_)) {
                ec = errc::unreachable;
                note(to, ec); // the slot may have a new master
                return;
            }
            posted_.push_back(asked ? question{{argv.begin(), argv.end()}, to, std::move(asked), follows, *slot}
                                    : question{.answer = refusal_});
        }
        ++sent_;
    }

    /// For a release. Waits for the reply, because the server may redirect the command, and the caller may never read the reply. Waits less if its
    /// master has just left an earlier release unanswered.
    void entrust(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec) {
        const auto slot = slot_of_all(argv);
        const auto patience = slot ? here().patience_at(*slot) : std::nullopt;
        const auto* const seen_at = slot ? last_ : nullptr;
        const auto attempt = seen_at != nullptr ? at(*seen_at).take_open_attempt() : nullptr;
        const auto begun = Clock::now();
        const auto until = patience ? std::min(deadline, begun + *patience) : deadline;
        std::error_code trouble;
        auto answer = execute(argv, until, trouble);
        if (trouble ? !reaches_successor(argv, begun, until) : is_refused(answer)) {
            // A master that fails at once costs the next release nothing, and may be back by then.
            here().keep(argv, last_slot_, attempt, seen_at,
                        trouble && (patience || Clock::now() - begun >= longest_farewell));
        } else if (slot && last_ != nullptr && !answer.is_error()) {
            here().note_done({argv, *slot}, *last_, asked_at_, passed_on_by_);
            here().see_to_releases(); // this one may have to be repeated at once, and no command may follow
        }
        posted_.push_back({.answer = std::move(answer), .ec = trouble});
        ++sent_;
        ec.clear();
    }

    reply receive(time_point deadline, std::error_code& ec) {
        here();
        if (posted_.empty()) {
            ec = errc::unknown_outcome;
            reason_ = "there is no reply to wait for";
            return {};
        }
        auto& first = posted_.front();
        ec = first.ec;
        auto answer = first.answer ? std::move(*first.answer) : at(*first.to).finish(first.asked, deadline, ec);
        for (int i = 0; !ec && first.to != nullptr && i < most_redirections; ++i) {
            const auto said = redirection(answer, *first.to);
            if (!said) {
                break;
            }
            send_again(*said, deadline);
            ec = first.ec;
            answer = ec ? reply{} : at(*first.to).finish(first.asked, deadline, ec);
        }
        if (!ec && first.to != nullptr && redirection(answer, *first.to)) {
            answer = endless_redirections();
        }
        if (!ec) {
            moves_.erase({first.slot, first.to}); // if it was there, not all keys have moved, or the move was undone
        }
        note(first.to, ec);
        posted_.pop_front();
        return answer;
    }
    std::uint64_t sent() const noexcept { return sent_; }
    std::uint64_t received() const noexcept { return sent_ - posted_.size(); }
    /// See borrower.
    bool settle_releases(time_point until) {
        if (here().check_masters() || here().has_releases()) {
            here().master_of(last_slot_, until, obeyed(), reason_, refusal_); // there may be a new master
            here().see_to_releases();
        }
        // The replies may come from several nodes, and other threads may read them, so there is no one stream to wait on.
        constexpr std::chrono::milliseconds between_looks{2};
        while (here().is_catching_up() && Clock::now() + between_looks <= until) {
            Clock::sleep_until(Clock::now() + between_looks, {});
            here().see_to_releases();
        }
        return !here().has_releases();
    }

    /// See exchange.
    bool has_failed_at(std::string_view key) {
        const auto slot = slot_of(key);
        const auto* const master = here().last_master_of(slot);
        if (const auto move = moves_.find({slot, master});
            move != moves_.end() && at(*move->second).is_unresponsive()) {
            return true;
        }
        return master == nullptr ? here().has_map() : at(*master).is_unresponsive();
    }

    /// See borrower.
    crowds<Clock>& waiting() { return here().waiting; }
    /// The same for the key's master by the present map, because each shard has replicas of its own. No I/O.
    crowds<Clock>& waiting_at_server_of(std::string_view key) {
        const auto* const master = here().last_master_of(slot_of(key));
        return master != nullptr ? at(*master).waiting() : waiting();
    }

    /// Ends the stream to the node that was asked last; the next command asks for the slot map.
    void drop() {
        if (last_ != nullptr) {
            at(*last_).drop();
        }
        here().suspect();
    }
    /// Asks for the slot map before the next command.
    void doubt_master() { here().suspect(); }
    /// The node that was asked last.
    std::string_view address() const noexcept { return address_; }
    std::string_view last_error() const noexcept { return reason_; }
    /// See borrower.
    void obey(const std::stop_token* stop) noexcept {
        stop_ = stop;
        for (auto& [its, to] : servers_) {
            to->obey(stop);
        }
    }

private:
    using server = borrower<Clock>;
    using node = typename cluster_nodes<Clock>::node;

    struct question {
        std::vector<std::string> argv{};
        const node* to = nullptr;
        typename server::handle asked{};
        bool follows = false; // needs the same connection as the command before it
        std::uint16_t slot = 0;
        std::optional<reply> answer{};
        std::error_code ec{};
    };

    // Each redirection means that the cluster has changed. More than this in a row mean that its nodes disagree.
    static constexpr int most_redirections = 8;

    static reply several_slots() { return reply::error("CROSSSLOT the keys are in several slots of the cluster"); }

    static reply endless_redirections() {
        return reply::error(
            "TRYAGAIN the cluster's nodes keep redirecting to each other, or this user may not run ASKING");
    }
    /// True if the node that gave this reply cannot tell us that its slots have moved: it has refused our login or, with CLUSTERDOWN, is cut off or
    /// was removed from its cluster.
    bool may_be_replaced(const reply& answer, const node& by) {
        return answer.is_error() && (protocol::has_code(answer.text(), "CLUSTERDOWN") || !at(by).was_sent());
    }
    static bool is_refused(const reply& release) noexcept {
        return release.is_error() && protocol::may_release_later(release.text(), {});
    }
    /// Called for a release without a reply: its master may have been replaced while we sent nothing. Returns true if another one has carried it out.
    /// The search for the map and the second try each have to connect first, so each has a time of its own.
    bool reaches_successor(std::span<const std::string_view> release, time_point begun, time_point deadline) {
        const auto* const silent = last_;
        const auto time = 2 * here().longest_search();
        const auto until = std::min(deadline, begun + time);
        if (silent == nullptr || Clock::now() >= until ||
            here().master_of(last_slot_, until, obeyed(), reason_, refusal_) == silent) {
            return false;
        }
        std::error_code ec;
        return !is_refused(execute(release, std::min(deadline, Clock::now() + time), ec)) && !ec;
    }

    /// Connects if necessary, which can take seconds with TLS. Once an attempt has failed, also asks for the slot map meanwhile. Returns false if
    /// `asked` still waits for a connection at the deadline, when a stop is requested, or when its slot has got another master.
    bool connects(server& to, const typename server::handle& asked, time_point deadline) {
        constexpr std::chrono::milliseconds between_looks{500};
        constexpr std::chrono::milliseconds look{50}; // a handshake waits meanwhile; the next look finds a later answer
        const auto* const master = here().last_master_of(last_slot_);
        while (!to.wait_until_sent(asked, std::min(deadline, Clock::now() + between_looks))) {
            if (Clock::now() >= deadline || obeyed().stop_requested()) {
                return false;
            }
            if (!to.has_failed()) {
                continue;
            }
            if (master != nullptr) {
                here().suspect(*master);
            }
            const auto until = std::min(deadline, Clock::now() + look);
            if (here().master_of(last_slot_, until, obeyed(), reason_, refusal_) != master) {
                return false;
            }
        }
        return true;
    }

    std::stop_token obeyed() const noexcept { return stop_ != nullptr ? *stop_ : std::stop_token{}; }

    /// The cluster as this process knows it. A forked child first forgets what belongs to its parent.
    cluster_nodes<Clock>& here() {
        if (!process_.is_current()) {
            here_ = of_->share();
            servers_.clear(); // they belong to the parent
            posted_.clear();
            last_ = nullptr;
            moves_.clear();
            process_.renew();
        }
        return *here_;
    }
    server& at(const node& which) {
        for (auto& [its, to] : servers_) {
            if (its == &which) {
                return *to;
            }
        }
        auto made = std::make_unique<server>(which.to);
        made->obey(stop_);
        return *servers_.emplace_back(&which, std::move(made)).second;
    }

    /// Returns the slot of the command's keys, or that of the previous command if there are no keys; nullopt if the keys are in several slots.
    std::optional<std::uint16_t> slot_of_all(std::span<const std::string_view> argv) {
        const auto keys = keys_of(argv);
        const auto slot = keys.empty() ? last_slot_ : slot_of(keys.front());
        if (std::ranges::any_of(keys, [slot](std::string_view key) { return slot_of(key) != slot; })) {
            return std::nullopt;
        }
        return last_slot_ = slot;
    }

    void note(const node* asked, const std::error_code& ec) {
        if (asked != nullptr) {
            last_ = asked;
            auto& to = at(*asked);
            address_ = to.address();
            if (ec) {
                reason_ = to.last_error();
                if (!to.is_open()) { // (a late reply does not mean that the slot has a new master)
                    here().suspect(*asked);
                }
            }
        }
    }

    /// Returns where the reply redirects us; nullopt if it does not. Notes what it says about the slot map.
    std::optional<slot_redirection> redirection(const reply& answer, const node& by) {
        if (!answer.is_error()) {
            return std::nullopt;
        }
        // NOREPLICAS: a master that is cut off misses its replicas long before it says CLUSTERDOWN.
        // BUSY: a master that is stuck in a script is usually still the right one, and an old map could lead us away from it. So we only search
        // if we can recognise an old map.
        // NOPERM and OOM: these may hide a redirection. But they usually come from the right master, and may come often.
        const auto is = [&](std::string_view code) { return protocol::has_code(answer.text(), code); };
        if (may_be_replaced(answer, by) || is("NOREPLICAS") || (is("BUSY") && here().has_dated_map()) ||
            ((is("NOPERM") || is("OOM")) && here().time_since_search() >= std::chrono::seconds{1})) {
            here().suspect(by);
        }
        auto said = slot_redirection_in(answer.text(), by.address.host);
        if (said && !said->is_ask) {
            here().note_move(by, *said);
        }
        return said;
    }

    /// Sends the oldest posted command to the node that its reply has named. Later commands that are redirected there go along, or each
    /// would take a round trip of its own.
    void send_again(const slot_redirection& said, time_point deadline) {
        const auto& to = here().at(said.to);
        auto& next = at(to);
        const auto& first = posted_.front();
        const auto goes_there_too = [&](const question& other) {
            const auto named =
                other.asked && other.asked->is_settled() ? redirection(other.asked->answer, *other.to) : std::nullopt;
            return named && named->to == said.to && named->is_ask == said.is_ask;
        };
        bool goes = false; // a command that follows another one goes if that does
        for (auto& each : posted_) {
            if (&each == &first || !each.follows) {
                goes = &each == &first || (!first.ec && goes_there_too(each));
                if (goes && said.is_ask) {
                    next.ask_before_next();
                }
            }
            if (goes) {
                moves_[{each.slot, each.to}] = &to;
                each.to = &to;
                const std::vector<std::string_view> argv{each.argv.begin(), each.argv.end()};
                each.asked = next.start(argv, deadline, each.ec);
                each.answer = each.asked ? std::nullopt : std::optional{reply{}}; // not sent: nothing to wait for
            }
        }
    }

    template <class Operation>
    reply follow(std::span<const std::string_view> argv, time_point deadline, const std::stop_token& stop,
                 std::error_code& ec, Operation operation) {
        ec.clear();
        const auto slot = slot_of_all(argv);
        if (!slot) {
            return several_slots();
        }
        here().see_to_releases();
        const auto begun = Clock::now();
        passed_on_by_ = nullptr;
        const auto* to = here().master_of(*slot, deadline, stop, reason_, refusal_, true);
        for (int i = 0; to != nullptr && i < most_redirections; ++i) {
            here().see_to_releases(); // again: they may have a new master now
            // If we have to connect first, use only half of the time: the node may be gone, and the next one needs the rest.
            const auto now = asked_at_ = Clock::now();
            const bool is_short = i == 0 && deadline > now && at(*to).has_to_connect();
            // Only for attempts: otherwise one slow node would keep a watchdog from noticing stops at all others.
            const bool is_attempt = protocol::takes_a_lock(argv);
            const bool shows_distance = is_attempt && at(*to).is_open();
            if (is_attempt) {
                at(*to).expect(here().waiting.latest_answer);
            }
            auto answer = operation(at(*to), is_short ? now + (deadline - now) / 2 : deadline);
            if (shows_distance && !ec) { // WAIT may follow, and by then the latest answer may be that of a nearer node
                constexpr lease_clock::duration farthest = std::chrono::milliseconds{300};
                at(*to).expect(std::min(Clock::now() - now, farthest));
            }
            note(to, ec);
            if (const auto said = ec ? std::nullopt : redirection(answer, *to)) {
                const auto& from = *std::exchange(to, &here().at(said->to));
                if (said->is_ask) {
                    at(*to).ask_before_next();
                    passed_on_by_ = &from;
                } else if (here().has_recent_releases(from)) {
                    // Get the new map now: those releases may have to go first, and this command may be the last.
                    here().master_of(*slot, deadline, stop, reason_, refusal_, true);
                }
                continue;
            }
            // The slot may have a new master.
            const bool may_be_gone =
                ec ? ec == errc::unreachable && now - begun < here().longest_search() && !stop.stop_requested()
                   : may_be_replaced(answer, *to);
            const auto* const other =
                i == 0 && may_be_gone ? here().master_of(*slot, deadline, stop, reason_, refusal_) : nullptr;
            if (other == nullptr || other == to) {
                return ec ? reply{} : std::move(answer);
            }
            to = other;
            ec.clear();
        }
        if (to == nullptr) {
            ec = refusal_ ? std::error_code{} : errc::unreachable;
            return refusal_.value_or(reply{});
        }
        here().suspect();
        return endless_redirections();
    }

    const std::shared_ptr<nodes> of_;
    std::shared_ptr<cluster_nodes<Clock>> here_ = of_->share();
    process_mark process_{};
    std::vector<std::pair<const node*, std::unique_ptr<server>>> servers_; // that were used so far
    std::deque<question> posted_;                                          // sent, but their replies were not received
    std::uint64_t sent_ = 0;
    std::uint16_t last_slot_ = 0;
    const node* last_ = nullptr;
    time_point asked_at_{};              // when follow() has last sent a command
    const node* passed_on_by_ = nullptr; // the node that has answered that command with ASK
    // Where a node has last redirected a posted command for a slot.
    std::map<std::pair<std::uint16_t, const node*>, const node*> moves_;
    const std::stop_token* stop_ = nullptr;
    std::string address_ = "the cluster";
    std::string reason_;
    std::optional<reply> refusal_; // why there is no slot map, and will not be
};

} // namespace distlock::detail
