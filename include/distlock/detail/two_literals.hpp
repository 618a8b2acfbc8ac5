// SPDX-License-Identifier: MIT
#pragma once

#include <cstddef>

namespace distlock { // NOLINT(modernize-concat-nested-namespaces): mutex.hpp is C++11
namespace detail {

/// For deleted constructors. Without them, `{"a", "b"}` would compile as one string between two unrelated pointers. The compiler shows the name of
/// `Advice` in its error.
template <class Advice>
struct two_literals {
    template <std::size_t First, std::size_t Second>
    two_literals(const char (&)[First], const char (&)[Second]);
};
using several_keys = two_literals<struct use_a_multi_lock_for_several_keys>;
using several_urls = two_literals<struct several_urls_need_a_cluster_a_quorum_or_sentinels>;
/// The same for `{{"a", "b"}}`, which would be a list of one such string.
struct keys_in_double_braces {
    keys_in_double_braces(two_literals<struct put_the_keys_in_one_pair_of_braces>);
};

} // namespace detail
} // namespace distlock
