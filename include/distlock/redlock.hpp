// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/connection.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/front/basic_lock_definition.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/quorum.hpp"
#include "distlock/retry.hpp"

#include <array>
#include <utility>

namespace distlock::inline v0_2 {

/// An exclusive lock on several independent masters. Whoever holds the key on more than half of them has the lock, so it
/// survives the loss of the others (https://redis.io/docs/latest/develop/use/patterns/distributed-locks/).
///
///     distlock::quorum<distlock::hiredis_connection> masters{{"redis://a", "redis://b", "redis://c"}};
///     distlock::redlock lock{masters, "orders:42"};
///
/// It has the members of a redis_lock, and waits in line like one. A fencing number takes a second round trip.
template <connection Conn, retry_policy Retry = retry::backoff>
class redlock : public front::basic_lock {
public:
    /// As for a redis_lock.
    redlock(quorum<Conn>& masters, const front::key_argument& key, const lock_options& options = {}, Retry retry = {})
        : basic_lock{masters, front::recipe{.keys = std::array{key.text()}, .is_redlock = true}.with(std::move(retry)),
                     options} {}
    /// Only a multi_lock takes several keys.
    redlock(quorum<Conn>&, detail::several_keys, const lock_options& = {}, Retry = {}) = delete;

private:
    using basic_lock::eval_if_held; // no script is atomic across masters
};

} // namespace distlock::inline v0_2
