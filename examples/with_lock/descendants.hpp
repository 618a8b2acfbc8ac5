// SPDX-License-Identifier: MIT
#pragma once

#include <initializer_list>

namespace with_lock {

/// From now on this process adopts its orphaned descendants, so that signal_descendants() still finds them.
void keep_descendants();

/// Sends these signals to every process that descends from this one, whatever its group, session or terminal.
void signal_descendants(std::initializer_list<int> signals);

} // namespace with_lock
