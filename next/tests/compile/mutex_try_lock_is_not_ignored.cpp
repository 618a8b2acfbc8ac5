// SPDX-License-Identifier: MIT
#include <distlock/mutex.hpp>

#include <chrono>

bool use(distlock::mutex& orders) {
#ifdef REJECT
    orders.try_lock();                                       // says: nodiscard
    orders.try_lock_for(std::chrono::seconds{1});            // says: nodiscard
    orders.try_lock_until(std::chrono::steady_clock::now()); // says: nodiscard
#endif
    return orders.try_lock();
}
