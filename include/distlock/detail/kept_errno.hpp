// SPDX-License-Identifier: MIT
#pragma once

#include <cerrno>

namespace distlock::detail {

/// Restores errno at the end of its scope. A guard unlocks between `return ::open(...)` and the caller's look at errno.
///
/// Not inlined, because the compiler would keep the address of errno, and a fiber may continue in another thread.
class kept_errno {
public:
    [[gnu::noinline]] kept_errno() noexcept
        : before_{errno} {}
    kept_errno(const kept_errno&) = delete;
    kept_errno& operator=(const kept_errno&) = delete;
    [[gnu::noinline]] ~kept_errno() { errno = before_; }

private:
    int before_;
};

} // namespace distlock::detail
