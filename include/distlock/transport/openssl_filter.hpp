// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"
#include "distlock/error.hpp"
#include "distlock/transport/tls.hpp"

#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509_vfy.h>
#include <openssl/x509v3.h>

#include <array>
#include <climits>
#include <cstddef>
#include <expected>
#include <memory>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock::inline v0_2::transport {

struct openssl_deleter {
    void operator()(SSL_CTX* it) const noexcept { SSL_CTX_free(it); }
    void operator()(SSL* it) const noexcept { SSL_free(it); }
};
template <class T>
using openssl_ptr = std::unique_ptr<T, openssl_deleter>;

/// The text of this thread's first OpenSSL error, or an empty one. Clears OpenSSL's error queue.
inline std::string openssl_complaint() {
    const auto code = ERR_get_error();
    ERR_clear_error();
    if (code == 0) {
        return {};
    }
    if (ERR_GET_LIB(code) == ERR_LIB_SYS) {
        return std::generic_category().message(ERR_GET_REASON(code));
    }
    const char* const words = ERR_reason_error_string(code);
    return words != nullptr ? words : "error " + std::to_string(code);
}

/// OpenSSL only reads and writes memory here (BIO_s_mem(3)), so no call waits, and no SSL_write(3) ends halfway. There
/// is no close_notify at the end: RESP shows by itself whether a command is whole.
class openssl_filter final : public tls_filter {
public:
    /// Returns false if OpenSSL reports an error. See tls_provider::filter_for().
    bool prepare(SSL_CTX& context, std::string name, const std::string& alias) {
        if (!alias.empty() && is_address(name) && !is_address(alias)) {
            address_ = std::exchange(name, alias);
        }
        if (name.ends_with('.')) {
            name.pop_back(); // certificates and RFC 6066 (section 3) leave the final dot out
        }
        ERR_clear_error();
        tls_.reset(SSL_new(&context));
        if (!tls_) {
            return false;
        }
        auto* const in = BIO_new(BIO_s_mem());
        auto* const out = BIO_new(BIO_s_mem());
        SSL_set_bio(tls_.get(), in, out); // which owns them now
        SSL_set_connect_state(tls_.get());
        if (in == nullptr || out == nullptr) {
            return false;
        }
        if (!address_.empty()) {
            SSL_set_verify(tls_.get(), SSL_VERIFY_PEER, &accepts_address);
            SSL_set_ex_data(tls_.get(), 0, this);
        }
        auto* const wanted = SSL_get0_param(tls_.get());
        if (X509_VERIFY_PARAM_set1_ip_asc(wanted, name.c_str()) == 1) {
            return true;
        }
        ERR_clear_error();
        // An empty name would accept any certificate. SSL_ctrl() is SSL_set_tlsext_host_name() without its C cast.
        return !name.empty() && X509_VERIFY_PARAM_set1_host(wanted, name.data(), name.size()) == 1 &&
               SSL_ctrl(tls_.get(), SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name, name.data()) == 1;
    }

    result decrypt(std::string_view wire, std::string& plain) override {
        ERR_clear_error();
        if (!wire.empty() && BIO_write(SSL_get_rbio(tls_.get()), wire.data(), static_cast<int>(wire.size())) <= 0) {
            return trouble();
        }
        std::array<char, 16384> octets; // not initialised: SSL_read_ex() fills what is used
        for (std::size_t count = 0; SSL_read_ex(tls_.get(), octets.data(), octets.size(), &count) == 1;) {
            plain.append(octets.data(), count);
        }
        is_established_ = is_established_ || SSL_is_init_finished(tls_.get()) == 1;
        return SSL_get_error(tls_.get(), 0) == SSL_ERROR_WANT_READ ? result{} : trouble();
    }

    result encrypt(std::string_view plain, std::string& wire) override {
        ERR_clear_error();
        std::size_t count = 0;
        if (!plain.empty() && SSL_write_ex(tls_.get(), plain.data(), plain.size(), &count) != 1) {
            return trouble();
        }
        auto* const from = SSL_get_wbio(tls_.get());
        if (const auto size = BIO_ctrl_pending(from); size > 0) {
            wire.resize(wire.size() + size);
            BIO_read_ex(from, wire.data() + wire.size() - size, size, &count);
        }
        return {};
    }

    bool is_established() const override { return is_established_; }

private:
    static bool is_address(const std::string& host) {
        auto* const octets = a2i_IPADDRESS(host.c_str());
        const bool is_one = octets != nullptr;
        ASN1_OCTET_STRING_free(octets);
        return is_one;
    }

    /// Given a name and an address, OpenSSL would require both. So it gets the name, and this lets the address do.
    static int accepts_address(int is_well, X509_STORE_CTX* check) {
        if (is_well == 1 || X509_STORE_CTX_get_error(check) != X509_V_ERR_HOSTNAME_MISMATCH) {
            return is_well;
        }
        const auto* const tls =
            static_cast<SSL*>(X509_STORE_CTX_get_ex_data(check, SSL_get_ex_data_X509_STORE_CTX_idx()));
        const auto* const self = static_cast<const openssl_filter*>(SSL_get_ex_data(tls, 0));
        if (self == nullptr || X509_check_ip_asc(X509_STORE_CTX_get0_cert(check), self->address_.c_str(), 0) != 1) {
            return 0;
        }
        X509_STORE_CTX_set_error(check, X509_V_OK);
        return 1;
    }

    static const char* advice_for(long verdict) noexcept {
        switch (verdict) {
        case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
        case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
        case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
        case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
            return " (to trust the server's authority, give its certificate as ca_file)";
        case X509_V_ERR_HOSTNAME_MISMATCH:
        case X509_V_ERR_IP_ADDRESS_MISMATCH:
            return " (if the certificate is meant to have another name, give that as server_name)";
        default:
            return "";
        }
    }

    /// True if we do not trust the server, or if it rejects us in an alert, which OpenSSL reports as its number plus
    /// SSL_AD_REASON_OFFSET. With TLS 1.3 that comes after the handshake. "Internal error" is not about us.
    static bool is_rejection(unsigned long code) noexcept {
        const int reason = ERR_GET_LIB(code) == ERR_LIB_SSL ? ERR_GET_REASON(code) : 0;
        const bool is_alert = reason > SSL_AD_REASON_OFFSET && reason <= SSL_AD_REASON_OFFSET + UCHAR_MAX;
        return reason == SSL_R_CERTIFICATE_VERIFY_FAILED || (is_alert && reason != SSL_R_TLSV1_ALERT_INTERNAL_ERROR);
    }

    result trouble() const {
        const bool is_rejected = is_rejection(ERR_peek_last_error());
        std::string why = openssl_complaint();
        if (const auto verdict = SSL_get_verify_result(tls_.get()); verdict != X509_V_OK) {
            why = std::string{"certificate verify failed: "} + X509_verify_cert_error_string(verdict) +
                  advice_for(verdict);
        }
        if (why.empty()) {
            return std::unexpected{engine::failure{errc::unreachable, "the server closed the connection"}};
        }
        return std::unexpected{engine::failure{is_rejected ? errc::refused : errc::unreachable,
                                               (is_established_ ? "TLS: " : "TLS handshake: ") + why,
                                               is_rejected ? engine::outlook::final : engine::outlook::down}};
    }

    openssl_ptr<SSL> tls_;
    std::string address_; // that the certificate may have instead of the name
    bool is_established_ = false;
};

class openssl_provider final : public tls_provider {
public:
    /// `server_name`: the name that has to be in the certificate; empty: the host that we connect to.
    openssl_provider(openssl_ptr<SSL_CTX> context, std::string server_name)
        : context_{std::move(context)}
        , server_name_{std::move(server_name)} {}

    std::expected<std::unique_ptr<tls_filter>, engine::failure> filter_for(const std::string& host,
                                                                           const std::string& alias) const override {
        auto made = std::make_unique<openssl_filter>();
        if (!(server_name_.empty() ? made->prepare(*context_, host, alias)
                                   : made->prepare(*context_, server_name_, {}))) {
            return std::unexpected{engine::failure{errc::refused, "TLS cannot verify this host: " + openssl_complaint(),
                                                   engine::outlook::final}};
        }
        return made;
    }

private:
    openssl_ptr<SSL_CTX> context_;
    std::string server_name_;
};

} // namespace distlock::inline v0_2::transport
