// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/number.hpp"
#include "distlock/endpoint.hpp"
#include "distlock/transport/split_off.hpp"
#include "distlock/transport/tls.hpp"

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace distlock::inline v0_2::transport {

enum class topology : std::uint8_t { one_server, sentinels, cluster };

/// All that a URL says, in any form that a connection takes. It leaves each single host to parse_url().
class url {
public:
    /// Throws errc::invalid_argument, without showing the URL.
    explicit url(std::string_view text) {
        text = trimmed(text);
        const bool is_bare = !text.contains("://");
        std::string_view rest = read_scheme(text);
        const auto authority = rest.substr(0, rest.find_first_of("/?"));
        rest.remove_prefix(authority.size());
        const std::string login{authority.substr(0, authority.rfind('@') + 1)};
        const auto hosts = authority.substr(login.size());
        if (kind != topology::one_server && rest.starts_with("//")) {
            detail::refuse_url("write the scheme only once, before the first host");
        }
        if (rest.contains('@')) {
            check_password(hosts);
        }
        auto path = split_off(rest, '?');
        const std::string query = read_parameters(rest);

        if (scheme_ == "unix://") {
            servers.push_back(server_at(std::string{authority}.append(path) + query));
            return;
        }
        if (is_bare && !detail::ends_with_port(hosts)) {
            detail::refuse_url(unknown_scheme);
        }
        path.remove_suffix(path.ends_with('/') ? 1 : 0);
        if (kind == topology::sentinels) {
            path.remove_prefix(path.empty() ? 0 : 1);
            read_master_name(split_off(path, '/'));
            master = server_at((login + "master/").append(path) + query);
        }
        for (auto left = hosts; servers.empty() || !left.empty();) {
            const auto one = kind == topology::one_server ? split_off(left, '/') : split_off(left, ',');
            std::string host{one.starts_with(':') && one.rfind(':') == 0 ? "127.0.0.1" : ""};
            host.append(one);
            servers.push_back(kind == topology::sentinels ? sentinel_at(host)
                                                          : server_at(host.insert(0, login).append(path) + query));
        }
    }

    topology kind = topology::one_server;
    std::vector<endpoint> servers; ///< the one, the sentinels, or some nodes of the cluster
    std::string master_name;       ///< with sentinels
    endpoint master;               ///< with sentinels: all but its address
    std::optional<std::size_t> connections;
    tls_files files;

private:
    static constexpr auto unknown_scheme = "it is not host:port, and does not begin with redis://, rediss://, "
                                           "redis+sentinel://, redis+cluster:// or unix://";

    /// Files with secrets end with a line break, and some editors begin them with a byte order mark.
    static std::string_view trimmed(std::string_view text) {
        constexpr std::string_view blanks = " \t\r\n";
        constexpr std::string_view mark = "\xEF\xBB\xBF";
        if (text.size() > 65536) {
            detail::refuse_url("it is longer than 65536 characters");
        }
        text.remove_prefix(text.starts_with(mark) ? mark.size() : 0);
        const auto first = text.find_first_not_of(blanks);
        if (first == text.npos) {
            detail::refuse_url("it is missing or empty");
        }
        return text.substr(first, text.find_last_not_of(blanks) + 1 - first);
    }

    /// Returns the rest.
    std::string_view read_scheme(std::string_view text) {
        std::string name{text.substr(0, text.find(":/"))};
        if (name.size() == text.size() || name.contains(':')) {
            return text;
        }
        text.remove_prefix(name.size() + 1);
        for (char& each : name) {
            each = each >= 'A' && each <= 'Z' ? static_cast<char>(each - 'A' + 'a') : each;
        }
        std::string_view suffix = name;
        const auto base = split_off(suffix, '+');
        const bool has_slashes = text.starts_with("//");
        if (name == "unix") {
            scheme_ = "unix://";
        } else if (has_slashes && (base == "rediss" || base == "valkeys")) {
            scheme_ = "rediss://";
        } else if (!has_slashes || (base != "redis" && base != "valkey" && name != "tcp")) {
            detail::refuse_url(unknown_scheme);
        }
        kind = suffix == "sentinel" ? topology::sentinels : suffix == "cluster" ? topology::cluster : kind;
        if (name.contains('+') && kind == topology::one_server) {
            detail::refuse_url("behind redis+ there has to be sentinel:// or cluster://");
        }
        return text.substr(has_slashes ? 2 : 0);
    }

    static bool has_colon(std::string_view host) { return host.find(':', host.rfind(']') + 1) != host.npos; }

    /// A ? in a password would turn the rest of it into parameters, and errors show those.
    static void check_password(std::string_view hosts) {
        while (!hosts.empty()) {
            const auto host = split_off(hosts, ',');
            if (has_colon(host) && !detail::ends_with_port(host)) {
                detail::refuse_url(detail::complaint_about_password);
            }
        }
    }

    void read_master_name(std::string_view name) {
        if (name.contains('@')) { // probably the rest of a password, and errors show the name
            detail::refuse_url("write a / in the password as %2F, and an @ in the master's name as %40");
        }
        if (name.empty()) {
            detail::refuse_url("the master has no name: write redis+sentinel://host:port/name");
        }
        master_name = detail::percent_decoded(name);
    }

    /// Returns the parameters that are left for parse_url().
    std::string read_parameters(std::string_view query) {
        std::string others;
        bool names_authorities = false;
        while (!query.empty()) {
            const auto whole = split_off(query, '&');
            auto value = whole;
            const auto name = split_off(value, '=');
            std::string* const file = name == "ca_file"            ? &files.ca_file
                                      : name == "ca_directory"     ? &files.ca_directory
                                      : name == "certificate_file" ? &files.certificate_file
                                      : name == "key_file"         ? &files.key_file
                                      : name == "server_name"      ? &files.server_name
                                                                   : nullptr;
            std::string* const text = name == "username"            ? &login_.user
                                      : name == "password"          ? &login_.password
                                      : kind != topology::sentinels ? file
                                      : name == "sentinel_user"     ? &sentinel_login_.user
                                      : name == "sentinel_password" ? &sentinel_login_.password
                                                                    : file;
            if (file != nullptr && scheme_ != "rediss://") {
                detail::refuse_url("it has a parameter for TLS, so it has to begin with rediss:// or rediss+");
            }
            names_authorities = names_authorities || name == "ca_file" || name == "ca_directory";
            if (text != nullptr) {
                *text = detail::percent_decoded(value);
            } else if (name == "connections") {
                connections = detail::number_in<std::size_t>(value).value_or(0);
            } else {
                others.append(others.empty() ? "?" : "&").append(whole);
            }
        }
        if (connections == 0U) {
            detail::refuse_url("connections has to be a number from 1 on");
        }
        if (names_authorities && files.ca_file.empty() && files.ca_directory.empty()) {
            detail::refuse_url("ca_file or ca_directory is empty: to trust the system's authorities, leave it out");
        }
        return others;
    }

    endpoint server_at(const std::string& rest) const {
        endpoint made = parse_url(scheme_ + rest);
        made.user = made.user.empty() ? login_.user : made.user;
        made.password = made.password.empty() ? login_.password : made.password;
        return made;
    }

    endpoint sentinel_at(const std::string& host) const {
        endpoint made = parse_url(scheme_ + host + (has_colon(host) ? "" : ":26379"));
        made.user = sentinel_login_.user;
        made.password = sentinel_login_.password;
        return made;
    }

    std::string scheme_ = "redis://"; // as parse_url() knows it
    credentials login_;               // from the parameters
    credentials sentinel_login_;
};

} // namespace distlock::inline v0_2::transport
