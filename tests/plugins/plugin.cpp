// SPDX-License-Identifier: MIT
#include "plugin.hpp"

#include <distlock/pool.hpp>
#include <distlock/redis_lock.hpp>

extern "C" bool ENTRY(const char* url, const char* key, bool (*inside)(const char* url), std::error_code& ec) {
    distlock::pool redis{url};
    distlock::redis_lock lock{redis, key};
    return lock.try_lock(ec) && (inside == nullptr || inside(url)) &&
           lock.release(ec) == distlock::release_outcome::released;
}
