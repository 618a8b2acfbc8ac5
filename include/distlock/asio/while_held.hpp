// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/library.hpp"

#if defined(ASIO_HAS_CO_AWAIT) || defined(BOOST_ASIO_HAS_CO_AWAIT)

#include "distlock/detail/fork.hpp"
#include "distlock/detail/message.hpp"
#include "distlock/outcome.hpp"

#ifdef DISTLOCK_BOOST_ASIO
#include <boost/asio/experimental/parallel_group.hpp>
#else
#include <asio/experimental/parallel_group.hpp>
#endif

#include <exception>
#include <memory>
#include <system_error>
#include <utility>

namespace distlock {

namespace detail {

/// Tells Asio when to cancel the other one of two operations: the work, and the wait for the loss of its lease.
struct when_done_or_lost {
    net::cancellation_type operator()(const std::exception_ptr& /*error*/) const noexcept {
        return net::cancellation_type::all;
    }
    net::cancellation_type operator()(net_error ec, loss_reason why) const noexcept {
        return is_loss(ec, why) ? net::cancellation_type::all : net::cancellation_type::none;
    }
    /// False if the wait has ended because the program has released the lock.
    bool is_loss(net_error ec, loss_reason why) const noexcept {
        return (!ec && why != loss_reason::none) || !process.is_current();
    }

    process_mark process{};
};

/// Marks a lock object as used by one while_held(). Two at once could not tell their leases apart, and would release each other's.
class asio_term {
public:
    /// Returns the error to be thrown if another call is using the lock; otherwise nullptr.
    template <class AsioLock>
    std::exception_ptr begin([[maybe_unused]] AsioLock& lock) const {
        if constexpr (requires { lock.its_->seen; }) {
            if (!lock.its_->seen->term.expired()) {
                return std::make_exception_ptr(
                    net_exception{std::make_error_code(std::errc::resource_deadlock_would_occur),
                                  "while_held " + in_quotes(lock.its_->lock.key()) +
                                      ": another call is still using this lock object: wait for its end"});
            }
            lock.its_->seen->term = alive_;
        }
        return nullptr;
    }

private:
    std::shared_ptr<void> alive_ = std::make_shared<bool>(); // the lock may be destroyed first, with the io_context
};

} // namespace detail

/// Waits for a lock of asio.hpp, runs `work` while it is held, and releases it, even if `work` throws:
///
///     co_await distlock::while_held(lock, write_report());
///
/// Returns true when `work` is done. If the lease is lost, cancels `work`, waits for its end and returns false; lock.lost() says why. The same
/// happens in a forked child. Give the lock a watchdog, which renews the lease. Throws what async_lock() throws, and what `work` throws unless the
/// lease is lost. The lock has to live until this ends. It then releases whatever lease the lock has, so only `work` may lock it again meanwhile.
/// A second while_held() on the same object throws std::errc::resource_deadlock_would_occur, even while the first one's work is ending after a loss.
/// (That cannot be checked if you pass a class of your own that forwards to a lock.)
///
/// If several threads run the io_context, call this on a strand: Asio cannot cancel work that is running in another thread.
/// The lease is no longer watched after the caller was cancelled, even if `work` ignores that, or after `work` has released the lock.
/// So to step down from outside, cancel the caller: after an unlock(), `work` would run on.
template <class AsioLock>
    requires requires(AsioLock& lock) { lock.async_lost(detail::net::use_awaitable); }
detail::net::awaitable<bool> while_held(AsioLock& lock, detail::net::awaitable<void> work) {
    namespace net = detail::net;
    const auto here = co_await net::this_coro::executor;
    const detail::asio_term term;
    if (const auto refusal = term.begin(lock)) {
        // A caller that tries again at once must not keep the other call from ending.
        co_await net::post(here, net::use_awaitable);
        std::rethrow_exception(refusal);
    }
    co_await lock.async_lock(net::use_awaitable);
    if (!lock.owns_lock()) { // our executor was busy for too long
        lock.unlock();
        co_return false;
    }
    const detail::when_done_or_lost ends;
    bool is_lost = false;
    std::exception_ptr error;
    try {
        // The wait for the loss begins first. Otherwise it would be queued behind what the work does with the lock.
        const auto [order, ec, why, thrown] =
            co_await net::experimental::make_parallel_group(
                [&](auto then) { return lock.async_lost(net::bind_executor(here, std::move(then))); },
                [&](auto then) { return net::co_spawn(here, std::move(work), std::move(then)); })
                .async_wait(ends, net::use_awaitable);
        // After a pause of the process, the work may end before anybody has noticed the loss.
        is_lost = ends.is_loss(ec, why) || lock.lost() != loss_reason::none;
        error = thrown;
    } catch (...) {
        error = std::current_exception();
    }
    // Not in a destructor: if the io_context is destroyed before this has ended, the lock no longer exists.
    lock.unlock();
    if (error && !is_lost) {
        std::rethrow_exception(error);
    }
    co_return !is_lost;
}

} // namespace distlock

#endif
