// SPDX-License-Identifier: MIT
#pragma once

/// All locks but distlock::mutex. Include a connection as well, for example <distlock/pool.hpp>.

// IWYU pragma: begin_exports
#include "distlock/inspect.hpp"
#include "distlock/multi_lock.hpp"
#include "distlock/process_lock.hpp"
#include "distlock/read_write_lock.hpp"
#include "distlock/recursive_lock.hpp"
#include "distlock/redis_lock.hpp"
#include "distlock/redlock.hpp"
#include "distlock/semaphore.hpp"
#include "distlock/watchdog.hpp"
#include "distlock/while_held.hpp"
// IWYU pragma: end_exports
