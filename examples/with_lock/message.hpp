// SPDX-License-Identifier: MIT
#pragma once

#include <distlock/clock.hpp>
#include <distlock/outcome.hpp>

#include <array>
#include <cstdint>

namespace with_lock {

/// A message from the process that holds the lock to the one that runs the command.
struct message {
    /// If not 0, this signal has arrived, and the members about the lease are not set.
    int signal = 0;
    /// Ctrl-C or Ctrl-\: the terminal has sent it to our whole process group.
    bool from_terminal = false;
    /// A with_lock around this one is ending all that it has started.
    bool from_outer = false;

    distlock::lease_clock::time_point valid_until{};
    distlock::loss_reason lost = distlock::loss_reason::none;
    std::uint64_t fence = 0;
    /// Ends with a null. There is room for the longest owner label.
    std::array<char, 512> token{};
};

} // namespace with_lock
