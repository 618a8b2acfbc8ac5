// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/engine/exchange.hpp"
#include "distlock/engine/renewal.hpp"
#include "distlock/engine/scheduled_renewal.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <exception>
#include <optional>
#include <span>
#include <stop_token>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::detail {

/// Renewals that are sent together, before the first reply is read.
template <class Conn, class Clock>
class renewal_batch {
public:
    using time_point = lease_clock::time_point;

    /// How many can be sent together.
    static constexpr std::size_t longest = 256;

    struct entry {
        scheduled_renewal* of = nullptr;
        bool is_asked = false;
        bool is_repeated = false;    ///< the server does not know its script, or forbids EVALSHA
        bool may_share_text = false; ///< it only has to follow a renewal that brings the script's text
        std::uint64_t ticket = 0;
    };
    /// How many renewals were confirmed, and how many failed.
    struct result {
        std::uint64_t confirmed = 0;
        std::uint64_t missed = 0;
        bool is_answer_missing = false;                      ///< to a renewal that may have been sent
        std::optional<lease_clock::duration> longest_turn{}; ///< if each renewal had to wait for the one before it
    };

    explicit renewal_batch(Conn& conn)
        : conn_{conn}
        , server_{conn} {}

    /// Whether another server may take over without breaking our connection, as it can with sentinels.
    bool may_move() const noexcept { return server_.may_move(); }
    /// Asks the sentinels whether another server has taken over since the last call.
    bool has_moved(time_point until) {
        try {
            return server_.has_moved(until);
        } catch (const std::exception&) { // out of memory: ask again later
            return false;
        }
    }

    /// See exchange.
    static constexpr bool settles_releases = exchange<Conn>::settles_releases;
    bool settle_releases(time_point until) {
        try {
            return server_.settle_releases(until);
        } catch (const std::exception&) { // out of memory: try again later
            return false;
        }
    }

    /// Sends the renewals and tells each lease the reply, or that there is none. Gives up waiting when `hurry` is requested.
    result send(std::span<entry> all, time_point deadline, std::stop_token hurry) {
        deadline_ = deadline;
        hurry_ = std::move(hurry);
        result_ = {};
        try {
            stream_ = server_.next_stream();
            if constexpr (exchange<Conn>::can_overlap) {
                ask_side_by_side(all);
            } else if constexpr (exchange<Conn>::pipelined) {
                skip_unread_replies();
                ask_together(all, false);
                ask_together(all, true);
            } else {
                ask_in_turn(all);
            }
        } catch (const std::exception&) { // out of memory: renewals that were sent may have been applied
            try {
                server_.drop();
            } catch (const std::exception&) { // a transport may allocate here too
            }
            for (auto& each : all) {
                if (each.is_asked) {
                    no_answer(each, errc::unknown_outcome);
                    ++unread_;
                }
            }
        }
        return result_;
    }

private:
    static constexpr lease_clock::duration worth_noticing = std::chrono::milliseconds{10};
    static constexpr lease_clock::duration enough_to_connect = std::chrono::milliseconds{900}; // a batch has a second

    /// Returns `until`, or the present if there is no time to wait any more.
    time_point unless_hurried(time_point until) const { return hurry_.stop_requested() ? Clock::now() : until; }

    /// Over one connection. The second call, with `again`, is for renewals whose script the server did not know.
    void ask_together(std::span<entry> all, bool again) {
        std::error_code ec;
        std::vector<const protocol::script*> taught;
        const auto begun = Clock::now();
        // If one of several servers cannot be connected to, keep half of the time for the others' replies. But a simple transport begins
        // to connect anew with each call, and might never get through. So it gets the whole time, unless that has just been in vain.
        const bool keeps_half = !exchange<Conn>::has_one_server && (exchange<Conn>::entrusts || halved_batches_ > 0);
        halved_batches_ -= !again && halved_batches_ > 0 ? 1 : 0;
        const auto sent_by = keeps_half ? begun + (deadline_ - begun) / 2 : deadline_;
        for (auto& each : all) {
            // A node that has failed may have thousands of leases. It would take too long if each had to hold up a batch first.
            if (!again && !each.of->held_others_up && server_.has_failed_at(each.of->lease.key())) {
                each.of->held_others_up = true;
                continue;
            }
            protocol::command command;
            asked_at_ = Clock::now();
            if (each.is_repeated == again && each.of->lease.write(command, asked_at_)) {
                each.is_asked = true;
                if (again && !(each.may_share_text && std::ranges::count(taught, command.code()) > 0)) {
                    command.send_whole_text();
                    taught.push_back(command.code());
                }
                if (ec != errc::unreachable || !exchange<Conn>::has_one_server) { // else each lease would connect again
                    each.ticket = server_.post(command, unless_hurried(sent_by), ec);
                }
                if (ec) {
                    no_answer(each, ec);
                    if (!keeps_half && Clock::now() - asked_at_ >= enough_to_connect) {
                        halved_batches_ = 4;
                    }
                    // The earlier replies may be lost now. Without counts, later ones would be taken for them.
                    if constexpr (!exchange<Conn>::counted) {
                        read_replies(all);
                    }
                }
            }
        }
        read_replies(all);
    }

    void read_replies(std::span<entry> all) {
        std::error_code ec;
        for (auto& each : all) {
            if (each.is_asked) {
                asked_at_ = Clock::now();
                const auto answer = server_.collect(each.ticket, unless_hurried(deadline_), ec);
                if (ec) {
                    no_answer(each, ec);
                } else if (answer.is_error() && protocol::remedy_for(answer.text()) == protocol::remedy::whole_text) {
                    each.is_asked = false;
                    each.is_repeated = true;
                    each.may_share_text =
                        exchange<Conn>::has_one_server && protocol::has_code(answer.text(), "NOSCRIPT");
                    each.of->lease.failed(errc::unreachable, Clock::now()); // it was not applied
                } else {
                    answered(each, answer, server_);
                }
            }
        }
    }

    /// Without counts, a reply that an exception has left behind would confirm another lease.
    void skip_unread_replies() {
        for (std::error_code lost; !exchange<Conn>::counted && unread_ > 0; --unread_) {
            server_.collect(0, deadline_, lost);
        }
    }

    /// Goes on after a failure: the transport may lead to a cluster or a quorum, where other leases fare better.
    void ask_in_turn(std::span<entry> all) {
        std::error_code ec;
        lease_clock::duration took{0}; // the last renewal
        for (auto& each : all) {
            // A renewal that is cut off costs a connection, and keeps detach() from working. The rest stay due, and come first in the next batch.
            asked_at_ = Clock::now();
            const bool lacks_time = unless_hurried(deadline_) - asked_at_ < 2 * took;
            if (lacks_time && took > took.zero() && !ec && (server_.reconnects() || hurry_.stop_requested())) {
                return;
            }
            protocol::command command;
            if (!each.of->lease.write(command, asked_at_)) {
                continue;
            }
            each.is_asked = true;
            // After a time-out, put the rest off so that other leases get a turn. Do the same if a time-out would break the transport for good.
            if (lacks_time && (ec || !server_.reconnects())) {
                no_answer(each, errc::unreachable);
                continue;
            }
            const auto answer = server_.call(command, unless_hurried(deadline_), ec);
            took = Clock::now() - asked_at_;
            result_.longest_turn = std::max(took, result_.longest_turn.value_or(took));
            ec ? no_answer(each, ec) : answered(each, answer, server_);
        }
    }

    /// Over a quorum, with a ballot for each renewal. With masters that are far away, one round after the other would take too long.
    void ask_side_by_side(std::span<entry> all) {
        while (ballots_.size() < all.size()) {
            ballots_.emplace_back(conn_, hurry_);
        }
        for (std::size_t i = 0; i < all.size(); ++i) {
            auto& command = ballots_[i].command.emplace();
            all[i].is_asked = all[i].of->lease.write(command, Clock::now());
            if (all[i].is_asked) {
                ballots_[i].masters.begin(command, deadline_);
            }
        }
        for (exchange<Conn>* undecided = &server_; undecided != nullptr;) {
            undecided = nullptr;
            for (std::size_t i = 0; i < all.size(); ++i) {
                auto& masters = ballots_[i].masters;
                if (all[i].is_asked && masters.go_on()) {
                    std::error_code ec;
                    const auto answer = masters.result(ec);
                    ec ? no_answer(all[i], ec) : answered(all[i], answer, masters);
                } else if (all[i].is_asked && undecided == nullptr) {
                    undecided = &masters;
                }
            }
            if (undecided != nullptr) {
                undecided->wait(); // all ballots use the same connections
            }
        }
    }

    void answered(entry& each, const reply& answer, exchange<Conn>& over) {
        const auto stream = over.next_stream();
        each.is_asked = false;
        each.of->held_others_up = false;
        switch (each.of->lease.answered(answer, Clock::now(), stream)) {
        case renewal::result::renewed:
            ++result_.confirmed;
            return;
        case renewal::result::nonsense:
            over.drop();
            [[fallthrough]];
        case renewal::result::missed:
            ++result_.missed;
        }
    }

    void no_answer(entry& each, std::error_code why) {
        each.is_asked = false;
        const auto now = Clock::now();
        // If all leases have the same servers, none is more to blame than any other.
        constexpr bool are_alike = exchange<Conn>::has_one_server || exchange<Conn>::can_overlap;
        each.of->held_others_up = !are_alike && now - asked_at_ >= worth_noticing;
        each.of->lease.failed(why, now, stream_);
        ++result_.missed;
        result_.is_answer_missing = result_.is_answer_missing || why != errc::unreachable;
    }

    struct ballot_for_one {
        ballot_for_one(Conn& conn, const std::stop_token& hurry)
            : masters{conn}
            , until_hurried{masters, hurry} {}
        exchange<Conn> masters;
        typename exchange<Conn>::stoppable until_hurried;
        std::optional<protocol::command> command{};
    };

    Conn& conn_;
    exchange<Conn> server_;
    std::stop_token hurry_;
    const typename exchange<Conn>::stoppable until_hurried_{server_, hurry_};
    std::deque<ballot_for_one> ballots_; // as many as were needed at once so far
    time_point deadline_{};
    time_point asked_at_{};    // when the current exchange began
    std::uint64_t stream_ = 0; // exchange::next_stream() when the batch began
    std::size_t unread_ = 0;   // at most so many replies were left by exceptions
    int halved_batches_ = 0;   // still to come; see ask_together()
    result result_;
};

} // namespace distlock::detail
