// SPDX-License-Identifier: MIT
#include <distlock/mutex.hpp>

#include <system_error>

#if __cplusplus >= 201402L
#error "distlock::mutex asks for a later standard than C++11"
#endif

// Needs no server: the socket does not exist.
int main() {
    distlock::server redis{"unix:///nonexistent/redis.sock"};
    distlock::mutex orders{redis, "orders:42"};
    try {
        static_cast<void>(orders.try_lock());
    } catch (const std::system_error& error) {
        return error.code() == distlock::errc::unreachable ? 0 : 1;
    }
    return 1;
}
