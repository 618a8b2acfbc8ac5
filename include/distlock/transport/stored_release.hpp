// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/protocol/command.hpp"
#include "distlock/protocol/release_scripts.hpp"

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace distlock::detail {

/// A copy of a release for a cluster. The text of our own scripts is not copied, because thousands of releases may be stored.
class stored_release {
public:
    stored_release(std::span<const std::string_view> argv, std::uint16_t slot)
        : slot_{slot}
        , script_{protocol::script_of_release(argv)} {
        words_.reserve(argv.size());
        for (const auto word : argv) {
            size_ += words_.emplace_back(script_ != nullptr && words_.size() == 1 ? std::string_view{} : word).size();
        }
    }

    /// The result refers to this object.
    std::vector<std::string_view> argv() const {
        std::vector<std::string_view> all{words_.begin(), words_.end()};
        if (script_ != nullptr) {
            all[1] = script_->text;
        }
        return all;
    }
    std::uint16_t slot() const noexcept { return slot_; }
    /// In octets, without the script.
    std::size_t size() const noexcept { return size_; }
    std::size_t size_of_script() const noexcept { return script_ != nullptr ? script_->text.size() : 0; }

private:
    std::uint16_t slot_;
    const protocol::script* script_;
    std::vector<std::string> words_;
    std::size_t size_ = 0;
};

} // namespace distlock::detail
