// SPDX-License-Identifier: MIT
#include <distlock/pool.hpp>
#include <distlock/redis_lock.hpp>

#include <iostream>
#include <mutex>

int main() try {
    distlock::pool redis{"redis://127.0.0.1:6379"}; // one for the whole program
    distlock::redis_lock lock{redis, "orders:42"};

    const std::lock_guard guard{lock}; // waits in line, and keeps the lock until the end of the scope
    std::cout << "only one process on any machine is here at a time\n";
} catch (const std::exception& error) {
    std::cerr << error.what() << '\n'; // names the lock, the server and the reason
    return 1;
}
