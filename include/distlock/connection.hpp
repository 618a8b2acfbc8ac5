// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/error.hpp"
#include "distlock/reply.hpp"

#include <concepts>
#include <span>
#include <string_view>
#include <system_error>

namespace distlock::inline v0_2 {

/// A transport: sends one command and returns its one reply by the deadline. Locks need no more.
///
///     reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec);
///
/// - Send the words of `argv` with their lengths: keys and tokens may contain any octet.
/// - Clear `ec` on success. An error reply of the server is a reply, not an `ec`; and `+OK` is a reply::status.
/// - On a failure set `ec` to `errc::unreachable` if nothing was written, otherwise to `errc::unknown_outcome`. Then
///   reconnect before the next command, so that a late reply is never taken for its answer. Never repeat a command.
/// - Return by `deadline`, whatever the server does.
/// - In a forked child, make a new connection.
///
/// A lock only uses the transport inside its own calls, on the caller's thread. An exception reaches that caller.
///
/// Optional members:
/// - `address() const`: where the server is, for error messages.
/// - `last_error() const`: the reason for the last `ec`, for error messages. No secrets.
/// - `void drop()`: closes the stream. Without it, locks stay with a server that has become a replica.
/// - `bool allow_eviction() const`: as in hiredis_options.
/// - `C another() const`: one more connection to the same server. A watchdog needs it in a forked child.
template <class C>
concept connection =
    requires(C& c, std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        { c.execute(argv, deadline, ec) } -> std::same_as<reply>;
    };

} // namespace distlock::inline v0_2
