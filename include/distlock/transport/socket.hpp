// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/system.hpp"

#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <span>
#include <string_view>
#include <utility>

namespace distlock::detail {

/// Returns the time left until `deadline`; zero if it has passed, however long ago.
inline lease_clock::duration time_until(lease_clock::time_point deadline) noexcept {
    const auto now = lease_clock::now();
    return deadline > now ? deadline - now : lease_clock::duration::zero();
}

/// Waits until one of the entries is ready, and sets their `revents`. Returns false at the deadline.
inline bool wait_for(std::span<pollfd> entries, lease_clock::time_point deadline) noexcept {
    for (;;) {
        const auto left = std::min<lease_clock::duration>(time_until(deadline), std::chrono::hours{1});
        const int ready = on_this_system::poll(entries.data(), entries.size(), left);
        if (ready > 0) {
            return true;
        }
        for (auto& each : entries) {
            each.revents = 0;
        }
        if (lease_clock::now() >= deadline) { // (else a signal has interrupted poll)
            return false;
        }
    }
}

/// A stream socket whose calls all return by their deadline, even if signals arrive, or if the server stalls or sends a few octets
/// at a time. Never raises SIGPIPE. One thread may send while another one receives. (hiredis' own blocking calls guarantee none of
/// this: their time-out restarts at each read and each signal.)
class socket {
public:
    using time_point = lease_clock::time_point;
    using duration = lease_clock::duration;

    socket() noexcept = default;
    /// Uses a descriptor that the caller closes.
    static socket borrowed(int fd) noexcept { return socket{fd, false}; }
    /// Takes over a descriptor, and closes it.
    static socket owned(int fd) noexcept { return socket{fd, true}; }
    socket(socket&& other) noexcept
        : fd_{std::exchange(other.fd_, -1)}
        , owned_{other.owned_}
        , node_{other.node_}
        , blocks_for_{other.blocks_for_} {}
    socket& operator=(socket&& other) noexcept {
        close();
        fd_ = std::exchange(other.fd_, -1);
        owned_ = other.owned_;
        node_ = other.node_;
        blocks_for_ = other.blocks_for_;
        return *this;
    }
    ~socket() { close(); }

    bool is_open() const noexcept { return fd_ >= 0; }
    int descriptor() const noexcept { return fd_; }
    /// False if somebody has closed the descriptor, even if its number is in use again. Also false on a system whose sockets have no inode.
    bool is_still_the_same() const noexcept { return is_open() && node_.number != 0 && node() == node_; }

    void close() noexcept {
        if (fd_ >= 0 && owned_ && node() == node_) {
            ::close(fd_);
        }
        fd_ = -1;
    }
    /// As in stream. (shutdown(2) wakes a thread that waits for the socket, which close(2) does not.)
    void interrupt() const noexcept { ::shutdown(fd_, SHUT_RDWR); }
    /// Returns true if none of the last `count` octets has been delivered. Then close(2) will discard them, by a linger time of 0.
    bool discard_on_close(std::size_t count) const noexcept {
        const bool discards = on_this_system::unacknowledged(fd_) >= count;
        const linger not_at_all{.l_onoff = discards ? 1 : 0, .l_linger = 0};
        ::setsockopt(fd_, SOL_SOCKET, SO_LINGER, &not_at_all, sizeof not_at_all);
        return discards;
    }
    /// As in stream. Connecting to AF_UNSPEC resets the connection at once (connect(2)), even if a forked child has a copy of the
    /// socket. Some kernels refuse that while another thread waits for it: then close(2) does it.
    void discard_undelivered(std::size_t count) const noexcept {
        if (discard_on_close(count)) {
            sockaddr nowhere{};
            nowhere.sa_family = AF_UNSPEC;
            // On a copy, because ThreadSanitizer takes a connect(2) for a race with every other use of its descriptor.
            const auto copy = owned(::fcntl(fd_, F_DUPFD_CLOEXEC, STDERR_FILENO + 1));
            [[maybe_unused]] const int refused = ::connect(copy.is_open() ? copy.fd_ : fd_, &nowhere, sizeof nowhere);
        }
    }

    /// Sends all of `octets`. Returns how many were sent; if these are fewer, sets `error` (ETIMEDOUT at the deadline).
    std::size_t send(std::string_view octets, time_point deadline, int& error) noexcept {
        std::size_t sent = 0;
        error = 0;
        while (sent < octets.size()) {
            const auto n = ::send(fd_, octets.data() + sent, octets.size() - sent, on_this_system::send_flags);
            if (n >= 0) {
                sent += static_cast<std::size_t>(n);
            } else if (!may_try_again(errno)) {
                error = errno;
                break;
            } else if (!wait(POLLOUT, deadline)) {
                error = ETIMEDOUT;
                break;
            }
        }
        return sent;
    }

    /// Receives some octets. Returns 0 with `error` 0 at the end of the stream, and 0 with `error` set (ETIMEDOUT at the deadline)
    /// if it fails.
    std::size_t receive(std::span<char> into, time_point deadline, int& error) noexcept {
        error = 0;
        for (bool blocks = may_block_until(deadline);; blocks = false) {
            const bool is_last = !blocks && (time_until(deadline) == duration::zero() || !wait(POLLIN, deadline));
            const auto n = ::recv(fd_, into.data(), into.size(), blocks ? 0 : MSG_DONTWAIT);
            if (n >= 0) {
                return static_cast<std::size_t>(n);
            }
            const bool is_trouble = !may_try_again(errno);
            if (is_trouble || is_last) {
                error = is_trouble ? errno : ETIMEDOUT;
                return 0;
            }
        }
    }

private:
    /// (EAGAIN and EWOULDBLOCK are the same number on most systems, and -Wlogical-op complains if we compare with both.)
    static bool may_try_again(int error) noexcept {
        return std::ranges::count(std::array{EAGAIN, EWOULDBLOCK, EINTR}, error) > 0;
    }

    socket(int fd, bool owned) noexcept
        : fd_{fd}
        , owned_{owned}
        , node_{node()} {
        on_this_system::never_raises_sigpipe(fd);
    }

    struct identity {
        dev_t device = 0;
        ino_t number = 0;
        bool operator==(const identity&) const = default;
    };
    /// Identifies what the descriptor refers to now. A forked child may have closed the sockets that it inherited, and use their numbers for files of
    /// its own.
    identity node() const noexcept {
        struct stat found{};
        return ::fstat(fd_, &found) == 0 ? identity{found.st_dev, found.st_ino} : identity{};
    }

    /// Returns true if a blocking recv(2) ends at most 5 ms after the deadline. Then no other system call is needed. The kernel ends recv(2) after
    /// SO_RCVTIMEO, and never restarts it after a signal (signal(7)). SO_RCVTIMEO is only changed if it is too long, or far too
    /// short.
    bool may_block_until(time_point deadline) noexcept {
        constexpr duration slack = std::chrono::milliseconds{5};
        const auto left = time_until(deadline);
        if (!on_this_system::signals_end_recv || !owned_ || left < slack) {
            return false;
        }
        if (blocks_for_ <= left + slack && left / 4 <= blocks_for_) {
            return true;
        }
        const auto whole =
            std::chrono::duration_cast<std::chrono::microseconds>(std::min<duration>(left, std::chrono::hours{1}));
        const auto most = whole * 7 / 8; // Linux' timer may be an eighth late, so poll(2) waits for the rest
        timeval limit{};
        limit.tv_sec = static_cast<decltype(limit.tv_sec)>(most.count() / 1'000'000);
        limit.tv_usec = static_cast<decltype(limit.tv_usec)>(most.count() % 1'000'000);
        if (::setsockopt(fd_, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit) != 0) {
            return false;
        }
        blocks_for_ = whole;
        return true;
    }

    bool wait(short events, time_point deadline) const noexcept {
        std::array<pollfd, 1> entry{{{fd_, events, 0}}};
        return wait_for(entry, deadline);
    }

    int fd_ = -1;
    bool owned_ = true;
    identity node_{};
    duration blocks_for_{0}; // how long SO_RCVTIMEO may take; only for the receiving thread
};

} // namespace distlock::detail
