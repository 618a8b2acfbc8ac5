// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/time.hpp"
#include "distlock/front/lock_order.hpp"
#include "distlock/front/result.hpp"
#include "distlock/outcome.hpp"

#include <chrono>
#include <cstdint>
#include <stop_token>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock::inline v0_2::front {

/// What a caller wants, and how long it waits for it.
struct wish {
    std::stop_token stop{};
    detail::time_point deadline = detail::never;
    bool waits = true;
    bool is_countable = true; ///< false: the deadline is beyond the clock
    bool shares = false;      ///< as a reader
    bool is_for_long = false; ///< by while_held(): the wait outlasts outages, and the lease is renewed

    template <class Rep, class Period>
    static wish within(std::chrono::duration<Rep, Period> wait, std::stop_token stop) {
        if (wait <= wait.zero()) {
            return {.stop = std::move(stop), .waits = false};
        }
        const auto deadline = detail::deadline_after(lease_clock::now(), wait);
        return {.stop = std::move(stop),
                .deadline = deadline.value_or(detail::never),
                .is_countable = deadline.has_value()};
    }

    bool has_no_limit() const noexcept { return waits && deadline == detail::never; }
};

/// The ways to acquire a lock, which all locks have.
///
/// Each has two forms. One throws std::system_error, whose text names the key, the server and the reason. The other
/// takes a `std::error_code&` as its last argument, and clears it on success. A stop ends any of them with
/// errc::cancelled.
class lockable {
public:
    /// As in lease_clock.
    /// @{
    using duration = lease_clock::duration;
    using time_point = lease_clock::time_point;
    /// @}
    /// The unit of a ttl.
    using milliseconds = std::chrono::milliseconds;

    virtual ~lockable() = default;

    /// Waits in line until the lock is ours. One round trip if it is free. Fails if the server refuses, if it has given
    /// no useful answer for lock_options::give_up_after, or if the wait cannot end: with
    /// std::errc::resource_deadlock_would_occur if this thread holds the lock itself.
    /// @{
    void lock(const std::stop_token& stop = {}) { or_throw("lock", lock_in_order(stop)); }
    void lock(std::error_code& ec) { lock({}, ec); }
    void lock(const std::stop_token& stop, std::error_code& ec) { or_set(ec, lock_in_order(stop)); }
    /// @}

    /// Asks once, and returns false if the lock is taken. Trouble with the server is an error, never false. It waits for
    /// its answer as lock() does, unless the server refuses connections. Inside std::scoped_lock it may wait in line.
    /// @{
    [[nodiscard]] bool try_lock(const std::stop_token& stop = {}) { return or_throw("try_lock", try_in_order(stop)); }
    bool try_lock(std::error_code& ec) { return try_lock({}, ec); }
    bool try_lock(const std::stop_token& stop, std::error_code& ec) { return or_set(ec, try_in_order(stop)); }
    /// @}

    /// Waits in line for up to `wait`, and returns false if the lock is still taken then. It takes longer if it has had
    /// no answer yet: up to half a second after the server's last sign of life. With zero or less it asks once.
    /// @{
    template <class Rep, class Period>
    [[nodiscard]] bool try_lock_for(const std::chrono::duration<Rep, Period>& wait, const std::stop_token& stop = {}) {
        return or_throw("try_lock_for", acquire_lock(wish::within(wait, stop)));
    }
    template <class Rep, class Period>
    bool try_lock_for(const std::chrono::duration<Rep, Period>& wait, std::error_code& ec) {
        return try_lock_for(wait, {}, ec);
    }
    template <class Rep, class Period>
    bool try_lock_for(const std::chrono::duration<Rep, Period>& wait, const std::stop_token& stop,
                      std::error_code& ec) {
        return or_set(ec, acquire_lock(wish::within(wait, stop)));
    }
    /// @}

    /// The same until a time point of any clock, which is read once.
    /// @{
    template <class Clock, class Duration>
    [[nodiscard]] bool try_lock_until(const std::chrono::time_point<Clock, Duration>& deadline,
                                      const std::stop_token& stop = {}) {
        return or_throw("try_lock_until", acquire_lock(wish::within(detail::time_left(deadline), stop)));
    }
    template <class Clock, class Duration>
    bool try_lock_until(const std::chrono::time_point<Clock, Duration>& deadline, std::error_code& ec) {
        return try_lock_until(deadline, {}, ec);
    }
    template <class Clock, class Duration>
    bool try_lock_until(const std::chrono::time_point<Clock, Duration>& deadline, const std::stop_token& stop,
                        std::error_code& ec) {
        return try_lock_for(detail::time_left(deadline), stop, ec);
    }
    /// @}

    /// The key on the server; of several, the first in sorted order.
    virtual std::string_view key() const noexcept = 0;

protected:
    lockable() = default;
    lockable(const lockable&) = default;
    lockable& operator=(const lockable&) = default;

private:
    friend struct inside;

    virtual result<bool> acquire_lock(const wish& wanted) = 0;

    result<bool> lock_in_order(const std::stop_token& stop) {
        auto& order = lock_order::of_this_thread();
        order.begin_round(key());
        auto got = acquire_lock({.stop = stop});
        if (got) {
            order.note_taken(key());
        }
        return got;
    }

    result<bool> try_in_order(const std::stop_token& stop) {
        auto& order = lock_order::of_this_thread();
        auto got = acquire_lock(wish::within(order.time_for(key()), stop));
        if (got) {
            *got ? order.note_taken(key()) : order.note_busy(key());
        }
        return got;
    }
};

/// What a lock can tell without I/O, of itself and of its present or last lease.
struct lease_facts {
    bool is_owned = false;
    bool is_renewed = false;
    bool is_personal = false;     ///< it has a fencing number or a min_hold, so each owner needs its own
    bool is_thread_bound = false; ///< only the thread that has locked it can unlock it
    bool polls = false;
    loss_reason lost = loss_reason::none;
    detail::time_point valid_until{};
    detail::time_point unanswered_since = detail::never; ///< for a thread that is acquiring it
    std::uint64_t fence = 0;
    std::string_view token{};
};

/// The library's way to the private members of its locks.
struct inside {
    static result<bool> acquire(lockable& lock, const wish& wanted) { return lock.acquire_lock(wanted); }
    template <class Lock>
    static lease_facts facts(const Lock& lock) {
        return lock.facts_of_lease();
    }
    /// The calling thread goes on with a lease that another one has acquired.
    template <class Lock>
    static void take_over(Lock& lock) {
        lock.take_lease_over();
    }
};

} // namespace distlock::inline v0_2::front
