// SPDX-License-Identifier: MIT
#pragma once

#include <charconv>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>
#include <system_error>

namespace distlock::inline v0_2::protocol {

/// What a script publishes to a waiter: "fence seat.stamp token". Seat and stamp are the waiter's own words.
struct call {
    std::int64_t fence = 0; ///< negative: ask
    std::size_t seat = 0;
    std::int64_t stamp = 0;
    std::string_view token{};
};

/// Anybody may have published the message.
inline std::optional<call> call_in(std::string_view message) {
    const auto read = [&message](auto& number, char separator) {
        const auto [rest, error] = std::from_chars(message.data(), message.data() + message.size(), number);
        message.remove_prefix(static_cast<std::size_t>(rest - message.data()));
        const bool is_whole = error == std::errc{} && message.starts_with(separator);
        message.remove_prefix(is_whole ? 1 : 0);
        return is_whole;
    };
    call made;
    if (!read(made.fence, ' ') || !read(made.seat, '.') || !read(made.stamp, ' ')) {
        return std::nullopt;
    }
    made.token = message;
    return made;
}

} // namespace distlock::inline v0_2::protocol
