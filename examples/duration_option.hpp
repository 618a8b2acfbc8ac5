// SPDX-License-Identifier: MIT
#pragma once

#include <CLI/CLI.hpp>

#include <array>
#include <charconv>
#include <chrono>
#include <cmath>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

/// Command-line options that take a duration: 500ms, 10s, 2min, 1h. A bare number is seconds, as for flock(1).
namespace duration_option {

using std::chrono::milliseconds;

/// From the largest unit to the smallest.
inline constexpr std::array<std::pair<std::string_view, std::int64_t>, 4> units{
    {{"h", 3'600'000}, {"min", 60'000}, {"s", 1000}, {"ms", 1}}};

/// Reads a duration, rounded to milliseconds, and returns nothing if the text is not one.
inline std::optional<milliseconds> read(std::string_view text) {
    constexpr double longest = 1e15; // a double holds every millisecond up to here
    double number = 0;
    const auto [rest, error] =
        std::from_chars(text.data(), text.data() + text.size(), number, std::chars_format::fixed);
    const auto name = text.substr(static_cast<std::size_t>(rest - text.data()));
    for (const auto& [unit, length] : units) {
        const double time = number * static_cast<double>(length);
        if (error == std::errc{} && (name.empty() ? "s" : name) == unit && time >= 0 && time <= longest) {
            return milliseconds{std::llround(time)};
        }
    }
    return std::nullopt;
}

/// Writes a duration so that read() can read it.
inline std::string write(milliseconds time) {
    for (const auto& [unit, length] : units) {
        if (time.count() != 0 && time.count() % length == 0) {
            return std::to_string(time.count() / length) + std::string{unit};
        }
    }
    return "0";
}

/// Adds an option for a duration. `target` can be anything to which a milliseconds can be assigned.
template <class Target>
CLI::Option* add(CLI::App& app, const std::string& flag, Target& target, milliseconds least, milliseconds most,
                 const std::string& help) {
    const auto store = [=, &target](const std::string& text) {
        const auto time = read(text);
        if (!time || *time < least || *time > most) {
            throw CLI::ValidationError{flag, '\'' + text + "' is no duration from " + write(least) + " to " +
                                                 write(most) + ", such as 1500ms, 10s or 2min"};
        }
        target = *time;
    };
    return app.add_option_function<std::string>(flag, store, help)->type_name("DURATION");
}

} // namespace duration_option
