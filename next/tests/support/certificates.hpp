// SPDX-License-Identifier: MIT
#pragma once

#include "support/redis_server.hpp"
#include "support/temp_dir.hpp"

#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

#include <array>
#include <cstdio>
#include <memory>
#include <stdexcept>
#include <string>

namespace distlock::test {

/// Issues certificates that nobody else trusts. Needs OpenSSL 3.
class authority {
public:
    authority()
        : own_{make("authority", nullptr, "CA:TRUE", 1)} {
        write(ca_file(), own_);
        std::array<char, 16> name{}; // the name that `openssl rehash` would give it
        std::snprintf(name.data(), name.size(), "%08lx.0", X509_subject_name_hash(own_.certificate.get()));
        write(file(name.data()), own_);
    }

    std::string ca_file() const { return file("ca.pem"); }
    std::string ca_directory() const { return dir_.path().string(); }

    /// Writes a certificate and its key into one file, and returns the path. `names` are given as in
    /// "DNS:localhost,IP:127.0.0.1". The certificate expires after `days`; if that is negative, it has already expired.
    std::string issue(const std::string& names, int days = 1) {
        const auto path = file(std::to_string(++issued_) + ".pem");
        write(path, make("somebody", names.c_str(), "CA:FALSE", days));
        return path;
    }

    /// Writes an Ed25519 key, which fits none of these certificates, and returns the path.
    std::string key_of_another_type() const {
        identity made = make("somebody", nullptr, "CA:FALSE", 1);
        made.key.reset(EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519"));
        write(file("other.pem"), made);
        return file("other.pem");
    }

    /// Options of a server that uses TLS on its port, with this certificate.
    redis_server_options server(const std::string& certificate, bool asks_for_a_certificate = false) const {
        return {.args = {"--tls-cert-file", certificate, "--tls-key-file", certificate, "--tls-ca-cert-file", ca_file(),
                         "--tls-auth-clients", asks_for_a_certificate ? "yes" : "no"},
                .tls = true};
    }
    redis_server_options server() { return server(issue("DNS:localhost,IP:127.0.0.1")); }

private:
    template <class T, void (*Free)(T*)>
    struct free_with {
        void operator()(T* it) const noexcept { Free(it); }
    };
    template <class T, void (*Free)(T*)>
    using owned = std::unique_ptr<T, free_with<T, Free>>;

    struct identity {
        owned<EVP_PKEY, &EVP_PKEY_free> key{EVP_EC_gen("P-256")};
        owned<X509, &X509_free> certificate{X509_new()};
    };

    static void must(bool done) {
        if (!done) {
            throw std::runtime_error{"OpenSSL makes no certificate"};
        }
    }

    /// Makes a certificate that is signed with the authority's key. The first one, the authority's own, signs itself.
    identity make(const char* who, const char* names, const char* constraints, int days) const {
        identity made;
        auto* const it = made.certificate.get();
        must(made.key && it != nullptr);
        const auto& signer = own_.key ? own_ : made;
        constexpr long day = 24L * 60 * 60;
        X509_set_version(it, 2);
        ASN1_INTEGER_set(X509_get_serialNumber(it), issued_ + 1);
        X509_gmtime_adj(X509_getm_notBefore(it), -30 * day);
        X509_gmtime_adj(X509_getm_notAfter(it), days * day);
        X509_set_pubkey(it, made.key.get());
        X509_NAME_add_entry_by_txt(X509_get_subject_name(it), "CN", MBSTRING_ASC,
                                   reinterpret_cast<const unsigned char*>(who), -1, -1, 0);
        X509_set_issuer_name(it, X509_get_subject_name(signer.certificate.get()));
        add(*it, NID_basic_constraints, constraints);
        if (names != nullptr) {
            add(*it, NID_subject_alt_name, names);
        }
        must(X509_sign(it, signer.key.get(), EVP_sha256()) > 0);
        return made;
    }
    static void add(X509& to, int what, const char* value) {
        const owned<X509_EXTENSION, &X509_EXTENSION_free> made{X509V3_EXT_conf_nid(nullptr, nullptr, what, value)};
        must(made && X509_add_ext(&to, made.get(), -1) == 1);
    }

    std::string file(const std::string& name) const { return (dir_.path() / name).string(); }
    static void write(const std::string& path, const identity& what) {
        const std::unique_ptr<std::FILE, int (*)(std::FILE*)> out{std::fopen(path.c_str(), "w"), &std::fclose};
        must(out && PEM_write_X509(out.get(), what.certificate.get()) == 1 &&
             PEM_write_PrivateKey(out.get(), what.key.get(), nullptr, nullptr, 0, nullptr, nullptr) == 1);
    }

    temp_dir dir_;
    int issued_ = 0;
    identity own_{nullptr, nullptr};
};

} // namespace distlock::test
