// SPDX-License-Identifier: MIT
#pragma once

/// Locks for programs that run an Asio event loop. Nothing here blocks a thread:
///
///     distlock::asio_pool redis{io, "redis://127.0.0.1:6379"}; // one for the program
///
///     asio::awaitable<void> serve(std::string customer) {
///         distlock::asio_lock lock{redis, "customer:" + customer, {.ttl = 5s}};
///         co_await lock.async_lock();
///         ...
///     } // released here, without waiting
///
/// With Boost.Asio define DISTLOCK_BOOST_ASIO. Link hiredis.

#include "distlock/asio/library.hpp"
#include "distlock/asio/operation.hpp"
#include "distlock/asio/pool.hpp"
#include "distlock/asio/while_held.hpp"
#include "distlock/asio/work.hpp"
#include "distlock/clock.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/engine/wait_limit.hpp"
#include "distlock/error.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/multi_lock.hpp"
#include "distlock/outcome.hpp"
#include "distlock/read_write_lock.hpp"
#include "distlock/redis_lock.hpp"
#include "distlock/retry.hpp"
#include "distlock/semaphore.hpp"

#include <chrono>
#include <concepts>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <system_error>
#include <type_traits>
#include <utility>
#include <vector>

namespace distlock {

namespace detail {

#if defined(ASIO_HAS_CO_AWAIT) || defined(BOOST_ASIO_HAS_CO_AWAIT)
using asio_token = net::use_awaitable_t<>;
#else
struct asio_token; // not defined: Asio does not know this compiler's coroutines
#endif

} // namespace detail

/// A lock for an event loop, whose operations do not block the thread. They are those of `Lock`, with `async_` in front.
///
/// Each operation takes a completion token as its last argument: a callback, asio::use_future, asio::deferred, ... Without a token you
/// can `co_await` it. The first argument of its handler is an error_code, and last_error() returns the text for it. If an operation is
/// cancelled, or the lock is destroyed, the operation ends at once with operation_aborted, and a lock that it has acquired is released.
/// (An extension or a release may still be carried out.) If you release the lock before the handler of a successful async_lock() or
/// async_extend() has run, that handler gets operation_aborted too: it must not report a lease that is over.
///
/// Use it from one strand at a time. Operations are carried out in the order in which they were started.
template <class Lock>
class basic_asio_lock {
    using state = detail::asio_state<Lock>;
    using work = detail::asio_work<Lock>;
    using milliseconds = std::chrono::milliseconds;
    using default_token = detail::asio_token;

public:
    /// The pool's executor type.
    using executor_type = asio_pool::executor_type;
    /// The pool's connection type.
    using connection = typename state::engine::connection_type;

    /// As the constructors of `Lock`. Does not acquire the lock and does no I/O. Throws errc::invalid_argument for a bad key or option, and for any
    /// watchdog but `over.watchdog()`.
    /// @{
    basic_asio_lock(basic_asio_pool<connection>& over, std::string key,
                    lock_options options = detail::defaults<lock_options>())
        requires std::constructible_from<Lock, connection&, std::string, lock_options>
        : its_{make(over, false, std::move(options), std::move(key))} {}
    basic_asio_lock(basic_asio_pool<connection>& over, std::string key, std::int64_t permits,
                    lock_options options = detail::defaults<lock_options>())
        requires std::constructible_from<Lock, connection&, std::string, std::int64_t, lock_options>
        : its_{make(over, true, std::move(options), std::move(key), permits)} {}
    basic_asio_lock(basic_asio_pool<connection>& over, std::vector<std::string> keys,
                    lock_options options = detail::defaults<lock_options>())
        requires std::constructible_from<Lock, connection&, std::vector<std::string>, lock_options>
        : its_{make(over, false, std::move(options), std::move(keys))} {}
    /// @}
    /// Only a multi_lock takes several keys.
    /// @{
    basic_asio_lock(basic_asio_pool<connection>&, detail::several_keys, std::int64_t, lock_options = {})
        requires std::constructible_from<Lock, connection&, std::string, std::int64_t, lock_options>
    = delete;
    basic_asio_lock(basic_asio_pool<connection>&, detail::several_keys, lock_options = {})
        requires std::constructible_from<Lock, connection&, std::string, lock_options>
    = delete;
    /// @}
    /// `{{"a", "b"}}` is not two keys.
    basic_asio_lock(basic_asio_pool<connection>&, detail::list_in_double_braces, lock_options = {}) = delete;
    basic_asio_lock(const basic_asio_lock&) = delete;
    basic_asio_lock& operator=(const basic_asio_lock&) = delete;
    /// Releases the lock if it is held. Does not wait.
    ~basic_asio_lock() {
        its_->server->on->remove_user();
        work::release_soon(its_, true);
    }

    // ---- acquiring

    /// Waits until we own the lock. Fails when redis_lock::lock() does. Handler: `void(error_code)`.
    template <class Token = default_token>
    auto async_lock(Token&& then = {}) {
        return initiate<>(std::forward<Token>(then), [] { return work::template acquiring<>({}); });
    }
    /// Tries once, without waiting. The result is false if another owner holds the lock. Handler: `void(error_code, bool)`.
    template <class Token = default_token>
    auto async_try_lock(Token&& then = {}) {
        return initiate<bool>(std::forward<Token>(then),
                              [] { return work::template acquiring<bool>(detail::wait_limit::once()); });
    }
    /// Waits up to `wait`. The result is false if another owner held the lock all that time. Handler: `void(error_code, bool)`.
    template <class Rep, class Period, class Token = default_token>
    auto async_try_lock_for(std::chrono::duration<Rep, Period> wait, Token&& then = {}) {
        return initiate<bool>(std::forward<Token>(then), [wait] {
            return work::template acquiring<bool>(detail::wait_limit::after(lease_clock::now(), wait));
        });
    }

    /// The same for a reader of a read_write_lock.
    /// @{
    template <class Token = default_token>
    auto async_lock_shared(Token&& then = {}) {
        return initiate<>(std::forward<Token>(then), [] { return work::template acquiring<>(shared({})); });
    }
    template <class Token = default_token>
    auto async_try_lock_shared(Token&& then = {}) {
        return initiate<bool>(std::forward<Token>(then),
                              [] { return work::template acquiring<bool>(shared(detail::wait_limit::once())); });
    }
    template <class Rep, class Period, class Token = default_token>
    auto async_try_lock_shared_for(std::chrono::duration<Rep, Period> wait, Token&& then = {}) {
        return initiate<bool>(std::forward<Token>(then), [wait] {
            return work::template acquiring<bool>(shared(detail::wait_limit::after(lease_clock::now(), wait)));
        });
    }
    /// @}

    // ---- releasing

    /// Starts to release the lock, and does not wait. Never throws. An async_lock() that still waits goes on until it gets the lock, which is then
    /// released at once; to end it earlier, cancel it.
    void unlock() noexcept { work::release_soon(its_, false); }
    /// Releases the lock, waits for the answer and returns it. An async_lock() that still waits comes first, as with unlock().
    /// Handler: `void(error_code, release_outcome)`.
    template <class Token = default_token>
    auto async_release(Token&& then = {}) {
        return initiate<release_outcome>(std::forward<Token>(then), [its = its_] { return work::releasing(*its); });
    }

    // ---- the lease

    /// Makes the lease last for `ttl` from now. The result is false if the lease was lost or the lock was not held. If `ttl` is below 0.1 s and
    /// the server hangs, async_lost() may take those 0.1 s all the same. Handler: `void(error_code, bool)`.
    template <class Token = default_token>
    auto async_extend(milliseconds ttl, Token&& then = {}) {
        return initiate<bool>(std::forward<Token>(then), [ttl] { return work::extending(ttl); });
    }

    /// Waits until the lease is lost, and returns the reason. Handler: `void(error_code, loss_reason)`. To end some work together with the
    /// lease, use while_held().
    ///
    /// It fails with operation_aborted if the lock is released. If no lease is held, it returns lost() at once.
    template <class Token = default_token>
    auto async_lost(Token&& then = {}) {
        return initiate<loss_reason>(std::forward<Token>(then), &work::losing);
    }

    /// Returns true if a handler has reported the lock, and its lease is valid by the local clock and not released.
    /// @{
    bool owns_lock() const noexcept { return its_->lock.owns_lock() && its_->seen->known == its_->attempts; }
    explicit operator bool() const noexcept { return owns_lock(); }
    /// @}
    /// Returns when the lease ends by the local clock.
    lease_clock::time_point valid_until() const noexcept { return its_->lock.valid_until(); }
    /// Returns the fencing number of the current lease, or of the last one: see redis_lock.
    std::uint64_t fence() const { return its_->lock.fence(); }
    /// Returns why the last lease was lost, or `none` if it was not.
    loss_reason lost() const noexcept { return its_->lock.lost(); }

    /// The key on the server.
    std::string_view key() const noexcept { return its_->lock.key(); }
    /// Returns the text for the last operation's error_code: key, server and reason. Empty if there was no error. async_lost() leaves it as it is.
    const std::string& last_error() const noexcept { return its_->seen->why; }
    /// Returns the pool's executor.
    executor_type get_executor() const noexcept { return its_->server->on->executor(); }

private:
    friend detail::asio_term;

    static std::string_view first_key(const std::string& key, auto... /*permits*/) { return key; }
    static std::string_view first_key(const std::vector<std::string>& keys) {
        return keys.empty() ? std::string_view{} : keys.front();
    }

    template <class... What>
    static auto make(basic_asio_pool<connection>& over, bool is_shared, lock_options options, What... what) {
        if (options.watchdog != nullptr && options.watchdog != over.watchdog()) {
            throw std::system_error{errc::invalid_argument,
                                    "construct " + detail::in_quotes(first_key(what...)) +
                                        ": the watchdog has to run on the lock's own event loop: use pool.watchdog()"};
        }
        const auto& on = over.server_->on;
        auto made = detail::make_on<state>(on, over.server_, is_shared, std::move(options), std::move(what)...);
        on->add_user();
        return made;
    }

    static detail::wait_limit shared(detail::wait_limit limit) noexcept
        requires requires(Lock& lock) { lock.lock_shared(); }
    {
        limit.shares = true;
        return limit;
    }

    /// Starts an operation, which may be later than its call (`deferred`). Tokens such as asio::cancel_after need its executor.
    template <class What, class... Results>
    struct initiation {
        using executor_type = basic_asio_lock::executor_type;
        executor_type get_executor() const noexcept { return its->server->on->executor(); }

        template <class Handler>
        void operator()(Handler handler) const& {
            const auto op =
                std::make_shared<detail::handled_operation<Handler, Results...>>(its->server->on, std::move(handler));
            op->hear_cancellations();
            work::begin(its, typename work::template started<Results...>{op},
                        typename work::template body<Results...>{what()});
        }
        /// A coroutine keeps this object while it waits. Its frame may outlive the pool's io_context, and the lock's state must not.
        template <class Handler>
        void operator()(Handler handler) && {
            const initiation used{std::move(*this)};
            used(std::move(handler));
        }

        std::shared_ptr<state> its;
        What what; // returns the operation's work
    };
    template <class... Results, class Token, class What>
    auto initiate(Token&& token, What what) {
        return detail::net::async_initiate<Token, void(detail::net_error, Results...)>(
            initiation<What, Results...>{its_, std::move(what)}, token);
    }
    std::shared_ptr<state> its_;
};

/// An exclusive lock on one key: see redis_lock.
///
///     distlock::asio_lock lock{redis, "orders:42", {.ttl = 5s}};
///     co_await lock.async_lock();
using asio_lock = basic_asio_lock<redis_lock<asio_pool::connection, retry::backoff, asio_pool::clock>>;
/// The same in a cluster.
using asio_cluster_lock =
    basic_asio_lock<redis_lock<asio_cluster_pool::connection, retry::backoff, asio_cluster_pool::clock>>;
/// See read_write_lock.
using asio_read_write_lock = basic_asio_lock<read_write_lock<asio_pool::connection, asio_pool::clock>>;
/// See semaphore.
using asio_semaphore = basic_asio_lock<semaphore<asio_pool::connection, asio_pool::clock>>;
/// See multi_lock.
using asio_multi_lock = basic_asio_lock<multi_lock<asio_pool::connection, asio_pool::clock>>;

} // namespace distlock
