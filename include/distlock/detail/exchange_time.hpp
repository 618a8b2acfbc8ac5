// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"

#include <algorithm>
#include <chrono>

namespace distlock::detail {

/// The least time that a command and its reply are given, however near the deadline is: the server may be far away, or the machine busy.
inline constexpr lease_clock::duration shortest_exchange = std::chrono::milliseconds{100};
/// The longest time a destructor waits for a server that does not answer.
inline constexpr lease_clock::duration longest_farewell = std::chrono::milliseconds{100};
/// The same for a server that is working through the commands in front of a release.
inline constexpr lease_clock::duration longest_backlog = std::chrono::seconds{5};
/// The same for the sentinels to name a replica that they have promoted. They notice that with their next INFO, which they send once a second during
/// a failover (sentinelSendPeriodicCommands() in Redis's sentinel.c).
inline constexpr lease_clock::duration longest_failover = std::chrono::seconds{2};
/// The same for a cluster: half of it to get the slot map, and the rest to connect to a new master.
inline constexpr lease_clock::duration longest_cluster_farewell = std::chrono::seconds{1};
/// How much later than requested a server may end a blocking command: an idle server checks its time-outs ten times a
/// second.
inline constexpr lease_clock::duration late_time_out = std::chrono::milliseconds{250};
/// For how long several WAITs together may hold up a shared connection.
inline constexpr lease_clock::duration longest_blocking = std::chrono::milliseconds{1500};

/// Returns `deadline + extra`, or the end of the clock if that is earlier.
constexpr lease_clock::time_point postponed(lease_clock::time_point deadline, lease_clock::duration extra) noexcept {
    return std::min(deadline, lease_clock::time_point::max() - extra) + extra;
}

} // namespace distlock::detail
