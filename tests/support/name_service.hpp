// SPDX-License-Identifier: MIT
#pragma once

namespace distlock::test {

/// Leads to 127.0.0.2 and 127.0.0.1, in that order. Using it links our getaddrinfo(), which the sanitizers' own would
/// otherwise keep out of the program.
extern const char* const host_with_ordered_addresses;

/// While it exists, no look-up of a host name in this process returns. (Numeric addresses need no look-up.)
class silent_name_service {
public:
    silent_name_service();
    silent_name_service(const silent_name_service&) = delete;
    silent_name_service& operator=(const silent_name_service&) = delete;
    ~silent_name_service();
};

} // namespace distlock::test
