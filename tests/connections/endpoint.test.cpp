// SPDX-License-Identifier: MIT
#include "distlock/endpoint.hpp"

#include <gtest/gtest.h>

#include <string>
#include <system_error>

namespace distlock {
namespace {

TEST(Url, AHostIsEnough) {
    const auto at = parse_url("redis://db.example");
    EXPECT_EQ(at.host, "db.example");
    EXPECT_EQ(at.port, 6379);
    EXPECT_EQ(at.database, 0);
    EXPECT_EQ(at.user + at.password + at.path, "");
    EXPECT_FALSE(at.tls);
}

TEST(Url, MayHaveEverything) {
    const auto at = parse_url("rediss://al%40ice:p%3Aw%2F%25@10.0.0.7:7000/15");
    EXPECT_EQ(at.user, "al@ice");
    EXPECT_EQ(at.password, "p:w/%");
    EXPECT_EQ(at.host, "10.0.0.7");
    EXPECT_EQ(at.port, 7000);
    EXPECT_EQ(at.database, 15);
    EXPECT_TRUE(at.tls);
}

TEST(Url, APasswordNeedsNoUserAndMayHoldAnAtSignOrAColon) {
    const auto at = parse_url("redis://:p@w:d@h");
    EXPECT_EQ(at.user, "");
    EXPECT_EQ(at.password, "p@w:d");
    EXPECT_EQ(at.host, "h");
}

TEST(Url, AnIpv6HostStandsInBrackets) {
    EXPECT_EQ(parse_url("redis://[::1]:7000").host, "::1");
    EXPECT_EQ(parse_url("redis://[::1]:7000").port, 7000);
    EXPECT_EQ(parse_url("redis://[::1]").port, 6379);
    EXPECT_EQ(parse_url("redis://[::1]/2").database, 2);
    EXPECT_EQ(parse_url("redis://[::1]:7000").address(), "[::1]:7000");
}

TEST(Url, AUnixSocketHasAPathAndPerhapsADatabase) {
    const auto at = parse_url("unix://:secret@/run/redis%20x.sock?db=3");
    EXPECT_EQ(at.path, "/run/redis x.sock");
    EXPECT_EQ(at.password, "secret");
    EXPECT_EQ(at.database, 3);
    EXPECT_EQ(at.address(), "unix:/run/redis x.sock");
}

TEST(Url, ASocketCanBeWrittenAsMessagesShowIt) {
    EXPECT_EQ(parse_url("unix:/run/redis.sock").address(), "unix:/run/redis.sock");
    EXPECT_EQ(parse_url("unix:/run/redis.sock?db=3").database, 3);
    EXPECT_EQ(parse_url("unix:7000").host, "unix");
}

TEST(Url, AnUnknownParameterIsNotBlamedOnTheDatabase) {
    try {
        parse_url("redis://h?db=1&x=2");
        ADD_FAILURE() << "accepted";
    } catch (const std::system_error& error) {
        EXPECT_NE(std::string{error.what()}.find("parameter that is unknown"), std::string::npos) << error.what();
    }
}

TEST(Url, TheParameterOverridesTheDatabaseInThePath) { EXPECT_EQ(parse_url("redis://h/1?db=2").database, 2); }

TEST(Url, AHostAndAPortNeedNoScheme) {
    EXPECT_EQ(parse_url("db.example:7000").address(), "db.example:7000");
    EXPECT_EQ(parse_url("[::1]:7000").address(), "[::1]:7000");
    EXPECT_EQ(parse_url(":p@ss@10.0.0.7:7000").password, "p@ss");
    EXPECT_EQ(parse_url("tcp://db.example").address(), "db.example:6379");
    EXPECT_EQ(parse_url("tcp://10.0.0.7:7000/2").database, 2);
    EXPECT_FALSE(parse_url("tcp://10.0.0.7:7000").tls);
}

TEST(Url, TheAddressNeverHasCredentials) { EXPECT_EQ(parse_url("redis://bob:hunter2@h:1/2").address(), "h:1"); }

TEST(Url, WhatIsMalformedIsRefusedWithoutBeingShown) {
    for (const std::string url : {"",
                                  "hunter2",
                                  "redis:/h",
                                  ":7000",
                                  "::1",
                                  "h:70000",
                                  "h:hunter2",
                                  "hunter2@h:7000",
                                  "/run/redis.sock",
                                  "http://hunter2@h",
                                  "redis://",
                                  "redis://:hunter2@",
                                  "redis:///1",
                                  "redis://hunter2@h",
                                  "redis://h:hunter2",
                                  "redis://h:65536",
                                  "redis://h:-1",
                                  "redis://h: 1",
                                  "redis://h:",
                                  "redis://h/hunter2",
                                  "redis://h/-1",
                                  "redis://h/65536",
                                  "redis://h/99999999999999999999",
                                  "redis://h/1/2",
                                  "redis://h?hunter2",
                                  "redis://h?db=",
                                  "redis://h?db=1&x=2",
                                  "redis://::1",
                                  "redis://u:%zz@h",
                                  "redis://u:%4@h",
                                  "redis://h%00x",
                                  "redis://h%20x",
                                  "redis://h#x",
                                  "redis://[[::1]]",
                                  "redis://h]",
                                  "unix:///run/a%00b",
                                  "redis://u:%@h",
                                  "redis://u:%-1@h",
                                  "redis://u:%+1@h",
                                  "unix://hunter2",
                                  "unix://host/path",
                                  "unix:///",
                                  "unix://",
                                  "REDIS://h"}) {
        try {
            parse_url(url);
            ADD_FAILURE() << url;
        } catch (const std::system_error& error) {
            EXPECT_EQ(error.code(), errc::invalid_argument) << url;
            EXPECT_EQ(std::string{error.what()}.find("hunter2"), std::string::npos) << error.what();
        }
    }
}

TEST(Url, CommonMistakesAreNamed) {
    const auto complaint = [](std::string_view url) -> std::string {
        try {
            parse_url(url);
            return {};
        } catch (const std::system_error& error) {
            return error.what();
        }
    };
    EXPECT_NE(complaint("redis://bob:ab/cd@h").find("write a / in the password as %2F"), std::string::npos);
    EXPECT_NE(complaint("redis://bob:12/cd@h").find("write a / in the password as %2F"), std::string::npos);
    EXPECT_NE(complaint("redis://bob:p@ss/word@h").find("write a / in the password as %2F"), std::string::npos);
    EXPECT_NE(complaint("redis://:12?cd@h").find("a ? as %3F"), std::string::npos);
    EXPECT_NE(complaint("redis://:a,b?cd@h:1").find("a ? as %3F"), std::string::npos);
    EXPECT_NE(complaint("redis://h:1,i:2").find("several hosts"), std::string::npos);
    EXPECT_NE(complaint("redis://h,i").find("several hosts"), std::string::npos);
    for (const std::string blank : {" ", "\t", "\r", "\n"}) {
        EXPECT_NE(complaint("redis://" + blank + "h:1").find("has a space"), std::string::npos);
    }
    EXPECT_NE(complaint("redis://bob:a,b@h:x").find("the port is not a number"), std::string::npos);
}

} // namespace
} // namespace distlock
