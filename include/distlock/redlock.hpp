// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/engine/basic_lock.hpp"
#include "distlock/engine/election.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/protocol/redlock.hpp"
#include "distlock/quorum.hpp"
#include "distlock/retry.hpp"

#include <chrono>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

namespace distlock {

/// An exclusive lock on several independent masters: whoever holds the key on more than half of them has the lock, so it
/// survives the loss of the others. (Redlock, https://redis.io/docs/latest/develop/use/patterns/distributed-locks/)
///
/// A master that is down, silent or slow, or that refuses, counts as a vote against. It hardly delays the others, unless
/// rivals compete for them: then a silent one can cost several times the quorum's `patience`. If there is no quorum, the
/// votes are taken back on every master that was asked. With `fenced`, acquiring the lock takes a second round trip, which
/// writes the fencing number to a quorum. To renew it, use a `watchdog<quorum<Conn>>`.
///
/// A master that has lost its data must stay offline for longer than the longest ttl, or two may own the lock. topologies.md explains why.
///
/// Its members do what redis_lock's do, and are documented there. There is no eval_if_held(): a script cannot run atomically
/// across masters. If masters refuse a release or an extension, the error may be errc::unknown_outcome instead of errc::refused, because
/// others may have carried it out; last_error() has each master's answer.
template <parallel_connection Conn, retry_policy Retry = retry::backoff, clock_source Clock = lease_clock>
class redlock : detail::basic_lock<detail::election<protocol::redlock, quorum<Conn, Clock>, Retry, Clock>> {
    using base = detail::basic_lock<detail::election<protocol::redlock, quorum<Conn, Clock>, Retry, Clock>>;

public:
    using typename base::duration;
    using typename base::milliseconds;
    using typename base::time_point;

    /// Makes a handle for `key` on `masters`, which must outlive it. Does not acquire the lock and does no I/O.
    /// Throws errc::invalid_argument for a bad key or option.
    redlock(quorum<Conn, Clock>& masters, std::string key, lock_options options = {}, Retry retry = usual_pace())
        : base{masters, std::move(key), std::move(options), std::move(retry)} {}
    /// Only a multi_lock takes several keys.
    redlock(quorum<Conn, Clock>&, detail::several_keys, lock_options = {}, Retry = usual_pace()) = delete;

    /// Returns the default retry policy. Masters do not wake waiters, so these ask every few milliseconds. With any policy, a waiter
    /// who is not next may pause for longer, up to 0.75 s, so that a crowd does not overload the masters.
    static Retry usual_pace() {
        if constexpr (std::is_same_v<Retry, retry::backoff>) {
            return {std::chrono::milliseconds{1}, std::chrono::milliseconds{10}};
        } else {
            return {};
        }
    }

    using base::lock;           ///< waits until a quorum grants the lock
    using base::try_lock;       ///< tries once, without waiting
    using base::try_lock_for;   ///< waits up to a duration
    using base::try_lock_until; ///< waits until a time point of any clock

    using base::last_release; ///< the outcome of the last release
    using base::release;      ///< releases the lock, waits for the masters and returns the outcome
    using base::unlock;       ///< releases the lock on all masters; never throws

    using base::extend;      ///< sets the remaining time of the lease, by a quorum
    using base::lost;        ///< why the last lease was lost
    using base::owns_lock;   ///< true while the lease is granted and valid
    using base::remaining;   ///< the time until the lease ends
    using base::stop_token;  ///< stopped when the lease is lost
    using base::valid_until; ///< when the lease ends by the local clock
    using base::operator bool;

    using base::fence; ///< the fencing number, with lock_options::fenced

    using base::adopt;  ///< takes over a lease, given its token, and extends it; a third round if it is fenced
    using base::detach; ///< gives up the lease and returns its token

    /// The key on the masters.
    std::string_view key() const noexcept { return base::key(); }
    using base::fenced;           ///< see lock_options
    using base::last_error;       ///< the text for the last std::error_code, with what each master said
    using base::min_hold;         ///< see lock_options
    using base::token;            ///< the value of the key while we hold the lock
    using base::unanswered_since; ///< see redis_lock.hpp
};

} // namespace distlock
