// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/system.hpp"
#include "distlock/endpoint.hpp"
#include "distlock/transport/lookup.hpp"
#include "distlock/transport/socket.hpp"
#include "distlock/transport/stream.hpp"

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstring>
#include <optional>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::detail {

/// Makes a connected socket. If a host has several addresses, the next one is tried when the last one has failed, or has not
/// answered for 100 ms. The first connection that succeeds is used. No call waits longer than the caller allows.
class connector {
public:
    using time_point = lease_clock::time_point;
    using progress = stream::progress;

    /// Connects, or continues to connect, until `until`. `why`: why the last address has failed.
    progress go_on(const endpoint& to, time_point until, std::string& why) {
        for (;;) {
            if (addresses_.empty() && !find_addresses(to, until, why)) {
                return lookup_.pending() ? progress::pending : progress::failed;
            }
            if (next_ < addresses_.size() && lease_clock::now() >= next_due()) {
                begin_next(why);
            }
            if (next_ == addresses_.size() && attempts_.empty()) {
                give_up();
                return progress::failed;
            }
            if (check(next_ < addresses_.size() ? std::min(until, next_due()) : until, why)) {
                return progress::connected;
            }
            const bool has_next = next_ < addresses_.size();
            if (lease_clock::now() >= until && (has_next || !attempts_.empty())) {
                return progress::pending;
            }
        }
    }

    /// The connected socket.
    socket take() noexcept {
        auto taken = std::move(connected_);
        passed_over_ = addresses_.size() - next_ + attempts_.size() - 1;
        give_up();
        was_last_useless_ = false;
        return taken;
    }
    void give_up() noexcept {
        attempts_.clear();
        addresses_.clear();
        next_ = 0;
        next_at_ = {};
    }

    /// How many other addresses had not failed when take() was called.
    std::size_t passed_over() const noexcept { return passed_over_; }
    /// True while an address that was tried has not answered.
    bool is_waiting() const noexcept { return !attempts_.empty(); }
    /// From now on, attempts begin behind the address that has connected, or, if none has, with the last of several that were tried.
    void move_on() noexcept {
        begins_behind_ = current_;
        was_last_useless_ = !is_waiting();
    }

    /// Appends what poll(2) has to watch for this object.
    void watch(std::vector<pollfd>& entries) const {
        for (const auto& each : attempts_) {
            entries.push_back({each.over.descriptor(), POLLOUT, 0});
        }
    }

private:
    static constexpr std::chrono::milliseconds head_start{100};
    // An address that accepts connections and then fails would win every race against a good one that is farther away.
    static constexpr std::chrono::milliseconds head_start_on_useless{500};

    struct attempt {
        socket over;
        socket_address to;
        time_point begun_at;
    };

    /// When the next address is to be tried. Precondition: there is one.
    time_point next_due() const noexcept {
        const bool is_held_back = is_waiting() && is_useless(addresses_[next_]);
        return is_held_back ? attempts_.back().begun_at + head_start_on_useless : next_at_;
    }
    bool is_useless(const socket_address& address) const noexcept {
        return std::any_of(useless_.begin(), useless_.end(),
                           [&](const auto& each) { return compare(each, address) == 0; });
    }
    static int compare(const socket_address& a, const socket_address& b) noexcept {
        return std::memcmp(a.get(), b.get(), std::min(a.size, b.size));
    }

    bool find_addresses(const endpoint& to, time_point until, std::string& why) {
        next_ = 0;
        next_at_ = {};
        if (!was_last_useless_) {
            useless_.clear();
        } else if (!is_useless(*begins_behind_)) {
            useless_.push_back(*begins_behind_);
        }
        if (to.path.empty()) {
            addresses_ = lookup_.find(to, until, why);
            if (begins_behind_) { // a name server may change their order each time
                const auto is_before = [](const auto& a, const auto& b) { return compare(a, b) < 0; };
                const auto comes_first = [&](const socket_address& a, const socket_address& b) {
                    const bool is_behind = is_before(*begins_behind_, a);
                    return is_behind == is_before(*begins_behind_, b) ? is_before(a, b) : is_behind;
                };
                // There are only a few, and std::sort() would take long to compile in every file.
                for (auto next = addresses_.begin(); next != addresses_.end(); ++next) {
                    std::iter_swap(next, std::min_element(next, addresses_.end(), comes_first));
                }
            }
            return !addresses_.empty();
        }
        sockaddr_un address{};
        address.sun_family = AF_UNIX;
        if (to.path.size() >= sizeof address.sun_path) {
            why = "the path is too long for a Unix socket";
            return false;
        }
        std::memcpy(address.sun_path, to.path.c_str(), to.path.size() + 1);
        socket_address found;
        std::memcpy(&found.octets, &address, sizeof address);
        found.size = sizeof address;
        addresses_ = {found};
        return true;
    }

    /// Keepalive probes (tcp(7)) keep a NAT or a firewall from forgetting an idle connection, and close one that has died before a lock needs it.
    /// The times are those of hiredis' redisEnableKeepAlive().
    static void set_tcp_options(const socket& of) noexcept {
        const auto set = [&](int level, int name, int value) {
            ::setsockopt(of.descriptor(), level, name, &value, sizeof value);
        };
        constexpr int idle_seconds = 15;
        constexpr int probes = 3;
        set(IPPROTO_TCP, TCP_NODELAY, 1);
        set(SOL_SOCKET, SO_KEEPALIVE, 1);
        set(IPPROTO_TCP, on_this_system::idle_before_probes, idle_seconds);
        set(IPPROTO_TCP, TCP_KEEPINTVL, idle_seconds / probes);
        set(IPPROTO_TCP, TCP_KEEPCNT, probes);
    }

    /// A program may have closed stdout or stderr, and still write to it. The server must not get that as commands.
    static int above_standard_streams(int fd) noexcept {
        if (fd < 0 || fd > STDERR_FILENO) {
            return fd;
        }
        const int moved = ::fcntl(fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
        const int error = errno;
        ::close(fd);
        errno = error;
        return moved;
    }

    void begin_next(std::string& why) {
        const auto& address = addresses_[next_];
        current_ = addresses_[next_ > 0 ? next_ - 1 : 0];
        const int family = address.get()->sa_family;
        const int fd = above_standard_streams(on_this_system::stream_socket(family));
        const int error = fd < 0 || ::connect(fd, address.get(), address.size) != 0 ? errno : 0;
        auto made = socket::owned(fd);
        if (error == EAGAIN) { // a Unix socket's queue is full, so this attempt has not begun
            why = std::generic_category().message(ETIMEDOUT);
            next_at_ = lease_clock::now() + std::chrono::milliseconds{1};
            return;
        }
        ++next_;
        next_at_ = lease_clock::now() + head_start;
        // A non-blocking connect continues after a signal (connect(2)).
        if (error != 0 && error != EINPROGRESS && error != EINTR) {
            why = std::generic_category().message(error);
            next_at_ = {};
            return;
        }
        if (family != AF_UNIX) {
            set_tcp_options(made);
        }
        why = std::generic_category().message(ETIMEDOUT);
        attempts_.push_back({std::move(made), address, lease_clock::now()});
    }

    /// Waits until an attempt succeeds or fails, or until `wake`. Returns true if a socket is connected.
    bool check(time_point wake, std::string& why) {
        entries_.clear();
        watch(entries_);
        wait_for(entries_, wake);
        for (std::size_t i = entries_.size(); i-- > 0;) {
            if (entries_[i].revents == 0) {
                continue;
            }
            int error = 0;
            socklen_t length = sizeof error;
            ::getsockopt(entries_[i].fd, SOL_SOCKET, SO_ERROR, &error, &length);
            if (error == 0) {
                connected_ = std::move(attempts_[i].over);
                current_ = attempts_[i].to;
                // Makes the socket blocking, so that receiving takes only one system call. send() still never blocks.
                ::fcntl(connected_.descriptor(), F_SETFL, ::fcntl(connected_.descriptor(), F_GETFL) & ~O_NONBLOCK);
                return true;
            }
            why = std::generic_category().message(error);
            attempts_.erase(attempts_.begin() + static_cast<std::ptrdiff_t>(i));
            next_at_ = {};
        }
        return false;
    }

    lookup lookup_;
    std::vector<socket_address> addresses_;
    std::optional<socket_address> begins_behind_;
    socket_address current_;              // the one that move_on() leaves behind
    bool was_last_useless_ = false;       // the address that comes last now has just connected in vain
    std::vector<socket_address> useless_; // all that have done so in a row
    std::size_t next_ = 0;                // how many have been tried
    std::size_t passed_over_ = 0;
    time_point next_at_{};
    std::vector<attempt> attempts_;
    std::vector<pollfd> entries_;
    socket connected_;
};

} // namespace distlock::detail
