// SPDX-License-Identifier: MIT
#include <distlock/hiredis.hpp>
#include <distlock/pool.hpp>

void use() {
#ifdef REJECT
    distlock::hiredis_connection redis({"redis://a", "redis://bc"}); // says: mistaken_url
    distlock::pool<> shared({"redis://a", "redis://bc"});            // says: mistaken_url
#else
    distlock::hiredis_connection redis{"redis://a"};
    distlock::hiredis_connection named{{.host = "a"}};
    distlock::pool shared{"redis://a"};
#endif
}
