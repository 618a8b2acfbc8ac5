// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"
#include "distlock/engine/seat.hpp"
#include "distlock/engine/terms.hpp"
#include "distlock/error.hpp"

#include <algorithm>
#include <string>

/// When a caller stops waiting, and what it is told then.
namespace distlock::inline v0_2::engine {

/// An answer is worth waiting for: this long after the server's last sign of life, whatever the deadline.
inline constexpr milliseconds grace{500};

inline time_point unanswered_since(const tally& all) {
    return all.first_for_too_many([](const seat& one) { return one.asked_at; });
}

/// When a seat will have had no useful answer for too long.
inline time_point silent_too_long(const seat& one, milliseconds give_up_after) {
    return detail::after(one.asked_at, one.problem ? give_up_after : std::max(give_up_after, grace));
}

inline time_point outage_ends_wait(const tally& all, const request& asked) {
    return all.first_for_too_many([&](const seat& one) {
        const bool outlasts = asked.outlasts_outages && one.server->heard_at(one.names->lock) != time_point{};
        return outlasts ? never : silent_too_long(one, asked.give_up_after);
    });
}

/// True if the servers that answer say that the lock is not to be had now.
inline bool is_busy(const tally& all, time_point now) {
    return all.any([&](const seat& one) { return one.is_kept_out(now); }) &&
           !all.too_many([&](const seat& one) { return one.problem && !one.is_kept_out(now); });
}

/// When a timed wait ends. That is its deadline if it can say "busy" then.
inline time_point deadline_ends_wait(const tally& all, const request& asked, time_point now) {
    if (now < asked.deadline || is_busy(all, now)) {
        return asked.deadline;
    }
    return all.first_for_too_many([now](const seat& one) {
        if (one.asked_at == never || one.is_down) {
            return one.asked_at;
        }
        return (one.problem ? one.asked_at : std::max(one.asked_at, one.server->silent_since(one.names->lock, now))) +
               grace;
    });
}

/// When a key that never expires has been in the way for too long.
inline time_point endless_key_ends_wait(const tally& all, const request& asked) {
    return all.first_for_too_many(
        [&](const seat& one) { return detail::after(one.endless_since, asked.give_up_after); });
}

inline failure endless_key() {
    return {errc::refused,
            "the key never expires, so it is no lease: give the lock a key of its own, or delete this one",
            outlook::final};
}

inline failure held_by_this_thread() {
    return {std::make_error_code(std::errc::resource_deadlock_would_occur),
            "this thread holds the key through another lock object; for functions that call each other, share a "
            "distlock::recursive_lock",
            outlook::final};
}

/// Why there is no answer. For a quorum it names each master that has none.
inline failure trouble(const tally& all) {
    const failure silence{errc::unknown_outcome, "no reply in time", outlook::passes, true};
    const failure* worst = &silence;
    std::string each_master;
    for (const seat& one : all.seats) {
        if (one.problem && (worst == &silence || one.problem->next > worst->next)) {
            worst = one.problem.get();
        }
        if (all.seats.front().server != all.seats.back().server && (one.problem || one.asked_at != never)) {
            each_master.append(each_master.empty() ? "" : "; ").append(one.server->address()).append(": ");
            each_master.append(one.problem ? one.problem->reason : silence.reason);
        }
    }
    failure told = *worst;
    if (!each_master.empty()) {
        told.reason = std::move(each_master);
    }
    return told;
}

} // namespace distlock::inline v0_2::engine
