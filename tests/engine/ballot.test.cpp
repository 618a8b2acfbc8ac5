// SPDX-License-Identifier: MIT
#include "distlock/engine/ballot.hpp"

#include "engine/fake_master.hpp"

#include <gtest/gtest.h>

#include <array>
#include <chrono>
#include <memory>
#include <optional>
#include <span>
#include <stop_token>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

class Ballot : public masters_test {
protected:
    using ballot_type = detail::ballot<fake_master, manual_clock>;

    static std::shared_ptr<detail::quorum_patience> waiting(std::chrono::milliseconds usual) {
        return std::make_shared<detail::quorum_patience>(usual);
    }
    /// Runs a round, and returns how long it took.
    lease_clock::duration time_for(protocol::command& command, lease_clock::duration limit = 10s) {
        const auto begun = manual_clock::now();
        answer = ballot->ask(command, begun + limit, ec);
        return manual_clock::now() - begun;
    }
    void two_answer(const reply& both, lease_clock::duration delay = {}) {
        a.answers(both, delay);
        b.answers(both, delay);
    }
    void request_stop() {
        source.request_stop();
        ballot->obey(&stop);
    }

    fake_master a, b, c;
    const std::array<fake_master*, 3> masters{&a, &b, &c};
    std::stop_source source;
    const std::stop_token stop = source.get_token();
    std::optional<ballot_type> ballot{std::in_place, masters, waiting(patience)};
    reply answer;
    std::error_code ec = errc::refused; // each round has to clear it
};

TEST_F(Ballot, lets_a_master_rest_only_if_the_others_are_a_quorum) {
    c.is_resting = true;
    two_answer(ok);
    time_for(acquire);
    EXPECT_EQ(answer, ok);
    EXPECT_EQ(c.commands.size(), 0U);
    b.is_resting = true;
    two_answer(ok);
    time_for(acquire);
    EXPECT_EQ(answer, ok);
    EXPECT_EQ(c.commands.size(), 1U);
}

TEST_F(Ballot, lets_a_master_rest_that_has_refused_another_round_meanwhile) {
    ballot->begin(extension, manual_clock::now() + 1s);
    c.is_resting = true;
    ballot->go_on();
    EXPECT_EQ(a.commands.size(), 1U);
    EXPECT_EQ(c.commands.size(), 0U);
}

TEST_F(Ballot, reports_each_failover_once_when_the_next_master_is_connected) {
    detail::exchange<ballot_type> way{*ballot};
    EXPECT_FALSE(way.may_move());
    b.has_sentinels = c.has_sentinels = c.is_down = true;
    EXPECT_TRUE(way.may_move());
    EXPECT_FALSE(way.has_moved({})) << "a master that is away, or a new connection to the same one";
    EXPECT_EQ((std::array{a.looks, b.looks, c.looks}), (std::array{0, 1, 1}));

    b.successors = c.successors = 1;
    EXPECT_TRUE(way.has_moved({}));
    EXPECT_FALSE(way.has_moved({}));
    ++c.successors;
    EXPECT_TRUE(way.has_moved({}));
}

TEST_F(Ballot, begins_to_connect_to_the_next_master_unless_that_has_just_refused_us) {
    a.has_sentinels = b.has_sentinels = c.has_sentinels = true;
    b.is_down = c.is_down = c.is_resting = true;
    ballot->has_moved({});
    EXPECT_EQ((std::array{a.calls_of_ready, b.calls_of_ready, c.calls_of_ready}), (std::array{0, 1, 0}));
}

TEST_F(Ballot, asks_all_masters_and_ends_when_most_agree) {
    a.answers(ok, 10ms);
    b.answers(ok, 30ms);
    EXPECT_EQ(time_for(acquire), 30ms);
    EXPECT_EQ(answer, ok);
    EXPECT_FALSE(ec);
    EXPECT_EQ(ballot->last_error(), "");
    EXPECT_EQ(c.commands, a.commands);
    EXPECT_EQ(fake_master::waited_for, 2U) << "only those that have not answered";
}

TEST_F(Ballot, gives_up_on_silent_masters_after_its_patience) {
    a.answers(ok);
    b.is_down = true;
    EXPECT_EQ(time_for(acquire), patience);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(ballot->last_error(), "1 of 3 agree, 2 are needed: a master agrees; a master could not be asked: broken; "
                                    "a master has not answered within 100 ms");
}

TEST_F(Ballot, is_more_patient_for_a_while_after_most_masters_were_late) {
    const auto shared = waiting(patience);
    ballot.emplace(masters, shared);
    two_answer(ok, 200ms);
    EXPECT_EQ(time_for(acquire), patience);
    EXPECT_EQ(ec, errc::unknown_outcome);
    manual_clock::advance(100ms);
    two_answer(ok);
    time_for(acquire);
    EXPECT_EQ(shared->at(manual_clock::now() + 9999ms), 500ms);
    EXPECT_EQ(shared->at(manual_clock::now() + 10s), patience);

    // Rounds that need the longer time keep it. Otherwise a busy watchdog would lose leases whenever it ran out.
    for (int i = 0; i < 3; ++i) {
        manual_clock::advance(9s);
        two_answer(ok, 450ms);
        EXPECT_EQ(time_for(acquire), 450ms);
        EXPECT_EQ(answer, ok);
    }
    const auto last_needed = manual_clock::now();
    two_answer(ok, patience);
    time_for(acquire);
    EXPECT_EQ(shared->at(last_needed + 9999ms), 500ms);
    EXPECT_EQ(shared->at(last_needed + 10s), patience);
}

TEST_F(Ballot, does_not_take_a_short_deadline_or_a_slow_connection_for_late_answers) {
    const auto shared = waiting(patience);
    const auto is_longer_after = [&](fake_master& only, lease_clock::duration limit) {
        ballot_type{std::array{&only}, shared}.ask(acquire, manual_clock::now() + limit, ec);
        shared->answered(manual_clock::now());
        return shared->at(manual_clock::now()) > patience;
    };
    EXPECT_FALSE(is_longer_after(a, patience - 1ms));
    b.connects_in(1h);
    EXPECT_FALSE(is_longer_after(b, 10s));
    EXPECT_TRUE(is_longer_after(c, 10s));
}

TEST_F(Ballot, is_not_more_patient_with_a_silent_master_once_most_have_answered) {
    const auto shared = waiting(patience);
    shared->missed(manual_clock::now());
    shared->answered(manual_clock::now());
    ballot.emplace(masters, shared);
    a.answers(ok);
    b.answers(busy);
    EXPECT_EQ(time_for(acquire), patience);
    fake_master silent;
    ballot.emplace(std::array{&a, &b, &silent}, shared);
    two_answer(reply::integer(1));
    EXPECT_EQ(time_for(extension), patience);
    ballot.reset();
}

/// Answers the commands of other locks for a while, and never ours.
struct busy_master : fake_master {
    lease_clock::time_point heard_at() const { return std::min(manual_clock::now(), answers_until); }
    static void wait_any(std::span<busy_master* const> /*which*/, lease_clock::time_point until) {
        manual_clock::sleep_until(until, {});
    }

    lease_clock::time_point answers_until = manual_clock::start() + 700ms;
};

TEST_F(Ballot, is_more_patient_if_most_masters_miss_a_round_while_they_answer_earlier_commands) {
    for (const std::size_t silent : {1U, 2U}) {
        manual_clock::reset();
        std::array<busy_master, 3> all;
        for (auto& each : std::span{all}.first(silent)) {
            each.answers_until = manual_clock::start() - 1ms;
        }
        const auto shared = waiting(patience);
        detail::ballot<busy_master, manual_clock> over{std::array{&all[0], &all[1], &all[2]}, shared};
        over.ask(acquire, manual_clock::now() + 10s, ec);
        EXPECT_EQ(ec, errc::unknown_outcome);
        EXPECT_EQ(shared->at(manual_clock::now()), silent == 1 ? 500ms : patience);
    }
}

TEST_F(Ballot, is_more_patient_if_an_extension_depends_on_a_slow_master) {
    std::array<busy_master, 3> all;
    all[0].answers(done);
    all[1].answers(no_key);
    const auto shared = waiting(patience);
    detail::ballot<busy_master, manual_clock> over{std::array{&all[0], &all[1], &all[2]}, shared};
    over.ask(extension, manual_clock::now() + 10s, ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(shared->at(manual_clock::now()), 500ms);
}

TEST_F(Ballot, is_more_patient_if_only_a_slow_master_can_outvote_an_old_key) {
    for (const bool is_silent : {false, true}) {
        manual_clock::reset();
        std::array<busy_master, 3> all;
        const auto shared = waiting(patience);
        detail::ballot<busy_master, manual_clock> over{std::array{&all[0], &all[1], &all[2]}, shared};
        const auto patience_after_a_round = [&] {
            all[0].answers(ok);
            all[1].answers(reply::integer(-7));
            all[2].answers(ok, 150ms);
            all[2].answers_until = is_silent ? manual_clock::start() - 1ms : manual_clock::now();
            over.ask(acquire, manual_clock::now() + 10s, ec);
            manual_clock::advance(2 * patience);
            return shared->at(manual_clock::now());
        };
        EXPECT_EQ(patience_after_a_round(), patience) << "the key may be a rival's vote";
        EXPECT_EQ(patience_after_a_round(), is_silent ? patience : 500ms);
    }
}

// A waiter with an obstacle has no place at the near master. So while others keep locking, it never gets that vote.
TEST_F(Ballot, grows_patient_beside_an_old_key_even_if_a_rival_has_the_near_master) {
    std::array<busy_master, 3> all;
    const auto shared = waiting(patience);
    detail::ballot<busy_master, manual_clock> over{std::array{&all[0], &all[1], &all[2]}, shared};
    const auto patience_after_a_round = [&](const reply& near) {
        all[0].answers(reply::integer(-7));
        all[1].answers(near);
        all[2].answers(ok, 150ms);
        over.ask(acquire, manual_clock::now() + 10s, ec);
        manual_clock::advance(2 * patience);
        return shared->at(manual_clock::now());
    };
    all[2].answers_until = manual_clock::start() - 1ms;
    patience_after_a_round(ok);
    EXPECT_EQ(patience_after_a_round(ok), patience);
    all[2].answers_until = manual_clock::now();
    EXPECT_EQ(patience_after_a_round(reply::integer(-8)), 500ms);
}

// In a process with several waiters a far master is always answering somebody. They would keep their votes from nearer clients.
TEST_F(Ballot, beside_an_old_key_waits_no_longer_than_its_patience_for_a_master_that_keeps_answering) {
    std::array<busy_master, 3> all;
    const auto shared = waiting(patience);
    detail::ballot<busy_master, manual_clock> over{std::array{&all[0], &all[1], &all[2]}, shared};
    all[2].answers_until = manual_clock::start() + 1h;
    for (const auto expected : {patience, patience, 500ms, 500ms}) {
        all[0].answers(ok);
        all[1].answers(reply::integer(-7));
        all[2].answers(ok, 700ms);
        const auto begun = manual_clock::now();
        over.ask(acquire, begun + 10s, ec);
        EXPECT_EQ(manual_clock::now() - begun, expected);
        manual_clock::advance(1s);
    }
    EXPECT_EQ(over.obstacle(), -7) << "so it lets others go first";
}

TEST_F(Ballot, does_not_take_a_master_that_refuses_for_a_slow_one) {
    std::array<busy_master, 3> all;
    all[0].answers(ok);
    all[1].answers(reply::error("NOPERM no"));
    all[2].answers_until = manual_clock::start() - 1ms;
    const auto shared = waiting(patience);
    detail::ballot<busy_master, manual_clock> over{std::array{&all[0], &all[1], &all[2]}, shared};
    over.ask(acquire, manual_clock::now() + 10s, ec);
    EXPECT_EQ(manual_clock::elapsed(), patience);
    EXPECT_EQ(shared->at(manual_clock::now()), patience);
}

TEST_F(Ballot, is_more_patient_if_the_answers_to_a_missed_round_have_come_before_the_next) {
    for (const bool is_answered_between : {false, true}) {
        manual_clock::reset();
        busy_master only;
        only.answers_until = manual_clock::start() - 1ms;
        const auto shared = waiting(patience);
        detail::ballot<busy_master, manual_clock> over{std::array{&only}, shared};
        over.ask(extension, manual_clock::now() + 10s, ec);
        only.answers_until += 200ms;
        manual_clock::advance(2s);
        if (is_answered_between) { // so the next miss is a new outage
            only.answers(done).answers(done);
            EXPECT_EQ(over.ask(extension, manual_clock::now() + 10s, ec), done);
        }
        over.ask(extension, manual_clock::now() + 10s, ec);
        EXPECT_EQ(shared->at(manual_clock::now()), is_answered_between ? patience : 500ms);
    }
}

TEST_F(Ballot, waits_as_long_as_the_master_answers_earlier_commands) {
    for (auto* const command : {&extension, &acquire, &release}) {
        manual_clock::reset();
        busy_master only;
        detail::ballot<busy_master, manual_clock> over{std::array{&only}, waiting(patience)};
        over.ask(*command, manual_clock::now() + 10s, ec);
        EXPECT_EQ(manual_clock::elapsed(), 700ms + patience);
    }
}

TEST(QuorumPatience, stays_as_it_is_after_an_outage_and_never_shrinks) {
    const auto now = manual_clock::start();
    for (const auto& [usual, longer] : {std::pair{20ms, 100ms}, {200ms, 500ms}, {800ms, 800ms}}) {
        detail::quorum_patience waits{usual};
        waits.missed(now);
        waits.answered(now + 500ms);
        EXPECT_EQ(waits.at(now + 500ms), usual);
        waits.answered(now + 499ms);
        EXPECT_EQ(waits.at(now + 500ms), longer);
    }
}

TEST_F(Ballot, ends_at_the_deadline) {
    c.connects_in(1h);
    EXPECT_EQ(time_for(acquire, 40ms), 40ms);
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Ballot, fails_at_once_while_all_masters_are_down) {
    a.is_down = b.is_down = c.is_down = true;
    EXPECT_EQ(time_for(acquire), 0ms);
    EXPECT_EQ(ec, errc::unreachable);
    a.is_down = b.is_down = false;
    two_answer(ok);
    time_for(acquire);
    EXPECT_FALSE(ec);
}

TEST_F(Ballot, keeps_its_result_while_the_caller_goes_on_with_other_ballots) {
    two_answer(ok);
    ballot->begin(acquire, manual_clock::now() + 1s);
    EXPECT_TRUE(ballot->go_on());
    EXPECT_TRUE(ballot->go_on());
    EXPECT_EQ(ballot->result(ec), ok);
}

TEST_F(Ballot, gives_a_master_its_whole_patience_after_it_has_connected) {
    a.answers(ok);
    c.answers(ok, 90ms).connects_in(500ms);
    EXPECT_EQ(time_for(acquire), 590ms);
    EXPECT_EQ(answer, ok);
}

TEST_F(Ballot, waits_a_second_for_connections_that_it_needs_but_only_once) {
    a.is_down = b.is_down = true;
    c.connects_in(1h);
    EXPECT_EQ(time_for(acquire), 1s + 5ms);
    EXPECT_EQ(time_for(acquire), patience);
}

TEST_F(Ballot, of_a_client_that_is_cut_off_takes_no_vote_while_it_connects) {
    b.is_down = true;
    c.connects_in(1h);
    EXPECT_EQ(time_for(acquire), 1s + 5ms);
    EXPECT_EQ(fake_master::waited_for, 1U) << "a has nothing to wait for";
    EXPECT_EQ(a.commands.size(), 0U);
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_FALSE(ballot->left_parts());
    EXPECT_PRED_FORMAT2(testing::IsSubstring, "could not be asked: too few of the others are connected",
                        std::string{ballot->last_error()});
}

TEST_F(Ballot, asks_for_votes_as_soon_as_a_majority_is_connected) {
    a.answers(ok, 30ms);
    b.answers(ok, 10ms).connects_in(200ms);
    c.connects_in(1h);
    EXPECT_EQ(time_for(acquire), 230ms + 5ms);
    EXPECT_EQ(answer, ok);
}

TEST_F(Ballot, does_not_hold_back_an_extension_or_a_release) {
    b.connects_in(1h);
    c.connects_in(1h);
    time_for(extension);
    time_for(release);
    EXPECT_EQ(a.commands.size(), 2U);
}

// Otherwise a lock that is tried now and then, over connections that are closed in between, would never get over an outage.
TEST_F(Ballot, waits_for_them_again_after_a_pause) {
    a.is_down = true;
    b.connects_in(1h);
    c.connects_in(1h);
    time_for(acquire);
    manual_clock::advance(2s);
    b.answers(ok).connects_in(500ms);
    c.answers(ok).connects_in(500ms);
    EXPECT_EQ(time_for(acquire), 500ms);
    EXPECT_EQ(answer, ok);
}

TEST_F(Ballot, does_not_keep_split_votes_beyond_its_patience_for_a_master_that_connects) {
    a.answers(ok);
    b.answers(busy);
    c.connects_in(1h);
    EXPECT_EQ(time_for(acquire), patience + 5ms);
}

TEST_F(Ballot, does_not_wait_if_its_patience_has_ended_since_it_last_looked) {
    ballot->begin(acquire, manual_clock::now() + 10s);
    EXPECT_FALSE(ballot->go_on());
    manual_clock::advance(patience + 1ms);
    ballot->wait();
    EXPECT_EQ(manual_clock::elapsed(), patience + 1ms);
}

TEST_F(Ballot, a_split_vote_waits_only_once_for_a_master_that_does_not_connect) {
    c.connects_in(1h);
    for (const bool waits : {true, false}) {
        a.answers(ok);
        b.answers(reply::nil());
        EXPECT_EQ(time_for(acquire) > 0ms, waits);
    }
}

TEST_F(Ballot, waits_for_a_connection_that_can_save_an_extension) {
    a.answers(done);
    b.answers(not_ours).answers(done).answers(done);
    c.answers(done, 10ms).connects_in(500ms);
    EXPECT_EQ(time_for(extension), 510ms);
    EXPECT_EQ(answer, done);
}

TEST_F(Ballot, brings_an_extension_to_a_master_that_has_to_connect_again_but_waits_in_vain_only_after_a_pause) {
    two_answer(done);
    c.answers(done, 20ms).connects_in(40ms);
    EXPECT_EQ(time_for(extension), 60ms);
    EXPECT_EQ(c.sent(), 1U);
    c.connects_in(1h);
    for (const auto pause : {10s, 10s, 0s}) {
        manual_clock::advance(pause);
        two_answer(done);
        EXPECT_EQ(time_for(extension), pause > 0s ? patience : 0ms);
    }
}

TEST_F(Ballot, of_many_leases_only_one_a_second_waits_in_vain_for_a_connection) {
    const auto shared = waiting(patience);
    c.connects_in(1h);
    for (const auto pause : {1s, 0s, 1s}) {
        manual_clock::advance(pause);
        ballot.emplace(masters, shared);
        two_answer(done);
        EXPECT_EQ(time_for(extension), pause > 0s ? patience : 0ms);
    }
}

TEST_F(Ballot, finishes_connecting_for_a_second_at_most_or_until_a_stop) {
    c.connects_in(300ms);
    ballot->finish_connecting(manual_clock::start());
    EXPECT_EQ(manual_clock::elapsed(), 300ms);
    c.connects_in(1h);
    ballot->finish_connecting(manual_clock::start());
    EXPECT_EQ(manual_clock::elapsed(), 1s);
    ballot->finish_connecting(manual_clock::now());
    EXPECT_EQ(manual_clock::elapsed(), 1s) << "that has just been in vain";
    manual_clock::advance(1s);
    request_stop();
    ballot->finish_connecting(manual_clock::now());
    EXPECT_EQ(manual_clock::elapsed(), 2s);
}

TEST_F(Ballot, finishes_connecting_after_an_extension_has_given_up_but_not_for_a_master_that_has_refused) {
    c.connects_in(400ms);
    two_answer(done);
    EXPECT_EQ(time_for(extension), patience);
    a.is_down = true;
    manual_clock::at(200ms, [this] {
        a.is_down = false;
        a.connects_in(1h);
    });
    ballot->finish_connecting(manual_clock::now());
    EXPECT_EQ(manual_clock::elapsed(), 400ms);
}

// In a program that seldom locks, each attempt times out between two calls.
TEST_F(Ballot, finishes_connecting_even_if_the_last_attempt_has_failed) {
    absent_master only;
    only.connects_in(300ms);
    detail::ballot<absent_master, manual_clock>{std::array{&only}, waiting(patience)}.finish_connecting(
        manual_clock::now());
    EXPECT_EQ(manual_clock::elapsed(), 300ms);
}

TEST_F(Ballot, waits_for_a_connection_that_can_save_an_adoption) {
    protocol::command adoption;
    protocol::redlock{}.adopt(adoption, "k", "token", 10s);
    const auto ours = reply::array({reply::integer(10'000), reply::integer(0)});
    a.answers(ours);
    b.answers(not_ours);
    c.answers(ours, 10ms).connects_in(500ms);
    EXPECT_EQ(time_for(adoption), 510ms);
    EXPECT_FALSE(ec);
}

TEST_F(Ballot, reports_a_confirmed_extension_well_before_its_deadline) {
    two_answer(done, 60ms);
    EXPECT_EQ(time_for(extension, 80ms), 75ms) << "one master is silent";
    c.connects_in(1h);
    two_answer(done, 60ms);
    EXPECT_EQ(time_for(extension, 80ms), 75ms) << "it is connecting";
}

TEST_F(Ballot, that_is_decided_still_asks_a_master_that_connects_within_a_moment) {
    two_answer(ok);
    c.connects_in(3ms);
    EXPECT_EQ(time_for(acquire), 3ms);
    EXPECT_EQ(c.sent(), 1U);
}

TEST_F(Ballot, gives_that_moment_only_once_to_a_master_that_stays_away) {
    c.connects_in(1h);
    two_answer(ok);
    EXPECT_EQ(time_for(acquire), 5ms);
    two_answer(done);
    EXPECT_EQ(time_for(release), 0ms);
}

TEST_F(Ballot, gives_that_moment_again_to_release_a_lock_that_the_master_may_hold) {
    two_answer(ok);
    time_for(acquire);
    c.connects_in(1h);
    for (const auto expected : {5ms, 0ms}) {
        two_answer(busy);
        EXPECT_EQ(time_for(acquire), expected);
    }
    two_answer(done);
    EXPECT_EQ(time_for(release), 5ms);
}

TEST_F(Ballot, on_a_release_needs_one_answer_if_the_other_masters_cannot_hold_the_lock) {
    a.answers(done).connects_in(300ms);
    b.connects_in(1h);
    c.connects_in(1h);
    EXPECT_EQ(time_for(release), 305ms);
    EXPECT_EQ(answer, done);
}

TEST_F(Ballot, on_a_release_waits_for_a_connection_without_which_no_majority_is_free) {
    const auto time_if = [&](const reply& vote, const reply& first, const reply& second,
                             lease_clock::duration limit = 10s) {
        std::array<entrusting_master, 3> all;
        detail::ballot<entrusting_master, manual_clock> over{std::array{&all[0], &all[1], &all[2]}, waiting(patience)};
        all[0].answers(ok).answers(first);
        all[1].answers(vote).answers(second);
        over.ask(acquire, manual_clock::now() + 10s, ec);
        const auto begun = manual_clock::now();
        all[2].connects_in(500ms);
        over.ask(release, begun + limit, ec);
        return manual_clock::now() - begun;
    };
    EXPECT_EQ(time_if(ok, done, not_ours), 500ms);
    EXPECT_EQ(time_if(ok, done, not_ours, 300ms), 300ms);
    EXPECT_EQ(time_if(ok, done, done), 5ms);
    EXPECT_EQ(time_if(ok, no_key, no_key), 5ms) << "the lease has expired";
    EXPECT_EQ(time_if(busy, done, not_ours), patience + 5ms) << "it only undoes an attempt";
}

// Its key would stay, and the failure of one other master would then keep everybody out.
TEST_F(Ballot, on_a_release_waits_for_a_far_master_that_has_only_closed_its_idle_connection) {
    std::array<entrusting_master, 3> all;
    detail::ballot<entrusting_master, manual_clock> over{std::array{&all[0], &all[1], &all[2]}, waiting(patience)};
    all[0].answers(ok).answers(done);
    all[1].answers(ok).answers(done);
    over.ask(acquire, manual_clock::now() + 10s, ec);
    all[2].has_closed = true;
    all[2].connects_in(450ms);
    over.ask(release, manual_clock::now() + 10s, ec);
    EXPECT_EQ(manual_clock::elapsed(), 450ms);
}

TEST_F(Ballot, on_a_release_does_not_wait_for_a_master_that_hangs_together_with_one_that_will_be_back) {
    std::array<entrusting_master, 5> all;
    detail::ballot<entrusting_master, manual_clock> over{std::array{&all[0], &all[1], &all[2], &all[3], &all[4]},
                                                         waiting(patience)};
    for (auto& each : std::span{all}.first(3)) {
        each.answers(ok).answers(done);
    }
    all[4].connects_in(1h);
    over.ask(acquire, manual_clock::now() + 10s, ec);
    const auto begun = manual_clock::now();
    all[3].has_closed = true;
    all[3].connects_in(40ms);
    over.ask(release, begun + 10s, ec);
    EXPECT_EQ(manual_clock::now() - begun, 40ms);
}

TEST_F(Ballot, on_a_release_waits_for_connections_to_masters_that_may_hold_the_lock) {
    two_answer(ok);
    time_for(acquire);
    a.answers(done);
    b.connects_in(1h);
    c.connects_in(1h);
    EXPECT_EQ(time_for(release, 700ms), 700ms);
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Ballot, tells_what_a_failed_acquire_has_left_behind) {
    const auto held = reply::integer(-7);
    const struct {
        const char* what;
        protocol::command* command;
        std::array<std::optional<reply>, 3> answers;
        bool left_parts, is_split;
    } cases[]{
        {"granted", &acquire, {ok, ok, busy}, false, false},
        {"nobody has a quorum", &acquire, {ok, held, busy}, true, true},
        {"another owner has a quorum", &acquire, {ok, held, held}, true, false},
        {"a reply is lost", &acquire, {std::nullopt, busy, busy}, true, false},
        {"no vote", &acquire, {busy, busy, busy}, false, false},
        {"no acquire", &release, {done, no_key, not_ours}, false, false},
    };
    for (const auto& each : cases) {
        for (std::size_t i = 0; i < masters.size(); ++i) {
            masters[i]->answers(each.answers[i]);
        }
        time_for(*each.command);
        EXPECT_EQ(ballot->left_parts(), each.left_parts) << each.what;
        EXPECT_EQ(ballot->is_split(), each.is_split) << each.what;
    }
}

TEST_F(Ballot, is_blocked_once_the_same_key_has_been_in_its_way_for_twice_its_patience) {
    const auto is_blocked_after = [&](lease_clock::duration pause, const reply& first, int holder) {
        manual_clock::advance(pause);
        a.answers(first);
        b.answers(reply::integer(-holder));
        time_for(acquire);
        return ballot->obstacle() == -holder;
    };
    c.is_down = true;
    EXPECT_FALSE(is_blocked_after(0s, ok, 7));
    two_answer(busy);
    time_for(acquire); // another waiter is next, so no master names the key
    EXPECT_FALSE(is_blocked_after(199ms, ok, 7));
    EXPECT_TRUE(is_blocked_after(1ms, ok, 7));
    two_answer(no_key);
    time_for(release);
    EXPECT_TRUE(is_blocked_after(0s, busy, 7)) << "it stays blocked while others are next";
    c.is_down = false;
    c.answers(busy, 50ms);
    EXPECT_FALSE(is_blocked_after(0s, busy, 7)) << "the third master is back, and only slower than the others";
    c.is_down = true;
    EXPECT_FALSE(is_blocked_after(0s, ok, 8));
}

TEST_F(Ballot, keeps_its_obstacle_if_the_deadline_comes_before_a_slow_masters_answer) {
    const auto vote = [&](lease_clock::duration limit) {
        a.answers(ok);
        b.answers(reply::integer(-7));
        time_for(acquire, limit);
        manual_clock::advance(2 * patience);
    };
    c.is_down = true;
    vote(10s);
    vote(10s);
    ASSERT_EQ(ballot->obstacle(), -7);
    c.is_down = false;
    c.answers(ok, 50ms);
    vote(20ms);
    EXPECT_EQ(ballot->obstacle(), -7);
}

TEST_F(Ballot, does_not_begin_again_for_a_rivals_vote_while_the_old_keys_master_is_kept_for_another) {
    const auto obstacle_after = [&](const reply& at_a, const reply& at_b) {
        a.answers(at_a);
        b.answers(at_b);
        time_for(acquire);
        manual_clock::advance(patience);
        return ballot->obstacle();
    };
    c.is_down = true;
    EXPECT_EQ(obstacle_after(ok, reply::integer(-7)), 0);
    EXPECT_EQ(obstacle_after(reply::integer(-8), busy), 0);
    EXPECT_EQ(obstacle_after(ok, reply::integer(-7)), -7);
}

// Otherwise two waiters that could both win take each other's votes for obstacles. Then neither has a place, and they split the votes for good.
TEST_F(Ballot, counts_a_second_key_against_its_chances_only_if_it_finds_it_twice_in_a_row) {
    std::array<fake_master, 5> all;
    ballot_type over{std::array{&all[0], &all[1], &all[2], &all[3], &all[4]}, waiting(patience)};
    const auto obstacle_after = [&](int second) {
        all[0].answers(reply::integer(-7));
        all[1].answers(reply::integer(-second));
        all[2].answers(ok);
        all[3].answers(ok);
        over.ask(acquire, manual_clock::now() + 10s, ec);
        manual_clock::advance(2 * patience);
        return over.obstacle();
    };
    all[4].is_down = true;
    EXPECT_EQ(obstacle_after(8), 0);
    EXPECT_EQ(obstacle_after(9), 0);
    EXPECT_EQ(obstacle_after(9), -7);
    EXPECT_EQ(obstacle_after(10), 0);
}

TEST_F(Ballot, shares_its_obstacle_with_the_other_waiters_for_that_key_until_it_is_gone) {
    const auto shared = waiting(patience);
    ballot_type first{masters, shared};
    ballot_type second{masters, shared};
    ballot_type elsewhere{masters, shared};
    const auto vote = [&](ballot_type& who, std::string_view key, const reply& at_b) {
        const protocol::redlock its{key, {}}; // the command refers to its side key
        protocol::command question;
        its.acquire_in_turn(question, key, "token", 10s, {"name"});
        a.answers(busy);
        b.answers(at_b);
        who.ask(question, manual_clock::now() + 1s, ec);
    };
    c.is_down = true;
    vote(second, "k", busy);
    vote(elsewhere, "other", busy);
    vote(first, "k", reply::integer(-7));
    EXPECT_EQ(second.obstacle(), 0) << "that may still be a rival's vote";
    manual_clock::advance(2 * patience);
    vote(first, "k", reply::integer(-7));
    EXPECT_EQ(second.obstacle(), -7);
    EXPECT_EQ(elsewhere.obstacle(), 0);
    vote(second, "k", reply::integer(-7));
    EXPECT_EQ(second.obstacle(), -7);
    vote(second, "k", busy);
    EXPECT_EQ(second.obstacle(), 0) << "the key is gone, although the first waiter has not asked again";
}

TEST_F(Ballot, shares_a_lost_place_with_the_other_waiters_for_that_key) {
    const auto shared = waiting(patience);
    ballot_type first{masters, shared};
    ballot_type second{masters, shared};
    ballot_type elsewhere{masters, shared};
    for (const auto& [who, key] : {std::pair{&first, "k"}, {&second, "k"}, {&elsewhere, "other"}}) {
        const protocol::redlock its{key, {}};
        protocol::command question;
        its.acquire_in_turn(question, key, "token", 10s, {"name"});
        two_answer(busy);
        who->ask(question, manual_clock::now() + 1s, ec);
    }
    const auto until = manual_clock::now() + 2s;
    first.take_no_place_until(until);
    EXPECT_EQ(second.no_place_until(), until);
    EXPECT_EQ(elsewhere.no_place_until(), lease_clock::time_point{});
    elsewhere.take_no_place_until(until + 1s);
    EXPECT_EQ(second.no_place_until(), until) << "each key has its own";
}

TEST_F(Ballot, learns_of_a_grant_from_answers_that_come_too_late) {
    c.is_down = true;
    for (const auto& at_b : {ok, busy, reply::error("OOM")}) {
        a.answers(ok, 2 * patience);
        b.answers(at_b, 2 * patience);
        ballot.emplace(masters, waiting(patience));
        time_for(acquire);
        EXPECT_EQ(ballot->last_acquire(), detail::granted::maybe);
        manual_clock::advance(patience);
        two_answer(reply::integer(0)); // the votes have run out
        time_for(release);
        EXPECT_EQ(ballot->last_acquire(), at_b == ok ? detail::granted::yes : detail::granted::no);
    }
}

TEST_F(Ballot, an_answer_that_is_lost_may_have_been_a_grant) {
    c.is_down = true;
    a.answers(std::nullopt);
    b.answers(std::nullopt, 2 * patience);
    time_for(acquire);
    two_answer(reply::integer(0));
    manual_clock::advance(patience);
    time_for(release);
    EXPECT_EQ(ballot->last_acquire(), detail::granted::maybe);
}

TEST_F(Ballot, learns_of_a_grant_from_its_undo_and_forgets_it_at_the_next_acquire) {
    c.is_down = true;
    two_answer(reply::error("upstream failure"));
    time_for(acquire);
    EXPECT_EQ(ballot->last_acquire(), detail::granted::maybe);
    two_answer(reply::integer(1));
    time_for(release);
    EXPECT_EQ(ballot->last_acquire(), detail::granted::yes);
    a.answers(ok);
    b.is_down = true;
    time_for(acquire);
    EXPECT_EQ(ballot->last_acquire(), detail::granted::no);
}

TEST_F(Ballot, stays_blocked_if_a_round_is_lost_before_the_slow_master_is_due) {
    for (const auto& first : {ok, ok, ok, busy}) {
        a.answers(first);
        b.answers(reply::integer(-7));
        c.answers(ok, 150ms);
        EXPECT_EQ(time_for(acquire), patience);
        manual_clock::advance(100ms);
    }
    EXPECT_EQ(ballot->obstacle(), -7);
}

// Otherwise two sites take turns: without a place they split the votes, and with one they do not wait for their far master.
TEST_F(Ballot, waits_for_a_slow_master_beside_an_old_key_even_after_a_rival_has_had_that_vote) {
    const auto shared = waiting(patience);
    ballot.emplace(masters, shared);
    shared->prolong(manual_clock::now());
    const auto vote = [&](std::int64_t at_b, const reply& at_c, lease_clock::duration delay) {
        a.answers(ok);
        b.answers(reply::integer(at_b));
        c.answers(at_c, delay);
        const auto took = time_for(acquire);
        manual_clock::advance(1s);
        return took;
    };
    vote(-7, ok, 150ms);
    vote(-7, ok, 150ms);
    vote(-7, reply::integer(-8), 150ms);
    EXPECT_EQ(ballot->obstacle(), 0) << "all have answered, so it keeps its place";
    EXPECT_EQ(vote(-7, ok, 150ms), 150ms);
    EXPECT_EQ(answer, ok);
    EXPECT_EQ(vote(-9, ok, 150ms), patience) << "a new key may be the vote of a rival, who needs ours";
}

TEST_F(Ballot, restores_a_lost_key_for_twice_its_patience_and_then_extends_it) {
    two_answer(done);
    c.answers(no_key, 10ms).answers(restored, 10ms).answers(done, 10ms);
    EXPECT_EQ(time_for(extension), 30ms);
    EXPECT_EQ(answer, done);
    ASSERT_EQ(c.sent(), 3U);
    EXPECT_EQ(c.commands[1], (std::vector<std::string>{"EVAL", std::string{protocol::redlock::rejoin_script.text}, "1",
                                                       "k", "token", "10000", "200"}));
}

TEST_F(Ballot, stops_restoring_when_a_quarter_of_the_time_is_left) {
    two_answer(done);
    c.answers(no_key);
    EXPECT_EQ(time_for(extension, 40ms), 30ms);
    EXPECT_EQ(answer, done);
}

TEST_F(Ballot, on_an_extension_waits_for_a_silent_master_until_it_is_late) {
    for (const auto expected : {patience, 0ms}) {
        two_answer(done);
        EXPECT_EQ(time_for(extension), expected);
    }
}

TEST_F(Ballot, on_an_extension_counts_the_silence_of_a_master_from_its_last_reply) {
    two_answer(ok);
    c.answers(ok, 30ms);
    time_for(acquire);
    two_answer(done);
    EXPECT_EQ(time_for(extension), 30ms + patience);
}

TEST_F(Ballot, does_not_spin_while_it_restores_after_a_stop) {
    two_answer(done);
    ballot->begin(extension, manual_clock::now() + 10s);
    EXPECT_FALSE(ballot->go_on());
    request_stop();
    ballot->wait();
    EXPECT_EQ(manual_clock::elapsed(), patience);
}

TEST_F(Ballot, restores_nothing_without_a_majority) {
    two_answer(no_key);
    c.answers(done);
    time_for(extension);
    EXPECT_EQ(answer, no_key);
    EXPECT_EQ(a.sent(), 1U);
}

TEST_F(Ballot, on_an_acquire_ends_at_once_when_a_stop_is_requested) {
    ballot->obey(&stop);
    two_answer(busy, 20ms);
    EXPECT_EQ(time_for(acquire), 20ms);
    request_stop();
    EXPECT_EQ(time_for(acquire), 0ms);
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Ballot, on_a_release_takes_twice_the_time_of_the_last_answered_round_despite_a_stop) {
    ballot.emplace(masters, waiting(1s));
    two_answer(ok, 80ms);
    time_for(acquire);
    request_stop();
    EXPECT_EQ(time_for(release), 160ms);
    EXPECT_EQ(time_for(release), 160ms);
}

TEST_F(Ballot, on_a_release_takes_300_ms_despite_a_stop_if_no_round_was_answered_yet) {
    ballot.emplace(masters, waiting(1s));
    request_stop();
    EXPECT_EQ(time_for(release), 300ms);
}

TEST_F(Ballot, on_a_renewal_waits_for_the_usual_answer_despite_a_stop) {
    request_stop();
    two_answer(done, 80ms);
    time_for(extension);
    EXPECT_EQ(answer, done);
}

TEST_F(Ballot, an_extension_is_outstanding_unless_each_error_says_that_nothing_has_changed) {
    for (const std::string error :
         {"upstream failure", "ERR upstream of an unknown proxy", "OOM", "ERR ACL failure in script"}) {
        a.answers(reply::error("MISCONF"));
        b.answers(reply::error(error));
        c.answers(reply::error(error));
        time_for(extension);
        EXPECT_EQ(ballot->is_outstanding(), error.find("upstream") != error.npos) << error;
    }
}

TEST_F(Ballot, an_attempt_has_to_be_undone_if_a_proxy_has_lost_its_reply) {
    two_answer(busy, 1ms);
    c.answers(reply::error("upstream failure"));
    time_for(acquire);
    EXPECT_TRUE(ballot->left_parts());
    EXPECT_TRUE(ballot->last_error().ends_with("upstream failure"));
}

TEST_F(Ballot, an_extension_that_all_have_confirmed_is_not_outstanding) {
    two_answer(done);
    c.answers(done);
    time_for(extension);
    EXPECT_FALSE(ballot->is_outstanding());
}

TEST_F(Ballot, hands_over_a_release_without_waiting) {
    ballot->hand_over(release);
    EXPECT_EQ(manual_clock::elapsed(), 0ms);
    for (const auto* const each : masters) {
        EXPECT_EQ(each->sent(), 1U);
    }
}

struct settling_master : fake_master {
    bool settle_releases(time_point until) {
        time_to_settle = until - manual_clock::now();
        if (is_down) {
            manual_clock::sleep_until(until);
        }
        return !is_down;
    }
    static void wait_any(std::span<settling_master* const>, time_point) {}

    duration time_to_settle{};
};

TEST_F(Ballot, settles_releases_at_all_masters_even_if_the_first_is_silent) {
    static_assert(!detail::exchange<ballot_type>::settles_releases);
    std::array<settling_master, 3> all;
    detail::ballot<settling_master, manual_clock> over{std::array{&all[0], &all[1], &all[2]}, waiting(patience)};
    detail::exchange<decltype(over)> of_watchdog{over};
    EXPECT_TRUE(of_watchdog.settle_releases(manual_clock::now() + 90ms));
    all[0].is_down = true;
    EXPECT_FALSE(of_watchdog.settle_releases(manual_clock::now() + 90ms));
    EXPECT_EQ(all[0].time_to_settle, 30ms);
    EXPECT_EQ(all[1].time_to_settle, 30ms);
    EXPECT_EQ(all[2].time_to_settle, 60ms);
    all[0].is_down = false;
    all[2].connects_in(1s);
    EXPECT_FALSE(of_watchdog.settle_releases(manual_clock::now() + 90ms)) << "it has to go on connecting";
}

TEST_F(Ballot, waits_for_the_masters_if_its_patience_is_unlimited) {
    fake_master only;
    only.answers(ok, 5s);
    detail::ballot<fake_master, manual_clock> patient{std::array{&only}, waiting(std::chrono::milliseconds::max())};
    std::error_code trouble;
    EXPECT_EQ(patient.ask(acquire, manual_clock::now() + 10s, trouble), ok);
}

TEST_F(Ballot, drops_all_connections) {
    ballot->drop();
    for (const auto* const each : masters) {
        EXPECT_EQ(each->drops, 1);
    }
}

} // namespace
} // namespace distlock::test
