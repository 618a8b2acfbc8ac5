// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/engine/exchange.hpp"
#include "distlock/error.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <system_error>
#include <utility>

namespace distlock::detail {

/// Counts the replicas that have a grant. WAIT only counts for what its own stream has written (https://redis.io/docs/latest/commands/wait/), and
/// it blocks that stream. So it is sent in one of two ways:
/// - Our own connections are shared by all threads. After the grant, they extend the lease over an extra stream, and send WAIT behind that. A
///   replica gets the master's writes in order, so one that has the extension has the grant too.
/// - Over any other transport, WAIT follows each attempt: a command that is sent while replies are outstanding uses their stream.
template <connection Conn, clock_source Clock>
class replica_count {
public:
    using time_point = lease_clock::time_point;
    /// False for a transport that waits for each reply. It might reconnect between the grant and WAIT, and we would not notice.
    static constexpr bool is_possible = exchange<Conn>::pipelined;

    replica_count(exchange<Conn>& server, const lock_options& options) noexcept
        : server_{server}
        , options_{options} {}

    bool wanted() const noexcept { return is_possible && options_.replicas > 0; }
    bool follows_attempt() const noexcept { return !exchange<Conn>::waits_aside && wanted(); }

    /// How long WAIT may delay the commands that are sent after it.
    lease_clock::duration longest() const noexcept {
        // (An idle server notices time-outs late.)
        return wanted() ? std::chrono::ceil<lease_clock::duration>(options_.replica_timeout) + late_time_out
                        : lease_clock::duration::zero();
    }

    /// Sends WAIT right after the command that was just posted.
    void ask(time_point deadline) {
        if constexpr (is_possible) {
            protocol::command question;
            write(question);
            std::error_code ec;
            const auto ticket = server_.post(question, deadline, ec);
            ticket_ = ec ? std::nullopt : std::optional{ticket};
        }
    }

    /// Called after an attempt. On an extra stream, `change` goes in front of WAIT, and has to return 1.
    /// Returns the reply to WAIT, an error reply, or nil if the replicas cannot have the grant. Blocks for up to
    /// `replica_timeout` and a few round trips, even beyond the deadline. Sets `ec` if an extra stream has failed, so that a new one is worth a try.
    reply collect(const protocol::command& change, time_point deadline, std::error_code& ec) {
        if constexpr (exchange<Conn>::waits_aside) {
            protocol::command question;
            write(question);
            // Enough to open an extra stream too. Otherwise WAIT would hold up the shared one, and with it other locks' releases and renewals.
            constexpr int round_trips = 8;
            const auto enough = Clock::now() + shortest_exchange + round_trips * server_.latest_answer() + longest();
            reply answer;
            const auto changed =
                server_.execute_and_wait(change, question, longest(), answer, std::max(deadline, enough), ec);
            return changed.is_integer(1) ? answer : changed.is_error() ? changed : reply{};
        } else {
            return collect_posted();
        }
    }
    /// Returns the number of replicas in that reply, but not more than were asked for.
    int count(const reply& answer) const noexcept {
        return answer.is_integer()
                   ? static_cast<int>(std::clamp<std::int64_t>(answer.as_integer(), 0, options_.replicas))
                   : 0;
    }
    /// Discards the reply to WAIT, because the command before it granted nothing.
    void pass_over() {
        if constexpr (exchange<Conn>::counted) {
            ticket_.reset();
        } else if (ticket_) {
            collect_posted();
        }
    }

private:
    void write(protocol::command& out) const {
        out.add("WAIT").add(options_.replicas).add(options_.replica_timeout.count());
    }

    reply collect_posted() {
        std::error_code ec = errc::unreachable;
        reply answer;
        if constexpr (is_possible) {
            if (const auto ticket = std::exchange(ticket_, std::nullopt)) {
                answer = server_.collect(*ticket, Clock::now() + longest(), ec);
            }
        }
        return ec ? reply{} : answer;
    }

    exchange<Conn>& server_;
    const lock_options& options_;
    std::optional<std::uint64_t> ticket_;
};

} // namespace distlock::detail
