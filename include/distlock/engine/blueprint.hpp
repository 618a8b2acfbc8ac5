// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"

#include <functional>
#include <memory>
#include <string>
#include <vector>

namespace distlock::inline v0_2::engine {

class loop;
class home;

/// Makes a link, without I/O. It is called once in each process that uses the connection.
using link_maker = std::function<std::unique_ptr<link>(loop&, link::listener&)>;

/// What a connection object is made of. It never changes, so a forked child can read it.
struct blueprint {
    std::vector<link_maker> links; ///< several for a quorum
    std::string address;           ///< for messages
    bool has_thread = true;
    bool can_wait_for_replicas = false;
    bool is_quorum = false;
    milliseconds patience{0}; ///< see quorum_options
};

/// These are defined in client.hpp.
/// @{
std::shared_ptr<const home> make_home(blueprint plan);
const blueprint& plan_of(const home& which) noexcept;
bool wait_for_releases(const home& which, milliseconds timeout);
/// @}

} // namespace distlock::inline v0_2::engine
