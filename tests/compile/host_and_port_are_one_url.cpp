// SPDX-License-Identifier: MIT
#include <distlock/cluster.hpp>
#include <distlock/mutex.hpp>
#include <distlock/pool.hpp>
#include <distlock/sentinel.hpp>

#include <cstddef>

void use([[maybe_unused]] std::size_t length) {
#ifdef REJECT
    distlock::server one({"a", 6379});                                    // says: ambiguous
    distlock::server two({"redis://a", "redis://bc"});                    // says: ambiguous
    distlock::pool<> shared({"a", 6379});                                 // says: mistaken_url
    distlock::sentinel_connection set({{"a", 26379}, {"b", 26379}}, "m"); // says: ambiguous
    distlock::sentinel_connection pair({{"a:1", "bc:2"}}, "m");           // says: ambiguous
    distlock::cluster_connection cluster({{"a", 7000}, {"b", 7001}});     // says: ambiguous
#else
    distlock::server one{{"a:6379 and more", length}};
    distlock::pool<> shared{{"a:6379 and more", length}};
    distlock::sentinel_connection set{{"a:26379", "bc:26379"}, "m"};
    distlock::sentinel_connection empty{{}, "m"};
    distlock::cluster_connection cluster{{"a:7000", "bc:7001"}};
    distlock::cluster_connection braced{{{"a:7000"}, {"bc:7001"}}};
#endif
}
