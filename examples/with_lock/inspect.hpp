// SPDX-License-Identifier: MIT
#pragma once

#include "options.hpp"

namespace with_lock {

/// Prints who holds the lock, and who waits for it. Returns the exit code.
int inspect(const options& chosen);

/// Prints the locks whose keys match `chosen.key`. Returns the exit code.
int list(const options& chosen);

} // namespace with_lock
