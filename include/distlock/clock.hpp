// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/needs_cxx23.hpp"

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <ctime>
#include <span>
#include <system_error>

#include <sys/random.h>

namespace distlock::inline v0_2 {

/// The clock that measures leases: Linux' CLOCK_BOOTTIME. Unlike `std::chrono::steady_clock` it goes on while the
/// machine is suspended, so a lease that has run out meanwhile is over at once.
struct lease_clock {
    /// The members that std::chrono's clocks have.
    /// @{
    using duration = std::chrono::nanoseconds;
    using rep = duration::rep;
    using period = duration::period;
    using time_point = std::chrono::time_point<lease_clock>;
    static constexpr bool is_steady = true;
    /// @}

    /// The time since the machine was started.
    static time_point now() noexcept {
        timespec t{};
        ::clock_gettime(CLOCK_BOOTTIME, &t);
        return time_point{std::chrono::seconds{t.tv_sec} + std::chrono::nanoseconds{t.tv_nsec}};
    }

    /// Blocks until `wake`.
    static void sleep_until(time_point wake) noexcept {
        const auto count = std::max<rep>(wake.time_since_epoch().count(), 0);
        const timespec until{count / std::nano::den, count % std::nano::den};
        while (::clock_nanosleep(CLOCK_BOOTTIME, TIMER_ABSTIME, &until, nullptr) == EINTR) {
        }
    }

    /// Fills `out` from the system's generator, or throws std::system_error. Nothing is kept in the process, so neither
    /// a fork nor a cloned machine repeats the octets.
    static void random_octets(std::span<std::byte> out) {
        while (!out.empty()) {
            const auto got = ::getrandom(out.data(), out.size(), 0);
            if (got > 0) {
                out = out.subspan(static_cast<std::size_t>(got));
            } else if (errno != EINTR) {
                throw std::system_error{errno, std::generic_category(), "getrandom"};
            }
        }
    }
};

} // namespace distlock::inline v0_2
