// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/number.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/exclusive.hpp"
#include "distlock/protocol/hand_over_script.hpp"
#include "distlock/protocol/line_script.hpp"
#include "distlock/protocol/redlock.hpp"

#include <cstddef>
#include <optional>
#include <span>
#include <string_view>

namespace distlock::protocol {

/// Returns the script whose whole text this release brings along; nullptr if it is none of ours.
inline const script* script_of_release(std::span<const std::string_view> argv) noexcept {
    for (const auto* const each : {&hand_over_script, &line_script, &exclusive::release_script, &exclusive::keep_script,
                                   &redlock::give_back_script}) {
        if (argv.size() > 1 && argv[0] == "EVAL" && argv[1] == each->text) {
            return each;
        }
    }
    return nullptr;
}

/// Returns the token that this command releases. Empty for any other command, and for a release without its script's text.
inline std::string_view released_token(std::span<const std::string_view> argv) noexcept {
    const auto* const which = script_of_release(argv);
    const auto keys = which != nullptr && argv.size() > 2 ? detail::number_in<std::size_t>(argv[2]) : std::nullopt;
    if (!keys || *keys >= argv.size() - 3) {
        return {};
    }
    const auto arguments = argv.subspan(3 + *keys);
    if (which != &line_script) {
        return arguments[0];
    }
    return arguments.size() > 1 && arguments[0] == "release" ? arguments[1] : std::string_view{};
}

} // namespace distlock::protocol
