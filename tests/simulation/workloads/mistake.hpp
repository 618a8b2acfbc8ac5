// SPDX-License-Identifier: MIT
#pragma once

#include "simulation/redis/planted.hpp"

#include <cstdint>
#include <initializer_list>
#include <string_view>
#include <vector>

namespace distlock::simulation {

/// A mistake that can be planted, and the workload that has to find it within its first seeds. If it does not, the simulation
/// is too weak.
struct mistake {
    std::string_view name;
    std::string_view workload;
    /// Empty if the mistake is in the headers, behind PLANTED(name) (mistakes_in_headers.cmake).
    planted_text in_scripts{};
    /// Most mistakes are found within the first hundred seeds. The rarest shows in about one seed of 500, and any change to the library
    /// reshuffles them.
    static constexpr std::uint64_t seeds = 5000;
};

/// All mistakes that this program can plant.
std::vector<mistake>& mistakes();

struct registered_mistakes {
    registered_mistakes(std::initializer_list<mistake> more) {
        mistakes().insert(mistakes().end(), more.begin(), more.end());
    }
};

} // namespace distlock::simulation
