// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/fork.hpp"
#include "distlock/detail/per_thread.hpp"
#include "distlock/engine/lock_order.hpp"
#include "distlock/observer.hpp"
#include "distlock/outcome.hpp"

#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <stop_token>
#include <string_view>
#include <utility>

namespace distlock::detail {

/// Notifies a lock's observer, if it has one. Exceptions thrown by an observer are ignored. If an observer destroys the lock, the program
/// ends with a message, because the lock would go on using destroyed members.
class notices {
public:
    /// `key` has to outlive this.
    notices(std::string_view key, observer* to) noexcept
        : key_{key}
        , to_{to} {}
    notices(const notices&) = delete;
    notices& operator=(const notices&) = delete;
    ~notices() {
        if (telling_ > 0) {
            std::fputs("distlock: a lock was destroyed by its own callback\n", stderr);
            std::abort();
        }
    }

    bool wanted() const noexcept { return to_ != nullptr; }
    /// True while any thread runs a callback.
    bool is_telling() const noexcept { return telling_ > 0; }
    /// True if the calling thread runs a callback of any lock.
    static bool is_in_callback() noexcept { return innermost != nullptr; }
    /// True if the calling thread runs a callback of any lock, and another thread one of this lock. They may be waiting for each other.
    bool are_two_telling() const noexcept { return innermost != nullptr && telling_ > (innermost == this ? 1 : 0); }

    /// Called in a forked child, where the thread that was running a callback does not exist.
    void forget_everything() noexcept { telling_ = 0; }

    /// Calls an observer's member with the key and the arguments.
    template <class... Parameters, class... Arguments>
    void tell(void (observer::*what)(std::string_view, Parameters...), Arguments... arguments) const noexcept {
        if (to_ != nullptr) {
            const visit now{*this};
            call(what, arguments...);
        }
    }
    /// Requests a stop on the lock's stop token, and notifies the observer of the loss and its reason.
    void tell_of_loss(const std::stop_source& stop, loss_reason why) const noexcept {
        const visit now{*this};
        std::stop_source{stop}.request_stop(); // (on a copy, because libc++'s request_stop() is not const)
        call(&observer::lost, why);
    }

private:
    template <class Member, class... Arguments>
    void call(Member what, Arguments... arguments) const noexcept {
        try {
            if (to_ != nullptr) {
                (to_->*what)(key_, arguments...);
            }
        } catch (...) { // an observer must not disturb the lock
        }
    }

    class visit {
    public:
        explicit visit(const notices& of) noexcept
            : count_{of.telling_}
            , outer_{std::exchange(innermost, &of)} {
            ++count_;
        }
        visit(const visit&) = delete;
        visit& operator=(const visit&) = delete;
        ~visit() {
            innermost = outer_;
            if (process_.is_current()) { // otherwise forget_everything() has reset the count
                --count_;
            }
        }

    private:
        std::atomic<int>& count_;
        const notices* outer_;
        process_mark process_{};
        borrowed_order order_{per_thread_if_made<lock_order>()};
    };

    static inline thread_local const notices* innermost = nullptr; // whose callback this thread is running

    std::string_view key_;
    observer* to_;
    mutable std::atomic<int> telling_{0}; // callbacks in progress, on the owner's thread and the watchdog's
};

} // namespace distlock::detail
