// SPDX-License-Identifier: MIT
#pragma once

#include "options.hpp"

namespace with_lock {

/// Takes the lock, runs the command while it is ours, and releases it. Returns the exit code.
int hold(options chosen);

} // namespace with_lock
