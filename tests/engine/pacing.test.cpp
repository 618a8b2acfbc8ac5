// SPDX-License-Identifier: MIT
#include "distlock/engine/pacing.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <system_error>
#include <vector>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;
using time_point = lease_clock::time_point;

constexpr time_point t0{1h};
constexpr wait_limit for_ever{};
constexpr wait_limit until(lease_clock::duration wait) { return {true, t0 + wait}; }

class Pacing : public testing::Test {
protected:
    using sleeping = pacing<retry::sleep>;

    sleeping made(const wait_limit& limit) { return {policy, limit, 10s, t0}; }
    /// Makes an attempt at `asked` that is answered busy after `took`.
    static void busy(sleeping& it, time_point asked, lease_clock::duration took) {
        it.attempt(asked);
        it.busy(asked + took);
    }
    std::optional<time_point> after_busy(sleeping& it, time_point now) { return it.after_busy(now, 0, yields, ec); }

    retry::sleep policy{1h};
    bool yields = false;
    std::error_code ec;
};

// ---- other waiters

TEST_F(Pacing, standing_back_is_limited_by_the_wait_so_far_the_answer_and_the_time_left) {
    policy.length = 1ms;
    const auto longest = [&](const wait_limit& limit, lease_clock::duration waited, lease_clock::duration answer) {
        auto it = made(limit);
        const auto now = t0 + waited;
        busy(it, now - answer, answer);
        it.stand_back();
        auto end = now;
        for (std::uint64_t random = 0; random < 2'000'000'000; random += 1'000'000) {
            end = std::max(end, it.after_busy(now, random, yields, ec).value());
        }
        return end - now;
    };
    EXPECT_EQ(longest(for_ever, 10s, 20ms), 750ms);
    EXPECT_EQ(longest(for_ever, 100ms, 20ms), 50ms);
    EXPECT_EQ(longest(for_ever, 10s, 1ms), 64ms);
    EXPECT_EQ(longest(until(10s), 9800ms, 20ms), 100ms);
    EXPECT_EQ(longest(for_ever, 10s, 0ms), 1ms) << "never shorter than the policy says";
}

// ---- exchanges

TEST_F(Pacing, an_exchange_gets_until_the_callers_deadline_and_enough_for_an_answer_in_any_case) {
    EXPECT_EQ(made(until(5s)).exchange(t0), t0 + 5s);
    EXPECT_EQ(made(until(1ms)).exchange(t0), t0 + 100ms) << "the server may be far away";
    auto lasting = made(for_ever);
    EXPECT_EQ(lasting.exchange(t0), t0 + 10s);
    lasting.busy(t0 + 1s);
    EXPECT_EQ(lasting.exchange(t0 + 1s), t0 + 11s) << "each useful answer renews the patience";
}

// Other lock libraries have got this wrong: an internal time-out was shorter than a round trip on a slow network.
TEST_F(Pacing, case_78_an_exchange_gets_twice_what_the_slowest_answer_took_but_no_more_than_600_ms) {
    auto it = made(until(1s));
    busy(it, t0, 75ms);
    EXPECT_EQ(it.exchange(t0 + 925ms), t0 + 1075ms);
    busy(it, t0 + 925ms, 5ms);
    EXPECT_EQ(it.exchange(t0 + 930ms), t0 + 1080ms) << "a faster one changes nothing";
    busy(it, t0, 150ms);
    EXPECT_EQ(it.exchange(t0 + 900ms), t0 + 1200ms) << "so far away is the other side of the world";
    busy(it, t0, 900ms);
    EXPECT_EQ(it.exchange(t0 + 999ms), t0 + 1599ms);
    EXPECT_TRUE(it.still_waits(t0 + 699ms)) << "one slow answer does not end the wait";
    EXPECT_FALSE(it.still_waits(t0 + 700ms));
}

// ---- pauses by the policy

TEST_F(Pacing, tells_the_policy_number_time_holder_and_random) {
    std::vector<retry::attempt> told;
    auto notes = [&told](const retry::attempt& now) {
        told.push_back(now);
        return 1ms;
    };
    pacing<decltype(notes)> it{notes, for_ever, 10s, t0};
    it.busy(t0 + 1s);
    it.held_by("a", t0 + 5s);
    it.after_busy(t0 + 2s, 12, yields, ec);
    it.busy(t0 + 4s);
    it.after_busy(t0 + 4s, 13, yields, ec);
    it.busy(t0 + 5s);
    it.after_busy(t0 + 5s, 14, yields, ec);
    ASSERT_EQ(told.size(), 3U);
    EXPECT_EQ(told[0].number, 1U);
    EXPECT_EQ(told[0].elapsed, 2s);
    EXPECT_EQ(told[0].holder_remaining, 3s);
    EXPECT_EQ(told[0].random, 12U);
    EXPECT_EQ(told[1].number, 2U);
    EXPECT_EQ(told[1].holder_remaining, 1s) << "counted down";
    EXPECT_EQ(told[2].holder_remaining, std::nullopt) << "over, or not known";
}

TEST_F(Pacing, a_lock_that_another_owner_has_now_is_contended) {
    bool contended = false;
    auto notes = [&contended](const retry::attempt& now) {
        contended = now.contended;
        return 1ms;
    };
    pacing<decltype(notes)> it{notes, for_ever, 10s, t0};
    const auto told = [&] {
        it.after_busy(t0, 0, yields, ec);
        return contended;
    };
    it.held_by("a", t0 + 1s);
    EXPECT_FALSE(told());
    it.held_by("a", t0 + 9s);
    EXPECT_FALSE(told()) << "renewed";
    it.held_by("", std::nullopt);
    EXPECT_FALSE(told()) << "free at that moment, or not known";
    it.held_by("b", std::nullopt);
    EXPECT_TRUE(told());
    it.held_by("b", std::nullopt);
    EXPECT_TRUE(told()) << "for the rest of the wait";
}

TEST_F(Pacing, asks_for_the_holder_after_busy_answers_1_2_4_and_8) {
    auto it = made(for_ever);
    for (int n = 1; n <= 9; ++n) {
        it.busy(t0);
        EXPECT_EQ(it.asks_for_holder(), n == 1 || n == 2 || n == 4 || n == 8) << n;
    }
}

TEST_F(Pacing, the_longest_pause_does_not_overflow_the_clock) {
    policy = {retry::nanoseconds::max()};
    auto it = made(for_ever);
    EXPECT_EQ(after_busy(it, t0), time_point::max());
}

TEST_F(Pacing, the_last_attempt_is_made_at_the_deadline) {
    auto it = made(until(1s));
    busy(it, t0, 15ms);
    EXPECT_EQ(after_busy(it, t0 + 20ms), t0 + 1s);
    busy(it, t0 + 1s, 1ms);
    EXPECT_EQ(after_busy(it, t0 + 1001ms), std::nullopt);
    EXPECT_FALSE(ec);
}

TEST_F(Pacing, where_answers_take_long_the_last_attempt_is_made_so_much_earlier) {
    auto it = made(until(1s));
    busy(it, t0, 150ms);
    EXPECT_EQ(after_busy(it, t0 + 150ms), t0 + 850ms);
    busy(it, t0 + 850ms, 100ms);
    EXPECT_TRUE(it.is_decided(t0 + 950ms));
    EXPECT_EQ(after_busy(it, t0 + 950ms), std::nullopt) << "it was the last one";
    const auto again = it.after_trouble(t0 + 950ms, 0);
    ASSERT_TRUE(again) << "but only an answer ends the wait";
    EXPECT_LE(*again, t0 + 1s);
}

TEST_F(Pacing, a_last_attempt_that_is_answered_faster_than_the_one_before_is_not_the_last) {
    auto it = made(until(1s));
    busy(it, t0, 300ms); // this attempt had to connect
    busy(it, t0 + 700ms, 1ms);
    EXPECT_FALSE(it.is_decided(t0 + 701ms));
    EXPECT_EQ(after_busy(it, t0 + 701ms), t0 + 1s);
}

TEST_F(Pacing, an_answer_that_comes_after_the_last_call_is_followed_by_one_more_attempt) {
    auto it = made(until(1s));
    busy(it, t0 + 800ms, 150ms);
    EXPECT_EQ(after_busy(it, t0 + 950ms), t0 + 1s);
}

TEST_F(Pacing, who_asks_once_does_not_pause) {
    auto it = made(wait_limit::once());
    EXPECT_EQ(after_busy(it, t0), std::nullopt);
    EXPECT_EQ(it.after_trouble(t0, 0), std::nullopt);
    EXPECT_FALSE(it.still_waits(t0));
}

TEST_F(Pacing, who_waits_does_so_until_the_last_attempt) {
    auto it = made(until(1s));
    busy(it, t0, 150ms);
    EXPECT_TRUE(it.still_waits(t0 + 849ms));
    EXPECT_FALSE(it.still_waits(t0 + 850ms));
    EXPECT_TRUE(made(for_ever).still_waits(t0 + 24h));
}

TEST_F(Pacing, a_negative_pause_is_an_error) {
    policy = {-1ns};
    auto it = made(for_ever);
    EXPECT_EQ(after_busy(it, t0), std::nullopt);
    EXPECT_EQ(ec, errc::invalid_argument);
}

// ---- pauses after trouble

TEST_F(Pacing, trouble_is_paced_by_the_library_so_that_a_spinning_policy_cannot_storm_the_server) {
    retry::spin spin;
    pacing<retry::spin> it{spin, for_ever, 1h, t0};
    constexpr auto at_most = [](auto n) { return static_cast<std::uint64_t>(n); };
    EXPECT_EQ(it.after_trouble(t0, at_most(20'000'000)), t0 + 20ms);
    EXPECT_EQ(it.after_trouble(t0, at_most(40'000'000)), t0 + 40ms);
    EXPECT_EQ(it.after_trouble(t0, at_most(80'000'000)), t0 + 80ms);
    for (int i = 0; i < 10; ++i) {
        it.after_trouble(t0, 0);
    }
    EXPECT_EQ(it.after_trouble(t0, at_most(500'000'000)), t0 + 500ms);
    it.busy(t0);
    EXPECT_LE(it.after_trouble(t0, at_most(500'000'000)).value(), t0 + 20ms) << "a useful answer starts it anew";
}

TEST_F(Pacing, gives_up_when_the_first_of_the_questions_in_vain_is_so_long_ago) {
    auto it = made(for_ever);
    EXPECT_EQ(it.attempt(t0), t0 + 10s);
    EXPECT_EQ(it.attempt(t0 + 9s), t0 + 10s);
    EXPECT_TRUE(it.after_trouble(t0 + 10s - 1ns, 0));
    EXPECT_FALSE(it.after_trouble(t0 + 10s, 0));
    it.busy(t0 + 10s);
    EXPECT_EQ(it.attempt(t0 + 60s), t0 + 70s) << "a long pause is not the server's silence";
    EXPECT_TRUE(it.after_trouble(t0 + 69s, 0));
    EXPECT_FALSE(it.after_trouble(t0 + 70s, 0));
}

TEST_F(Pacing, with_a_deadline_give_up_after_does_not_count) {
    auto it = made(until(60s));
    it.attempt(t0);
    EXPECT_EQ(it.after_trouble(t0 + 60s - 1ms, 20'000'000), t0 + 60s);
    EXPECT_FALSE(it.after_trouble(t0 + 60s, 0));
}

TEST_F(Pacing, an_attempt_is_repeated_at_once_after_the_first_silence_only) {
    auto it = made(until(1s));
    EXPECT_TRUE(it.may_repeat(t0));
    EXPECT_FALSE(it.may_repeat(t0));
    it.busy(t0);
    EXPECT_TRUE(it.may_repeat(t0));
    it.busy(t0);
    EXPECT_FALSE(it.may_repeat(t0 + 1s)) << "the time is over";
}

TEST_F(Pacing, after_a_useful_answer_trouble_is_paced_as_at_first) {
    for (const std::uint64_t random : {10'000'000U, 30'000'000U}) {
        auto it = made(for_ever);
        const auto first = it.after_trouble(t0, random);
        busy(it, t0, 0ms);
        EXPECT_EQ(it.after_trouble(t0, random), first);
    }
}

// ---- the end of a wait

TEST_F(Pacing, a_wait_of_zero_is_a_single_attempt_without_a_deadline) {
    EXPECT_FALSE(wait_limit::after(t0, 0ns).waits);
    EXPECT_EQ(wait_limit::after(t0, 0ns).deadline, std::nullopt);
    EXPECT_EQ(wait_limit::after(t0, 1ns).deadline, t0 + 1ns);
}

TEST_F(Pacing, any_answer_at_the_deadline_ends_the_wait) {
    auto it = made(until(1s));
    busy(it, t0, 1s);
    EXPECT_TRUE(it.is_decided(t0 + 1s));
}

TEST_F(Pacing, only_answers_slower_than_20_ms_bring_the_last_attempt_forward) {
    auto it = made(until(1s));
    it.expect(20ms);
    EXPECT_EQ(it.end_of_pause(t0, 1h), t0 + 1s);
    it.expect(21ms);
    EXPECT_EQ(it.end_of_pause(t0, 1h), t0 + 979ms);
}

TEST_F(Pacing, there_is_only_one_attempt_at_the_time_of_the_last) {
    auto it = made(until(1s));
    it.expect(100ms);
    it.attempt(t0 + 900ms);
    EXPECT_TRUE(it.is_decided(t0 + 900ms));
    EXPECT_EQ(it.end_of_pause(t0 + 900ms, 20ms), t0 + 920ms) << "if it fails at once, a pause follows";
}

TEST_F(Pacing, after_a_grant_that_does_not_count_it_repeats_only_one_attempt_without_a_pause) {
    auto it = made(for_ever);
    for (const bool repeats : {true, false}) {
        it.granted_in_vain(t0);
        it.attempt(t0);
        it.busy(t0);
        EXPECT_FALSE(it.grants_in_vain());
        EXPECT_EQ(it.may_repeat(t0), repeats);
    }
}

TEST_F(Pacing, an_attempt_and_its_undo_get_half_of_the_time_even_if_less_is_left) {
    auto it = made(for_ever);
    EXPECT_EQ(it.undo(t0), t0 + 10s);
    EXPECT_EQ(it.attempt(t0 + 9s), t0 + 10s);
    EXPECT_EQ(it.undo(t0 + 10s), t0 + 14s);
    EXPECT_TRUE(it.after_trouble(t0 + 10s - 1ns, 0, true));
    EXPECT_FALSE(it.has_given_up());
    EXPECT_TRUE(it.after_trouble(t0 + 14s - 1ns, 0, true));
    EXPECT_TRUE(it.has_given_up());
    EXPECT_FALSE(it.after_trouble(t0 + 11s, 0, false));
    EXPECT_FALSE(it.after_trouble(t0 + 14s, 0, true));
    it.attempt(t0 + 13s);
    EXPECT_EQ(it.undo(t0 + 13s), t0 + 15s) << "one that is repeated at once gets no more";

    auto timed = made(until(10s));
    timed.attempt(t0 + 9s);
    EXPECT_EQ(timed.undo(t0 + 9s), t0 + 10s) << "the caller's own deadline stays";
}

TEST_F(Pacing, the_pause_of_the_retry_policy_is_no_outage_even_if_the_holder_stayed_unknown) {
    auto it = made(for_ever);
    busy(it, t0, 0ms);
    it.exchange(t0);
    EXPECT_EQ(after_busy(it, t0 + 1s), t0 + 1s + 1h);
    EXPECT_EQ(it.attempt(t0 + 1s + 1h), t0 + 10s + 1h) << "the second without an answer still counts";
}

TEST_F(Pacing, lost_answers_count_as_one_outage_while_they_take_most_of_the_time) {
    using duration = lease_clock::duration;
    const auto gives_up = [&](int times, duration with_answers, duration without, duration later = {}) {
        auto it = made(for_ever);
        auto now = t0;
        for (int i = 0; i < times; ++i) {
            busy(it, now, with_answers);
            it.attempt(now += with_answers);
            it.undone(now += without);
        }
        it.answered();
        return !it.after_trouble(now + later, 0);
    };
    EXPECT_TRUE(gives_up(11, 100ms, 900ms));
    EXPECT_FALSE(gives_up(10, 100ms, 900ms));
    EXPECT_TRUE(gives_up(20, 999ms, 2001ms));
    EXPECT_FALSE(gives_up(20, 1s, 2s)) << "a server that comes and goes";
    EXPECT_FALSE(gives_up(20, 100ms, 4900ms)) << "outages, not single answers";
    EXPECT_TRUE(gives_up(11, 100ms, 900ms, 5s - 1ns));
    EXPECT_FALSE(gives_up(11, 100ms, 900ms, 5s)) << "that is over";
}

TEST_F(Pacing, gives_up_after_grants_that_do_not_count_but_not_because_of_one_long_gap) {
    for (const auto& [gap, last] : {std::pair{1s, 11}, {4s, 4}, {5s, 3}, {3600s, 3}}) {
        auto it = made(for_ever);
        for (int turn = 1; turn <= last; ++turn) {
            const auto now = t0 + turn * gap;
            it.attempt(now);
            it.busy(now);
            it.granted_in_vain(now);
            EXPECT_EQ(it.after_trouble(now, 0).has_value(), turn < last) << gap.count() << " s, turn " << turn;
        }
    }
}

TEST_F(Pacing, counts_an_outage_that_the_caller_has_waited_through_behind_others) {
    for (const bool is_outage : {false, true}) {
        auto it = made({.since = t0 - 20s, .in_vain_since = is_outage ? std::optional{t0 - 9s} : std::nullopt});
        EXPECT_EQ(it.attempt(t0), is_outage ? t0 + 1s : t0 + 10s);
    }
}

TEST_F(Pacing, tells_those_behind_the_caller_when_the_server_has_answered) {
    auto answered_at = t0 - 1h;
    auto it = made({.answered_at = &answered_at});
    it.attempt(t0);
    EXPECT_EQ(answered_at, t0 - 1h);
    it.busy(t0 + 1ms);
    EXPECT_EQ(answered_at, t0 + 1ms);
}

TEST_F(Pacing, asks_once_a_second_for_those_behind_the_caller) {
    EXPECT_EQ(made({}).longest_rest(t0, 2s), 2s);
    auto answered_at = t0 - 300ms;
    const auto it = made({.answered_at = &answered_at});
    EXPECT_EQ(it.longest_rest(t0, 2s), 700ms);
    answered_at = lease_clock::time_point::min();
    EXPECT_EQ(it.longest_rest(t0, 2s), 0s);
}

} // namespace
} // namespace distlock::detail
