// SPDX-License-Identifier: MIT
#pragma once

#include "signals.hpp"
#include "supervisor.hpp"

#include <atomic>
#include <csignal>
#include <stop_token>
#include <thread>

#include <unistd.h>

namespace with_lock {

/// While this object exists, signals do not end with_lock. They end its wait for the lock, or are passed on to the
/// command.
class signal_relay {
public:
    explicit signal_relay(const supervisor& to)
        : signals_{signals_for_the_command()} {
        sigaddset(&signals_, own_signal());
        pthread_sigmask(SIG_BLOCK, &signals_, nullptr); // before there is a thread that could get them
        thread_ = std::thread{[this, &to] {
            while (!is_over_) {
                siginfo_t got{};
                const int signal = sigwaitinfo(&signals_, &got);
                was_interrupted = was_interrupted || signal == SIGINT;
                if (signal > 0 && !is_over_) { // not when Ctrl-Z and fg have interrupted the call
                    const bool from_outer =
                        signal == own_signal() && got.si_code == SI_QUEUE && got.si_value.sival_int == end_your_command;
                    const bool from_terminal = (signal == SIGINT || signal == SIGQUIT) && got.si_code == SI_KERNEL;
                    typed_ += from_terminal ? 1 : 0;
                    stop_.request_stop();
                    to.tell({.signal = from_outer ? SIGTERM : signal,
                             .from_terminal = from_terminal,
                             .from_outer = from_outer});
                }
            }
        }};
    }
    signal_relay(const signal_relay&) = delete;
    signal_relay& operator=(const signal_relay&) = delete;
    ~signal_relay() {
        is_over_ = true;
        kill(getpid(), own_signal()); // unlike pthread_kill(), this also works beyond RLIMIT_SIGPENDING (getrlimit(2))
        thread_.join();
    }

    /// Stopped when a signal has come.
    std::stop_token stop_token() const { return stop_.get_token(); }
    /// True after a second Ctrl-C. Other signals do not count: a single hang-up, or a kill of the process group, can
    /// bring several.
    bool user_insists() const { return typed_ >= 2; }

    /// True if this process has got SIGINT. Read it only after the relay is destroyed.
    static inline bool was_interrupted = false;

private:
    sigset_t signals_;
    std::stop_source stop_;
    std::atomic<int> typed_{0};
    std::atomic<bool> is_over_{false};
    std::thread thread_;
};

} // namespace with_lock
