// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/endpoint.hpp"
#include "distlock/engine/blueprint.hpp"
#include "distlock/transport/hiredis_options.hpp"

namespace distlock::transport {

/// What a connection to this server is made of. No I/O. Throws errc::invalid_argument for options that cannot work.
engine::blueprint plan_for(endpoint server, hiredis_options options);

} // namespace distlock::transport
