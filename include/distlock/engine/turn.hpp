// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/next_waiter.hpp"
#include "distlock/detail/sleeper.hpp"
#include "distlock/engine/wait_limit.hpp"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <deque>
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
        std::unique_lock guard{monitor_};
        if (owner_ == nobody) {
            owner_ = calling_thread<Clock>();
            owner_took_over_at_.reset();
            return true;
        }
        if (!limit.waits) {
            return false;
        }
        const auto deadline = limit.deadline.value_or(time_point::max());
        waiter me{*this, deadline, stop};
        for (;;) {
            {
                const unlocked meanwhile{guard};
                me.bell.sleep_until(deadline, stop);
            }
            if (called_ == &me) {
                called_ = nullptr;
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
        const std::lock_guard guard{monitor_};
        if (waiters_.empty()) {
            return false;
        }
        next();
        return true;
    }

    /// Called when the owner gives up, because it was stopped or else has run out of time. Lets next_waiter() say who goes next.
    void choose_next(bool was_stopped) noexcept {
        const std::lock_guard guard{monitor_};
        if (!waiters_.empty()) {
            const departure last{!was_stopped, was_stopped, owner_since_, owner_took_over_at_};
            const auto found = next_waiter(waiters_, last, Clock::now(), [](const waiter*) { return true; });
            std::rotate(waiters_.begin(), found, found + 1);
        }
    }

    /// Unlocks the mutex.
    void end() noexcept {
        const std::lock_guard guard{monitor_};
        if (waiters_.empty()) {
            owner_ = nobody;
        } else {
            next();
        }
    }

private:
    using thread_id = decltype(calling_thread<Clock>());
    static constexpr thread_id nobody{};

    /// A waiting thread, on the stack of its take(). Constructed and destroyed with monitor_ locked.
    struct waiter {
        turn& of;
        time_point deadline;
        const std::stop_token& stop;
        thread_id thread = calling_thread<Clock>();
        time_point since = Clock::now();
        std::optional<time_point> took_over_at{}; ///< see departure
        sleeper<Clock> bell{};

        waiter(turn& its, time_point until, const std::stop_token& its_stop)
            : of{its}
            , deadline{until}
            , stop{its_stop} {
            of.waiters_.push_back(this);
        }
        waiter(const waiter&) = delete;
        waiter& operator=(const waiter&) = delete;
        ~waiter() { std::erase(of.waiters_, this); }
    };

    /// Precondition: a thread waits. Hands the mutex to the first waiter if it has waited for `patience`; otherwise unlocks it and wakes
    /// one waiter to compete for it.
    void next() noexcept {
        auto& first = *waiters_.front();
        if (Clock::now() - first.since >= patience) {
            owner_ = first.thread;
            waiters_.pop_front();
            first.bell.call();
            return;
        }
        owner_ = nobody;
        if (called_ == nullptr) {
            called_ = &first;
            first.bell.call();
        }
    }

    typename Clock::monitor monitor_;
    std::atomic<thread_id> owner_{nobody}; // only changed with monitor_ locked
    std::deque<waiter*> waiters_;
    waiter* called_ = nullptr; // was woken to compete for the mutex, and has not run yet
    // See departure.
    time_point owner_since_{};
    std::optional<time_point> owner_took_over_at_;
};

} // namespace distlock::detail
