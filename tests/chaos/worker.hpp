// SPDX-License-Identifier: MIT
#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <filesystem>
#include <string>
#include <string_view>
#include <vector>

namespace chaos {

/// Those named `over_...` are a redis_lock over that transport. `no_lock` lets everybody in.
inline constexpr auto locks = std::to_array<std::string_view>({
#ifdef CHAOS_WITH_MUTEX
    "mutex",
#endif
#ifdef CHAOS_WITH_ASIO
    "asio_lock",
#endif
    "redis_lock", "multi_lock", "process_lock", "redlock", "watched_lock", "read_write_lock", "semaphore", "over_tls",
    "over_sentinel", "over_cluster", "no_lock"});
inline constexpr int permits = 2; ///< of the semaphore
inline constexpr std::chrono::seconds longest_ttl{5};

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
