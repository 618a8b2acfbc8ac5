// SPDX-License-Identifier: MIT
#pragma once

/// The exit codes that are not the command's own: those of flock(1) and timeout(1).
namespace with_lock::exit_code {

inline constexpr int lock_lost = 124;
inline constexpr int trouble = 125; ///< with_lock itself has failed
inline constexpr int cannot_run = 126;
inline constexpr int not_found = 127;
inline constexpr int signalled = 128; ///< plus the signal's number

/// For --inspect, --list and --force-release.
/// @{
inline constexpr int held = 0;
inline constexpr int freed = 0;
inline constexpr int free = 1;
inline constexpr int changed_hands = 2;
inline constexpr int not_forced = 3; ///< it needs --token, or only a min_hold keeps the lock
/// @}

} // namespace with_lock::exit_code
