// SPDX-License-Identifier: MIT
#pragma once

#include "support/manual_clock.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <condition_variable>
#include <cstdio>
#include <cstdlib>
#include <functional>
#include <mutex>
#include <thread>
#include <utility>

namespace distlock::test {

/// The manual clock's time for two threads, the test's and a worker, that share one monitor. Only one of them runs at a
/// time. When it sleeps, the time jumps to the earlier wake-up, and the worker goes first if both are equal.
class lockstep_clock {
public:
    using time_point = lease_clock::time_point;

    inline static bool is_locked = false;
    inline static int notifications = 0;
    inline static time_point last_timer{}; ///< the limit of the last wait on the monitor

    struct monitor {
        static void lock() { EXPECT_FALSE(std::exchange(is_locked, true)) << "somebody sleeps with the monitor"; }
        static void unlock() { EXPECT_TRUE(std::exchange(is_locked, false)); }
        static void wait_until(time_point wake) {
            unlock();
            last_timer = wake;
            running_->is_waiting = true;
            sleep_until(wake);
            running_->is_waiting = false;
            lock();
        }
        static void notify_all() {
            ++notifications;
            if (other().is_waiting) {
                wake_the_other();
            }
        }
    };

    static time_point now() { return manual_clock::now(); }

    static void sleep_until(time_point wake) {
        EXPECT_FALSE(is_locked);
        auto& me = *running_;
        step_aside(wake);
        wait_for_turn(me);
    }
    static void wake_the_other() { other().wake = now(); }

    /// Starts the worker, and lets it run until it sleeps.
    static void start(std::function<void()> work) {
        worker_.wake = now();
        thread_ = std::thread{[work = std::move(work)] {
            wait_for_turn(worker_);
            work();
            wake_the_other();
            step_aside(time_point::max());
        }};
        sleep_until(now());
    }
    /// Lets the worker run to its end.
    static void join() {
        if (thread_.joinable()) {
            sleep_until(time_point::max());
            thread_.join();
        }
    }

private:
    struct runner {
        time_point wake;
        bool is_waiting; // on the monitor
    };

    static runner& other() { return running_ == &test_ ? worker_ : test_; }

    static void step_aside(time_point wake) {
        const std::lock_guard guard{mutex_};
        running_->wake = std::max(wake, now());
        running_ = worker_.wake <= test_.wake ? &worker_ : &test_;
        if (running_->wake == time_point::max()) {
            std::fputs("lockstep_clock: both threads sleep for ever\n", stderr);
            std::abort();
        }
        manual_clock::advance(running_->wake - now());
        switched_.notify_all();
    }
    static void wait_for_turn(const runner& me) {
        std::unique_lock guard{mutex_};
        switched_.wait(guard, [&me] { return running_ == &me; });
    }

    inline static runner test_{};
    inline static runner worker_{};
    inline static runner* running_ = &test_;
    inline static std::mutex mutex_;
    inline static std::condition_variable switched_;
    inline static std::thread thread_;
};

} // namespace distlock::test
