// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"

#include <algorithm>
#include <chrono>
#include <iterator>
#include <optional>

namespace distlock::detail {

/// Enough time for a waiter to enter the server's line, be called, and answer.
inline constexpr std::chrono::seconds useful_turn{1};

/// Returns the first waiter that has that much left, or else the one with most time. It goes next after one that has run out of time: in the order of
/// arrival, each in a backlog of timed waits would get its turn too late to ask the server.
template <class Waiters, class Predicate>
auto first_with_time(Waiters& all, lease_clock::time_point now, Predicate is_candidate) {
    const auto enough = now + useful_turn;
    const auto time_of = [&](const auto& each) {
        return is_candidate(each) ? std::min(std::optional{each->deadline}.value_or(enough), enough)
                                  : lease_clock::time_point::min();
    };
    const auto found = std::ranges::find(all, enough, time_of); // usually among the first
    return found != all.end() ? found : std::ranges::max_element(all, {}, time_of);
}

/// How a waiter has left when it was its turn to ask the server.
struct departure {
    bool is_late;                  ///< it has run out of time
    bool was_stopped;              ///< by its stop token
    lease_clock::time_point since; ///< when it began to wait
    /// When it got the turn, if it did so as the oldest, from a waiter that was late or stopped.
    std::optional<lease_clock::time_point> took_over_at;
};

/// Returns the first waiter that probably stays for a useful turn, or else the newest. If one that can be stopped has waited nearly as long as
/// `stopped`, it is probably about to be stopped too.
template <class Waiters, class Predicate>
auto first_to_outlast(Waiters& all, departure stopped, lease_clock::time_point now, Predicate is_candidate) {
    const auto enough = now + useful_turn;
    const auto much_later = stopped.since + std::max<lease_clock::duration>(useful_turn, (now - stopped.since) / 2);
    const auto found = std::ranges::find_if(all, [&](const auto& each) {
        return is_candidate(each) && std::optional{each->deadline}.value_or(enough) >= enough &&
               (!each->stop.stop_possible() || each->since >= much_later);
    });
    return found != all.end() ? found : std::prev(std::find_if(all.rbegin(), all.rend(), is_candidate).base());
}

/// Returns the waiter that asks the server after `last`, and sets its `took_over_at`. As a rule that is the oldest. But if `last` was stopped soon
/// after it took over, this may be a backlog of waits that are all stopped after some time. Then a later one goes first. After that it is the oldest's
/// turn again, because that one may never be stopped.
///
/// Preconditions: `all` is in the order of arrival, and has a candidate.
template <class Waiters, class Predicate>
auto next_waiter(Waiters& all, departure last, lease_clock::time_point now, Predicate is_candidate) {
    if (last.was_stopped && last.took_over_at > now - useful_turn) {
        return first_to_outlast(all, last, now, is_candidate);
    }
    const auto oldest =
        last.is_late ? first_with_time(all, now, is_candidate) : std::ranges::find_if(all, is_candidate);
    (*oldest)->took_over_at = last.is_late || last.was_stopped ? std::optional{now} : std::nullopt;
    return oldest;
}

} // namespace distlock::detail
