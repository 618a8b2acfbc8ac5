// SPDX-License-Identifier: MIT
#include "distlock/engine/voter.hpp"

#include "engine/fake_master.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

class Voter : public masters_test {
protected:
    using state = detail::vote::state;

    state ask(protocol::command& command) {
        voter.begin(command);
        voter.go_on(command);
        return vote.is;
    }
    state ask(protocol::command& command, std::optional<reply> answer) {
        master.answers(std::move(answer));
        return ask(command);
    }
    /// The first word of the last command that the master got.
    std::string verb() const { return master.commands.empty() ? "" : master.commands.back().front(); }

    fake_master master;
    detail::vote vote;
    detail::voter<fake_master, manual_clock> voter{master, vote, patience};
};

TEST_F(Voter, turns_a_reply_into_a_vote) {
    const std::vector<std::pair<reply, state>> cases{{ok, state::yes},      {done, state::yes},
                                                     {busy, state::no},     {no_key, state::no},
                                                     {not_ours, state::no}, {reply::error("OOM"), state::refused}};
    for (const auto& [answer, expected] : cases) {
        EXPECT_EQ(ask(extension, answer), expected);
        EXPECT_EQ(vote.answer, answer);
        EXPECT_EQ(vote.why, answer.is_error() ? "OOM" : "");
    }
    EXPECT_EQ(master.sent(), cases.size());
    EXPECT_EQ(master.drops, 0);
}

TEST_F(Voter, asks_once_and_does_not_wait_for_the_reply) {
    master.answers(ok, 30ms);
    ask(acquire);
    EXPECT_TRUE(voter.is_asked());
    EXPECT_EQ(voter.answers_by(), manual_clock::start() + patience);
    EXPECT_EQ(master.time_to_send, 5ms);
    manual_clock::advance(30ms);
    voter.go_on(acquire);
    EXPECT_EQ(vote.is, state::yes);
    EXPECT_EQ(master.sent(), 1U);
}

TEST_F(Voter, leaves_replies_to_later_commands_on_the_connection) {
    ask(acquire);
    std::error_code ec;
    master.send(acquire.argv(), {}, ec);
    master.answers(ok).answers(busy);
    voter.go_on(acquire);
    EXPECT_EQ(vote.is, state::yes);
    EXPECT_EQ(master.received(), 1U);
}

TEST_F(Voter, does_not_take_the_end_of_an_earlier_command_for_its_vote) {
    for (int i = 0; i < 3; ++i) {
        ask(acquire);
    }
    master.answers(ok).answers(std::nullopt).answers(busy);
    voter.go_on(acquire);
    EXPECT_EQ(vote.is, state::no);
}

TEST_F(Voter, does_not_take_a_master_for_late_that_owes_another_lock_a_reply) {
    manual_clock::advance(1s);
    std::error_code ec;
    master.send(acquire.argv(), {}, ec);
    EXPECT_EQ(ask(acquire), state::asked);
}

TEST_F(Voter, says_why_a_reply_is_lost) {
    EXPECT_EQ(ask(acquire, std::nullopt), state::no_answer);
    EXPECT_EQ(vote.why, "broken");
}

TEST_F(Voter, sends_the_command_once_it_is_connected) {
    master.connects_in(3ms);
    voter.begin(acquire);
    voter.go_on(acquire);
    EXPECT_TRUE(voter.is_connecting());
    manual_clock::advance(3ms);
    voter.go_on(acquire);
    EXPECT_FALSE(voter.is_connecting());
    EXPECT_EQ(verb(), "SET");
}

TEST_F(Voter, drops_a_command_that_is_not_sent_when_the_votes_are_counted) {
    master.connects_in(3ms);
    ask(acquire);
    voter.end_voting(1ms);
    EXPECT_FALSE(voter.is_connecting());
    manual_clock::advance(3ms);
    voter.go_on(acquire);
    EXPECT_EQ(master.sent(), 0U);
}

TEST_F(Voter, adds_up_the_rounds_without_a_connection_until_it_has_one) {
    master.connects_in(1s);
    for (const bool is_down : {true, false}) {
        master.is_down = is_down;
        ask(acquire);
        voter.end_voting(7ms);
    }
    EXPECT_EQ(voter.waited_for(), 14ms);
    manual_clock::advance(1s);
    ask(acquire);
    voter.end_voting(7ms);
    EXPECT_EQ(voter.waited_for(), 0ms);
}

TEST_F(Voter, tells_a_refused_login_from_a_master_that_is_down) {
    master.is_down = true;
    EXPECT_EQ(ask(acquire), state::not_sent);
    EXPECT_EQ(vote.why, "broken");
    for (const auto* const refusal : {"WRONGPASS", "READONLY (in answer to a release)"}) {
        master.trouble = refusal;
        EXPECT_EQ(ask(acquire), state::refused);
        EXPECT_EQ(vote.answer, reply::error(refusal));
    }
    master.is_down = false;
    master.connects_in(1ms);
    EXPECT_EQ(ask(acquire), state::to_be_asked) << "the next login may succeed";
}

TEST_F(Voter, leaves_a_server_that_is_no_master_any_more) {
    EXPECT_EQ(ask(acquire, reply::error("READONLY")), state::refused);
    EXPECT_EQ(master.drops, 1);
}

TEST_F(Voter, may_hold_the_lock_if_any_part_of_an_acquire_was_sent) {
    master.send_error = errc::unreachable;
    EXPECT_EQ(ask(acquire), state::not_sent);
    EXPECT_FALSE(voter.may_hold());
    master.send_error = errc::unknown_outcome;
    EXPECT_EQ(ask(acquire), state::no_answer);
    EXPECT_TRUE(voter.may_hold());
}

TEST_F(Voter, may_hold_the_lock_until_it_has_carried_out_a_release) {
    ask(acquire, ok);
    ask(acquire, busy);
    ask(release, std::nullopt);
    ask(release, reply::error("BUSY"));
    EXPECT_TRUE(voter.may_hold());
    ask(release, done);
    EXPECT_FALSE(voter.may_hold());
    EXPECT_EQ(master.sent(), 5U);
}

TEST_F(Voter, may_hold_a_lock_that_it_has_only_extended) {
    ask(extension, no_key);
    EXPECT_FALSE(voter.may_hold());
    ask(extension, done);
    EXPECT_TRUE(voter.may_hold());
}

TEST_F(Voter, may_hold_an_adopted_lock_although_it_could_not_be_asked) {
    protocol::command adoption;
    protocol::redlock{}.adopt(adoption, "k", "token", 10s);
    master.connects_in(1h);
    ask(adoption);
    EXPECT_TRUE(voter.may_hold());
}

TEST_F(Voter, is_not_owed_the_releases_of_all_locks_that_are_adopted_while_it_is_away) {
    absent_master absent;
    detail::voter<absent_master, manual_clock> other{absent, vote, patience};
    protocol::command adoption;
    protocol::redlock{}.adopt(adoption, "k", "token", 10s);
    other.begin(adoption);
    EXPECT_FALSE(other.may_hold());
}

TEST_F(Voter, has_nothing_to_release_in_a_key_of_another_type) {
    EXPECT_EQ(ask(acquire, reply::error("WRONGTYPE")), state::refused);
    EXPECT_EQ(ask(release, reply::error("WRONGTYPE")), state::no);
    EXPECT_EQ(vote.answer, not_ours);
    ask(release, reply::string("WRONGTYPE"));
    EXPECT_EQ(vote.answer, reply::string("WRONGTYPE")) << "only an error reply says so";
}

// As a refusal it would hide a loss to readers, or pass for the answer of all masters if the others refuse too.
TEST_F(Voter, says_no_to_an_extension_adoption_or_confirmation_in_a_key_of_another_type) {
    protocol::command adoption;
    protocol::redlock{}.adopt(adoption, "k", "token", 10s);
    protocol::command adoption_confirmed;
    protocol::redlock{}.confirm_adopted(adoption_confirmed, "k", "token", 10s, 7);
    protocol::command grant_confirmed;
    protocol::redlock{}.confirm(grant_confirmed, "k", "token", 10s, 7);
    for (auto* const asked : {&extension, &adoption, &adoption_confirmed, &grant_confirmed}) {
        EXPECT_EQ(ask(*asked, reply::error("WRONGTYPE")), state::no);
        EXPECT_EQ(vote.answer, not_ours);
    }
}

TEST_F(Voter, is_late_when_its_oldest_command_is_unanswered_for_longer_than_the_patience) {
    EXPECT_FALSE(voter.is_late());
    ask(acquire);
    manual_clock::advance(patience - 1ms);
    EXPECT_EQ(ask(acquire), state::asked);
    EXPECT_FALSE(voter.is_late());
    manual_clock::advance(2ms);
    EXPECT_TRUE(voter.is_late());
    master.answers(ok);
    voter.go_on(acquire);
    EXPECT_FALSE(voter.is_late()) << "each reply gives it new time for the next";
}

TEST_F(Voter, sends_no_acquire_to_a_master_that_is_late) {
    ask(acquire);
    manual_clock::advance(2 * patience);
    EXPECT_EQ(ask(acquire), state::not_sent);
    EXPECT_EQ(vote.why, "it still owes an answer");
    EXPECT_EQ(ask(release), state::asked);
    master.answers(ok);
    EXPECT_EQ(ask(acquire), state::asked) << "it has begun to answer again";
    EXPECT_EQ(master.sent(), 3U);
}

struct shared_master : fake_master {
    lease_clock::duration backlog() const { return behind_by; }
    static void wait_any(std::span<shared_master* const> /*which*/, lease_clock::time_point /*until*/) {}
    void go_on() { ++reads; }
    lease_clock::duration behind_by = 1001ms;
    int reads = 0;
};

TEST_F(Voter, a_master_is_not_late_with_a_release_that_the_connection_has_just_sent_again) {
    shared_master recovered;
    detail::voter<shared_master, manual_clock> its{recovered, vote, patience};
    const auto send = [&](protocol::command& command) {
        its.begin(command);
        its.go_on(command);
        return vote.is;
    };
    send(release);
    manual_clock::advance(8s);
    recovered.behind_by = patience;
    EXPECT_EQ(send(acquire), state::not_sent);
    recovered.behind_by = patience - 1ms;
    EXPECT_EQ(send(acquire), state::asked);
}

TEST_F(Voter, holds_back_an_acquire_while_the_master_is_a_second_behind_with_other_locks) {
    shared_master slow;
    detail::voter<shared_master, manual_clock> newcomer{slow, vote, patience};
    newcomer.begin(extension);
    newcomer.go_on(extension);
    EXPECT_EQ(slow.sent(), 1U) << "a lease may depend on it";
    EXPECT_EQ(slow.time_to_send, 0ms) << "but hundreds of renewals must not each wait for its full socket";
    newcomer.begin(acquire);
    newcomer.go_on(acquire);
    EXPECT_EQ(vote.is, state::to_be_asked);
    EXPECT_EQ(slow.sent(), 1U);
    EXPECT_EQ(slow.reads, 1) << "unread replies would keep the round from sleeping";
    protocol::command confirmation;
    protocol::redlock{}.confirm(confirmation, "k", "token", 10s, 0);
    newcomer.begin(confirmation);
    newcomer.go_on(confirmation);
    EXPECT_EQ(slow.sent(), 1U) << "it has no grant to confirm";
    slow.behind_by = 1s;
    newcomer.begin(acquire);
    newcomer.go_on(acquire);
    EXPECT_EQ(slow.sent(), 2U);
    slow.behind_by = 2s;
    newcomer.begin(confirmation);
    newcomer.go_on(confirmation);
    EXPECT_EQ(slow.sent(), 3U) << "now it may have one";
    manual_clock::advance(patience);
    newcomer.begin(acquire);
    newcomer.go_on(acquire);
    EXPECT_EQ(vote.is, state::not_sent) << "a master that is silent is not waited for";
}

TEST_F(Voter, gives_a_master_new_time_for_what_it_owes_when_it_is_connected_again) {
    ask(release);
    for (const bool is_down : {false, true}) {
        master.is_down = is_down;
        master.connects_in(1s);
        ask(acquire);
        master.is_down = false;
        manual_clock::advance(1s);
        EXPECT_EQ(ask(acquire), state::asked);
    }
}

TEST_F(Voter, sends_the_text_of_a_script_once_for_each_connection) {
    const auto expect_text_once = [&](const char* when) {
        for (const auto* const expected : {"EVAL", "EVALSHA"}) {
            ask(extension, done);
            EXPECT_EQ(verb(), expected) << when;
        }
    };
    expect_text_once("at first");
    ask(extension, std::nullopt);
    expect_text_once("after a lost reply");
    master.is_down = true;
    ask(extension);
    master.is_down = false;
    expect_text_once("after an outage");
}

TEST_F(Voter, repeats_a_script_that_the_master_has_forgotten) {
    ask(extension, done);
    master.answers(reply::error("NOSCRIPT"));
    EXPECT_EQ(ask(extension, done), state::yes);
    EXPECT_EQ(verb(), "EVAL");
    EXPECT_EQ(ask(acquire, reply::error("NOSCRIPT")), state::refused) << "there is no text to send";
}

TEST_F(Voter, sends_the_text_again_even_if_it_hears_only_after_the_round_that_the_script_is_forgotten) {
    ask(extension, done);
    ask(extension);
    master.answers(reply::error("NOSCRIPT"));
    ask(extension);
    EXPECT_EQ(verb(), "EVAL");
}

TEST_F(Voter, always_sends_the_text_of_a_release) {
    ask(acquire, ok);
    for (int i = 0; i < 3; ++i) {
        ask(release, done);
        EXPECT_EQ(verb(), "EVAL");
    }
}

TEST_F(Voter, entrusts_a_release_to_the_connection_even_while_connecting_if_it_may_hold_the_lock) {
    entrusting_master trusty;
    detail::voter<entrusting_master, manual_clock> other{trusty, vote, patience};
    const auto times_entrusted = [&](protocol::command& command, std::chrono::seconds connecting) {
        trusty.connects_in(connecting);
        other.begin(command);
        other.go_on(command);
        other.go_on(command);
        return std::exchange(trusty.entrusted, 0);
    };
    EXPECT_EQ(times_entrusted(release, 0s), 1);
    EXPECT_EQ(times_entrusted(release, 1s), 0);
    EXPECT_EQ(times_entrusted(acquire, 0s), 0);
    EXPECT_EQ(times_entrusted(release, 1s), 1);
    EXPECT_EQ(times_entrusted(release, 1s), 1) << "it has not answered";
    EXPECT_EQ(times_entrusted(acquire, 1s), 0);
    EXPECT_EQ(times_entrusted(release, 1s), 0) << "it has never seen this token";
}

TEST_F(Voter, does_not_let_releases_pile_up_for_a_master_that_forbids_the_key) {
    entrusting_master trusty;
    detail::voter<entrusting_master, manual_clock> other{trusty, vote, patience};
    for (const auto& answer : {reply::error("NOPERM no right to this key"), ok}) {
        trusty.answers(answer).answers(answer);
        for (auto* const command : {&acquire, &release}) {
            other.begin(*command);
            other.go_on(*command);
            EXPECT_EQ(other.may_hold(), command == &acquire && !answer.is_error());
        }
        EXPECT_EQ(trusty.entrusted, answer.is_error() ? 0 : 1);
    }
    EXPECT_EQ(trusty.sent(), 4U);
}

TEST_F(Voter, entrusts_no_release_to_a_node_of_a_cluster_that_does_not_serve_the_key) {
    entrusting_master trusty;
    detail::voter<entrusting_master, manual_clock> other{trusty, vote, patience};
    for (auto* const command : {&acquire, &release}) {
        trusty.answers(reply::error("MOVED 7629 n:1"));
        other.begin(*command);
        other.go_on(*command);
    }
    EXPECT_EQ(trusty.entrusted, 0);
    EXPECT_FALSE(other.may_hold());
}

TEST_F(Voter, holds_nothing_after_it_has_refused_an_acquire_for_now) {
    entrusting_master trusty;
    detail::voter<entrusting_master, manual_clock> other{trusty, vote, patience};
    for (const auto& [error, may_hold] : {std::pair{"ERR Error running script", true}, {"LOADING the data", false}}) {
        trusty.answers(reply::error(error));
        other.begin(acquire);
        other.go_on(acquire);
        EXPECT_EQ(other.may_hold(), may_hold) << error;
    }
}

TEST_F(Voter, entrusts_a_release_if_the_master_has_forbidden_the_key_after_granting_it) {
    entrusting_master trusty;
    detail::voter<entrusting_master, manual_clock> other{trusty, vote, patience};
    trusty.answers(ok).answers(reply::error("NOPERM no right to this key")).answers(done);
    for (auto* const command : {&acquire, &extension}) {
        other.begin(*command);
        other.go_on(*command);
    }
    other.begin(release);
    other.go_on(release);
    EXPECT_EQ(trusty.entrusted, 1);
}

TEST_F(Voter, sends_a_release_once_it_is_connected_if_the_connection_cannot_be_entrusted_with_it) {
    ask(acquire, ok);
    master.connects_in(3ms);
    EXPECT_EQ(ask(release, done), state::to_be_asked);
    manual_clock::advance(3ms);
    voter.go_on(release);
    EXPECT_EQ(vote.is, state::yes);
    EXPECT_EQ(master.sent(), 2U);
}

TEST_F(Voter, restores_a_lost_key_and_then_extends_it_in_each_round) {
    for (int round = 0; round < 2; ++round) {
        ask(extension, no_key);
        for (const auto* const code : {&protocol::redlock::rejoin_script, &protocol::redlock::extend_script}) {
            EXPECT_TRUE(voter.restore(extension));
            const auto sent = master.commands.back().at(1);
            EXPECT_TRUE(sent == code->text || sent == code->sha1) << sent;
            EXPECT_TRUE(voter.may_hold());
            master.answers(done);
            voter.go_on(extension);
        }
        EXPECT_FALSE(voter.restore(extension));
    }
}

TEST_F(Voter, tries_four_times_to_restore_a_key_that_waiters_take_and_give_back) {
    ask(extension, not_ours);
    while (master.sent() < 10 && voter.restore(extension)) {
        master.answers(no_key);
        voter.go_on(extension);
    }
    EXPECT_EQ(master.sent(), 1U + 4U);
}

TEST_F(Voter, does_not_use_up_the_lease_with_tries_at_a_slow_master) {
    ask(extension, not_ours);
    manual_clock::advance(250ms);
    EXPECT_TRUE(voter.restore(extension));
    master.answers(no_key);
    voter.go_on(extension);
    EXPECT_FALSE(voter.restore(extension));
}

TEST_F(Voter, restores_only_a_key_that_is_missing_in_this_round) {
    ask(extension, no_key);
    for (const auto& answer : std::vector<std::optional<reply>>{std::nullopt, done}) {
        ask(extension, answer);
        EXPECT_FALSE(voter.restore(extension));
    }
    EXPECT_EQ(master.sent(), 3U);
}

TEST_F(Voter, stops_restoring_when_the_master_is_late) {
    ask(extension, no_key);
    EXPECT_TRUE(voter.restore(extension));
    manual_clock::advance(patience + 1ms);
    EXPECT_FALSE(voter.restore(extension));
}

} // namespace
} // namespace distlock::test
