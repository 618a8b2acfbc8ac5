// SPDX-License-Identifier: MIT
#pragma once

#include <distlock/clock.hpp>
#include <distlock/outcome.hpp>

#include <sys/socket.h>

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
    /// The command could not be started, so --min-hold does not count.
    bool was_not_run = false;
    /// The release is over, so the supervisor may end.
    bool is_released = false;
    std::uint64_t fence = 0;
    /// Ends with a null. There is room for the longest owner label.
    std::array<char, 512> token{};
};

/// What may come back before the supervisor ends. Only the first one counts.
enum class last_word : std::uint8_t {
    none,
    ended,   ///< the command has ended; the supervisor stays until the lock is released
    gave_up, ///< it has ended the command because the lock was lost, or nearly so
    not_run, ///< the command could not be started, or a signal or the end of the lease came first
};

struct farewell {
    last_word word = last_word::none;
    int exit_code = 0; ///< with `ended`
};

inline void say(last_word word, int socket, int exit_code = 0) {
    const farewell said{word, exit_code};
    send(socket, &said, sizeof said, MSG_NOSIGNAL);
}

} // namespace with_lock
