// SPDX-License-Identifier: MIT
#include "distlock/protocol/side_key.hpp"

#include "distlock/detail/limits.hpp"

#include <gtest/gtest.h>

#include <cstddef>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace distlock::detail {
namespace {

using namespace std::string_literals;

/// The part of a key that a cluster hashes, according to the specification of Redis Cluster.
std::string_view hashed_part(std::string_view key) {
    const auto open = key.find('{');
    if (open == key.npos) {
        return key;
    }
    const auto close = key.find('}', open + 1);
    return close == key.npos || close == open + 1 ? key : key.substr(open + 1, close - open - 1);
}

static_assert(has_hash_tag("a{b}c") && has_hash_tag("{b}") && has_hash_tag("a{b}{c}") && has_hash_tag("a}b{c}"));
static_assert(!has_hash_tag("abc") && !has_hash_tag("a{b") && !has_hash_tag("a}b") && !has_hash_tag("}{"));
static_assert(!has_hash_tag("a{}b{c}"), "an empty tag is none, and no later one counts");

TEST(SideKey, keeps_a_hash_tag) {
    EXPECT_EQ(side_key("a{b}c", "fence"), "a{b}c:distlock.fence");
    EXPECT_EQ(side_key("a{b}", "fence"), "a{b}:distlock.fence");
    EXPECT_EQ(side_key("{b}c", "fence"), "{b}c:distlock.fence");
    EXPECT_EQ(side_key("a}b{c}", "grant"), "a}b{c}:distlock.grant");
}

TEST(SideKey, makes_the_whole_of_any_other_key_the_tag) {
    EXPECT_EQ(side_key("abc", "fence"), "{abc}:distlock.fence");
    EXPECT_EQ(side_key("a{b", "fence"), "{a{b}:distlock.fence");
    EXPECT_EQ(side_key("a\0b\r\n"s, "fence"), "{a\0b\r\n}:distlock.fence"s);
}

TEST(SideKey, a_key_with_a_closing_brace_and_no_tag_has_none) {
    for (const auto* key : {"a}b", "}", "}{", "{}", "{}x", "a{}b{c}", "a}b{c"}) {
        EXPECT_FALSE(has_side_keys(key)) << key;
    }
    for (const auto* key : {"abc", "a{b", "{", "{{", "a{b}c", "{{b}", "a}b{c}", "{a}}", " "}) {
        EXPECT_TRUE(has_side_keys(key)) << key;
    }
}

TEST(SideKey, of_its_own_begins_with_the_locks_name) {
    EXPECT_EQ(own_side_key("abc", "waiting"), "abc:distlock.waiting{abc}");
    EXPECT_EQ(own_side_key("a{b}c", "waiting"), "a{b}c:distlock.waiting");
    EXPECT_EQ(own_side_key("{abc}", "waiting"), "{abc}:distlock.tag.waiting");
    EXPECT_EQ(own_side_key("a{b", "waiting"), "{a{b}:distlock.waiting") << "not possible here";
}

TEST(SideKey, of_a_tag_from_end_to_end_is_not_that_of_what_is_in_it) {
    EXPECT_EQ(side_key("{abc}", "fence"), "{abc}:distlock.tag.fence");
    EXPECT_EQ(side_key("{a{b}", "fence"), "{a{b}:distlock.tag.fence");
    EXPECT_EQ(side_key("{abc}}", "fence"), "{abc}}:distlock.fence");
    EXPECT_EQ(side_key("{a}{b}", "fence"), "{a}{b}:distlock.fence");
}

// Tries all short keys made of braces, a letter and a colon. If a key has side keys, they hash to the same slot, and no
// other key shares them. If two locks shared a queue, one could be handed over to a waiter of the other.
TEST(SideKey, case_61_hashes_with_its_key_and_belongs_to_it_alone) {
    std::vector<std::string> keys{""};
    for (std::size_t from = 0; keys.back().size() < 6; ++from) {
        for (const char letter : {'a', '{', '}', ':'}) {
            keys.push_back(keys[from] + letter);
        }
    }
    std::map<std::string, std::string> owners;
    for (const auto& key : keys) {
        if (key.empty() || !has_side_keys(key)) {
            continue;
        }
        for (const auto& made : {side_key(key, "fence"), own_side_key(key, "waiting"), own_side_key(key, "asked")}) {
            EXPECT_EQ(hashed_part(made), hashed_part(key)) << key;
            EXPECT_FALSE(complaint_about_key(made).empty()) << made << " can be a lock";
            const auto [owner, is_new] = owners.emplace(made, key);
            EXPECT_TRUE(is_new) << key << " and " << owner->second << " share " << made;
        }
    }
    EXPECT_GT(owners.size(), 500U);
}

} // namespace
} // namespace distlock::detail
