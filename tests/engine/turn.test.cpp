// SPDX-License-Identifier: MIT
#include "distlock/engine/turn.hpp"

#include "support/eventually.hpp"
#include "support/in_a_fork.hpp"

#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <optional>
#include <stop_token>
#include <thread>
#include <vector>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;
using test::eventually;

/// Time passes, and sleeping threads wake up, only when the test says so.
struct gated_clock : lease_clock {
    inline static std::atomic<time_point> time{time_point{1h}};
    inline static std::atomic<int> asleep{0};
    inline static std::atomic<int> sleeps{0}; // how many have begun
    inline static std::atomic<bool> awake{false};
    inline static std::atomic<int> called{0}; // how often a thread was to be woken

    static time_point now() noexcept { return time; }
    static void pass(duration length) { time = time.load() + length; }

    class monitor : public lease_clock::monitor {
    public:
        void wait_until(time_point) {
            unlock();
            ++sleeps;
            ++asleep;
            while (!awake) {
                std::this_thread::yield();
            }
            --asleep;
            std::this_thread::yield();
            lock();
        }
        void notify_all() noexcept { ++called; }
    };
};

constexpr auto longest_wait = turn<gated_clock>::patience;

class Turn : public testing::Test {
protected:
    Turn() { gated_clock::awake = false; }

    /// Starts a thread and waits until it sleeps in the queue. When it gets its turn, it appends `number` to `order`.
    std::jthread waiter(int number, std::optional<lease_clock::duration> longest = {}, std::stop_token stop = {}) {
        const int before = gated_clock::asleep;
        const auto limit = longest ? wait_limit::after(gated_clock::now(), *longest) : wait_limit{};
        std::jthread made{[this, number, limit, stop] {
            if (it.take(limit, stop)) {
                EXPECT_TRUE(it.is_mine());
                order.push_back(number);
                if (are_stopped) {
                    it.choose_next(true);
                }
                it.end();
            }
        }};
        EXPECT_TRUE(eventually([&] { return gated_clock::asleep > before; })) << "did not queue";
        return made;
    }
    bool take_at_once() { return it.take(wait_limit::once(), {}); }

    turn<gated_clock> it;
    std::vector<int> order;   // guarded by `it`
    bool are_stopped = false; // the waiters, once they have their turn
};

TEST_F(Turn, belongs_to_the_thread_that_took_it) {
    EXPECT_FALSE(it.is_mine());
    EXPECT_TRUE(it.take({}, {}));
    EXPECT_TRUE(it.is_mine());
    std::jthread{[&] {
        EXPECT_FALSE(it.is_mine());
        EXPECT_FALSE(take_at_once());
    }}.join();
    EXPECT_FALSE(it.pass_on()) << "nobody waits";
    EXPECT_TRUE(it.is_mine());
    it.end();
    EXPECT_FALSE(it.is_mine());
}

TEST_F(Turn, goes_to_a_thread_that_runs_before_one_that_has_just_begun_to_wait) {
    ASSERT_TRUE(take_at_once());
    const auto other = waiter(1);
    EXPECT_TRUE(it.pass_on());
    EXPECT_FALSE(it.is_mine());
    EXPECT_TRUE(take_at_once());
    gated_clock::pass(longest_wait - 1ns);
    it.end();
    EXPECT_TRUE(take_at_once());
    it.end();
    gated_clock::awake = true;
}

TEST_F(Turn, goes_to_whoever_has_lost_patience) {
    ASSERT_TRUE(take_at_once());
    const auto other = waiter(1);
    gated_clock::pass(longest_wait);
    it.end();
    EXPECT_FALSE(take_at_once());
    gated_clock::awake = true;
}

TEST_F(Turn, wakes_the_next_thread_whether_it_is_patient_or_not) {
    for (const lease_clock::duration waited : {longest_wait / 2, longest_wait}) {
        ASSERT_TRUE(take_at_once());
        gated_clock::awake = false;
        const auto other = waiter(1);
        gated_clock::pass(waited);
        const int before = gated_clock::called;
        EXPECT_TRUE(it.pass_on());
        EXPECT_EQ(gated_clock::called, before + 1);
        gated_clock::awake = true;
    }
}

TEST_F(Turn, wakes_a_thread_again_only_after_it_has_run) {
    ASSERT_TRUE(take_at_once());
    const auto other = waiter(1);
    const int before = gated_clock::called;
    for (int i = 0; i < 3; ++i) {
        it.end();
        EXPECT_TRUE(take_at_once());
    }
    EXPECT_EQ(gated_clock::called, before + 1);
    const int sleeps = gated_clock::sleeps;
    gated_clock::awake = true;
    EXPECT_TRUE(eventually([&] { return gated_clock::sleeps > sleeps; })) << "it finds the turn taken";
    it.end();
    EXPECT_EQ(gated_clock::called, before + 2);
}

TEST_F(Turn, goes_round_in_the_order_of_arrival) {
    ASSERT_TRUE(take_at_once());
    {
        std::vector<std::jthread> others;
        for (int i = 0; i < 8; ++i) {
            others.push_back(waiter(i));
        }
        gated_clock::pass(longest_wait);
        gated_clock::awake = true;
        it.end();
    }
    EXPECT_EQ(order, (std::vector{0, 1, 2, 3, 4, 5, 6, 7}));
    EXPECT_TRUE(take_at_once());
    it.end();
}

// In a backlog of waits that are stopped after some time, the oldest is always about to be stopped too.
TEST_F(Turn, goes_to_the_newest_thread_after_two_were_stopped_and_then_to_the_oldest_again) {
    ASSERT_TRUE(take_at_once());
    are_stopped = true;
    {
        const std::stop_source stop;
        std::vector<std::jthread> others;
        for (int i = 0; i < 6; ++i) {
            others.push_back(waiter(i, {}, stop.get_token()));
        }
        gated_clock::pass(longest_wait);
        gated_clock::awake = true;
        it.choose_next(true);
        it.end();
    }
    EXPECT_EQ(order, (std::vector{0, 5, 1, 4, 2, 3}));
}

TEST_F(Turn, does_not_pass_over_the_oldest_thread_if_nothing_can_stop_it) {
    ASSERT_TRUE(take_at_once());
    are_stopped = true;
    {
        const std::stop_source stop;
        const auto stopped = waiter(0, {}, stop.get_token());
        const auto oldest = waiter(1);
        const auto newest = waiter(2);
        gated_clock::pass(longest_wait);
        gated_clock::awake = true;
        it.choose_next(true);
        it.end();
    }
    EXPECT_EQ(order, (std::vector{0, 1, 2}));
}

TEST_F(Turn, once_passed_on_is_taken_also_when_the_time_is_over_or_a_stop_requested) {
    // The waiter is either woken to compete for the free turn, or is handed the turn directly.
    for (const lease_clock::duration waited : {longest_wait / 2, longest_wait}) {
        std::stop_source stop;
        order.clear();
        ASSERT_TRUE(take_at_once());
        {
            gated_clock::awake = false;
            const auto late = waiter(1, longest_wait / 2);
            gated_clock::pass(waited);
            EXPECT_TRUE(it.pass_on());
            gated_clock::awake = true;
        }
        ASSERT_TRUE(take_at_once());
        {
            gated_clock::awake = false;
            const auto stopped = waiter(2, {}, stop.get_token());
            gated_clock::pass(waited);
            EXPECT_TRUE(it.pass_on());
            stop.request_stop();
            gated_clock::awake = true;
        }
        EXPECT_EQ(order, (std::vector{1, 2}));
    }
}

TEST_F(Turn, is_not_passed_on_to_who_has_given_up) {
    std::stop_source stop;
    ASSERT_TRUE(take_at_once());
    {
        const auto late = waiter(1, longest_wait / 2);
        const auto stopped = waiter(2, {}, stop.get_token());
        gated_clock::pass(longest_wait / 2);
        stop.request_stop();
        gated_clock::awake = true;
    }
    EXPECT_FALSE(it.pass_on());
    EXPECT_TRUE(it.is_mine());
    it.end();
    EXPECT_TRUE(order.empty());
}

TEST_F(Turn, a_stop_requested_before_does_not_wait) {
    std::stop_source stop;
    stop.request_stop();
    EXPECT_TRUE(it.take({}, stop.get_token())) << "it is free";
    gated_clock::awake = true;
    std::jthread{[&] { EXPECT_FALSE(it.take({}, stop.get_token())); }}.join();
    it.end();
}

// Their records are on stacks that the child may have given to other threads.
TEST_F(Turn, a_forked_child_of_the_owner_knows_nothing_of_its_parents_waiters) {
    ASSERT_TRUE(it.take({}, {}));
    const auto other = waiter(1);
    gated_clock::pass(longest_wait);
    const auto child = [&] {
        if (it.pass_on()) {
            return 1;
        }
        it.end();
        return it.take(wait_limit::once(), {}) ? 0 : 2;
    };
    EXPECT_EQ(test::in_a_fork(child), 0);
    it.end();
    gated_clock::awake = true;
}

} // namespace
} // namespace distlock::detail
