// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"

#include <algorithm>
#include <chrono>
#include <optional>

namespace distlock::inline v0_2::detail {

using time_point = lease_clock::time_point;
using duration = lease_clock::duration;
using std::chrono::milliseconds;

inline constexpr time_point never = time_point::max();

/// `start + wait`, or `never` if the clock cannot count that far.
constexpr time_point after(time_point start, milliseconds wait) noexcept {
    return wait >= std::chrono::floor<milliseconds>(never - start) ? never : start + wait;
}

/// The same for a wait that a user has given: nothing if the clock cannot count it, so that a duration's max() neither
/// means "for ever" nor overflows into the past. A negative wait counts as zero.
template <class Rep, class Period>
std::optional<time_point> deadline_after(time_point start, std::chrono::duration<Rep, Period> wait) noexcept {
    using exact = std::chrono::duration<long double, lease_clock::period>;
    const exact left = never - start;
    const exact wanted = wait;
    if (!(wanted < left)) { // also refuses NaN
        return std::nullopt;
    }
    return wanted <= exact::zero() ? start : start + std::chrono::ceil<duration>(wanted);
}

/// The time until a point of any clock, in a type that cannot overflow.
template <class Clock, class Duration>
std::chrono::duration<long double> time_left(std::chrono::time_point<Clock, Duration> until) {
    using exact = std::chrono::duration<long double>;
    return exact{until.time_since_epoch()} - exact{Clock::now().time_since_epoch()};
}

/// How long to sleep for `until`. System calls take no absolute time of our clock, and no endless one.
constexpr duration sleep_for(time_point until, time_point now) noexcept {
    return until <= now ? duration::zero() : std::min<duration>(until - now, std::chrono::hours{1});
}

} // namespace distlock::inline v0_2::detail
