// SPDX-License-Identifier: MIT
#include "helpers.hpp"

#include "support/certificates.hpp"
#include "support/in_a_fork.hpp"

#include "distlock/openssl.hpp"

#include <future>

namespace distlock::test {
namespace {

class Tls : public ::testing::Test {
protected:
    static hiredis_options over(const openssl& how) {
        auto options = patient();
        options.tls = how;
        return options;
    }
    static ::testing::AssertionResult is_rejected(const std::string& url, const openssl& how, std::string_view part) {
        pool redis{url, over(how)};
        return fails_with([&] { redis_lock(redis, "k", {.give_up_after = unlimited}).lock(); }, errc::refused, part);
    }

    authority trusted;
    const openssl usual{.ca_file = trusted.ca_file()};
};

TEST_F(Tls, TheHostIsVerifiedByNameOrAddress) {
    const redis_server server{trusted.server()};
    pool by_address{server.url_tcp(), over(usual)};
    pool by_name{"redis://localhost:" + std::to_string(server.port()), over({.ca_directory = trusted.ca_directory()})};
    EXPECT_TRUE(can_lock(by_address));
    EXPECT_TRUE(can_lock(by_name));
}

TEST_F(Tls, AServerThatNobodyVouchesForEndsAWait) {
    const redis_server misnamed{trusted.server(trusted.issue("DNS:cache.example"))};
    const redis_server expired{trusted.server(trusted.issue("IP:127.0.0.1", -1))};
    const authority stranger;
    EXPECT_TRUE(is_rejected(misnamed.url_tcp(), usual, "mismatch"));
    EXPECT_TRUE(is_rejected(expired.url_tcp(), usual, "expired"));
    EXPECT_TRUE(is_rejected(misnamed.url_tcp(), {.ca_file = stranger.ca_file(), .server_name = "cache.example"},
                            "certificate verify failed"));
    pool named{misnamed.url_tcp(), over({.ca_file = trusted.ca_file(), .server_name = "cache.example"})};
    EXPECT_TRUE(can_lock(named));
}

TEST_F(Tls, AUrlIsEnoughAndTheErrorsNameWhatItLacks) {
    const redis_server server{trusted.server(trusted.issue("DNS:cache.example"))};
    const auto locks_with = [&](const std::string& parameters) {
        pool redis{server.url_tcp() + parameters, patient()};
        return can_lock(redis);
    };
    const auto trust = "?ca_file=" + trusted.ca_file();
    EXPECT_TRUE(fails_with([&] { locks_with(""); }, errc::refused, "ca_file"));
    EXPECT_TRUE(fails_with([&] { locks_with(trust); }, errc::refused, "server_name"));
    EXPECT_TRUE(locks_with(trust + "&server_name=cache.example"));
}

TEST_F(Tls, ANodeThatIsAnnouncedByAddressNeedsThatOrTheNameInTheUrl) {
    const auto node_with = [&](const std::string& names) {
        auto options = trusted.server(trusted.issue(names));
        options.cluster = true;
        options.args.insert(options.args.end(), {"--tls-cluster", "yes", "--cluster-announce-ip", "127.0.0.1"});
        auto node = std::make_unique<redis_server>(options);
        node->serve_slots();
        return node;
    };
    const auto locks_at = [&](const redis_server& node, bool also_by_address) {
        const auto port = ':' + std::to_string(node.port());
        const auto hosts = "localhost" + port + (also_by_address ? ",127.0.0.1" + port : "");
        pool redis{"rediss+cluster://" + hosts + "?ca_file=" + trusted.ca_file(), patient()};
        return can_lock(redis);
    };
    EXPECT_TRUE(locks_at(*node_with("DNS:localhost"), false));
    EXPECT_TRUE(locks_at(*node_with("IP:127.0.0.1"), true));
    const auto stranger = node_with("DNS:cache.example,IP:127.0.0.2");
    EXPECT_TRUE(fails_with([&] { locks_at(*stranger, true); }, errc::refused, "mismatch"));
}

TEST_F(Tls, AUrlWithoutItGetsAHint) {
    const redis_server server{trusted.server()};
    pool redis{"redis://127.0.0.1:" + std::to_string(server.port()), patient()};
    EXPECT_EQ(error_of(redis), errc::unreachable);
    EXPECT_TRUE(redis.last_error().contains("use rediss://")) << redis.last_error();
}

TEST_F(Tls, OurCertificateIsShownWhereItIsAskedFor) {
    const redis_server server{trusted.server(trusted.issue("IP:127.0.0.1"), true)};
    EXPECT_TRUE(is_rejected(server.url_tcp(), usual, "alert"));
    pool redis{server.url_tcp(), over({.ca_file = trusted.ca_file(), .certificate_file = trusted.issue("DNS:client")})};
    EXPECT_TRUE(can_lock(redis));
}

TEST_F(Tls, CarriesLargeCommandsAndCalls) {
    const redis_server server{trusted.server()};
    auto options = over(usual);
    options.largest_reply = 9'000'000;
    pool redis{server.url_tcp(), options};
    const std::string large(8'000'000, 'x');
    EXPECT_TRUE(run(redis, {"ECHO", large}).text() == large);

    redis_lock owner{redis, "k"};
    owner.lock();
    auto waiter = std::async(std::launch::async, [&] { return redis_lock{redis, "k"}.try_lock_for(20s); });
    EXPECT_TRUE(eventually([&] { return !server.connect_admin().command({"PUBSUB", "CHANNELS"}).elements().empty(); }));
    owner.unlock();
    EXPECT_TRUE(waiter.get());
}

TEST_F(Tls, ComesBackAfterACutAndLeavesTheParentsSessionAlone) {
    const redis_server server{trusted.server()};
    pool redis{server.url_tcp(), over(usual)};
    EXPECT_TRUE(can_lock(redis));
    server.connect_admin().kill_clients();
    EXPECT_TRUE(can_lock(redis));
    EXPECT_EQ(in_a_fork([&] { return can_lock(redis) ? 0 : 1; }), 0);
    EXPECT_FALSE(error_of(redis));
}

TEST_F(Tls, NothingIsSentWithoutIt) {
    const redis_server plain;
    pool redis{plain.url_tcp(), {.connect_timeout = 200ms, .tls = usual}};
    EXPECT_EQ(error_of(redis), errc::unreachable);
    EXPECT_TRUE(redis.last_error().contains("TLS")) << redis.last_error();
    EXPECT_EQ(plain.connect_admin().calls("echo"), 0U);
    EXPECT_TRUE(fails_with([&] { const pool local{plain.url_unix(), over(usual)}; }, errc::invalid_argument, "Unix"));
}

TEST_F(Tls, FilesThatAreOfNoUseAreRefusedAtOnce) {
    const auto refuses = [](const openssl& how, std::string_view part) {
        return fails_with([&] { over(how); }, errc::invalid_argument, part);
    };
    const auto ours = trusted.issue("DNS:client");
    EXPECT_TRUE(refuses({.ca_file = "/none.pem"}, "TLS: /none.pem: No such file or directory"));
    EXPECT_TRUE(refuses({.ca_directory = "/none"}, "TLS: /none: No such file or directory"));
    EXPECT_TRUE(refuses({.key_file = "key.pem"}, "a key_file needs a certificate_file"));
    EXPECT_TRUE(refuses({.certificate_file = ours, .key_file = trusted.issue("DNS:other")}, "mismatch"));
    EXPECT_TRUE(
        refuses({.certificate_file = ours, .key_file = trusted.key_of_another_type()}, "not the certificate's"));
    EXPECT_TRUE(refuses({.certificate_file = "-----BEGIN PRIVATE KEY-----"}, "a path is expected"));
    EXPECT_TRUE(refuses({.server_name = std::string{"a\0b", 3}}, "zero octet"));
}

} // namespace
} // namespace distlock::test
