// SPDX-License-Identifier: MIT
#include "distlock/while_held.hpp"

#include "support/vocabulary.hpp"

#include "distlock/recursive_lock.hpp"

#include <gtest/gtest.h>

#include <stdexcept>
#include <stop_token>
#include <system_error>

namespace distlock::test {
namespace {

class WhileHeld : public lock_test {
protected:
    void expect_one_hold() {
        redis.expect(set(capture(token)));
        redis.expect(del(same_as(token))).answers(yes());
    }

    scripted_pipeline redis;
    pipelined_lock lock{redis, "k", {.ttl = 10s}};
    std::stop_source stop;
};

TEST_F(WhileHeld, the_work_has_the_lock_and_then_it_is_given_back) {
    expect_one_hold();
    EXPECT_TRUE(while_held(lock, stop.get_token(), [&](const std::stop_token& over) {
        EXPECT_TRUE(lock.owns_lock());
        EXPECT_FALSE(over.stop_requested());
    }));
    EXPECT_FALSE(lock.owns_lock());
}

TEST_F(WhileHeld, what_the_work_throws_comes_out_when_the_lock_is_given_back) {
    expect_one_hold();
    EXPECT_THROW(while_held(lock, {}, [](const std::stop_token&) { throw std::domain_error{"work"}; }),
                 std::domain_error);
    EXPECT_FALSE(lock.owns_lock());
}

TEST_F(WhileHeld, does_not_begin_after_a_stop_even_if_the_lock_is_ours_already) {
    expect_one_hold();
    recursive_lock again{lock};
    again.lock();
    stop.request_stop();
    EXPECT_FALSE(while_held(again, stop.get_token(), [](const std::stop_token&) { ADD_FAILURE(); }));
    EXPECT_EQ(again.depth(), 1U);
}

// The grant has begun a min_hold, so no other machine would do this period's work.
TEST_F(WhileHeld, a_stop_that_has_overtaken_the_grant_is_left_to_the_work) {
    redis.expect(set(capture(token))).meanwhile([this] { stop.request_stop(); });
    redis.expect(del(same_as(token))).answers(yes());
    EXPECT_TRUE(
        while_held(lock, stop.get_token(), [](const std::stop_token& over) { EXPECT_TRUE(over.stop_requested()); }));
    EXPECT_FALSE(lock.owns_lock());
}

TEST_F(WhileHeld, the_callers_stop_ends_the_work) {
    expect_one_hold();
    EXPECT_TRUE(while_held(lock, stop.get_token(), [&](const std::stop_token& over) {
        stop.request_stop();
        EXPECT_TRUE(over.stop_requested());
    }));
}

TEST_F(WhileHeld, a_lost_lease_ends_the_work_and_is_told) {
    expect_one_hold(); // the server may not have noticed yet
    EXPECT_FALSE(while_held(lock, stop.get_token(), [&](const std::stop_token& over) {
        manual_clock::advance(11s);
        EXPECT_FALSE(lock.owns_lock()) << "which notices it, where no watchdog does";
        EXPECT_TRUE(over.stop_requested());
    }));
    EXPECT_EQ(lock.lost(), loss_reason::expired);
}

TEST_F(WhileHeld, a_new_lease_does_not_hide_the_loss) {
    expect_one_hold();
    redis.expect(set(capture(token2)));
    redis.expect(del(same_as(token2))).answers(yes());
    EXPECT_FALSE(while_held(lock, {}, [&](const std::stop_token& /*over*/) {
        manual_clock::advance(11s);
        EXPECT_FALSE(lock.owns_lock());
        lock.lock();
    }));
    EXPECT_FALSE(lock.owns_lock());
}

TEST_F(WhileHeld, does_not_run_when_a_stop_comes_first) {
    stop.request_stop();
    EXPECT_FALSE(while_held(lock, stop.get_token(), [](const std::stop_token&) { ADD_FAILURE() << "runs"; }));
}

// In an outage, lock() cannot report errc::cancelled, because the server may still carry out an attempt.
TEST_F(WhileHeld, a_stop_in_an_outage_is_no_error) {
    struct {
        std::stop_source& stop;
        void lock(const std::stop_token& /*stop*/) {
            stop.request_stop();
            throw std::system_error{errc::unknown_outcome};
        }
        void unlock() {}
        std::stop_token stop_token() const { return {}; }
        bool owns_lock() const { return false; }
    } cut_off{stop};
    EXPECT_FALSE(while_held(cut_off, stop.get_token(), [](const std::stop_token&) { ADD_FAILURE() << "runs"; }));
}

TEST_F(WhileHeld, does_not_run_without_the_lock) {
    redis.expect(set(any())).answers(reply::error("NOPERM no"));
    EXPECT_THROW(while_held(lock, {}, [](const std::stop_token&) { ADD_FAILURE() << "runs"; }), std::system_error);
}

} // namespace
} // namespace distlock::test
