// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/connection.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/front/home_of.hpp"
#include "distlock/front/inspection.hpp"
#include "distlock/front/result.hpp"
#include "distlock/lock_info.hpp"
#include "distlock/transport/blocking_link.hpp"

#include <optional>
#include <string>
#include <string_view>
#include <system_error>

namespace distlock {

/// Returns who holds `key`, or nothing if it is free. It changes nothing. Fails with errc::refused if the key is not a
/// lock. Of a quorum it gives the answer of most masters, and only a majority can say that the lock is free.
template <connection Conn>
std::optional<lock_info> inspect(Conn& conn, std::string_view key) {
    return front::or_throw("inspect lock", front::inspect(*front::home_of(conn), key));
}

/// The same with an error code. `why`, unless it is null, gets the text for it.
template <connection Conn>
std::optional<lock_info> inspect(Conn& conn, std::string_view key, std::error_code& ec, std::string* why = nullptr) {
    auto got = front::inspect(*front::home_of(conn), key);
    if (!got && why != nullptr) {
        *why = got.error().text;
    }
    return front::or_set(ec, std::move(got));
}

/// It looks at one key at a time.
/// @{
template <connection Conn>
std::optional<lock_info> inspect(Conn&, detail::several_keys, std::error_code&, std::string* = nullptr) = delete;
template <connection Conn>
std::optional<lock_info> inspect(Conn&, detail::several_keys) = delete;
/// @}

/// Gives a readable compile error if, for example, a URL is passed instead of a connection.
template <front::not_a_connection Other, class... More>
std::optional<lock_info> inspect(Other&& other, std::string_view, More&&...) {
    front::no_connection{other};
    return {};
}

} // namespace distlock
