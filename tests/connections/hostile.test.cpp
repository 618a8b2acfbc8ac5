// SPDX-License-Identifier: MIT
#include "helpers.hpp"

#include <vector>

namespace distlock::test {
namespace {

TEST(HostileServer, GarbageAndEndlessRepliesAreProtocolErrors) {
    const std::vector<stub_answer> answers{"HTTP/1.1 400 Bad Request\r\n",
                                           ":12x\r\n",
                                           ",1.5\r\n",
                                           "*2\r\n#t\r\n:1\r\n",
                                           "%1\r\n:1\r\n:2\r\n",
                                           stub_answer::huge_string(),
                                           stub_answer::huge_array(),
                                           stub_answer::nested(100),
                                           stub_answer::endless_line()};
    for (const auto& answer : answers) {
        const stub_server stub{always(answer)};
        pool redis{stub.url_unix(), patient()};
        EXPECT_EQ(error_of(redis), errc::protocol) << answer.bytes.substr(0, 30);
    }
}

TEST(HostileServer, RepliesMayComeInSingleOctetsAndHaveSevenLevels) {
    const stub_server stub{always(stub_answer::dripping(stub_answer::nested(7).bytes, 1ms))};
    pool redis{stub.url_unix(), patient()};
    EXPECT_TRUE(run(redis, {"ECHO", "x"}).is_array());
}

TEST(HostileServer, HalfAReplyLeavesTheOutcomeUnknown) {
    const stub_server stub{always(stub_answer::last("$5\r\nab"))};
    pool redis{stub.url_unix(), patient()};
    EXPECT_EQ(error_of(redis), errc::unknown_outcome);
}

TEST(HostileServer, WhatNobodyAskedForNeverAnswersTheNextCommand) {
    for (const std::string surplus : {"+OK\r\n", "+O"}) {
        const stub_server stub{always(":1\r\n" + surplus)};
        pool redis{stub.url_unix(), patient()};
        EXPECT_EQ(run(redis, {"ECHO", "x"}), reply::integer(1));
        EXPECT_EQ(run(redis, {"ECHO", "x"}), reply::integer(1));
        EXPECT_EQ(stub.connections(), 2U);
    }
}

TEST(HostileServer, GetsNoCommandUnlessTheLoginSucceeds) {
    const std::vector<std::pair<stub_answer, errc>> cases{{stub_answer::silence(), errc::unreachable},
                                                          {stub_answer::last(""), errc::unreachable},
                                                          {":1\r\n", errc::protocol}};
    for (const auto& [answer, code] : cases) {
        const stub_server stub{always(answer)};
        pool redis{stub.url_unix(), {.connect_timeout = code == errc::protocol ? 20s : 100ms, .password = "secret"}};
        EXPECT_EQ(error_of(redis), code);
        for (const auto& each : stub.commands()) {
            EXPECT_NE(each[0], "ECHO");
        }
    }
}

TEST(HostileServer, APasswordThatItRepeatsIsNotShown) {
    const stub_server stub{always("-ERR hunter2 will not do\r\n")};
    pool redis{stub.url_unix(), {.connect_timeout = 20s, .password = "hunter2"}};
    EXPECT_EQ(error_of(redis), errc::refused);
    EXPECT_EQ(redis.last_error(), "ERR * will not do");
}

TEST(HostileServer, AReplyOfTheWrongKindGrantsNothing) {
    for (const char* const answer : {":1\r\n", "$2\r\nOK\r\n", "+QUEUED\r\n", "*0\r\n"}) {
        const stub_server stub{
            [answer](const resp::argv& argv) { return always(argv[0] == "SET" ? answer : ":0\r\n")(argv); }};
        pool redis{stub.url_unix(), patient()};
        EXPECT_TRUE(fails_with([&] { can_lock(redis); }, errc::protocol)) << answer;
    }
}

TEST(HostileServer, OneThatLoadsForEverIsNotBuriedInConnections) {
    const stub_server stub{[](const resp::argv&) { return reply::string("run_id:a\r\nloading:1\r\n"); }};
    pool redis{stub.url_unix(), patient()};
    const auto start = lease_clock::now();
    for (int i = 0; i < 12; ++i) {
        EXPECT_EQ(error_of(redis), errc::refused);
    }
    EXPECT_TRUE(redis.last_error().starts_with("LOADING"));
    EXPECT_GE(lease_clock::now() - start, 400ms);
}

} // namespace
} // namespace distlock::test
