// SPDX-License-Identifier: MIT
//
// A shared library that has its own copies of the headers' static variables, as a plugin has.
#include <distlock/detail/per_process.hpp>
#include <distlock/detail/sole_user.hpp>
#include <distlock/hiredis.hpp>

#include <array>
#include <string_view>
#include <system_error>

extern "C" __attribute__((visibility("default"))) int value_in_plugin(distlock::detail::per_process<int>& of) {
    return of.get();
}

extern "C" __attribute__((visibility("default"))) bool may_call_in_plugin(distlock::detail::sole_user& of) {
    std::error_code ec;
    return static_cast<bool>(distlock::detail::sole_user::call{of, ec});
}

extern "C" __attribute__((visibility("default"))) int forks_in_plugin() {
    return static_cast<int>(distlock::detail::fork_counter::it().count());
}

extern "C" __attribute__((visibility("default"))) void ping_in_plugin(distlock::hiredis_connection& over) {
    std::error_code ec;
    over.execute(std::array<std::string_view, 1>{"PING"}, distlock::lease_clock::time_point::max(), ec);
}
