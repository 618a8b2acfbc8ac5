// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/definition.hpp"
#include "distlock/engine/client.hpp"
#include "distlock/front/connection_base.hpp"

#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock::inline v0_2::front {

/// A script's first key follows its text and the number of keys.
inline std::string_view key_of(std::span<const std::string_view> argv) noexcept {
    const auto name = argv[0].substr(0, 4);
    const bool is_script = name == "EVAL" || name == "eval" || name == "FCAL" || name == "fcal";
    const std::size_t at = is_script ? 3 : 1;
    return argv.size() > at && (!is_script || argv[2] != "0") ? argv[at] : std::string_view{};
}

DISTLOCK_DEFINITION reply connection_base::execute(std::span<const std::string_view> argv, time_point deadline,
                                                   std::error_code& ec) {
    auto& client = home()->here();
    auto held = client.events.enter();
    auto got = argv.empty() ? std::unexpected{engine::failure{errc::invalid_argument, "the command is empty"}}
                            : client.call(held, *client.links.front(),
                                          {.key = key_of(argv), .words = argv, .deadline = deadline});
    if (!got) {
        ec = got.error().code;
        last_error_.get() = std::move(got.error().reason);
        return {};
    }
    ec.clear();
    return std::move(*got);
}

DISTLOCK_DEFINITION std::string connection_base::last_error() const {
    const auto held = home()->here().events.enter();
    return last_error_.get();
}

} // namespace distlock::inline v0_2::front
