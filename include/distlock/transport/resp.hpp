// SPDX-License-Identifier: MIT
#pragma once

#include <algorithm>
#include <charconv>
#include <cstddef>
#include <span>
#include <string>
#include <string_view>

namespace distlock::inline v0_2::transport {

/// Appends a command in RESP, whose words are those of `head` and then those of `rest`. They may contain any octet.
/// Precondition: there is a word, because a server does not answer an empty command.
inline void append_command(std::string& out, std::span<const std::string_view> head,
                           std::span<const std::string_view> rest = {}) {
    constexpr std::size_t framing = 25; // a mark, 20 digits and two line ends
    const std::size_t begin = out.size();
    std::size_t most = begin + framing;
    for (const auto part : {head, rest}) {
        for (const auto word : part) {
            most += framing + word.size();
        }
    }
    out.resize_and_overwrite(most, [&](char* text, std::size_t) {
        char* at = text + begin;
        const auto end_line = [&at] {
            *at++ = '\r';
            *at++ = '\n';
        };
        const auto announce = [&](char mark, std::size_t count) {
            *at++ = mark;
            at = std::to_chars(at, text + most, count).ptr;
            end_line();
        };
        announce('*', head.size() + rest.size());
        for (const auto part : {head, rest}) {
            for (const auto word : part) {
                announce('$', word.size());
                at = std::copy(word.begin(), word.end(), at);
                end_line();
            }
        }
        return static_cast<std::size_t>(at - text);
    });
}

} // namespace distlock::inline v0_2::transport
