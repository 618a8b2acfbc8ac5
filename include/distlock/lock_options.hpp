// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/observer.hpp"

#include <chrono>
#include <string>

namespace distlock {

class renewer;

/// No limit, for the options below. (A wait without a limit is lock().)
inline constexpr std::chrono::milliseconds unlimited = std::chrono::milliseconds::max();

/// How a lock behaves. Every member has a default; use designated initialisers: `{.ttl = 5s, .owner = "web-3"}`.
struct lock_options {
    /// How long the lease lasts unless it is extended: 3 ms (with a watchdog 10 ms) to 365 days. When a holder dies, the lock is free
    /// again after this time at the latest, unless extend() or adopt() has given it a longer lease. The time counts from when the last
    /// renewal reaches the server, which a network outage can delay.
    std::chrono::milliseconds ttl = std::chrono::seconds{30};
    /// Gives each lease a fencing number, which fence() returns. This takes no extra round trip, except with a redlock.
    bool fenced = false;
    /// A label for the holder, which inspect() returns: up to 256 octets. Anybody who can read the key can read it.
    std::string owner{};
    /// Minimum time between two acquisitions of the lock, by anybody. If it is released earlier, the key stays until
    /// this time has passed. 0 to ttl.
    std::chrono::milliseconds min_hold{0};
    /// The watchdog does not renew the lease beyond this time after it was granted: ttl or more. An explicit extend() ignores this limit.
    std::chrono::milliseconds max_hold = unlimited;
    /// Renews the lease while it is held (watchdog.hpp). It must outlive the lock. An asio_lock only takes that of its pool. Null: the lease is not renewed.
    renewer* watchdog = nullptr;
    /// The watchdog calls observer::endangered when only this much of the lease is left. 0, or no watchdog: never. Choose less than
    /// two thirds of the ttl, because a healthy lease is renewed when that much is left.
    std::chrono::milliseconds danger_zone{0};
    /// Acquiring the lock succeeds only if this many replicas have it too (WAIT). Otherwise it is released again:
    /// errc::not_replicated. This makes losing a lock in a failover unlikely, not impossible. Needs a pipelined_connection.
    int replicas = 0;
    /// How long to wait for the replicas: less than the ttl. Over a transport of your own or a wrapper, also less than its time-out.
    std::chrono::milliseconds replica_timeout = std::chrono::milliseconds{100};
    /// lock() fails when the server has given no useful answer for this long, or when grants that were lost, late or not replicated have kept coming
    /// for this long, or lost answers that take over two thirds of the time.
    /// `unlimited`: it keeps trying. It also limits try_lock(), release() and adopt(), so keep it above three of the connection's
    /// command time-outs; otherwise a lost answer can leave the key taken for its ttl. A last undo may take up to half of it more.
    std::chrono::milliseconds give_up_after = std::chrono::seconds{10};
    /// Is notified of what happens to the lock (observer.hpp). It must outlive the lock, and for an asio_lock the io_context. Null: no notifications.
    observer* observe = nullptr;
};

} // namespace distlock
