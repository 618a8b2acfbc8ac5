// SPDX-License-Identifier: MIT
#pragma once

#include <chrono>
#include <cmath>
#include <cstdint>
#include <random>

namespace chaos {

/// Random choices that are the same for the same seed.
class dice {
public:
    explicit dice(std::uint64_t seed)
        : source_{seed} {}

    /// 0 to `count` - 1.
    int below(int count) { return static_cast<int>(source_() % static_cast<std::uint64_t>(count)); }
    /// True once in `count` times.
    bool once_in(int count) { return below(count) == 0; }
    /// Log-uniform, to get times of every size: between 1 and 100 ms, half of them are below 10 ms.
    std::chrono::microseconds between(std::chrono::microseconds least, std::chrono::microseconds most) {
        const auto part = static_cast<double>(below(1 << 20)) / (1 << 20);
        const auto ratio = static_cast<double>(most.count()) / static_cast<double>(least.count());
        return std::chrono::duration_cast<std::chrono::microseconds>(least * std::pow(ratio, part));
    }

private:
    std::mt19937_64 source_;
};

} // namespace chaos
