// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/limits.hpp"
#include "distlock/detail/message.hpp"
#include "distlock/detail/no_connection.hpp"
#include "distlock/detail/token.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/engine/exchange.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/holder.hpp"

#include <chrono>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock {

/// Who holds a lock, as the server sees it.
struct lock_info {
    /// The key's value, which is the holder's token. If the value is not one of our tokens, this is only its first
    /// 512 octets. It is "released" if the lock was released and only its min_hold keeps others out. If several
    /// readers or permit holders share the lock, it is the token of the one whose lease ends last, even if that has just ended and only a
    /// min_hold is left. Behind 2,000 released ones whose min_hold ends later, a holder is not found.
    std::string token;
    /// The holder's label (lock_options::owner), if it has one.
    std::string owner;
    /// How much of the lease is left by the server's clock, or nothing if the key never expires.
    std::optional<std::chrono::milliseconds> remaining;
};

/// Returns who holds `key`, or nothing if it is free. One round trip; blocks for the connection's time-out, at most
/// ten seconds. Sets `ec` if there is a problem with the server, or if the key is not a lock (errc::refused,
/// WRONGTYPE). Then `why`, unless it is null, gets the reason. If the masters of a quorum disagree, this is the answer
/// that most of them gave, even if that is no majority; but only a majority can say that the lock is free. A key that is only kept for a waiter counts as held.
///
/// It changes nothing, but it is a script, which the server treats as a write. So the user needs the right to write the key, and the answer waits
/// during CLIENT PAUSE WRITE.
template <connection Conn, clock_source Clock = lease_clock>
std::optional<lock_info> inspect(Conn& conn, std::string_view key, std::error_code& ec, std::string* why = nullptr) {
    ec.clear();
    const auto explain = [&](std::error_code code, std::string_view text) {
        ec = code;
        if (why != nullptr) {
            *why = detail::without_echo(text);
        }
        return std::nullopt;
    };
    if (const auto complaint = detail::complaint_about_key(key); !complaint.empty()) {
        return explain(errc::invalid_argument, complaint);
    }
    detail::exchange<Conn> server{conn};
    protocol::command command;
    protocol::holder::ask(command, key);
    const auto answer = server.call(command, Clock::now() + std::chrono::seconds{10}, ec);
    if (ec) {
        return explain(ec, server.last_error());
    }
    if (answer.is_error()) {
        return explain(errc::refused, answer.text());
    }
    if (!protocol::holder::answers(answer)) {
        server.drop();
        return explain(errc::protocol, "unexpected reply");
    }
    auto holder = protocol::holder::in(answer);
    if (!holder) {
        return std::nullopt;
    }
    std::string owner{detail::owner_of(holder->token)};
    return lock_info{std::move(holder->token), std::move(owner), holder->remaining};
}

/// The same, but throws std::system_error.
template <connection Conn, clock_source Clock = lease_clock>
std::optional<lock_info> inspect(Conn& conn, std::string_view key) {
    std::error_code ec;
    std::string why;
    auto found = inspect<Conn, Clock>(conn, key, ec, &why);
    if (ec) {
        const std::string where{detail::address_of(conn)};
        throw std::system_error{ec, "inspect lock " + detail::in_quotes(key) +
                                        (where.empty() ? where : " at " + where) + (why.empty() ? why : ": " + why)};
    }
    return found;
}

/// It looks at one key at a time.
/// @{
template <connection Conn, clock_source Clock = lease_clock>
std::optional<lock_info> inspect(Conn&, detail::several_keys, std::error_code&, std::string* = nullptr) = delete;
template <connection Conn, clock_source Clock = lease_clock>
std::optional<lock_info> inspect(Conn&, detail::several_keys) = delete;
/// @}

/// Gives a readable compile error if, for example, a URL is passed instead of a connection.
template <detail::not_a_connection Other, class... More>
std::optional<lock_info> inspect(Other&& other, std::string_view, More&&...) {
    detail::no_connection{other};
    return {};
}

} // namespace distlock
