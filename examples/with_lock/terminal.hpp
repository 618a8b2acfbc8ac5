// SPDX-License-Identifier: MIT
#pragma once

#include <cerrno>
#include <csignal>

#include <termios.h>
#include <unistd.h>

namespace with_lock {

/// The terminal on stdin. An interactive shell takes it for its own process group and changes its modes, and cannot
/// undo that if it is killed.
class terminal {
public:
    /// Called before the command starts.
    void remember() { was_ours_ = tcgetpgrp(STDIN_FILENO) == getpgrp() && tcgetattr(STDIN_FILENO, &modes_) == 0; }

    /// Restores what remember() has found, if the terminal now belongs to a group without processes. Then TTOU stays
    /// blocked.
    void take_back() const {
        const auto owner = tcgetpgrp(STDIN_FILENO);
        if (was_ours_ && owner > 0 && killpg(owner, 0) != 0 && errno == ESRCH) {
            sigset_t in_background{}; // it would suspend us
            sigemptyset(&in_background);
            sigaddset(&in_background, SIGTTOU);
            pthread_sigmask(SIG_BLOCK, &in_background, nullptr);
            tcsetpgrp(STDIN_FILENO, getpgrp());
            tcsetattr(STDIN_FILENO, TCSANOW, &modes_);
        }
    }

private:
    bool was_ours_ = false;
    termios modes_{};
};

} // namespace with_lock
