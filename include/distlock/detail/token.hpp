// SPDX-License-Identifier: MIT
#pragma once

#include <chrono>
#include <cstddef>
#include <span>
#include <string>
#include <string_view>

/// A token is what the lock's key holds: `<128 random bits in hex>|<owner>@<Unix time in seconds>`. The time also tells
/// the scripts that this holder will call the next waiter. Tokens of version 0.1 lack it, and the bar if they have no owner.
namespace distlock::detail {

inline constexpr std::size_t token_digits = 32;

inline void append_hex(std::string& out, std::span<const std::byte> octets) {
    constexpr std::string_view digits = "0123456789abcdef";
    for (const std::byte each : octets) {
        out += digits[std::to_integer<std::size_t>(each >> 4)];
        out += digits[std::to_integer<std::size_t>(each & std::byte{0xf})];
    }
}

inline std::string make_token(std::span<const std::byte, token_digits / 2> random, std::string_view owner,
                              std::chrono::system_clock::time_point now) {
    std::string token;
    token.reserve(token_digits + owner.size() + 12);
    append_hex(token, random);
    token.append("|").append(owner).append("@");
    return token += std::to_string(now.time_since_epoch() / std::chrono::seconds{1});
}

/// The secret part of a token, which must not appear in any message.
inline std::string_view secret_of(std::string_view token) noexcept { return token.substr(0, token_digits); }

/// The owner's label; empty if there is none, or if another library has written the value.
inline std::string_view owner_of(std::string_view token) noexcept {
    if (token.size() <= token_digits || token.find_first_not_of("0123456789abcdef") != token_digits ||
        token[token_digits] != '|') {
        return {};
    }
    token.remove_prefix(token_digits + 1);
    const auto at = token.find_last_not_of("0123456789");
    return at != token.npos && token[at] == '@' && token.size() - at > 10 ? token.substr(0, at) : token;
}

} // namespace distlock::detail
