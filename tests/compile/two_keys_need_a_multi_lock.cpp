// SPDX-License-Identifier: MIT
#include "silent_connection.hpp"

#include <distlock/inspect.hpp>
#include <distlock/multi_lock.hpp>
#include <distlock/mutex.hpp>
#include <distlock/process_lock.hpp>
#include <distlock/read_write_lock.hpp>
#include <distlock/recursive_lock.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/semaphore.hpp>

using conn = silent_connection;
using plain = distlock::redis_lock<conn>;

void use(conn& server, const distlock::server& any, const char* first, const char* last, std::error_code& ec) {
    distlock::multi_lock both{server, {"a", "bc"}};
    distlock::redis_lock range{server, {first, last}};
#ifdef REJECT
    distlock::redis_lock<conn> lock(server, {"a", "bc"});                                       // says: ambiguous
    distlock::read_write_lock<conn> shared(server, {"a", "bc"});                                // says: ambiguous
    distlock::semaphore<conn> some(server, {"a", "bc"}, 2);                                     // says: ambiguous
    distlock::process_lock<plain> all(server, {"a", "bc"});                                     // says: ambiguous
    distlock::recursive_lock<plain> again(server, {"a", "bc"}, {}, distlock::retry::backoff{}); // says: ambiguous
    distlock::mutex older(any, {"a", "bc"});                                                    // says: ambiguous
    distlock::multi_lock<conn> nested(server, {{"a", "bc"}});                                   // says: ambiguous
    distlock::inspect(server, {"a", "bc"});                                                     // says: ambiguous
    distlock::inspect(server, {"a", "bc"}, ec);                                                 // says: ambiguous
#else
    distlock::multi_lock none{server, {}};
    distlock::multi_lock one{server, {{"a"}}};
    distlock::multi_lock each{server, {{"a"}, {"bc"}}};
    distlock::inspect(server, {"a"}, ec);
    distlock::process_lock<plain> all{server, {"a"}};
    distlock::recursive_lock<plain> again{server, "a", {}, distlock::retry::backoff{}};
    distlock::mutex older{any, {"a"}};
    distlock::redis_lock lock{server, {"a"}};
    distlock::redis_lock part{server, {"abc", 2}, {.fenced = true}};
    distlock::read_write_lock shared{server, "a"};
    distlock::semaphore some{server, "a", 2};
#endif
}
