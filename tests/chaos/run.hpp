// SPDX-License-Identifier: MIT
#pragma once

#include <chrono>
#include <cstdint>
#include <string>

namespace chaos {

/// Runs workers that share one lock, on servers of its own, with the faults of this seed, and prints the result.
/// Returns false if something is wrong.
bool run(const std::string& lock, std::uint64_t seed, std::chrono::seconds duration);

} // namespace chaos
