// SPDX-License-Identifier: MIT
//
// The server stalls, restarts or forgets.
#include "support/lock_test.hpp"

#include <functional>

namespace distlock::test {
namespace {

class TheServerStalls : public lock_test {
protected:
    /// Stops the server now, and lets it go on after this time.
    std::jthread stall(std::chrono::milliseconds time) {
        server.suspend();
        return std::jthread{[this, time] {
            std::this_thread::sleep_for(time);
            server.resume();
        }};
    }

    void expect_nothing_to_be_lost_in(const std::function<std::jthread()>& outage) {
        redis_lock held{mine, "held"};
        const std::lock_guard guard{held};
        auto waiter = rival("held", 6s);
        ASSERT_TRUE(line_has(1));
        const auto is_over = outage();

        redis_lock timed{mine, "timed"};
        const stopwatch time;
        std::error_code ec;
        EXPECT_FALSE(timed.try_lock_for(100ms, ec));
        EXPECT_TRUE(ec) << "nobody has said that the lock is busy";
        EXPECT_LT(time.elapsed(), 600ms + slack);

        redis_lock once{mine, "once"};
        EXPECT_TRUE(once.try_lock());
        EXPECT_FALSE(waiter.get());
        EXPECT_TRUE(held.extend());
        EXPECT_TRUE(becomes_free("timed")) << "the late grant is given back";
    }
};

TEST_F(TheServerStalls, ForThreeSeconds) {
    expect_nothing_to_be_lost_in([&] { return stall(3s); });
}

TEST_F(TheServerStalls, OrPausesWritesForThreeSeconds) {
    expect_nothing_to_be_lost_in([&] {
        redis.command({"CLIENT", "PAUSE", "3000", "WRITE"});
        return std::jthread{};
    });
}

TEST_F(TheServerStalls, JustAsThreeMachinesTryToRunACronJob) {
    std::atomic<int> runs = 0;
    const auto is_over = stall(2500ms);
    on_threads(3, [&](int) {
        pool conn{server.url_unix()};
        redis_lock job{conn, "job", {.ttl = 50s, .min_hold = 50s}};
        runs += job.try_lock() ? 1 : 0;
    });
    EXPECT_EQ(runs, 1);
}

class TheServerRestartsWithItsData : public lock_test {
protected:
    /// Shuts the server down, does something meanwhile, and returns when the server has loaded its data.
    static void restart(redis_server& which, const std::function<void()>& meanwhile) {
        which.connect_admin().command({"SAVE"});
        which.stop();
        meanwhile();
        which.start();
    }

    /// A server that takes this time to load its data, and answers LOADING meanwhile.
    static redis_server_options loading_for(std::chrono::microseconds time) {
        return {.args = {"--key-load-delay", std::to_string(time.count() / ballast), "--rdbcompression", "no",
                         "--loading-process-events-interval-bytes", "1024"}};
    }
    static void fill(const redis_server& which) {
        auto client = which.connect_admin();
        for (int i = 0; i < ballast; ++i) {
            client.set("ballast:" + std::to_string(i), std::string(2000, 'x'));
        }
    }

    static void expect_all_to_outlast(std::chrono::milliseconds loading, const lock_options& of_the_standby) {
        redis_server slow{loading_for(loading)};
        fill(slow);
        pool conn{slow.url_unix()};
        pool other{slow.url_unix()};
        redis_lock kept{conn, "kept"};
        redis_lock given_back{conn, "given back"};
        kept.lock();
        given_back.lock();
        auto standby = in_background([&] {
            redis_lock lock{other, "given back", of_the_standby};
            return while_held(lock, {}, [](const std::stop_token&) {});
        });
        auto client = slow.connect_admin();
        ASSERT_TRUE(eventually([&] { return waiting(client) == 1; }));
        restart(slow, [&] { given_back.unlock(); });
        EXPECT_TRUE(is_done(standby, 5s + slack));
        EXPECT_TRUE(standby.get());
        EXPECT_TRUE(kept.extend());
    }

private:
    static constexpr int ballast = 200;
};

TEST_F(TheServerRestartsWithItsData, AndAnUnlockMeanwhileGetsThroughWithoutAnotherCall) {
    redis_lock lock{mine, "k"};
    lock.lock();
    restart(server, [&] { lock.unlock(); });
    redis = server.connect_admin();
    EXPECT_TRUE(becomes_free("k"));
}

TEST_F(TheServerRestartsWithItsData, AndLockWaitsForIt) {
    redis_lock lock{mine, "k"};
    std::future<void> locking;
    restart(server, [&] {
        locking = in_background([&] { const std::lock_guard guard{lock}; });
        EXPECT_FALSE(is_done(locking, 300ms));
    });
    EXPECT_NO_THROW(locking.get());
}

TEST_F(TheServerRestartsWithItsData, AndAScriptWaitsForItAndRunsOnce) {
    redis_lock lock{mine, "k"};
    const std::lock_guard guard{lock};
    std::future<reply> running;
    restart(server, [&] {
        EXPECT_TRUE(fails_with(errc::unreachable, [&] { return redis_lock{mine, "other"}.try_lock(); }));
        running = in_background([&] { return lock.eval_if_held("return redis.call('incr', KEYS[1])", {"balance"}); });
        EXPECT_FALSE(is_done(running, 300ms));
    });
    EXPECT_EQ(running.get(), reply::integer(1));
}

TEST_F(TheServerRestartsWithItsData, AndLoadsForLongerThanAStandbysGiveUpAfter) {
    if (is_redis_6()) {
        GTEST_SKIP() << "it cannot be made to answer while it loads so little";
    }
    expect_all_to_outlast(3s, {.give_up_after = 1s});
}

TEST_F(TheServerRestartsWithItsData, SlowAndLoadsForFifteenSeconds) {
    if (is_redis_6()) {
        GTEST_SKIP() << "it cannot be made to answer while it loads so little";
    }
    expect_all_to_outlast(15s, {});
}

TEST_F(TheServerRestartsWithItsData, AndLockGivesUpIfItLoadsForTooLong) {
    if (is_redis_6()) {
        GTEST_SKIP() << "it cannot be made to answer while it loads so little";
    }
    redis_server slow{loading_for(4s)};
    fill(slow);
    pool conn{slow.url_unix()};
    redis_lock lock{conn, "k", {.give_up_after = 2s}};
    std::future<::testing::AssertionResult> failing;
    restart(slow, [&] {
        failing = in_background([&] { return fails_with(errc::refused, "LOADING", [&] { lock.lock(); }); });
    });
    EXPECT_TRUE(failing.get());
}

class TheServerRestartsEmpty : public lock_test {
protected:
    void expect_the_owner_to_stay_alone(const lock_options& options) {
        redis_lock owner{mine, "k", options};
        owner.lock();
        const auto lost = owner.stop_token();
        auto waiter = rival("k");
        ASSERT_TRUE(line_has(1));
        server.restart(redis_server::data::lose);
        EXPECT_TRUE(eventually([&] { return lost.stop_requested(); }, 1s + slack));
        EXPECT_FALSE(owner.owns_lock());
        EXPECT_FALSE(is_done(waiter, 4s)) << "an owner under a plain guard does not ask, and is still inside";
        EXPECT_FALSE(owner.owns_lock()) << "a loss is final";
        owner.unlock();
        EXPECT_TRUE(waiter.get());
    }
};

TEST_F(TheServerRestartsEmpty, AndTheOwnerIsToldAndStaysAlone) { expect_the_owner_to_stay_alone({}); }

TEST_F(TheServerRestartsEmpty, AndSoDoesTheOwnerOfAFixedLease) { expect_the_owner_to_stay_alone({.ttl = 60s}); }

TEST_F(TheServerRestartsEmpty, AndATryRightAfterwardsDoesNotJoinTheOwner) {
    redis_lock owner{mine, "k"};
    redis_lock other{theirs, "k"};
    owner.lock();
    ASSERT_FALSE(other.try_lock());
    server.restart(redis_server::data::lose);
    EXPECT_FALSE(other.try_lock());
}

TEST_F(TheServerRestartsEmpty, AndAFixedLeaseStillEndsOnTime) {
    redis_lock owner{mine, "k", {.ttl = 3s}};
    owner.lock();
    server.restart(redis_server::data::lose);
    ASSERT_TRUE(eventually([&] { return !owner.owns_lock(); }));
    EXPECT_TRUE(gets(theirs, "k", 3s + slack));
}

TEST_F(TheServerRestartsEmpty, AndReadersKeepAWriterOut) {
    read_write_lock reader{mine, "k"};
    reader.lock_shared();
    auto writer = rival("k");
    ASSERT_TRUE(line_has(1));
    server.restart(redis_server::data::lose);
    EXPECT_FALSE(is_done(writer, 4s));
    reader.unlock_shared();
    EXPECT_TRUE(writer.get());
}

using TheKeyIsDeleted = lock_test;

TEST_F(TheKeyIsDeleted, AndTheOwnerIsToldAndAWaiterFollows) {
    for (const auto& command : {std::vector<std::string>{"DEL", "k"}, std::vector<std::string>{"FLUSHALL"}}) {
        redis_lock owner{mine, "k"};
        owner.lock();
        const auto lost = owner.stop_token();
        auto waiter = rival("k");
        ASSERT_TRUE(line_has(1));
        redis.command(command);
        EXPECT_TRUE(eventually([&] { return lost.stop_requested(); }, 1s + slack));
        EXPECT_FALSE(owner.owns_lock());
        owner.unlock();
        EXPECT_TRUE(waiter.get());
    }
}

TEST_F(TheKeyIsDeleted, AndTheOwnerOfAFixedLeaseIsToldToo) {
    redis_lock owner{mine, "k", {.ttl = 60s}};
    owner.lock();
    const auto lost = owner.stop_token();
    redis.del("k");
    EXPECT_TRUE(eventually([&] { return lost.stop_requested(); }, 1s + slack));
    EXPECT_EQ(owner.lost(), loss_reason::expired);
}

TEST_F(TheKeyIsDeleted, AndWhileHeldSaysSoHoweverShortTheWorkIs) {
    redis_lock leader{mine, "k"};
    EXPECT_FALSE(while_held(leader, {}, [&](const std::stop_token&) {
        redis.flushall();
        redis.set("k", "a rival", 60s);
    }));
}

} // namespace
} // namespace distlock::test
