// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/needs_cxx23.hpp"

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace distlock::inline v0_2 {

/// One who holds a lock, or waits for it. Its texts are whatever the other program has chosen, so escape them.
struct party {
    /// For force_release(). Another library's value is cut after 512 octets.
    std::string token;
    /// lock_options::owner, or `host:pid`. Empty for another library.
    std::string owner;
    /// When it asked for the lock, by its own machine's clock. Nothing for another library.
    std::optional<std::chrono::sys_seconds> since;
    /// What is left of a holder's lease. Nothing for a waiter, and if the key never expires.
    std::optional<std::chrono::milliseconds> remaining;
};

/// A lock that is taken, as the server sees it.
struct lock_info {
    /// Of the holder whose lease ends last. The token is "released" if only a min_hold keeps the lock.
    /// @{
    std::string token;
    std::string owner;
    /// @}
    /// Until the key is free, unless it is renewed. Nothing if it never expires.
    std::optional<std::chrono::milliseconds> remaining;
    std::string key{};
    /// The oldest first. None if only a min_hold keeps the lock.
    std::vector<party> holders{};
    /// In the order of the line. Clients that poll are not in it.
    std::vector<party> waiters{};
    /// The last fencing number of this key; 0 if it has had none for an hour.
    std::uint64_t fence = 0;
};

} // namespace distlock::inline v0_2
