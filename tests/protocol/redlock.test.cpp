// SPDX-License-Identifier: MIT
#include "distlock/protocol/redlock.hpp"

#include "protocol/words.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <string>

namespace distlock::protocol {
namespace {

using namespace std::chrono_literals;

TEST(Redlock, waiters_have_an_order_where_the_key_can_have_side_keys) {
    const redlock ordered{"k", {}}; // the command points to its words
    command in_turn;
    ordered.acquire_in_turn(in_turn, "k", "token", 2s, {"me", 5, 300ms});
    EXPECT_EQ(words(in_turn), (strings{"EVALSHA", std::string{redlock::acquire_in_turn_script.sha1}, "3", "k", "k",
                                       "k:distlock.next{k}", "token", "2000", "me", "5", "300", "0"}));
    const redlock unordered{"a}b", {}};
    command plain;
    unordered.acquire_in_turn(plain, "a}b", "token", 2s, {"me", 5, 300ms});
    EXPECT_EQ(words(plain), (strings{"EVALSHA", std::string{redlock::acquire_in_turn_script.sha1}, "2", "a}b", "a}b",
                                     "token", "2000", "me", "-1", "300", "0"}));
}

TEST(Redlock, who_gives_back_a_part_of_the_votes_stays_next) {
    redlock waiting{"k", {}};
    {
        const redlock::staying_next for_us{waiting, {"me", 5, 300ms}};
        command in_turn;
        waiting.release(in_turn, "k", "token");
        EXPECT_EQ(words(in_turn), (strings{"EVALSHA", std::string{redlock::give_back_script.sha1}, "2", "k",
                                           "k:distlock.next{k}", "token", "me", "5", "300"}));
        EXPECT_TRUE(redlock::gives_back(in_turn));
    }
    command plain;
    waiting.release(plain, "k", "token");
    EXPECT_EQ(words(plain), (strings{"EVALSHA", std::string{exclusive::release_script.sha1}, "1", "k", "token"}));
}

TEST(Redlock, its_next_number_is_above_all_that_a_quorum_knows) {
    EXPECT_EQ((redlock{"k", {.fenced = true}}.fence(reply::integer(41))), 42U);
    EXPECT_EQ((redlock{"k", {}}.fence(reply::status("OK"))), 0U);
}

TEST(Redlock, cannot_wait_for_replicas) {
    EXPECT_EQ(redlock::complaint_about("k", {}), "");
    EXPECT_EQ(redlock::complaint_about("k", {.replicas = 1}), "replicas cannot be combined with a quorum of masters");
    EXPECT_NE(redlock::complaint_about("a}b", {.fenced = true}), "");
}

TEST(Redlock, with_fencing_it_reads_the_counter_and_writes_the_number_back) {
    const redlock fenced{"k", {.fenced = true}};
    const auto counter = detail::side_key("k", "fence");
    command question, confirmation;
    fenced.acquire_in_turn(question, "k", "token", 2s, {"me"});
    EXPECT_EQ(words(question), (strings{"EVALSHA", std::string{redlock::acquire_in_turn_script.sha1}, "3", "k", counter,
                                        "k:distlock.next{k}", "token", "2000", "me", "-1", "1", "1"}));
    EXPECT_TRUE(redlock::grants(question));
    fenced.confirm(confirmation, "k", "token", 2s, 42);
    EXPECT_EQ(words(confirmation), (strings{"EVALSHA", std::string{redlock::confirm_script.sha1}, "2", "k", counter,
                                            "token", "2000", "42"}));
    EXPECT_FALSE(redlock::grants(confirmation));
}

TEST(Redlock, without_fencing_a_confirmation_names_only_the_lock) {
    command made;
    redlock{}.confirm(made, "k", "token", 2s, 0);
    EXPECT_EQ(words(made),
              (strings{"EVALSHA", std::string{redlock::confirm_script.sha1}, "2", "k", "k", "token", "2000", "0"}));
}

TEST(Redlock, a_waiter_still_keeps_the_key_for_the_rest_of_its_minimum_hold) {
    redlock waiting{"k", {}};
    const redlock::staying_next for_us{waiting, {"me", 5, 300ms}};
    command made;
    waiting.release(made, "k", "token", 1ms);
    EXPECT_TRUE(made.is(exclusive::keep_script));
    EXPECT_TRUE(redlock::gives_back(made));
}

TEST(Redlock, a_negative_number_means_busy) {
    const redlock fenced{"k", {.fenced = true}};
    EXPECT_EQ(fenced.acquired(reply::integer(-1)), verdict::busy);
    EXPECT_EQ(fenced.acquired(reply::integer(0)), verdict::garbage);
    EXPECT_EQ(fenced.acquired(reply::integer(1)), verdict::yes);
}

TEST(Redlock, knows_an_extension_with_and_without_fencing) {
    for (const bool fenced : {false, true}) {
        const redlock lock{"k", {.fenced = fenced}};
        command made;
        lock.extend(made, "k", "token", 2s);
        EXPECT_TRUE(redlock::extends(made));
        command shortening;
        lock.shorten(shortening, "k", "token", 2s);
        EXPECT_TRUE(redlock::extends(shortening));
    }
}

} // namespace
} // namespace distlock::protocol
