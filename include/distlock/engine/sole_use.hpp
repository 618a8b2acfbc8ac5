// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/detail/sole_user.hpp"
#include "distlock/engine/notices.hpp"
#include "distlock/error.hpp"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <optional>
#include <stop_token>
#include <system_error>

namespace distlock::detail {

/// Who is in a call on one lock object, and for what.
template <class Lease>
struct lock_users {
    /// True if a callback of this lock is running, or if the latest call came from a callback of any lock.
    bool include_a_callback() const noexcept { return lease.callbacks().is_telling() || is_called_by_callback; }

    const Lease& lease;
    sole_user current{};
    std::atomic<bool> is_acquiring{false};
    std::atomic<bool> is_closing{false};
    std::atomic<bool> is_called_by_callback{false};
    std::atomic<bool> is_awaited{false}; // not a count, which would stay wrong in a forked child
};

/// Gives the calling thread exclusive use of a lock object. If another thread is in a call on it:
/// - and waits for the lock, this fails (converts to false): that may take for ever, and there is nothing to release or extend;
/// - and destroys it, this fails too: the caller is a callback, for which the destructor waits;
/// - and the caller `wants_the_lock`, this fails too, unless a callback is running. That is waited for until a stop is requested,
///   or 0.1 s after `deadline`;
/// - otherwise this waits until that call has returned, so that no release gets lost. But a callback in that call may be waiting for the caller.
///   So if that is acquired(), or the caller is a callback too, this fails after a time that is enough for any extend().
template <class Lease, clock_source Clock>
class sole_use {
public:
    using time_point = lease_clock::time_point;

    explicit sole_use(lock_users<Lease>& users, bool wants_the_lock = false, time_point deadline = time_point::max(),
                      const std::stop_token& stop = {}) noexcept {
        constexpr std::chrono::seconds longest_standoff{3};
        auto gives_up_at = time_point::max();
        int refusals = 0;
        // Leave a gap for a thread that waits. Otherwise it would never get in between the calls of a loop.
        if (users.is_awaited.load(std::memory_order_relaxed) && users.is_awaited.exchange(false)) {
            Clock::sleep_until(Clock::now() + 10 * between_looks, {});
        }
        while (!enters(users) && !users.is_closing) {
            const bool acquires = users.is_acquiring;
            const auto now = Clock::now();
            const bool may_be_stuck = acquires || users.lease.callbacks().are_two_telling();
            gives_up_at = may_be_stuck ? std::min(gives_up_at, now + longest_standoff) : time_point::max();
            if ((acquires && !users.lease.is_active()) || now >= gives_up_at) {
                break;
            }
            if (wants_the_lock && !users.include_a_callback()) {
                if (++refusals > 1) { // the first one may be due to a callback that has just ended
                    break;
                }
            } else if (stop.stop_requested() || now - shortest_exchange >= deadline) {
                why_not_ = stop.stop_requested() ? errc::cancelled : errc::unreachable;
                break;
            } else {
                refusals = 0;
                users.is_awaited = true;
                pause();
                users.is_awaited = false;
            }
        }
    }
    static void pause() noexcept { Clock::sleep_until(Clock::now() + between_looks, {}); }
    explicit operator bool() const noexcept { return static_cast<bool>(*call_); }
    errc why_not() const noexcept { return why_not_; }

private:
    static constexpr std::chrono::microseconds between_looks{50};

    bool enters(lock_users<Lease>& users) noexcept {
        if (notices::is_in_callback()) { // first, so that a thread that finds us inside knows why
            users.is_called_by_callback = true;
        }
        std::error_code in_use;
        if (!call_.emplace(users.current, in_use)) {
            return false;
        }
        users.is_called_by_callback.store(notices::is_in_callback(), std::memory_order_relaxed);
        return true;
    }

    std::optional<sole_user::call> call_;
    errc why_not_ = errc::invalid_argument;
};

} // namespace distlock::detail
