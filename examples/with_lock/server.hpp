// SPDX-License-Identifier: MIT
#pragma once

#include "options.hpp"

#include <distlock/hiredis.hpp>
#ifdef WITH_LOCK_HAS_TLS
#include <distlock/openssl.hpp>
#endif

#include <stdexcept>

namespace with_lock {

inline distlock::hiredis_connection connection_for(const options& chosen) {
    if ((chosen.tls_ca + chosen.tls_certificate + chosen.tls_key + chosen.tls_name).empty()) {
        return distlock::hiredis_connection{chosen.url};
    }
#ifdef WITH_LOCK_HAS_TLS
    const distlock::openssl tls{.ca_file = chosen.tls_ca,
                                .certificate_file = chosen.tls_certificate,
                                .key_file = chosen.tls_key,
                                .server_name = chosen.tls_name};
    return distlock::hiredis_connection{chosen.url, {.tls = tls}};
#else
    throw std::runtime_error{"TLS needs OpenSSL, and this with_lock was built without it"};
#endif
}

} // namespace with_lock
