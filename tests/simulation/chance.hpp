// SPDX-License-Identifier: MIT
#pragma once

#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <initializer_list>

namespace distlock::simulation {

/// Random decisions that depend only on a seed. The generator is splitmix64 (Steele, Lea and Flood, OOPSLA 2014).
class chance {
public:
    explicit chance(std::uint64_t seed) noexcept
        : state_{seed} {}

    std::uint64_t bits() noexcept {
        auto z = state_ += 0x9e3779b97f4a7c15;
        z = (z ^ (z >> 30U)) * 0xbf58476d1ce4e5b9;
        z = (z ^ (z >> 27U)) * 0x94d049bb133111eb;
        return z ^ (z >> 31U);
    }
    double unit() noexcept { return static_cast<double>(bits() >> 11U) * 0x1p-53; }
    bool happens(double probability) noexcept { return unit() < probability; }
    std::size_t below(std::size_t count) noexcept { return bits() % count; }

    /// Every order of magnitude is equally likely.
    std::chrono::nanoseconds between(std::chrono::nanoseconds low, std::chrono::nanoseconds high) noexcept {
        const double ratio = static_cast<double>(high.count()) / static_cast<double>(low.count());
        return std::chrono::duration_cast<std::chrono::nanoseconds>(low * std::pow(ratio, unit()));
    }

    template <class T>
    T one_of(std::initializer_list<T> choices) {
        return choices.begin()[below(choices.size())];
    }

private:
    std::uint64_t state_;
};

} // namespace distlock::simulation
