// SPDX-License-Identifier: MIT
#pragma once

#include <CLI/CLI.hpp>

#include <array>
#include <charconv>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

/// Command-line options that take a duration with a unit: 500ms, 10s, 2min, 1h.
namespace duration_option {

using std::chrono::milliseconds;

/// From the largest unit to the smallest.
inline constexpr std::array<std::pair<std::string_view, std::int64_t>, 4> units{
    {{"h", 3'600'000}, {"min", 60'000}, {"s", 1000}, {"ms", 1}}};

/// Reads a duration, and returns nothing if the text is not one. A zero needs no unit.
inline std::optional<milliseconds> read(std::string_view text) {
    std::int64_t number = 0;
    const auto [rest, error] = std::from_chars(text.data(), text.data() + text.size(), number);
    const auto name = text.substr(static_cast<std::size_t>(rest - text.data()));
    if (error == std::errc{} && number == 0 && name.empty()) {
        return milliseconds{0};
    }
    for (const auto& [unit, length] : units) {
        if (error == std::errc{} && name == unit && number >= 0 && number <= milliseconds::max().count() / length) {
            return milliseconds{number * length};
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
