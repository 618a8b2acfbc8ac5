// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/next_waiter.hpp"
#include "distlock/detail/per_process.hpp"
#include "distlock/detail/sleeper.hpp"
#include "distlock/engine/wait_limit.hpp"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>

namespace distlock::detail {

/// A mutex for the threads of a process. It knows its owner. With pass_on() the owner checks whether another thread waits, and unlocks
/// the mutex if so, in one atomic step.
///
/// A free mutex goes to the first thread that asks, usually one that is already running: waking another one takes longer than most
/// critical sections. But once a thread has waited for `patience`, the mutex is handed over in the order of arrival.
template <threading_clock Clock>
class turn {
public:
    using time_point = lease_clock::time_point;

    static constexpr lease_clock::duration patience = std::chrono::milliseconds{2};

    turn() = default;
    turn(const turn&) = delete;
    turn& operator=(const turn&) = delete;
    /// Precondition: no thread holds the mutex or waits for it.
    ~turn() = default;

    /// True if the calling thread holds the mutex.
    bool is_mine() const noexcept { return owner_ == calling_thread<Clock>(); }

    /// Locks the mutex, and waits for it as long as `limit` and `stop` allow. Returns false if other threads held it all the time.
    /// Precondition: the caller does not hold it.
    bool take(wait_limit limit, const std::stop_token& stop) {
        auto& line = line_.get();
        std::unique_lock guard{line.monitor};
        if (owner_ == nobody) {
            owner_ = calling_thread<Clock>();
            owner_took_over_at_.reset();
            return true;
        }
        if (!limit.waits) {
            return false;
        }
        const auto deadline = limit.deadline.value_or(time_point::max());
        waiter me{line, deadline, stop};
        for (;;) {
            {
                const unlocked meanwhile{guard};
                me.bell.sleep_until(deadline, stop);
            }
            if (line.called == &me) {
                line.called = nullptr;
            }
            if (owner_ == nobody) {
                owner_ = me.thread;
            }
            if (is_mine()) {
                owner_since_ = me.since;
                owner_took_over_at_ = me.took_over_at;
                return true;
            }
            if (stop.stop_requested() || Clock::now() >= deadline) {
                return false;
            }
        }
    }

    /// Unlocks the mutex if another thread waits for it. Some thread is then certain to lock it again. Returns false, and keeps the mutex
    /// locked, if no thread waits.
    bool pass_on() noexcept {
        auto& line = line_.get();
        const std::lock_guard guard{line.monitor};
        if (line.waiters.empty()) {
            return false;
        }
        next(line);
        return true;
    }

    /// Called when the owner gives up, because it was stopped or else has run out of time. Lets next_waiter() say who goes next.
    void choose_next(bool was_stopped) noexcept {
        auto& line = line_.get();
        const std::lock_guard guard{line.monitor};
        if (!line.waiters.empty()) {
            const departure last{!was_stopped, was_stopped, owner_since_, owner_took_over_at_};
            const auto found = next_waiter(line.waiters, last, Clock::now(), [](const waiter*) { return true; });
            std::rotate(line.waiters.begin(), found, found + 1);
        }
    }

    /// Unlocks the mutex.
    void end() noexcept {
        auto& line = line_.get();
        const std::lock_guard guard{line.monitor};
        if (line.waiters.empty()) {
            owner_ = nobody;
        } else {
            next(line);
        }
    }

private:
    using thread_id = decltype(calling_thread<Clock>());
    static constexpr thread_id nobody{};

    struct waiter;
    /// A forked child gets its own, because the owner may unlock there too.
    struct waiting_line {
        typename Clock::monitor monitor;
        std::deque<waiter*> waiters;
        waiter* called = nullptr; ///< was woken to compete for the mutex, and has not run yet
    };

    /// A waiting thread, on the stack of its take(). Constructed and destroyed with the monitor locked.
    struct waiter {
        waiting_line& of;
        time_point deadline;
        const std::stop_token& stop;
        thread_id thread = calling_thread<Clock>();
        time_point since = Clock::now();
        std::optional<time_point> took_over_at{}; ///< see departure
        sleeper<Clock> bell{};

        waiter(waiting_line& its, time_point until, const std::stop_token& its_stop)
            : of{its}
            , deadline{until}
            , stop{its_stop} {
            of.waiters.push_back(this);
        }
        waiter(const waiter&) = delete;
        waiter& operator=(const waiter&) = delete;
        ~waiter() { std::erase(of.waiters, this); }
    };

    /// Precondition: a thread waits. Hands the mutex to the first waiter if it has waited for `patience`; otherwise unlocks it and wakes
    /// one waiter to compete for it.
    void next(waiting_line& line) noexcept {
        auto& first = *line.waiters.front();
        if (Clock::now() - first.since >= patience) {
            owner_ = first.thread;
            line.waiters.pop_front();
            first.bell.call();
            return;
        }
        owner_ = nobody;
        if (line.called == nullptr) {
            line.called = &first;
            first.bell.call();
        }
    }

    per_process<waiting_line> line_{[] { return std::make_unique<waiting_line>(); }};
    std::atomic<thread_id> owner_{nobody}; // only changed with the line's monitor locked
    // See departure.
    time_point owner_since_{};
    std::optional<time_point> owner_took_over_at_;
};

} // namespace distlock::detail
