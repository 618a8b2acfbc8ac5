// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/connection.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/front/basic_lock_definition.hpp"
#include "distlock/lock_options.hpp"

#include <string>
#include <string_view>
#include <vector>

namespace distlock::inline v0_2 {

/// Several keys at once: all of them or none.
///
///     distlock::multi_lock transfer{redis, {"account:7", "account:9"}};
///     std::lock_guard guard{transfer};
///
/// It excludes every other lock on any of the keys, which may be in different slots of a cluster. If one is taken, it
/// waits for them in sorted order and keeps those that it has, so two multi_locks never deadlock.
///
/// It has the members of a redis_lock. All keys share one token, one lease and one fencing number. If one key is lost, the
/// lease is lost.
template <connection Conn>
class multi_lock : public front::basic_lock {
public:
    /// As for a redis_lock. Up to 10,000 keys, in any order; repeated ones count once.
    multi_lock(Conn& conn, const std::vector<std::string>& keys, const lock_options& options = {})
        : basic_lock{conn, {.keys = std::vector<std::string_view>(keys.begin(), keys.end())}, options} {}
    /// `{{"a", "b"}}` is not two keys.
    multi_lock(Conn&, detail::list_in_double_braces, const lock_options& = {}) = delete;
};

/// Gives a readable compile error if, for example, a URL is passed instead of a connection.
template <front::not_a_connection Other>
multi_lock(Other&&, const std::vector<std::string>&, const lock_options& = {})
    -> multi_lock<const front::no_connection>;

} // namespace distlock::inline v0_2
