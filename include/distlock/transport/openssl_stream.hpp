// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/endpoint.hpp"
#include "distlock/transport/socket_stream.hpp"
#include "distlock/transport/stream.hpp"

#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/ssl3.h>
#include <openssl/x509_vfy.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <climits>
#include <cstddef>
#include <memory>
#include <mutex>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::detail {

struct openssl_deleter {
    void operator()(SSL_CTX* it) const noexcept { SSL_CTX_free(it); }
    void operator()(SSL* it) const noexcept { SSL_free(it); }
};
template <class T>
using openssl_ptr = std::unique_ptr<T, openssl_deleter>;

/// Returns the text of this thread's first OpenSSL error, or an empty string if there is none. Clears OpenSSL's error queue.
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

/// True if this thread's last OpenSSL error says that we do not trust the server, or is an alert in which the server rejects us. OpenSSL reports an
/// alert as its number plus SSL_AD_REASON_OFFSET (ssl3_read_bytes() in its rec_layer_s3.c). "Internal error" is not about us (RFC 8446, 6.2).
inline bool openssl_reports_rejection() noexcept {
    const auto code = ERR_peek_last_error();
    const int reason = ERR_GET_LIB(code) == ERR_LIB_SSL ? ERR_GET_REASON(code) : 0;
    const bool is_alert = reason > SSL_AD_REASON_OFFSET && reason <= SSL_AD_REASON_OFFSET + UCHAR_MAX;
    return reason == SSL_R_CERTIFICATE_VERIFY_FAILED || (is_alert && reason != SSL_R_TLSV1_ALERT_INTERNAL_ERROR);
}

/// TLS over another stream. OpenSSL only reads from and writes to memory (BIO_s_mem(3)). So no thread waits for the network while
/// it holds the mutex that SSL objects need (openssl-threads(7)), and no SSL_write(3) ends halfway and has to be repeated.
class openssl_stream final : public stream {
public:
    /// `server_name`: the name that has to be in the certificate; empty: the host that the stream connects to.
    openssl_stream(const stream_source& plain, SSL_CTX& context, const std::string& server_name)
        : time_{plain}
        , plain_{plain.make()}
        , context_{context}
        , server_name_{server_name} {}

    progress connect(const endpoint& to, time_point until, std::string& why) override {
        if (!tls_) {
            was_rejected_ = false;
            const auto made = plain_->connect(to, until, why);
            if (made != progress::connected) {
                return made;
            }
            if (!prepare(server_name_.empty() ? to.host : server_name_)) {
                why = "TLS cannot verify this host: " + openssl_complaint();
                close();
                return progress::failed;
            }
        }
        int error = 0;
        if (run(until, error, [&] { return SSL_connect(tls_.get()); }) > 0) {
            is_connected_ = true;
            return progress::connected;
        }
        if (error == ETIMEDOUT) {
            why = "no answer to the TLS handshake: the server is busy, or this is not its port for TLS";
            return progress::pending;
        }
        const auto verdict = SSL_get_verify_result(tls_.get());
        why = "TLS handshake: ";
        why += error == 0 ? "the server closed the connection"
               : verdict != X509_V_OK
                   ? "certificate verify failed: " + std::string{X509_verify_cert_error_string(verdict)}
                   : describe(error);
        if (error == EPROTO) { // the caller has to hear of this, not of what is wrong with the next address
            avoid_address();
            close();
        }
        return progress::failed;
    }

    /// Sends no close_notify: in a forked child the session may belong to the parent.
    void close() noexcept override {
        tls_.reset();
        plain_->close();
    }
    void interrupt() noexcept override { plain_->interrupt(); }
    void discard_undelivered(std::size_t count) noexcept override { plain_->discard_undelivered(count); }
    std::size_t avoid_address() noexcept override { return plain_->avoid_address(); }
    bool was_handshake_rejected() const noexcept override { return was_rejected_; }

    std::size_t send(std::string_view octets, time_point until, int& error) override {
        std::size_t sent = 0;
        error = 0;
        while (sent < octets.size() && error == 0) {
            if (out_.empty()) { // else it holds the rest of a record that a deadline has interrupted
                const auto record =
                    octets.substr(sent, SSL3_RT_MAX_PLAIN_LENGTH); // one record at a time, to know how much was sent
                const int count = run(until, error, [&] {
                    const int size = SSL_write(tls_.get(), record.data(), static_cast<int>(record.size()));
                    collect();
                    return size;
                });
                if (count <= 0) {
                    error = error == 0 ? EPIPE : error;
                    break;
                }
                begun_ = record.size();
            }
            out_.erase(0, plain_->send(out_, until, error));
            sent += error == 0 ? begun_ : 0;
        }
        if (error != 0 && error != ETIMEDOUT) {
            out_.clear();
            int heard = 0; // a server that closes the connection may have sent the reason
            run({}, heard, [&] {
                // The rest of this record is lost, so the server could not read a later one. This makes SSL_write(3) fail from now on.
                SSL_set_shutdown(tls_.get(), SSL_get_shutdown(tls_.get()) | SSL_SENT_SHUTDOWN);
                char ignored = 0;
                return SSL_peek(tls_.get(), &ignored, 1);
            });
            error = heard == EPROTO ? EPROTO : error;
        }
        return sent;
    }

    std::size_t receive(std::span<char> into, time_point until, int& error) override {
        const auto room = static_cast<int>(std::min<std::size_t>(into.size(), INT_MAX));
        const int count = run(until, error, [&] { return SSL_read(tls_.get(), into.data(), room); });
        return count > 0 ? static_cast<std::size_t>(count) : 0;
    }

    std::string describe(int error) const override {
        const std::lock_guard turn{mutex_};
        return error == EPROTO && !complaint_.empty() ? complaint_ : plain_->describe(error);
    }

    /// True if there may be data to receive that OpenSSL has already taken from the stream below.
    bool has_more() const {
        const std::lock_guard turn{mutex_};
        return tls_ && (SSL_pending(tls_.get()) > 0 || BIO_ctrl_pending(SSL_get_rbio(tls_.get())) > 0);
    }
    stream& plain() const noexcept { return *plain_; }

private:
    /// Creates the TLS session. Returns false if OpenSSL reports an error.
    bool prepare(std::string name) {
        if (name.ends_with('.')) {
            name.pop_back(); // certificates and RFC 6066 (section 3) leave the final dot out
        }
        ERR_clear_error();
        is_connected_ = is_receiving_ = false;
        out_.clear();
        complaint_.clear();
        tls_.reset(SSL_new(&context_));
        if (!tls_) {
            return false;
        }
        auto* const in = BIO_new(BIO_s_mem());
        auto* const out = BIO_new(BIO_s_mem());
        SSL_set_bio(tls_.get(), in, out); // which owns them now
        if (in == nullptr || out == nullptr) {
            return false;
        }
        auto* const wanted = SSL_get0_param(tls_.get());
        if (X509_VERIFY_PARAM_set1_ip_asc(wanted, name.c_str()) == 1) {
            return true;
        }
        ERR_clear_error();
        // (An empty name would accept any certificate.)
        // SSL_ctrl() is the macro SSL_set_tlsext_host_name() without its cast, which breaks builds with -Wold-style-cast -Werror.
        return !name.empty() && X509_VERIFY_PARAM_set1_host(wanted, name.data(), name.size()) == 1 &&
               SSL_ctrl(tls_.get(), SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name, name.data()) == 1;
    }

    /// Runs one operation of OpenSSL, and receives what it needs for that. If it returns 0 or less, `error` is set as by
    /// receive().
    template <class Operation>
    int run(time_point until, int& error, Operation operation) {
        std::unique_lock turn{mutex_};
        for (bool is_first = true;; is_first = false) {
            ERR_clear_error();
            const int result = operation();
            const bool wants_more = SSL_get_error(tls_.get(), result) == SSL_ERROR_WANT_READ;
            if (result <= 0 &&
                openssl_reports_rejection()) { // with TLS 1.3, the server's verdict only comes after SSL_connect(3)
                was_rejected_ = true;
            }
            const auto complaint = result > 0 ? std::string{} : openssl_complaint();
            if (!complaint.empty()) {
                complaint_ = complaint;
            }
            int why = 0;
            if (!is_connected_) { // later, replies to the server may wait for the next send() (RFC 8446, 4.6.3)
                collect();
                out_.erase(0, plain_->send(out_, until, why));
                until = why == 0 ? until : time_point{}; // if sending fails, read what has arrived, but do not wait
            }
            error = !complaint.empty() ? EPROTO : wants_more ? ETIMEDOUT : 0;
            // Checks the deadline here too, because the server may send without end.
            if (!wants_more || ((!is_first || is_receiving_) && time_.now() >= until) || !hear(turn, until, error)) {
                error = error == ETIMEDOUT && why != 0 ? why : error;
                return result;
            }
        }
    }

    /// Receives more data for OpenSSL. Returns false if there is none, and sets `error` as receive() does.
    bool hear(std::unique_lock<std::mutex>& turn, time_point until, int& error) {
        if (is_receiving_) { // send() needs the rest of a TLS message; the thread in receive() will get it.
            turn.unlock();
            time_.wait_any({}, time_.now() + std::chrono::milliseconds{1});
            turn.lock();
            return true;
        }
        if (BIO_ctrl_pending(SSL_get_wbio(tls_.get())) > SSL3_RT_MAX_PACKET_SIZE) { // the server asks without end
            error = ENOBUFS;
            return false;
        }
        std::array<char, SSL3_RT_MAX_PACKET_SIZE> buffer; // not initialised: receive() fills what is used
        is_receiving_ = true;
        turn.unlock();
        const auto count = plain_->receive(buffer, until, error);
        turn.lock();
        is_receiving_ = false;
        return count > 0 && BIO_write(SSL_get_rbio(tls_.get()), buffer.data(), static_cast<int>(count)) > 0;
    }

    /// Appends what OpenSSL wants to send to `out_`.
    void collect() {
        auto* const from = SSL_get_wbio(tls_.get());
        const auto had = out_.size();
        out_.resize(had + BIO_ctrl_pending(from));
        BIO_read(from, out_.data() + had, static_cast<int>(out_.size() - had));
    }

    const stream_source& time_;
    std::unique_ptr<stream> plain_;
    SSL_CTX& context_;
    const std::string& server_name_;
    bool is_connected_ = false;
    std::atomic<bool> was_rejected_{false};
    std::string out_;          // encrypted, but not sent yet; only for the sending thread
    std::size_t begun_ = 0;    // how many of the caller's octets the record in out_ contains
    mutable std::mutex mutex_; // protects the members below
    openssl_ptr<SSL> tls_;
    std::string complaint_;
    bool is_receiving_ = false; // a thread is receiving from plain_
};

/// Creates TLS streams.
class openssl_streams final : public stream_source {
public:
    openssl_streams(std::shared_ptr<const stream_source> plain, std::shared_ptr<SSL_CTX> context,
                    std::string server_name)
        : plain_{std::move(plain)}
        , context_{std::move(context)}
        , server_name_{std::move(server_name)} {}

    std::unique_ptr<stream> make() const override {
        return std::make_unique<openssl_stream>(*plain_, *context_, server_name_);
    }
    void wait_any(std::span<stream* const> which, time_point until) const override {
        std::vector<stream*> below;
        below.reserve(which.size());
        for (const auto* each : which) {
            const auto& one = *static_cast<const openssl_stream*>(each);
            if (one.has_more()) {
                return;
            }
            below.push_back(&one.plain());
        }
        plain_->wait_any(below, until);
    }
    const void* kind_of_streams() const noexcept override {
        return plain_->kind_of_streams() == socket_streams{}.kind_of_streams() ? static_cast<const void*>(&over_sockets)
                                                                               : this;
    }
    time_point now() const override { return plain_->now(); }
    std::shared_ptr<const stream_source> over(const std::shared_ptr<const stream_source>& plain) const override {
        return std::make_shared<const openssl_streams>(plain, context_, server_name_);
    }

private:
    static inline char over_sockets = 0;

    std::shared_ptr<const stream_source> plain_;
    std::shared_ptr<SSL_CTX> context_;
    std::string server_name_;
};

} // namespace distlock::detail
