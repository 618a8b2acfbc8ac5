// SPDX-License-Identifier: MIT
//
// TLS: which servers are trusted and which are not, and that everything else works as over plain sockets.
#include <distlock/openssl.hpp>

#include "support/certificates.hpp"
#include "support/in_a_fork.hpp"
#include "support/name_service.hpp"
#include "support/net.hpp"
#include "support/redis_server.hpp"
#include "support/sentinel.hpp"
#include "support/server_test.hpp"
#include "support/signal_storm.hpp"
#include "support/temp_dir.hpp"

#include <distlock/cluster.hpp>
#include <distlock/hiredis.hpp>
#include <distlock/quorum.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/redlock.hpp>
#include <distlock/sentinel.hpp>
#include <distlock/watchdog.hpp>

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdlib>
#include <filesystem>
#include <functional>
#include <limits>
#include <memory>
#include <mutex>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

authority& trusted() {
    static authority only;
    return only;
}

constexpr auto unanswered = "no answer to the TLS handshake: the server is busy, or this is not its port for TLS";

/// The time-outs are long enough for a busy machine.
hiredis_options exactly(const openssl& how) { return {.connect_timeout = 20s, .command_timeout = 20s, .tls = how}; }
/// The same, and trusts certificates from the test's own authority.
hiredis_options with_tls(openssl how = {}) {
    how.ca_file = trusted().ca_file();
    return exactly(how);
}
/// The same, and logs in as a user whose password comes from a function.
hiredis_options with_login(const redis_server& at) {
    at.connect_admin().command({"ACL", "SETUSER", "visitor", "on", ">secret", "~*", "+@all"});
    auto options = with_tls();
    options.credentials = [] { return credentials{"visitor", "secret"}; };
    return options;
}

/// Expects that no command gets through, and returns the reason.
std::string refusal(hiredis_connection& to, std::chrono::milliseconds within = 20s) {
    std::error_code ec;
    const auto answer = run(to, {"SET", "k", "v"}, ec, within);
    EXPECT_EQ(ec, errc::unreachable) << answer.text();
    return std::string{to.last_error()};
}
std::string refusal(const redis_server& server, const hiredis_options& options) {
    hiredis_connection to{server.url_tcp(), options};
    return refusal(to);
}

class OpenSsl : public server_test {
public:
    static void SetUpTestSuite() { start_server(trusted().server()); }

protected:
    std::string client_id(hiredis_connection& of) { return std::to_string(run(of, {"CLIENT", "ID"}).as_integer()); }
};

// ---- which servers are trusted

TEST_F(OpenSsl, TheHostIsVerifiedByNameOrAddress) {
    hiredis_connection by_address{server().url_tcp(), with_tls()};
    EXPECT_EQ(run(by_address, {"PING"}), reply::status("PONG")) << by_address.last_error();
    hiredis_connection by_name{"rediss://localhost:" + std::to_string(server().port()), with_tls()};
    EXPECT_EQ(run(by_name, {"PING"}), reply::status("PONG")) << by_name.last_error();

    EXPECT_EQ(refusal(server(), with_tls({.server_name = "cache.example.net"})),
              "TLS handshake: certificate verify failed: hostname mismatch");
    EXPECT_EQ(refusal(server(), with_tls({.server_name = "127.0.0.2"})),
              "TLS handshake: certificate verify failed: IP address mismatch");
    EXPECT_EQ(number({"EXISTS", "k"}), 0);

    hiredis_connection by_directory{server().url_tcp(), exactly({.ca_directory = trusted().ca_directory()})};
    EXPECT_EQ(run(by_directory, {"PING"}), reply::status("PONG")) << by_directory.last_error();
}

TEST_F(OpenSsl, ARelativeDirectoryOutlastsAChangeOfTheWorkingDirectory) {
    const auto before = std::filesystem::current_path();
    std::filesystem::current_path(trusted().ca_directory());
    const auto options = exactly({.ca_directory = "."});
    std::filesystem::current_path(before);
    hiredis_connection connection{server().url_tcp(), options};
    EXPECT_EQ(run(connection, {"PING"}), reply::status("PONG")) << connection.last_error();
}

TEST_F(OpenSsl, TheNameCanBeSaid) {
    const redis_server elsewhere{trusted().server(trusted().issue("DNS:cache.example.net"))};
    EXPECT_EQ(refusal(elsewhere, with_tls()), "TLS handshake: certificate verify failed: IP address mismatch");
    for (const auto* const name : {"cache.example.net", "cache.example.net."}) {
        hiredis_connection named{elsewhere.url_tcp(), with_tls({.server_name = name})};
        EXPECT_EQ(run(named, {"PING"}), reply::status("PONG")) << named.last_error();
    }
}

TEST_F(OpenSsl, OnlyWhoIsVouchedForIsSpokenTo) {
    const authority stranger;
    EXPECT_EQ(
        refusal(server(), exactly({.ca_file = stranger.ca_file()})).find("TLS handshake: certificate verify failed: "),
        0U);
    EXPECT_EQ(refusal(server(), exactly({})).find("TLS handshake: certificate verify failed: "), 0U)
        << "the system does not trust it";
    const redis_server late{trusted().server(trusted().issue("IP:127.0.0.1", -1))};
    EXPECT_EQ(refusal(late, with_tls()), "TLS handshake: certificate verify failed: certificate has expired");
}

TEST_F(OpenSsl, ACertificateOfOursIsShownWhereItIsAskedFor) {
    const auto good = trusted().issue("IP:127.0.0.1");
    const redis_server strict{trusted().server(good, true)};
    EXPECT_NE(refusal(strict, with_tls()).find("certificate required"), std::string::npos)
        << refusal(strict, with_tls());
    hiredis_connection known{strict.url_tcp(), with_tls({.certificate_file = good})};
    EXPECT_EQ(run(known, {"PING"}), reply::status("PONG")) << known.last_error();
    hiredis_connection by_two_files{strict.url_tcp(), with_tls({.certificate_file = good, .key_file = good})};
    EXPECT_EQ(run(by_two_files, {"PING"}), reply::status("PONG")) << by_two_files.last_error();
}

TEST_F(OpenSsl, AWaitEndsIfOneSideKeepsRejectingTheOthersCertificate) {
    authority stranger;
    const redis_server strict{trusted().server(trusted().issue("IP:127.0.0.1"), true)};
    const auto expect_refusal = [](const redis_server& at, const hiredis_options& options, const char* reason) {
        hiredis_connection redis{at.url_tcp(), options};
        redis_lock lock{redis, "k"};
        std::error_code ec;
        EXPECT_FALSE(lock.try_lock_for(20s, ec));
        EXPECT_EQ(ec, errc::refused);
        EXPECT_NE(lock.last_error().find(reason), std::string::npos) << lock.last_error();
    };
    expect_refusal(server(), exactly({.ca_file = stranger.ca_file()}), "certificate verify failed");
    expect_refusal(strict, with_tls(), "certificate required");
    expect_refusal(strict, with_tls({.certificate_file = stranger.issue("IP:127.0.0.1")}), "alert");
}

TEST_F(OpenSsl, AWaitForARedlockEndsIfMostHandshakesKeepBeingRejected) {
    authority stranger;
    const redis_server strict{trusted().server(trusted().issue("IP:127.0.0.1"), true)};
    hiredis_connection rejected{strict.url_tcp(), with_tls()};
    hiredis_connection also_rejected{server().url_tcp(), exactly({.ca_file = stranger.ca_file()})};
    const redis_server third{trusted().server()};
    hiredis_connection accepted{third.url_tcp(), with_tls()};
    quorum<hiredis_connection> masters{{rejected, also_rejected, accepted}};
    redlock lock{masters, "k"};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock_for(20s, ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_NE(lock.last_error().find("certificate required"), std::string::npos) << lock.last_error();
}

TEST_F(OpenSsl, OlderServers) {
    auto options = trusted().server();
    options.args.insert(options.args.end(), {"--tls-protocols", "TLSv1.2"});
    const redis_server old{options};
    hiredis_connection conn{old.url_tcp(), with_tls()};
    EXPECT_EQ(run(conn, {"PING"}), reply::status("PONG")) << conn.last_error();
}

TEST_F(OpenSsl, ThereIsNoWayAroundIt) {
    const auto refused = [](std::string_view url, const hiredis_options& options) {
        try {
            const hiredis_connection conn{url, options};
            ADD_FAILURE() << url << " accepted";
        } catch (const std::system_error& error) {
            EXPECT_EQ(error.code(), errc::invalid_argument);
            return std::string{error.what()};
        }
        return std::string{};
    };
    EXPECT_NE(refused("rediss://127.0.0.1", {}).find("distlock/openssl.hpp"), std::string::npos);
    refused("unix:///run/redis.sock", with_tls());

    const redis_server plain;
    hiredis_connection in_the_clear{plain.url_tcp(), with_tls()};
    EXPECT_EQ(refusal(in_the_clear, 300ms), unanswered) << "redis:// means TLS too";
    EXPECT_EQ(plain.connect_admin().keys().size(), 0U);
}

TEST_F(OpenSsl, FilesThatAreOfNoUseAreRefusedAtOnce) {
    const auto refused = [](const openssl& how) {
        try {
            const hiredis_options made{.tls = how};
            ADD_FAILURE() << "accepted";
        } catch (const std::system_error& error) {
            EXPECT_EQ(error.code(), errc::invalid_argument);
            return std::string{error.what()};
        }
        return std::string{};
    };
    EXPECT_EQ(refused({.ca_file = "/none.pem"}).find("TLS: /none.pem: No such file or directory"), 0U);
    EXPECT_EQ(refused({.certificate_file = "/none.pem"}).find("TLS: /none.pem: No such file or directory"), 0U);
    EXPECT_EQ(refused({.ca_directory = "/none"}).find("TLS: /none: No such file or directory"), 0U);
    const temp_dir parent;
    const auto with_colon = parent.path() / "20:00";
    std::filesystem::create_directory(with_colon);
    EXPECT_NE(refused({.ca_directory = with_colon.string()}).find("colon"), std::string::npos);
    EXPECT_EQ(refused({.key_file = "key.pem"}).find("TLS: a key_file needs a certificate_file"), 0U);
    EXPECT_NE(refused({.certificate_file = trusted().ca_file(), .key_file = "/dev/null"}).find("has to be there"),
              std::string::npos);
    authority other;
    const auto message =
        refused({.certificate_file = trusted().issue("IP:127.0.0.1"), .key_file = other.issue("IP:127.0.0.1")});
    EXPECT_NE(message.find("key values mismatch"), std::string::npos) << message;
    EXPECT_NE(refused({.certificate_file = trusted().issue("IP:127.0.0.1"), .key_file = other.key_of_another_type()})
                  .find("is not the certificate's"),
              std::string::npos);
    EXPECT_EQ(refused({.certificate_file = "-----BEGIN PRIVATE KEY-----\nsecret"}).find("secret"), std::string::npos);
    EXPECT_NE(refused({.ca_file = trusted().ca_file() + '\0' + "x"}).find("zero octet"), std::string::npos);
    EXPECT_NE(refused({.server_name = std::string{"a\0b", 3}}).find("zero octet"), std::string::npos);
}

// ---- trouble

TEST_F(OpenSsl, NobodyThere) {
    const auto port = reserve_port();
    hiredis_connection nobody{"rediss://127.0.0.1:" + std::to_string(port_of(port)), with_tls()};
    EXPECT_EQ(refusal(nobody), "Connection refused");
}

// As a proxy does that has lost its server.
TEST_F(OpenSsl, AnAddressThatOnlyAnswersTheHandshakeIsLeft) {
    const auto port = std::to_string(server().port());
    auto beside = trusted().server();
    beside.args.insert(beside.args.end(), {"--bind", "127.0.0.2", "--tls-port", port});
    redis_server silent{beside};
    silent.connect_admin().command({"CLIENT", "PAUSE", "600000"});
    auto options = with_tls({.server_name = "localhost"});
    options.connect_timeout = 300ms;
    hiredis_connection conn{std::string{"rediss://"} + host_with_ordered_addresses + ':' + port, options};
    redis_lock lock{conn, "k"};
    EXPECT_NO_THROW(lock.lock());
    EXPECT_EQ(lock.release(), release_outcome::released);
    silent.kill9();
}

TEST_F(OpenSsl, TheFirstTryReportsABadCertificateButGetsPastAnAddressThatCloses) {
    const auto port = std::to_string(server().port());
    authority stranger;
    auto beside = stranger.server();
    beside.args.insert(beside.args.end(), {"--bind", "127.0.0.2", "--tls-port", port});
    const redis_server untrusted{beside};
    const auto url = std::string{"rediss://"} + host_with_ordered_addresses + ':' + port;
    hiredis_connection told{url, with_tls({.server_name = "localhost"})};
    EXPECT_NE(refusal(told).find("certificate verify failed"), std::string::npos) << told.last_error();
    EXPECT_EQ(run(told, {"PING"}), reply::status("PONG")) << told.last_error();

    auto only_client = untrusted.connect_admin();
    only_client.command({"CONFIG", "SET", "maxclients", "1"});
    hiredis_connection conn{url, with_tls({.server_name = "localhost"})};
    EXPECT_EQ(run(conn, {"PING"}), reply::status("PONG")) << conn.last_error();
}

TEST_F(OpenSsl, DeadlinesHoldInTheHandshakeAndAfterIt) {
    hiredis_connection connected{server().url_tcp(), with_tls()};
    run(connected, {"PING"});
    suspend_server();
    {
        const signal_storm storm;
        const auto begun = lease_clock::now();
        hiredis_connection fresh{server().url_tcp(), with_tls()};
        EXPECT_EQ(refusal(fresh, 300ms), unanswered);
        std::error_code ec;
        run(connected, {"PING"}, ec, 300ms);
        EXPECT_EQ(ec, errc::unknown_outcome);
        const auto took = lease_clock::now() - begun;
        EXPECT_GE(took, 600ms);
        EXPECT_LT(took, 10s) << "less than the time-outs";
        EXPECT_GT(storm.count(), 0U);
    }
    server().resume();
    EXPECT_EQ(run(connected, {"ECHO", "late replies are read past"}).text(), "late replies are read past");
}

/// How a stream misbehaves: it ends, stops or delivers its data in pieces.
struct mischief {
    std::size_t received_at_most = std::numeric_limits<std::size_t>::max();
    std::size_t sent_at_most = std::numeric_limits<std::size_t>::max();
    std::size_t at_once = std::numeric_limits<std::size_t>::max();
    std::string sent{};
    bool greets_without_end = false; ///< the server sends HelloRequests, which clients have to ignore
};
class bad_streams final : public stream_source {
public:
    explicit bad_streams(std::shared_ptr<mischief> how)
        : how_{std::move(how)} {}
    std::unique_ptr<stream> make() const override { return std::make_unique<bad_stream>(how_); }
    void wait_any(std::span<stream* const> which, time_point until) const override {
        std::vector<stream*> below;
        for (auto* const each : which) {
            below.push_back(static_cast<bad_stream*>(each)->below.get());
        }
        socket_streams::shared()->wait_any(below, until);
    }
    time_point now() const override { return lease_clock::now(); }

private:
    struct bad_stream final : stream {
        explicit bad_stream(std::shared_ptr<mischief> what)
            : how{std::move(what)} {}
        progress connect(const endpoint& to, time_point until, std::string& why) override {
            return below->connect(to, until, why);
        }
        void close() noexcept override { below->close(); }
        std::size_t send(std::string_view octets, time_point until, int& error) override {
            const auto some = octets.substr(0, how->sent_at_most);
            const auto count = below->send(some, until, error);
            how->sent_at_most -= count;
            how->sent.append(some.substr(0, count));
            error = error == 0 && some.size() < octets.size() ? ECONNRESET : error;
            return count;
        }
        std::size_t receive(std::span<char> into, time_point until, int& error) override {
            error = 0;
            if (how->greets_without_end) {
                constexpr std::string_view hello{"\x16\x03\x03\x00\x04\x00\x00\x00\x00", 9};
                std::ranges::generate(into, [&] { return hello[greeted++ % hello.size()]; });
                return into.size();
            }
            const auto room = std::min({into.size(), how->received_at_most, how->at_once});
            const auto count = room == 0 ? 0 : below->receive(into.first(room), until, error);
            how->received_at_most -= count;
            return count;
        }
        std::shared_ptr<mischief> how;
        std::unique_ptr<stream> below = socket_streams::shared()->make();
        std::size_t greeted = 0;
    };
    std::shared_ptr<mischief> how_;
};
hiredis_options with_tls_over(const std::shared_ptr<mischief>& how) {
    auto options = with_tls();
    options.tls = openssl{.ca_file = trusted().ca_file()}.over(std::make_shared<const bad_streams>(how));
    return options;
}

TEST_F(OpenSsl, ACutAnywhereInTheHandshakeIsAFailure) {
    std::size_t cuts = 0;
    for (std::size_t passed = 0;; passed += 97) {
        const auto how = std::make_shared<mischief>();
        how->received_at_most = passed;
        hiredis_connection conn{server().url_tcp(), with_tls_over(how)};
        std::error_code ec;
        run(conn, {"SET", "k", "v"}, ec);
        if (!ec || (ec == errc::unknown_outcome && cuts > 5)) {
            break; // The handshake is over. (Some servers send tickets before the reply.)
        }
        ++cuts;
        ASSERT_EQ(ec, errc::unreachable) << conn.last_error() << " after " << passed;
        ASSERT_NE(conn.last_error().find("the server closed the connection"), std::string_view::npos)
            << conn.last_error() << " after " << passed;
    }
    EXPECT_GT(cuts, 5U);
    ask({"DEL", "k"});
}

TEST_F(OpenSsl, TheServerIsToldWhichNameIsMeant) {
    const auto how = std::make_shared<mischief>();
    hiredis_connection by_name{"rediss://localhost:" + std::to_string(server().port()), with_tls_over(how)};
    run(by_name, {"PING"});
    EXPECT_NE(how->sent.find("localhost"), std::string::npos);
}

TEST_F(OpenSsl, SingleOctetsSuffice) {
    const auto how = std::make_shared<mischief>();
    how->at_once = 1;
    hiredis_connection conn{server().url_tcp(), with_tls_over(how)};
    EXPECT_EQ(run(conn, {"PING"}), reply::status("PONG")) << conn.last_error();
}

TEST_F(OpenSsl, AFloodDoesNotHoldUs) {
    const auto how = std::make_shared<mischief>();
    how->greets_without_end = true;
    hiredis_connection conn{server().url_tcp(), with_tls_over(how)};
    EXPECT_EQ(refusal(conn, 100ms), unanswered);
}

TEST_F(OpenSsl, WhatTheServerCannotReadWasNotSent) {
    const auto how = std::make_shared<mischief>();
    hiredis_connection conn{server().url_tcp(), with_tls_over(how)};
    run(conn, {"PING"});
    how->sent_at_most = 20; // less than one record, and nothing for another connection
    std::error_code ec;
    run(conn, {"SET", "k", "v"}, ec);
    EXPECT_EQ(ec, errc::unreachable);
    how->sent_at_most = std::numeric_limits<std::size_t>::max();
    run(conn, {"PING"});

    const std::string large(100'000, 'x');
    how->sent_at_most = 50'000; // some whole records, but not the whole command
    run(conn, {"SET", "k", large}, ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(number({"EXISTS", "k"}), 0);

    const auto source = with_tls_over(how).tls;
    const auto raw = source->make();
    const auto limit = lease_clock::now() + 20s;
    std::string why;
    int error = 0;
    how->sent_at_most = std::numeric_limits<std::size_t>::max();
    ASSERT_EQ(raw->connect(parse_url(server().url_tcp()), limit, why), stream::progress::connected) << why;
    const std::string_view command = "SET k v\r\n";
    how->sent_at_most = 0;
    EXPECT_EQ(raw->send(command, limit, error), 0U);
    EXPECT_EQ(error, ECONNRESET);
    how->sent_at_most = std::numeric_limits<std::size_t>::max();
    EXPECT_EQ(raw->send(command, limit, error), 0U) << "what was said not to be sent follows";
    EXPECT_NE(error, 0);
}

// ---- as over plain sockets

TEST_F(OpenSsl, LargeReplies) {
    auto options = with_tls();
    options.largest_reply = std::size_t{8} * 1024 * 1024;
    hiredis_connection conn{server().url_tcp(), options};
    const std::string large(std::size_t{5} * 1024 * 1024, 'x');
    EXPECT_EQ(run(conn, {"SET", "k", large}), reply::status("OK"));
    EXPECT_TRUE(run(conn, {"GET", "k"}).text() == large);
    EXPECT_EQ(run(conn, {"DEL", "k"}), reply::integer(1));
}

TEST_F(OpenSsl, WhatIsReceivedButNotReadIsWaitedForNoMore) {
    const std::shared_ptr<const stream_source> source = with_tls().tls;
    const auto conn = source->make();
    const auto limit = lease_clock::now() + 20s;
    const endpoint to = parse_url(server().url_tcp());
    std::string why;
    ASSERT_EQ(conn->connect(to, limit, why), stream::progress::connected) << why;
    int error = 0;
    conn->send("ECHO 0123456789\r\n", limit, error);
    std::string got;
    std::array<stream*, 1> all{conn.get()};
    while (got != "$10\r\n0123456789\r\n") {
        source->wait_any(all, limit); // poll(2) alone reports the first octet only: OpenSSL has read the rest
        std::array<char, 1> one{};
        if (conn->receive(one, {}, error) == 1) {
            got.push_back(one.front());
        }
        ASSERT_TRUE(error == 0 || error == ETIMEDOUT) << error; // ETIMEDOUT if the data was for OpenSSL itself
        ASSERT_LT(lease_clock::now(), limit) << got;
    }
    EXPECT_EQ(conn->receive({got.data(), got.size()}, {}, error), 0U);
    EXPECT_EQ(error, ETIMEDOUT);
}

TEST_F(OpenSsl, AnEndWithAndWithoutAGoodbye) {
    const auto how = std::make_shared<mischief>();
    const auto source = with_tls_over(how).tls;
    const auto limit = lease_clock::now() + 20s;
    std::string why;
    std::array<char, 100> ignored{};
    int error = 0;
    for (const bool says_goodbye : {true, false}) {
        const auto conn = source->make();
        ASSERT_EQ(conn->connect(parse_url(server().url_tcp()), limit, why), stream::progress::connected) << why;
        if (says_goodbye) {
            EXPECT_GE(number({"CLIENT", "KILL", "TYPE", "normal"}), 1);
        } else {
            how->received_at_most = 0;
        }
        EXPECT_EQ(conn->receive(ignored, limit, error), 0U);
        EXPECT_EQ(error, 0) << conn->describe(error);
    }
}

TEST_F(OpenSsl, ALockAndItsWatchdog) {
    watchdog<hiredis_connection> guard{server().url_tcp(), with_tls()};
    hiredis_connection conn{server().url_tcp(), with_tls()};
    redis_lock lock{conn, "job", {.ttl = 3s, .watchdog = &guard}};
    {
        const std::lock_guard held{lock};
        EXPECT_TRUE(eventually([&] { return guard.count().renewals > 0; }));
        EXPECT_TRUE(lock.owns_lock());
    }
    expect_no_keys();
}

TEST_F(OpenSsl, AServerThatHangsDuringReleaseCarriesItOutWhenItGoesOn) {
    ask({"SCRIPT", "FLUSH"});
    {
        auto options = with_tls();
        options.command_timeout = options.connect_timeout = 300ms;
        hiredis_connection conn{server().url_tcp(), options};
        redis_lock lock{conn, "job", {.ttl = 1min}};
        lock.lock();
        suspend_server();
        std::error_code ec;
        EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    }
    server().resume();
    expect_no_keys();
}

TEST_F(OpenSsl, AForkedChildLeavesTheParentsSessionAlone) {
    hiredis_connection conn{server().url_tcp(), with_tls()};
    const auto before = client_id(conn);
    EXPECT_EQ(in_a_fork([&] {
                  const auto own = client_id(conn);
                  conn.drop();
                  return own == before ? 1 : 0;
              }),
              0);
    EXPECT_EQ(client_id(conn), before) << conn.last_error();
}

TEST_F(OpenSsl, Redlock) {
    const redis_server second{trusted().server()};
    const redis_server third{trusted().server()};
    const auto options = with_tls();
    hiredis_connection a{server().url_tcp(), options};
    hiredis_connection b{second.url_tcp(), options};
    hiredis_connection c{third.url_tcp(), options};
    quorum<hiredis_connection> masters{{a, b, c}};
    redlock lock{masters, "job"};
    for (int i = 0; i < 20; ++i) {
        ASSERT_TRUE(lock.try_lock_for(20s));
        lock.unlock();
    }
}

TEST_F(OpenSsl, RedlockWithTlsToOnlySomeMasters) {
    const redis_server second;
    const redis_server third;
    hiredis_connection a{server().url_tcp(), with_tls()};
    hiredis_connection b{second.url_tcp()};
    hiredis_connection c{third.url_tcp()};
    quorum<hiredis_connection> tls_first{{a, b, c}};
    quorum<hiredis_connection> tls_last{{b, c, a}};
    for (auto* const masters : {&tls_first, &tls_last}) {
        redlock lock{*masters, "job"};
        for (int i = 0; i < 20; ++i) {
            ASSERT_TRUE(lock.try_lock_for(20s));
            lock.unlock();
        }
    }
}

TEST_F(OpenSsl, OnlySourcesWithTheSameStreamsAreOfOneKind) {
    const auto one = with_tls().tls;
    const auto plain = socket_streams::shared();
    EXPECT_EQ(plain->kind_of_streams(), socket_streams::shared()->kind_of_streams());
    EXPECT_EQ(one->kind_of_streams(), with_tls().tls->kind_of_streams());
    EXPECT_NE(one->kind_of_streams(), plain->kind_of_streams());
    EXPECT_NE(one->over(one)->kind_of_streams(), one->kind_of_streams());
}

TEST_F(OpenSsl, ACluster) {
    auto options = trusted().server();
    options.cluster = true;
    options.args.insert(options.args.end(), {"--tls-cluster", "yes"});
    const redis_server node{options};
    node.serve_slots();
    cluster_connection conn{{node.url_tcp()}, with_login(node)};
    redis_lock lock{conn, "job"};
    EXPECT_TRUE(lock.try_lock_for(20s));
    lock.unlock();
    EXPECT_EQ(run(conn, {"ACL", "WHOAMI"}).text(), "visitor");
}

TEST_F(OpenSsl, Sentinels) {
    const auto reserved = reserve_port();
    const auto port = std::to_string(port_of(reserved));
    const auto own = trusted().issue("IP:127.0.0.1");
    const sentinel watcher{server().port(),
                           9,
                           {"tls-port " + port, "tls-cert-file " + own, "tls-key-file " + own,
                            "tls-ca-cert-file " + trusted().ca_file(), "tls-auth-clients no", "tls-replication yes"}};
    const std::vector<std::string> urls{"rediss://127.0.0.1:" + port};
    auto of_master = with_login(server());
    const auto how = std::exchange(of_master.tls, nullptr);
    for (const bool by_master : {true, false}) {
        sentinel_options options{.master = of_master};
        (by_master ? options.master : options.sentinels).tls = how;
        sentinel_connection conn{urls, "mymaster", options};
        redis_lock lock{conn, "job"};
        EXPECT_TRUE(lock.try_lock_for(20s)) << "each has the other's TLS";
        lock.unlock();
        EXPECT_EQ(run(conn, {"ACL", "WHOAMI"}).text(), "visitor");
    }
}

// A watchdog may be connecting while the program exits, and a global lock may have to connect for its release.
TEST(OpenSslDeathTest, stays_usable_while_the_program_exits) {
    GTEST_FLAG_SET(death_test_style, "threadsafe"); // a new process, which has not used OpenSSL yet
    const auto use_and_exit = [] {
        static_cast<void>(std::atexit([] { std::_Exit(OPENSSL_init_ssl(0, nullptr) == 1 ? 0 : 1); }));
        const hiredis_options how{.tls = openssl{}};
        std::exit(2); // NOLINT(concurrency-mt-unsafe): there is one thread
    };
    EXPECT_EXIT(use_and_exit(), testing::ExitedWithCode(0), "");
}

} // namespace
} // namespace distlock::test
