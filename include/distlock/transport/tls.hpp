// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"

#include <expected>
#include <memory>
#include <string>
#include <string_view>

namespace distlock::inline v0_2::transport {

/// The client's side of one TLS connection. It only reads and writes memory.
class tls_filter {
public:
    using result = std::expected<void, engine::failure>;

    virtual ~tls_filter() = default;

    /// Takes octets from the server, and appends what they say to `plain`. The first call, with none, begins the
    /// handshake. A rejected certificate is errc::refused.
    virtual result decrypt(std::string_view wire, std::string& plain) = 0;
    /// Appends to `wire` what the filter itself has to say, and then `plain`, which is empty until is_established().
    virtual result encrypt(std::string_view plain, std::string& wire) = 0;
    virtual bool is_established() const = 0;
};

/// What hiredis_options::tls points to. All threads may use it at once.
class tls_provider {
public:
    virtual ~tls_provider() = default;

    /// A filter that only accepts a certificate for `host`. If that is an address, one for the name `alias` does too.
    virtual std::expected<std::unique_ptr<tls_filter>, engine::failure> filter_for(const std::string& host,
                                                                                   const std::string& alias) const = 0;
};

/// What a URL says about TLS, as in distlock::openssl.
struct tls_files {
    std::string ca_file{};
    std::string ca_directory{};
    std::string certificate_file{};
    std::string key_file{};
    std::string server_name{};
};

/// Set before main() by <distlock/openssl.hpp>, so that only the programs that include it need OpenSSL.
inline constinit std::shared_ptr<const tls_provider> (*tls_from_files)(const tls_files&) = nullptr;

} // namespace distlock::inline v0_2::transport
