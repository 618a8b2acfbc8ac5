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

/// Writes an error to stderr. The library's advice about clusters and sentinels is for programmers, so it is replaced.
inline void complain(const std::exception& trouble) {
    std::string message = trouble.what();
    const auto replace = [&message](std::string_view advice, std::string_view ours) {
        if (const auto at = message.rfind(advice); at != std::string::npos) {
            message.replace(at, advice.size(), ours);
        }
    };
    replace("a cluster needs a cluster_connection, or redis+cluster:// for a distlock::mutex",
            "with_lock does not support a cluster");
    replace("That needs a sentinel_connection, or redis+sentinel:// for a distlock::mutex",
            "with_lock needs the master itself");
    std::cerr << "with_lock: " + message + '\n';
}

} // namespace with_lock
