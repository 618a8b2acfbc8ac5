// SPDX-License-Identifier: MIT
#pragma once

#include <charconv>
#include <optional>
#include <string_view>
#include <system_error>

namespace distlock::detail {

/// Returns `text` as a number of this type, or nullopt if any part of it is not.
template <class Number>
std::optional<Number> number_in(std::string_view text) noexcept {
    Number number{};
    const auto* const end = text.data() + text.size();
    const auto read = std::from_chars(text.data(), end, number);
    return read.ec == std::errc{} && read.ptr == end ? std::optional{number} : std::nullopt;
}

} // namespace distlock::detail
