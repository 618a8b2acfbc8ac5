// SPDX-License-Identifier: MIT
#pragma once

#include <chrono>
#include <initializer_list>

namespace with_lock {

/// How long an inner with_lock is spared after its command has got KILL: it tries to release its lock for 10 s.
inline constexpr std::chrono::seconds time_to_release{12};

/// From now on this process adopts its orphaned descendants, so that signal_descendants() still finds them. Throws
/// std::runtime_error if there is no /proc in which to find them, or too few free file descriptors.
void keep_descendants();

/// Sends these signals to every process that descends from this one, whatever its group, session or terminal.
///
/// If the first one is TERM, or with `spares_with_lock`, an inner with_lock is told to end its command instead. TERM
/// for that command is left to it: many programs take a second one for "do not clean up".
void signal_descendants(std::initializer_list<int> signals, bool spares_with_lock = false);

/// Reaps all children that have ended, without waiting. Returns true if any are left.
bool has_children();

} // namespace with_lock
