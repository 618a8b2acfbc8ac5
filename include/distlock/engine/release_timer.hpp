// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"

#include <algorithm>
#include <chrono>

namespace distlock::detail {

/// Tells a watchdog when to look for releases that have failed, and how long it may try to send them. A connection repeats such a release with its
/// next command. There may be no next command, so the watchdog tries too.
class release_timer {
public:
    using time_point = lease_clock::time_point;

    /// When to look next; time_point::max() if there is no need.
    time_point due() const noexcept { return due_; }

    /// Notes that a lock is being released. Its key may stay for `ttl`. A try must not take more than `longest_try`, so that the lock is renewed
    /// in time if it is acquired again meanwhile.
    void expect(time_point now, lease_clock::duration ttl, lease_clock::duration longest_try) noexcept {
        last_expiry_ = std::max(last_expiry_, now + ttl);
        longest_try_ = std::min(longest_try_, longest_try);
        due_ = std::min(due_, now + usual_pause);
    }

    /// Starts a try, and returns its deadline.
    time_point begin(time_point now) noexcept {
        due_ = time_point::max();
        return now + longest_try_;
    }

    /// Ends a try. With `goes_on`, another one follows even if all keys have expired.
    void end(time_point now, bool are_settled, bool goes_on) noexcept {
        if (are_settled && due_ == time_point::max()) {
            longest_try_ = usual_try;
        }
        // Look again even if nothing is left: a release may fail seconds after it began, and another master may take over.
        if (now < last_expiry_ || goes_on) {
            due_ = std::min(due_, now + (are_settled ? usual_pause : short_pause));
        } else if (!are_settled) { // an attempt that a partition holds up takes the key when it arrives, however late
            due_ = std::min(due_, now + usual_pause);
        }
    }

private:
    static constexpr lease_clock::duration usual_try = std::chrono::milliseconds{250};
    static constexpr lease_clock::duration usual_pause = std::chrono::milliseconds{500};
    static constexpr lease_clock::duration short_pause = std::chrono::milliseconds{100};

    time_point due_ = time_point::max();
    time_point last_expiry_{};
    lease_clock::duration longest_try_ = usual_try;
};

} // namespace distlock::detail
