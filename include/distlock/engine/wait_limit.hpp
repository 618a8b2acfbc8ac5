// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/limits.hpp"

#include <algorithm>
#include <chrono>
#include <optional>

namespace distlock::detail {

/// How long a caller waits for a lock that is not free (by default as long as the server answers), and whether it shares the lock.
struct wait_limit {
    /// False: the caller asks once and does not wait.
    bool waits = true;
    std::optional<lease_clock::time_point> deadline{};
    /// The caller wants to share the lock with others, as a reader does.
    bool shares = false;
    /// Since when the caller has been waiting already, behind others in this process that want the lock too.
    std::optional<lease_clock::time_point> since{};
    /// Since when those others have had no useful answer.
    std::optional<lease_clock::time_point> in_vain_since{};
    /// Unless it is null, this is set whenever the server says that the lock is busy: for those that wait behind the caller.
    lease_clock::time_point* answered_at = nullptr;

    static constexpr wait_limit once() noexcept { return {.waits = false}; }

    /// Waits for `wait`. If that is not positive, the caller asks once.
    template <class Rep, class Period>
    static wait_limit after(lease_clock::time_point now, const std::chrono::duration<Rep, Period>& wait) noexcept {
        return wait <= wait.zero() ? once() : wait_limit{.deadline = deadline_after(now, wait).value_or(uncountable)};
    }
    /// False if the wait is longer than the clock can count. This is an error; it does not mean "for ever".
    bool is_valid() const noexcept { return deadline != uncountable; }

private:
    static constexpr lease_clock::time_point uncountable = lease_clock::time_point::max();
};

/// The error text for a limit that is not valid.
inline constexpr auto complaint_about_wait =
    "the wait is longer than the clock can count; to wait without a limit, call lock()";

} // namespace distlock::detail
