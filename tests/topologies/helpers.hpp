// SPDX-License-Identifier: MIT
#pragma once

#include "support/lock_test.hpp"

#include <distlock/cluster.hpp>
#include <distlock/sentinel.hpp>

#include <string>
#include <vector>

namespace distlock::test {

/// Sentinels and clusters take seconds to agree, and begin again if a busy machine spoils an election.
inline constexpr std::chrono::milliseconds failover_time = 60s;

inline reply execute(hiredis_connection& conn, const std::vector<std::string_view>& argv) {
    std::error_code ec;
    auto got = conn.execute(argv, lease_clock::now() + patience, ec);
    return ec ? reply::error(conn.last_error()) : got;
}

/// Waits until the lease has been renewed from now on.
template <class Lock>
bool is_renewed(const Lock& lock) {
    return eventually([&, before = lock.valid_until()] { return lock.valid_until() > before + 1100ms; }, failover_time);
}

/// Waits in line, and returns the fencing number; 0 if the lock was not to be had.
inline std::uint64_t next_fence(hiredis_connection& conn, const std::string& key) {
    redis_lock lock{conn, key, {.fenced = true, .give_up_after = failover_time}};
    return lock.try_lock_for(failover_time) ? lock.fence() : 0;
}

/// Keeps a replica from hearing of further writes.
inline void cut_replication(admin& master, admin& replica) {
    replica.command({"CONFIG", "SET", "masterauth", "wrong"});
    replica.command({"CONFIG", "SET", "masteruser", "nobody"});
    master.command({"CLIENT", "KILL", "TYPE", "replica"});
}

} // namespace distlock::test
