// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/number.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/exclusive.hpp"
#include "distlock/protocol/line_script.hpp"
#include "distlock/protocol/redlock.hpp"

#include <cstddef>
#include <span>
#include <string_view>

namespace distlock::protocol {

/// True if the command acquires a lock: SET NX, the script of a fenced lock or of a redlock, or a question in the waiting line ("ask").
inline bool takes_a_lock(std::span<const std::string_view> argv) noexcept {
    if (argv.size() < 4) {
        return false;
    }
    const auto runs = [&](const script& which) { return argv[1] == which.sha1 || argv[1] == which.text; };
    if (runs(line_script)) {
        const auto keys = detail::number_in<std::size_t>(argv[2]);
        return keys && *keys < argv.size() - 3 && argv[3 + *keys] == "ask";
    }
    return (argv[0] == "SET" && argv[3] == "NX") || runs(exclusive::acquire_fenced_script) ||
           runs(redlock::acquire_in_turn_script);
}

/// True if a waiter in the line waits for its call with this command: see queued::wait().
inline bool waits_for_a_call(std::span<const std::string_view> argv) noexcept {
    return argv.size() == 3 && argv[0] == "BLPOP" && argv[1].find(":distlock.") != std::string_view::npos;
}

} // namespace distlock::protocol
