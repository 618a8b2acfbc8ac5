// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/needs_cxx23.hpp"
#include "distlock/detail/number.hpp"
#include "distlock/error.hpp"

#include <charconv>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <system_error>
#include <type_traits>

namespace distlock::inline v0_2 {

/// What a server needs for a login.
struct credentials {
    std::string user{};     ///< empty: the server's default user
    std::string password{}; ///< empty: no login, unless there is a user
};

/// Where a server is and how to log in, for any transport.
struct endpoint {
    std::string host = "127.0.0.1"; ///< a name or an address
    std::uint16_t port = 6379;      ///< for TCP
    /// The path of a Unix socket. If it is not empty, host and port are ignored.
    std::string path{};
    std::string user{};     ///< empty: the server's default user
    std::string password{}; ///< empty: no login, unless there is a user
    int database = 0;       ///< for SELECT
    bool tls = false;       ///< rediss://

    /// Returns host:port or unix:path for messages, never credentials.
    std::string address() const {
        if (!path.empty()) {
            return "unix:" + path;
        }
        const bool v6 = host.contains(':');
        return (v6 ? '[' + host + ']' : host) + ':' + std::to_string(port);
    }
};

namespace detail {

/// A URL as an argument. Unlike a std::string_view it takes a null pointer, as from std::getenv(), for an empty text.
/// And {"a", "b"} does not make one from two iterators.
class url_text {
public:
    template <std::convertible_to<std::string_view> Text>
    url_text(const Text& text) { // NOLINT(google-explicit-constructor)
        if constexpr (std::is_pointer_v<Text>) {
            text_ = text != nullptr ? text : "";
        } else {
            text_ = text;
        }
    }
    /// Not for an int: {"host", 6379} is a mistake.
    url_text(const char* text, std::same_as<std::size_t> auto length) noexcept
        : text_{text, length} {}
    operator std::string_view() const noexcept { return text_; } // NOLINT(google-explicit-constructor)

private:
    std::string_view text_;
};

inline constexpr auto complaint_about_password = "write a / in the password as %2F, and a ? as %3F";

[[noreturn]] inline void refuse_url(const char* why) {
    // The URL itself may hold a password, so it is not shown.
    throw std::system_error{errc::invalid_argument, std::string{"connection URL: "} + why};
}

inline std::string percent_decoded(std::string_view text) {
    std::string out;
    for (std::size_t i = 0; i < text.size(); ++i) {
        if (text[i] != '%') {
            out += text[i];
            continue;
        }
        unsigned code = 0;
        const auto* begin = text.data() + i + 1;
        const auto* end = text.data() + text.size();
        if (end - begin < 2 || std::from_chars(begin, begin + 2, code, 16).ptr != begin + 2) {
            refuse_url("a % is not followed by two hex digits");
        }
        out += static_cast<char>(code);
        i += 2;
    }
    return out;
}

template <class Number>
Number url_number(std::string_view text, Number most, const char* complaint) {
    const auto value = number_in<Number>(text);
    if (!value || *value < 0 || *value > most) {
        refuse_url(complaint);
    }
    return *value;
}

inline bool ends_with_port(std::string_view text) noexcept {
    const auto colon = text.find_last_not_of("0123456789");
    return colon != text.npos && text[colon] == ':' && colon > 0 && colon + 1 < text.size();
}

} // namespace detail

/// Reads `redis://[[user]:password@]host[:port][/db]`, `rediss://` (the same over TLS) and
/// `unix://[[user]:password@]/path[?db=n]`. User, password and path may be percent-encoded, and an IPv6 host must be in
/// brackets. `tcp://` means the same as `redis://`, and plain `host:port` and `unix:/path` work too. `?db=n` fits every
/// scheme, and overrides `/db`. Throws errc::invalid_argument, without showing the URL, for anything else.
inline endpoint parse_url(std::string_view url) {
    using namespace std::string_view_literals;
    endpoint out;
    const auto colon = url.find("://");
    const bool is_short_unix = colon == url.npos && url.starts_with("unix:/");
    const auto scheme = colon != url.npos ? url.substr(0, colon) : detail::ends_with_port(url) ? "redis"sv : ""sv;
    const bool local = scheme == "unix"sv || is_short_unix;
    out.tls = scheme == "rediss"sv;
    if (!local && !out.tls && scheme != "redis"sv && scheme != "tcp"sv) {
        detail::refuse_url("it is not host:port, and does not begin with redis://, rediss:// or unix://");
    }
    auto rest = colon != url.npos ? url.substr(colon + 3) : url.substr(is_short_unix ? "unix:"sv.size() : 0);

    std::string_view query;
    if (const auto mark = rest.find('?'); mark != rest.npos) {
        query = rest.substr(mark + 1);
        rest = rest.substr(0, mark);
    }
    const auto slash = rest.find('/');
    const auto path = slash == rest.npos ? std::string_view{} : rest.substr(slash);
    auto authority = rest.substr(0, slash);

    if (const auto at = authority.rfind('@'); at != authority.npos) {
        const auto login = authority.substr(0, at);
        const auto split = login.find(':');
        if (split == login.npos) {
            detail::refuse_url("credentials are user:password or :password");
        }
        out.user = detail::percent_decoded(login.substr(0, split));
        out.password = detail::percent_decoded(login.substr(split + 1));
        authority.remove_prefix(at + 1);
    }

    constexpr auto bad_database = "the database is not a number from 0 to 65535";
    if (local) {
        if (!authority.empty() || path.size() < 2) {
            detail::refuse_url("unix:// is followed by an absolute path");
        }
        out.path = detail::percent_decoded(path);
    } else {
        const bool has_late_login = path.contains('@') || query.contains('@');
        if (has_late_login && (authority.contains(':') || !out.password.empty())) {
            detail::refuse_url(detail::complaint_about_password);
        }
        if (authority.contains(',')) {
            detail::refuse_url("it names several hosts, which takes redis+cluster:// or redis+sentinel://");
        }
        if (const auto port = authority.rfind(':'); port != authority.npos && !authority.ends_with(']')) {
            constexpr auto bad_port = "the port is not a number from 1 to 65535";
            out.port = detail::url_number<std::uint16_t>(authority.substr(port + 1), 65535, bad_port);
            if (out.port == 0) {
                detail::refuse_url(bad_port);
            }
            authority = authority.substr(0, port);
        }
        if (authority.starts_with('[') && authority.ends_with(']')) {
            authority = authority.substr(1, authority.size() - 2);
        } else if (authority.contains(':')) {
            detail::refuse_url("an IPv6 host stands in brackets");
        }
        if (authority.empty()) {
            detail::refuse_url("the host is missing");
        }
        // As CLUSTER NODES prints it, host:port would be a login, and the resolver takes a number for an address.
        if (!out.password.empty() && authority.size() > 1 &&
            authority.find_first_not_of("0123456789") == authority.npos) {
            detail::refuse_url("the host is a number: if it is the port of a cluster's bus, leave it and its @ out");
        }
        out.host = detail::percent_decoded(authority);
        // In a list of sentinels it would only show when the others fail.
        if (out.host.find_first_of(" \t\r\n#[]") != std::string::npos) {
            detail::refuse_url("the host has a space, a line break, a # or a stray bracket in it");
        }
        if (path.size() > 1) {
            out.database = detail::url_number(path.substr(1), 65535, bad_database);
        }
    }
    if ((out.host + out.path).contains('\0')) { // the system would cut the name there
        detail::refuse_url("the host or the path has a %00 in it");
    }
    if (!query.empty()) {
        if (!query.starts_with("db=") || query.contains('&')) {
            detail::refuse_url("it has a parameter that is unknown, or does not fit its scheme (db fits every one)");
        }
        out.database = detail::url_number(query.substr(3), 65535, bad_database);
    }
    return out;
}

} // namespace distlock::inline v0_2
