// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <functional>
#include <string_view>

namespace distlock::inline v0_2::front {

/// Lets std::lock and std::scoped_lock finish. It follows one thread's calls, and does no I/O.
///
/// std::lock waits for one lock and tries the others. If one is busy, it unlocks, and begins a new round by waiting for
/// that one. But a key with a line is never free for a try. So once std::lock has started over, its try_lock() of a key
/// that sorts after those it holds waits in line. Waits in one order cannot deadlock. They have a limit all the same,
/// because others may nest the same keys, or a std::mutex, in any order.
///
/// It allocates nothing, so that it still works while a thread or the program ends.
class lock_order {
public:
    static lock_order& of_this_thread() noexcept {
        thread_local constinit lock_order mine;
        return mine;
    }

    /// Before lock().
    void begin_round(std::string_view key) noexcept {
        const std::size_t name = hash(key);
        restarts_ = has_unlocked_ && name == busy_ && is_prompt() ? restarts_ + 1 : 0;
        if (restarts_ == 0) {
            wanted_ = {};
        }
        wanted_.at(restarts_ % wanted_.size()) = name;
        busy_ = highest_size_ = 0;
    }

    /// Before try_lock(). Returns how long it may wait, which is usually zero.
    std::chrono::seconds time_for(std::string_view key) const noexcept {
        const bool waits = highest_size_ > 0 && cut(key) > highest() && is_prompt() &&
                           std::find(wanted_.begin(), wanted_.end(), hash(key)) != wanted_.end();
        return std::chrono::seconds{waits ? 4 << std::min<std::size_t>(restarts_ / 2, 8) : 0};
    }

    /// After a lock() or try_lock() that has succeeded.
    void note_taken(std::string_view key) noexcept {
        if (restarts_ > 0 && cut(key) > highest()) {
            highest_size_ = key.copy(highest_.data(), highest_.size());
            stepped_at_ = lease_clock::now();
        }
    }
    /// After a try_lock() that has returned false.
    void note_busy(std::string_view key) noexcept {
        busy_ = hash(key);
        highest_size_ = 0;
        has_unlocked_ = false;
        stepped_at_ = lease_clock::now();
    }
    /// This tells std::lock from a program that tries a lock before it waits for it.
    void note_unlock() noexcept {
        restarts_ = busy_ != 0 ? restarts_ : 0;
        highest_size_ = 0;
        has_unlocked_ = true;
    }

private:
    static std::size_t hash(std::string_view key) noexcept { return std::hash<std::string_view>{}(key) | 1U; }
    std::string_view cut(std::string_view key) const noexcept { return key.substr(0, highest_.size()); }
    std::string_view highest() const noexcept { return {highest_.data(), highest_size_}; }
    /// A thread that works or rests between its steps is doing something else.
    bool is_prompt() const noexcept { return lease_clock::now() - stepped_at_ < std::chrono::seconds{2}; }

    std::array<std::size_t, 8> wanted_{}; // the keys that have begun a round
    std::array<char, 256> highest_{};     // of the keys that are held in this round
    std::size_t highest_size_ = 0;
    std::size_t busy_ = 0; // the key that has ended the last round
    std::size_t restarts_ = 0;
    lease_clock::time_point stepped_at_{};
    bool has_unlocked_ = false; // since then
};

} // namespace distlock::inline v0_2::front
