// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/front/lockable.hpp"
#include "distlock/front/result.hpp"
#include "distlock/outcome.hpp"

#include <concepts>
#include <functional>
#include <mutex>
#include <optional>
#include <stop_token>
#include <system_error>
#include <utility>

namespace distlock::inline v0_2 {

/// Waits for the lock, runs `work` while it holds it, and releases it, even if `work` throws: leader election in one call.
///
///     distlock::while_held(leader, stop, [](std::stop_token stop) { while (!stop.stop_requested()) { lead(); } });
///
/// The token that `work` gets is stopped when `stop` is, and when the lease is lost. The lease is renewed even if the lock
/// has a `ttl`. Once the connection has reached its server, the wait outlasts any outage, but not a refusal such as OOM.
///
/// Returns true if `work` has run, and the lock was ours until it was done. Returns false after a stop before that, and
/// after a loss. Throws what lock() and `work` throw, and errc::invalid_argument if the lease cannot be renewed.
template <std::derived_from<front::lockable> Lock, std::invocable<std::stop_token> Work>
bool while_held(Lock& lock, const std::stop_token& stop, Work&& work) {
    if (stop.stop_requested()) { // an inner level of a recursive_lock would not look at it
        return false;
    }
    if (const auto got = front::inside::acquire(lock, {.stop = stop, .is_for_long = true}); !got) {
        if (stop.stop_requested()) {
            return false;
        }
        front::raise("lock", got.error());
    }
    std::unique_lock guard{lock, std::adopt_lock};
    std::stop_source either;
    const auto end = [&either] { either.request_stop(); };
    const std::stop_callback on_stop{stop, end};
    const std::stop_token lost = lock.stop_token();
    const std::stop_callback on_loss{lost, end};
    std::invoke(std::forward<Work>(work), either.get_token());
    if (!lock.owns_lock() || lost.stop_requested()) {
        return false;
    }
    // Only the server knows whether the key has gone since the last renewal.
    std::error_code unanswered;
    const std::optional<release_outcome> outcome = guard.release()->release(unanswered);
    return outcome != release_outcome::expired && outcome != release_outcome::taken;
}

} // namespace distlock::inline v0_2
