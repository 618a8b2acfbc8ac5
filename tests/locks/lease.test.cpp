// SPDX-License-Identifier: MIT
//
// Fencing, min_hold, eval_if_held, handing a lease over, and inspect.
#include "support/in_a_fork.hpp"
#include "support/lock_test.hpp"

#include <shared_mutex>

namespace distlock::test {
namespace {

class Fencing : public lock_test {
protected:
    Fencing()
        : lock_test{{.movable_clock = true}} {}

    std::uint64_t next_number() {
        redis_lock lock{mine, "k", {.fenced = true}};
        lock.lock();
        lock.release();
        return lock.fence();
    }

    const std::string counter = "{k}:distlock.fence";
};

TEST_F(Fencing, NumbersGrowThroughALossOfAllData) {
    const auto first = next_number();
    redis.flushall();
    const auto second = next_number();
    server.restart(redis_server::data::lose);
    EXPECT_LT(first, second);
    EXPECT_LT(second, next_number());
}

TEST_F(Fencing, NumbersGrowWhenTheServersClockStepsBack) {
    const auto first = next_number();
    server.set_clock_offset(-10min);
    EXPECT_LT(first, next_number());
}

TEST_F(Fencing, NumbersGoOnFromThoseOfVersionOne) {
    redis.set(counter, "9000000000000001", 1h);
    EXPECT_EQ(next_number(), 9'000'000'000'000'002U);
}

TEST_F(Fencing, TheCounterOutlivesTheLeaseButNotForEver) {
    redis_lock lock{mine, "k", {.ttl = 60s, .fenced = true}};
    lock.lock();
    EXPECT_GT(redis.pttl(counter), 3'600'000);
    EXPECT_LE(redis.pttl(counter), 3'660'000);
}

TEST_F(Fencing, TheNumberStaysThroughExtensions) {
    redis_lock lock{mine, "k", {.fenced = true}};
    EXPECT_EQ(lock.fence(), 0U);
    lock.lock();
    const auto number = lock.fence();
    ASSERT_TRUE(lock.extend());
    EXPECT_EQ(lock.fence(), number);
    EXPECT_FALSE(gets(theirs, "k", 0s)) << "a lock without fencing is excluded too";
}

TEST_F(Fencing, ABrokenCounterIsAnErrorAndLeavesNoLockBehind) {
    for (const auto* const value : {"not a number", "1e300"}) {
        redis.set(counter, value);
        EXPECT_TRUE(fails_with(errc::refused, [&] { return next_number(); })) << value;
        EXPECT_TRUE(becomes_free("k"));
    }
}

TEST_F(Fencing, WithoutTheOptionThereIsNoNumber) {
    redis_lock lock{mine, "k"};
    lock.lock();
    EXPECT_TRUE(fails_with(errc::invalid_argument, "fenced", [&] { return lock.fence(); }));
}

using MinHold = lock_test;

TEST_F(MinHold, LeavesTheKeyForTheRestOfTheTimeAndNobodyOwnsIt) {
    redis_lock lock{mine, "k", {.ttl = 60s, .min_hold = 20s}};
    lock.lock();
    const std::string token{lock.token()};
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_EQ(redis.get("k"), "released");
    EXPECT_GT(redis.pttl("k"), 10'000);
    EXPECT_LE(redis.pttl("k"), 20'000);
    EXPECT_FALSE(lock.try_lock());
    EXPECT_FALSE((redis_lock{theirs, "k"}.adopt(token)));
}

TEST_F(MinHold, IsOverAfterALongerHold) {
    redis_lock lock{mine, "k", {.min_hold = 50ms}};
    lock.lock();
    EXPECT_FALSE(gets(theirs, "k", 100ms));
    lock.release();
    EXPECT_TRUE(gets(theirs, "k", 0s));
}

TEST_F(MinHold, MayBeLongerThanTheLease) {
    redis_lock lock{mine, "k", {.min_hold = 1h}};
    lock.lock();
    lock.release();
    EXPECT_GT(redis.pttl("k"), 3'500'000);
}

TEST_F(MinHold, DoesNotApplyToAWaiterThatGaveUp) {
    redis_lock holder{theirs, "b"};
    holder.lock();
    multi_lock both{mine, {"a", "b"}, {.min_hold = 1h}};
    EXPECT_FALSE(both.try_lock_for(50ms));
    holder.release();
    EXPECT_TRUE(becomes_free("a") && becomes_free("b"));
}

TEST_F(MinHold, DoesNotTouchAnotherOwnersKey) {
    redis_lock lock{mine, "k", {.min_hold = 20s}};
    lock.lock();
    redis.set("k", "another", 60s);
    EXPECT_EQ(lock.release(), release_outcome::taken);
    EXPECT_EQ(redis.get("k"), "another");
}

TEST_F(MinHold, OfAReaderKeepsOnlyWritersOut) {
    read_write_lock first{mine, "k", {.min_hold = 20s}};
    first.lock_shared();
    first.release();
    read_write_lock second{theirs, "k"};
    EXPECT_FALSE(second.try_lock());
    EXPECT_TRUE(second.try_lock_shared());
}

TEST_F(MinHold, OfAPermitKeepsOnlyThatPermit) {
    semaphore first{mine, "k", 2, {.min_hold = 20s}};
    semaphore second{theirs, "k", 2};
    first.lock();
    first.release();
    EXPECT_TRUE(second.try_lock());
    EXPECT_FALSE(first.try_lock());
}

class EvalIfHeld : public lock_test {
protected:
    static constexpr std::string_view add = "return redis.call('incrby', KEYS[1], ARGV[1])";
    redis_lock<pool<>> lock{mine, "k"};
};

TEST_F(EvalIfHeld, RunsTheScriptWithTheUsersKeysAndArguments) {
    lock.lock();
    EXPECT_EQ(lock.eval_if_held(add, {"balance"}, {"100"}), reply::integer(100));
    EXPECT_EQ(lock.eval_if_held("return {#KEYS, #ARGV, {'x'}}", {"a", "b"}, {"c"}),
              reply::array({reply::integer(2), reply::integer(1), reply::array({reply::string("x")})}));
    EXPECT_TRUE(lock.eval_if_held("return nil").is_nil());
    EXPECT_EQ(lock.eval_if_held("return 0 -- a comment at the end"), reply::integer(0));
}

TEST_F(EvalIfHeld, ReturnsTheScriptsErrorsAndKeepsTheLease) {
    lock.lock();
    EXPECT_TRUE(lock.eval_if_held("return redis.error_reply('NO money')").text().contains("NO money"));
    const auto mistake = lock.eval_if_held("local a\nreturn a.b");
    EXPECT_TRUE(mistake.is_error() && mistake.text().contains("user_script:2")) << mistake.text();
    EXPECT_TRUE(lock.eval_if_held("this is no Lua").is_error());
    EXPECT_TRUE(lock.extend());
}

TEST_F(EvalIfHeld, RunsNothingWithoutTheLock) {
    const auto run = [&] { return lock.eval_if_held(add, {"balance"}, {"100"}); };
    EXPECT_TRUE(fails_with(errc::not_held, run));
    lock.lock();
    redis.set("k", "another", 60s);
    EXPECT_TRUE(fails_with(errc::not_held, run));
    EXPECT_EQ(lock.lost(), loss_reason::taken);
    EXPECT_FALSE(redis.exists("balance"));
}

TEST_F(EvalIfHeld, ChecksAReadersOwnLease) {
    read_write_lock reader{mine, "k"};
    reader.lock_shared();
    EXPECT_EQ(reader.eval_if_held("return 7"), reply::integer(7));
    redis.flushall();
    read_write_lock other{theirs, "k"};
    const std::shared_lock reading{other};
    EXPECT_TRUE(fails_with(errc::not_held, [&] { return reader.eval_if_held("return 7"); }));
}

TEST_F(EvalIfHeld, ChecksAllKeysOfAMultiLock) {
    multi_lock both{mine, {"a", "b"}};
    both.lock();
    EXPECT_EQ(both.eval_if_held(add, {"balance"}, {"1"}), reply::integer(1));
    redis.set("b", "another", 60s);
    EXPECT_TRUE(fails_with(errc::not_held, [&] { return both.eval_if_held(add, {"balance"}, {"1"}); }));
    EXPECT_EQ(redis.get("balance"), "1");
}

using HandingOver = lock_test;

TEST_F(HandingOver, ToAnotherProcessKeepsTheNumberAndTheLabel) {
    redis_lock giver{mine, "k", {.fenced = true, .owner = "web-3"}};
    giver.lock();
    const auto number = giver.fence();
    const auto token = giver.detach();
    EXPECT_EQ(in_a_fork([&] {
                  redis_lock taker{theirs, "k", {.fenced = true, .owner = "worker"}};
                  const bool is_same = taker.adopt(token) && taker.fence() == number;
                  return is_same && taker.detach() == token ? 0 : 1;
              }),
              0);
    EXPECT_EQ(inspect(mine, "k")->owner, "web-3");
    EXPECT_TRUE(giver.adopt(token));
    EXPECT_EQ(giver.release(), release_outcome::released);
}

TEST_F(HandingOver, ADetachedLeaseIsNotRenewedAndAnAdoptedOneIs) {
    redis_lock giver{mine, "k", {.ttl = 1s, .watchdog = mine.watchdog()}};
    EXPECT_EQ(giver.detach(), "");
    giver.lock();
    const auto token = giver.detach();
    EXPECT_TRUE(becomes_free("k"));
    EXPECT_FALSE(giver.adopt(token));

    redis_lock first{mine, "k"};
    redis_lock taker{theirs, "k"};
    first.lock();
    ASSERT_TRUE(taker.adopt(first.detach()));
    EXPECT_TRUE(eventually([&, before = taker.valid_until()] { return taker.valid_until() > before; }));
}

TEST_F(HandingOver, NeverShortensTheLease) {
    redis_lock giver{mine, "k", {.ttl = 10min}};
    redis_lock taker{theirs, "k", {.ttl = 20s}};
    giver.lock();
    ASSERT_TRUE(taker.adopt(giver.detach()));
    EXPECT_GT(redis.pttl("k"), 500'000);
}

TEST_F(HandingOver, AcceptsATokenOfVersionOne) {
    const std::string token = "0123456789abcdef0123456789abcdef|web-3";
    redis.set("k", token, 10s);
    redis_lock taker{mine, "k"};
    ASSERT_TRUE(taker.adopt(token));
    EXPECT_GT(redis.pttl("k"), 10'000);
    EXPECT_EQ(taker.release(), release_outcome::released);
}

TEST_F(HandingOver, WorksForReaders) {
    read_write_lock giver{mine, "k"};
    read_write_lock taker{theirs, "k"};
    giver.lock_shared();
    ASSERT_TRUE(taker.adopt(giver.detach()));
    EXPECT_FALSE(giver.try_lock());
    EXPECT_TRUE(taker.extend());
    EXPECT_EQ(taker.release(), release_outcome::released);
    EXPECT_TRUE(giver.try_lock());
}

TEST_F(HandingOver, AnAdoptionThatFailsReleasesNothing) {
    multi_lock giver{mine, {"a", "b"}};
    giver.lock();
    const auto token = giver.detach();
    multi_lock taker{theirs, {"a", "c"}};
    EXPECT_FALSE(taker.adopt(token));
    EXPECT_TRUE(theirs.flush(patience));
    EXPECT_EQ(redis.get("a"), token);
    EXPECT_FALSE(redis.exists("c"));
}

TEST_F(HandingOver, ALockThatIsHeldAdoptsNothing) {
    redis_lock lock{mine, "k"};
    lock.lock();
    EXPECT_TRUE(fails_with(std::errc::resource_deadlock_would_occur, [&] { return lock.adopt(std::string(32, 'a')); }));
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(HandingOver, WhatIsNoTokenIsNotAdopted) {
    redis_lock lock{mine, "k"};
    for (const auto* const value : {"", "released", "distlock.shared"}) {
        redis.set("k", value, 20s);
        std::error_code ec;
        EXPECT_FALSE(lock.adopt(value, ec)) << value;
        EXPECT_LE(redis.pttl("k"), 20'000);
    }
}

using Inspect = lock_test;

TEST_F(Inspect, KnowsOtherClientsLocks) {
    redis.set("k", "theirs");
    const auto found = inspect(mine, "k");
    ASSERT_TRUE(found);
    EXPECT_EQ(found->token, "theirs");
    EXPECT_EQ(found->owner, "");
    EXPECT_FALSE(found->remaining) << "it never expires";
}

TEST_F(Inspect, ReturnsALabelAsItWasGiven) {
    redis_lock lock{mine, "k", {.owner = "ann@web-3|42"}};
    lock.lock();
    EXPECT_EQ(inspect(theirs, "k")->owner, "ann@web-3|42");
}

TEST_F(Inspect, NamesAReader) {
    read_write_lock lock{mine, "k", {.owner = "web-3"}};
    const std::shared_lock reading{lock};
    const auto found = inspect(theirs, "k");
    ASSERT_TRUE(found);
    EXPECT_EQ(found->owner, "web-3");
}

TEST_F(Inspect, ReportsTroubleInBothForms) {
    redis.command({"RPUSH", "k", "data"});
    EXPECT_TRUE(fails_with(errc::refused, "WRONGTYPE", [&] { return inspect(mine, "k"); }));
    server.kill9();
    std::error_code ec;
    EXPECT_FALSE(inspect(theirs, "k", ec));
    EXPECT_EQ(ec, errc::unreachable);
}

} // namespace
} // namespace distlock::test
