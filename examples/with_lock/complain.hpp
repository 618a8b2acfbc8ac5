// SPDX-License-Identifier: MIT
#pragma once

#include "options.hpp"
#include "text.hpp"

#include <iostream>
#include <string>

namespace with_lock {

/// Writes a message to stderr, in one piece.
inline void complain(const std::string& what) { std::cerr << "with_lock: " + what + '\n'; }

/// The same about the lock.
inline void complain(const options& about, const std::string& what) {
    complain("lock \"" + escaped(about.key) + "\" at " + about.address + ": " + what);
}

} // namespace with_lock
