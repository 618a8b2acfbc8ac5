// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/message.hpp"
#include "distlock/error.hpp"

#include <exception>
#include <expected>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

/// Each operation is written once, and returns a `result`. Its two public forms throw, or set an error code.
namespace distlock::inline v0_2::front {

struct error {
    std::error_code code;
    std::string text;            ///< names the key, the server and the reason
    std::exception_ptr thrown{}; ///< by the user's transport

    /// False for what the program has brought about itself, and for a loss, of which an observer hears anyway.
    bool is_news() const noexcept { return code != errc::cancelled && code != errc::not_held; }
};

template <class T>
using result = std::expected<T, error>;

inline std::unexpected<error> fail(std::error_code code, std::string_view key, std::string_view address,
                                   std::string_view reason) {
    std::string text = detail::in_quotes(key);
    text.append(address.empty() ? "" : " at ").append(address).append(": ").append(reason);
    return std::unexpected{error{code, std::move(text)}};
}

[[noreturn]] inline void raise(std::string_view operation, const error& why) {
    if (why.thrown) {
        std::rethrow_exception(why.thrown);
    }
    throw std::system_error{why.code, std::string{operation}.append(" ").append(why.text)};
}

template <class T>
T or_throw(std::string_view operation, result<T> got) {
    if (!got) {
        raise(operation, got.error());
    }
    return std::move(*got);
}

template <class T>
T or_set(std::error_code& ec, result<T> got, T otherwise = {}) {
    if (!got && got.error().thrown) {
        std::rethrow_exception(got.error().thrown);
    }
    ec = got ? std::error_code{} : got.error().code;
    return got ? std::move(*got) : std::move(otherwise);
}

/// The same for a call that has no object to keep the text.
template <class T>
T or_set(std::error_code& ec, std::string* why, result<T> got) {
    if (!got && why != nullptr) {
        *why = got.error().text;
    }
    return or_set(ec, std::move(got));
}

} // namespace distlock::inline v0_2::front
