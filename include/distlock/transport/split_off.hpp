// SPDX-License-Identifier: MIT
#pragma once

#include <string_view>

namespace distlock::inline v0_2::transport {

/// Returns the text up to the first `separator`, and removes both from `rest`.
constexpr std::string_view split_off(std::string_view& rest, char separator) noexcept {
    const auto first = rest.substr(0, rest.find(separator));
    rest.remove_prefix(first.size() < rest.size() ? first.size() + 1 : first.size());
    return first;
}

} // namespace distlock::inline v0_2::transport
