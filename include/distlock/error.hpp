// SPDX-License-Identifier: MIT
#pragma once

#include <cstring>
#include <string>
#include <system_error>
#include <type_traits>

namespace distlock { // NOLINT(modernize-concat-nested-namespaces): mutex.hpp is C++11
inline namespace v0_2 {

/// What can go wrong, apart from a lock being busy (which is an answer, not an error).
///
/// The category maps the enumerators that have a counterpart in `std::errc` to it, so
/// `ec == std::errc::invalid_argument` works as well as `ec == distlock::errc::invalid_argument`.
enum class errc { // NOLINT(performance-enum-size): std::error_code holds an int
    /// The server could not be reached, so the last command was not carried out.
    unreachable = 1,
    /// The last command has had no answer, and may have been carried out. What an attempt may have taken is released.
    unknown_outcome,
    /// The server has answered with an error, which the message repeats, or is not fit for locks.
    refused,
    /// The server's reply is not RESP, is too large, or does not fit the command.
    protocol,
    /// A bad key, option or URL. Nothing was sent.
    invalid_argument,
    /// A stop was requested.
    cancelled,
    /// The lease was over before the answer came: the ttl is too short for this connection.
    lease_too_short,
    /// The lock is not held, or its lease is lost.
    not_held,
    /// Fewer replicas than lock_options::replicas have confirmed the grant. It is released.
    not_replicated,
};

/// The category of `errc`; its name is "distlock".
inline const std::error_category& error_category() noexcept {
    class category final : public std::error_category {
    public:
        const char* name() const noexcept override { return "distlock"; }

        std::string message(int value) const override {
            switch (static_cast<errc>(value)) {
            case errc::unreachable:
                return "server unreachable, nothing was sent";
            case errc::unknown_outcome:
                return "the outcome on the server is unknown";
            case errc::refused:
                return "refused by the server";
            case errc::protocol:
                return "unexpected reply from the server";
            case errc::invalid_argument:
                return "invalid argument";
            case errc::cancelled:
                return "cancelled";
            case errc::lease_too_short:
                return "the lease was over before the answer arrived";
            case errc::not_held:
                return "the lock is not held";
            case errc::not_replicated:
                return "too few replicas have the lock, so it was released";
            }
            return "unknown distlock error";
        }

        std::error_condition default_error_condition(int value) const noexcept override {
            switch (static_cast<errc>(value)) {
            case errc::unreachable:
                return std::errc::host_unreachable;
            case errc::unknown_outcome:
                return std::errc::timed_out;
            case errc::protocol:
                return std::errc::protocol_error;
            case errc::invalid_argument:
                return std::errc::invalid_argument;
            case errc::cancelled:
                return std::errc::operation_canceled;
            case errc::not_held:
                return std::errc::operation_not_permitted;
            case errc::refused:
            case errc::lease_too_short:
            case errc::not_replicated:
                break;
            }
            return {value, *this};
        }
    };
    static const category instance;
    return instance;
}

/// An enumerator as a std::error_code.
inline std::error_code make_error_code(errc value) noexcept { return {static_cast<int>(value), error_category()}; }

} // namespace v0_2
} // namespace distlock

/// @cond
template <>
struct std::is_error_code_enum<distlock::errc> : std::true_type {};
/// @endcond

namespace distlock { // NOLINT(modernize-concat-nested-namespaces): mutex.hpp is C++11
inline namespace v0_2 {

/// A plugin has its own category object, and std::error_code compares their addresses. These go by the name.
/// @{
inline bool operator==(const std::error_code& code, errc value) noexcept {
    return code.value() == static_cast<int>(value) && std::strcmp(code.category().name(), "distlock") == 0;
}
inline bool operator==(errc value, const std::error_code& code) noexcept { return code == value; }
inline bool operator!=(const std::error_code& code, errc value) noexcept { return !(code == value); }
inline bool operator!=(errc value, const std::error_code& code) noexcept { return !(code == value); }
/// @}

} // namespace v0_2
} // namespace distlock
