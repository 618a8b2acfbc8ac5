// SPDX-License-Identifier: MIT
//
// No file of this program includes <distlock/openssl.hpp>.
#include "helpers.hpp"

#include "support/sentinel.hpp"

namespace distlock::test {
namespace {

::testing::AssertionResult is_refused(const std::string& url, std::string_view words) {
    const auto make = [&] { const pool redis{url}; };
    if (fails_with(errc::invalid_argument, "secret", make)) {
        return ::testing::AssertionFailure() << "the password is shown";
    }
    return fails_with(errc::invalid_argument, words, make);
}

TEST(Urls, ANullPointerIsAMissingUrl) {
    char* const unset = nullptr;
    const auto is_missing = [](auto make) { return fails_with(errc::invalid_argument, "missing", make); };
    EXPECT_TRUE(is_missing([&] { const pool redis{unset}; }));
    EXPECT_TRUE(is_missing([&] { const hiredis_connection redis{unset}; }));
    EXPECT_TRUE(is_missing([&] { const quorum<hiredis_connection> redis{{"redis://a", unset}}; }));
    EXPECT_TRUE(is_missing([&] { const sentinel_connection redis{{"redis://a", unset}, "m"}; }));
    EXPECT_TRUE(is_missing([&] { const cluster_connection redis{{"redis://a", unset}}; }));
}

TEST(Urls, AreReadAsPeoplePasteThem) {
    const redis_server server;
    auto control = server.connect_admin();
    control.command({"ACL", "SETUSER", "ann", "on", ">a&b", "~*", "&*", "+@all"});
    const auto port = ':' + std::to_string(server.port());
    const auto host = "127.0.0.1" + port;
    const auto path = server.socket_path().string();
    const std::vector<std::pair<std::string, std::string>> cases{
        {" redis://" + host + "\r\n", " db=0 "},
        {"\xEF\xBB\xBFunix://" + path + '\n', " db=0 "},
        {"unix:" + path + "?db=2&connections=1", " db=2 "},
        {"valkey://" + host + "/3/", " db=3 "},
        {"REDIS://" + port, " db=0 "},
        {host, " db=0 "},
        {"redis://" + host + "?username=ann&db=1&password=a%26b", " user=ann "},
        {"unix://ann:a%26b@" + path, " user=ann "},
    };
    for (const auto& [url, expected] : cases) {
        pool redis{url};
        const auto said = execute(redis, {"CLIENT", "INFO"}).text();
        EXPECT_TRUE(said.contains(expected)) << url << ": " << said;
    }
}

TEST(Urls, NameSentinelsWithALoginOfTheirOwn) {
    const redis_server master;
    master.connect_admin().command({"ACL", "SETUSER", "ann", "on", ">secret", "~*", "&*", "+@all"});
    const sentinel watcher{master.port(), 2, {"requirepass other"}};
    sentinel dead{master.port(), 2};
    dead.kill9();
    const auto url = "Valkey+Sentinel://ann:secret@127.0.0.1:" + std::to_string(dead.port()) +
                     ",127.0.0.1:" + std::to_string(watcher.port()) + "/mymaster/4";
    pool redis{url + "?sentinel_password=other"};
    const auto said = execute(redis, {"CLIENT", "INFO"}).text();
    EXPECT_TRUE(said.contains(" db=4 ") && said.contains(" user=ann ")) << said;
    pool without{url};
    EXPECT_TRUE(fails_with(errc::refused, "NOAUTH", [&] { redis_lock{without, "k"}.lock(); }));
}

TEST(Urls, MistakesAreNamedAndPasswordsAreNot) {
    EXPECT_TRUE(is_refused(" \n", "missing"));
    EXPECT_TRUE(is_refused("redis://" + std::string(100'000, 'h'), "longer than"));
    EXPECT_TRUE(is_refused("http://:secret@h", "does not begin with"));
    EXPECT_TRUE(is_refused("secret", "does not begin with"));
    EXPECT_TRUE(is_refused("redis://", "host is missing"));
    EXPECT_TRUE(is_refused("redis+ring://h", "sentinel:// or cluster://"));
    EXPECT_TRUE(is_refused("redis://a,b", "several hosts"));
    EXPECT_TRUE(is_refused("redis+cluster://a:7000@17000", "cluster's bus"));
    EXPECT_TRUE(is_refused("redis+cluster://a:1,redis://b:2", "only once"));
    EXPECT_TRUE(is_refused("redis://h?pasword=secret", "unknown"));
    EXPECT_TRUE(is_refused("redis://h?sentinel_password=secret", "does not fit its scheme"));
    EXPECT_TRUE(is_refused("redis://h?connections=0", "from 1 on"));
    EXPECT_TRUE(is_refused("redis://h?ca_file=ca.pem", "rediss://"));
    EXPECT_TRUE(is_refused("rediss://h?ca_file=", "leave it out"));
    EXPECT_TRUE(is_refused("rediss://:a?ca_file=secret@h", "%3F"));
    EXPECT_TRUE(is_refused("redis+sentinel://:12/secret@h/m", "%2F"));
    EXPECT_TRUE(is_refused("redis+sentinel://h", "no name"));
    EXPECT_TRUE(is_refused("redis+cluster://a,,b", "host is missing"));
    for (const auto* const url : {"rediss://h", "valkeys://h", "rediss+cluster://h", "rediss+sentinel://h/m"}) {
        EXPECT_TRUE(is_refused(url, "<distlock/openssl.hpp>"));
    }
}

TEST(Urls, ListsAreChecked) {
    const auto refuses = [](std::string_view words, auto make) {
        return fails_with(errc::invalid_argument, words, make);
    };
    const std::vector<std::string> none;
    EXPECT_TRUE(refuses("no sentinels", [&] { const sentinel_connection redis{none, "m"}; }));
    EXPECT_TRUE(refuses("no name", [] { const sentinel_connection redis{{"redis://a"}, ""}; }));
    EXPECT_TRUE(refuses("no nodes", [&] { const cluster_connection redis{none}; }));
    EXPECT_TRUE(refuses("databases", [] { const cluster_connection redis{{"redis://a/1", "redis://b"}}; }));
    EXPECT_TRUE(refuses("one server", [] { const cluster_connection redis{{"redis+cluster://a,b"}}; }));
}

} // namespace
} // namespace distlock::test
