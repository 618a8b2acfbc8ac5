// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/number.hpp"

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include <unistd.h>

/// A token is what the lock's key holds: `<128 random bits in hex>|<owner>@<Unix time in seconds>`. The time also tells
/// the scripts that this holder will call the next waiter. Tokens of version 0.1 lack it, and the bar if they have no owner.
namespace distlock::inline v0_2::detail {

inline constexpr std::size_t token_digits = 32;

inline void append_hex(std::string& out, std::span<const std::byte> octets) {
    constexpr std::string_view digits = "0123456789abcdef";
    out.resize(out.size() + 2 * octets.size());
    auto at = out.end() - 2 * std::ssize(octets);
    for (const std::byte each : octets) {
        *at++ = digits[std::to_integer<std::size_t>(each >> 4)];
        *at++ = digits[std::to_integer<std::size_t>(each & std::byte{0xf})];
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

/// What a token tells of its holder; nothing if another library has written it.
struct token_label {
    std::string_view owner{};
    std::optional<std::chrono::sys_seconds> since{};
};

inline token_label label_of(std::string_view token) noexcept {
    if (token.find_first_not_of("0123456789abcdef") != token_digits || token[token_digits] != '|') {
        return {};
    }
    token.remove_prefix(token_digits + 1);
    const auto at = token.rfind('@');
    const auto seconds =
        at != token.npos && token.size() - at == 11 ? number_in<std::uint64_t>(token.substr(at + 1)) : std::nullopt;
    return seconds ? token_label{token.substr(0, at), std::chrono::sys_seconds{std::chrono::seconds{*seconds}}}
                   : token_label{token};
}

/// `host:pid`.
inline std::string name_of_this_process() {
    std::array<char, 65> host{};
    ::gethostname(host.data(), host.size() - 1);
    return std::string{host.data()}.append(":").append(std::to_string(::getpid()));
}

} // namespace distlock::inline v0_2::detail
