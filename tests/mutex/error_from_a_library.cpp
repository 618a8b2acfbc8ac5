// SPDX-License-Identifier: MIT
//
// A user's shared library links the static distlock::mutex, and the program compares an error that it throws. This file
// is compiled as both.
#include <distlock/mutex.hpp>

#include <system_error>

void open_bad_url();

#ifdef users_library_EXPORTS
void open_bad_url() { const distlock::server redis{"no URL"}; }
#else
int main() try {
    open_bad_url();
    return 2;
} catch (const std::system_error& error) {
    return error.code() == distlock::errc::invalid_argument ? 0 : 1;
}
#endif
