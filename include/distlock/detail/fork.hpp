// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/error.hpp"

#include <pthread.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>
#include <system_error>

namespace distlock::detail {

/// Counts the forks that have led to this process. It is the only mutable global that the library's threads share.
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

    /// A child runs the handlers of pthread_atfork() in the order of their registration (POSIX), so the program's own may come before ours.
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

/// Registers the handlers when the program starts. Later, another thread might fork in the middle of that, and its child would wait for ever for
/// the initialisation to end.
inline const fork_counter& counts_from_the_start = fork_counter::it();
/// The same for the error category. (error.hpp is C++11, which has no inline variables.)
inline const std::error_category& category_from_the_start = error_category();

/// Tells one process from its forked children. A lease or a socket stores the mark when it is created, and can tell from it whether it belongs to
/// this process. That costs nothing, while getpid is a system call.
///
/// A plugin, or a library with hidden symbols, has its own copy of the counter, which may begin to count at a later fork. So a mark is always compared
/// with the counter that it came from.
class process_mark {
public:
    process_mark() noexcept = default;
    process_mark(const process_mark& other) noexcept
        : counter_{other.counter_}
        , forks_{other.forks_.load()} {}
    process_mark& operator=(const process_mark& other) noexcept {
        if (this != &other) {
            counter_ = other.counter_;
            forks_ = other.forks_.load();
        }
        return *this;
    }
    ~process_mark() = default;

    /// False in a child that was forked after the mark was made.
    bool is_current() const noexcept { return counter_->count() == forks_; }
    /// Makes it the mark of this process.
    void renew() noexcept { forks_ = counter_->count(); }

private:
    const fork_counter* counter_ = &fork_counter::it();
    std::atomic<std::uint64_t> forks_{counter_->count()};
};

} // namespace distlock::detail
