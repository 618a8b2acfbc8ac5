// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/definition.hpp"
#include "distlock/engine/client.hpp"
#include "distlock/error.hpp"
#include "distlock/transport/hiredis_reader.hpp"
#include "distlock/transport/plan.hpp"
#include "distlock/transport/server_link.hpp"
#include "distlock/transport/timeout.hpp"

#include <memory>
#include <system_error>
#include <utility>

namespace distlock::transport {

DISTLOCK_DEFINITION engine::blueprint plan_for(endpoint server, hiredis_options options) {
    server.user = options.user.empty() ? server.user : options.user;
    server.password = options.password.empty() ? server.password : options.password;
    server.database = options.database.value_or(server.database);
    check_timeout(options.connect_timeout);
    check_timeout(options.command_timeout);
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
    const hiredis_reader checks_the_version;
    auto make = [server, options = std::move(options)](engine::loop& events, engine::link::listener& above) {
        return std::make_unique<server_link>(events, above, server, options);
    };
    return {.links = {std::move(make)}, .address = server.address(), .can_wait_for_replicas = true};
}

} // namespace distlock::transport
