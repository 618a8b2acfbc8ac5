// SPDX-License-Identifier: MIT
#include "silent_connection.hpp"

#include <distlock/inspect.hpp>
#include <distlock/process_lock.hpp>
#include <distlock/recursive_lock.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/watchdog.hpp>

#include <chrono>
#include <string>

struct redisContext;
using lock_type = distlock::redis_lock<silent_connection>;

void use([[maybe_unused]] silent_connection& server, [[maybe_unused]] redisContext* context) {
    using namespace std::chrono_literals;
    const std::string url = "redis://127.0.0.1";
#ifdef REJECT
    distlock::redis_lock lock{"redis://127.0.0.1", "key"};                             // says: pass a connection
    distlock::redis_lock slow{url, "key", {.ttl = 5s}, distlock::retry::sleep{200ms}}; // says: pass a connection
    distlock::redis_lock some{context, "key", {.ttl = 5s}};                            // says: pass a connection
    distlock::watchdog watchdog{silent_connection{}};                                  // says: pass a connection
    distlock::inspect("a", "key");                                                     // says: pass a connection
    distlock::process_lock<lock_type> shared{"ab", "key"};                             // says: pass a connection
    distlock::recursive_lock<lock_type> again{"abc", "key"};                           // says: pass a connection
#else
    distlock::redis_lock lock{server, "key"};
    distlock::redis_lock slow{server, "key", {.ttl = 5s}, distlock::retry::sleep{200ms}};
    distlock::redis_lock some{server, "key", {.ttl = 5s}};
    distlock::watchdog watchdog{server};
    distlock::inspect(server, "key");
    distlock::process_lock<lock_type> shared{server, "key"};
    distlock::recursive_lock<lock_type> again{server, "key"};
#endif
}
