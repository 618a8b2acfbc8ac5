// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/endpoint.hpp"
#include "distlock/engine/blueprint.hpp"
#include "distlock/transport/hiredis_options.hpp"

#include <string>
#include <string_view>
#include <vector>

/// What connections are made of. No I/O. All throw errc::invalid_argument for URLs and options that cannot work.
namespace distlock::inline v0_2::transport {

/// For a URL of any kind: one server, sentinels or a cluster.
engine::blueprint plan_for(std::string_view any_url, hiredis_options options);
engine::blueprint plan_for(endpoint server, hiredis_options options);
/// Each of `urls` names one server.
/// @{
engine::blueprint plan_for_sentinels(const std::vector<std::string>& urls, std::string master,
                                     sentinel_options options);
engine::blueprint plan_for_cluster(const std::vector<std::string>& urls, hiredis_options options);
/// @}

} // namespace distlock::inline v0_2::transport
