// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/protocol/queued.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <utility>

namespace distlock::detail {

/// What one wait has made of its place in the line, and whether it may keep it. The server puts a waiter that comes back where it was before. So
/// waiters that keep wasting their turns have to go to the back by themselves, or a few of them would keep a free lock from everybody.
class standing {
public:
    /// The longest time for which the server keeps a lock for a waiter that it has called.
    static constexpr std::chrono::milliseconds longest_response{1000};

    void note_call() noexcept { may_be_granted_ = true; }

    /// True if the next question is likely to be granted: our turn has come, or no answer has said that we have to wait.
    bool may_be_granted() const noexcept { return may_be_granted_; }

    /// Called when a question got no answer. Returns false if we have to go to the back. That only wastes a turn if the answer may have
    /// been a grant. One may be bad luck, but two waiters that lose each grant would call each other for ever.
    bool keeps_place_without_answer(bool is_shared) noexcept {
        if (may_be_granted_) {
            return keeps_place_after_lost_turn();
        }
        // Two that share the lock can keep it taken with each other's lost grants, and then no answer ever tells them.
        const bool is_repeated = std::exchange(lost_behind_, place_ ? place_->behind : 0).has_value();
        return keeps_place_unless(is_repeated && is_shared);
    }
    /// The same, but called with the next answer that gives us a place. Only that tells a waiter that has heard no call whether it was its turn: it
    /// was first in line, and the holders have changed since.
    bool keeps_place_in_hindsight(const reply& busy) noexcept {
        const auto before = std::exchange(lost_behind_, std::nullopt).value_or(0);
        const auto now = protocol::queued::holders_ahead(busy);
        return before == 0 || now == 0 || before == now || keeps_place_after_lost_turn();
    }

    /// Called with each answer that gives us a place. Returns false if we have to go to the back: we were away for longer than any place or call
    /// lasts, twice in a row.
    bool keeps_place_after(const reply& busy, bool has_missed_a_call, lease_clock::time_point now) noexcept {
        may_be_granted_ = protocol::queued::gives_way(busy);
        const auto last = std::exchange(
            place_, place{now, protocol::queued::ask_again_in(busy), protocol::queued::holders_ahead(busy)});
        if (!last) {
            return true;
        }
        const auto excused = has_missed_a_call ? lease_clock::duration::zero() : last->pause + late_time_out;
        if (now - last->given_at > longest_response + excused) {
            return keeps_place_unless(std::exchange(back_at_, now).has_value());
        }
        // If the lock were idle and we were first, we would have been called by now.
        if (!has_missed_a_call && back_at_ <= now - longest_response) {
            back_at_.reset();
        }
        return true;
    }

    /// Called when a question may have taken the lock, and got no answer. Returns false from the second time on.
    bool keeps_place_after_lost_turn() noexcept { return keeps_place_unless(std::exchange(has_lost_a_turn_, true)); }

    void note_wasted_turn(lease_clock::time_point now) noexcept { wasted_turn_at_ = now; }

    /// Returns since when we count as waiting, given the latest wasted turn on our connection. If that was another waiter's, we begin anew: the same
    /// would happen to us, and to all the others, one after the other. Our own turns are judged above.
    lease_clock::time_point after_wasted_turn(lease_clock::time_point since,
                                              lease_clock::time_point wasted_at) const noexcept {
        return wasted_at == wasted_turn_at_ ? since : std::max(since, wasted_at);
    }

private:
    struct place {
        lease_clock::time_point given_at;
        std::chrono::milliseconds pause; ///< after which we were to ask again
        std::int64_t behind;             ///< see protocol::queued::holders_ahead()
    };

    bool keeps_place_unless(bool has_happened_before) noexcept {
        if (has_happened_before) {
            place_.reset();
        }
        return !has_happened_before;
    }

    std::optional<place> place_; // by the last answer that gave us one
    bool may_be_granted_ = true;
    bool has_lost_a_turn_ = false;
    std::optional<std::int64_t> lost_behind_;        // place::behind, from a lost answer until the next one
    std::optional<lease_clock::time_point> back_at_; // after the last absence, until that is forgiven
    lease_clock::time_point wasted_turn_at_{};       // our latest
};

} // namespace distlock::detail
