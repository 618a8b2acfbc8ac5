// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/reply.hpp"

#include <span>
#include <string_view>
#include <system_error>
#include <type_traits>

namespace distlock::detail {

/// The connection type that is deduced for a lock whose first argument is not a connection but a URL, for example. It gives one readable
/// error instead of many. Locks use it as const, so that a reference to it binds to whatever was passed.
struct no_connection {
    template <class Other>
    no_connection(const Other&) {
        static_assert(
            std::is_void_v<Other>,
            "pass a connection that is not const and lives longer, for example a distlock::hiredis_connection "
            "made from the URL, a distlock::hiredis_ref over the redisContext, or a "
            "distlock::redis_plus_plus over the sw::redis::Redis. An asio_pool takes an asio_lock, and has its own "
            "watchdog()");
    }
    reply execute(std::span<const std::string_view>, lease_clock::time_point, std::error_code&) const;
};

/// For deduction guides: an argument that a `Conn&` cannot refer to.
template <class T>
concept not_a_connection = !(std::is_lvalue_reference_v<T> && connection<std::remove_reference_t<T>>);

} // namespace distlock::detail
