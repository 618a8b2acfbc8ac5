// SPDX-License-Identifier: MIT
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

/// Prepares texts for error messages, and removes secrets from them.
namespace distlock::inline v0_2::detail {

/// Returns `octets` in quotes, for one line of a log. Octets that are not printable become \xNN, and a long text is cut
/// off.
inline std::string in_quotes(std::string_view octets) {
    constexpr std::size_t longest = 128;
    std::string out = "\"";
    for (const char c : octets.substr(0, longest)) {
        const auto code = static_cast<unsigned char>(c);
        if (code < 0x20 || code >= 0x7f || c == '"' || c == '\\') {
            constexpr std::string_view digits = "0123456789abcdef";
            out += {'\\', 'x', digits[code >> 4U], digits[code & 0xfU]};
        } else {
            out += c;
        }
    }
    return out += octets.size() > longest ? "...\"" : "\"";
}

/// Returns a server's error text without the command's arguments that it repeats. A token or a password may be among
/// them, cut off so that redacted() would not find it.
inline std::string_view without_echo(std::string_view server_text) noexcept {
    return server_text.substr(0, server_text.find(", with args beginning with"));
}

/// Returns `text` with "*" in place of every `secret`.
inline std::string redacted(std::string_view text, std::string_view secret) {
    std::string out{text};
    if (!secret.empty()) {
        for (auto at = out.find(secret); at != out.npos; at = out.find(secret, at + 1)) {
            out.replace(at, secret.size(), 1, '*');
        }
    }
    return out;
}

} // namespace distlock::inline v0_2::detail
