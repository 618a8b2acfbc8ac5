// SPDX-License-Identifier: MIT
#pragma once

#include <array>
#include <charconv>
#include <cstddef>
#include <span>
#include <string>
#include <string_view>

namespace distlock::inline v0_2::transport {

/// Appends the line that stands before a command ('*') or a word ('$').
inline void append_header(std::string& out, char mark, std::size_t count) {
    std::array<char, 24> line{mark};
    auto* end = std::to_chars(line.data() + 1, line.data() + line.size() - 2, count).ptr;
    *end++ = '\r';
    *end++ = '\n';
    out.append(line.data(), static_cast<std::size_t>(end - line.data()));
}

/// Appends a command in RESP, whose words are those of `head` and then those of `rest`. They may contain any octet.
/// Precondition: there is a word, because a server does not answer an empty command.
inline void append_command(std::string& out, std::span<const std::string_view> head,
                           std::span<const std::string_view> rest = {}) {
    append_header(out, '*', head.size() + rest.size());
    for (const auto part : {head, rest}) {
        for (const auto word : part) {
            append_header(out, '$', word.size());
            out.append(word).append("\r\n");
        }
    }
}

} // namespace distlock::inline v0_2::transport
