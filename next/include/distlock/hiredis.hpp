// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/connection.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/endpoint.hpp"
#include "distlock/engine/client.hpp"
#include "distlock/error.hpp"
#include "distlock/front/connection_base.hpp"
#include "distlock/transport/hiredis_options.hpp" // IWYU pragma: export
#include "distlock/transport/hiredis_reader.hpp"
#include "distlock/transport/server_link.hpp"
#include "distlock/transport/timeout.hpp"

#include <memory>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock {

/// A connection to one server, made once and used by all threads at any time:
///
///     distlock::hiredis_connection redis{"redis://127.0.0.1:6379"};
///     distlock::redis_lock lock{redis, "orders:42"}; // in any thread
///
/// It connects at the first command, and again after a problem. From then on it has a thread, which renews leases and
/// repeats releases. It only talks to a master that has loaded its data, and tries each address of a host name.
///
/// A forked child gets sockets of its own. Locks may outlive the object: its sockets are closed with the last of them.
class hiredis_connection : public front::connection_base {
public:
    /// Takes `redis://user:password@host:port/db`, `host:port`, `rediss://` or `unix:///path?db=n` (endpoint.hpp). No
    /// I/O. Throws errc::invalid_argument for a malformed URL, for options that cannot work, and in a program that
    /// mixes hiredis 0.14 and 1.x.
    explicit hiredis_connection(std::string_view url, hiredis_options options = {})
        : hiredis_connection{parse_url(url), std::move(options)} {}
    /// It leads to one server.
    explicit hiredis_connection(detail::mistaken_url, hiredis_options = {}) = delete;

    /// The same for a server that is not named by a URL.
    explicit hiredis_connection(endpoint server, hiredis_options options = {})
        : connection_base{plan_for(std::move(server), std::move(options))} {}

    /// One more connection to the same server, with the same options, and with sockets and a thread of its own.
    hiredis_connection another() const { return hiredis_connection{home()->plan}; }

protected:
    /// For another() and pool.
    explicit hiredis_connection(engine::blueprint plan)
        : connection_base{std::move(plan)} {}

private:
    static engine::blueprint plan_for(endpoint server, hiredis_options options) {
        server.user = options.user.empty() ? server.user : options.user;
        server.password = options.password.empty() ? server.password : options.password;
        server.database = options.database.value_or(server.database);
        transport::check_timeout(options.connect_timeout);
        transport::check_timeout(options.command_timeout);
        const char* const refusal =
            server.tls && !options.tls
                ? "rediss:// needs the option tls, for instance distlock::openssl{} from <distlock/openssl.hpp>"
            : options.tls && !server.path.empty() ? "there is no TLS over Unix sockets"
            : server.database < 0                 ? "the database is negative"
            : options.connections == 0            ? "no connections are allowed"
            : options.largest_reply == 0          ? "largest_reply is 0, so no reply would fit"
                                                  : nullptr;
        if (refusal != nullptr) {
            throw std::system_error{errc::invalid_argument, refusal};
        }
        const transport::hiredis_reader checks_the_version;
        auto make = [server, options = std::move(options)](engine::loop& events, engine::link::listener& above) {
            return std::make_unique<transport::server_link>(events, above, server, options);
        };
        return {.links = {std::move(make)}, .address = server.address(), .can_wait_for_replicas = true};
    }
};

static_assert(connection<hiredis_connection>);

} // namespace distlock
