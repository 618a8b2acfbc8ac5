// SPDX-License-Identifier: MIT
//
// Who gets a redlock's vote of one master, if several clients wait for it.
#include "simulation/redis/server.hpp"

#include "distlock/protocol/command.hpp"
#include "distlock/protocol/redlock.hpp"
#include "distlock/protocol/verdict.hpp"
#include "distlock/reply.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <string_view>
#include <vector>

namespace distlock::simulation {
namespace {

using namespace std::chrono_literals;

class Votes : public testing::Test {
protected:
    static constexpr std::int64_t does_not_wait = -1;

    reply answer_to(std::string_view token, std::string_view name, std::int64_t rank, std::int64_t obstacle = 0) {
        protocol::command asked;
        lock.acquire_in_turn(asked, "k", token, 10s, {name, rank, 300ms, obstacle});
        asked.send_whole_text();
        return redis.execute(client, asked.argv()).value();
    }
    bool ask(std::string_view token, std::string_view name, std::int64_t rank) {
        return answer_to(token, name, rank) == reply::status("OK");
    }
    /// `name` is empty for a client that does not wait any more.
    reply give_back(std::string_view token, std::string_view name, std::int64_t rank = 0) {
        protocol::redlock its{"k", {}};
        const protocol::redlock::staying_next for_us{its, {name, rank, 300ms}};
        protocol::command asked;
        its.release(asked, "k", token);
        asked.send_whole_text();
        return redis.execute(client, asked.argv()).value();
    }

    server redis;
    session client{redis};
    protocol::redlock lock{"k", {}};
};

TEST_F(Votes, who_gives_it_back_to_ask_again_is_next) {
    EXPECT_TRUE(ask("a1", "a", 2));
    EXPECT_EQ(give_back("a1", "a", 2), reply::integer(1));
    EXPECT_FALSE(ask("b1", "b", 1));
    EXPECT_FALSE(ask("c1", "c", does_not_wait));
    EXPECT_TRUE(ask("a2", "a", 2));
}

TEST_F(Votes, only_somebody_with_a_higher_rank_comes_before) {
    EXPECT_TRUE(ask("a1", "a", 2));
    give_back("a1", "a", 2);
    EXPECT_TRUE(ask("b1", "b", 3));
    EXPECT_FALSE(ask("a2", "a", 2));
    give_back("b1", "");
    EXPECT_TRUE(ask("a3", "a", 2));
}

TEST_F(Votes, who_finds_it_taken_hears_whether_it_is_by_the_same_owner) {
    EXPECT_TRUE(ask("a1", "a", does_not_wait));
    const auto by_a = answer_to("b1", "b", does_not_wait);
    EXPECT_EQ(lock.acquired(by_a), protocol::verdict::busy);
    EXPECT_LT(by_a.as_integer(), 0);
    EXPECT_EQ(answer_to("c1", "c", 1), by_a);
    EXPECT_EQ(answer_to("b2", "b", does_not_wait), by_a) << "although it is kept for another one";
    give_back("a1", "");
    EXPECT_EQ(answer_to("b3", "b", does_not_wait), reply::nil()) << "nobody has it, but it is kept for c";
}

TEST_F(Votes, a_waiter_hears_whether_it_is_next) {
    EXPECT_TRUE(ask("a1", "a", does_not_wait));
    EXPECT_FALSE(lock.is_kept_for_another(answer_to("b1", "b", 1)));
    EXPECT_TRUE(lock.is_kept_for_another(answer_to("c1", "c", 0)));
    EXPECT_FALSE(lock.is_kept_for_another(answer_to("c2", "c", 2)));
    EXPECT_TRUE(lock.is_kept_for_another(answer_to("b2", "b", 1)));
}

// Otherwise each master would keep the lock for the client beside it.
TEST_F(Votes, among_equals_all_masters_choose_the_same) {
    EXPECT_TRUE(ask("x1", "x", does_not_wait));
    EXPECT_FALSE(ask("b1", "b", 1));
    EXPECT_FALSE(ask("a1", "a", 1));
    give_back("x1", "");
    EXPECT_FALSE(ask("b2", "b", 1));
    EXPECT_TRUE(ask("a2", "a", 1));
    give_back("a2", "a", 1);
    EXPECT_FALSE(ask("b3", "b", 1));
    EXPECT_TRUE(ask("a3", "a", 1));
}

// Otherwise those who ask at the same time would get the votes of the masters beside them again.
TEST_F(Votes, who_gives_back_what_it_got_elsewhere_is_next_here_too) {
    EXPECT_EQ(give_back("a1", "a", 2), reply::integer(0));
    EXPECT_FALSE(ask("b1", "b", 1));
    EXPECT_TRUE(ask("c1", "c", 3));
    EXPECT_EQ(give_back("a1", "a", 2), reply::integer(-1));
    EXPECT_EQ(give_back("c1", ""), reply::integer(1));
    EXPECT_FALSE(ask("b2", "b", 1));
    EXPECT_TRUE(ask("a2", "a", 2));
}

TEST_F(Votes, who_leaves_gives_up_his_own_place_only) {
    give_back("a1", "a", 2);
    give_back("b1", "b", does_not_wait);
    EXPECT_FALSE(ask("c1", "c", does_not_wait));
    give_back("a1", "a", does_not_wait);
    EXPECT_TRUE(ask("c2", "c", does_not_wait));
}

TEST_F(Votes, who_leaves_gives_up_his_place_behind_readers_too) {
    redis.execute(client, std::vector<std::string_view>{"ZADD", "k", "1", "reader"});
    EXPECT_FALSE(ask("a1", "a", 2));
    EXPECT_EQ(protocol::redlock::compared(give_back("a1", "a", does_not_wait)), protocol::verdict::taken);
    redis.execute(client, std::vector<std::string_view>{"DEL", "k"});
    EXPECT_TRUE(ask("b1", "b", does_not_wait));
}

// Otherwise a waiter that needs this master would count on it, and waste its turn again and again.
TEST_F(Votes, a_master_that_cannot_vote_says_so_to_those_who_are_not_next_too) {
    give_back("a1", "a", 2);
    redis.trouble.too_few_replicas = true;
    EXPECT_TRUE(answer_to("b1", "b", 1).is_error());
    EXPECT_TRUE(answer_to("b2", "b", does_not_wait).is_error());
    redis.trouble.too_few_replicas = false;
    EXPECT_FALSE(ask("b3", "b", 1));
    EXPECT_TRUE(ask("a2", "a", 2));
}

TEST_F(Votes, a_number_that_the_counter_has_reached_is_only_confirmed_for_an_adopted_lease) {
    const protocol::redlock fenced{"k", {.fenced = true}};
    const auto confirms = [&](auto write, std::uint64_t number) {
        protocol::command asked;
        (fenced.*write)(asked, "k", "a1", 10s, number);
        asked.send_whole_text();
        return redis.execute(client, asked.argv()) == reply::integer(1);
    };
    EXPECT_TRUE(ask("a1", "a", does_not_wait));
    EXPECT_TRUE(confirms(&protocol::redlock::confirm, 7));
    EXPECT_FALSE(confirms(&protocol::redlock::confirm, 7));
    EXPECT_TRUE(confirms(&protocol::redlock::confirm_adopted, 7));
    EXPECT_TRUE(confirms(&protocol::redlock::confirm_adopted, 6));
    EXPECT_FALSE(confirms(&protocol::redlock::confirm, 7)) << "the counter has not gone back";
}

TEST_F(Votes, a_place_is_kept_for_a_moment_only) {
    EXPECT_TRUE(ask("a1", "a", 2));
    give_back("a1", "a", 2);
    redis.advance(301'000);
    EXPECT_TRUE(ask("b1", "b", 1));
}

TEST_F(Votes, the_key_of_readers_can_be_an_obstacle_too) {
    redis.execute(client, std::vector<std::string_view>{"ZADD", "k", "1", "reader"});
    const auto by_readers = answer_to("a1", "a", does_not_wait);
    ASSERT_TRUE(by_readers.is_integer());
    EXPECT_EQ(lock.acquired(by_readers), protocol::verdict::busy);
    EXPECT_EQ(answer_to("a2", "a", 9, by_readers.as_integer()), by_readers);
    redis.execute(client, std::vector<std::string_view>{"DEL", "k"});
    EXPECT_FALSE(ask("b1", "b", 1)) << "a is next";
}

TEST_F(Votes, a_waiter_with_an_obstacle_is_next_only_where_that_key_is) {
    EXPECT_TRUE(ask("a1", "a", does_not_wait));
    const auto by_a = answer_to("b1", "b", does_not_wait);
    EXPECT_EQ(answer_to("b2", "b", 9, by_a.as_integer()), by_a);
    EXPECT_EQ(answer_to("d1", "d", 8, by_a.as_integer()), by_a) << "it has to hear of its obstacle, although b is next";
    EXPECT_EQ(answer_to("e1", "e", 7), by_a) << "it may have the same obstacle, and has to find that out";
    give_back("a1", "");
    EXPECT_FALSE(ask("c1", "c", 1));
    EXPECT_EQ(answer_to("b3", "b", 9, by_a.as_integer()), reply::status("OK"));

    answer_to("d2", "d", 8, by_a.as_integer());
    give_back("b3", "");
    EXPECT_TRUE(ask("c2", "c", 1)) << "d has taken no place behind another key";
}

} // namespace
} // namespace distlock::simulation
