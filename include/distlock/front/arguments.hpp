// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/lock_options.hpp"
#include "distlock/retry.hpp"

#include <chrono>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <iterator>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

namespace distlock::inline v0_2::front {

/// A key as a constructor takes it: anything that converts to a std::string. It is not copied before it has been checked.
class key_argument {
public:
    template <class Text>
        requires std::convertible_to<const Text&, std::string> || std::convertible_to<const Text&, std::string_view>
    key_argument(const Text& text) {
        if constexpr (std::is_pointer_v<Text>) {
            view_ = text != nullptr ? text : "";
        } else if constexpr (std::convertible_to<const Text&, std::string_view>) {
            view_ = text;
        } else {
            own_ = static_cast<std::string>(text);
        }
    }
    key_argument(const char* octets, std::size_t size)
        : view_{octets, size} {}

    template <std::input_iterator Iterator>
    key_argument(Iterator first, Iterator last)
        : own_{first, last} {}

    std::string_view text() const noexcept { return own_.empty() ? view_ : own_; }

private:
    std::string_view view_;
    std::string own_;
};

using polling = std::function<retry::pause(const retry::attempt&)>;

/// What tells one kind of lock from another.
struct recipe {
    std::span<const std::string_view> keys;
    std::int64_t permits = 1;
    bool has_readers = false;
    bool is_redlock = false;
    polling retry{}; ///< empty: it waits in line
    bool is_retry_valid = true;

    template <class Retry>
    recipe&& with(Retry policy) && {
        is_retry_valid = retry::is_valid(policy);
        if constexpr (!std::same_as<Retry, retry::backoff>) {
            retry = [kept = std::make_shared<Retry>(std::move(policy))](const retry::attempt& now) -> retry::pause {
                return (*kept)(now);
            };
        }
        return std::move(*this);
    }
};

} // namespace distlock::inline v0_2::front
