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

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

namespace distlock {

/// Several keys at once: all of them or none.
///
///     distlock::multi_lock transfer{redis, {"account:7", "account:9"}};
///     std::lock_guard guard{transfer};
///
/// It excludes every redis_lock, and every other multi_lock, on any of the keys. You can name the keys in any order. Two
/// multi_locks never deadlock, because each takes its keys in sorted order. While it waits for one key, it keeps those that it has.
///
/// It has all members of redis_lock. All keys share one token, one lease and one fencing number, which is greater
/// than every earlier number of each key. key() and messages name the first key in that order. If one key is lost,
/// the lease is lost, and unlock() releases the other keys.
///
/// In a cluster all keys need the same hash tag, for example `{customer:42}:a` and `{customer:42}:b`. Otherwise locking
/// fails with errc::refused before anything is sent. On a single server only a key that contains a `}` needs a hash tag.
template <connection Conn, clock_source Clock = lease_clock>
class multi_lock : public detail::basic_lock<detail::acquirer<protocol::queued, Conn, retry::backoff, Clock>> {
    using base = detail::basic_lock<detail::acquirer<protocol::queued, Conn, retry::backoff, Clock>>;

public:
    /// As redis_lock's constructor. Repeated keys count once.
    multi_lock(Conn& conn, std::vector<std::string> keys, lock_options options = {})
        : multi_lock{in_order{std::move(keys)}, conn, std::move(options)} {}
    /// `{{"a", "b"}}` is not two keys.
    multi_lock(Conn&, detail::list_in_double_braces, lock_options = {}) = delete;

private:
    struct in_order {
        explicit in_order(std::vector<std::string> keys)
            : all{std::move(keys)} {
            std::ranges::sort(all);
            all.erase(std::unique(all.begin(), all.end()), all.end());
        }
        std::vector<std::string> all;
    };
    multi_lock(const in_order& keys, Conn& conn, lock_options options)
        : base{conn, protocol::queued{keys.all, options}, keys.all.empty() ? std::string{} : keys.all.front(),
               std::move(options)} {}
};

/// Gives a readable compile error if, for example, a URL is passed instead of a connection.
template <detail::not_a_connection Other>
multi_lock(Other&&, std::vector<std::string>, lock_options = {}) -> multi_lock<const detail::no_connection>;

} // namespace distlock
