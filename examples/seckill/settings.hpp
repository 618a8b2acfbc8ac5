// SPDX-License-Identifier: MIT
#pragma once

#include <distlock/retry.hpp>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

namespace seckill {

/// Any retry policy; one type for all of them, because the setting is chosen at run time.
using any_policy = std::function<distlock::retry::pause(const distlock::retry::attempt&)>;

enum class lock_kind : std::uint8_t {
    polling_lock, ///< each buyer has its own lock, and polls according to the policy
    redis_lock,   ///< each buyer has its own lock, and queues at the server
    process_lock, ///< all buyers share one lock: they queue in this process, and one asks the server
};

/// One way to wait for the lock.
struct setting {
    std::size_t number;
    std::string name;
    any_policy policy;
    lock_kind lock = lock_kind::polling_lock;

    std::string label() const { return '(' + std::to_string(number) + ") " + name; }
};

inline std::vector<setting> all_settings() {
    using namespace std::chrono_literals;
    namespace retry = distlock::retry;
    return {
        {1, "spin 600 ms, then yield", retry::switch_after{600ms, retry::spin{}, retry::yield{}}},
        {2, "yield 600 ms, then sleep 200 ms", retry::switch_after{600ms, retry::yield{}, retry::sleep{200ms}}},
        {3, "sleep 200 ms", retry::sleep{200ms}},
        {4, "sleep 2 s", retry::sleep{2s}},
        {5, "yield", retry::yield{}},
        {6, "back-off", retry::backoff{}},
        {7, "in line, the default", {}, lock_kind::redis_lock},
        {8, "process_lock", {}, lock_kind::process_lock},
    };
}

} // namespace seckill
