// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/connection.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/front/basic_lock_definition.hpp"
#include "distlock/lock_options.hpp"

#include <array>
#include <cstdint>

namespace distlock::inline v0_2 {

/// A number of permits for all machines together. Each object takes one at a time, with a lease of its own.
///
///     distlock::semaphore gpu{redis, "gpu", 4};
///     std::lock_guard guard{gpu}; // waits while 4 others hold one
///
/// It has the members of a redis_lock. Clients may name different numbers: each gets a permit only while fewer than its
/// own number are taken, and with the number 1 it gets an exclusive lock.
template <connection Conn>
class semaphore : public front::basic_lock {
public:
    /// As for a redis_lock. `permits`: 1 to a billion. More than one cannot be `fenced`.
    semaphore(Conn& conn, const front::key_argument& key, std::int64_t permits, const lock_options& options = {})
        : basic_lock{conn, {.keys = std::array{key.text()}, .permits = permits}, options} {}
    /// Only a multi_lock takes several keys.
    semaphore(Conn&, detail::several_keys, std::int64_t, const lock_options& = {}) = delete;
};

/// Gives a readable compile error if, for example, a URL is passed instead of a connection.
template <front::not_a_connection Other>
semaphore(Other&&, const front::key_argument&, std::int64_t, const lock_options& = {})
    -> semaphore<const front::no_connection>;

} // namespace distlock::inline v0_2
