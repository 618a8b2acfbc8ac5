// SPDX-License-Identifier: MIT
#pragma once

#include <cerrno>
#include <expected>
#include <string>
#include <system_error>
#include <utility>

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

namespace distlock::inline v0_2::transport {

/// The octets of a sockaddr.
using socket_address = std::string;

inline std::string system_message(int error) { return std::generic_category().message(error); }

/// Keepalive probes (tcp(7)) keep a NAT or a firewall from forgetting an idle connection, and close one that has died
/// before a lock needs it. The times are those of hiredis' redisEnableKeepAlive().
inline void set_tcp_options(int socket) noexcept {
    const auto set = [socket](int level, int name, int value) {
        ::setsockopt(socket, level, name, &value, sizeof value);
    };
    set(IPPROTO_TCP, TCP_NODELAY, 1);
    set(SOL_SOCKET, SO_KEEPALIVE, 1);
    set(IPPROTO_TCP, TCP_KEEPIDLE, 15);
    set(IPPROTO_TCP, TCP_KEEPINTVL, 5);
    set(IPPROTO_TCP, TCP_KEEPCNT, 3);
}

/// Returns a non-blocking socket that has begun to connect, or errno.
inline std::expected<int, int> begin_to_connect(const socket_address& to) {
    sockaddr_storage address{};
    const auto size = static_cast<socklen_t>(to.copy(reinterpret_cast<char*>(&address), sizeof address));
    int made = ::socket(address.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (made >= 0 && made <= STDERR_FILENO) { // a program that has closed stdout may still write to it
        ::close(std::exchange(made, ::fcntl(made, F_DUPFD_CLOEXEC, STDERR_FILENO + 1)));
    }
    if (made < 0) {
        return std::unexpected{errno};
    }
    if (address.ss_family != AF_UNIX) {
        set_tcp_options(made);
    }
    if (::connect(made, reinterpret_cast<const sockaddr*>(&address), size) != 0 && errno != EINPROGRESS) {
        const int error = errno;
        ::close(made);
        return std::unexpected{error};
    }
    return made;
}

/// The errno with which connecting has ended, or 0.
inline int connect_error(int socket) noexcept {
    int error = 0;
    socklen_t size = sizeof error;
    ::getsockopt(socket, SOL_SOCKET, SO_ERROR, &error, &size);
    return error;
}

/// Makes close() discard what has not been delivered, so that the system does not deliver an old command later.
inline void discard_on_close(int socket) noexcept {
    const linger not_at_all{.l_onoff = 1, .l_linger = 0};
    ::setsockopt(socket, SOL_SOCKET, SO_LINGER, &not_at_all, sizeof not_at_all);
}

} // namespace distlock::inline v0_2::transport
