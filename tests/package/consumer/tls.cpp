// SPDX-License-Identifier: MIT
#include <distlock/hiredis.hpp>
#include <distlock/openssl.hpp>

int main() {
    const distlock::hiredis_connection redis{"rediss://127.0.0.1:1", {.tls = distlock::openssl{}}};
    return redis.address().empty() ? 1 : 0;
}
