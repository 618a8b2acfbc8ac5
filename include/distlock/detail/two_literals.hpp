// SPDX-License-Identifier: MIT
#pragma once

#include <cstddef>
#include <type_traits>

namespace distlock { // NOLINT(modernize-concat-nested-namespaces): mutex.hpp is C++11
inline namespace v0_2 {
namespace detail {

/// For deleted constructors. Without them, `{"a", "b"}` would compile as one string between two unrelated pointers. The compiler shows the name of
/// `Advice` in its error.
template <class Advice>
struct two_literals {
    template <std::size_t First, std::size_t Second>
    two_literals(const char (&)[First], const char (&)[Second]);
};
using several_keys = two_literals<struct use_a_multi_lock_for_several_keys>;
/// The same for `{{"a", "b"}}`, which would be a list of one such string.
struct list_in_double_braces {
    list_in_double_braces(two_literals<struct put_the_list_in_one_pair_of_braces>);
};

/// The same for two URLs, and for `{"host", 6379}`, which would be a string of 6379 characters.
template <class Advice>
struct two_parts : two_literals<Advice> {
    using two_literals<Advice>::two_literals;
    // NOLINTBEGIN(modernize-type-traits): mutex.hpp includes this in C++11
    template <std::size_t Size, class Port,
              class = typename std::enable_if<std::is_same<Port, int>::value ||
                                              std::is_same<Port, unsigned short>::value>::type>
    two_parts(const char (&)[Size], Port);
    // NOLINTEND(modernize-type-traits)
};
using mistaken_url = two_parts<struct write_one_url_with_its_port_for_each_server>;
/// A list of up to five of these. (An initializer_list would also take `{}`, which is a mistake with an error text of its own.)
struct mistaken_urls {
    static mistaken_url none();
    mistaken_urls(mistaken_url, mistaken_url = none(), mistaken_url = none(), mistaken_url = none(),
                  mistaken_url = none());
};

} // namespace detail
} // namespace v0_2
} // namespace distlock
