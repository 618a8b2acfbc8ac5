// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/findings.hpp"
#include "distlock/detail/next_waiter.hpp"
#include "distlock/detail/sleeper.hpp"

#include <algorithm>
#include <array>
#include <atomic>
#include <cstddef>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::detail {

/// The threads of one process that wait for locks at a server. Of those that wait for the same key, only one asks the server. When it
/// leaves, next_waiter() chooses who takes over. Threads that need a connection for WAIT line up here too, under the empty key.
///
/// Readers would enter only one per round trip that way. So each one that has entered invites two more to ask.
template <threading_clock Clock>
class crowds {
public:
    using time_point = lease_clock::time_point;

    /// How long the server's latest answer to one of them took. A thread that has not asked yet has no answer of its own to judge by.
    std::atomic<lease_clock::duration> latest_answer{lease_clock::duration::zero()};
    /// Whether too few replicas have confirmed the latest grant to one of them.
    std::atomic<bool> lacked_replicas{false};
    /// The script whose text one of them is sending, or nullptr. Only a hint: scripts push each other out.
    std::atomic<const void*> text_under_way{nullptr};

    /// Whether the last thread that asked for this key had to wait. Only a hint: keys that share a slot push each other out.
    /// @{
    bool was_contended(std::string_view key) const noexcept {
        const auto hash = std::hash<std::string_view>{}(key);
        return contended_[hash % contended_.size()] == hash;
    }
    void note_contended(std::string_view key, bool is) noexcept {
        const auto hash = std::hash<std::string_view>{}(key);
        contended_[hash % contended_.size()] = is ? hash : 0;
    }
    /// @}

    /// When one of them has last wasted its turn at this key.
    /// @{
    time_point wasted_turn_at(std::string_view key) const noexcept {
        return wasted_turns_.at(std::hash<std::string_view>{}(key));
    }
    void note_wasted_turn(std::string_view key, time_point now) noexcept {
        wasted_turns_.note(std::hash<std::string_view>{}(key), now);
    }
    /// @}

    /// A thread's place among them, until it has the lock or gives up.
    class place {
    public:
        /// `key` has to outlive it. `from`: when the thread began to wait, `until`: when it gives up.
        ///
        /// `takes_over`: it follows a waiter of another queue, such as that of a process_lock. That one has passed the turn on before this one could
        /// arrive. So if it has waited longest, it asks too, or that queue could miss every release.
        place(crowds& in, std::string_view key, time_point from, time_point until, std::stop_token its_stop = {},
              bool takes_over = false, bool reads = false)
            : since{from}
            , deadline{until}
            , stop{std::move(its_stop)}
            , in_{in}
            , key_{key}
            , reads_{reads} {
            const std::lock_guard guard{in_.monitor_};
            has_turn_ = std::ranges::none_of(in_.places_, [&](const place* each) {
                return each->key_ == key_ && (!takes_over || each->since <= since);
            });
            in_.places_.insert(std::ranges::upper_bound(in_.places_, since, {}, &place::since), this);
        }
        place(const place&) = delete;
        place& operator=(const place&) = delete;
        ~place() {
            const std::lock_guard guard{in_.monitor_};
            std::erase(in_.places_, this);
            if (has_turn_) {
                in_.give_turn(*this);
            }
        }

        /// Waits until it is this thread's turn to ask. Returns false if that does not happen by `until`, or before a stop or an invitation.
        bool wait(time_point until) {
            is_invited_ = false; // only now, so that nobody invites a reader that is asking already
            while (!has_turn() && !is_invited_ && !stop.stop_requested() && Clock::now() < until) {
                bell_.sleep_until(until, stop);
            }
            return has_turn();
        }

        /// For a reader that has the lock: ends the waits of the next two readers, unless a writer has waited longer. Their number doubles with
        /// each round trip, and stops growing when the server turns them away.
        void invite_readers() {
            const std::lock_guard guard{in_.monitor_};
            int left = 2;
            for (place* const each : in_.places_) {
                if (each == this || each->key_ != key_) {
                    continue;
                }
                if (!each->reads_ || left == 0) {
                    return;
                }
                if (!each->has_turn_ && !each->is_invited_.exchange(true)) {
                    each->bell_.call();
                    --left;
                }
            }
        }

        const time_point since;
        const time_point deadline;
        const std::stop_token stop;
        std::optional<time_point> took_over_at{}; ///< see departure

    private:
        friend crowds;

        bool has_turn() const {
            const std::lock_guard guard{in_.monitor_};
            return has_turn_;
        }

        crowds& in_;
        std::string_view key_;
        bool reads_;
        bool has_turn_ = false;
        std::atomic<bool> is_invited_{false};
        sleeper<Clock> bell_{};
    };

private:
    void give_turn(const place& leaving) noexcept {
        const auto is_for_key = [&](const place* each) { return each->key_ == leaving.key_; };
        const auto asks_too = [&](const place* each) { return each->has_turn_ && is_for_key(each); };
        if (std::ranges::none_of(places_, is_for_key) || std::ranges::any_of(places_, asks_too)) {
            return;
        }
        const auto now = Clock::now();
        const departure last{now >= leaving.deadline, leaving.stop.stop_requested(), leaving.since,
                             leaving.took_over_at};
        place& next = **next_waiter(places_, last, now, is_for_key);
        next.has_turn_ = true;
        next.bell_.call();
    }

    typename Clock::monitor monitor_;
    std::vector<place*> places_; // ordered by when they began to wait
    std::array<std::atomic<std::size_t>, 64> contended_{};
    findings<time_point, 64> wasted_turns_;
};

} // namespace distlock::detail
