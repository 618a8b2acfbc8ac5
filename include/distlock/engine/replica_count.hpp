// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/engine/exchange.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <system_error>

namespace distlock::detail {

/// How long a WAIT may delay the commands that are sent after it. An idle server notices time-outs late.
inline lease_clock::duration longest_count(const lock_options& options) noexcept {
    return std::chrono::ceil<lease_clock::duration>(options.replica_timeout) + late_time_out;
}

/// Counts the replicas that have a grant. WAIT only counts for what its own stream has written (https://redis.io/docs/latest/commands/wait/), and
/// it blocks that stream. So after the grant we extend the lease, and send WAIT right behind that; our own connections use an extra stream for both.
/// A replica gets the master's writes in order, so one that has the extension has the grant too.
template <connection Conn, clock_source Clock>
class replica_count {
public:
    using time_point = lease_clock::time_point;
    /// False for a transport that waits for each reply. It might reconnect between the extension and WAIT, and we would not notice.
    static constexpr bool is_possible = exchange<Conn>::pipelined;

    replica_count(exchange<Conn>& server, const std::string& key, const lock_options& options) noexcept
        : server_{server}
        , key_{key}
        , options_{options} {}

    bool wanted() const noexcept { return is_possible && options_.replicas > 0; }

    lease_clock::duration longest() const noexcept {
        return wanted() ? longest_count(options_) : lease_clock::duration::zero();
    }

    /// While replicas are missing, some waiter is nearly always in WAIT, and if that one dies, the key stays. So after a count that was too small,
    /// a grant is only for the lease that this returns. It gets its ttl when the replicas have confirmed that.
    std::optional<std::chrono::milliseconds> brief_lease() {
        const auto brief = std::chrono::ceil<std::chrono::milliseconds>(longest() + std::chrono::seconds{1} +
                                                                        round_trips * server_.latest_answer());
        const bool is_worth_it =
            wanted() && server_.lacked_replicas(key_) && brief <= options_.ttl / 2; // the ttl has to cover two counts
        return is_worth_it ? std::optional{brief} : std::nullopt;
    }

    /// Called after a grant. `change` goes in front of WAIT, and has to return 1.
    /// Returns the number of replicas, an error reply, or nil if the key is gone. Blocks for up to
    /// `replica_timeout` and a few round trips, even beyond the deadline. Sets `ec` if the stream has failed, so that a new one is worth a try.
    reply collect(const protocol::command& change, time_point deadline, std::error_code& ec) {
        if constexpr (is_possible) {
            protocol::command question;
            question.add("WAIT").add(options_.replicas).add(options_.replica_timeout.count());
            const auto enough = Clock::now() + shortest_exchange + round_trips * server_.latest_answer() + longest();
            const auto useful = std::min(deadline, Clock::now() + options_.ttl); // then the key is gone
            reply answer;
            const auto changed =
                server_.execute_and_wait(change, question, longest(), answer, std::max(useful, enough), ec);
            if (!ec && answer.is_integer()) {
                server_.note_lack_of_replicas(key_, !is_enough(answer));
            }
            if (!answer.is_error()) {
                answer = reply::integer(std::max<std::int64_t>(answer.as_integer(), 0));
            }
            return changed.is_integer(1) ? answer : changed.is_error() ? changed : reply{};
        } else {
            return {};
        }
    }
    bool is_enough(const reply& counted) const noexcept { return counted.as_integer() >= options_.replicas; }
    /// Says why it is not.
    std::string complaint(const reply& counted) const {
        return counted.is_nil() ? "the key was gone before the replicas were asked"
                                : std::to_string(counted.as_integer()) + " of " + std::to_string(options_.replicas) +
                                      " replicas have the lock";
    }

private:
    // Enough to open an extra stream too. Otherwise WAIT would hold up the shared one, and with it other locks' releases and renewals.
    static constexpr int round_trips = 8;

    exchange<Conn>& server_;
    const std::string& key_;
    const lock_options& options_;
};

} // namespace distlock::detail
