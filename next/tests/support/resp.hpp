// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/reply.hpp"

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

/// The Redis protocol for test servers and proxies, written independently of the library's own code.
namespace distlock::test::resp {

using argv = std::vector<std::string>;

struct command {
    argv words;
    std::size_t length = 0; ///< in octets of the input
};

/// Returns the command at the start of `input`, or nullopt while it is incomplete. A line that is not a RESP array is
/// an inline command.
std::optional<command> read_command(std::string_view input);

/// Returns the length of the reply at the start of `input`, including nested ones, or nullopt while it is incomplete.
std::optional<std::size_t> reply_length(std::string_view input);

std::string encode(const argv& words);
std::string encode(const reply& value);

} // namespace distlock::test::resp
