// SPDX-License-Identifier: MIT
#include "distlock/engine/election.hpp"

#include "support/manual_clock.hpp"

#include "distlock/engine/basic_lock.hpp"
#include "distlock/protocol/redlock.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <deque>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::test {

/// A quorum whose rounds end as the test has planned. It records what it is asked, except for the holder.
class planned_quorum {
public:
    using milliseconds = std::chrono::milliseconds;

    struct round {
        reply answer{};
        bool left_parts = false;
        bool is_split = false;
        std::error_code error{};
        milliseconds takes{0};
        std::int64_t obstacle = 0;
        std::optional<detail::granted> shows{}; ///< for an undo: what it tells of the acquire before it

        round after(milliseconds time) const {
            auto later = *this;
            later.takes = time;
            return later;
        }
    };

    reply ask(protocol::command& command, lease_clock::time_point deadline, std::error_code& ec) {
        if (command.is(protocol::holder::ask_script)) {
            return holder;
        }
        note(command, "");
        time_given = deadline - manual_clock::now();
        if (plan.empty()) {
            EXPECT_TRUE(protocol::redlock::gives_back(command)) << "not planned: " << log.back();
            plan.push_back({reply::integer(1)});
        }
        last_ = plan.front();
        plan.pop_front();
        obstacle_ = protocol::redlock::grants(command) ? last_.obstacle : obstacle_;
        const bool is_yes = last_.answer == reply::status("OK") || last_.answer.as_integer() > 0;
        const auto answered = is_yes        ? detail::granted::yes
                              : last_.error ? detail::granted::maybe
                                            : detail::granted::no;
        last_acquire_ = protocol::redlock::grants(command) ? answered : last_.shows.value_or(last_acquire_);
        manual_clock::advance(last_.takes);
        ec = last_.error;
        return last_.answer;
    }
    reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        protocol::command command{argv};
        return ask(command, deadline, ec);
    }
    static constexpr bool can_hand_over = true;
    void hand_over(protocol::command& release) { note(release, "hand over: "); }
    void finish_connecting(lease_clock::time_point /*since*/) { log.emplace_back("connect"); }
    bool left_parts() const noexcept { return last_.left_parts; }
    bool is_split() const noexcept { return last_.is_split; }
    std::int64_t obstacle() const noexcept { return obstacle_; }
    detail::granted last_acquire() const noexcept { return last_acquire_; }
    lease_clock::time_point no_place_until() const noexcept { return no_place_until_; }
    void take_no_place_until(lease_clock::time_point when) noexcept { no_place_until_ = when; }
    bool is_outstanding() const noexcept { return one_is_late; }
    std::string_view last_error() const noexcept { return "the table"; }

    std::deque<round> plan;   ///< releases beyond it succeed
    reply holder;             ///< the answer to the question who holds the lock
    bool one_is_late = false; ///< a master that does not answer within the round
    std::vector<std::string> log;
    std::vector<std::string> names;     ///< of the waiter in each acquire
    std::vector<int> ranks;             ///< the same
    lease_clock::duration time_given{}; ///< to the last round

private:
    void note(const protocol::command& command, std::string text) {
        const std::vector<std::string> argv{command.argv().begin(), command.argv().end()};
        if (command.is(protocol::redlock::acquire_in_turn_script)) {
            text += "acquire for " + argv[7] + ", rank " + argv[9] + " for " + argv[10] +
                    (argv.size() > 12 ? " behind " + argv[12] : "");
            names.push_back(argv[8]);
            ranks.push_back(std::stoi(argv[9]));
        } else if (command.is(protocol::redlock::give_back_script)) {
            text += "give back, rank " + argv[7] + " for " + argv[8];
            EXPECT_EQ(argv[6], names.back());
        } else if (command.is(protocol::redlock::confirm_script)) {
            text += "confirm for " + argv[6] + ", number " + argv[7];
        } else if (protocol::redlock::extends(command)) {
            text += (command.is(protocol::redlock::extend_script) ? "at least " : "exactly ") + argv[5];
        } else {
            text += command.is(protocol::redlock::release_script) ? "release" : "something else";
        }
        log.push_back(text);
    }

    round last_{};
    std::int64_t obstacle_ = 0;
    detail::granted last_acquire_ = detail::granted::no;
    lease_clock::time_point no_place_until_{};
};

namespace {

using namespace std::chrono_literals;

class Election : public testing::Test {
protected:
    using lines = std::vector<std::string>;
    using round = planned_quorum::round;
    using engine = detail::basic_lock<detail::election<protocol::redlock, planned_quorum, retry::sleep, manual_clock>>;
    struct elected_lock : engine {
        explicit elected_lock(planned_quorum& over, lock_options options = {}, std::chrono::milliseconds pause = 50ms)
            : engine{over, "k", std::move(options), retry::sleep{pause}} {}
    };

    Election() { manual_clock::reset(); }
    ~Election() override { EXPECT_EQ(masters.plan.size(), 0U) << "planned rounds never came"; }

    const round granted{reply::status("OK")}, numbered{reply::integer(41)}, done{reply::integer(1)};
    const round busy{reply::integer(-7)}, outvoted{reply::integer(-7), true}, not_next{},
        split{.left_parts = true, .is_split = true};
    const round silence{.error = errc::unknown_outcome};
    const round was_granted{.answer = reply::integer(1), .shows = detail::granted::yes};
    const round was_busy{.answer = reply::integer(-1), .shows = detail::granted::no};
    const std::string first_question = "acquire for 30000, rank -1 for 200";
    const std::string confirmation = "confirm for 30000, number 0";
    const std::string farewell = "hand over: give back, rank -1 for 1";

    planned_quorum masters;
    elected_lock lock{masters};
    elected_lock fenced{masters, {.fenced = true}};
    std::error_code ec;
};

TEST_F(Election, takes_one_round_without_rivals) {
    masters.plan = {granted};
    EXPECT_TRUE(lock.try_lock_for(1s));
    EXPECT_EQ(masters.log, lines{first_question});
}

TEST_F(Election, only_an_extension_that_is_meant_to_may_shorten_the_keys) {
    masters.plan = {granted, done, done, done};
    lock.lock();
    EXPECT_TRUE(lock.extend(30s) && lock.extend(10s) && lock.extend(1min));
    EXPECT_EQ(masters.log, (lines{first_question, "at least 30000", "exactly 10000", "at least 60000"}));
    EXPECT_GT(lock.remaining(), 50s) << "all masters have answered the shortening";
}

TEST_F(Election, a_shortening_that_a_master_has_not_answered_limits_later_extensions) {
    masters.one_is_late = true;
    masters.plan = {granted, done, done, done, done};
    lock.lock();
    EXPECT_TRUE(lock.extend(40s) && lock.extend(1min));
    EXPECT_GT(lock.remaining(), 50s) << "a late extension does no harm";
    EXPECT_TRUE(lock.extend(10s) && lock.extend(1min));
    EXPECT_LT(lock.remaining(), 10s);
}

TEST_F(Election, a_shortening_that_is_repeated_still_shortens_the_keys) {
    masters.one_is_late = true;
    masters.plan = {granted, done, done, done};
    lock.lock();
    EXPECT_TRUE(lock.extend(10s) && lock.extend(10s) && lock.extend(30s));
    EXPECT_EQ(masters.log, (lines{first_question, "exactly 10000", "exactly 10000", "at least 30000"}));
}

TEST_F(Election, an_extension_after_an_answered_shortening_cannot_shorten_the_keys) {
    masters.plan = {granted, done, done};
    lock.lock();
    EXPECT_TRUE(lock.extend(10s) && lock.extend(20s));
    EXPECT_EQ(masters.log, (lines{first_question, "exactly 10000", "at least 20000"}));
}

TEST_F(Election, a_refused_shortening_counts_if_a_master_may_still_carry_it_out) {
    masters.one_is_late = true;
    masters.plan = {granted, {reply::error("OOM")}};
    lock.lock();
    EXPECT_FALSE(lock.extend(10s, ec));
    EXPECT_LT(lock.remaining(), 10s);
    EXPECT_EQ(lock.detach(ec), "");
}

TEST_F(Election, a_short_wait_gives_the_masters_twice_as_long_as_their_last_grant_took) {
    masters.plan = {granted.after(150ms), done, granted};
    lock.lock();
    lock.unlock();
    EXPECT_TRUE(lock.try_lock_for(20ms));
    EXPECT_EQ(masters.time_given, 300ms);
}

TEST_F(Election, asks_for_short_votes_and_confirms_them_after_it_has_found_the_lock_busy) {
    masters.plan = {busy, granted, done};
    EXPECT_FALSE(lock.try_lock());
    EXPECT_TRUE(lock.try_lock());
    EXPECT_EQ(masters.log, (lines{first_question, "acquire for 200, rank -1 for 200", confirmation}));
}

TEST_F(Election, takes_a_place_with_its_second_question_and_keeps_it_when_it_gives_votes_back) {
    masters.plan = {outvoted, done, split, done, granted, done};
    lock.lock();
    EXPECT_EQ(masters.log, (lines{first_question, "release", "acquire for 250, rank 48 for 250",
                                  "give back, rank 48 for 250", "acquire for 250, rank 96 for 250", confirmation}));
}

TEST_F(Election, asks_again_at_once_as_a_waiter_if_the_votes_are_split) {
    masters.plan = {split, done, granted, done};
    EXPECT_TRUE(lock.try_lock());
    EXPECT_EQ(masters.log,
              (lines{first_question, "give back, rank 0 for 200", "acquire for 200, rank 0 for 200", confirmation}));
}

TEST_F(Election, repeats_a_split_vote_three_times_and_then_gives_up_its_place) {
    masters.plan = {split, done, split, done, split, done, split, done};
    EXPECT_FALSE(lock.try_lock());
    EXPECT_EQ(masters.log.back(), farewell);
    masters.plan = {busy};
    EXPECT_FALSE(lock.try_lock());
    EXPECT_EQ(masters.ranks, (std::vector{-1, 0, 0, 0, -1}));
    EXPECT_NE(masters.log.back(), farewell) << "it has no place any more";
}

TEST_F(Election, a_single_try_lets_far_masters_connect_before_its_last_vote) {
    masters.plan = {split, done, split, done, split, done, granted, done};
    EXPECT_TRUE(lock.try_lock());
    EXPECT_EQ(masters.log.size(), 9U);
    EXPECT_EQ(masters.log.at(6), "connect");
}

TEST_F(Election, finds_a_key_of_another_type_however_often_the_vote_is_repeated) {
    masters.holder = reply::error("WRONGTYPE Operation against a key holding the wrong kind of value");
    masters.plan = {split, done, split, done, outvoted, done};
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::refused);
}

TEST_F(Election, does_not_repeat_a_split_vote_that_most_masters_have_refused) {
    masters.plan = {{.answer = reply::error("OOM"), .left_parts = true, .is_split = true}};
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_EQ(masters.log, (lines{first_question, "release"}));
}

TEST_F(Election, does_not_repeat_a_split_vote_if_it_cannot_give_its_part_back) {
    masters.plan = {split, silence, silence};
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(masters.log, (lines{first_question, "give back, rank 0 for 200", "release", farewell}));
}

TEST_F(Election, hands_over_a_release_that_is_not_answered) {
    masters.plan = {outvoted, silence};
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(masters.log, (lines{first_question, "release", "hand over: release"}));
}

TEST_F(Election, gives_up_its_place_if_the_time_runs_out_during_a_question) {
    masters.plan = {busy, outvoted.after(60ms)};
    EXPECT_FALSE(lock.try_lock_for(100ms));
    EXPECT_EQ(masters.log, (lines{first_question, "acquire for 250, rank 48 for 250", "release", farewell}));
}

TEST_F(Election, asks_as_a_waiter_only_while_there_is_time_for_two_answers) {
    for (const auto& [wait, rank] : {std::pair{80ms, -1}, {81ms, 0}}) {
        elected_lock fresh{masters};
        masters.plan = {busy.after(10ms), granted, done};
        EXPECT_TRUE(fresh.try_lock_for(wait));
        EXPECT_EQ(masters.ranks.back(), rank);
    }
}

TEST_F(Election, raises_its_rank_in_larger_steps_if_the_masters_are_slow) {
    masters.plan = {busy.after(10ms), busy, busy, busy, granted, done};
    lock.lock();
    EXPECT_EQ(masters.ranks, (std::vector{-1, 0, 0, 128, 128}));
}

TEST_F(Election, keeps_its_rank_if_the_caller_comes_back_within_a_moment) {
    for (const auto& [away, rank] : {std::pair{200ms, 800}, {201ms, 592}}) {
        elected_lock slow{masters, {}, 600ms};
        masters.plan = {busy, busy, granted, done};
        EXPECT_FALSE(slow.try_lock());
        manual_clock::advance(away);
        slow.lock();
        EXPECT_EQ(masters.ranks.back(), rank);
    }
}

TEST_F(Election, has_a_new_name_and_neither_rank_nor_place_after_a_grant) {
    for (int i = 0; i < 2; ++i) {
        masters.plan = {busy, granted, done};
        lock.lock();
        lock.unlock();
    }
    ASSERT_EQ(masters.ranks, (std::vector{-1, 48, -1, 48}));
    EXPECT_EQ(masters.names[0], masters.names[1]);
    EXPECT_NE(masters.names[1], masters.names[2]);
    masters.plan = {busy};
    EXPECT_FALSE(lock.try_lock());
    EXPECT_EQ(masters.log.back(), first_question);
}

TEST_F(Election, asks_for_votes_that_outlast_two_of_the_slowest_answers_of_earlier_calls) {
    masters.plan = {busy.after(30ms), granted.after(70ms), done, done, granted};
    EXPECT_FALSE(lock.try_lock());
    EXPECT_TRUE(lock.try_lock());
    lock.unlock();
    EXPECT_TRUE(lock.try_lock());
    EXPECT_EQ(masters.log, (lines{first_question, "acquire for 260, rank -1 for 260", confirmation, "release",
                                  "acquire for 30000, rank -1 for 340"}));
}

TEST_F(Election, forgets_a_slow_answer_with_the_next_grant) {
    masters.plan = {busy.after(300ms), granted, done, done, busy, granted, done};
    lock.lock();
    lock.unlock();
    lock.lock();
    EXPECT_EQ(masters.ranks, (std::vector{-1, 0, -1, 48}));
}

// Otherwise its rank would rise in steps that no short wait lasts for, and it would never get that grant.
TEST_F(Election, forgets_a_slow_answer_while_it_keeps_finding_the_lock_busy) {
    masters.plan = {busy.after(300ms)};
    EXPECT_FALSE(lock.try_lock());
    masters.plan.assign(21, busy);
    EXPECT_FALSE(lock.try_lock_for(1s));
    EXPECT_GE(std::ranges::max(masters.ranks), 512);
}

TEST_F(Election, still_rises_in_rank_after_it_was_paused_during_a_grant) {
    masters.plan = {busy, granted.after(6s), {reply::integer(0)}, done, busy, granted, done};
    const auto begun = manual_clock::now();
    lock.lock();
    EXPECT_GE(masters.ranks.back(), 6000);
    EXPECT_LE(masters.ranks.back(), (manual_clock::now() - begun) / 1ms) << "the rank is the time that it has waited";
}

// If it dies as a waiter, the lock is idle for as long as the masters keep its place.
TEST_F(Election, one_slow_grant_does_not_make_the_masters_keep_its_place_for_over_a_second) {
    masters.plan = {numbered.after(5s), done};
    fenced.lock();
    fenced.unlock();
    masters.plan = {busy, busy, busy, numbered, done};
    masters.log.clear();
    fenced.lock();
    masters.log.pop_back(); // the confirmation
    for (const auto& question : masters.log) {
        EXPECT_LE(std::stoi(question.substr(question.rfind(' '))), 1000) << question;
    }
}

TEST_F(Election, slow_grants_in_a_row_make_its_votes_last_longer) {
    const round too_late{reply::integer(0)};
    masters.plan = {busy, granted.after(2s), too_late, done, granted.after(2s), too_late,
                    done, granted.after(2s), done};
    lock.lock();
    EXPECT_TRUE(masters.log.at(masters.log.size() - 2).starts_with("acquire for 2200,"))
        << masters.log.at(masters.log.size() - 2);
}

TEST_F(Election, does_not_forget_a_slow_grant_because_near_masters_find_the_lock_busy) {
    masters.plan = {numbered.after(2s), done};
    fenced.lock();
    fenced.unlock();
    masters.plan.assign(20, busy);
    masters.plan.insert(masters.plan.end(), {numbered, done});
    fenced.lock();
    const auto& last_question = masters.log.at(masters.log.size() - 2);
    EXPECT_TRUE(last_question.starts_with("acquire for 1000,")) << last_question;
}

TEST_F(Election, a_single_try_whose_short_votes_have_run_out_asks_once_more_for_the_whole_ttl) {
    masters.plan = {busy, granted.after(300ms), {reply::integer(0)}, done, granted.after(300ms)};
    EXPECT_FALSE(lock.try_lock());
    EXPECT_TRUE(lock.try_lock(ec)) << lock.last_error();
    EXPECT_TRUE(masters.log.back().starts_with("acquire for 30000,")) << masters.log.back();
}

TEST_F(Election, a_single_try_does_not_ask_again_if_short_votes_are_not_to_blame) {
    masters.plan = {numbered, {reply::integer(0)}};
    EXPECT_FALSE(fenced.try_lock(ec));
    EXPECT_EQ(ec, errc::lease_too_short) << "these votes had the whole ttl";

    masters.plan = {busy, granted.after(1min), silence};
    EXPECT_FALSE(lock.try_lock());
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::lease_too_short) << "the whole ttl is too short";
}

TEST_F(Election, forgets_a_slow_grant_after_a_quick_one_without_rivals) {
    masters.plan = {busy, granted.after(300ms), done, done, granted, done, busy};
    for (int i = 0; i < 2; ++i) {
        lock.lock();
        lock.unlock();
    }
    EXPECT_FALSE(lock.try_lock());
    EXPECT_EQ(masters.log.back(), first_question);
}

TEST_F(Election, takes_no_place_if_it_pauses_for_over_a_second) {
    elected_lock slow{masters, {}, 3200ms};
    masters.plan = {busy, busy, granted, done};
    slow.lock();
    EXPECT_EQ(masters.log, (lines{first_question, "acquire for 1000, rank -1 for 1000",
                                  "acquire for 1000, rank -1 for 1000", confirmation}));
}

TEST_F(Election, keeps_no_place_while_it_reaches_no_quorum) {
    masters.plan = {busy, silence, done, busy, granted, done};
    lock.lock();
    EXPECT_EQ(masters.log.at(2), "give back, rank -1 for 250");
    EXPECT_EQ(masters.ranks, (std::vector{-1, 48, -1, 96}));
}

TEST_F(Election, names_its_obstacle_and_takes_no_other_place_when_it_gives_votes_back) {
    masters.plan = {busy, {.left_parts = true, .is_split = true, .obstacle = -7}, done, granted, done};
    lock.lock();
    EXPECT_EQ(masters.log, (lines{first_question, "acquire for 250, rank 48 for 250", "release",
                                  "acquire for 250, rank 96 for 250 behind -7", confirmation}));
}

TEST_F(Election, loses_its_place_if_a_wait_ends_behind_an_obstacle) {
    const auto next_rank_after = [&](const round& last) {
        elected_lock again{masters};
        masters.plan = {busy, last.after(60ms)};
        EXPECT_FALSE(again.try_lock_for(100ms));
        masters.plan = {busy, granted, done};
        EXPECT_TRUE(again.try_lock_for(1s));
        return masters.ranks.back();
    };
    EXPECT_EQ(next_rank_after({.left_parts = true, .is_split = true, .obstacle = -7}), -1);
    EXPECT_GE(next_rank_after({.left_parts = true, .is_split = true}), 0);
    EXPECT_GE(next_rank_after({.obstacle = -7}), 0) << "it had no votes, so it has kept nobody out";
}

TEST_F(Election, does_not_count_a_pause_as_time_without_an_answer) {
    elected_lock impatient{masters, {.give_up_after = 1s}};
    masters.plan = {busy, busy, busy, granted, done};
    impatient.lock();
    EXPECT_EQ(masters.time_given, 1s);
}

TEST_F(Election, asks_less_often_only_while_another_waiter_is_next) {
    const auto pauses_after = [&](const round& each) {
        elected_lock eager{masters, {}, 1ms};
        masters.plan.assign(100, each.after(10ms));
        masters.plan.insert(masters.plan.end(), {granted, done});
        const auto begun = manual_clock::now();
        eager.lock();
        return manual_clock::now() - begun - 100 * 10ms;
    };
    EXPECT_EQ(pauses_after(busy), 100ms);
    EXPECT_GT(pauses_after(not_next), 5s);
}

TEST_F(Election, keeps_no_place_while_another_waiter_is_next) {
    masters.plan = {busy, {.left_parts = true}, done, outvoted, done, granted, done};
    lock.lock();
    EXPECT_EQ(masters.log.at(2), "give back, rank -1 for 250");
    EXPECT_EQ(masters.log.at(4), "give back, rank 96 for 250");
}

TEST_F(Election, writes_the_fencing_number_back) {
    masters.plan = {numbered, done};
    ASSERT_TRUE(fenced.try_lock());
    EXPECT_EQ(fenced.fence(), 42U);
    EXPECT_EQ(masters.log, (lines{first_question, "confirm for 30000, number 42"}));
}

TEST_F(Election, gives_the_confirmation_twice_the_time_of_the_grant_even_after_the_deadline) {
    masters.plan = {numbered.after(90ms), done};
    EXPECT_TRUE(fenced.try_lock_for(10ms));
    EXPECT_EQ(masters.time_given, 180ms);
}

TEST_F(Election, releases_a_grant_that_is_not_confirmed) {
    const struct {
        round result;
        errc error;
        const char* reason;
    } cases[]{
        {{.error = errc::unreachable}, errc::unknown_outcome, "the table"},
        {{reply::error("OOM")}, errc::refused, "OOM"},
        {{reply::integer(0)}, errc::lease_too_short, "lost again"},
    };
    for (const auto& each : cases) {
        masters.plan = {numbered, each.result.after(20ms)};
        EXPECT_FALSE(fenced.try_lock_for(10ms, ec));
        EXPECT_EQ(ec, each.error);
        EXPECT_NE(fenced.last_error().find(each.reason), std::string::npos) << fenced.last_error();
        EXPECT_EQ(masters.log.back(), "release") << each.reason;
    }
}

TEST_F(Election, a_grant_that_outlasts_the_ttl_uses_the_place_up) {
    elected_lock brief{masters, {.ttl = 100ms}, 200ms};
    masters.plan = {busy, busy, busy, busy, busy, busy, granted.after(100ms), done.after(1ms), done};
    masters.plan.insert(masters.plan.end(), 11, busy);
    masters.plan.insert(masters.plan.end(), {granted, done});
    brief.lock();
    ASSERT_EQ(masters.ranks.size(), 19U);
    EXPECT_GT(masters.ranks[6], 1000);
    EXPECT_EQ(masters.ranks[7], -1);
    EXPECT_EQ(masters.ranks[18], 192) << "it counts from 2 s after that grant";
}

// A master may refuse only the confirmation, because the user lacks a right there. Then the oldest waiter would win every vote in vain.
TEST_F(Election, the_second_grant_that_is_not_confirmed_uses_the_place_up) {
    for (const auto& failure : {silence, round{reply::integer(0)}, round{reply::error("LOADING")}}) {
        masters.ranks.clear();
        masters.plan.assign(30, busy);
        for (int turn = 0; turn < 2; ++turn) {
            masters.plan.insert(masters.plan.end(), {granted, failure, done, busy, busy});
        }
        masters.plan.insert(masters.plan.end(), 40, busy);
        masters.plan.insert(masters.plan.end(), {granted, done});
        lock.lock();
        ASSERT_EQ(masters.ranks.size(), 77U);
        EXPECT_GT(masters.ranks[32], 1500) << "once may be bad luck";
        EXPECT_EQ(masters.ranks[70], -1) << "a far waiter's rank rises so seldom that it would be overtaken again";
        EXPECT_GE(masters.ranks[76], 0);
        EXPECT_LT(masters.ranks[76], 500);
        lock.unlock();
    }
}

TEST_F(Election, the_second_grant_that_only_its_undo_shows_uses_the_place_up) {
    masters.plan.assign(30, busy);
    masters.plan.insert(masters.plan.end(), {silence, was_granted, busy, silence, was_granted, busy, granted, done});
    lock.lock();
    ASSERT_EQ(masters.ranks.size(), 35U);
    EXPECT_GT(masters.ranks[32], 1500) << "once may be bad luck";
    EXPECT_EQ(masters.ranks[34], -1);
}

TEST_F(Election, keeps_its_rank_if_late_answers_show_that_it_had_no_grant) {
    masters.plan.assign(30, busy);
    masters.plan.insert(masters.plan.end(), {silence, was_busy, busy, silence, was_busy, busy, granted, done});
    lock.lock();
    EXPECT_GT(masters.ranks.back(), 1500);
}

// Short votes are over before the undo arrives on a new connection.
TEST_F(Election, the_second_question_whose_answers_never_come_uses_up_its_own_place_only) {
    masters.plan.assign(30, busy);
    masters.plan.insert(masters.plan.end(), {silence, done, busy, silence, done, busy, granted, done});
    lock.lock();
    ASSERT_EQ(masters.ranks.size(), 35U);
    EXPECT_GT(masters.ranks[32], 1500) << "once may be bad luck";
    EXPECT_EQ(masters.ranks[34], -1);
    EXPECT_EQ(masters.no_place_until(), lease_clock::time_point{});
}

TEST_F(Election, a_standby_does_not_give_up_over_short_outages) {
    for (int outage = 0; outage < 8; ++outage) {
        masters.plan.insert(masters.plan.end(), {not_next.after(6s), silence, done});
    }
    masters.plan.insert(masters.plan.end(), {granted, done});
    lock.lock(ec);
    EXPECT_FALSE(ec);
}

TEST_F(Election, grants_that_come_after_the_deadline_leave_the_other_waiters_their_places) {
    for (int call = 0; call < 3; ++call) {
        masters.plan = {silence.after(180ms), was_granted};
        EXPECT_FALSE(lock.try_lock_for(180ms, ec));
    }
    EXPECT_EQ(masters.no_place_until(), lease_clock::time_point{});
}

TEST_F(Election, a_turn_that_was_wasted_before_it_last_got_the_lock_does_not_count) {
    masters.plan = {busy, granted, silence, done, granted, done};
    lock.lock();
    lock.unlock();
    masters.plan.assign(30, busy);
    masters.plan.insert(masters.plan.end(), {granted, silence, done, busy, granted, done});
    lock.lock();
    EXPECT_GT(masters.ranks.back(), 1500);
}

TEST_F(Election, has_no_place_after_another_waiter_of_the_quorum_has_wasted_two_turns) {
    for (int turn = 0; turn < 2; ++turn) {
        masters.plan = {numbered, silence, done.after(20ms)};
        EXPECT_FALSE(fenced.try_lock_for(10ms, ec));
    }
    masters.plan.assign(50, busy);
    masters.plan.insert(masters.plan.end(), {granted, done});
    lock.lock();
    ASSERT_EQ(masters.ranks.size(), 53U);
    EXPECT_EQ(masters.ranks[41], -1);
    EXPECT_GE(masters.ranks[42], 0);
    EXPECT_LT(masters.ranks[42], 50);
}

TEST_F(Election, a_grant_that_outlasts_the_ttl_leaves_the_other_waiters_their_places) {
    elected_lock brief{masters, {.ttl = 100ms}};
    for (int turn = 0; turn < 2; ++turn) {
        masters.plan = {granted.after(100ms), done};
        EXPECT_FALSE(brief.try_lock(ec));
    }
    masters.plan = {busy, granted, done};
    lock.lock();
    EXPECT_GE(masters.ranks.back(), 0);
}

TEST_F(Election, gives_up_if_the_answers_to_its_grants_are_lost_even_if_the_lock_is_busy_in_between) {
    for (int turn = 0; turn < 4; ++turn) {
        masters.plan.insert(masters.plan.end(), {not_next.after(6s), silence, was_granted});
    }
    masters.plan.insert(masters.plan.end(), {silence, was_granted});
    lock.lock(ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Election, gives_up_if_no_grant_is_confirmed_even_if_the_lock_is_busy_in_between) {
    for (int turn = 0; turn < 4; ++turn) {
        masters.plan.insert(masters.plan.end(), {not_next.after(6s), numbered, silence, done});
    }
    fenced.lock(ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Election, takes_no_place_while_its_ttl_is_too_short_for_two_rounds) {
    elected_lock brief{masters, {.ttl = 200ms}};
    masters.plan = {busy.after(98ms), busy.after(97ms), granted, done};
    brief.lock();
    ASSERT_EQ(masters.ranks.size(), 3U);
    EXPECT_EQ(masters.ranks[1], -1) << "the lease would be valid for 196 ms";
    EXPECT_GE(masters.ranks[2], 0);
}

TEST_F(Election, gives_up_if_its_ttl_is_always_too_short_even_if_the_lock_is_busy_in_between) {
    elected_lock brief{masters, {.ttl = 100ms, .fenced = true}};
    for (int turn = 0; turn < 3; ++turn) {
        masters.plan.insert(masters.plan.end(),
                            {round{reply::nil()}.after(6s), numbered.after(60ms),
                             round{.error = errc::unknown_outcome}.after(60ms), round{reply::integer(1)}});
    }
    brief.lock(ec);
    EXPECT_EQ(ec, errc::lease_too_short);
}

TEST_F(Election, a_second_release_does_not_report_a_loss_if_the_connections_have_repeated_the_first) {
    for (const auto& first : {round{.error = errc::unreachable}, round{reply::error("NOREPLICAS")}}) {
        masters.plan = {numbered, round{reply::integer(1)}, first, round{reply::integer(0)}};
        fenced.lock();
        fenced.release(ec);
        EXPECT_EQ(ec, first.error ? errc::unknown_outcome : errc::refused) << "the connections go on trying";
        EXPECT_EQ(fenced.release(ec), release_outcome::released);
    }
}

TEST_F(Election, says_that_the_lease_is_too_short_if_it_ends_before_the_confirmation) {
    masters.plan = {numbered, round{.error = errc::unknown_outcome}.after(1min)};
    EXPECT_FALSE(fenced.try_lock_for(10ms, ec));
    EXPECT_EQ(ec, errc::lease_too_short);
}

} // namespace
} // namespace distlock::test
