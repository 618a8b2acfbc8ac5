// SPDX-License-Identifier: MIT
#pragma once

#include "options.hpp"

#include <distlock/endpoint.hpp>

#include <exception>
#include <iostream>
#include <string>
#include <string_view>

namespace with_lock {

/// Writes a message about the lock to stderr.
inline void complain(const options& about, const std::string& what) {
    const auto server = distlock::parse_url(about.url).address();
    std::cerr << "with_lock: lock \"" + about.key + "\" at " + server + ": " + what + '\n'; // in one piece
}

/// Writes an error to stderr. The library's advice about clusters is for programmers, so it is replaced.
inline void complain(const std::exception& trouble) {
    constexpr std::string_view advice =
        "a cluster needs a cluster_connection, or redis+cluster:// for a distlock::mutex";
    std::string message = trouble.what();
    if (const auto at = message.rfind(advice); at != std::string::npos) {
        message.replace(at, advice.size(), "with_lock does not support a cluster");
    }
    std::cerr << "with_lock: " + message + '\n';
}

} // namespace with_lock
