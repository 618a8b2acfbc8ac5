// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/time.hpp"
#include "distlock/error.hpp"

#include <algorithm>
#include <chrono>
#include <system_error>

namespace distlock::inline v0_2::transport {

using detail::duration;
using detail::milliseconds;
using detail::never;
using detail::time_point;

inline void check_timeout(milliseconds timeout) {
    if (timeout <= timeout.zero() || timeout > std::chrono::hours{24}) {
        throw std::system_error{errc::invalid_argument, "a time-out is not between 1 ms and 24 hours"};
    }
}

/// Doubles a time-out after each one, until answers are quick again. A server that is only slow must not be buried in
/// new connections and repeated commands.
class timeout_factor {
public:
    duration times(duration usual) const noexcept { return usual * factor_; }
    void ran_out() noexcept { factor_ = std::min(2 * factor_, 8); }
    void answered(duration after, duration usual) noexcept { factor_ = after < usual / 4 ? 1 : factor_; }

private:
    int factor_ = 1;
};

} // namespace distlock::inline v0_2::transport
