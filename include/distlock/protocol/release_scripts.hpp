// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/protocol/command.hpp"
#include "distlock/protocol/exclusive.hpp"
#include "distlock/protocol/hand_over_script.hpp"
#include "distlock/protocol/line_script.hpp"
#include "distlock/protocol/redlock.hpp"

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

} // namespace distlock::protocol
