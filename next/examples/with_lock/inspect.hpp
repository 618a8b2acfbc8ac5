// SPDX-License-Identifier: MIT
#pragma once

#include "options.hpp"

namespace with_lock {

/// Prints who holds the lock. Returns the exit code.
int inspect(const options& chosen);

} // namespace with_lock
