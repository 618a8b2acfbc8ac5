// SPDX-License-Identifier: MIT
#pragma once

/// TLS by OpenSSL. Link distlock::openssl, or libssl and libcrypto. If any file of a program includes this, URLs that
/// begin with rediss work without the option `tls`.

#include "distlock/error.hpp"
#include "distlock/transport/openssl_filter.hpp"
#include "distlock/transport/tls.hpp"

#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <memory>
#include <string>
#include <system_error>

namespace distlock::inline v0_2 {

/// TLS by OpenSSL, for the option `tls` of any connection (include the connection's header too):
///
///     distlock::pool redis{"rediss://cache.example.net:6380", {.tls = distlock::openssl{.ca_file = "ca.pem"}}};
///
/// TLS 1.2 or later. The server's certificate is always verified, and has to name the host. Files are in PEM format and
/// are read once, when this is assigned to the option. Only `ca_directory` is read during handshakes.
///
/// If one side rejects the other's certificate, calls fail with errc::refused. That also ends a wait, unless the
/// connection has worked before: the certificate may be being replaced.
///
/// A call that talks to the server, unlock() included, empties the thread's OpenSSL error queue. And if your program
/// uses OpenSSL before this does, begin it with `OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr)`, or destroy all
/// locks and connections before it exits.
struct openssl {
    std::string ca_file{};          ///< authorities to trust; if this and ca_directory are empty: those of the system
    std::string ca_directory{};     ///< the same, as a directory prepared by `openssl rehash`
    std::string certificate_file{}; ///< our own certificate and its chain, for servers that ask for one
    std::string key_file{};         ///< its private key, not encrypted; empty: it is in certificate_file
    /// The name or address that the certificate must have; empty: the host that we connect to. With a dot in front, any
    /// subdomain matches (X509_check_host(3)).
    std::string server_name{};

    /// Makes the value for the option `tls`. Throws errc::invalid_argument for a file that cannot be used.
    operator std::shared_ptr<const transport::tls_provider>() const { // NOLINT(google-explicit-constructor)
        return std::make_shared<const transport::openssl_provider>(make_context(), server_name);
    }

private:
    [[noreturn]] static void refuse(const std::string& why) {
        throw std::system_error{errc::invalid_argument, "TLS: " + why};
    }

    /// OpenSSL only looks there during a handshake, and the program may change its directory before then.
    std::string lasting_directory() const {
        const auto is_open = [](const std::string& path) { return ::access((path + "/.").c_str(), X_OK) == 0; };
        if (!is_open(ca_directory)) {
            refuse(ca_directory + ": " + std::generic_category().message(errno));
        }
        if (ca_directory.contains(':')) { // crypto/x509/by_dir.c
            refuse(ca_directory + ": OpenSSL splits the path of a ca_directory at each colon; rename it");
        }
        std::array<char, PATH_MAX> here{};
        if (ca_directory.starts_with('/') || ::getcwd(here.data(), here.size()) == nullptr) {
            return ca_directory;
        }
        const auto whole = here.data() + ('/' + ca_directory);
        return whole.contains(':') || !is_open(whole) ? ca_directory : whole;
    }

    transport::openssl_ptr<SSL_CTX> make_context() const {
        const auto require = [](bool done, const std::string& what) {
            if (!done) {
                refuse(what + ": " + transport::openssl_complaint());
            }
        };
        if (certificate_file.empty() && !key_file.empty()) {
            refuse("a key_file needs a certificate_file");
        }
        for (const auto* const path : {&ca_file, &ca_directory, &certificate_file, &key_file, &server_name}) {
            if (path->contains('\0')) { // OpenSSL would cut it off there
                refuse("a path or the server_name contains a zero octet");
            }
            if (path->contains("-----BEGIN")) { // other messages repeat the path, and may end up in a log
                refuse("a path is expected, not the text of a certificate or a key");
            }
        }
#ifdef OPENSSL_INIT_NO_ATEXIT
        // Otherwise exit() frees what a connection's thread may still be using. Only the first use of OpenSSL decides.
        OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
#endif
        ERR_clear_error();
        transport::openssl_ptr<SSL_CTX> made{SSL_CTX_new(TLS_client_method())};
        auto* const context = made.get();
        require(context != nullptr, "OpenSSL");
        // The system's configuration may require a newer version.
        const auto oldest = std::max<long>(TLS1_2_VERSION, SSL_CTX_get_min_proto_version(context));
        require(SSL_CTX_set_min_proto_version(context, oldest) == 1, "TLS 1.2");
        SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
        SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION);
        // Otherwise OpenSSL would ask for a pass phrase at the terminal.
        SSL_CTX_set_default_passwd_cb(context, [](char*, int, int, void*) { return -1; });
        if (!ca_file.empty()) {
            require(SSL_CTX_load_verify_locations(context, ca_file.c_str(), nullptr) == 1, ca_file);
        }
        if (!ca_directory.empty()) {
            require(SSL_CTX_load_verify_locations(context, nullptr, lasting_directory().c_str()) == 1, ca_directory);
        }
        if (ca_file.empty() && ca_directory.empty()) {
            require(SSL_CTX_set_default_verify_paths(context) == 1, "the system's certificates");
        }
        const auto& key = key_file.empty() ? certificate_file : key_file;
        if (!key.empty()) {
            require(SSL_CTX_use_certificate_chain_file(context, certificate_file.c_str()) == 1, certificate_file);
            require(SSL_CTX_use_PrivateKey_file(context, key.c_str(), SSL_FILETYPE_PEM) == 1,
                    "the private key in " + key + " (it has to be there, not encrypted, and the certificate's)");
            // That has only compared the key with a certificate of the same type, such as RSA.
            require(SSL_CTX_check_private_key(context) == 1, "the private key in " + key + " is not the certificate's");
        }
        return made;
    }
};

namespace transport {

struct openssl_for_urls {
    openssl_for_urls() noexcept {
        tls_from_files = [](const tls_files& from) -> std::shared_ptr<const tls_provider> {
            return openssl{from.ca_file, from.ca_directory, from.certificate_file, from.key_file, from.server_name};
        };
    }
};
/// The priority puts it ahead of a connection that is a global variable in another file.
[[gnu::init_priority(1000)]] inline const openssl_for_urls registers_openssl;

} // namespace transport

} // namespace distlock::inline v0_2
