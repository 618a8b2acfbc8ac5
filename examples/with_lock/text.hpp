// SPDX-License-Identifier: MIT
#pragma once

#include <charconv>
#include <chrono>
#include <cstddef>
#include <format>
#include <string>
#include <string_view>

/// Keys, labels and times as they are printed.
namespace with_lock {

/// Other programs choose their keys and labels: nothing in one may reach the terminal as a command. The debug format
/// writes control and format characters as \u{1b}, and invalid UTF-8 as \x{ff}. It leaves ordinary text alone.
inline std::string escaped(std::string_view text) {
    const auto quoted = std::format("{:?}", text);
    return quoted.substr(1, quoted.size() - 2);
}

/// The same as a string of JSON, whose escapes only differ where these have braces. Invalid UTF-8 becomes U+FFFD.
inline std::string json_string(std::string_view text) {
    auto out = std::format("{:?}", text);
    for (auto at = out.find('\\'); at != out.npos; at = out.find('\\', at + 2)) {
        if ((out[at + 1] == 'u' || out[at + 1] == 'x') && out[at + 2] == '{') {
            const auto end = out.find('}', at);
            unsigned code = 0xfffd;
            if (out[at + 1] == 'u') {
                std::from_chars(&out[at + 3], &out[end], code, 16);
            }
            out.replace(at, end + 1 - at,
                        code <= 0xffff
                            ? std::format("\\u{:04x}", code)
                            : std::format("\\u{:x}\\u{:x}", 0xd7c0 + (code >> 10U), 0xdc00 + (code & 0x3ffU)));
        }
    }
    return out;
}

/// How many columns of a terminal a text takes. std::format knows that, and tells it by how much it pads.
inline std::size_t width_of(std::string_view text) {
    return text.empty() ? 0 : 2 * text.size() - std::formatted_size("{:{}}", text, text.size());
}

/// 29s, 17min, 2h or 3d. A time below zero comes from a clock that is ahead of ours.
inline std::string roughly(std::chrono::milliseconds time) {
    using namespace std::chrono_literals;
    return time < 0s     ? "0s"
           : time < 2min ? std::format("{}s", time / 1s)
           : time < 2h   ? std::format("{}min", time / 1min)
           : time < 48h  ? std::format("{}h", time / 1h)
                         : std::format("{}d", time / 24h);
}

} // namespace with_lock
