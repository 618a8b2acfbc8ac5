// SPDX-License-Identifier: MIT
#include <distlock/protocol/takes_a_lock.hpp>

#include <distlock/protocol/queued.hpp>

#include <gtest/gtest.h>

#include <chrono>
#include <string_view>
#include <vector>

namespace distlock::protocol {
namespace {

using namespace std::chrono_literals;

TEST(TakesALock, every_way_to_acquire_does) {
    for (const bool fenced : {false, true}) {
        const queued lock{"k", {.fenced = fenced}};
        command once;
        lock.acquire(once, "k", "token", 1s);
        EXPECT_TRUE(takes_a_lock(once.argv()));
        command in_line;
        lock.ask(in_line, "k", "token", 1s, 0s, 1s);
        EXPECT_TRUE(takes_a_lock(in_line.argv()));
        in_line.send_whole_text();
        EXPECT_TRUE(takes_a_lock(in_line.argv()));
    }
}

TEST(TakesALock, the_name_of_a_key_does_not_matter) {
    for (const std::string_view key : {"ask", "NX"}) {
        const queued permit{key, {}, 2};
        command release;
        permit.release(release, key, "token");
        EXPECT_FALSE(takes_a_lock(release.argv()));
        EXPECT_FALSE(takes_a_lock(std::vector<std::string_view>{"GET", key}));
        EXPECT_FALSE(takes_a_lock(std::vector<std::string_view>{"SET", key, key, "PX", "5"}));
    }
}

TEST(TakesALock, a_redlock_does_and_commands_that_only_look_alike_do_not) {
    using words = std::vector<std::string_view>;
    EXPECT_TRUE(takes_a_lock(words{"EVALSHA", redlock::acquire_in_turn_script.sha1, "1", "k"}));
    EXPECT_FALSE(takes_a_lock(words{"PEXPIRE", "k", "5", "NX"}));
    const words longer{"EVALSHA", line_script.sha1, "1", "k", "ask"};
    EXPECT_FALSE(takes_a_lock(std::span{longer}.first(4)));
}

} // namespace
} // namespace distlock::protocol
