// SPDX-License-Identifier: MIT
#pragma once

#include <string_view>

namespace distlock::simulation {

/// The breach of a safety rule that is switched on, if any. breaches.cmake lists them.
inline std::string_view planted_breach;

inline bool planted(std::string_view name) noexcept { return planted_breach == name; }

} // namespace distlock::simulation
