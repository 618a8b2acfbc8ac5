// SPDX-License-Identifier: MIT
#pragma once

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <string>
#include <string_view>
#include <vector>

namespace chaos {

/// Those named `over_...` are a redis_lock over that transport. `over_sentinel` and `over_cluster` have one server, and
/// `over_replicas` and `over_shards` are the same with failovers. `no_lock` lets everybody in.
inline constexpr auto locks = std::to_array<std::string_view>(
    {"redis_lock", "polling_lock", "read_write_lock", "semaphore", "multi_lock", "process_lock", "recursive_lock",
     "redlock", "over_tls", "over_sentinel", "over_cluster", "over_replicas", "over_shards", "no_lock"});
inline constexpr auto key = "chaos";
inline constexpr int permits = 2; ///< of the semaphore
inline constexpr int threads = 2; ///< of each worker

/// Permits have no numbers, and only a lock without them begins with a plain SET NX.
constexpr bool is_fenced(std::string_view lock) {
    return lock != "semaphore" && lock != "polling_lock" && lock != "over_tls";
}

struct lease {
    enum class kind : std::uint8_t { by_default, fixed, with_watchdog };

    kind how;
    std::chrono::seconds ttl;
};

/// A run has a place for each of these. The workers in place p have the numbers p, p + 4, p + 8, ...
inline constexpr auto leases = std::to_array<lease>({{lease::kind::by_default, std::chrono::seconds{30}},
                                                     {lease::kind::fixed, std::chrono::seconds{1}},
                                                     {lease::kind::fixed, std::chrono::seconds{4}},
                                                     {lease::kind::with_watchdog, std::chrono::seconds{2}}});

constexpr const lease& lease_of(int worker) { return leases.at(static_cast<std::size_t>(worker) % leases.size()); }

struct job {
    std::string lock;
    int number; ///< of the worker
    std::uint64_t seed;
    std::filesystem::path history;    ///< folder
    std::vector<std::string> servers; ///< their URLs
    std::string ca_file;              ///< for TLS
};

/// Takes and releases the lock again and again until SIGTERM, and records when.
void work(const job& its);

} // namespace chaos
