// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/connection.hpp"
#include "distlock/engine/blueprint.hpp"
#include "distlock/transport/blocking_transport.hpp"

#include <concepts>
#include <memory>
#include <span>
#include <string_view>
#include <system_error>
#include <type_traits>

namespace distlock::inline v0_2::front {

/// One of the library's connections, as opposed to a user's transport.
template <class Conn>
concept has_home = requires(const Conn& conn) {
    { conn.home() } -> std::convertible_to<std::shared_ptr<const engine::home>>;
};

/// A user's transport gets a loop without a thread, so that it is only used inside the caller's calls.
template <connection Conn>
std::shared_ptr<const engine::home> home_of(Conn& conn) {
    if constexpr (has_home<Conn>) {
        return conn.home();
    } else {
        return engine::make_home(transport::blueprint_over(conn, false));
    }
}

/// The connection type that is deduced if the first argument is, for example, a URL. It gives one readable error instead
/// of many. It is used as const, so that a reference to it binds to whatever was passed.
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
    std::shared_ptr<const engine::home> home() const;
};

/// For deduction guides: an argument that a `Conn&` cannot refer to.
template <class T>
concept not_a_connection = !(std::is_lvalue_reference_v<T> && connection<std::remove_reference_t<T>>);

} // namespace distlock::inline v0_2::front
