// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/error.hpp"

#include <atomic>
#include <cstdint>
#include <memory>
#include <system_error>
#include <utility>

#include <pthread.h>
#include <unistd.h>

namespace distlock::inline v0_2::detail {

/// Counts the forks that have led to this process. That costs nothing to read, while getpid() is a system call.
class fork_counter {
public:
    static const fork_counter& it() noexcept {
        static fork_counter one;
        [[maybe_unused]] static const int registered = ::pthread_atfork(
            [] {
                one.parent_ = ::getpid();
                ++one.state_;
            },
            [] { --one.state_; }, [] { one.state_ = (one.state_ / one_fork + 1) * one_fork; });
        return one;
    }

    /// A child runs the handlers of pthread_atfork() in the order of their registration (POSIX), so the program's own
    /// may come before ours.
    std::uint64_t count() const noexcept {
        const std::uint64_t state = state_;
        const bool is_uncounted_child = state % one_fork != 0 && ::getpid() != parent_;
        return state / one_fork + (is_uncounted_child ? 1 : 0);
    }

private:
    static constexpr std::uint64_t one_fork = std::uint64_t{1} << 32U;

    std::atomic<std::uint64_t> state_{0}; // `one_fork` for each that is counted, and 1 for each that is under way
    std::atomic<::pid_t> parent_{0};
};

/// These are initialised when the program starts. Later, another thread might fork in the middle of it, and its child
/// would wait for ever for the initialisation to end.
inline const fork_counter& counts_from_the_start = fork_counter::it();
inline const std::error_category& category_from_the_start = error_category();

/// Tells a process from its forked children. A plugin may have a counter of its own, so a mark is always compared with
/// the counter that it came from.
class process_mark {
public:
    /// False in a child that was forked after the mark was made.
    bool is_current() const noexcept { return counter_->count() == forks_; }

private:
    const fork_counter* counter_ = &fork_counter::it();
    std::uint64_t forks_ = counter_->count();
};

/// Holds an object that a forked child cannot use, because the parent's threads do not exist there, and mutexes that
/// they held stay locked. The child makes its own, and never touches or destroys its parent's.
template <class T>
class per_process {
public:
    per_process() = default;
    per_process(const per_process&) = delete;
    per_process& operator=(const per_process&) = delete;
    ~per_process() {
        if (find() != nullptr) {
            delete current_.load();
        }
    }

    /// This process's object, if it has made one.
    T* find() const noexcept {
        entry* const found = current_;
        return found != nullptr && found->process.is_current() ? &found->object : nullptr;
    }

    /// The same, made from `arguments` if there is none. Of threads that make one at the same time, the first wins.
    template <class... Arguments>
    T& get(Arguments&&... arguments) const {
        entry* found = current_;
        if (found == nullptr || !found->process.is_current()) {
            std::unique_ptr<entry> made{new entry{T{std::forward<Arguments>(arguments)...}, found}};
            if (current_.compare_exchange_strong(found, made.get())) {
                found = made.release();
            }
        }
        return found->object;
    }

private:
    struct entry {
        T object;
        entry* parents; // so that a leak checker still finds it
        process_mark process{};
    };

    mutable std::atomic<entry*> current_{nullptr};
};

} // namespace distlock::inline v0_2::detail
