// SPDX-License-Identifier: MIT
//
// What happens to the process that holds a lock.
#include "support/child_process.hpp"
#include "support/fault_proxy.hpp"
#include "support/in_a_fork.hpp"
#include "support/lock_test.hpp"

#include <unistd.h>

#include <optional>

namespace distlock::test {
namespace {

using TheWorkTakesLong = lock_test;

TEST_F(TheWorkTakesLong, ARenewedLeaseKeepsOthersOut) {
    redis_lock lock{mine, "k", {.ttl = 2s, .watchdog = mine.watchdog()}};
    const std::lock_guard guard{lock};
    EXPECT_FALSE(gets(theirs, "k", 5s));
    EXPECT_TRUE(lock.owns_lock());
}

TEST_F(TheWorkTakesLong, SlowAGuardWithDefaultOptionsOutlastsThirtySeconds) {
    redis_lock lock{mine, "k"};
    const std::lock_guard guard{lock};
    EXPECT_FALSE(gets(theirs, "k", 33s));
    EXPECT_TRUE(lock.owns_lock());
}

class TheOwner : public lock_test {
protected:
    /// Holds a renewed lease. Then it answers the next message with what it believes, and releases the lock.
    child_process owner{[this](message_channel& parent) {
        redis_lock lock{mine, "k", {.ttl = 2s, .watchdog = mine.watchdog()}};
        lock.lock();
        parent.send("locked");
        parent.receive(6 * patience);
        parent.send(lock.owns_lock() ? "owns" : "lost");
        lock.release();
        return 0;
    }};
};

TEST_F(TheOwner, IsKilledAndTheNextWaiterFollowsWhenTheLeaseEnds) {
    ASSERT_EQ(owner.channel().receive(), "locked");
    auto next = rival("k");
    ASSERT_TRUE(line_has(1));
    owner.kill9();
    const stopwatch time;
    const std::chrono::milliseconds left{redis.pttl("k")};
    EXPECT_TRUE(next.get());
    EXPECT_GE(time.elapsed(), left - 10ms);
    EXPECT_LT(time.elapsed(), left + slack);
}

TEST_F(TheOwner, IsPausedAndKnowsOfTheLossBeforeAnythingElse) {
    ASSERT_EQ(owner.channel().receive(), "locked");
    owner.suspend();
    redis_lock next{theirs, "k"};
    ASSERT_TRUE(next.try_lock_for(patience));
    owner.channel().send("?");
    owner.resume();
    EXPECT_EQ(owner.channel().receive(), "lost");
    EXPECT_EQ(owner.wait(), 0);
    EXPECT_EQ(redis.get("k"), next.token());
}

using TheProgramEnds = lock_test;

TEST_F(TheProgramEnds, RightAfterUnlockAndTheKeyIsGone) {
    for (int round = 0; round < 10; ++round) {
        ASSERT_EQ(in_a_fork([&]() -> int {
                      redis_lock lock{mine, "k"};
                      lock.lock();
                      lock.unlock();
                      ::_exit(0);
                  }),
                  0);
        ASSERT_TRUE(becomes_free("k"));
    }
}

TEST_F(TheProgramEnds, AfterAFlushWhileOtherThreadsKeepTheConnectionBusy) {
    EXPECT_EQ(in_a_fork([&]() -> int {
                  std::atomic<int> turns = 0;
                  const std::jthread others{[&] {
                      on_threads(4, [&](int who) {
                          while (gets(mine, "other:" + std::to_string(who))) {
                              ++turns;
                          }
                      });
                  }};
                  eventually([&] { return turns > 100; });
                  redis_lock lock{mine, "k"};
                  lock.lock();
                  lock.unlock();
                  ::_exit(mine.flush(patience) ? 0 : 1);
              }),
              0);
    EXPECT_FALSE(redis.exists("k"));
}

TEST_F(TheProgramEnds, WhileTheServerIsAwayAndFlushTellsWhetherTheReleaseIsThrough) {
    fault_proxy proxy{server};
    pool conn{proxy.url_unix()};
    redis_lock lock{conn, "k"};
    lock.lock();
    proxy.set_mode(fault_proxy::mode::refuse);
    proxy.cut_all();
    lock.unlock();
    EXPECT_FALSE(conn.flush(100ms));
    proxy.set_mode(fault_proxy::mode::pass);
    EXPECT_TRUE(conn.flush(patience));
    EXPECT_FALSE(redis.exists("k"));
}

TEST_F(TheProgramEnds, AndTheConnectionsDestructorRepeatsALostRelease) {
    fault_proxy proxy{server};
    {
        pool conn{proxy.url_unix()};
        redis_lock lock{conn, "k"};
        lock.lock();
        proxy.on(at_command::with(lock.token()), fault::lose_request());
    }
    EXPECT_TRUE(becomes_free("k"));
}

TEST_F(TheProgramEnds, WithoutWaitingLongForAServerThatHangs) {
    std::optional<stopwatch> time;
    {
        pool conn{server.url_unix()};
        redis_lock lock{conn, "k"};
        lock.lock();
        server.suspend();
        time.emplace();
    }
    EXPECT_LT(time->elapsed(), 1s + slack);
}

using TheProcessForks = lock_test;

TEST_F(TheProcessForks, AndTheChildOwnsAndReleasesNothing) {
    std::optional<redis_lock<pool<>>> lock{std::in_place, mine, "k"};
    lock->lock();
    EXPECT_EQ(in_a_fork([&] {
                  const bool owns = lock->owns_lock() || lock->extend() || !lock->detach().empty();
                  lock->unlock();
                  lock.reset();
                  return !owns && mine.flush(patience) ? 0 : 1;
              }),
              0);
    EXPECT_TRUE(lock->extend());
    EXPECT_EQ(lock->release(), release_outcome::released);
}

TEST_F(TheProcessForks, AndTheChildWaitsForItsParentWithTheSameObjects) {
    redis_lock lock{mine, "k"};
    lock.lock();
    eventually(others_sleep, 1s);
    child_process child{[&](message_channel&) {
        return !lock.try_lock() && lock.try_lock_for(patience) && lock.release() == release_outcome::released ? 0 : 1;
    }};
    ASSERT_TRUE(line_has(1));
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_EQ(child.wait(), 0);
    EXPECT_TRUE(lock.try_lock());
}

TEST_F(TheProcessForks, AndBothRenewTheirOwnLeases) {
    const auto is_renewed = [](const auto& lock) {
        return eventually([&, granted = lock.valid_until()] { return lock.valid_until() > granted; });
    };
    redis_lock parents{mine, "parent"};
    parents.lock();
    EXPECT_EQ(in_a_fork([&] {
                  redis_lock childs{mine, "child"};
                  const std::lock_guard guard{childs};
                  return is_renewed(childs) ? 0 : 1;
              }),
              0);
    EXPECT_TRUE(is_renewed(parents));
}

TEST_F(TheProcessForks, WhileAnotherThreadWaitsInLine) {
    redis_lock holder{theirs, "k"};
    holder.lock();
    auto waiter = in_background([&] { return gets(mine, "k"); });
    ASSERT_TRUE(line_has(1));
    EXPECT_EQ(in_a_fork([&] { return gets(mine, "another") ? 0 : 1; }), 0);
    holder.unlock();
    EXPECT_TRUE(waiter.get());
}

} // namespace
} // namespace distlock::test
