// SPDX-License-Identifier: MIT
#pragma once

#include "support/scripted_connection.hpp"

#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace distlock::test {

/// A connection that also takes over releases nobody waits for, and sends them later.
struct trusted_pipeline : scripted_pipeline {
    void entrust(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        entrusted.emplace_back(argv.back());
        if (sends_at_once) {
            send(argv, deadline, ec);
        } else {
            ec = errc::unreachable;
        }
    }

    bool sends_at_once = false;
    std::vector<std::string> entrusted; ///< the last word of each command
};

} // namespace distlock::test
