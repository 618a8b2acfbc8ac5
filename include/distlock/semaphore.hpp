// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/no_connection.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/engine/acquirer.hpp"
#include "distlock/engine/basic_lock.hpp"
#include "distlock/engine/queue.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/protocol/queued.hpp"
#include "distlock/retry.hpp"

#include <cstdint>
#include <string>
#include <utility>

namespace distlock {

/// A limited number of permits for all processes and machines together. Each handle takes one permit at a time.
///
///     distlock::semaphore gpu{redis, "gpu", 4};
///     std::lock_guard guard{gpu};                // waits while 4 others hold one
///
/// It has all members of redis_lock. Each permit has its own lease, so if a holder dies, its permit is free again
/// after the ttl. First come, first served.
///
/// Clients may pass different numbers of permits, so you can change the number while permits are in use: a client
/// gets one only while fewer than its own number are taken. With the number 1 the permit is an exclusive lock, so
/// nobody else gets one until it is free. A key that contains a `}` needs a hash tag. With more than one permit there
/// are no fencing numbers, so `.fenced` is refused.
template <connection Conn, clock_source Clock = lease_clock>
class semaphore : public detail::basic_lock<detail::acquirer<protocol::queued, Conn, retry::backoff, Clock>> {
    using base = detail::basic_lock<detail::acquirer<protocol::queued, Conn, retry::backoff, Clock>>;

public:
    /// As redis_lock's constructor. `permits`: 1 to a billion.
    semaphore(Conn& conn, std::string key, std::int64_t permits, lock_options options = {})
        : base{conn, protocol::queued{key, options, permits}, std::move(key), std::move(options)} {}
    /// Only a multi_lock takes several keys.
    semaphore(Conn&, detail::several_keys, std::int64_t, lock_options = {}) = delete;
};

/// Gives a readable compile error if, for example, a URL is passed instead of a connection.
template <detail::not_a_connection Other>
semaphore(Other&&, std::string, std::int64_t, lock_options = {}) -> semaphore<const detail::no_connection>;

} // namespace distlock
