// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/observer.hpp"

#include <chrono>
#include <optional>
#include <string>

namespace distlock::inline v0_2 {

class renewer;

/// No limit, for the options below. (A wait without a limit is lock().)
inline constexpr std::chrono::milliseconds unlimited = std::chrono::milliseconds::max();

/// How a lock behaves. Name the members that you need, in this order: `{.ttl = 5s, .owner = "web-3"}`.
struct lock_options {
    /// Without a ttl, the lease lasts 30 s and is renewed while the lock is held. With one (3 ms to 365 days), the
    /// lease ends after that time, unless a `watchdog` is named too. If the owner dies, the lock is free when its lease ends.
    std::optional<std::chrono::milliseconds> ttl{};
    /// Gives each lease a fencing number, which fence() returns.
    bool fenced = false;
    /// The label that inspect() shows instead of `host:pid`: up to 256 octets. Anybody who can read the key can read it.
    std::string owner{};
    /// If the lock is released earlier than this after it was acquired, it stays taken until then.
    std::chrono::milliseconds min_hold{0};
    /// The lease is not renewed beyond this time after it was granted, in case the owner hangs: the ttl or more.
    /// extend() ignores this limit.
    std::chrono::milliseconds max_hold = unlimited;
    /// Renews a lease that has a `ttl`, or whose connection has no thread (watchdog.hpp).
    renewer* watchdog = nullptr;
    /// observer::endangered is called when only this much is left of a lease that is renewed. Choose less than two
    /// thirds of the ttl.
    std::chrono::milliseconds danger_zone{0};
    /// A grant only counts once this many replicas have it (WAIT), which takes a second round trip. This makes losing a
    /// lock in a failover unlikely, not impossible.
    int replicas = 0;
    /// How long to wait for the replicas: less than the ttl.
    std::chrono::milliseconds replica_timeout = std::chrono::milliseconds{100};
    /// A call fails when the server has given no useful answer for this long, or when its wait cannot end.
    std::chrono::milliseconds give_up_after = std::chrono::seconds{10};
    /// Hears what happens to the lock (observer.hpp). It must outlive the lock.
    observer* observe = nullptr;
};

} // namespace distlock::inline v0_2
