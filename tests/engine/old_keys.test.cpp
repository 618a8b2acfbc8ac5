// SPDX-License-Identifier: MIT
#include "distlock/engine/old_keys.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <optional>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;

/// Rounds are a second apart, and a key is old after two.
class OldKeys : public testing::Test {
protected:
    /// What a master answers, besides the negative number of its key.
    static constexpr int agrees = 1, is_kept_for_another = 2, is_silent = 3, refuses = 4;

    static votes round_of(std::initializer_list<int> answers) {
        votes made{answers.size()};
        for (std::size_t i = 0; const int answer : answers) {
            auto& each = made.all[i++];
            each.is = answer == agrees      ? vote::state::yes
                      : answer == refuses   ? vote::state::refused
                      : answer == is_silent ? vote::state::no_answer
                                            : vote::state::no;
            each.answer = answer < 0 ? reply::integer(answer) : reply::nil();
        }
        return made;
    }
    std::int64_t obstacle_after(std::initializer_list<int> answers, std::int64_t known = 0, std::size_t open = 0) {
        if (!keys) {
            keys.emplace(answers.size());
        }
        now += 1s;
        const auto round = round_of(answers);
        keys->note(round, now);
        return keys->obstacle(round, open, now - 2s, known);
    }

    std::optional<old_keys> keys;
    lease_clock::time_point now{1h};
};

TEST_F(OldKeys, a_key_is_an_obstacle_once_it_is_old) {
    EXPECT_EQ(obstacle_after({agrees, -7, is_silent}), 0);
    const auto first_seen = now;
    EXPECT_EQ(obstacle_after({agrees, -7, is_silent}), 0);
    EXPECT_EQ(obstacle_after({agrees, -7, is_silent}), -7);
    EXPECT_EQ(keys->since(-7), first_seen);
    EXPECT_EQ(keys->since(-8), lease_clock::time_point::max());
}

TEST_F(OldKeys, a_key_grows_old_while_its_master_does_not_name_it) {
    obstacle_after({agrees, -7, is_silent});
    obstacle_after({-8, is_kept_for_another, is_silent});
    EXPECT_EQ(obstacle_after({agrees, is_silent, is_silent}), 0);
    EXPECT_EQ(obstacle_after({-9, -7, is_silent}), -7);
}

TEST_F(OldKeys, a_key_is_new_after_its_master_was_free_or_had_another) {
    for (const int between : {agrees, -8}) {
        keys.reset();
        obstacle_after({agrees, -7, is_silent});
        obstacle_after({agrees, between, is_silent});
        obstacle_after({agrees, -7, is_silent});
        EXPECT_EQ(obstacle_after({agrees, -7, is_silent}), 0);
    }
}

TEST_F(OldKeys, of_two_the_known_or_else_the_older_one_counts) {
    obstacle_after({-7, agrees, is_silent});
    for (int i = 0; i < 3; ++i) {
        obstacle_after({-7, -8, is_silent});
    }
    EXPECT_EQ(obstacle_after({-7, -8, is_silent}), -7);
    EXPECT_EQ(obstacle_after({-7, -8, is_silent}, -8), -8);
    EXPECT_EQ(obstacle_after({agrees, -8, is_silent}, -7), -8) << "it has not waited for the first to go";
}

TEST_F(OldKeys, a_known_key_is_an_obstacle_at_once_but_only_if_a_master_is_missing) {
    EXPECT_EQ(obstacle_after({agrees, -7, is_silent}, -7), -7);
    EXPECT_EQ(obstacle_after({is_kept_for_another, -7, refuses}, -7), -7);
    EXPECT_EQ(obstacle_after({agrees, -7, -8}, -7), 0) << "all have answered";
    EXPECT_EQ(obstacle_after({-8, -7, is_silent}, -7, 1), 0) << "the third may only be farther away";
    EXPECT_EQ(obstacle_after({-7, -7, is_silent}, -7), 0) << "that is an owner";
    keys.reset();
    EXPECT_EQ(obstacle_after({agrees, is_kept_for_another, is_kept_for_another, -7, is_silent}, -7), 0);
    EXPECT_EQ(obstacle_after({agrees, agrees, -8, -7, is_silent}, -7), 0) << "three are left when the rival has gone";
}

// Then no other client can win either, so there is no reason to give up the place.
TEST_F(OldKeys, two_are_no_obstacle_if_all_masters_answer) {
    for (int i = 0; i < 4; ++i) {
        EXPECT_EQ(obstacle_after({agrees, -7, -8}), 0);
    }
}

TEST_F(OldKeys, are_met_if_a_master_names_the_same_one_again) {
    obstacle_after({agrees, -7, is_silent});
    EXPECT_TRUE(keys->are_met(round_of({agrees, -7, is_silent})));
    EXPECT_FALSE(keys->are_met(round_of({-7, -8, is_silent})));
    EXPECT_FALSE(keys->are_met(round_of({agrees, is_kept_for_another, is_silent})));
}

} // namespace
} // namespace distlock::detail
