// SPDX-License-Identifier: MIT
#include "distlock/engine/lock_order.hpp"

#include "support/manual_clock.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <stop_token>
#include <string_view>
#include <utility>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;

class LockOrder : public testing::Test {
protected:
    struct taken_lock {
        std::string_view name;
        lease_clock::duration left;

        std::string_view key() const { return name; }
        lease_clock::duration remaining() const { return left; }
    };

    LockOrder() { test::manual_clock::reset(); }

    void lock(std::string_view key, lease_clock::duration left = 30s) {
        order.begin_round<test::manual_clock>(key, source.get_token());
        order.note_taken<test::manual_clock>(taken_lock{key, left});
    }
    /// These two return how long the try may wait.
    lease_clock::duration gets(std::string_view key) {
        const auto time = order.begin_try(key, test::manual_clock::now());
        order.note_taken<test::manual_clock>(taken_lock{key, 30s});
        return time;
    }
    lease_clock::duration misses(std::string_view key) {
        const auto time = order.begin_try(key, test::manual_clock::now());
        order.note_busy<test::manual_clock>(key);
        return time;
    }
    /// A round of std::lock that fails.
    lease_clock::duration round(std::string_view first, std::string_view busy) {
        lock(first);
        const auto time = misses(busy);
        order.note_unlock<test::manual_clock>();
        return time;
    }
    void chase() {
        EXPECT_EQ(round("a", "b"), 0s);
        EXPECT_EQ(round("b", "a"), 0s);
    }

    std::stop_source source;
    lock_order order;
};

TEST_F(LockOrder, waits_longer_each_round_and_longer_for_the_later_key) {
    chase();
    for (const auto& [later, earlier] : {std::pair{32ms, 16ms}, {128ms, 64ms}, {512ms, 250ms}, {1000ms, 250ms}}) {
        EXPECT_EQ(round("a", "b"), later);
        EXPECT_EQ(round("b", "a"), earlier);
    }
    EXPECT_EQ(order.stop(), source.get_token());
}

TEST_F(LockOrder, a_try_after_a_stop_is_a_plain_one) {
    chase();
    source.request_stop();
    EXPECT_EQ(round("a", "b"), 0s);
}

TEST_F(LockOrder, does_not_wait_for_a_key_that_the_thread_has_never_waited_for) {
    chase();
    EXPECT_EQ(round("a", "c"), 0s);
}

TEST_F(LockOrder, uses_a_quarter_of_the_lease_for_all_waits_of_a_round) {
    chase();
    round("a", "c");
    round("c", "a");
    lock("a", 40ms);
    EXPECT_EQ(gets("b"), 10ms);
    test::manual_clock::advance(3ms);
    EXPECT_EQ(misses("c"), 7ms);
}

TEST_F(LockOrder, does_not_wait_long_after_a_round_that_an_exception_has_ended) {
    chase();
    lock("a");
    test::manual_clock::advance(1s);
    EXPECT_EQ(misses("b"), 0s);
}

TEST_F(LockOrder, forgets_the_chase_if_a_round_never_ends) {
    chase();
    lock("a");
    test::manual_clock::advance(2s);
    gets("c");
    misses("d");
    order.note_unlock<test::manual_clock>();
    EXPECT_EQ(round("d", "b"), 0s);
}

TEST_F(LockOrder, begins_anew_with_the_next_std_lock) {
    chase();
    lock("a");
    gets("b");
    order.note_unlock<test::manual_clock>();
    chase();
    EXPECT_EQ(round("a", "b"), 32ms);
}

TEST_F(LockOrder, does_not_wait_in_the_tries_that_follow_a_std_lock) {
    chase();
    lock("a");
    gets("b");
    EXPECT_EQ(misses("a"), 0s);
    order.note_unlock<test::manual_clock>();
    EXPECT_EQ(round("a", "b"), 0s);
}

TEST_F(LockOrder, does_not_wait_without_a_lock_before) {
    chase();
    EXPECT_EQ(gets("a"), 0s);
    EXPECT_EQ(misses("b"), 0s);
}

TEST_F(LockOrder, does_not_take_a_try_before_each_lock_for_a_chase) {
    for (const auto* const key : {"b", "a", "b", "a", "b"}) {
        EXPECT_EQ(misses(key), 0s);
        lock(key);
        order.note_unlock<test::manual_clock>();
    }
}

TEST_F(LockOrder, a_round_only_follows_one_that_an_unlock_has_ended) {
    order.note_unlock<test::manual_clock>(); // before the try, so it does not count
    misses("b");
    round("b", "a");
    EXPECT_EQ(round("a", "b"), 0s);
}

TEST_F(LockOrder, a_lock_of_another_key_ends_the_chase) {
    chase();
    round("c", "a");
    EXPECT_EQ(round("a", "b"), 0s);
}

TEST_F(LockOrder, forgets_the_chase_with_the_first_try_after_an_unlock) {
    chase();
    lock("a");
    order.note_unlock<test::manual_clock>();
    EXPECT_EQ(misses("b"), 0s);
}

TEST_F(LockOrder, does_not_take_a_thread_that_works_or_rests_between_its_rounds_for_a_chase) {
    for (const bool rests : {false, true}) {
        for (int i = 0; i < 6; ++i) {
            lock(i % 2 == 0 ? "a" : "b");
            EXPECT_EQ(misses(i % 2 == 0 ? "b" : "a"), 0s);
            test::manual_clock::advance(rests ? 0ms : 1001ms);
            order.note_unlock<test::manual_clock>();
            test::manual_clock::advance(rests ? 1001ms : 0ms);
        }
    }
}

TEST_F(LockOrder, follows_a_chase_whose_unlocks_take_a_second_each) {
    chase();
    test::manual_clock::advance(1s);
    order.note_unlock<test::manual_clock>();
    test::manual_clock::advance(1s);
    EXPECT_EQ(round("a", "b"), 32ms);
}

TEST_F(LockOrder, varies_the_waits_against_the_order) {
    chase();
    for (int i = 0; i < 8; ++i) {
        round("a", "b");
        round("b", "a");
    }
    test::manual_clock::advance(2us);
    EXPECT_EQ(round("a", "b"), 1s);
    EXPECT_EQ(round("b", "a"), 62500us);
}

} // namespace
} // namespace distlock::detail
