// SPDX-License-Identifier: MIT
#include <distlock/detail/crowds.hpp>

#include "support/manual_clock.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;
using all_waiters = crowds<lease_clock>;

constexpr auto no_deadline = lease_clock::time_point::max();

lease_clock::time_point since(lease_clock::duration age) { return lease_clock::now() - age; }

bool has_turn(all_waiters::place& it) { return it.wait({}); }

TEST(Crowds, one_for_each_key_has_the_turn) {
    all_waiters waiting;
    all_waiters::place first{waiting, "a", since(0s), no_deadline};
    all_waiters::place second{waiting, "a", since(0s), no_deadline};
    all_waiters::place other{waiting, "b", since(0s), no_deadline};
    EXPECT_TRUE(has_turn(first));
    EXPECT_FALSE(has_turn(second));
    EXPECT_TRUE(has_turn(other));
}

TEST(Crowds, remembers_when_a_turn_was_wasted_at_which_key) {
    all_waiters waiting;
    const lease_clock::time_point then{std::chrono::hours{1}};
    waiting.note_wasted_turn("a", then);
    EXPECT_EQ(waiting.wasted_turn_at("a"), then);
    EXPECT_EQ(waiting.wasted_turn_at("b"), lease_clock::time_point{});
}

TEST(Crowds, remembers_which_key_was_contended) {
    all_waiters waiting;
    waiting.note_contended("a", true);
    EXPECT_TRUE(waiting.was_contended("a"));
    EXPECT_FALSE(waiting.was_contended("b"));
    waiting.note_contended("a", false);
    EXPECT_FALSE(waiting.was_contended("a"));
}

TEST(Crowds, who_has_waited_for_longest_is_next) {
    all_waiters waiting;
    std::optional<all_waiters::place> first;
    first.emplace(waiting, "a", since(1s), no_deadline);
    all_waiters::place late{waiting, "a", since(0s), no_deadline};
    std::optional<all_waiters::place> early;
    early.emplace(waiting, "a", since(5s), no_deadline); // it waited before, left, and is back
    EXPECT_TRUE(has_turn(*first));
    EXPECT_FALSE(has_turn(*early)) << "the turn is not taken from anybody";
    first.reset();
    EXPECT_TRUE(has_turn(*early));
    EXPECT_FALSE(has_turn(late));
    early.reset();
    EXPECT_TRUE(has_turn(late));
}

TEST(Crowds, one_that_takes_over_from_another_queue_asks_too_if_it_has_waited_longest) {
    all_waiters waiting;
    const auto now = lease_clock::now();
    std::optional<all_waiters::place> first{std::in_place, waiting, "a", now, no_deadline};
    all_waiters::place as_old{waiting, "a", now, no_deadline, {}, true};
    std::optional<all_waiters::place> older{std::in_place, waiting,           "a", now - 1s,
                                            no_deadline,   std::stop_token{}, true};
    EXPECT_TRUE(has_turn(*older));
    older.reset();
    EXPECT_FALSE(has_turn(as_old)) << "the first still asks";
    first.reset();
    EXPECT_TRUE(has_turn(as_old));
}

TEST(Crowds, after_one_that_has_run_out_of_time_the_first_with_enough_of_it_is_next) {
    all_waiters waiting;
    std::optional<all_waiters::place> first;
    first.emplace(waiting, "a", since(5s), since(0s));
    all_waiters::place hurried{waiting, "a", since(4s), since(0s)};
    const all_waiters::place other{waiting, "b", since(3s), no_deadline};
    std::optional<all_waiters::place> patient;
    patient.emplace(waiting, "a", since(2s), lease_clock::now() + 1h);
    all_waiters::place endless{waiting, "a", since(1s), no_deadline};
    first.reset();
    EXPECT_TRUE(has_turn(*patient));
    EXPECT_FALSE(has_turn(hurried));
    patient.reset();
    EXPECT_TRUE(has_turn(hurried));
    EXPECT_FALSE(has_turn(endless));
}

class CrowdsAfterStops : public testing::Test {
protected:
    struct clock : lease_clock {
        static time_point now() { return test::manual_clock::now(); }
    };

    CrowdsAfterStops() { test::manual_clock::reset(); }
    void arrive(lease_clock::time_point deadline_of_first) {
        deadlines[0] = deadline_of_first;
        for (std::size_t i = 0; i < all.size(); ++i) {
            all.at(i).emplace(waiting, "a", clock::now(), deadlines.at(i), stops.at(i).get_token());
        }
    }
    void stop(std::size_t which) {
        EXPECT_TRUE(has_turn(which)) << "it is not the turn of " << which;
        stops.at(which).request_stop();
        all.at(which).reset();
    }
    bool has_turn(std::size_t which) { return all.at(which)->wait({}); }

    crowds<clock> waiting;
    std::array<std::stop_source, 5> stops;
    std::array<lease_clock::time_point, 5> deadlines{no_deadline, no_deadline, no_deadline, no_deadline, no_deadline};
    std::array<std::optional<crowds<clock>::place>, 5> all;
};

TEST_F(CrowdsAfterStops, after_two_in_a_row_the_newest_is_next) {
    arrive(no_deadline);
    const crowds<clock>::place other{waiting, "b", clock::now(), no_deadline};
    stop(0);
    stop(1);
    EXPECT_TRUE(has_turn(4));
    stop(4);
    EXPECT_TRUE(has_turn(2)) << "although the newest was stopped too";
}

TEST_F(CrowdsAfterStops, after_a_time_out_and_a_stop_the_newest_is_next) {
    arrive(clock::now());
    all[0].reset();
    test::manual_clock::advance(999ms);
    stop(1);
    EXPECT_TRUE(has_turn(4));
    all[4].reset();
    EXPECT_TRUE(has_turn(2));
}

TEST_F(CrowdsAfterStops, one_that_had_a_second_to_ask_is_followed_by_the_oldest) {
    arrive(clock::now());
    all[0].reset();
    test::manual_clock::advance(1s);
    stop(1);
    EXPECT_TRUE(has_turn(2));
}

// The newest may be one of many short waits, and would enter the line at the back.
TEST_F(CrowdsAfterStops, after_two_in_a_row_the_first_is_next_that_has_waited_half_as_long_and_a_second_less) {
    const auto next_after = [&](std::array<lease_clock::duration, 5> waited) {
        std::ranges::generate(stops, [] { return std::stop_source{}; });
        for (std::size_t i = 0; i < all.size(); ++i) {
            all.at(i).emplace(waiting, "a", clock::now() - waited.at(i), no_deadline, stops.at(i).get_token());
        }
        stop(0);
        stop(1);
        const int next = has_turn(2) ? 2 : has_turn(3) ? 3 : 4;
        std::ranges::for_each(all, [](auto& each) { each.reset(); });
        return next;
    };
    EXPECT_EQ(next_after({7s, 6s, 3s, 2s, 0s}), 2);
    EXPECT_EQ(next_after({7s, 6s, 3001ms, 2s, 0s}), 3);
    EXPECT_EQ(next_after({2s, 1500ms, 501ms, 500ms, 0s}), 3);
}

TEST_F(CrowdsAfterStops, the_oldest_is_not_passed_over_if_it_cannot_be_stopped_and_has_a_second_left) {
    stops[2] = std::stop_source{std::nostopstate};
    deadlines[2] = clock::now() + 1s;
    arrive(no_deadline);
    stop(0);
    stop(1);
    EXPECT_TRUE(has_turn(2));
}

TEST_F(CrowdsAfterStops, the_oldest_is_passed_over_if_it_cannot_be_stopped_but_has_little_time) {
    stops[2] = std::stop_source{std::nostopstate};
    deadlines[2] = clock::now() + 999ms;
    arrive(no_deadline);
    stop(0);
    stop(1);
    EXPECT_TRUE(has_turn(4));
}

TEST(Crowds, the_next_one_is_woken) {
    all_waiters waiting;
    auto first = std::make_unique<all_waiters::place>(waiting, "a", since(0s), no_deadline);
    std::jthread next{[&] {
        all_waiters::place mine{waiting, "a", since(0s), no_deadline};
        EXPECT_TRUE(mine.wait(lease_clock::now() + 1min));
    }};
    first.reset();
}

/// Threads that wait behind a reader, which has the turn.
class CrowdsWithReaders : public testing::Test {
protected:
    /// Notes who is woken.
    struct clock : test::manual_clock {
        struct monitor {
            static void lock() noexcept {}
            static void unlock() noexcept {}
            static void wait_until(lease_clock::time_point) { meanwhile(); }
            void notify_all() noexcept { woken.push_back(this); }
        };
        using thread = lease_clock::thread;
        inline static std::vector<const void*> woken;
        inline static std::function<void()> meanwhile;
    };
    using place = crowds<clock>::place;

    /// In the order of arrival: 'r' is a reader, 'w' a writer, and 'o' a writer of another key.
    void line_up(std::string_view kinds) {
        for (const char each : kinds) {
            all.emplace_back(waiting, each == 'o' ? "b" : "a", clock::now(), no_deadline, std::stop_token{}, false,
                             each == 'r');
        }
    }
    /// Returns the numbers of those whom this reader wakes.
    std::string invited_by(std::size_t reader) {
        clock::woken.clear();
        all[reader].invite_readers();
        std::string numbers;
        for (std::size_t i = 0; i < all.size(); ++i) {
            const auto is_in_place = [&](const void* bell) {
                return std::less_equal<const void*>{}(&all[i], bell) && std::less<const void*>{}(bell, &all[i] + 1);
            };
            numbers += std::ranges::any_of(clock::woken, is_in_place) ? std::to_string(i) : "";
        }
        return numbers;
    }

    crowds<clock> waiting;
    std::deque<place> all;
};

TEST_F(CrowdsWithReaders, each_reader_invites_the_next_two_that_are_not_asking_yet) {
    line_up("rrorrrrr");
    EXPECT_EQ(invited_by(0), "13");
    EXPECT_EQ(invited_by(1), "45");
    EXPECT_FALSE(all[3].wait({})); // the server has turned it away
    EXPECT_EQ(invited_by(4), "36");
}

TEST_F(CrowdsWithReaders, nobody_is_invited_past_a_writer) {
    line_up("rrwr");
    EXPECT_EQ(invited_by(0), "1");
    EXPECT_EQ(invited_by(1), "");
}

TEST_F(CrowdsWithReaders, an_invitation_ends_the_wait_but_does_not_give_the_turn) {
    line_up("rr");
    int sleeps = 0;
    clock::meanwhile = [&] {
        all[0].invite_readers();
        clock::advance(std::chrono::seconds{++sleeps});
    };
    EXPECT_FALSE(all[1].wait(clock::now() + 1min));
    EXPECT_EQ(sleeps, 1);
}

TEST(Crowds, a_stop_and_a_deadline_end_the_wait) {
    all_waiters waiting;
    const all_waiters::place first{waiting, "a", since(0s), no_deadline};
    std::stop_source stop;
    all_waiters::place second{waiting, "a", since(0s), no_deadline, stop.get_token()};
    const auto begun = lease_clock::now();
    EXPECT_FALSE(second.wait(begun + 20ms));
    EXPECT_GE(lease_clock::now(), begun + 20ms);
    std::jthread stops{[&] { stop.request_stop(); }};
    EXPECT_FALSE(second.wait(begun + 1min));
    EXPECT_LT(lease_clock::now(), begun + 30s);
}

} // namespace
} // namespace distlock::detail
