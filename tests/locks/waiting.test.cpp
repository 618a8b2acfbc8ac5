// SPDX-License-Identifier: MIT
//
// The line, retry policies and std::scoped_lock.
#include "support/lock_test.hpp"

#include <algorithm>

namespace distlock::test {
namespace {

using TheLine = lock_test;

TEST_F(TheLine, ServesFirstComeFirstServed) {
    redis_lock holder{mine, "k"};
    holder.lock();
    sequence served;
    std::vector<std::future<void>> waiters;
    for (int i = 0; i < 6; ++i) {
        waiters.push_back(in_background([&, i] {
            redis_lock lock{i % 3 == 0 ? mine : theirs, "k"};
            const std::lock_guard guard{lock};
            served.add(i);
        }));
        EXPECT_TRUE(line_has(i + 1));
    }
    holder.unlock();
    holder.lock();
    EXPECT_EQ(served.get(), (std::vector{0, 1, 2, 3, 4, 5})) << "the last owner goes to the back";
}

TEST_F(TheLine, KeepsAPlaceForAsLongAsItsWaiterWaits) {
    redis_lock holder{mine, "k"};
    holder.lock();
    sequence served;
    const auto wait = [&](int who) {
        return in_background([&, who] {
            redis_lock lock{theirs, "k", {.give_up_after = 2s}};
            const std::lock_guard guard{lock};
            served.add(who);
        });
    };
    auto first = wait(1);
    EXPECT_TRUE(line_has(1));
    EXPECT_FALSE(is_done(first, 4s)) << "give_up_after is no limit for a server that answers";
    auto second = wait(2);
    EXPECT_TRUE(line_has(2));
    holder.unlock();
    first.get();
    second.get();
    EXPECT_EQ(served.get(), (std::vector{1, 2}));
}

TEST_F(TheLine, HandsOverWithoutADelay) {
    constexpr int rounds = 100; // at one attempt in 0.1 s, this would take 20 s
    const stopwatch time;
    section shared;
    on_threads(2, [&](int who) {
        redis_lock lock{who == 0 ? mine : theirs, "k"};
        for (int round = 0; round < rounds; ++round) {
            const std::lock_guard guard{lock};
            shared.visit();
        }
    });
    EXPECT_LT(time.elapsed(), 2 * slack);
}

TEST_F(TheLine, LosesNothingWhenWaitsEndAtTheMomentOfTheHandOff) {
    section shared;
    on_threads(6, [&](int who) {
        redis_lock lock{who % 2 == 0 ? mine : theirs, "k"};
        for (int round = 0; round < 100; ++round) {
            if (lock.try_lock_for(std::chrono::microseconds{(round * 37 + who * 101) % 1500})) {
                shared.visit();
                lock.unlock();
            }
        }
    });
    EXPECT_EQ(shared.most_at_once(), 1);
    EXPECT_TRUE(becomes_free("k"));
}

TEST_F(TheLine, LeavesNothingBehind) {
    redis_lock holder{mine, "k"};
    holder.lock();
    EXPECT_FALSE(gets(theirs, "k", 50ms));
    auto waiter = rival("k");
    EXPECT_TRUE(line_has(1));
    for (const auto& key : redis.keys()) {
        EXPECT_NE(redis.pttl(key), -1) << key << " would stay for ever after a crash";
    }
    holder.unlock();
    EXPECT_TRUE(waiter.get());
    EXPECT_TRUE(eventually([&] { return redis.keys().empty(); }));
}

TEST_F(TheLine, IsNotSharedByKeysWithSimilarNames) {
    const std::vector<std::string> keys{"a", "{a}", "{a}:x", "a{a}", "a{", "a}b"};
    std::vector<redis_lock<pool<>>> holders;
    std::vector<std::future<bool>> waiters;
    for (const auto& key : keys) {
        holders.emplace_back(mine, key).lock();
        waiters.push_back(rival(key));
    }
    for (std::size_t i = keys.size(); i-- > 0;) {
        EXPECT_FALSE(is_done(waiters[i], 50ms)) << keys[i];
        holders[i].unlock();
        EXPECT_TRUE(waiters[i].get()) << keys[i];
    }
}

TEST_F(TheLine, WorksOverASingleSocket) {
    pool frugal{server.url_unix(), {.connections = 1}};
    redis.set("k", "another client", 60s);
    auto waiter = in_background([&] { return gets(frugal, "k"); });
    ASSERT_TRUE(line_has(1));
    EXPECT_TRUE(throughout(200ms, [&] { return redis.client_list().size() == 2; }));
    redis.del("k");
    EXPECT_TRUE(waiter.get());
}

using ARetryPolicy = lock_test;

TEST_F(ARetryPolicy, IsAskedAfterEachAttemptAndTheLockStaysOutOfTheLine) {
    redis.set("k", "another client", 60s);
    std::vector<retry::attempt> seen;
    redis_lock lock{mine, "k", {}, [&](const retry::attempt& now) {
                        seen.push_back(now);
                        EXPECT_EQ(waiting(redis), 0);
                        if (now.number == 3) {
                            redis.del("k");
                        }
                        return 20ms;
                    }};
    lock.lock();
    ASSERT_EQ(seen.size(), 3U);
    EXPECT_EQ(seen[0].number, 1U);
    EXPECT_GE(seen[2].elapsed, 40ms);
    EXPECT_NE(seen[0].random, seen[1].random);
    EXPECT_FALSE(seen[2].contended) << "the lock has not changed hands";
}

TEST_F(ARetryPolicy, DoesNotPauseBeyondTheDeadlineOrAStop) {
    redis.set("k", "another client", 1h);
    std::stop_source source;
    redis_lock lock{mine, "k", {}, retry::sleep{20s}};
    const stopwatch time;
    EXPECT_FALSE(lock.try_lock_for(50ms));
    auto waiter = in_background([&] { return fails_with(errc::cancelled, [&] { lock.lock(source.get_token()); }); });
    EXPECT_FALSE(is_done(waiter, 50ms));
    source.request_stop();
    EXPECT_TRUE(waiter.get());
    EXPECT_LT(time.elapsed(), slack);
}

TEST_F(ARetryPolicy, MayThrow) {
    redis.set("k", "another client", 60s);
    redis_lock lock{mine, "k", {}, [](const retry::attempt&) -> retry::pause { throw std::out_of_range{"enough"}; }};
    EXPECT_THROW(lock.lock(), std::out_of_range);
    redis.del("k");
    EXPECT_TRUE(lock.try_lock());
}

TEST_F(ARetryPolicy, WithANegativePauseIsRefused) {
    redis.set("k", "another client", 60s);
    EXPECT_TRUE(fails_with(errc::invalid_argument, [&] { redis_lock{mine, "k", {}, retry::sleep{-1ms}}.lock(); }));
    const auto backwards = [](const retry::attempt&) { return -1ms; };
    EXPECT_TRUE(fails_with(errc::invalid_argument, [&] { redis_lock{mine, "k", {}, backwards}.lock(); }));
}

TEST_F(ARetryPolicy, DoesNotStarveAnotherProcessThatPolls) {
    // Without a gap between a release and the next attempt, the first owner would keep the lock for ever.
    const stopwatch time;
    std::atomic<int> changes = 0;
    std::atomic<int> last = 0;
    on_threads(2, [&](int who) {
        redis_lock lock{who == 0 ? mine : theirs, "k", {}, retry::sleep{1ms}};
        while (changes < 10 && time.elapsed() < 3 * patience) {
            const std::lock_guard guard{lock};
            changes += last.exchange(who) != who ? 1 : 0;
            std::this_thread::sleep_for(1ms);
        }
    });
    EXPECT_GE(changes, 10);
}

TEST(RetryPolicies, PauseAsTheirNamesSay) {
    EXPECT_EQ(retry::spin{}({}).length, 0ns);
    EXPECT_FALSE(retry::spin{}({}).yields);
    EXPECT_TRUE(retry::yield{}({}).yields);
    EXPECT_EQ(retry::sleep{200ms}({}).length, 200ms);
    retry::switch_after policy{600ms, retry::spin{}, retry::sleep{1s}};
    EXPECT_EQ(policy({1, 599ms, std::nullopt}).length, 0ns);
    EXPECT_EQ(policy({2, 600ms, std::nullopt}).length, 1s);
    EXPECT_EQ(retry::pause{std::chrono::hours::max()}.length, std::chrono::nanoseconds::max());
}

TEST(RetryPolicies, BackoffDoublesItsBoundUpToTheCap) {
    const auto longest = [](std::uint64_t number) {
        std::chrono::nanoseconds most{0};
        for (std::uint64_t random = 0; random < 1000; ++random) {
            most = std::max(most, retry::backoff{4ns, 100ns}({number, 0ns, std::nullopt, random, true}).length);
        }
        return most;
    };
    EXPECT_EQ(longest(1), 4ns);
    EXPECT_EQ(longest(3), 16ns);
    EXPECT_EQ(longest(6), 100ns);
    EXPECT_EQ(longest(1'000'000), 100ns);
}

using ScopedLock = lock_test;

TEST_F(ScopedLock, GetsTwoKeysThatAreAlwaysBusy) {
    std::array<section, 2> accounts;
    std::atomic<bool> is_over = false;
    const stopwatch time;
    auto others = in_background([&] {
        on_threads(8, [&](int who) {
            redis_lock lock{theirs, who % 2 == 0 ? "a" : "b"};
            while (!is_over && time.elapsed() < 3 * patience) {
                const std::lock_guard guard{lock};
                accounts.at(static_cast<std::size_t>(who % 2)).visit([] { std::this_thread::sleep_for(10ms); });
            }
        });
    });
    EXPECT_TRUE(eventually([&] { return waiting(redis) >= 5; }));
    redis_lock a{mine, "a"};
    redis_lock b{mine, "b"};
    for (int round = 0; round < 4; ++round) {
        const std::scoped_lock both{round % 2 == 0 ? a : b, round % 2 == 0 ? b : a};
        accounts[0].visit([&] { accounts[1].visit(); });
    }
    EXPECT_LT(time.elapsed(), 3 * patience);
    is_over = true;
    others.get();
    EXPECT_EQ(accounts[0].most_at_once(), 1);
    EXPECT_EQ(accounts[1].most_at_once(), 1);
}

TEST_F(ScopedLock, InARingOfThreeKeysDoesNotDeadlock) {
    std::atomic<int> meals = 0;
    on_threads(3, [&](int who) {
        redis_lock left{mine, std::to_string(who)};
        redis_lock right{mine, std::to_string((who + 1) % 3)};
        for (int round = 0; round < 20; ++round) {
            const std::scoped_lock both{left, right};
            meals += left.owns_lock() && right.owns_lock() ? 1 : 0;
        }
    });
    EXPECT_EQ(meals, 60);
}

TEST_F(ScopedLock, DoesNotMakeAnOrdinaryTryLockWait) {
    redis.set("b", "another client", 20s);
    redis_lock a{mine, "a"};
    redis_lock b{mine, "b"};
    for (int round = 0; round < 5; ++round) {
        const std::lock_guard guard{a};
        EXPECT_FALSE(b.try_lock());
    }
}

} // namespace
} // namespace distlock::test
