// SPDX-License-Identifier: MIT
#include "distlock/protocol/command.hpp"

#include "protocol/words.hpp"
#include "support/allocations.hpp"

#include <gtest/gtest.h>

#include <cstdint>
#include <limits>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

namespace distlock::protocol {
namespace {

constexpr script sample{"return KEYS[1]", "4a2267357833227dd98abdedb8cf24b15a986445"};

static_assert(!std::is_copy_constructible_v<command>, "its words point into it");

TEST(Command, is_the_words_in_order) {
    command c;
    c.add("SET").add("k").add("").add(std::int64_t{30000});
    EXPECT_EQ(words(c), (strings{"SET", "k", "", "30000"}));
    EXPECT_FALSE(c.is_script());
}

TEST(Command, writes_the_longest_numbers) {
    command c;
    c.add(std::numeric_limits<std::int64_t>::min()).add(std::numeric_limits<std::int64_t>::max()).add(std::int64_t{0});
    EXPECT_EQ(words(c), (strings{"-9223372036854775808", "9223372036854775807", "0"}));
}

TEST(Command, calls_a_script_by_its_sha1_and_on_demand_by_its_text) {
    command c;
    c.call(sample, {"k1", "k2"}).add("token");
    EXPECT_TRUE(c.is_script());
    const std::string sha1{sample.sha1};
    EXPECT_EQ(words(c), (strings{"EVALSHA", sha1, "2", "k1", "k2", "token"}));
    c.send_whole_text();
    EXPECT_EQ(words(c), (strings{"EVAL", "return KEYS[1]", "2", "k1", "k2", "token"}));
    c.replace_script(sample);
    EXPECT_EQ(words(c), (strings{"EVALSHA", sha1, "2", "k1", "k2", "token"}));
}

TEST(Command, sends_the_text_of_the_script_that_has_replaced_the_first) {
    static constexpr script other{"return 1", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"};
    command c;
    c.call(sample, {"k"}).replace_script(other);
    c.send_whole_text();
    EXPECT_EQ(words(c), (strings{"EVAL", "return 1", "1", "k"}));
}

TEST(Command, can_use_any_number_of_existing_words) {
    const std::vector<std::string_view> given(100, "w");
    EXPECT_EQ(words(command{given}), strings(100, "w"));
}

TEST(Command, needs_no_allocation_for_the_four_keys_of_a_fenced_lock) {
    if (!test::allocations_are_ours) {
        GTEST_SKIP() << "the sanitizer has its own operator new";
    }
    const test::allocation_counter allocations;
    command c;
    c.call(sample, {"lock", "waiting", "asked", "fence"});
    EXPECT_EQ(allocations.count(), 0U);
}

} // namespace
} // namespace distlock::protocol
