// SPDX-License-Identifier: MIT
#pragma once

#include <cerrno>

namespace distlock::inline v0_2::detail {

/// Restores errno at the end of its scope. A guard unlocks between `return ::open(...)` and the caller's look at errno.
class kept_errno {
public:
    kept_errno() noexcept
        : before_{errno} {}
    kept_errno(const kept_errno&) = delete;
    kept_errno& operator=(const kept_errno&) = delete;
    ~kept_errno() { errno = before_; }

private:
    int before_;
};

} // namespace distlock::inline v0_2::detail
