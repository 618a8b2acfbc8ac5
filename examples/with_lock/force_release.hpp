// SPDX-License-Identifier: MIT
#pragma once

#include "options.hpp"

namespace with_lock {

/// Prints the lock as inspect() does, and frees the holder that it has shown. Returns the exit code.
int force_release(const options& chosen);

} // namespace with_lock
