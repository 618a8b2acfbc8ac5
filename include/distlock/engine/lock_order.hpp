// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"

#include <algorithm>
#include <chrono>
#include <new>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::detail {

/// Lets std::lock and std::scoped_lock finish. Follows one thread's calls of lock(), try_lock() and unlock(), and does no I/O.
///
/// std::lock waits for one lock and tries the others. If one of them is busy, it unlocks, and begins a new round by waiting for that one. But a
/// release hands a lock to the next in line, so the other locks are never free while anybody waits, and the callers chase each other for ever.
///
/// So once a thread has begun a round with a key in this way, try_lock() may wait in line for that key too. Two threads may then wait for each other.
/// That is why the waits begin short, and are longer for a key that sorts after all that the thread holds: one of the two gives up first.
class lock_order {
public:
    using duration = lease_clock::duration;
    using time_point = lease_clock::time_point;

    /// Called before lock(), which begins a round.
    template <class Clock>
    void begin_round(std::string_view key, const std::stop_token& stop) {
        taken_.clear();
        note_step<Clock>();
        if (!std::exchange(has_unlocked_, false) || key != busy_) { // not the next round of a std::lock
            wanted_.clear();
            time_ = shortest;
        } else {
            if (!has(wanted_, key)) {
                wanted_.emplace_back(key);
            }
            time_ = std::min(2 * time_, longest);
            until_ = time_point::max();
            stop_ = stop;
        }
        busy_.clear();
    }

    /// Called before try_lock(). Returns how long it may wait, which is usually zero.
    duration begin_try(std::string_view key, time_point now) noexcept {
        // std::lock holds a lock when it tries one, tries none twice, and gets through its round at once. (Not every release ends a round.)
        if (taken_.empty() || has(taken_, key) || now - longest > until_) {
            wanted_.clear();
        }
        if (!has(wanted_, key) || now >= until_ || stop_.stop_requested()) {
            return duration::zero();
        }
        const bool is_in_order = // (std::ranges would take longer to compile, in every file)
            std::all_of(taken_.begin(), taken_.end(), [key](const std::string& each) { return each < key; });
        // Threads that all wait against the order must not give up at the same time, round after round. The clock is random enough for that.
        const auto random = now.time_since_epoch() / std::chrono::microseconds{1};
        return (until_ - now) / (is_in_order ? 1 : 4 << (random % 6));
    }
    /// A stop that would have ended the round's lock() ends that wait too.
    const std::stop_token& stop() const noexcept { return stop_; }

    /// Called when lock() or try_lock() has succeeded. All waits of a round together use a quarter of each lease at most.
    template <class Clock, class Lock>
    void note_taken(const Lock& lock) noexcept try {
        if (!wanted_.empty()) {
            taken_.emplace_back(lock.key());
            until_ = std::min(until_, Clock::now() + std::min(time_, lock.remaining() / 4));
        }
    } catch (const std::bad_alloc&) { // the caller has to learn that it has the lock
        wanted_.clear();
    }

    /// Called when try_lock() has returned false, which ends the round.
    template <class Clock>
    void note_busy(std::string_view key) {
        stepped_at_ = Clock::now();
        taken_.clear();
        has_unlocked_ = false;
        busy_ = key;
    }
    /// Called by unlock() and release(), which end the round too. It tells std::lock from a program that tries a lock before it waits for it.
    template <class Clock>
    void note_unlock() noexcept {
        note_step<Clock>();
        taken_.clear();
        has_unlocked_ = true;
    }

private:
    static constexpr duration shortest = std::chrono::milliseconds{8};
    static constexpr duration longest = std::chrono::seconds{1}; // meanwhile the locks that we hold are idle

    static bool has(const std::vector<std::string>& keys, std::string_view key) noexcept {
        return std::find(keys.begin(), keys.end(), key) != keys.end();
    }

    /// After a busy key, std::lock unlocks and locks without a pause. A thread that works or rests in between is doing something else.
    template <class Clock>
    void note_step() noexcept {
        if (!busy_.empty()) {
            const auto now = Clock::now();
            if (now - std::exchange(stepped_at_, now) > longest) { // an unlock() may take a few round trips
                busy_.clear();
            }
        }
    }

    time_point stepped_at_{};
    std::string busy_;                // the key that ended the last round
    bool has_unlocked_ = false;       // since then
    std::vector<std::string> wanted_; // keys that began a round after they had ended the one before
    std::vector<std::string> taken_;  // in this round
    duration time_ = shortest;        // for the waits of this round
    time_point until_{};
    std::stop_token stop_;
};

/// Takes a thread's lock_order away, and puts it back at the end of its scope. Locks that a wrapper or a callback takes meanwhile find a fresh one,
/// because they are no part of the caller's std::lock.
class borrowed_order : public lock_order {
public:
    /// `from` is null if the thread has none yet.
    explicit borrowed_order(lock_order* from) noexcept
        : lock_order{from != nullptr ? std::exchange(*from, {}) : lock_order{}}
        , from_{from} {}
    borrowed_order(const borrowed_order&) = delete;
    borrowed_order& operator=(const borrowed_order&) = delete;
    ~borrowed_order() {
        if (from_ != nullptr) {
            *from_ = std::move(*this);
        }
    }

private:
    lock_order* from_;
};

} // namespace distlock::detail
