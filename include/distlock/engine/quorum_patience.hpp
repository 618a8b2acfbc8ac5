// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/findings.hpp"
#include "distlock/detail/limits.hpp"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>

namespace distlock::detail {

/// A wait that is skipped for a second after it has been in vain: one thread may go through many locks in a row.
class optional_wait {
public:
    bool is_worth_it(lease_clock::time_point now) const noexcept { return now >= from_.load(); }
    void was_in_vain(lease_clock::time_point now) noexcept { from_ = now + std::chrono::seconds{1}; }

private:
    std::atomic<lease_clock::time_point> from_{};
};

/// How long the rounds of a quorum wait for a master. As a rule that is quorum_options::patience. But where packets get lost, most masters are often
/// late together, and one round after the other would be thrown away. So it is longer for a while if they turn out to be late, not gone.
/// Any thread may use it.
class quorum_patience {
public:
    using time_point = lease_clock::time_point;
    using milliseconds = std::chrono::milliseconds;

    explicit quorum_patience(milliseconds usual) noexcept
        : usual_{std::min(usual, longest_ttl)} {} // so that no time point overflows

    milliseconds usual() const noexcept { return usual_; }
    milliseconds at(time_point now) const noexcept {
        return now < is_longer_until_.load() ? std::max(usual_, std::min(factor * usual_, longest)) : usual_;
    }

    /// Called when a quorum needs masters that are known to be slow, not gone.
    void prolong(time_point now) noexcept { is_longer_until_ = now + memory; }

    /// Called after a round for which most masters were too late.
    void missed(time_point now) noexcept { were_only_late_before_ = now + longest; }
    /// Called after a round in which most masters have answered, if only an earlier command.
    void answered(time_point now) noexcept {
        if (now < were_only_late_before_.load()) {
            prolong(now);
        }
    }

    /// Called when a quorum has agreed to a command that was sent at `begun`. The longer time stays for as long as it is needed.
    void agreed(time_point begun, time_point now) noexcept {
        if (now - begun > usual_ && begun < is_longer_until_.load()) {
            prolong(now);
        }
    }

    /// See ballot.
    /// @{
    findings<std::int64_t> obstacle;
    findings<time_point> no_place_until;
    /// @}

    /// The waits for a master that is connecting. Extensions give it less time than split votes do, so each kind decides for itself.
    optional_wait for_extensions, for_split_votes;

private:
    static constexpr int factor = 5;
    // Linux repeats a lost packet after 200 ms at the earliest (TCP_RTO_MIN).
    static constexpr milliseconds longest{500};
    static constexpr std::chrono::seconds memory{10};

    const milliseconds usual_;
    std::atomic<time_point> were_only_late_before_{};
    std::atomic<time_point> is_longer_until_{};
};

} // namespace distlock::detail
