// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/needs_cxx23.hpp"

#include <chrono>
#include <optional>
#include <string>

namespace distlock {

/// Who holds a lock, as the server sees it.
struct lock_info {
    /// The holder's token; of several, the one whose lease ends last. It is "released" if only a min_hold keeps the lock.
    /// Another program's value is cut after 512 octets.
    std::string token;
    /// The holder's label (lock_options::owner), if it has one.
    std::string owner;
    /// How much of the lease is left by the server's clock, or nothing if the key never expires.
    std::optional<std::chrono::milliseconds> remaining;
};

} // namespace distlock
