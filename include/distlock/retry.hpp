// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/needs_cxx23.hpp"

#include <algorithm>
#include <chrono>
#include <concepts>
#include <cstdint>
#include <optional>

/// How a waiter paces its attempts. The first attempt is always made at once; a policy decides what happens
/// between a busy answer and the next attempt. The caller's deadline shortens any pause.
/// A policy must not use the lock that calls it.
namespace distlock::inline v0_2::retry {

using std::chrono::milliseconds;
using std::chrono::nanoseconds;

/// What a retry policy can base its decision on.
struct attempt {
    /// How many attempts were answered "busy" so far: 1 at the first call.
    std::uint64_t number = 1;
    /// Time since the wait began.
    nanoseconds elapsed{0};
    /// The holder's remaining ttl, if known. The lock asks the server for it, which takes one more command, after
    /// busy answers 1, 2, 4, 8, ... and counts it down in between.
    std::optional<nanoseconds> holder_remaining;
    /// 64 random bits, fresh for each attempt: a policy with jitter needs no generator of its own.
    std::uint64_t random = 0;
    /// The lock has changed hands while we waited, so others want it too. Known from the same command as holder_remaining.
    bool contended = false;
};

/// What a policy returns: a duration (0: try again at once; negative: the lock fails with errc::invalid_argument), or a yield.
struct pause {
    nanoseconds length{0}; ///< 0: try again at once
    bool yields = false;   ///< let other threads run instead

    constexpr pause() = default;
    /// A pause of this length.
    template <class Rep, class Period>
    constexpr pause(std::chrono::duration<Rep, Period> d) // NOLINT(google-explicit-constructor): a duration is a pause
        : length{to_nanoseconds(d)} {}

    /// Lets other threads run, and then tries again.
    static constexpr pause yield() noexcept {
        pause made;
        made.yields = true;
        return made;
    }

private:
    // A pause that is too long for nanoseconds becomes the longest one that fits.
    template <class Rep, class Period>
    static constexpr nanoseconds to_nanoseconds(std::chrono::duration<Rep, Period> d) noexcept {
        using seconds = std::chrono::duration<long double>;
        constexpr seconds most = nanoseconds::max();
        const seconds wanted = d;
        if (!(wanted < most)) {
            return nanoseconds::max();
        }
        return wanted < -most ? nanoseconds::min() : std::chrono::duration_cast<nanoseconds>(d);
    }
};

/// Returns whether a lock accepts the policy: the result of its own is_valid(), if it has one. Other policies are
/// refused when they first return a negative pause.
template <class Policy>
constexpr bool is_valid(const Policy& policy) noexcept {
    if constexpr (requires { policy.is_valid(); }) {
        return policy.is_valid();
    } else {
        return true;
    }
}

/// Tries again at once. This loads the processor and the server heavily, so use it only for measurements.
struct spin {
    /// No pause.
    constexpr pause operator()(const attempt&) const noexcept { return {}; }
};

/// Tries again after other threads have run.
struct yield {
    /// A yield.
    constexpr pause operator()(const attempt&) const noexcept { return pause::yield(); }
};

/// Tries again after a fixed time. Waiters that started together keep asking at the same moment, so prefer `backoff`.
struct sleep {
    nanoseconds length; ///< of each pause
    /// The same pause every time.
    constexpr pause operator()(const attempt&) const noexcept { return length; }
    /// Returns false if the length is negative.
    constexpr bool is_valid() const noexcept { return length >= nanoseconds::zero(); }
};

/// Full jitter: a uniformly random pause below a bound that doubles from `base` up to `cap`. The pause ends no later
/// than the holder's lease. (M. Brooker, "Exponential Backoff And Jitter", AWS Architecture Blog, 2015)
/// If nobody else waits for the lock, there is no crowd to spread. Then the bound is at most 5 ms, or 1/20 of the
/// waiting time beyond the first half second if that is longer.
struct backoff {
    nanoseconds base = milliseconds{1};  ///< the bound of the first pause
    nanoseconds cap = milliseconds{256}; ///< the bound of every pause

    /// Returns false if a bound is negative.
    constexpr bool is_valid() const noexcept { return base >= nanoseconds::zero() && cap >= nanoseconds::zero(); }
    /// Returns a random pause below the bound.
    constexpr pause operator()(const attempt& now) const noexcept {
        if (!is_valid()) {
            return std::min(base, cap);
        }
        const auto most =
            now.contended
                ? cap
                : std::min(cap, std::max<nanoseconds>(milliseconds{5}, (now.elapsed - milliseconds{500}) / 20));
        auto bound = base;
        for (std::uint64_t n = 1; n < now.number && bound > nanoseconds::zero() && bound < most; ++n) {
            bound = bound > most / 2 ? most : bound * 2;
        }
        bound = std::min(bound, most);
        const auto jittered =
            nanoseconds{static_cast<nanoseconds::rep>(now.random % (static_cast<std::uint64_t>(bound.count()) + 1))};
        return now.holder_remaining ? std::min(jittered, std::max(*now.holder_remaining, nanoseconds{1})) : jittered;
    }
};

/// One policy for the first `after` of the wait, then another: `switch_after{600ms, spin{}, yield{}}`.
template <class First, class Then>
struct switch_after {
    nanoseconds after; ///< how long the first policy is used
    First first;       ///< until then
    Then then;         ///< from then on

    /// Returns the pause of the policy that applies now.
    constexpr pause operator()(const attempt& now) {
        return now.elapsed < after ? pause{first(now)} : pause{then(now)};
    }
    /// Returns false if `after` is negative or one of the policies is not valid.
    constexpr bool is_valid() const noexcept {
        return after >= nanoseconds::zero() && retry::is_valid(first) && retry::is_valid(then);
    }
};
/// The policies' types are deduced.
template <class Duration, class First, class Then>
switch_after(Duration, First, Then) -> switch_after<First, Then>;

} // namespace distlock::inline v0_2::retry

namespace distlock::inline v0_2 {

/// A retry policy: anything that can be called with a `retry::attempt` and returns a pause or a duration, for example a lambda.
template <class P>
concept retry_policy = std::move_constructible<P> && requires(P& policy, const retry::attempt& now) {
    { policy(now) } -> std::convertible_to<retry::pause>;
};

} // namespace distlock::inline v0_2
