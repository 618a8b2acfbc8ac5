// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/error.hpp"

#include <atomic>
#include <string>
#include <string_view>
#include <system_error>

namespace distlock::detail {

/// Detects when two threads use one object at once. (A thread may make a second call during its first one, from a callback.)
class sole_user {
public:
    /// One call of a member function. If another thread is in the middle of one, this converts to false and sets
    /// errc::invalid_argument, and the caller must not touch the object.
    class call {
    public:
        call(sole_user& of, std::error_code& ec) noexcept
            : of_{of} {
            of.forget_parents_threads();
            const auto me = lease_clock::this_thread();
            auto who = nobody;
            is_outermost_ = of.who_.compare_exchange_strong(who, me, std::memory_order_acquire);
            is_alone_ = is_outermost_ || who == me;
            if (!is_alone_) {
                refused_by = &of;
                ec = errc::invalid_argument;
            } else if (refused_by == &of) {
                refused_by = nullptr;
            }
        }
        call(const call&) = delete;
        call& operator=(const call&) = delete;
        ~call() {
            if (is_outermost_) {
                of_.who_.store(nobody, std::memory_order_release);
            }
        }
        explicit operator bool() const noexcept { return is_alone_; }

    private:
        sole_user& of_;
        bool is_outermost_ = false;
        bool is_alone_ = false;
    };

    /// True if this thread's last call was refused because another thread was using the object. Its members must not be read then.
    bool has_refused_us() const noexcept { return refused_by == this; }

private:
    static inline thread_local const sole_user* refused_by = nullptr;
    using thread_id = decltype(lease_clock::this_thread());
    static constexpr thread_id nobody{};

    /// In a forked child, forgets a thread of the parent that was in the middle of a call: it does not exist here.
    void forget_parents_threads() noexcept {
        if (!process_.is_current()) {
            process_.renew();
            who_ = nobody;
        }
    }

    std::atomic<thread_id> who_{nobody};
    process_mark process_;
};

} // namespace distlock::detail
