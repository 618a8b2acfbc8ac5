// SPDX-License-Identifier: MIT
#include "distlock/transport/slot.hpp"

#include <gtest/gtest.h>

#include <string>
#include <string_view>
#include <vector>

namespace distlock::detail {
namespace {

using words = std::vector<std::string_view>;

words keys(const words& command) {
    const auto found = keys_of(command);
    return {found.begin(), found.end()};
}

TEST(Slot, is_the_specifications) {
    EXPECT_EQ(crc16("123456789"), 0x31C3); // the check value of CRC-16/XMODEM
    EXPECT_EQ(slot_of("foo"), 12182);      // the answer to `CLUSTER KEYSLOT foo`
    EXPECT_EQ(slot_of(""), 0);
}

TEST(Slot, is_that_of_the_tag) {
    EXPECT_EQ(slot_of("{foo}"), slot_of("foo"));
    EXPECT_EQ(slot_of("a{foo}b"), slot_of("foo"));
    EXPECT_EQ(slot_of("{foo}{bar}"), slot_of("foo"));
    EXPECT_EQ(slot_of("{{foo}}"), slot_of("{foo"));
    EXPECT_EQ(slot_of("a}b{foo}"), slot_of("foo"));
}

TEST(Slot, is_that_of_the_whole_key_without_a_tag) {
    for (const std::string_view key : {"{}foo", "{}", "foo{", "foo{bar", "foo}bar{"}) {
        EXPECT_EQ(slot_of(key), crc16(key) % slots_of_a_cluster) << key;
    }
}

TEST(Slot, keys_of_a_command_are_its_first_argument) {
    EXPECT_EQ(keys({"SET", "k", "v", "NX"}), words{"k"});
    EXPECT_EQ(keys({"BLPOP", "list", "1"}), words{"list"});
    EXPECT_EQ(keys({"PING"}), words{});
    EXPECT_EQ(keys({}), words{});
}

TEST(Slot, commands_about_the_server_have_no_keys) {
    for (const std::string_view command : {"WAIT", "PING", "CLIENT", "INFO", "ROLE", "TIME", "SCRIPT", "CLUSTER"}) {
        EXPECT_EQ(keys({command, "word"}), words{}) << command;
    }
}

TEST(Slot, keys_of_a_script_are_those_it_declares) {
    EXPECT_EQ(keys({"EVAL", "return 1", "2", "a", "b", "argument"}), (words{"a", "b"}));
    EXPECT_EQ(keys({"EVALSHA", "da39", "0", "argument"}), words{});
    EXPECT_EQ(keys({"EVAL", "return 1", "3", "a", "b"}), words{}) << "it declares more than there are";
    EXPECT_EQ(keys({"EVAL", "return 1", "-1", "a"}), words{});
    EXPECT_EQ(keys({"EVAL", "return 1", "99999999999999999999", "a"}), words{});
    EXPECT_EQ(keys({"EVAL", "return 1", "x", "a"}), words{});
    EXPECT_EQ(keys({"EVAL", "return 1"}), words{});
}

} // namespace
} // namespace distlock::detail
