// SPDX-License-Identifier: MIT
#pragma once

/// Locks for programs that run an Asio event loop. Their operations never block a thread:
///
///     distlock::asio_pool redis{io, "redis://127.0.0.1:6379"}; // one for the program
///
///     asio::awaitable<void> serve(std::string customer) {
///         distlock::asio_lock lock{redis, "customer:" + customer};
///         co_await lock.async_lock();
///         ...
///     } // released here, without waiting
///
/// Their members are documented in asio/basic_lock.hpp. For Boost.Asio, define DISTLOCK_BOOST_ASIO everywhere.

#include "distlock/asio/basic_lock.hpp"
#include "distlock/asio/pool.hpp"       // IWYU pragma: export
#include "distlock/asio/while_held.hpp" // IWYU pragma: export
#include "distlock/detail/two_literals.hpp"
#include "distlock/lock_options.hpp"

#include <array>
#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::inline v0_2 {

/// An exclusive lock on one key: see redis_lock.
class asio_lock : public front::basic_asio_lock {
public:
    /// No I/O. Throws errc::invalid_argument for a bad key or option.
    asio_lock(asio_pool& redis, const front::key_argument& key, const lock_options& options = {})
        : basic_asio_lock{redis.its_relay(), {.keys = std::array{key.text()}}, options} {}
    /// Only an asio_multi_lock takes several keys.
    asio_lock(asio_pool&, detail::several_keys, const lock_options& = {}) = delete;
};

/// Every lock works in a cluster.
using asio_cluster_lock = asio_lock;

/// Many readers or one writer: see read_write_lock.
class asio_read_write_lock : public front::basic_asio_lock {
public:
    asio_read_write_lock(asio_pool& redis, const front::key_argument& key, const lock_options& options = {})
        : basic_asio_lock{redis.its_relay(), {.keys = std::array{key.text()}, .has_readers = true}, options} {}
    asio_read_write_lock(asio_pool&, detail::several_keys, const lock_options& = {}) = delete;

    /// As async_lock() and so on, for a reader.
    /// @{
    template <class Token = detail::net::use_awaitable_t<>>
    auto async_lock_shared(Token&& then = {}) {
        return acquire(std::forward<Token>(then), true);
    }
    template <class Token = detail::net::use_awaitable_t<>>
    auto async_try_lock_shared(Token&& then = {}) {
        return async_try_lock_shared_for(std::chrono::seconds{0}, std::forward<Token>(then));
    }
    template <class Rep, class Period, class Token = detail::net::use_awaitable_t<>>
    auto async_try_lock_shared_for(std::chrono::duration<Rep, Period> wait, Token&& then = {}) {
        return acquire_within(wait, std::forward<Token>(then), true);
    }
    /// @}
};

/// One of a number of permits: see semaphore.
class asio_semaphore : public front::basic_asio_lock {
public:
    asio_semaphore(asio_pool& redis, const front::key_argument& key, std::int64_t permits,
                   const lock_options& options = {})
        : basic_asio_lock{redis.its_relay(), {.keys = std::array{key.text()}, .permits = permits}, options} {}
    asio_semaphore(asio_pool&, detail::several_keys, std::int64_t, const lock_options& = {}) = delete;
};

/// Several keys at once: see multi_lock.
class asio_multi_lock : public front::basic_asio_lock {
public:
    asio_multi_lock(asio_pool& redis, const std::vector<std::string>& keys, const lock_options& options = {})
        : basic_asio_lock{
              redis.its_relay(), {.keys = std::vector<std::string_view>(keys.begin(), keys.end())}, options} {}
    /// `{{"a", "b"}}` is not two keys.
    asio_multi_lock(asio_pool&, detail::list_in_double_braces, const lock_options& = {}) = delete;
};

/// An exclusive lock on several independent masters: see redlock.
class asio_redlock : public front::basic_asio_lock {
public:
    asio_redlock(asio_quorum& masters, const front::key_argument& key, const lock_options& options = {})
        : basic_asio_lock{masters.its_relay(), {.keys = std::array{key.text()}, .is_redlock = true}, options} {}
    asio_redlock(asio_quorum&, detail::several_keys, const lock_options& = {}) = delete;
};

} // namespace distlock::inline v0_2
