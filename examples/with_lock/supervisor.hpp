// SPDX-License-Identifier: MIT
#pragma once

#include "message.hpp"
#include "options.hpp"
#include "supervision.hpp"

#include <sys/types.h>

#include <chrono>

namespace with_lock {

/// A process between this one and the command. It runs the command, and ends it in time whatever happens here: also
/// when this process is killed, suspended or hangs.
class supervisor {
public:
    /// Starts it. It waits for the first message to run the command. To be called before there are threads.
    /// If this process is killed, the supervisor calls `release` once the command has ended.
    supervisor(const options& chosen, const release_function& release);
    supervisor(const supervisor&) = delete;
    supervisor& operator=(const supervisor&) = delete;
    /// Ends it, if it has not run the command yet.
    ~supervisor();

    /// Any thread may call this.
    void tell(const message& news) const;
    /// Returns false if the supervisor has not ended within this time.
    bool ends_within(std::chrono::milliseconds time) const;
    /// To be called once, after ends_within() has returned true.
    last_word read_last_word();
    /// Waits for its end. Returns the exit code: the command's or one of ours.
    int wait();
    /// After wait(): true if somebody has killed it before the command was over. Then wait() has killed the command.
    bool was_killed() const { return was_killed_; }

private:
    int socket_ = -1;
    pid_t process_ = -1;
    farewell said_;
    bool has_ended_ = false;
    bool was_killed_ = false;
};

} // namespace with_lock
