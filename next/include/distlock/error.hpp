// SPDX-License-Identifier: MIT
#pragma once

#include <string>
#include <system_error>
#include <type_traits>

namespace distlock {

/// What can go wrong, apart from a lock being busy (which is an answer, not an error).
///
/// The category maps the enumerators that have a counterpart in `std::errc` to it, so
/// `ec == std::errc::invalid_argument` works as well as `ec == distlock::errc::invalid_argument`.
enum class errc { // NOLINT(performance-enum-size): std::error_code holds an int
    /// The server could not be reached, and nothing was sent: the command was NOT carried out.
    unreachable = 1,
    /// The command was sent and no answer came: it MAY have been carried out. The lock has then tried to undo it. Also if the server refuses
    /// to undo something, such as a waiter's place in line; the message then contains the server's text.
    unknown_outcome,
    /// The server answered with an error (NOAUTH, NOPERM, READONLY, OOM, WRONGTYPE, ...): the command was not carried
    /// out. The message contains the server's text. Also for a wrong certificate (see openssl.hpp).
    refused,
    /// The server's reply is not RESP, is too large, or does not fit the command.
    protocol,
    /// Bad input, refused before anything was sent: an empty or oversized key, a ttl out of range, a malformed URL, ...
    invalid_argument,
    /// A stop was requested while waiting. Nothing is left on the server, except for a place in line if it refuses writes. That expires.
    cancelled,
    /// The server's answer came when the lease was already over: the ttl is too short for this connection. The lock was released,
    /// except by adopt(): that leaves the token valid for another try. A contended redlock also fails like this, whatever its ttl, if the masters
    /// slow down between the two rounds of its last attempt: their first votes only last a moment.
    lease_too_short,
    /// The lock is not held, or its lease was lost: nothing was done.
    not_held,
    /// Fewer replicas than lock_options::replicas have the lock. It was released.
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

} // namespace distlock

/// @cond
template <>
struct std::is_error_code_enum<distlock::errc> : std::true_type {};
/// @endcond
