// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"

#include <cstdint>

namespace distlock {

/// What a watchdog has done so far.
struct watchdog_counters {
    std::uint64_t registered = 0;           ///< leases that it renews now
    std::uint64_t rounds = 0;               ///< how often it sent renewals, each time all that were due (up to 256)
    std::uint64_t renewals = 0;             ///< confirmed ones
    std::uint64_t misses = 0;               ///< failed ones: no connection, no reply, an error reply, or a lost lease
    std::uint64_t losses = 0;               ///< leases found lost
    lease_clock::duration longest_delay{0}; ///< the longest time by which a renewal was late
};

} // namespace distlock
