// SPDX-License-Identifier: MIT
#pragma once

#include <cerrno>
#include <chrono>
#include <cstddef>
#include <ctime>

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/stat.h>

// Not <sys/ioctl.h>, whose macros CTRL, CMIN, CTIME and so on would clash with names in the user's program.
#if defined(__linux__) && __has_include(<asm/ioctls.h>)
#include <asm/ioctls.h>
#include <sys/syscall.h>
#include <unistd.h>
#endif

/// Everything in which Linux, FreeBSD and macOS differ. Only Linux is tested. The rest follows the manuals of the other
/// two.
namespace distlock::detail::on_this_system {

/// A clock that continues while the machine is suspended.
#ifdef __linux__
inline constexpr clockid_t lease_time = CLOCK_BOOTTIME;
#else
inline constexpr clockid_t lease_time = CLOCK_MONOTONIC;
#endif

/// True if a signal always ends a blocking recv(2) with SO_RCVTIMEO, even if the program's handler has SA_RESTART.
#ifdef __linux__
inline constexpr bool signals_end_recv = true;
#else
inline constexpr bool signals_end_recv = false;
#endif

/// The socket option for how long a TCP connection is idle before the first keepalive probe.
#ifdef __APPLE__
inline constexpr int idle_before_probes = TCP_KEEPALIVE;
#else
inline constexpr int idle_before_probes = TCP_KEEPIDLE;
#endif

/// Returns how many octets the other end of a TCP connection has not acknowledged (SIOCOUTQ or TIOCOUTQ in tcp(7)); 0 if that is unknown.
inline std::size_t unacknowledged([[maybe_unused]] int fd) noexcept {
    int count = 0;
#if defined(__linux__) && __has_include(<asm/ioctls.h>)
    ::syscall(SYS_ioctl, fd, TIOCOUTQ, &count);
#endif
    return static_cast<std::size_t>(count);
}

/// Returns when a file was last written, which for a Unix socket is when bind(2) has made it; zero if there is no such file.
inline std::chrono::nanoseconds modified_at(const char* path) noexcept {
    struct stat file{};
    ::stat(path, &file);
#ifdef __APPLE__
    const auto time = file.st_mtimespec;
#else
    const auto time = file.st_mtim;
#endif
    return std::chrono::seconds{time.tv_sec} + std::chrono::nanoseconds{time.tv_nsec};
}

inline timespec in_timespec(std::chrono::nanoseconds time) noexcept {
    const auto whole = std::chrono::floor<std::chrono::seconds>(time);
    return {static_cast<decltype(timespec::tv_sec)>(whole.count()),
            static_cast<decltype(timespec::tv_nsec)>((time - whole).count())};
}

#ifndef __APPLE__

inline constexpr int send_flags = MSG_DONTWAIT | MSG_NOSIGNAL;
inline void never_raises_sigpipe(int /*fd*/) noexcept {}

/// As ppoll(2), without a signal mask.
inline int poll(pollfd* entries, std::size_t count, std::chrono::nanoseconds longest) noexcept {
    const auto limit = in_timespec(longest);
    return ::ppoll(entries, static_cast<nfds_t>(count), &limit, nullptr);
}

/// Returns a non-blocking socket that exec(3) closes.
inline int stream_socket(int family) noexcept {
    return ::socket(family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
}

/// Returns how many octets it has filled, or -1 with errno set.
inline std::ptrdiff_t random_octets(void* into, std::size_t size) noexcept { return ::getrandom(into, size, 0); }

/// @{ For a condition variable whose time-outs a change of the system's time does not affect.
inline void make(pthread_cond_t& condition) noexcept {
    pthread_condattr_t by_clock{};
    ::pthread_condattr_init(&by_clock);
    ::pthread_condattr_setclock(&by_clock, CLOCK_MONOTONIC);
    ::pthread_cond_init(&condition, &by_clock);
    ::pthread_condattr_destroy(&by_clock);
}
inline void wait_for(pthread_cond_t& condition, pthread_mutex_t& mutex, std::chrono::nanoseconds longest) noexcept {
    timespec t{};
    ::clock_gettime(CLOCK_MONOTONIC, &t);
    t = in_timespec(std::chrono::seconds{t.tv_sec} + std::chrono::nanoseconds{t.tv_nsec} + longest);
    ::pthread_cond_timedwait(&condition, &mutex, &t);
}
/// @}

#else // macOS

inline constexpr int send_flags = MSG_DONTWAIT;
inline void never_raises_sigpipe(int fd) noexcept {
    if (const int on = 1; fd >= 0) { // (else errno has to keep the reason)
        ::setsockopt(fd, SOL_SOCKET, SO_NOSIGPIPE, &on, sizeof on);
    }
}

inline int poll(pollfd* entries, std::size_t count, std::chrono::nanoseconds longest) noexcept {
    const auto limit = std::chrono::ceil<std::chrono::milliseconds>(longest);
    return ::poll(entries, static_cast<nfds_t>(count), static_cast<int>(limit.count()));
}

inline int stream_socket(int family) noexcept {
    const int fd = ::socket(family, SOCK_STREAM, 0);
    if (fd >= 0) {
        ::fcntl(fd, F_SETFD, FD_CLOEXEC);
        ::fcntl(fd, F_SETFL, O_NONBLOCK);
    }
    return fd;
}

inline std::ptrdiff_t random_octets(void* into, std::size_t size) noexcept {
    constexpr std::size_t longest = 256;
    const auto now = size < longest ? size : longest;
    return ::getentropy(into, now) == 0 ? static_cast<std::ptrdiff_t>(now) : -1;
}

inline void make(pthread_cond_t& condition) noexcept { ::pthread_cond_init(&condition, nullptr); }
inline void wait_for(pthread_cond_t& condition, pthread_mutex_t& mutex, std::chrono::nanoseconds longest) noexcept {
    const auto t = in_timespec(longest);
    ::pthread_cond_timedwait_relative_np(&condition, &mutex, &t);
}

#endif

} // namespace distlock::detail::on_this_system
