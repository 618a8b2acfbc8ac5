// SPDX-License-Identifier: MIT
#pragma once

namespace distlock::test {

/// 127.0.0.2 and 127.0.0.1, which change places at each look-up.
inline constexpr const char* host_with_two_addresses = "two.test";
/// The same two, always with 127.0.0.2 first.
inline constexpr const char* host_with_ordered_addresses = "ordered.test";
/// 127.0.0.1 to 127.0.0.4, in that order.
inline constexpr const char* host_with_four_addresses = "four.test";

/// While it exists, no look-up of a host name in this process returns. (Numeric addresses need no look-up.)
class silent_name_service {
public:
    silent_name_service();
    silent_name_service(const silent_name_service&) = delete;
    silent_name_service& operator=(const silent_name_service&) = delete;
    ~silent_name_service();
};

} // namespace distlock::test
