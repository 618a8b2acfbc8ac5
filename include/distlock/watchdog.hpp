// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/connection.hpp"
#include "distlock/engine/client.hpp"
#include "distlock/front/home_of.hpp"
#include "distlock/renewer.hpp"
#include "distlock/transport/blocking_link.hpp"

#include <concepts>
#include <memory>
#include <utility>

namespace distlock::inline v0_2 {

/// Renews leases that would not be renewed otherwise: those with a `ttl`, and those over a hiredis_ref or a transport of
/// your own.
///
///     distlock::watchdog watchdog{redis};
///     distlock::redis_lock lock{redis, "orders:42", {.ttl = 5s, .watchdog = &watchdog}};
///
/// Over our connections it is the same as their watchdog(). Over any other transport it starts a thread, and the locks
/// that name it send all their commands there. So it needs a connection of its own, to the same server and database.
template <connection Conn>
class watchdog final : public renewer {
public:
    /// A transport of your own has to outlive this object and its locks.
    explicit watchdog(Conn& conn)
        : renewer{with_thread(conn, conn), is_borrowed(conn) ? std::addressof(conn) : nullptr} {}

    /// Makes a connection of its own from these arguments.
    template <class... Arguments>
        requires std::constructible_from<Conn, Arguments...>
    explicit watchdog(Arguments&&... arguments)
        : renewer{with_own(std::make_shared<Conn>(std::forward<Arguments>(arguments)...))} {}

private:
    /// A hiredis_ref, whose context the program goes on using.
    static bool is_borrowed([[maybe_unused]] const Conn& conn) {
        if constexpr (front::has_home<Conn>) {
            return !conn.home()->plan.has_thread;
        }
        return false;
    }

    template <class Kept>
    static std::shared_ptr<const engine::home> with_thread([[maybe_unused]] const Conn& conn, Kept& kept) {
        if constexpr (front::has_home<Conn>) {
            if (!is_borrowed(conn)) {
                return conn.home();
            }
        }
        return engine::make_home(transport::blueprint_over(kept, true));
    }
    static std::shared_ptr<const engine::home> with_own(const std::shared_ptr<Conn>& conn) {
        return with_thread(*conn, conn);
    }
};

/// Gives a readable compile error if, for example, a URL is passed instead of a connection.
template <front::not_a_connection Other>
watchdog(Other&&) -> watchdog<const front::no_connection>;

} // namespace distlock::inline v0_2
