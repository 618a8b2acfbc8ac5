// SPDX-License-Identifier: MIT
#include "distlock/engine/release_timer.hpp"

#include <gtest/gtest.h>

#include <chrono>

namespace distlock::test::of_release_timer {

using namespace std::chrono_literals;

struct ReleaseTimer : testing::Test {
    static constexpr auto never = lease_clock::time_point::max();
    const lease_clock::time_point start{1h};
    detail::release_timer timer;
};

TEST_F(ReleaseTimer, is_due_half_a_second_after_the_first_of_several_releases) {
    EXPECT_EQ(timer.due(), never);
    timer.expect(start, 30s, 1s);
    timer.expect(start + 400ms, 30s, 1s);
    EXPECT_EQ(timer.due(), start + 500ms);
}

TEST_F(ReleaseTimer, is_due_again_sooner_after_a_failure) {
    timer.expect(start, 30s, 1s);
    timer.begin(start + 1s);
    timer.end(start + 1s, true, false);
    EXPECT_EQ(timer.due(), start + 1500ms);
    timer.begin(start + 2s);
    timer.end(start + 2s, false, false);
    EXPECT_EQ(timer.due(), start + 2100ms);
}

TEST_F(ReleaseTimer, stops_when_the_last_key_has_expired_unless_it_is_told_to_go_on) {
    timer.expect(start, 30s, 1s);
    timer.expect(start, 5s, 1s);
    timer.begin(start + 29s);
    timer.end(start + 29s, false, false);
    EXPECT_NE(timer.due(), never);
    timer.begin(start + 30s);
    timer.end(start + 30s, true, false);
    EXPECT_EQ(timer.due(), never);
    timer.end(start + 30s, true, true);
    EXPECT_NE(timer.due(), never);
}

TEST_F(ReleaseTimer, goes_on_slowly_while_a_release_is_not_through) {
    timer.expect(start, 30s, 1s);
    timer.begin(start + 1h);
    timer.end(start + 1h, false, false);
    EXPECT_EQ(timer.due(), start + 1h + 500ms) << "the attempt that it undoes may still arrive";
}

TEST_F(ReleaseTimer, keeps_tries_short_until_the_release_of_a_short_lease_is_through) {
    timer.expect(start, 30s, 30ms);
    timer.expect(start, 30s, 1s);
    EXPECT_EQ(timer.begin(start), start + 30ms);
    timer.end(start, false, false);
    EXPECT_EQ(timer.begin(start), start + 30ms);
    timer.expect(start, 30s, 1s); // while the try is under way
    timer.end(start, true, false);
    EXPECT_EQ(timer.begin(start), start + 30ms);
    timer.end(start, true, false);
    EXPECT_EQ(timer.begin(start), start + 250ms);
}

} // namespace distlock::test::of_release_timer
