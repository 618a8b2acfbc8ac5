// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/reply.hpp"

#include <cstdint>
#include <functional>
#include <limits>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <variant>

namespace distlock::simulation {

using arguments = std::span<const std::string_view>;

/// The commands of Redis that the locks use, and EVAL with real Lua. It has no clock, no clients and no randomness.
/// differential.test.cpp compares it with a real server.
class database {
public:
    using sorted_set = std::map<std::string, double, std::less<>>;
    using hash = std::map<std::string, std::string, std::less<>>;

    static constexpr std::int64_t for_ever = std::numeric_limits<std::int64_t>::max();

    struct entry {
        std::variant<std::string, sorted_set, hash> value;
        std::int64_t expires = for_ever; ///< the last millisecond in which it exists
    };

    reply execute(arguments argv);

    std::int64_t now_ms() const noexcept { return now_us / 1000; }

    /// Null if the key is missing or has expired.
    const entry* find(std::string_view key) const {
        const auto found = keys.find(key);
        return found == keys.end() || found->second.expires < now_ms() ? nullptr : &found->second;
    }
    /// Also null if it has another type.
    template <class T>
    const T* find_as(std::string_view key) const {
        const entry* const found = find(key);
        return found == nullptr ? nullptr : std::get_if<T>(&found->value);
    }

    std::map<std::string, entry, std::less<>> keys;
    std::int64_t now_us = 0;
    bool is_replica = false;
    std::function<std::int64_t(std::string_view channel)> count_subscribers;
    std::function<std::int64_t(std::string_view channel, std::string_view message)> publish;
};

/// A number as Redis writes a score, or an argument that a script passes.
std::string number_text(double number);

/// EVAL by the rules of Redis 7.0. A script may also call planted(name), as in planted.hpp.
reply evaluate(database& data, std::string_view script, arguments keys, arguments rest);

} // namespace distlock::simulation
