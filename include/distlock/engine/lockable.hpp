// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/message.hpp"
#include "distlock/detail/per_thread.hpp"
#include "distlock/detail/time_left.hpp"
#include "distlock/engine/lock_order.hpp"
#include "distlock/engine/wait_limit.hpp"

#include <chrono>
#include <stop_token>
#include <string>
#include <system_error>
#include <type_traits>

namespace distlock::detail {

/// The operations that std::lock_guard, std::unique_lock and std::scoped_lock use to acquire a lock, written once for all kinds of locks.
/// Each has two overloads: one throws std::system_error, the other sets its last argument, which is cleared on success. redis_lock.hpp
/// documents them for users.
///
/// All of them call one member of the lock, which must declare this class a friend:
///
///     bool acquire(const wait_limit&, const std::stop_token&, std::error_code& ec, std::string* why);
///
/// It returns true if the lock was acquired. If it sets `ec`, it also writes the reason to `why`, unless that is null. The lock also
/// needs key() and remaining().
template <class Lock, class Clock>
class lockable {
public:
    void lock() { lock(std::stop_token{}); }
    void lock(std::error_code& ec) { lock(std::stop_token{}, ec); }
    void lock(const std::stop_token& stop) { or_throw("lock", &lockable::lock_in_order, stop); }
    void lock(const std::stop_token& stop, std::error_code& ec) { lock_in_order(stop, ec, nullptr); }

    [[nodiscard]] bool try_lock() { return try_lock(std::stop_token{}); }
    [[nodiscard]] bool try_lock(const std::stop_token& stop) {
        return or_throw("try_lock", &lockable::try_in_order, stop);
    }
    bool try_lock(std::error_code& ec) { return try_lock(std::stop_token{}, ec); }
    bool try_lock(const std::stop_token& stop, std::error_code& ec) { return try_in_order(stop, ec, nullptr); }

    template <class Rep, class Period>
    [[nodiscard]] bool try_lock_for(const std::chrono::duration<Rep, Period>& wait, const std::stop_token& stop = {}) {
        return or_throw("try_lock_for", &lockable::try_lock_until, wait_limit::after(Clock::now(), wait), stop);
    }
    template <class Rep, class Period>
    bool try_lock_for(const std::chrono::duration<Rep, Period>& wait, std::error_code& ec) {
        return try_lock_for(wait, std::stop_token{}, ec);
    }
    template <class Rep, class Period>
    bool try_lock_for(const std::chrono::duration<Rep, Period>& wait, const std::stop_token& stop,
                      std::error_code& ec) {
        return try_lock_until(wait_limit::after(Clock::now(), wait), stop, ec, nullptr);
    }

    template <class Source, class Duration>
    [[nodiscard]] bool try_lock_until(const std::chrono::time_point<Source, Duration>& deadline,
                                      const std::stop_token& stop = {}) {
        const auto wait = time_left<Clock>(deadline);
        return or_throw("try_lock_until", &lockable::try_lock_until, wait_limit::after(Clock::now(), wait), stop);
    }
    template <class Source, class Duration>
    bool try_lock_until(const std::chrono::time_point<Source, Duration>& deadline, std::error_code& ec) {
        return try_lock_until(deadline, std::stop_token{}, ec);
    }
    template <class Source, class Duration>
    bool try_lock_until(const std::chrono::time_point<Source, Duration>& deadline, const std::stop_token& stop,
                        std::error_code& ec) {
        return try_lock_for(time_left<Clock>(deadline), stop, ec);
    }
    /// For locks that wrap this one.
    bool try_lock_until(const wait_limit& limit, const std::stop_token& stop, std::error_code& ec, std::string* why);

protected:
    /// To be called by unlock() and release().
    static void note_unlock() noexcept {
        if (auto* const order = per_thread_if_made<lock_order>()) {
            order->note_unlock<Clock>();
        }
    }

private:
    friend Lock;
    lockable() = default;
    ~lockable() = default;

    Lock& self() noexcept { return static_cast<Lock&>(*this); }

    bool lock_in_order(const std::stop_token& stop, std::error_code& ec, std::string* why);
    bool try_in_order(const std::stop_token& callers, std::error_code& ec, std::string* why);

    template <class... Arguments>
    using member = bool (lockable::*)(const Arguments&..., std::error_code&, std::string*);

    template <class... Arguments>
    bool or_throw(const char* operation, std::type_identity_t<member<Arguments...>> acquire,
                  const Arguments&... arguments) {
        std::error_code ec; // NOLINT(misc-const-correctness): `acquire` sets it
        std::string why;
        const bool acquired = (this->*acquire)(arguments..., ec, &why);
        if (ec) {
            throw std::system_error{ec, operation + (' ' + why)};
        }
        return acquired;
    }
};

// These three are not inline: see compiled.hpp.
template <class Lock, class Clock>
bool lockable<Lock, Clock>::try_lock_until(const wait_limit& limit, const std::stop_token& stop, std::error_code& ec,
                                           std::string* why) {
    return self().acquire(limit, stop, ec, why);
}

template <class Lock, class Clock>
bool lockable<Lock, Clock>::lock_in_order(const std::stop_token& stop, std::error_code& ec, std::string* why) {
    borrowed_order order{&per_thread<lock_order>()};
    order.begin_round<Clock>(self().key(), stop);
    const bool acquired = try_lock_until(wait_limit{}, stop, ec, why);
    if (acquired) {
        order.note_taken<Clock>(self());
    }
    return acquired;
}

template <class Lock, class Clock>
bool lockable<Lock, Clock>::try_in_order(const std::stop_token& callers, std::error_code& ec, std::string* why) {
    borrowed_order order{&per_thread<lock_order>()};
    const auto now = Clock::now();
    const auto limit = wait_limit::after(now, order.begin_try(self().key(), now));
    const auto stop = limit.waits && !callers.stop_possible() ? order.stop() : callers;
    bool acquired = limit.waits && try_lock_until(limit, stop, ec, nullptr);
    if (!limit.waits || ec) { // a short wait gives the server less time than a plain try does
        acquired = try_lock_until(wait_limit::once(), stop, ec, why);
    }
    if (acquired) {
        order.note_taken<Clock>(self());
    } else if (!ec) {
        order.note_busy<Clock>(self().key());
    }
    return acquired;
}

/// Returns the reason why an operation of `lock` has failed, for any kind of lock. Without a failure, this only names the lock.
template <class Lock>
std::string reason_of(const Lock& lock, std::error_code ec) {
    if constexpr (requires { lock.last_error(); }) {
        return lock.last_error();
    } else {
        return in_quotes(lock.key()) + (ec ? ": " + ec.message() : "");
    }
}

/// Implements lockable's acquire() for a lock that wraps another one of any kind.
template <class Lock>
bool acquire(Lock& wrapped, const wait_limit& limit, const std::stop_token& stop, std::error_code& ec,
             std::string* why) {
    if constexpr (requires { wrapped.try_lock_until(limit, stop, ec, why); }) {
        constexpr bool keeps_reason = requires { wrapped.last_error(); };
        // The usual members pass on no place in line and no reason, and try_lock(ec) no stop.
        if (limit.since || !keeps_reason || (!limit.waits && stop.stop_possible())) {
            return wrapped.try_lock_until(limit, stop, ec, why);
        }
    }
    bool acquired = false;
    if (!limit.waits) {
        acquired = wrapped.try_lock(ec);
    } else if (limit.deadline) {
        acquired = wrapped.try_lock_until(*limit.deadline, stop, ec);
    } else {
        wrapped.lock(stop, ec);
        acquired = !ec;
    }
    if (ec && why != nullptr) {
        *why = reason_of(wrapped, ec);
    }
    return acquired;
}

} // namespace distlock::detail
