// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"

#include <algorithm>
#include <chrono>
#include <optional>

namespace distlock::detail {

/// Returns the first waiter that has a second left, or else the one with most time. It goes next after one that has run out of time: in the order of
/// arrival, each in a backlog of timed waits would get its turn too late to ask the server.
/// @{
template <class Waiters, class Predicate>
auto first_with_time(Waiters& all, lease_clock::time_point now, Predicate is_candidate) {
    const auto enough = now + std::chrono::seconds{1};
    const auto time_of = [&](const auto& each) {
        return is_candidate(each) ? std::min(std::optional{each->deadline}.value_or(enough), enough)
                                  : lease_clock::time_point::min();
    };
    const auto found = std::ranges::find(all, enough, time_of); // usually among the first
    return found != all.end() ? found : std::ranges::max_element(all, {}, time_of);
}
template <class Waiters>
auto first_with_time(Waiters& all, lease_clock::time_point now) {
    return first_with_time(all, now, [](const auto&) { return true; });
}
/// @}

} // namespace distlock::detail
