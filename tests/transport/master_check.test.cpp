// SPDX-License-Identifier: MIT
#include <distlock/transport/master_check.hpp>

#include "transport/fake_server.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <string>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;

class MasterCheck : public testing::Test {
protected:
    using clock = test::one_thread_clock;

    MasterCheck() {
        to.find_by(
            [this, is_new = true](bool was_wrong, clock::time_point until, std::string&, bool&) mutable {
                log += std::exchange(is_new, false) ? was_wrong ? "ask others" : "ask" : "look";
                log += until > clock::now() ? " and wait;" : ";";
                test::run_step(meanwhile);
                const auto& found = was_wrong ? answer_of_others : answer;
                clock::time = found.is_pending ? std::max(clock::now(), until) : clock::now();
                return found;
            },
            "mymaster");
        check.note_login(clock::now());
    }
    /// Returns what a command that comes after this pause does with the sentinels.
    std::string after(lease_clock::duration pause) {
        clock::time += pause;
        master_check<clock>::lock guard{mutex};
        has_moved = check.finds_another(guard, clock::now() + 1s);
        return std::exchange(log, {});
    }
    /// Returns how long an attempt waits for them, if it comes after this pause and has this much time.
    lease_clock::duration wait_before_attempt(lease_clock::duration pause, lease_clock::duration time = 10s) {
        clock::time += pause;
        master_check<clock>::lock guard{mutex};
        return test::time_taken_by([&] { has_moved = check.finds_another(guard, clock::now() + time); });
    }

    test::fake_server there;
    session to{{}, {}, std::make_shared<test::fake_source>(there)};
    calling_mutex<clock> mutex;
    master_check<clock> check{to};
    search_result answer{endpoint{}};
    search_result answer_of_others{endpoint{}};
    std::function<void()> meanwhile;
    std::string log;
    bool has_moved = false;
};

TEST_F(MasterCheck, asks_twice_a_second_and_in_one_thread_for_all) {
    for (int i = 0; i < 2; ++i) {
        EXPECT_EQ(after(499ms), "");
        meanwhile = [&] { log = after(0ms); };
        EXPECT_EQ(after(1ms), "ask and wait;");
    }
}

TEST_F(MasterCheck, trusts_the_master_only_while_it_is_in_use_and_not_replaced) {
    clock::time += 499ms;
    EXPECT_TRUE(check.trusted().master);
    clock::time += 1ms;
    EXPECT_FALSE(check.trusted().master);
    meanwhile = [&] { EXPECT_FALSE(check.trusted().master) << "no answer yet"; };
    after(0ms);
    EXPECT_TRUE(check.trusted().master);
    answer.master->port = 1;
    after(500ms);
    EXPECT_FALSE(check.trusted().master);
}

TEST_F(MasterCheck, tells_every_caller_of_another_master_until_the_next_login) {
    answer.master->port = 1;
    after(500ms);
    EXPECT_EQ(after(500ms), "");
    EXPECT_TRUE(has_moved);
    check.note_login(clock::now());
    after(0ms);
    EXPECT_FALSE(has_moved);
}

TEST_F(MasterCheck, keeps_a_doubt_that_comes_up_while_an_answer_is_on_its_way) {
    answer = search_result::pending();
    after(499ms);
    after(1ms);
    check.doubt_master();
    answer = search_result{endpoint{}};
    EXPECT_EQ(after(10ms), "look;");
    EXPECT_EQ(after(400ms), "ask others and wait;");
}

TEST_F(MasterCheck, asks_another_sentinel_once_if_the_master_has_no_replicas) {
    check.doubt_master();
    EXPECT_EQ(after(499ms), "");
    EXPECT_EQ(after(1ms), "ask others and wait;");
    EXPECT_EQ(after(500ms), "ask and wait;");
    EXPECT_FALSE(has_moved);
    answer_of_others = search_result{endpoint{.port = 1}};
    check.doubt_master();
    EXPECT_EQ(after(500ms), "ask others and wait;");
    EXPECT_TRUE(has_moved);
}

TEST_F(MasterCheck, after_a_pause_each_thread_asks_until_one_has_an_answer) {
    meanwhile = [&] { log = after(0ms); };
    EXPECT_EQ(after(500ms), "ask and wait;ask and wait;");
    EXPECT_EQ(after(0ms), "");
}

TEST_F(MasterCheck, looks_for_a_late_answer_without_waiting_and_counts_from_its_question) {
    answer = search_result::pending();
    after(499ms);
    EXPECT_EQ(after(1ms), "ask and wait;");
    EXPECT_EQ(after(0ms), "look;") << "100 ms after the question";
    EXPECT_EQ(after(9ms), "");
    answer = {endpoint{}};
    EXPECT_EQ(after(1ms), "look;");
    EXPECT_EQ(after(389ms), "");
    EXPECT_EQ(after(1ms), "ask and wait;");
}

TEST_F(MasterCheck, attempts_after_a_pause_wait_longer_but_for_a_second_in_all_until_one_answers) {
    answer = search_result::pending();
    EXPECT_EQ(wait_before_attempt(499ms), 0ms);
    EXPECT_EQ(wait_before_attempt(1ms), 100ms);
    EXPECT_EQ(wait_before_attempt(500ms), 1s);
    EXPECT_EQ(wait_before_attempt(0ms), 0ms);
    EXPECT_EQ(wait_before_attempt(500ms), 100ms);
    for (const bool logs_in : {false, true}) {
        if (logs_in) {
            check.note_login(clock::now());
        } else {
            answer = {endpoint{}};
            after(500ms);
            answer = search_result::pending();
        }
        EXPECT_EQ(wait_before_attempt(1s), 1s) << logs_in;
    }
}

// Sentinels that close idle connections need three round trips after each pause.
TEST_F(MasterCheck, waits_that_their_callers_cut_short_do_not_use_up_that_second) {
    answer = search_result::pending();
    for (int i = 0; i < 5; ++i) {
        EXPECT_EQ(wait_before_attempt(500ms, 700ms), 350ms) << "half of its time";
    }
    EXPECT_EQ(wait_before_attempt(500ms), 1s);
}

// Our idle connections to them may have been reset.
TEST_F(MasterCheck, after_a_pause_sentinels_that_fail_at_once_are_asked_a_second_time) {
    answer = {};
    EXPECT_EQ(after(500ms), "ask and wait;ask and wait;");
    EXPECT_EQ(after(0ms), "");
    meanwhile = [&] { meanwhile = [&] { answer = {endpoint{.port = 1}}; }; };
    after(500ms);
    EXPECT_TRUE(has_moved);
}

// The network may only have stalled.
TEST_F(MasterCheck, after_a_pause_sentinels_that_time_out_are_asked_again_for_that_second) {
    int steps = 0;
    const std::function<void()> time_out = [&] { // after two steps
        answer = ++steps % 3 == 0 ? search_result{} : search_result::pending();
        meanwhile = time_out;
    };
    meanwhile = time_out;
    EXPECT_EQ(wait_before_attempt(500ms), 1s);
    EXPECT_EQ(wait_before_attempt(500ms), 100ms);
}

TEST_F(MasterCheck, waits_that_end_with_the_failure_of_all_sentinels_add_up) {
    answer = search_result::pending();
    meanwhile = [&] { meanwhile = [&] { answer = {}; }; };
    EXPECT_EQ(wait_before_attempt(500ms), 100ms);
    answer = search_result::pending();
    EXPECT_EQ(wait_before_attempt(500ms), 900ms);
}

// They may be back, and need more than 100 ms.
TEST_F(MasterCheck, silent_sentinels_get_another_second_every_ten_seconds) {
    answer = search_result::pending();
    EXPECT_EQ(wait_before_attempt(500ms), 1s);
    EXPECT_EQ(wait_before_attempt(8400ms), 100ms);
    EXPECT_EQ(wait_before_attempt(500ms), 1s);
    EXPECT_EQ(wait_before_attempt(500ms), 100ms);
}

TEST_F(MasterCheck, a_later_attempt_after_the_same_pause_waits_for_the_rest_of_that_second) {
    answer = search_result::pending();
    EXPECT_EQ(wait_before_attempt(500ms, 1200ms), 600ms);
    EXPECT_EQ(wait_before_attempt(0ms), 400ms);
}

TEST_F(MasterCheck, a_pause_during_the_wait_is_not_blamed_on_the_sentinels) {
    answer = search_result::pending();
    meanwhile = [] { clock::time += 3s; };
    EXPECT_EQ(wait_before_attempt(500ms), 3s + 1s);
}

TEST_F(MasterCheck, a_pause_that_uses_up_one_attempts_time_makes_the_next_one_wait) {
    answer = search_result::pending();
    meanwhile = [] { clock::time += 6s; };
    EXPECT_EQ(wait_before_attempt(500ms), 6s);
    EXPECT_EQ(wait_before_attempt(0ms), 1s);
}

TEST_F(MasterCheck, steps_that_all_take_too_long_do_not_keep_an_attempt_for_ever) {
    const std::function<void()> slowly = [&] {
        clock::time += 1s;
        meanwhile = slowly;
    };
    meanwhile = slowly;
    EXPECT_EQ(wait_before_attempt(500ms, 1h), 2s);
}

TEST_F(MasterCheck, an_answer_from_before_a_pause_is_not_trusted) {
    after(499ms);
    meanwhile = [&] {
        clock::time += 3s;
        meanwhile = [&] { answer = {endpoint{.port = 1}}; };
    };
    wait_before_attempt(1ms);
    EXPECT_TRUE(has_moved);
}

TEST_F(MasterCheck, a_login_makes_earlier_questions_void) {
    answer = search_result::pending();
    after(500ms);
    check.note_login(clock::now());
    EXPECT_EQ(wait_before_attempt(1ms), 0ms);
    EXPECT_EQ(log, "");
    answer = {endpoint{.port = 7000}};
    meanwhile = [&] { check.note_login(clock::now()); };
    EXPECT_EQ(after(499ms), "ask and wait;");
    EXPECT_FALSE(has_moved);
    after(500ms);
    EXPECT_TRUE(has_moved);
}

TEST_F(MasterCheck, needs_no_second_opinion_about_a_server_that_has_really_been_the_master) {
    const endpoint first = to.server();
    const endpoint second{.port = 7000};
    const auto go_on_as = [&](const session& other) {
        std::destroy_at(&to);
        std::construct_at(&to, other);
    };
    const auto log_in_at = [&](const endpoint& master) {
        go_on_as({master, {}, std::make_shared<test::fake_source>(there)});
        check.note_login(clock::now());
    };
    const auto with_sentinels = to;
    answer = {second};
    after(500ms);
    ASSERT_TRUE(has_moved);
    log_in_at(second);
    log_in_at(first); // the second one has crashed
    go_on_as(with_sentinels);
    EXPECT_EQ(after(500ms), "ask and wait;");
    EXPECT_TRUE(has_moved);
}

TEST_F(MasterCheck, asks_other_sentinels_before_it_follows_a_false_alarm_again) {
    answer = {endpoint{.port = 7000}};
    after(499ms);
    EXPECT_EQ(after(1ms), "ask and wait;");
    EXPECT_TRUE(has_moved);
    check.note_login(clock::now()); // at the same master as before
    for (const bool others_agree : {false, false, true}) {
        answer_of_others = others_agree ? answer : answer_of_others;
        after(499ms);
        EXPECT_EQ(after(1ms), "ask and wait;ask others and wait;") << "before the command goes to the old master";
        EXPECT_EQ(has_moved, others_agree);
    }
}

} // namespace
} // namespace distlock::detail
