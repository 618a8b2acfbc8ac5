// SPDX-License-Identifier: MIT
//
// The target distlock::compiled: see compiled.hpp. The definitions stay inline, so that they do not clash with those in
// a file that includes the whole headers.
#define DISTLOCK_DEFINITION [[gnu::used]] inline
#include "distlock/pool.hpp"
#include "distlock/redis_lock.hpp"
