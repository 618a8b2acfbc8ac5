// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/needs_cxx20.hpp"

#include <concepts>
#include <functional>
#include <mutex>
#include <stop_token>
#include <system_error>
#include <utility>

namespace distlock {

/// Waits for the lock, runs `work` while it holds the lock, and releases it, even if `work` throws: leader election in one call.
///
///     distlock::while_held(leader, stop, [](std::stop_token stop) { while (!stop.stop_requested()) { lead(); } });
///
/// The stop token that `work` gets is stopped when `stop` is, and when the lease is lost. Give the lock a watchdog
/// (watchdog.hpp). Without one the lease is not renewed, and its loss is noticed only when a member of the lock is called.
/// If the stop comes while the grant is on its way, `work` begins with a token that is stopped already.
/// An unlock() is no loss, so `work` would go on without the lock. To step down from observer::endangered(), request the stop.
///
/// Returns true if `work` has run and the lease lasted until it was done. Returns false if a stop was requested before
/// the lock was acquired, or if the lease was lost; lock.lost() says why, unless the lock has been acquired
/// again. Throws what lock.lock() and `work` throw.
template <class Lock, std::invocable<std::stop_token> Work>
bool while_held(Lock& lock, const std::stop_token& stop, Work&& work) {
    if (stop.stop_requested()) { // an inner level of a recursive_lock would not look at it
        return false;
    }
    try {
        lock.lock(stop);
    } catch (const std::system_error&) {
        if (stop.stop_requested()) { // in an outage the error is errc::unknown_outcome, not errc::cancelled
            return false;
        }
        throw;
    }
    const std::lock_guard guard{lock, std::adopt_lock};
    std::stop_source either;
    const auto end = [&either] { either.request_stop(); };
    const std::stop_callback on_stop{stop, end};
    const std::stop_token lost = lock.stop_token();
    const std::stop_callback on_loss{lost, end};
    std::invoke(std::forward<Work>(work), either.get_token());
    return lock.owns_lock() && !lost.stop_requested(); // a callback may have locked again
}

} // namespace distlock
