// SPDX-License-Identifier: MIT
#include "distlock/protocol/server_errors.hpp"

#include <gtest/gtest.h>

#include <string>

namespace distlock::protocol {
namespace {

struct server_words {
    const char* text;
    remedy expected;
};

// The error messages of redis-server 7, word for word.
constexpr server_words as_said[]{
    {"NOSCRIPT No matching script. Please use EVAL.", remedy::whole_text},
    {"LOADING Redis is loading the dataset in memory", remedy::reconnect},
    {"MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.", remedy::reconnect},
    {"CLUSTERDOWN The cluster is down", remedy::retry},
    {"BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.", remedy::retry},
    {"TRYAGAIN Multiple keys request during rehashing of slot", remedy::retry},
    {"NOREPLICAS Not enough good replicas to write.", remedy::retry},
    {"ERR max number of clients reached", remedy::retry},
    {"ERR WAIT cannot be used with replica instances. Please also note", remedy::retry},
    {"no upstream host", remedy::retry}, // Envoy's
    {"READONLY You can't write against a read only replica.", remedy::reconnect},
    {"UNBLOCKED force unblock from blocking operation, instance state changed", remedy::reconnect},
    {"MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk.",
     remedy::report},
    {"OOM command not allowed when used memory > 'maxmemory'.", remedy::report},
    {"MOVED 3999 127.0.0.1:6381", remedy::report},
    {"ASK 3999 127.0.0.1:6381", remedy::report},
    {"NOAUTH Authentication required.", remedy::report},
    {"WRONGPASS invalid username-password pair or user is disabled.", remedy::report},
    {"NOPERM this user has no permissions to run the 'set' command", remedy::report},
    {"NOPERM this user has no permissions to run the 'evalsha' command", remedy::whole_text},
    {"ERR unknown command 'EVALSHA', with args beginning with: ", remedy::whole_text},
    {"ERR unknown command `EVALSHA`, with args beginning with: ", remedy::whole_text},
    {"WRONGTYPE Operation against a key holding the wrong kind of value", remedy::report},
    {"CROSSSLOT Keys in request don't hash to the same slot", remedy::report},
    {"DENIED Redis is running in protected mode", remedy::report},
    {"ERR unknown command 'SET'", remedy::report},
    {"", remedy::report},
};

TEST(ServerErrors, each_of_the_servers_own_texts_has_its_remedy) {
    for (const auto& said : as_said) {
        EXPECT_EQ(remedy_for(said.text), said.expected) << said.text;
    }
}

// Redis 6.2 reports them like this, see https://github.com/redis/redis/blob/6.2/src/scripting.c
TEST(ServerErrors, are_recognised_where_a_script_has_met_them) {
    const std::string before = "ERR Error running script (call to f_8800feec33991fbf2582734b1c6a2724c1af6821): "
                               "@user_script:2: @user_script: 2: -";
    EXPECT_EQ(remedy_for(before + "READONLY You can't write against a read only replica."), remedy::reconnect);
    EXPECT_TRUE(has_code(before + "NOREPLICAS Not enough good replicas to write.", "NOREPLICAS"));
    EXPECT_TRUE(has_code("ERR Error running script (call to f_88): @user_script:24: WRONGTYPE Operation", "WRONGTYPE"));
    EXPECT_TRUE(has_code(before + "READONLY no (b refuses: " + before + "OOM no)", "READONLY")) << "a quorum's table";
    EXPECT_EQ(remedy_for("ERR Error running script (call to f_88): @user_script:2: 7"), remedy::report);
}

TEST(ServerErrors, a_script_may_say_in_other_words_that_the_cluster_is_down) {
    for (const auto* const text :
         {"ERR Script attempted to execute a write command while the cluster is down and readonly script: 88, on",
          "ERR Can not execute a write command 'set' while the cluster is down and readonly",
          "ERR Error running script (call to f_88): @user_script:2: @user_script: 2: Lua script attempted to execute "
          "a write command while the cluster is down and readonly"}) {
        EXPECT_TRUE(has_code(text, "CLUSTERDOWN")) << text;
    }
    EXPECT_FALSE(has_code("OOM while the cluster is down", "CLUSTERDOWN"));
}

TEST(ServerErrors, every_row_of_the_table_is_spoken_here) {
    for (const auto& row : server_errors) {
        bool met = false;
        for (const auto& said : as_said) {
            met = met || has_code(said.text, row.code);
        }
        EXPECT_TRUE(met) << row.code;
    }
}

TEST(ServerErrors, a_code_is_a_whole_word_at_the_beginning) {
    EXPECT_TRUE(has_code("BUSY", "BUSY"));
    EXPECT_TRUE(has_code("BUSY now", "BUSY"));
    EXPECT_FALSE(has_code("BUSYGROUP Consumer Group name already exists", "BUSY"));
    EXPECT_FALSE(has_code("ERR BUSY", "BUSY"));
    EXPECT_FALSE(has_code("busy", "BUSY"));
    EXPECT_FALSE(has_code("BUS", "BUSY"));
    EXPECT_EQ(remedy_for("BUSYGROUP Consumer Group name already exists"), remedy::report);
    EXPECT_EQ(remedy_for("READONLYX"), remedy::report);
}

TEST(ServerErrors, a_refused_release_is_repeated_unless_it_can_never_succeed) {
    using namespace std::chrono_literals;
    for (const auto* const text : {"READONLY a replica", "MISCONF no disk", "MOVED 1 n:1"}) {
        EXPECT_TRUE(may_release_later(text, 24h)) << text;
    }
    for (const auto* const text :
         {"NOPERM no", "ERR The user executing the script can't run this command or subcommand",
          "ERR ACL failure in script: User u has no permissions to run the 'get' command"}) {
        EXPECT_TRUE(may_release_later(text, 59s)) << text;
        EXPECT_FALSE(may_release_later(text, 60s)) << text;
    }
    EXPECT_FALSE(may_release_later("WRONGTYPE a list", 0s));
    EXPECT_FALSE(may_release_later("CROSSSLOT two slots", 0s));
}

} // namespace
} // namespace distlock::protocol
