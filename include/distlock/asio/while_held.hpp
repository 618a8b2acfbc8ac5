// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/basic_lock.hpp"
#include "distlock/asio/library.hpp"
#include "distlock/detail/message.hpp"
#include "distlock/detail/scope_exit.hpp"

#include <concepts>
#include <exception>
#include <system_error>
#include <utility>

namespace distlock::inline v0_2 {

namespace front {

/// Tells Asio when to cancel the other one of two operations: the work, and the wait for the loss of its lease.
struct when_done_or_lost {
    net::cancellation_type operator()(const std::exception_ptr&) const noexcept { return net::cancellation_type::all; }
    net::cancellation_type operator()(detail::net_error, loss_reason why) const noexcept {
        return why != loss_reason::none ? net::cancellation_type::all : net::cancellation_type::none;
    }
};

} // namespace front

/// Waits for the lock, runs `work` while it holds it, and releases it, even if `work` throws:
///
///     const bool is_done = co_await distlock::while_held(lock, write_report());
///
/// The lease is renewed even if the lock has a `ttl`. Once the pool has reached its server, the wait outlasts outages.
///
/// Returns true if the lock was ours until `work` was done. If the lease is lost, it cancels `work`, waits for its end
/// and returns false. Throws what async_lock() throws, and what `work` throws unless the lease is lost. While it runs,
/// a second call with the same lock object throws std::errc::resource_deadlock_would_occur.
///
/// If several threads run the io_context, call it on a strand. To step down from outside, cancel the caller: if the lock
/// is unlocked or destroyed, `work` runs on, and the result is false.
template <std::derived_from<front::basic_asio_lock> Lock>
detail::net::awaitable<bool> while_held(Lock& lock, detail::net::awaitable<void> work) {
    namespace net = detail::net;
    using front::task;
    const auto agent = lock.its_agent(); // an io_context that ends may destroy the lock before this coroutine
    const auto here = co_await net::this_coro::executor;
    if (std::exchange(agent->is_in_while_held, true)) {
        co_await net::post(here, net::use_awaitable); // a caller that tries again at once must let the other call end
        throw detail::net_exception{std::make_error_code(std::errc::resource_deadlock_would_occur),
                                    "while_held " + detail::in_quotes(agent->its.key()) +
                                        ": another call is still using this lock object"};
    }
    const detail::scope_exit leave{[&] { agent->is_in_while_held = false; }};
    detail::net_error failed;
    co_await front::initiate<>(agent, net::redirect_error(net::use_awaitable, failed),
                               [] { return task{task::kind::acquire, {.is_for_long = true}}; });
    if (failed) {
        throw detail::net_exception{failed,
                                    failed == net::error::operation_aborted ? "lock" : "lock " + agent->last_error};
    }
    const detail::scope_exit unlock{[&] { agent->unlock(); }};
    if (!agent->facts().is_owned) {
        co_return false;
    }
    // The wait for the loss begins first. Otherwise it would be queued behind what the work does with the lock.
    const auto [order, ec, why, thrown] =
        co_await net::experimental::make_parallel_group(
            [&](auto then) { return lock.async_lost(net::bind_executor(here, std::move(then))); },
            [&](auto then) { return net::co_spawn(here, std::move(work), std::move(then)); })
            .async_wait(front::when_done_or_lost{}, net::use_awaitable);
    if (why != loss_reason::none || agent->facts().lost != loss_reason::none || !agent->to_executor->is_here()) {
        co_return false;
    }
    if (thrown) {
        std::rethrow_exception(thrown);
    }
    if (!agent->facts().is_owned) {
        co_return false;
    }
    if (const auto state = co_await net::this_coro::cancellation_state;
        state.cancelled() != net::cancellation_type::none) {
        co_return true; // a co_await would throw, although the work is done
    }
    // Only the server knows whether the key has gone since the last renewal.
    detail::net_error unanswered;
    const auto outcome = co_await front::initiate<release_outcome>(
        agent, net::redirect_error(net::use_awaitable, unanswered), [] { return task{task::kind::release}; });
    co_return outcome != release_outcome::expired&& outcome != release_outcome::taken;
}

} // namespace distlock::inline v0_2
