// SPDX-License-Identifier: MIT
#pragma once

#include <sys/types.h>

#include <csignal>
#include <cstdint>
#include <string>
#include <vector>

namespace with_lock {

/// What the command finds in its environment.
struct lock_environment {
    std::string key;
    std::uint64_t fence; // 0: none
};

/// Starts the command with the signal mask `blocked`, and returns its pid. It is killed when the caller dies. If it
/// cannot be run, it ends with exit_code::not_found or exit_code::cannot_run, after a message. It also says
/// last_word::not_run on `socket` then, because a command that has run may end with the same codes.
pid_t start(std::vector<std::string> command, const lock_environment& lock, const sigset_t& blocked, int socket);

} // namespace with_lock
