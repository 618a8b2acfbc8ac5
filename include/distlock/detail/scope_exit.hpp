// SPDX-License-Identifier: MIT
#pragma once

#include <utility>

namespace distlock::inline v0_2::detail {

/// Calls a function at the end of its scope, also if an exception ends it. The function must not throw.
template <class Function>
class scope_exit {
public:
    explicit scope_exit(Function what) noexcept
        : what_{std::move(what)} {}
    scope_exit(const scope_exit&) = delete;
    scope_exit& operator=(const scope_exit&) = delete;
    ~scope_exit() { what_(); }

private:
    Function what_;
};

} // namespace distlock::inline v0_2::detail
