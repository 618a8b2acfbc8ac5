// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/engine/standing.hpp"
#include "distlock/protocol/queued.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <optional>
#include <utility>

namespace distlock::detail {

/// How soon a waiter in line asks again when it is called. The server keeps the lock for it that long. If the time is too short, the waiter misses its
/// turn. If the waiter dies, all others lose that time. So it grows with each sign of delay, and shrinks again.
class response_time {
public:
    using milliseconds = std::chrono::milliseconds;

    static constexpr milliseconds shortest{50};
    static constexpr milliseconds longest = standing::longest_response;
    /// A waiter that sleeps this long and is called meanwhile still responds within `shortest`.
    static constexpr milliseconds shortest_pause{25};

    /// Returns the time to tell the server, given how long its latest answer took.
    milliseconds promise(lease_clock::duration latest_answer) const noexcept {
        const auto awake = std::max(std::chrono::ceil<milliseconds>(4 * latest_answer), awake_);
        return std::min(pause_ + lateness_ + awake, longest);
    }

    /// We were called for this one of our locks, or have to assume so.
    void note_call(std::size_t which) noexcept { called_for_ = which; }
    void forget_call() noexcept { called_for_.reset(); }

    /// Called with each answer that makes us wait. Returns true if we have missed a call. We have not if we give way, or if it is a later one of
    /// several locks that is busy now.
    bool note_busy(const reply& busy, lease_clock::duration latest_answer) noexcept {
        const bool has_missed = std::exchange(called_for_, std::nullopt) >= protocol::queued::busy_one(busy) &&
                                !protocol::queued::gives_way(busy);
        if (has_missed) {
            awake_ = std::min(2 * promise(latest_answer), longest);
        }
        return has_missed;
    }
    void note_grant() noexcept {
        awake_ = std::max(awake_ / 2, shortest);
        pause_ = {};
    }

    /// A wait at the server has had its answer. Earlier ones may only have met a stall of the server.
    void note_answered_wait() noexcept {
        pause_ = {};
        lateness_ /= 2;
    }
    /// Its answer is overdue. Calls may be that late too, and we would never learn of them.
    void note_overdue_wait() noexcept { lateness_ = std::clamp(2 * lateness_, 2 * shortest, longest); }

    /// Returns how long to sleep if we cannot wait at the server. The pauses grow, because thousands may do the same.
    milliseconds next_pause() const noexcept { return std::max(pause_, shortest_pause); }
    /// Once we are first, everybody waits for our pause. So it stays a small part of the time `waited`, or pauses and waits would drive each other up.
    void note_pause(lease_clock::duration waited) noexcept {
        constexpr milliseconds longest_pause{500};
        pause_ = std::min({2 * next_pause(), std::chrono::floor<milliseconds>(waited / 16), longest_pause});
    }

private:
    milliseconds awake_ = shortest;         // from hearing a call to asking; longer after missed calls
    milliseconds lateness_{0};              // how late a call may arrive
    milliseconds pause_{0};                 // the next one, if the last wait was not at the server
    std::optional<std::size_t> called_for_; // if we have not asked since
};

} // namespace distlock::detail
