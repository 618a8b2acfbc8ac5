// SPDX-License-Identifier: MIT
#pragma once

#include <chrono>
#include <csignal>
#include <ctime>

namespace seckill {

/// Holds back Ctrl-C and similar signals until the main thread checks for them, so that everything is cleaned up in the
/// usual way. Create it before starting any other thread, so that all threads inherit the signal mask.
class interrupts {
public:
    interrupts() {
        sigemptyset(&signals_);
        for (const int each : {SIGINT, SIGTERM, SIGHUP}) {
            sigaddset(&signals_, each);
        }
        pthread_sigmask(SIG_BLOCK, &signals_, nullptr);
        std::signal(SIGPIPE, SIG_IGN); // `seckill | head` has to clean up too
    }

    /// Sleeps until `time` has passed or a signal arrives. Returns true if a signal has arrived, now or earlier.
    bool sleep_for(std::chrono::milliseconds time) {
        if (caught_ == 0) {
            const timespec limit{static_cast<std::time_t>(time.count() / 1000),
                                 static_cast<long>(time.count() % 1000 * 1'000'000)};
            if (const int got = sigtimedwait(&signals_, nullptr, &limit); got > 0) {
                caught_ = got;
            }
        }
        return caught_ != 0;
    }

    /// The signal's number, or 0.
    int caught() const noexcept { return caught_; }

private:
    sigset_t signals_{};
    int caught_ = 0;
};

} // namespace seckill
