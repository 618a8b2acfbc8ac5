// SPDX-License-Identifier: MIT
#pragma once

#include "chaos/history.hpp"

#include <string>
#include <vector>

namespace chaos {

/// What the checker has to know of a run.
struct setting {
    time longest_ttl;
    int servers = 1;  ///< more than half of them have to be up
    int together = 1; ///< how many owners without a fencing number may share the lock
};

struct violation {
    std::string text;
    time from; ///< the events between these times belong to it
    time to;
};

/// Reads a history, in the order of its times, and finds what a lock must never do. It does not know how the locks work.
///
/// 1. Two clients own the lock, or more than may share it. An owner owns it from `got` until it `releases` it or its lease is over, whichever comes first.
/// 2. An owner has a lower number than an earlier one, or the same number with another lease.
/// 3. A client has been waiting for more than 2 s for a lock that is free by right. The lock is not free by right as long as a client
///    that was killed, stopped or cut off may have it. Time in which the servers or the waiter were away, and a second after that, does
///    not count.
/// 4. Some time after the last owner, a server still has keys of the lock.
std::vector<violation> check(const std::vector<event>& history, const setting& with);

} // namespace chaos
