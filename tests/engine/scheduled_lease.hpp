// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/scheduled_renewal.hpp"

#include <string>
#include <utility>

namespace distlock::test {

/// What a watchdog sees of a lock that was granted at `now`. Its key is "k", so the token tells leases apart.
struct scheduled_lease {
    scheduled_lease(std::string name, lease_clock::time_point now, lock_options chosen)
        : token{std::move(name)}
        , options{std::move(chosen)} {
        held.grant(now, now, options.ttl);
        renewal.lease.begin();
    }

    std::string key = "k";
    std::string token;
    lock_options options;
    protocol::exclusive exclusive;
    detail::hold held;
    detail::notices told{key, options.observe};
    scheduled_renewal renewal{{exclusive, key, token, held, told, options}};
};

} // namespace distlock::test
