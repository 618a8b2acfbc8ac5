// SPDX-License-Identifier: MIT
#pragma once

#include <array>
#include <charconv>
#include <cstddef>
#include <span>
#include <string>
#include <string_view>

namespace distlock::detail {

inline constexpr std::string_view end_of_line = "\r\n";

/// Appends the line that stands before a command ('*') or a word ('$').
inline void append_header(std::string& out, char mark, std::size_t count) {
    std::array<char, 24> line{mark};
    auto* end = std::to_chars(line.data() + 1, line.data() + line.size() - 2, count).ptr;
    *end++ = '\r';
    *end++ = '\n';
    out.append(line.data(), static_cast<std::size_t>(end - line.data()));
}

/// Appends one word of a command. Its length stands before it, so it may contain any octet.
inline void append_word(std::string& out, std::string_view word) {
    append_header(out, '$', word.size());
    out += word;
    out += end_of_line;
}

/// Appends a command in RESP.
inline void append_command(std::string& out, std::span<const std::string_view> argv) {
    if (argv.empty()) { // a server does not answer an empty command, so later replies would go to the wrong commands
        out += "*1\r\n$0\r\n\r\n";
        return;
    }
    append_header(out, '*', argv.size());
    for (const auto word : argv) {
        append_word(out, word);
    }
}

} // namespace distlock::detail
