// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"

#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::transport {

/// A command that cannot be sent yet, with a copy of its words.
class stored_command {
public:
    stored_command(const engine::command& from, engine::answer_handler handler)
        : what{from}
        , then{std::move(handler)}
        , octets_{from.key.begin(), from.key.end()} {
        for (const auto word : from.words) {
            octets_.insert(octets_.end(), word.begin(), word.end());
        }
        what.key = {octets_.data(), from.key.size()};
        const char* next = octets_.data() + from.key.size();
        words_.reserve(from.words.size());
        for (const auto word : from.words) {
            words_.emplace_back(std::exchange(next, next + word.size()), word.size());
        }
        what.words = words_;
    }
    stored_command(stored_command&&) noexcept = default; // a vector's elements stay where they are
    stored_command& operator=(stored_command&&) noexcept = default;
    ~stored_command() = default;

    engine::command what;
    engine::answer_handler then;

private:
    std::vector<char> octets_;
    std::vector<std::string_view> words_;
};

} // namespace distlock::inline v0_2::transport
