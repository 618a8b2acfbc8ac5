// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"

#include <algorithm>

namespace distlock::detail {

/// Allows one event per `interval` on average, and `burst` of them at once after a rest.
class rate_limit {
public:
    using time_point = lease_clock::time_point;

    constexpr rate_limit(lease_clock::duration interval, int burst) noexcept
        : interval_{interval}
        , burst_{burst} {}

    /// When the next event is allowed.
    time_point next() const noexcept { return next_; }
    void note_event(time_point now) noexcept { next_ = std::max(next_, now - (burst_ - 1) * interval_) + interval_; }

private:
    lease_clock::duration interval_;
    int burst_;
    time_point next_ = time_point::min();
};

} // namespace distlock::detail
