// SPDX-License-Identifier: MIT
//
// Two threads over one TLS session.
#include <distlock/openssl.hpp>

#include "support/certificates.hpp"
#include "support/net.hpp"
#include "support/two_threads.hpp"

#include <gtest/gtest.h>

#include <openssl/ssl.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <condition_variable>
#include <csignal>
#include <cstddef>
#include <functional>
#include <limits>
#include <memory>
#include <mutex>
#include <span>
#include <string>
#include <string_view>
#include <thread>
#include <utility>

#include <fcntl.h>

namespace distlock::test {
namespace {

/// A server that runs `talk` with its only client. It ends when the client closes the connection.
class tls_server {
public:
    tls_server(int version, std::function<void(SSL&)> talk)
        : context{SSL_CTX_new(TLS_server_method())}
        , talk_{std::move(talk)} {
        const auto own = trusted().issue("IP:127.0.0.1");
        SSL_CTX_set_min_proto_version(context.get(), version);
        SSL_CTX_set_max_proto_version(context.get(), version);
        EXPECT_EQ(SSL_CTX_use_certificate_chain_file(context.get(), own.c_str()), 1);
        EXPECT_EQ(SSL_CTX_use_PrivateKey_file(context.get(), own.c_str(), SSL_FILETYPE_PEM), 1);
    }
    ~tls_server() { thread_.join(); }

    static authority& trusted() {
        static authority only;
        return only;
    }
    /// Connects a stream of `source` to this server.
    std::unique_ptr<stream> connect(const stream_source& source) {
        thread_ = std::thread{[this] { serve(); }};
        auto made = source.make();
        std::string why;
        const endpoint to = parse_url("rediss://127.0.0.1:" + std::to_string(port_of(door_)));
        EXPECT_EQ(made->connect(to, lease_clock::now() + patience, why), stream::progress::connected) << why;
        return made;
    }

    /// Sends back everything that it receives. Calls `before` with the number of octets first.
    static void echo(SSL& with, const std::function<void(int)>& before = [](int) {}) {
        std::array<char, 20'000> buffer{};
        for (int count = 0; (count = SSL_read(&with, buffer.data(), buffer.size())) > 0;) {
            before(count);
            SSL_write(&with, buffer.data(), count);
        }
    }

    detail::openssl_ptr<SSL_CTX> context;

private:
    void serve() {
        sigset_t broken_pipes{};
        sigaddset(&broken_pipes, SIGPIPE);
        pthread_sigmask(SIG_BLOCK, &broken_pipes, nullptr);
        ASSERT_TRUE(eventually([&] { return static_cast<bool>(client_ = accept_from(door_)); }));
        ::fcntl(client_.get(), F_SETFL, 0); // blocking mode
        const detail::openssl_ptr<SSL> session{SSL_new(context.get())};
        SSL_set_fd(session.get(), client_.get());
        ASSERT_EQ(SSL_accept(session.get()), 1);
        talk_(*session);
    }

    std::function<void(SSL&)> talk_;
    unique_fd door_ = listen_tcp(0);
    unique_fd client_;
    std::thread thread_;
};

std::shared_ptr<const stream_source> trusting_streams() { return openssl{.ca_file = tls_server::trusted().ca_file()}; }

class OpenSslStream : public testing::TestWithParam<int> {};
INSTANTIATE_TEST_SUITE_P(Versions, OpenSslStream, testing::Values(TLS1_2_VERSION, TLS1_3_VERSION),
                         [](const auto& each) { return each.param == TLS1_2_VERSION ? "Tls12" : "Tls13"; });

TEST_P(OpenSslStream, OneThreadSendsWhileAnotherOneReceives) {
    tls_server server{GetParam(), [](SSL& with) { tls_server::echo(with); }};
    const auto source = trusting_streams();
    expect_answers_while_sending(*server.connect(*source));
}

TEST_P(OpenSslStream, AnInterruptEndsBoth) {
    tls_server server{GetParam(), [](SSL&) {}};
    const auto source = trusting_streams();
    expect_interrupt_ends_both(*server.connect(*source));
}

TEST(OpenSslStream, KeysChangeMeanwhile) {
    static std::atomic<int> answers; // how often the client has answered the server's requests
    answers = 0;
    tls_server server{TLS1_3_VERSION, [](SSL& with) {
                          SSL_set_msg_callback(
                              &with, [](int sends, int, int type, const void* what, std::size_t, SSL*, void*) {
                                  answers += sends == 0 && type == SSL3_RT_HANDSHAKE &&
                                             *static_cast<const unsigned char*>(what) == SSL3_MT_KEY_UPDATE;
                              });
                          int total = 0;
                          tls_server::echo(with, [&](int count) {
                              const int before = std::exchange(total, total + count);
                              if (before >> 15 != total >> 15) {
                                  EXPECT_EQ(SSL_key_update(&with, SSL_KEY_UPDATE_REQUESTED), 1);
                              }
                          });
                      }};
    const auto source = trusting_streams();
    expect_answers_while_sending(*server.connect(*source));
    EXPECT_GE(answers, 100);
}

TEST(OpenSslStream, AFailedSendTakesNothingFromTheReceiver) {
    tls_server server{TLS1_2_VERSION, [](SSL& with) { SSL_write(&with, "hello", 5); }};
    const auto source = trusting_streams();
    const auto conn = server.connect(*source);
    const auto limit = lease_clock::now() + patience;
    source->wait_any(std::array{conn.get()}, limit);
    conn->interrupt();
    int error = 0;
    EXPECT_EQ(conn->send("x", limit, error), 0U);
    EXPECT_EQ(error, EPIPE);
    std::array<char, 100> buffer{};
    EXPECT_EQ(conn->receive(buffer, limit, error), 5U);
}

/// receive() only prepares the answers, and send() sends them. If too many are waiting, receive() gives up.
TEST(OpenSslStream, AServerThatAsksWithoutEndIsGivenUp) {
    std::atomic<bool> is_given_up{false};
    tls_server server{TLS1_2_VERSION, [&](SSL& with) {
                          while (!is_given_up && SSL_renegotiate(&with) == 1 && SSL_do_handshake(&with) == 1) {
                          }
                      }};
    const auto source = trusting_streams();
    const auto conn = server.connect(*source);
    const auto limit = lease_clock::now() + patience;
    std::array<char, 100> buffer{};
    int error = 0;
    EXPECT_EQ(conn->receive(buffer, limit, error), 0U);
    EXPECT_EQ(error, ENOBUFS) << conn->describe(error);
    is_given_up = true;
    conn->close();
}

/// Sockets that deliver only as many octets as the test allows, as if the rest were still on its way.
class slow_streams final : public stream_source {
public:
    std::unique_ptr<stream> make() const override { return std::make_unique<slow_stream>(*this); }
    void wait_any(std::span<stream* const>, time_point until) const override { lease_clock::sleep_until(until); }
    time_point now() const override { return lease_clock::now(); }

    void allow(std::size_t octets) {
        const std::lock_guard turn{mutex_};
        allowed_ = octets;
        changed_.notify_all();
    }
    std::size_t allowed() const {
        const std::lock_guard turn{mutex_};
        return allowed_;
    }

private:
    struct slow_stream final : stream {
        explicit slow_stream(const slow_streams& from)
            : source{from} {}
        progress connect(const endpoint& to, time_point until, std::string& why) override {
            return below->connect(to, until, why);
        }
        void close() noexcept override { below->close(); }
        std::size_t send(std::string_view octets, time_point until, int& error) override {
            return below->send(octets, until, error);
        }
        std::size_t receive(std::span<char> into, time_point until, int& error) override {
            std::unique_lock turn{source.mutex_};
            error = ETIMEDOUT;
            if (!source.changed_.wait_for(turn, detail::time_until(until), [&] { return source.allowed_ > 0; })) {
                return 0;
            }
            const auto room = std::min(into.size(), source.allowed_);
            turn.unlock();
            const auto count = below->receive(into.first(room), until, error);
            turn.lock();
            source.allowed_ -= count;
            return count;
        }
        const slow_streams& source;
        std::unique_ptr<stream> below = socket_streams::shared()->make();
    };

    mutable std::mutex mutex_;
    mutable std::condition_variable changed_;
    mutable std::size_t allowed_ = std::numeric_limits<std::size_t>::max();
};

/// OpenSSL sends nothing while it has received only half of a TLS message, here a session ticket of several records.
TEST(OpenSslStream, ASenderGetsPastHalfAMessage) {
    for (const bool somebody_receives : {false, true}) {
        tls_server server{TLS1_3_VERSION, [](SSL& with) { tls_server::echo(with); }};
        SSL_CTX_set_max_send_fragment(server.context.get(), 512);
        SSL_CTX_set_session_ticket_cb(
            server.context.get(),
            [](SSL* with, void*) {
                const std::string large(3000, 'x');
                return SSL_SESSION_set1_ticket_appdata(SSL_get_session(with), large.data(), large.size());
            },
            nullptr, nullptr);
        const auto below = std::make_shared<slow_streams>();
        const auto source = openssl{.ca_file = tls_server::trusted().ca_file()}.over(below);
        const auto conn = server.connect(*source);
        const auto limit = lease_clock::now() + patience;
        std::array<char, 100> buffer{};
        int error = 0;
        below->allow(1000);
        ASSERT_TRUE(eventually([&] { return conn->receive(buffer, {}, error) == 0 && below->allowed() == 0; }));

        const auto receive = [&] {
            int why = 0;
            EXPECT_EQ(conn->receive(buffer, limit, why), 5U) << conn->describe(why);
        };
        std::thread receiver;
        if (somebody_receives) {
            receiver = std::thread{receive};
            EXPECT_TRUE(eventually(others_sleep));
        }
        std::thread sender{[&] { EXPECT_EQ(conn->send("hello", limit, error), 5U) << conn->describe(error); }};
        EXPECT_TRUE(eventually(others_sleep));
        below->allow(std::numeric_limits<std::size_t>::max());
        sender.join();
        somebody_receives ? receiver.join() : receive();
        EXPECT_EQ(std::string_view(buffer.data(), 5), "hello");
    }
}

} // namespace
} // namespace distlock::test
