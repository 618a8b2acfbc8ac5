// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/engine/exchange.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/exclusive.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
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
    using milliseconds = std::chrono::milliseconds;
    /// False for a transport that waits for each reply. It might reconnect between the extension and WAIT, and we would not notice.
    static constexpr bool is_possible = exchange<Conn>::pipelined;

    replica_count(exchange<Conn>& server, const std::string& key, const lock_options& options) noexcept
        : server_{server}
        , key_{key}
        , options_{options} {}

    lease_clock::duration longest() const noexcept {
        return wanted() ? longest_count(options_) : lease_clock::duration::zero();
    }

    /// Returns the ttl to ask for. If it is not that of the options, confirm() extends the lease.
    milliseconds first_ttl() { return brief_lease().value_or(options_.ttl); }

    /// Why a grant does not count.
    struct failure {
        std::string why;
        std::optional<reply> answer; ///< nullopt if the stream has failed, so that a new one is worth a try
    };

    /// Called after a grant. Returns nullopt once enough replicas have it with its whole ttl, or at once if none are wanted. Each count blocks for up
    /// to `replica_timeout` and a few round trips, even beyond the deadline.
    std::optional<failure> confirm(const protocol::exclusive& lock, std::string_view token, time_point deadline) {
        if (!wanted()) {
            return std::nullopt;
        }
        if (const auto brief = brief_lease()) {
            if (auto failed = replicate(lock, token, *brief, deadline)) {
                return failed;
            }
        }
        return replicate(lock, token, options_.ttl, deadline);
    }

private:
    bool wanted() const noexcept { return is_possible && options_.replicas > 0; }

    /// While replicas are missing, some waiter is nearly always in WAIT, and if that one dies, the key stays. So after a count that was too small,
    /// a grant is only for the lease that this returns. It gets its ttl when the replicas have confirmed that.
    std::optional<milliseconds> brief_lease() {
        if (!wanted() || !(was_too_small_ || server_.others().lacked_replicas(key_))) {
            return std::nullopt;
        }
        const auto brief = std::chrono::ceil<milliseconds>(longest_with_round_trips() + std::chrono::seconds{1});
        return brief <= options_.ttl / 2 ? std::optional{brief} : std::nullopt; // the ttl has to cover two counts
    }

    /// Sets the grant's lease to `ttl`, and waits until enough replicas have that.
    std::optional<failure> replicate(const protocol::exclusive& lock, std::string_view token, milliseconds ttl,
                                     time_point deadline) {
        protocol::command extension;
        lock.extend(extension, key_, token, ttl);
        extension.send_whole_text(); // there is no time to repeat it
        std::error_code ec;
        const auto answer = collect(extension, deadline, ec);
        if (ec) {
            const std::string why{server_.last_error()};
            return failure{"cannot ask for the replicas: " + (why.empty() ? "no reply" : why), std::nullopt};
        }
        if (is_enough(answer)) {
            return std::nullopt;
        }
        server_.doubt_master();
        return failure{complaint(answer), answer};
    }

    /// `change` goes in front of WAIT, and has to return 1. Returns the number of replicas, an error reply, or nil if the key is gone.
    reply collect(const protocol::command& change, time_point deadline, std::error_code& ec) {
        if constexpr (is_possible) {
            protocol::command question;
            question.add("WAIT").add(options_.replicas).add(options_.replica_timeout.count());
            const auto enough = Clock::now() + shortest_exchange + longest_with_round_trips();
            const auto useful = std::min(deadline, Clock::now() + options_.ttl); // then the key is gone
            reply answer;
            const auto changed =
                server_.execute_and_wait(change, question, longest(), answer, std::max(useful, enough), ec);
            if (!ec && answer.is_integer()) {
                was_too_small_ = !is_enough(answer);
                server_.others().note_lack_of_replicas(key_, was_too_small_);
            }
            if (!answer.is_error()) {
                answer = reply::integer(std::max<std::int64_t>(answer.as_integer(), 0));
            }
            const auto found = protocol::exclusive::compared(changed);
            return found == protocol::verdict::yes ? answer : found == protocol::verdict::refused ? changed : reply{};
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

    lease_clock::duration longest_with_round_trips() {
        return longest() + round_trips * server_.others().latest_answer();
    }

    // Enough to open an extra stream too. Otherwise WAIT would hold up the shared one, and with it other locks' releases and renewals.
    static constexpr int round_trips = 8;

    exchange<Conn>& server_;
    const std::string& key_;
    const lock_options& options_;
    bool was_too_small_ = false; // this lock's latest count
};

} // namespace distlock::detail
