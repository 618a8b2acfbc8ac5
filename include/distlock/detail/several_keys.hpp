// SPDX-License-Identifier: MIT
#pragma once

#include <cstddef>

namespace distlock::detail {

/// For deleted constructors. Without them, `{"a", "b"}` would compile as a std::string between two unrelated pointers, and lock neither key.
/// The compiler shows this name in its error.
struct use_a_multi_lock_for_several_keys {
    template <std::size_t First, std::size_t Second>
    use_a_multi_lock_for_several_keys(const char (&)[First], const char (&)[Second]);
};

} // namespace distlock::detail
