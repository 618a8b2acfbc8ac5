// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/connection.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/front/forced_release.hpp"
#include "distlock/front/home_of.hpp"
#include "distlock/front/inspection.hpp"
#include "distlock/front/listing.hpp"
#include "distlock/front/result.hpp"
#include "distlock/lock_info.hpp"
#include "distlock/transport/blocking_link.hpp"

#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace distlock::inline v0_2 {

/// Returns who holds `key` and who waits for it, or nothing if it is free. It changes nothing. Fails with errc::refused if
/// the key is no string. Of a quorum it gives the answer of most masters, and only a majority can say that it is free.
///
/// Like the functions below, it throws std::system_error, or sets `ec` and, unless that is null, `why`.
/// @{
template <connection Conn>
std::optional<lock_info> inspect(Conn& conn, std::string_view key) {
    return front::or_throw("inspect lock", front::inspect(*front::home_of(conn), key));
}
template <connection Conn>
std::optional<lock_info> inspect(Conn& conn, std::string_view key, std::error_code& ec, std::string* why = nullptr) {
    return front::or_set(ec, why, front::inspect(*front::home_of(conn), key));
}
/// @}

/// The same for all locks that are taken and whose keys match a pattern of SCAN, such as `orders:*`, sorted by key. It
/// goes through all keys of all masters in small steps, and changes nothing. It leaves out the locks of other libraries,
/// because their keys look like any other data.
/// @{
template <connection Conn>
std::vector<lock_info> list_locks(Conn& conn, std::string_view pattern) {
    return front::or_throw("list locks", front::list_locks(*front::home_of(conn), pattern));
}
template <connection Conn>
std::vector<lock_info> list_locks(Conn& conn, std::string_view pattern, std::error_code& ec,
                                  std::string* why = nullptr) {
    return front::or_set(ec, why, front::list_locks(*front::home_of(conn), pattern));
}
/// @}

/// Frees the lock if this token, from inspect(), still holds it, and calls the next waiter. Returns false if it does not.
/// The old owner is told of its loss within about a second, but may go on working: stop it first, or use fencing numbers.
/// @{
template <connection Conn>
bool force_release(Conn& conn, std::string_view key, std::string_view token) {
    return front::or_throw("release by force", front::forced_release::run(*front::home_of(conn), key, token));
}
template <connection Conn>
bool force_release(Conn& conn, std::string_view key, std::string_view token, std::error_code& ec,
                   std::string* why = nullptr) {
    return front::or_set(ec, why, front::forced_release::run(*front::home_of(conn), key, token));
}
/// @}

/// inspect() looks at one key at a time.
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

} // namespace distlock::inline v0_2
