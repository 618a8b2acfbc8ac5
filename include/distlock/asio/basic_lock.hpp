// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/agent.hpp"
#include "distlock/asio/library.hpp"
#include "distlock/asio/operation.hpp"

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

namespace distlock::inline v0_2::front {

/// The members of every lock for Asio. An object is one owner, and no mutex: give each coroutine its own.
///
/// Each operation takes a completion token as its last argument. Without one you can `co_await` it. The first argument
/// of its handler is an error_code, and last_error() returns the text for it. If an operation is cancelled, or the lock
/// is destroyed, it ends at once with operation_aborted, and a lock that it has acquired is released. (An extension or
/// a release may still take place.) A handler that would report a lease which you have released since gets that too.
///
/// Use it from one strand at a time. Operations are carried out in the order in which they were started.
class basic_asio_lock {
public:
    /// Can hold any executor.
    using executor_type = net::any_io_executor;

    basic_asio_lock(const basic_asio_lock&) = delete;
    basic_asio_lock& operator=(const basic_asio_lock&) = delete;

    /// Waits in line until the lock is ours. Handler: `void(error_code)`.
    template <class Token = net::use_awaitable_t<>>
    auto async_lock(Token&& then = {}) {
        return acquire(std::forward<Token>(then), false);
    }
    /// Asks once. The result is false if the lock is taken. Handler: `void(error_code, bool)`.
    template <class Token = net::use_awaitable_t<>>
    auto async_try_lock(Token&& then = {}) {
        return async_try_lock_for(std::chrono::seconds{0}, std::forward<Token>(then));
    }
    /// Waits up to `wait`. The result is false if the lock was taken all that time. Handler: `void(error_code, bool)`.
    template <class Rep, class Period, class Token = net::use_awaitable_t<>>
    auto async_try_lock_for(std::chrono::duration<Rep, Period> wait, Token&& then = {}) {
        return acquire_within(wait, std::forward<Token>(then), false);
    }

    /// Begins the release, and does not wait. Earlier operations come first, even an async_lock() that still waits.
    void unlock() noexcept { agent_->unlock(); }
    /// The same, but waits for the answer: was the lock still ours? Handler: `void(error_code, release_outcome)`.
    template <class Token = net::use_awaitable_t<>>
    auto async_release(Token&& then = {}) {
        return initiate<release_outcome>(agent_, std::forward<Token>(then), [] { return task{task::kind::release}; });
    }

    /// Makes the lease last for `ttl` from now. The result is false if it is lost, or if the lock is not held. Handler:
    /// `void(error_code, bool)`.
    template <class Token = net::use_awaitable_t<>>
    auto async_extend(std::chrono::milliseconds ttl, Token&& then = {}) {
        return initiate<bool>(agent_, std::forward<Token>(then), [ttl] { return task{task::kind::extend, {}, ttl}; });
    }

    /// Waits until the lease is lost, or fails with operation_aborted when it is released. If the lock is not held, the
    /// result is lost(), at once. Handler: `void(error_code, loss_reason)`.
    template <class Token = net::use_awaitable_t<>>
    auto async_lost(Token&& then = {}) {
        return initiate<loss_reason>(agent_, std::forward<Token>(then), [] { return task{task::kind::await_loss}; });
    }

    /// True if a handler has reported the lock, and its lease is valid by our clock and not released.
    /// @{
    bool owns_lock() const noexcept { return agent_->facts().is_owned; }
    explicit operator bool() const noexcept { return owns_lock(); }
    /// @}

    /// As for a redis_lock.
    /// @{
    lease_clock::time_point valid_until() const noexcept { return agent_->facts().valid_until; }
    loss_reason lost() const noexcept { return agent_->facts().lost; }
    std::string_view key() const noexcept { return agent_->its.key(); }
    std::uint64_t fence() const {
        if (!agent_->its.usual->is_fenced) {
            raise("fence", fail(errc::invalid_argument, key(), {}, "lock_options::fenced is not set").error());
        }
        return agent_->facts().fence;
    }
    /// @}

    /// The text for the last operation's error, or none. async_lost() and a cancelled operation leave it as it is.
    const std::string& last_error() const noexcept { return agent_->last_error; }

    /// The pool's executor.
    executor_type get_executor() const noexcept { return agent_->to_executor->executor(); }

    /// For the library's own use.
    const std::shared_ptr<agent>& its_agent() const noexcept { return agent_; }

protected:
    basic_asio_lock(const std::shared_ptr<relay>& over, recipe kind, const lock_options& options)
        : agent_{std::make_shared<agent>(over, std::move(kind), options)} {}
    /// Unlocks.
    ~basic_asio_lock() { agent_->close(); }

    template <class Token>
    auto acquire(Token&& then, bool shares) {
        return initiate<>(agent_, std::forward<Token>(then),
                          [shares] { return task{task::kind::acquire, {.shares = shares}}; });
    }
    template <class Duration, class Token>
    auto acquire_within(Duration wait, Token&& then, bool shares) {
        return initiate<bool>(agent_, std::forward<Token>(then), [wait, shares] {
            task made{task::kind::acquire, wish::within(wait, {})};
            made.wanted.shares = shares;
            return made;
        });
    }

private:
    std::shared_ptr<agent> agent_;
};

} // namespace distlock::inline v0_2::front
