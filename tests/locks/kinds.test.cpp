// SPDX-License-Identifier: MIT
//
// What is particular to read_write_lock, semaphore, multi_lock and redlock.
#include "support/lock_test.hpp"

#include <shared_mutex>

namespace distlock::test {
namespace {

using ReadWriteLock = lock_test;

TEST_F(ReadWriteLock, HasManyReadersOrOneWriter) {
    read_write_lock first{mine, "k"};
    read_write_lock second{theirs, "k"};
    read_write_lock writer{theirs, "k"};
    first.lock_shared();
    ASSERT_TRUE(second.try_lock_shared());
    EXPECT_FALSE(writer.try_lock());
    EXPECT_EQ(first.release(), release_outcome::released);
    EXPECT_FALSE(writer.try_lock());
    second.unlock_shared();
    ASSERT_TRUE(writer.try_lock_for(patience));
    EXPECT_FALSE(first.try_lock_shared());
    EXPECT_FALSE(first.try_lock_shared_for(20ms));
    EXPECT_FALSE(first.try_lock_shared_until(std::chrono::steady_clock::now() + 20ms));
}

TEST_F(ReadWriteLock, AWaitingWriterKeepsNewReadersOutAndTheyThenEnterTogether) {
    read_write_lock reader{mine, "k"};
    reader.lock_shared();
    sequence served;
    auto writer = in_background([&] {
        read_write_lock lock{theirs, "k"};
        const std::lock_guard guard{lock};
        served.add(0);
    });
    EXPECT_TRUE(line_has(1));
    EXPECT_FALSE((read_write_lock{theirs, "k"}.try_lock_shared()));
    auto readers = in_background([&] {
        on_threads(3, [&](int) {
            read_write_lock lock{theirs, "k"};
            const std::shared_lock guard{lock};
            served.add(1);
            EXPECT_TRUE(eventually([&] { return served.get().size() == 4; }));
        });
    });
    EXPECT_TRUE(line_has(4));
    reader.unlock_shared();
    writer.get();
    readers.get();
    EXPECT_EQ(served.get(), (std::vector{0, 1, 1, 1}));
}

TEST_F(ReadWriteLock, AWriterThatGivesUpLetsTheReadersBehindItIn) {
    read_write_lock reader{mine, "k"};
    const std::shared_lock reading{reader};
    std::jthread writer{[&](const std::stop_token& stop) {
        std::error_code ec;
        read_write_lock{theirs, "k"}.lock(stop, ec);
    }};
    ASSERT_TRUE(line_has(1));
    auto next = in_background([&] { return read_write_lock{theirs, "k"}.try_lock_shared_for(patience); });
    EXPECT_TRUE(line_has(2));
    writer.request_stop();
    EXPECT_TRUE(next.get());
}

TEST_F(ReadWriteLock, EachReaderHasItsOwnLease) {
    read_write_lock lasting{mine, "k", {.ttl = 60s}};
    read_write_lock brief{theirs, "k", {.ttl = 500ms}};
    lasting.lock_shared();
    brief.lock_shared();
    EXPECT_FALSE(gets(theirs, "k", 700ms));
    EXPECT_FALSE(brief.extend());
    EXPECT_TRUE(lasting.extend());
    brief.lock_shared();
    lasting.release();
    EXPECT_TRUE(gets(mine, "k")) << "the key does not keep the time of a reader that has left";
}

TEST_F(ReadWriteLock, AReaderCannotLockAgain) {
    read_write_lock lock{mine, "k"};
    const std::shared_lock reading{lock};
    EXPECT_TRUE(fails_with(std::errc::resource_deadlock_would_occur, [&] { lock.lock(); }));
    EXPECT_TRUE(fails_with(std::errc::resource_deadlock_would_occur, [&] { lock.lock_shared(); }));
}

TEST_F(ReadWriteLock, KeepsWritersAloneUnderLoad) {
    std::atomic<int> readers = 0;
    std::atomic<int> writers = 0;
    on_threads(8, [&](int who) {
        read_write_lock lock{who % 2 == 0 ? mine : theirs, "k"};
        for (int round = 0; round < 30; ++round) {
            const bool writes = (who + round) % 4 == 0;
            writes ? lock.lock() : lock.lock_shared();
            ++(writes ? writers : readers);
            std::this_thread::sleep_for(200us);
            EXPECT_TRUE(writes ? writers == 1 && readers == 0 : writers == 0);
            --(writes ? writers : readers);
            writes ? lock.unlock() : lock.unlock_shared();
        }
    });
    EXPECT_TRUE(eventually([&] { return redis.keys().empty(); }));
}

using Semaphore = lock_test;

TEST_F(Semaphore, GivesAPermitWhileFewerAreTakenThanTheCallersNumber) {
    semaphore first{mine, "k", 2};
    semaphore second{theirs, "k", 2};
    semaphore third{theirs, "k", 2};
    ASSERT_TRUE(first.try_lock() && second.try_lock());
    EXPECT_FALSE(third.try_lock());
    EXPECT_FALSE((semaphore{mine, "k", 1}.try_lock()));
    EXPECT_TRUE((semaphore{mine, "k", 3}.try_lock()));
    first.unlock();
    EXPECT_TRUE(third.try_lock_for(patience));
}

TEST_F(Semaphore, APermitIsFreeWhenItsLeaseEnds) {
    semaphore lasting{mine, "k", 2};
    semaphore brief{mine, "k", 2, {.ttl = 500ms}};
    semaphore next{theirs, "k", 2};
    lasting.lock();
    brief.lock();
    EXPECT_TRUE(next.try_lock_for(patience));
    EXPECT_FALSE(brief.owns_lock());
    EXPECT_TRUE(lasting.extend());
}

TEST_F(Semaphore, IsFilledButNeverExceeded) {
    section shared;
    on_threads(9, [&](int who) {
        semaphore permit{who % 2 == 0 ? mine : theirs, "k", 3};
        for (int round = 0; round < 20; ++round) {
            const std::lock_guard guard{permit};
            shared.visit([&] {
                EXPECT_TRUE(eventually([&] { return shared.most_at_once() >= 3; }));
                std::this_thread::sleep_for(500us);
            });
        }
    });
    EXPECT_EQ(shared.most_at_once(), 3);
}

using MultiLock = lock_test;

TEST_F(MultiLock, TakesAllKeysOrNone) {
    multi_lock all{mine, {"c", "a", "b", "a"}};
    EXPECT_EQ(all.key(), "a");
    redis.set("b", "another", 60s);
    EXPECT_FALSE(all.try_lock());
    EXPECT_TRUE(becomes_free("a") && becomes_free("c"));
    redis.del("b");
    ASSERT_TRUE(all.try_lock());
    for (const auto* const key : {"a", "b", "c"}) {
        EXPECT_EQ(redis.get(key), all.token());
    }
    EXPECT_EQ(all.release(), release_outcome::released);
    EXPECT_TRUE(redis.keys().empty());
}

TEST_F(MultiLock, GivesEachKeyAWholeLeaseAfterAWait) {
    redis.set("b", "another", 300ms);
    multi_lock all{mine, {"a", "b", "c"}, {.ttl = 60s}};
    all.lock();
    for (const auto* const key : {"a", "b", "c"}) {
        EXPECT_GT(redis.pttl(key), 50'000) << key;
    }
    EXPECT_GT(all.remaining(), 50s);
}

TEST_F(MultiLock, KeepsEarlierKeysOnlyBrieflyWhileItWaits) {
    redis.set("b", "another", 60s);
    auto waiter = in_background([&] { return multi_lock{mine, {"a", "b"}, {.ttl = 60s}}.try_lock_for(patience); });
    ASSERT_TRUE(line_has(1));
    EXPECT_TRUE(eventually([&] { return redis.pttl("a") > 0 && redis.pttl("a") < 15'000; }));
    redis.del("b");
    EXPECT_TRUE(waiter.get());
}

TEST_F(MultiLock, ARingOfThemNeverDeadlocks) {
    std::array<section, 5> forks;
    on_threads(5, [&](int who) {
        const auto left = static_cast<std::size_t>(who);
        const auto right = (left + 1) % forks.size();
        multi_lock both{who % 2 == 0 ? mine : theirs, {std::to_string(left), std::to_string(right)}};
        for (int round = 0; round < 20; ++round) {
            const std::lock_guard guard{both};
            forks[left].visit([&] { forks[right].visit(); });
        }
    });
    for (const auto& each : forks) {
        EXPECT_EQ(each.most_at_once(), 1);
    }
}

TEST_F(MultiLock, IsLostWithAnyKeyAndReleasesTheOthers) {
    multi_lock both{mine, {"a", "b"}};
    both.lock();
    redis.set("b", "another", 60s);
    EXPECT_FALSE(both.extend());
    EXPECT_EQ(both.release(), release_outcome::taken);
    EXPECT_TRUE(becomes_free("a"));
    EXPECT_EQ(redis.get("b"), "another");
}

TEST_F(MultiLock, KeepsNothingIfALaterKeyIsNoLock) {
    redis.command({"RPUSH", "b", "data"});
    multi_lock both{mine, {"a", "b"}};
    EXPECT_TRUE(fails_with(errc::refused, "WRONGTYPE", [&] { both.lock(); }));
    EXPECT_TRUE(becomes_free("a"));
}

TEST_F(MultiLock, ItsNumberIsAboveTheEarlierAndBelowTheLaterOnesOfEachKey) {
    redis.set("{b}:distlock.fence", "9000000000000001", 1h);
    multi_lock both{mine, {"a", "b"}, {.fenced = true}};
    both.lock();
    EXPECT_GT(both.fence(), 9'000'000'000'000'001U);
    both.unlock();
    redis_lock first{theirs, "a", {.fenced = true}};
    first.lock();
    EXPECT_GT(first.fence(), both.fence());
}

TEST_F(MultiLock, TakesAHundredKeys) {
    std::vector<std::string> keys;
    for (int i = 0; i < 100; ++i) {
        keys.push_back(std::to_string(i));
    }
    multi_lock all{mine, keys};
    ASSERT_TRUE(all.try_lock());
    EXPECT_EQ(redis.keys().size(), 100U);
    EXPECT_EQ(all.release(), release_outcome::released);
}

class RedlockTest : public quorum_test {
protected:
    admin master(std::size_t i) const { return servers.at(i).connect_admin(); }
};

TEST_F(RedlockTest, NeedsAMajority) {
    EXPECT_EQ(mine.size(), 3U);
    EXPECT_EQ(mine.needed(), 2U);
    redlock lock{mine, "k"};
    master(0).set("k", "another", 60s);
    ASSERT_TRUE(lock.try_lock());
    EXPECT_EQ(lock.release(), release_outcome::released);
    master(1).set("k", "another", 60s);
    EXPECT_FALSE(lock.try_lock());
    EXPECT_TRUE(mine.flush(patience));
    EXPECT_FALSE(master(2).exists("k")) << "a minority is given back";
    EXPECT_EQ(copies("k", "another"), 2);
}

TEST_F(RedlockTest, WithoutAMajorityOfAnswersIsAnErrorThatNamesTheMasters) {
    servers[0].kill9();
    servers[1].kill9();
    redlock lock{mine, "k", {.give_up_after = 500ms}};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_TRUE(ec);
    EXPECT_TRUE(lock.last_error().contains(servers[0].socket_path().string()) ||
                lock.last_error().contains(servers[1].socket_path().string()))
        << lock.last_error();
    EXPECT_TRUE(eventually([&] { return !master(2).exists("k"); }));
}

TEST_F(RedlockTest, IsLostWithItsMajorityButNotForWantOfAnswers) {
    redlock lock{mine, "k", {.give_up_after = 500ms}};
    lock.lock();
    ASSERT_TRUE(is_everywhere("k", lock.token()));
    servers[0].suspend();
    servers[1].suspend();
    std::error_code ec;
    EXPECT_FALSE(lock.extend(ec));
    EXPECT_TRUE(ec);
    EXPECT_TRUE(lock.owns_lock());
    servers[0].resume();
    servers[1].resume();
    master(1).set("k", "another", 60s);
    master(2).set("k", "another", 60s);
    EXPECT_TRUE(eventually([&] { return lock.lost() == loss_reason::taken; }));
}

TEST_F(RedlockTest, NumbersGrowOverAnyTwoMajorities) {
    master(0).set("{k}:distlock.fence", "9000000000000001", 1h);
    master(2).set("k", "another", 60s);
    redlock first{mine, "k", {.fenced = true}};
    first.lock();
    first.release();
    servers[0].kill9();
    master(2).del("k");
    redlock second{theirs, "k", {.fenced = true}};
    second.lock();
    EXPECT_GT(first.fence(), 9'000'000'000'000'001U);
    EXPECT_GT(second.fence(), first.fence());
}

TEST_F(RedlockTest, ServesFirstComeFirstServed) {
    redlock holder{mine, "k"};
    holder.lock();
    ASSERT_TRUE(is_everywhere("k", holder.token()));
    sequence served;
    std::vector<std::future<void>> waiters;
    for (int i = 0; i < 4; ++i) {
        waiters.push_back(in_background([&, i] {
            redlock lock{theirs, "k"};
            const std::lock_guard guard{lock};
            served.add(i);
        }));
        for (const auto& each : servers) {
            auto client = each.connect_admin();
            EXPECT_TRUE(eventually([&] { return waiting(client) == i + 1; }));
        }
    }
    holder.unlock();
    waiters.clear();
    EXPECT_EQ(served.get(), (std::vector{0, 1, 2, 3}));
}

TEST_F(RedlockTest, AKeyOfAnotherTypeIsAnError) {
    for (std::size_t i = 0; i < 3; ++i) {
        master(i).command({"RPUSH", "k", "data"});
    }
    EXPECT_TRUE(fails_with(errc::refused, "WRONGTYPE", [&] { redlock{mine, "k"}.lock(); }));
}

TEST_F(RedlockTest, OneServerUnderSeveralNamesIsNoMajority) {
    quorum<hiredis_connection> fake{std::vector{servers[0].url_unix(), servers[0].url_tcp()}};
    EXPECT_TRUE(fails_with(errc::invalid_argument, "same", [&] { return redlock{fake, "k"}.try_lock_for(patience); }));
}

TEST_F(RedlockTest, ANamedTtlIsRenewedByAWatchdogOverTheQuorum) {
    watchdog dog{mine};
    redlock lock{mine, "k", {.ttl = 3s, .watchdog = &dog}};
    lock.lock();
    EXPECT_TRUE(eventually([&, before = lock.valid_until()] { return lock.valid_until() > before + 500ms; }));
}

TEST_F(RedlockTest, CanBeSharedByThreads) {
    redlock lock{mine, "k"};
    process_lock shared{lock};
    section inside;
    on_threads(4, [&](int) {
        for (int round = 0; round < 20; ++round) {
            const std::lock_guard guard{shared};
            inside.visit();
        }
    });
    EXPECT_EQ(inside.most_at_once(), 1);
}

TEST_F(RedlockTest, WhatIsNotSafeOnAQuorumIsRefused) {
    const auto refused = [](std::string_view words, auto make) {
        return fails_with(errc::invalid_argument, words, make);
    };
    bare_connection single{master(0)};
    EXPECT_TRUE(refused("redlock", [&] { redis_lock{mine, "k"}; }));
    EXPECT_TRUE(refused("redlock", [&] { semaphore{mine, "k", 2}; }));
    EXPECT_TRUE(refused("replicas", [&] { redlock{mine, "k", {.replicas = 1}}; }));
    EXPECT_TRUE(refused("", [&] { redis_lock{single, "k", {.watchdog = mine.watchdog()}}; }));
}

} // namespace
} // namespace distlock::test
