// SPDX-License-Identifier: MIT
#pragma once

#include <distlock/clock.hpp>
#include <distlock/hiredis.hpp>

#include <chrono>

namespace with_lock {

/// The lock is freed after an outage that ends within this time.
inline constexpr std::chrono::seconds longest_outage{5};

/// For how long to let the connection go on with an undo. It may begin to connect just before the outage ends. That has to time out, before the next
/// connection can bring the undo.
inline std::chrono::milliseconds time_to_undo(const distlock::hiredis_options& limits) {
    constexpr std::chrono::milliseconds next_connection{1500};
    return longest_outage + (limits.tls ? 4 : 1) * limits.connect_timeout + next_connection;
}

/// Repeats a command for some time, above all a release: nobody does that once this process has ended. `is_over` tries once. Returns its last result.
template <class Clock = distlock::lease_clock, class Try>
bool keep_trying(distlock::lease_clock::time_point lease_ends_at, Try is_over) {
    using namespace std::chrono_literals;
    // A try that begins in an outage may fail long after its end. So the last one has to begin after this time.
    const auto longest_outage_ends_at = Clock::now() + longest_outage;
    for (;;) {
        const bool is_last = Clock::now() >= longest_outage_ends_at;
        if (is_over()) {
            return true;
        }
        if (is_last || Clock::now() >= lease_ends_at) {
            return false;
        }
        Clock::sleep_until(Clock::now() + 100ms);
    }
}

} // namespace with_lock
