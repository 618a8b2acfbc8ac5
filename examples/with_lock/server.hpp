// SPDX-License-Identifier: MIT
#pragma once

#include "options.hpp"

#include <distlock/endpoint.hpp>
#include <distlock/pool.hpp>
#ifdef WITH_LOCK_HAS_TLS
#include <distlock/openssl.hpp>
#endif

#include <algorithm>
#include <chrono>
#include <stdexcept>

namespace with_lock {

/// Connections to the chosen server, with TLS for rediss://.
inline distlock::pool<> connections_for(const options& chosen) {
    using namespace std::chrono_literals;
    // A cron job should run on a busy machine too. But a dead connection has to be noticed in time to renew the lock, and it keeps a free lock idle.
    const auto patience = std::clamp<std::chrono::milliseconds>(chosen.ttl / 10, 1s, 5s);
    distlock::hiredis_options options{.connect_timeout = patience,
                                      .command_timeout = std::min<std::chrono::milliseconds>(patience, 1500ms)};
    if (distlock::parse_url(chosen.url).tls) {
#ifdef WITH_LOCK_HAS_TLS
        options.tls = distlock::openssl{.ca_file = chosen.tls_ca,
                                        .certificate_file = chosen.tls_certificate,
                                        .key_file = chosen.tls_key,
                                        .server_name = chosen.tls_name};
#else
        throw std::runtime_error{"rediss:// needs OpenSSL, and this with_lock was built without it"};
#endif
    } else if (!(chosen.tls_ca + chosen.tls_certificate + chosen.tls_key + chosen.tls_name).empty()) {
        throw std::runtime_error{"the --tls-* options and the DISTLOCK_TLS_* variables need a rediss:// URL"};
    }
    return distlock::pool{chosen.url, options};
}

} // namespace with_lock
