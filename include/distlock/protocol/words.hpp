// SPDX-License-Identifier: MIT
#pragma once

#include <array>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <span>
#include <string_view>

namespace distlock::inline v0_2::protocol {

/// The words of one of our commands, put together without an allocation. Texts are not copied.
class words {
public:
    words() = default;
    words(const words&) = delete; // it holds views of itself
    words& operator=(const words&) = delete;
    ~words() = default;

    /// A script's first words: the number of keys, and the keys. Empty names are left out.
    words& keys(std::initializer_list<std::string_view> names) {
        const std::size_t count_at = size_++;
        for (const auto each : names) {
            if (!each.empty()) {
                add(each);
            }
        }
        all_.at(count_at) = std::string_view{"0123456789"}.substr(size_ - count_at - 1, 1);
        return *this;
    }

    words& add(std::string_view text) {
        all_.at(size_++) = text;
        return *this;
    }
    words& add(std::int64_t number) {
        const char* const begin = free_;
        write(number);
        return add({begin, free_});
    }
    words& add(std::chrono::milliseconds time) { return add(time.count()); }
    /// One word of two numbers, with a dot between them.
    words& add(std::int64_t first, std::int64_t second) {
        const char* const begin = free_;
        write(first);
        *free_++ = '.';
        write(second);
        return add({begin, free_});
    }

    std::span<const std::string_view> all() const noexcept { return {all_.data(), size_}; }

private:
    void write(std::int64_t number) { free_ = std::to_chars(free_, digits_.data() + digits_.size(), number).ptr; }

    std::array<std::string_view, 16> all_;
    std::size_t size_ = 0;
    std::array<char, 160> digits_;
    char* free_ = digits_.data();
};

} // namespace distlock::inline v0_2::protocol
