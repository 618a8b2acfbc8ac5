// SPDX-License-Identifier: MIT
#pragma once

#include "options.hpp"

#include <distlock/endpoint.hpp>

#include <iostream>
#include <string>

namespace with_lock {

/// Writes a message about the lock to stderr.
inline void complain(const options& about, const std::string& what) {
    const auto server = distlock::parse_url(about.url).address();
    std::cerr << "with_lock: lock \"" + about.key + "\" at " + server + ": " + what + '\n'; // in one piece
}

} // namespace with_lock
