// SPDX-License-Identifier: MIT
#pragma once

/// <distlock/pool.hpp> and <distlock/redis_lock.hpp> without their inside, for programs in which many files use a lock.
/// Include it instead of those, and link distlock::compiled. Other headers of distlock may be included too.

#define DISTLOCK_COMPILED
#include "distlock/pool.hpp"       // IWYU pragma: export
#include "distlock/redis_lock.hpp" // IWYU pragma: export
#undef DISTLOCK_COMPILED
