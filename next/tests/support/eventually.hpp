// SPDX-License-Identifier: MIT
#pragma once

#include <chrono>
#include <thread>

namespace distlock::test {

/// How long tests wait for something that should happen at once. This is generous, for a busy machine; only a failing
/// test takes so long.
inline constexpr std::chrono::milliseconds patience = std::chrono::seconds{10};

/// Checks `condition` again and again until it holds. Returns false if it does not within `limit`.
template <class Condition>
bool eventually(Condition&& condition, std::chrono::milliseconds limit = patience) {
    const auto end = std::chrono::steady_clock::now() + limit;
    while (!condition()) {
        if (std::chrono::steady_clock::now() >= end) {
            return false;
        }
        std::this_thread::sleep_for(std::chrono::milliseconds{1});
    }
    return true;
}

} // namespace distlock::test
