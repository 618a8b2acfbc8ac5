// SPDX-License-Identifier: MIT
#include "distlock/engine/votes.hpp"

#include "distlock/protocol/holder.hpp"
#include "distlock/protocol/redlock.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <initializer_list>
#include <string>
#include <system_error>
#include <utility>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;
using state = vote::state;

/// Three masters and the three kinds of commands that they treat differently.
class Votes : public testing::Test {
protected:
    Votes() {
        protocol::redlock{}.acquire(acquire, "k", "token", 10s);
        protocol::redlock{}.release(release, "k", "token");
        protocol::holder::ask(holder, "k");
    }

    static votes of(std::initializer_list<std::pair<state, reply>> answers) {
        votes made{answers.size()};
        auto* next = made.all.data();
        for (const auto& [is, answer] : answers) {
            next->is = is;
            next->answer = answer;
            ++next;
        }
        return made;
    }
    reply merged(const protocol::command& asked, votes all) { return all.merge(asked, ec, "the table"); }

    static std::pair<state, reply> yes(reply answer = reply::status("OK")) { return {state::yes, std::move(answer)}; }
    static std::pair<state, reply> no(reply answer = reply::nil()) { return {state::no, std::move(answer)}; }
    static std::pair<state, reply> refused() { return {state::refused, reply::error("NOPERM")}; }
    static std::pair<state, reply> silent() { return {state::no_answer, {}}; }
    static std::pair<state, reply> asked() { return {state::asked, {}}; }
    static reply held_by(const char* token) { return reply::array({reply::string(token), reply::integer(9)}); }

    protocol::command acquire, release, holder;
    std::error_code ec;
};

TEST_F(Votes, are_decided_by_a_majority_on_either_side) {
    EXPECT_TRUE(of({yes(), yes(), asked()}).is_decided(acquire, 1));
    EXPECT_TRUE(of({no(), no(), asked()}).is_decided(acquire, 1));
    EXPECT_FALSE(of({yes(), no(), asked()}).is_decided(acquire, 1));
    EXPECT_FALSE(of({no(), silent(), asked()}).is_decided(acquire, 1)) << "nobody can win, but most have not spoken";
    EXPECT_TRUE(of({yes(), silent(), silent()}).is_decided(acquire, 0)) << "nobody is left to speak";
}

TEST_F(Votes, about_the_holder_are_decided_when_most_name_the_same_one) {
    EXPECT_FALSE(of({yes(held_by("a")), yes(held_by("b")), asked()}).is_decided(holder, 1));
    EXPECT_TRUE(of({yes(held_by("a")), yes(held_by("a")), asked()}).is_decided(holder, 1));
    EXPECT_TRUE(of({no(), no(), asked()}).is_decided(holder, 1)) << "it is free";
    EXPECT_EQ(merged(holder, of({yes(held_by("a")), yes(held_by("b")), yes(held_by("b"))})), held_by("b"));
}

TEST_F(Votes, name_a_key_only_if_they_are_against) {
    const auto all = of({no(reply::integer(-7)), no(), yes(reply::integer(7))});
    EXPECT_EQ(all.all[0].key(), -7);
    EXPECT_EQ(all.all[1].key(), 0);
    EXPECT_EQ(all.all[2].key(), 0) << "that is a fencing number";
}

TEST_F(Votes, that_are_split_between_contenders_are_a_busy_lock) {
    EXPECT_EQ(merged(acquire, of({yes(), no(), silent()})), reply::nil());
    EXPECT_FALSE(ec);
}

TEST_F(Votes, refuse_a_grant_if_most_masters_refuse_its_second_round) {
    protocol::command confirm;
    protocol::redlock{}.confirm(confirm, "k", "token", 10s, 7);
    EXPECT_TRUE(merged(confirm, of({yes(), refused(), refused()})).is_error());
    EXPECT_FALSE(merged(confirm, of({yes(), no(), refused()})).is_error()) << "the next attempt may win";

    protocol::command adopt;
    protocol::redlock{}.confirm_adopted(adopt, "k", "token", 10s, 7);
    EXPECT_FALSE(merged(adopt, of({yes(), refused(), refused()})).is_error()) << "it is not undone";
}

TEST_F(Votes, of_only_half_of_the_masters_are_an_outage_but_enough_to_lose_a_lease) {
    const auto lost = no(reply::integer(-1));
    EXPECT_EQ(merged(release, of({lost, lost, silent(), silent()})), reply::integer(-1));
    merged(acquire, of({no(), no(), silent(), silent()}));
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Votes, tell_a_lock_that_another_owner_holds_from_one_that_nobody_has_a_quorum_for) {
    const auto held = [](int by) { return no(reply::integer(-by)); };
    EXPECT_TRUE(of({yes(), held(7), held(7)}).is_held());
    EXPECT_FALSE(of({yes(), held(7), held(8)}).is_held());
    EXPECT_FALSE(of({yes(), no(), no()}).is_held()) << "kept for a waiter";
    EXPECT_FALSE(of({yes(), held(7), silent()}).is_held());
}

TEST_F(Votes, without_a_result_are_unknown_or_were_never_sent) {
    merged(acquire, of({yes(), silent(), silent()}));
    EXPECT_EQ(ec, errc::unknown_outcome);
    merged(acquire, votes{3});
    EXPECT_EQ(ec, errc::unknown_outcome);
    merged(acquire, of({{state::not_sent, {}}, {state::not_sent, {}}, {state::not_sent, {}}}));
    EXPECT_EQ(ec, errc::unreachable);
}

TEST_F(Votes, refused_by_most_are_the_first_refusal_with_the_table) {
    EXPECT_EQ(merged(acquire, of({yes(), refused(), refused()})), reply::error("NOPERM (the table)"));
}

TEST_F(Votes, of_numbers_are_the_largest_and_of_losses_the_worst) {
    EXPECT_EQ(merged(acquire, of({yes(reply::integer(2)), yes(reply::integer(3)), yes(reply::integer(1))})),
              reply::integer(3));
    EXPECT_EQ(merged(release, of({no(reply::integer(0)), no(reply::integer(-1)), silent()})), reply::integer(-1));
}

TEST_F(Votes, on_a_release_need_only_most_answers) {
    EXPECT_EQ(merged(release, of({yes(reply::integer(1)), no(reply::integer(0)), silent()})), reply::integer(1));
    EXPECT_FALSE(ec);
}

TEST_F(Votes, are_explained_master_by_master) {
    auto all = of({yes(), no(), refused(), {state::not_sent, {}}, silent()});
    all.all[2].why = "NOPERM";
    EXPECT_EQ(all.table(50ms, [](std::size_t i) { return std::to_string(i); }),
              "1 of 5 agree, 3 are needed: 0 agrees; 1 does not; 2 refuses: NOPERM; "
              "3 could not be asked: not connected in time; 4 has not answered within 50 ms");
}

TEST_F(Votes, that_are_missing_are_explained_with_their_reasons) {
    votes two{2};
    two.all[0].become(state::not_sent, "no route");
    two.all[1].become(state::no_answer, "reset");
    EXPECT_EQ(two.table(50ms, [](std::size_t i) { return std::to_string(i); }),
              "0 of 2 agree, 2 are needed: 0 could not be asked: no route; 1 has not answered within 50 ms: reset");
}

TEST_F(Votes, about_different_holders_are_decided_when_nobody_is_left_to_answer) {
    EXPECT_TRUE(of({yes(held_by("a")), yes(held_by("b")), silent()}).is_decided(holder, 0));
}

// The silent master may have the holder's second vote.
TEST_F(Votes, say_that_a_lock_is_free_only_by_a_majority) {
    const auto nobody = reply::array({reply::nil(), reply::integer(-2)});
    EXPECT_EQ(merged(holder, of({yes(nobody), yes(held_by("a")), silent()})), held_by("a"));
    EXPECT_EQ(merged(holder, of({yes(held_by("a")), yes(nobody), yes(nobody)})), nobody);
}

TEST_F(Votes, that_name_no_holder_do_not_agree_on_one) {
    EXPECT_FALSE(of({yes(), yes(), asked()}).is_decided(holder, 1));
}

TEST_F(Votes, ignore_answers_that_are_left_from_an_earlier_round) {
    EXPECT_FALSE(of({yes(), no(reply::integer(-7)), {state::asked, reply::integer(-7)}}).is_held());
    EXPECT_FALSE(of({yes(held_by("a")), yes(held_by("b")), {state::asked, held_by("a")}}).is_decided(holder, 1));
    EXPECT_EQ(merged(acquire, of({{state::asked, reply::integer(9)}, yes(), yes()})), reply::status("OK"));
    EXPECT_EQ(merged(holder, of({{state::asked, held_by("a")}, yes(), yes()})), reply::status("OK"));
}

TEST_F(Votes, against_are_a_result_only_if_most_have_answered) {
    EXPECT_EQ(merged(holder, of({no(), no(), silent()})), reply::nil());
    EXPECT_FALSE(ec);
    merged(acquire, of({no(), silent(), silent()}));
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Votes, are_a_refusal_that_passes_unless_the_lasting_ones_rule_out_a_majority) {
    const std::pair loading{state::refused, reply::error("LOADING")};
    EXPECT_EQ(merged(acquire, of({refused(), loading, yes()})), reply::error("LOADING (the table)"));
    EXPECT_EQ(merged(acquire, of({loading, refused(), refused()})), reply::error("NOPERM (the table)"));
}

// A waiter outlasts a failed snapshot, and then that master is enough.
TEST_F(Votes, name_a_master_that_cannot_save_in_any_order_if_the_majority_depends_on_it) {
    const std::pair cannot_save{state::refused, reply::error("MISCONF")};
    const std::pair loading{state::refused, reply::error("LOADING")};
    EXPECT_EQ(merged(acquire, of({refused(), cannot_save, yes()})), reply::error("MISCONF (the table)"));
    EXPECT_EQ(merged(acquire, of({cannot_save, refused(), yes()})), reply::error("MISCONF (the table)"));
    EXPECT_EQ(merged(acquire, of({loading, refused(), cannot_save})), reply::error("MISCONF (the table)"));
    EXPECT_EQ(merged(acquire, of({cannot_save, refused(), refused()})), reply::error("NOPERM (the table)"));
    EXPECT_EQ(merged(acquire, of({cannot_save, loading, yes()})), reply::error("LOADING (the table)"));
}

TEST_F(Votes, are_a_refusal_only_if_it_rules_out_a_majority) {
    EXPECT_FALSE(merged(acquire, of({no(), refused(), silent()})).is_error()) << "the lock may be free later";
    ec.clear();
    EXPECT_TRUE(merged(holder, of({yes(held_by("a")), refused(), refused()})).is_error());
    EXPECT_FALSE(ec);
    merged(acquire, of({yes(), refused(), silent()}));
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Votes, on_an_extension_are_a_refusal_only_if_no_master_has_carried_it_out) {
    protocol::command extension;
    protocol::redlock{}.extend(extension, "k", "token", 1s);
    EXPECT_TRUE(merged(extension, of({refused(), refused(), refused()})).is_error());
    EXPECT_EQ(merged(extension, of({no(), refused(), silent()})), reply::error("NOPERM (the table)"));
    merged(extension, of({yes(reply::integer(1)), refused(), refused()}));
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Votes, on_a_release_need_most_answers_if_a_silent_master_may_hold_the_lock) {
    auto three = of({yes(reply::integer(1)), no(reply::integer(0)), silent()});
    three.all[2].may_hold = true;
    EXPECT_EQ(merged(release, three), reply::integer(1));
    three.all[1].become(state::no_answer);
    merged(release, three);
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Votes, on_a_release_need_one_answer_if_no_silent_master_may_hold_the_lock) {
    EXPECT_EQ(merged(release, of({yes(reply::integer(1)), silent(), silent()})), reply::integer(1));
    EXPECT_EQ(merged(release, of({no(reply::integer(0)), silent(), silent()})), reply::integer(0));
    merged(release, of({silent(), silent(), silent()}));
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Votes, of_arrays_are_the_largest_number_at_each_place) {
    const auto one = reply::integer(1), two = reply::integer(2);
    EXPECT_EQ(merged(acquire, of({yes(reply::array({one, two})), yes(reply::array({two, one, two}))})),
              reply::array({two, two}));
}

TEST_F(Votes, of_different_kinds_are_the_first_one) {
    const auto text = reply::string("a"), number = reply::integer(5);
    for (const auto& [first, second] : {std::pair{text, number},
                                        {text, reply::array({number})},
                                        {reply::array({text, reply::integer(-1)}), reply::array({number, text})}}) {
        EXPECT_EQ(merged(acquire, of({yes(first), yes(second)})), first);
        EXPECT_EQ(merged(acquire, of({yes(second), yes(first)})), second);
    }
}

TEST_F(Votes, against_are_the_first_one_unless_a_later_one_is_a_worse_loss) {
    for (const auto& [first, second] : {std::pair{-1, 0}, {-7, -8}}) {
        EXPECT_EQ(merged(acquire, of({no(reply::integer(first)), no(reply::integer(second))})), reply::integer(first));
    }
    EXPECT_EQ(merged(release, of({no(reply::integer(0)), no()})), reply::integer(0));
}

TEST_F(Votes, another_waiter_comes_first_only_if_no_master_names_an_owner) {
    EXPECT_EQ(merged(acquire, of({no(), no(), asked()})), reply::nil());
    EXPECT_EQ(merged(acquire, of({no(), no(reply::integer(-7)), no()})), reply::integer(-7));
}

} // namespace
} // namespace distlock::detail
