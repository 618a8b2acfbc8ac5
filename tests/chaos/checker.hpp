// SPDX-License-Identifier: MIT
#pragma once

#include "chaos/history.hpp"

#include <functional>
#include <string>
#include <vector>

namespace chaos {

/// What the checker needs to know about a run.
struct setting {
    std::function<time(int worker)> ttl_of;
    int servers = 1;  ///< more than half of them have to be up
    int together = 1; ///< how many owners without a fencing number may share the lock
    int threads = 1;  ///< of each worker
    bool is_fenced = true;
    bool passes_leases_on = false; ///< from thread to thread
};

struct violation {
    std::string text;
    time from; ///< the events between these times belong to it
    time to;
};

/// Reads a history in time order and finds what a lock must never do. It does not know how the locks work.
///
/// 1. Two clients own the lock, or more clients than are allowed to share it. A client owns it from `got` until
///    `releases` or the end of its lease, whichever comes first. A dead one also ends with the server's data.
/// 2. An owner has a lower number than an earlier one, or the same number with another lease.
/// 3. A client has been waiting for more than 2 s for a lock that should be free. A client that is killed, stopped or
///    cut off may keep it for its ttl if it has it, or is just getting it, and for a second if it only waits. Time
///    during which the servers or the waiter were away does not count, nor does the second after that, nor the 2 s for
///    which a server that has restarted is left to the owners.
/// 4. Some time after the last owner, a server still has keys of the lock.
std::vector<violation> check(const std::vector<event>& history, const setting& with);

} // namespace chaos
