// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/message.hpp"
#include "distlock/detail/scope_exit.hpp"
#include "distlock/detail/threads.hpp"
#include "distlock/endpoint.hpp"
#include "distlock/engine/link.hpp"
#include "distlock/engine/loop.hpp"
#include "distlock/transport/hiredis_options.hpp"
#include "distlock/transport/socket.hpp"
#include "distlock/transport/timeout.hpp"

#include <algorithm>
#include <exception>
#include <expected>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include <netdb.h>
#include <sys/un.h>

namespace distlock::inline v0_2::transport {

/// Where the sockets of one link connect to, and as whom. What may block runs on other threads: looking up the host's
/// name, and hiredis_options::credentials.
class destination {
public:
    using found_credentials = std::expected<credentials, std::string>;

    destination(engine::loop& events, endpoint server, hiredis_options how, std::string other_name)
        : options{std::move(how)}
        , alias{std::move(other_name)}
        , events_{events}
        , server_{std::move(server)} {}
    destination(const destination&) = delete;
    destination& operator=(const destination&) = delete;
    /// Waits for `credentials`, because the program may destroy next what that refers to. A look-up is left to itself.
    ~destination() { logins_.finish(); }

    const endpoint& server() const noexcept { return server_; }
    void point_to(endpoint other) {
        server_ = std::move(other);
        addresses_.clear();
        fresh_until_ = {};
        is_looking_up_ = false;
    }

    /// Brings addresses() up to date, because the server may have moved. If that takes a look-up, `after_look_up` is
    /// called at its end.
    void find_addresses(time_point now) {
        if (is_looking_up_ || now < fresh_until_) {
            return;
        }
        if (auto found = server_.path.empty() ? ask_system(server_, AI_NUMERICHOST) : local(server_.path);
            found || !server_.path.empty()) {
            return take(std::move(found), never);
        }
        why_not_found_ = "no thread can be started to look up " + server_.host;
        is_looking_up_ =
            look_ups_.run([this, door = events_.its_door(), of = endpoint{.host = server_.host, .port = server_.port}] {
                auto found = ask_system(of, 0);
                door->visit([&](time_point then) {
                    if (of.host == server_.host && of.port == server_.port) {
                        // A server that refuses connections is tried for each command; the name service is not.
                        take(std::move(found), then + milliseconds{100});
                        std::for_each(after_look_up.begin(), after_look_up.end(), [](const auto& each) { each(); });
                    }
                });
            });
    }
    bool is_looking_up() const noexcept { return is_looking_up_; }

    /// The last known addresses, the most promising first.
    const std::vector<socket_address>& addresses() const noexcept { return addresses_; }
    /// Why there are none.
    engine::failure no_address() const {
        return is_looking_up_ ? engine::failure{errc::unreachable, "looking up " + server_.host + " takes too long"}
                              : engine::failure{errc::unreachable, why_not_found_, engine::outlook::down};
    }
    /// Makes it the last one to be tried.
    void avoid(const socket_address& address) {
        if (std::erase(addresses_, address) > 0) {
            addresses_.push_back(address);
        }
    }

    /// Calls hiredis_options::credentials on another thread, and `then` under the loop's mutex. False without a thread.
    bool ask_for_credentials(std::function<void(const found_credentials&, time_point)> then) {
        return logins_.run([this, door = events_.its_door(), then = std::move(then), secret = server_.password] {
            found_credentials found;
            try {
                found = options.credentials();
            } catch (const std::exception& error) {
                found = std::unexpected{detail::redacted(error.what(), secret)};
            } catch (...) {
                found = std::unexpected{"the function has thrown"};
            }
            door->visit([&](time_point now) { then(found, now); });
        });
    }

    const hiredis_options options;
    const std::string alias; ///< see tls_provider::filter_for()
    std::vector<std::function<void()>> after_look_up;
    bool has_logged_in = false;

private:
    using found_addresses = std::expected<std::vector<socket_address>, std::string>;

    static found_addresses local(const std::string& path) {
        sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
        if (path.size() >= sizeof address.sun_path) {
            return std::unexpected{"the path is too long for a Unix socket"};
        }
        path.copy(address.sun_path, path.size());
        return std::vector{socket_address{reinterpret_cast<const char*>(&address), sizeof address}};
    }

    static found_addresses ask_system(const endpoint& of, int flags) {
        addrinfo hints{};
        hints.ai_socktype = SOCK_STREAM;
        hints.ai_flags = flags;
        addrinfo* all = nullptr;
        if (const int code = ::getaddrinfo(of.host.c_str(), std::to_string(of.port).c_str(), &hints, &all); code != 0) {
            return std::unexpected{::gai_strerror(code)};
        }
        const detail::scope_exit at_the_end{[all] { ::freeaddrinfo(all); }};
        std::vector<socket_address> found;
        for (const auto* each = all; each != nullptr; each = each->ai_next) {
            found.emplace_back(reinterpret_cast<const char*>(each->ai_addr), each->ai_addrlen);
        }
        return found;
    }

    /// Keeps our order, because a name server may change its own each time.
    void take(found_addresses found, time_point fresh_until) {
        is_looking_up_ = false;
        fresh_until_ = fresh_until;
        if (!found) {
            why_not_found_ = std::move(found.error());
            return;
        }
        std::erase_if(addresses_, [&](const auto& known) { return std::erase(*found, known) == 0; });
        addresses_.insert(addresses_.end(), found->begin(), found->end());
    }

    engine::loop& events_;
    endpoint server_;
    std::vector<socket_address> addresses_;
    std::string why_not_found_;
    time_point fresh_until_;
    bool is_looking_up_ = false;
    detail::workers look_ups_{2};
    detail::workers logins_{1};
};

} // namespace distlock::inline v0_2::transport
