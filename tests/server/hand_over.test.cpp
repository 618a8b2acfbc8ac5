// SPDX-License-Identifier: MIT
//
// Leases that are handed over between lock objects and between processes, and leases with a minimum hold time.
#include <distlock/hiredis.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/semaphore.hpp>
#include <distlock/watchdog.hpp>

#include "support/child_process.hpp"
#include "support/fault_proxy.hpp"
#include "support/server_test.hpp"

#include <chrono>
#include <string>
#include <system_error>

namespace distlock {
namespace {

using namespace std::chrono_literals;
using test::at_command;
using test::child_process;
using test::eventually;
using test::fault;
using test::fault_proxy;
using test::message_channel;

class HandOverScenarios : public test::server_test {
protected:
    using lock_type = redis_lock<hiredis_connection>;

    void TearDown() override {
        expect_no_keys();
        ask({"FLUSHALL"});
    }

    hiredis_connection conn{server().url_unix()};
    hiredis_connection other_conn{server().url_unix()};
};

// ---- between handles and processes

TEST_F(HandOverScenarios, between_two_handles) {
    lock_type giver{conn, "k", {.ttl = 1min}};
    lock_type taker{other_conn, "k", {.ttl = 2min}};
    giver.lock();
    const auto token = giver.detach();
    EXPECT_EQ(text({"GET", "k"}), token);
    EXPECT_FALSE(giver.owns_lock());
    std::error_code ec;
    EXPECT_FALSE(giver.try_lock(ec)) << "it is not free";
    EXPECT_FALSE(ec);
    EXPECT_TRUE(taker.adopt(token));
    EXPECT_EQ(taker.token(), token);
    EXPECT_GT(number({"PTTL", "k"}), 60'000) << "for the taker's ttl";
    EXPECT_TRUE(taker.extend());
    EXPECT_EQ(taker.release(), release_outcome::released);
    EXPECT_EQ(number({"EXISTS", "k"}), 0);
}

TEST_F(HandOverScenarios, detach_without_an_adopter_ends_with_the_lease) {
    {
        lock_type giver{conn, "k", {.ttl = 300ms}};
        giver.lock();
        EXPECT_NE(giver.detach(), "");
    }
    EXPECT_TRUE(eventually([&] { return number({"EXISTS", "k"}) == 0; })) << "nobody released it, its ttl did";
}

TEST_F(HandOverScenarios, an_adoption_never_cuts_the_lease_short) {
    lock_type giver{conn, "k", {.ttl = 1h}};
    lock_type taker{other_conn, "k", {.ttl = 10s}};
    giver.lock();
    EXPECT_TRUE(taker.adopt(giver.detach()));
    EXPECT_LE(taker.remaining(), 10s) << "but nothing beyond its own ttl is promised";
    EXPECT_GT(number({"PTTL", "k"}), 3'500'000);
    EXPECT_EQ(taker.release(), release_outcome::released);
}

TEST_F(HandOverScenarios, a_lost_lease_is_not_adopted_again_while_the_connection_repeats_its_release) {
    lock_type giver{conn, "k", {.ttl = 1h}};
    lock_type taker{other_conn, "k", {.ttl = 500ms}};
    giver.lock();
    const auto token = giver.detach();
    ASSERT_TRUE(taker.adopt(token));
    ASSERT_TRUE(eventually([&] { return !taker.owns_lock(); }));
    ask({"ACL", "SETUSER", "default", "-del", "-pexpire"});
    std::error_code ec;
    EXPECT_FALSE(taker.adopt(token, ec));
    EXPECT_EQ(ec, errc::refused);
    ask({"ACL", "SETUSER", "default", "+pexpire"});
    EXPECT_FALSE(taker.adopt(token));
    ask({"ACL", "SETUSER", "default", "+@all"});
    lock_type later{other_conn, "k"};
    EXPECT_TRUE(later.try_lock_for(5s));
    EXPECT_EQ(later.release(ec), release_outcome::released);
}

TEST_F(HandOverScenarios, an_adopt_that_fails_does_not_keep_the_key_of_a_lost_lease) {
    semaphore giver{conn, "k", 3, {.ttl = 1h}};
    semaphore taker{other_conn, "k", 3, {.ttl = 500ms}};
    giver.lock();
    ASSERT_TRUE(taker.adopt(giver.detach()));
    ASSERT_TRUE(eventually([&] { return !taker.owns_lock(); }));
    giver.lock();
    const auto token = giver.detach();
    ask({"CONFIG", "SET", "min-replicas-to-write", "1"});
    std::error_code ec;
    EXPECT_FALSE(taker.adopt(token, ec));
    EXPECT_EQ(ec, errc::refused);
    ask({"CONFIG", "SET", "min-replicas-to-write", "0"});
    EXPECT_TRUE(giver.adopt(token));
    giver.release();
    taker.unlock();
    lock_type later{other_conn, "k"};
    EXPECT_TRUE(later.try_lock_for(5s));
    EXPECT_EQ(later.release(ec), release_outcome::released);
}

// To a child that was forked before the lock was taken, and back.
TEST_F(HandOverScenarios, to_a_child_and_back_with_its_number) {
    child_process child{[](message_channel& parent) {
        hiredis_connection own{server().url_unix()};
        lock_type lock{own, "k", {.ttl = 1min, .fenced = true}};
        if (!lock.adopt(parent.receive().value_or(""))) {
            return 1;
        }
        parent.send(std::to_string(lock.fence()));
        if (!lock.extend() || !lock.eval_if_held("return 7").is_integer(7)) {
            return 2;
        }
        parent.send(lock.detach());
        return lock.owns_lock() ? 3 : 0;
    }};
    lock_type lock{conn, "k", {.ttl = 1min, .fenced = true}};
    lock.lock();
    const auto fence = lock.fence();
    child.channel().send(lock.detach());
    EXPECT_EQ(child.channel().receive(), std::to_string(fence)) << "the same number";
    const auto back = child.channel().receive();
    ASSERT_TRUE(back);
    EXPECT_TRUE(lock.adopt(*back));
    EXPECT_EQ(child.wait(), 0);
    EXPECT_EQ(lock.fence(), fence);
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_TRUE(lock.try_lock());
    EXPECT_GT(lock.fence(), fence);
    EXPECT_EQ(lock.release(), release_outcome::released);
}

// The child has a copy of the lock object, which owns nothing until it adopts the token.
TEST_F(HandOverScenarios, to_the_same_handle_in_a_forked_child) {
    lock_type lock{conn, "k", {.ttl = 1min}};
    lock.lock();
    const auto token = lock.detach();
    child_process child{[&](message_channel&) {
        if (lock.owns_lock() || !lock.detach().empty() || !lock.adopt(token) || !lock.owns_lock()) {
            return 1;
        }
        return lock.release() == release_outcome::released ? 0 : 2;
    }};
    EXPECT_EQ(child.wait(), 0);
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_FALSE(lock.adopt(token)) << "over";
    EXPECT_TRUE(lock.try_lock()) << "and the parent's stream is intact";
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(HandOverScenarios, a_forked_child_detaches_nothing_of_its_parents) {
    lock_type lock{conn, "k", {.ttl = 1min}};
    lock.lock();
    child_process child{[&](message_channel&) { return lock.detach().empty() ? 0 : 1; }};
    EXPECT_EQ(child.wait(), 0);
    EXPECT_TRUE(lock.owns_lock());
    EXPECT_TRUE(lock.extend());
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(HandOverScenarios, of_a_lease_that_is_over_or_anothers_is_false) {
    lock_type giver{conn, "k", {.ttl = 1min}};
    lock_type taker{other_conn, "k", {.ttl = 1min, .fenced = true}};
    giver.lock();
    const auto token = giver.detach();
    ask({"DEL", "k"});
    EXPECT_FALSE(taker.adopt(token));
    ask({"SET", "k", "another", "PX", "60000"});
    EXPECT_FALSE(taker.adopt(token));
    EXPECT_EQ(text({"GET", "k"}), "another");
    EXPECT_LE(number({"PTTL", "k"}), 60'000);
    ask({"DEL", "k"});
    ask({"LPUSH", "k", "1"});
    EXPECT_FALSE(taker.adopt(token));
    ask({"DEL", "k"});
    EXPECT_EQ(taker.fence(), 0U);
}

// Each token may be adopted only once. If two locks adopt it, the release by one ends the lease of the other, which
// notices the loss.
TEST_F(HandOverScenarios, two_adopters_do_not_end_a_third_owners_hold) {
    lock_type giver{conn, "k", {.ttl = 1min}};
    lock_type one{conn, "k", {.ttl = 1min}};
    lock_type two{other_conn, "k", {.ttl = 1min}};
    giver.lock();
    const auto token = giver.detach();
    EXPECT_TRUE(one.adopt(token));
    EXPECT_TRUE(two.adopt(token));
    EXPECT_EQ(one.release(), release_outcome::released);
    EXPECT_FALSE(two.extend());
    EXPECT_EQ(two.lost(), loss_reason::expired);
    EXPECT_TRUE(giver.try_lock());
    EXPECT_EQ(two.release(), release_outcome::taken);
    EXPECT_FALSE(two.adopt(token));
    EXPECT_TRUE(giver.extend());
    EXPECT_EQ(giver.release(), release_outcome::released);
}

TEST_F(HandOverScenarios, the_number_stays_though_the_counter_was_made_to_last_anew) {
    const std::string counter = "{k}:distlock.fence";
    lock_type giver{conn, "k", {.ttl = 10s, .fenced = true}};
    lock_type taker{other_conn, "k", {.ttl = 24h, .fenced = true}};
    giver.lock();
    EXPECT_TRUE(taker.adopt(giver.detach()));
    EXPECT_EQ(taker.fence(), giver.fence());
    EXPECT_EQ(text({"GET", counter}), std::to_string(taker.fence())) << "no exponent, no fraction";
    EXPECT_GT(number({"PTTL", counter}), number({"PTTL", "k"}) + 3'500'000) << "longer than the lease";
    EXPECT_EQ(taker.release(), release_outcome::released);
}

TEST_F(HandOverScenarios, a_lost_counter_gives_the_adopter_a_greater_number) {
    lock_type giver{conn, "k", {.ttl = 1min, .fenced = true}};
    lock_type taker{other_conn, "k", {.ttl = 1min, .fenced = true}};
    giver.lock();
    ask({"DEL", "{k}:distlock.fence"});
    EXPECT_TRUE(taker.adopt(giver.detach()));
    EXPECT_GT(taker.fence(), giver.fence());
    const auto adopted = taker.fence();
    EXPECT_EQ(taker.release(), release_outcome::released);
    EXPECT_TRUE(giver.try_lock());
    EXPECT_GT(giver.fence(), adopted) << "and what comes after it a greater one still";
    EXPECT_EQ(giver.release(), release_outcome::released);
}

// ---- messages lost and late

TEST_F(HandOverScenarios, an_adoption_whose_answer_is_lost_is_got_over) {
    lock_type giver{other_conn, "k", {.ttl = 1min, .fenced = true}};
    ask({"SCRIPT", "LOAD", std::string{protocol::exclusive::adopt_script.text}});
    for (const auto& what : {fault::lose_reply(), fault::lose_request()}) {
        fault_proxy proxy{server()};
        hiredis_connection shaky{proxy.url_unix()};
        lock_type taker{shaky, "k", {.ttl = 1min, .fenced = true}};
        giver.lock();
        proxy.on(at_command::word("EVALSHA"), what);
        EXPECT_TRUE(taker.adopt(giver.detach()));
        EXPECT_EQ(taker.fence(), giver.fence());
        EXPECT_EQ(taker.release(), release_outcome::released);
    }
}

// ---- with a watchdog

TEST_F(HandOverScenarios, a_watchdog_renews_what_was_adopted_and_leaves_what_was_handed_on) {
    watchdog<hiredis_connection> dog{server().url_unix()};
    lock_type giver{conn, "k", {.ttl = 1min}};
    lock_type taker{other_conn, "k", {.ttl = 1s, .watchdog = &dog}};
    giver.lock();
    ask({"PEXPIRE", "k", "1000"}); // as if most of the lease were over
    EXPECT_TRUE(taker.adopt(giver.detach()));
    EXPECT_EQ(dog.count().registered, 1U);
    EXPECT_TRUE(eventually([&] { return dog.count().renewals >= 4; })) << "that is longer than the ttl";
    EXPECT_TRUE(taker.owns_lock());
    EXPECT_EQ(text({"GET", "k"}), taker.token());
    const auto handed = taker.detach();
    EXPECT_NE(handed, "");
    EXPECT_EQ(dog.count().registered, 0U);
    const auto renewals = dog.count().renewals;
    EXPECT_TRUE(eventually([&] { return number({"EXISTS", "k"}) == 0; })) << "nobody renews it";
    EXPECT_EQ(dog.count().renewals, renewals);
    EXPECT_FALSE(giver.adopt(handed));
}

TEST_F(HandOverScenarios, a_fenced_lease_under_a_watchdog_keeps_its_counter) {
    watchdog<hiredis_connection> dog{server().url_unix()};
    lock_type lock{conn, "k", {.ttl = 1s, .fenced = true, .watchdog = &dog}};
    lock.lock();
    ask({"PEXPIRE", "{k}:distlock.fence", "60000"});
    const auto fence = lock.fence();
    EXPECT_TRUE(eventually([&] { return dog.count().renewals >= 2; }));
    EXPECT_GT(number({"PTTL", "{k}:distlock.fence"}), 3'500'000);
    EXPECT_EQ(lock.fence(), fence);
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(HandOverScenarios, max_hold_ends_an_adopted_lease_in_spite_of_its_watchdog) {
    watchdog<hiredis_connection> dog{server().url_unix()};
    lock_type giver{conn, "k", {.ttl = 1min}};
    lock_type taker{other_conn, "k", {.ttl = 1min, .max_hold = 1min, .watchdog = &dog}};
    lock_type brief{other_conn, "k", {.ttl = 1s, .max_hold = 1500ms, .watchdog = &dog}};
    giver.lock();
    ask({"PEXPIRE", "k", "1000"});
    const auto adopted = lease_clock::now();
    EXPECT_TRUE(brief.adopt(giver.detach()));
    const auto stop = brief.stop_token();
    EXPECT_TRUE(eventually([&] { return stop.stop_requested(); })) << "by the watchdog: nobody asks the handle";
    EXPECT_GT(lease_clock::now() - adopted, 1s) << "it was renewed before";
    EXPECT_EQ(brief.lost(), loss_reason::expired);
    EXPECT_GE(dog.count().renewals, 1U);
    EXPECT_TRUE(taker.try_lock_for(20s)) << "and the server lets go of it as well";
    EXPECT_EQ(brief.release(), release_outcome::taken);
    EXPECT_EQ(taker.release(), release_outcome::released);
}

// ---- min_hold

TEST_F(HandOverScenarios, min_hold_leaves_the_key_for_the_rest_and_then_it_is_gone) {
    lock_type lock{conn, "k", {.ttl = 1min, .min_hold = 400ms}};
    lock_type other{other_conn, "k", {.ttl = 1min}};
    const auto before = lease_clock::now();
    lock.lock();
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_LE(number({"PTTL", "k"}), 400) << "and not the minute";
    ASSERT_TRUE(other.try_lock_for(20s));
    EXPECT_GE(lease_clock::now() - before, 390ms);
    EXPECT_EQ(other.release(), release_outcome::released);
}

TEST_F(HandOverScenarios, min_hold_holds_back_its_own_handle_too) {
    lock_type lock{conn, "k", {.ttl = 1min, .min_hold = 150ms}};
    const auto before = lease_clock::now();
    for (int round = 0; round < 3; ++round) {
        lock.lock();
        lock.unlock();
    }
    EXPECT_GE(lease_clock::now() - before, 290ms) << "three turns have two pauses between them";
    EXPECT_EQ(lock.last_release(), release_outcome::released);
}

TEST_F(HandOverScenarios, what_is_only_kept_for_min_hold_is_neither_lengthened_nor_adopted) {
    lock_type lock{conn, "k", {.ttl = 1min, .min_hold = 10s}};
    lock_type taker{other_conn, "k"};
    lock.lock();
    const std::string token{lock.token()};
    EXPECT_EQ(lock.release(), release_outcome::released);
    ask({"EVAL", std::string{protocol::exclusive::extend_script.text}, "1", "k", token, "60000"}); // a late renewal
    EXPECT_LE(number({"PTTL", "k"}), 10'000);
    EXPECT_FALSE(taker.adopt(token));
    ask({"DEL", "k"});
}

TEST_F(HandOverScenarios, a_late_release_does_not_lengthen_what_min_hold_keeps) {
    lock_type lock{conn, "k", {.ttl = 1min}};
    lock.lock();
    ask({"EVAL", std::string{protocol::exclusive::keep_script.text}, "1", "k", std::string{lock.token()}, "3600000"});
    EXPECT_EQ(text({"GET", "k"}), "released");
    EXPECT_LE(number({"PTTL", "k"}), 60'000);
    ask({"DEL", "k"});
}

TEST_F(HandOverScenarios, extend_does_not_cut_min_hold_short) {
    lock_type lock{conn, "k", {.ttl = 1min, .min_hold = 50s}};
    lock.lock();
    EXPECT_TRUE(lock.extend(1s));
    EXPECT_LT(lock.remaining(), 1s);
    EXPECT_GT(number({"PTTL", "k"}), 30'000) << "should this process die now";
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_GT(number({"PTTL", "k"}), 30'000);
    ask({"DEL", "k"});
}

TEST_F(HandOverScenarios, after_min_hold_a_release_deletes) {
    lock_type lock{conn, "k", {.ttl = 1min, .min_hold = 1ms}};
    lock.lock();
    const auto granted = lease_clock::now();
    ASSERT_TRUE(eventually([&] { return lease_clock::now() > granted + 2ms; }));
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_EQ(number({"EXISTS", "k"}), 0);
}

TEST_F(HandOverScenarios, min_hold_of_a_lease_that_is_lost_touches_nobody_elses) {
    lock_type lock{conn, "k", {.ttl = 1min, .min_hold = 1min}};
    lock.lock();
    ask({"SET", "k", "another", "PX", "3600000"});
    EXPECT_EQ(lock.release(), release_outcome::taken);
    EXPECT_GT(number({"PTTL", "k"}), 3'500'000);
    ask({"DEL", "k"});
    EXPECT_TRUE(lock.try_lock());
    ask({"DEL", "k"});
    EXPECT_EQ(lock.release(), release_outcome::expired);
    EXPECT_EQ(number({"EXISTS", "k"}), 0) << "nor does it bring a key back";
}

TEST_F(HandOverScenarios, min_hold_ends_a_lease_that_was_handed_over_with_its_new_owners) {
    lock_type giver{conn, "k", {.ttl = 1min, .min_hold = 30s}};
    lock_type taker{other_conn, "k", {.ttl = 1min}};
    giver.lock();
    EXPECT_TRUE(taker.adopt(giver.detach()));
    EXPECT_EQ(taker.release(), release_outcome::released);
    EXPECT_EQ(number({"EXISTS", "k"}), 0) << "min_hold is an option of the handle that releases";
}

} // namespace
} // namespace distlock
