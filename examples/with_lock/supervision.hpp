// SPDX-License-Identifier: MIT
#pragma once

#include "message.hpp"
#include "options.hpp"
#include "terminal.hpp"

#include <distlock/clock.hpp>

#include <sys/types.h>
#include <unistd.h>

#include <csignal>
#include <functional>
#include <set>
#include <string>

namespace with_lock {

/// Releases the lease with this token, which has been held for that long.
using release_function = std::function<void(const char* token, distlock::lease_clock::duration held)>;

/// What the supervisor's process does: waits for the lock, runs the command, and ends it before the lease is over.
class supervision {
public:
    /// Messages come from `socket`. When it is closed, the process that has the lock is dead. All signals have to be
    /// blocked; the command starts with the signal mask `blocked`.
    supervision(const options& chosen, int socket, const sigset_t& blocked, const release_function& release);

    /// Returns the exit code.
    int run();

private:
    using time_point = distlock::lease_clock::time_point;
    using duration = distlock::lease_clock::duration;

    int give_up(const std::string& why, last_word word) const;
    void wake_parent() const;
    void receive();
    bool has_got(int signal) const;
    int signal_before_start() const;
    bool has_ended();
    const char* reason_to_end() const;
    void wait_for_news(duration longest);
    void end_all();
    void await_release(int code);
    void release_if_orphaned() const;

    const options& chosen_;
    /// The command gets TERM when this much of the lease is left, and KILL after half of it.
    duration margin_;
    int socket_;
    sigset_t blocked_;
    const release_function& release_;
    int child_ended_ = -1; // becomes readable when a child ends
    message lease_;
    terminal terminal_;
    std::set<int> signals_; // that with_lock has received
    bool orphaned_ = false;
    bool is_told_to_end_ = false; // see message::from_outer
    pid_t parent_ = getppid();
    pid_t command_ = 0;
    time_point started_at_{};
    int status_ = 0;
};

} // namespace with_lock
