// SPDX-License-Identifier: MIT
#pragma once

#include <pthread.h>

#include <atomic>
#include <cstdint>

namespace distlock::detail {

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
    bool is_current() const noexcept { return counter_->load(std::memory_order_relaxed) == forks_; }
    /// Makes it the mark of this process.
    void renew() noexcept { forks_ = counter_->load(std::memory_order_relaxed); }

private:
    using counter = std::atomic<std::uint64_t>;

    /// The only mutable global that the library's threads share.
    static const counter& forks_so_far() noexcept {
        static counter forks{0};
        [[maybe_unused]] static const int registered =
            ::pthread_atfork(nullptr, nullptr, [] { forks.fetch_add(1, std::memory_order_relaxed); });
        return forks;
    }

    const counter* counter_ = &forks_so_far();
    counter forks_{counter_->load(std::memory_order_relaxed)};
};

} // namespace distlock::detail
