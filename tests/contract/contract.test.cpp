// SPDX-License-Identifier: MIT
//
// What every exclusive lock has to do, over every connection.
#include "contract/fixture.hpp"
#include "support/child_process.hpp"
#include "support/lock_test.hpp"

#include <algorithm>
#include <deque>
#include <limits>
#include <set>

namespace distlock::test {
namespace {

using namespace std::string_literals;

// ---- exclusion

TEST_P(Contract, OneOwnerAtATime) {
    const auto first = make();
    const auto second = make();
    EXPECT_FALSE(first->owns_lock());
    ASSERT_TRUE(first->try_lock());
    EXPECT_TRUE(first->owns_lock());
    EXPECT_FALSE(second->try_lock());
    EXPECT_FALSE(second->owns_lock());
    first->unlock();
    EXPECT_FALSE(first->owns_lock());
    ASSERT_TRUE(key_is(std::nullopt));
    EXPECT_TRUE(second->try_lock_for(patience));
    EXPECT_FALSE(first->try_lock());
    second->unlock();
}

TEST_P(Contract, DifferentKeysDoNotMeet) {
    const auto first = make("a", {});
    const auto second = make("b", {});
    ASSERT_TRUE(first->try_lock());
    ASSERT_TRUE(second->try_lock());
    first->unlock();
    EXPECT_TRUE(second->extend());
    second->unlock();
}

TEST_P(Contract, WorksWithTheStandardGuards) {
    const auto first = make();
    const auto second = make();
    {
        const std::lock_guard guard{*first};
        EXPECT_FALSE(std::unique_lock(*second, std::try_to_lock).owns_lock());
        EXPECT_FALSE(std::unique_lock(*second, 30ms).owns_lock());
    }
    const std::unique_lock guard{*second};
    EXPECT_TRUE(second->owns_lock());
}

TEST_P(Contract, ScopedLocksInOppositeOrdersGetThrough) {
    section both;
    on_threads(2, [&](int who) {
        const auto one = make(who == 0 ? "a" : "b", {});
        const auto other = make(who == 0 ? "b" : "a", {});
        for (int round = 0; round < 10; ++round) {
            const std::scoped_lock guard{*one, *other};
            both.visit();
        }
    });
    EXPECT_EQ(both.most_at_once(), 1);
}

TEST_P(Contract, ExcludesEveryClientThatSetsTheKey) {
    const auto lock = make();
    everywhere({"SET", "k", "another client", "NX", "PX", "60000"});
    EXPECT_FALSE(lock->try_lock());
    EXPECT_TRUE(key_is("another client"));
    everywhere({"DEL", "k"});
    const std::lock_guard guard{*lock};
    tamper(*lock, {"SET", "k", "another client", "NX", "PX", "60000"});
    EXPECT_TRUE(key_is(lock->token()));
}

TEST_P(Contract, ExcludesThreads) {
    section shared;
    on_threads(6, [&](int) {
        const auto lock = make();
        for (int round = 0; round < 15; ++round) {
            const std::lock_guard guard{*lock};
            shared.visit();
        }
    });
    EXPECT_EQ(shared.most_at_once(), 1);
    EXPECT_TRUE(key_is(std::nullopt));
}

TEST_P(Contract, ExcludesProcesses) {
    constexpr int processes = 4;
    constexpr int rounds = 15;
    const redis_server database;
    database.connect_admin().set("counter", "0");
    std::deque<child_process> children;
    for (int i = 0; i < processes; ++i) {
        children.emplace_back([&](message_channel&) {
            auto data = database.connect_admin();
            const auto lock = make();
            for (int round = 0; round < rounds; ++round) {
                const std::lock_guard guard{*lock};
                data.set("counter", std::to_string(std::stoi(*data.get("counter")) + 1));
            }
            return 0;
        });
    }
    for (auto& each : children) {
        EXPECT_EQ(each.wait(6 * patience), 0);
    }
    EXPECT_EQ(database.connect_admin().get("counter"), std::to_string(processes * rounds));
}

TEST_P(Contract, AKilledOwnersLockIsFreeWhenItsLeaseEndsAndNotBefore) {
    constexpr auto ttl = 1s;
    const stopwatch since_before_the_grant;
    child_process owner{[&](message_channel& parent) {
        const auto lock = make({.ttl = ttl});
        lock->lock();
        parent.send("locked");
        parent.receive();
        return 0;
    }};
    ASSERT_EQ(owner.channel().receive(), "locked");
    owner.kill9();
    const stopwatch since_the_kill;
    const auto next = make();
    const std::unique_lock guard{*next, patience};
    ASSERT_TRUE(guard.owns_lock());
    EXPECT_GE(since_before_the_grant.elapsed(), ttl - 10ms);
    EXPECT_LT(since_the_kill.elapsed(), ttl + slack);
}

// ---- waiting

TEST_P(Contract, WaitsEndAtTheirDeadline) {
    const auto holder = make();
    const auto waiter = make();
    const std::lock_guard guard{*holder};
    const auto takes = [](std::chrono::milliseconds wait, const auto& call) {
        const stopwatch time;
        EXPECT_FALSE(call());
        EXPECT_GE(time.elapsed(), wait - 1ms);
        EXPECT_LT(time.elapsed(), wait + slack);
    };
    takes(0ms, [&] { return waiter->try_lock(); });
    takes(60ms, [&] { return waiter->try_lock_for(60ms); });
    takes(60ms, [&] { return waiter->try_lock_until(std::chrono::steady_clock::now() + 60ms); });
    takes(60ms, [&] { return waiter->try_lock_until(std::chrono::system_clock::now() + 60ms); });
    takes(0ms, [&] { return waiter->try_lock_for(0ms); });
    takes(0ms, [&] { return waiter->try_lock_for(-1h); });
    takes(0ms, [&] { return waiter->try_lock_until(std::chrono::system_clock::now() - 1h); });
}

TEST_P(Contract, AWaitThatIsOverAlreadyStillTriesOnce) {
    const auto lock = make();
    EXPECT_TRUE(lock->try_lock_until(std::chrono::system_clock::now() - 1h));
    lock->unlock();
}

TEST_P(Contract, AWaiterGetsWhatIsReleasedWithAWholeLease) {
    const auto holder = make({.ttl = 60s});
    holder->lock();
    const auto before = attempts();
    auto waiter = in_background([&] {
        const auto lock = make({.ttl = 50s});
        const std::unique_lock guard{*lock, 2 * patience};
        return lock->remaining();
    });
    EXPECT_TRUE(somebody_waits_since(before));
    EXPECT_FALSE(is_done(waiter));
    EXPECT_EQ(holder->release(), release_outcome::released);
    const auto lease = waiter.get();
    EXPECT_GT(lease, 49s - slack);
    EXPECT_LT(lease, 50s);
}

TEST_P(Contract, AStopEndsAWait) {
    const auto holder = make();
    const auto waiter = make();
    const std::lock_guard guard{*holder};
    std::stop_source source;
    const auto stopper = in_background([&, before = attempts()] {
        EXPECT_TRUE(somebody_waits_since(before));
        source.request_stop();
    });
    std::error_code ec;
    waiter->lock(source.get_token(), ec);
    stopper.wait();
    EXPECT_EQ(ec, errc::cancelled);
    EXPECT_FALSE(waiter->owns_lock());
    EXPECT_FALSE(waiter->try_lock_for(30s, source.get_token(), ec));
    EXPECT_EQ(ec, errc::cancelled);
    EXPECT_TRUE(fails_with(errc::cancelled, [&] { waiter->lock(source.get_token()); }));
    EXPECT_TRUE(key_is(holder->token()));
}

TEST_P(Contract, AWaiterThatGaveUpDoesNotGetTheLockLater) {
    const auto holder = make();
    const auto waiter = make();
    holder->lock();
    EXPECT_FALSE(waiter->try_lock_for(50ms));
    holder->unlock();
    EXPECT_TRUE(key_is(std::nullopt));
    EXPECT_FALSE(waiter->owns_lock());
}

TEST_P(Contract, LockingTwiceFailsAtOnceUnlessTheLockIsRecursive) {
    const auto lock = make();
    const std::lock_guard guard{*lock};
    const auto token = lock->token();
    if (GetParam().is_recursive) {
        const std::lock_guard again{*lock};
    } else {
        EXPECT_TRUE(fails_with(std::errc::resource_deadlock_would_occur, [&] { lock->lock(); }));
        std::error_code ec;
        EXPECT_FALSE(lock->try_lock(ec));
        EXPECT_EQ(ec, std::errc::resource_deadlock_would_occur);
    }
    EXPECT_TRUE(lock->owns_lock());
    EXPECT_EQ(lock->token(), token);
    EXPECT_TRUE(key_is(token));
}

TEST_P(Contract, ASecondThreadWaitsForTheSameObject) {
    const auto lock = make();
    section shared;
    on_threads(3, [&](int) {
        for (int round = 0; round < 10; ++round) {
            const std::lock_guard guard{*lock};
            shared.visit();
        }
    });
    EXPECT_EQ(shared.most_at_once(), 1);
}

// ---- releasing

TEST_P(Contract, ReleaseTellsWhatItFound) {
    const auto lock = make();
    lock->lock();
    std::error_code ec = errc::protocol;
    EXPECT_EQ(lock->release(ec), release_outcome::released);
    EXPECT_FALSE(ec) << "success clears it";
    EXPECT_TRUE(key_is(std::nullopt));

    lock->lock();
    tamper(*lock, {"DEL", "k"});
    EXPECT_EQ(lock->release(), release_outcome::expired);

    lock->lock();
    tamper(*lock, {"SET", "k", "another", "PX", "60000"});
    EXPECT_EQ(lock->release(), release_outcome::taken);
    EXPECT_TRUE(key_is("another"));
}

TEST_P(Contract, WhatIsNotHeldCannotBeReleased) {
    const auto holder = make();
    const auto lock = make();
    const std::lock_guard guard{*holder};
    lock->unlock();
    std::error_code ec;
    lock->release(ec);
    EXPECT_EQ(ec, errc::not_held);
    EXPECT_TRUE(fails_with(std::errc::operation_not_permitted, [&] { return lock->release(); }));
    EXPECT_TRUE(key_is(holder->token()));
}

// ---- the lease

TEST_P(Contract, TheKeyHoldsANewTokenEachTime) {
    const auto lock = make({.ttl = 60s, .owner = "web-3"});
    std::set<std::string> seen;
    for (int round = 0; round < 10; ++round) {
        EXPECT_EQ(lock->token(), "");
        const std::lock_guard guard{*lock};
        const auto token = lock->token();
        EXPECT_EQ(token.find_first_not_of("0123456789abcdef"), 32U) << token;
        EXPECT_TRUE(token.substr(32).starts_with("|web-3@")) << token;
        EXPECT_TRUE(seen.insert(token.substr(0, 32)).second);
        EXPECT_GT(time_on_server(), 0s);
        EXPECT_LE(time_on_server(), 60s);
    }
}

TEST_P(Contract, TheOwnerStopsBelievingBeforeTheServerDoes) {
    const auto lock = make({.ttl = 60s});
    const std::lock_guard guard{*lock};
    for (int round = 0; round < 3; ++round) {
        const auto on_server = time_on_server();
        EXPECT_LT(lock->remaining(), on_server);
        EXPECT_LE(lock->remaining(), 60s - 600ms - 2ms) << "1 % and 2 ms are kept for clocks that drift";
        EXPECT_GT(lock->remaining(), 50s);
        ASSERT_TRUE(lock->extend());
    }
}

TEST_P(Contract, ALeaseWithATtlRunsOut) {
    const auto owner = make({.ttl = 400ms});
    const auto next = make();
    owner->lock();
    const auto stop = owner->stop_token();
    const std::unique_lock guard{*next, patience};
    ASSERT_TRUE(guard.owns_lock());
    EXPECT_FALSE(owner->owns_lock());
    EXPECT_EQ(owner->remaining(), 0s);
    EXPECT_EQ(owner->lost(), loss_reason::expired);
    EXPECT_TRUE(eventually([&] { return stop.stop_requested(); }));
    EXPECT_NE(owner->release(), release_outcome::released);
    EXPECT_TRUE(next->extend()) << "the late release must not touch it";
}

TEST_P(Contract, ExtendDoesNotBringADeletedKeyBack) {
    const auto lock = make({.ttl = 60s});
    lock->lock();
    const auto stop = lock->stop_token();
    tamper(*lock, {"DEL", "k"});
    EXPECT_FALSE(lock->extend());
    EXPECT_FALSE(lock->owns_lock());
    EXPECT_EQ(lock->lost(), loss_reason::expired);
    EXPECT_TRUE(eventually([&] { return stop.stop_requested(); }));
    EXPECT_FALSE(lock->extend()) << "a loss is final";
    EXPECT_EQ(lock->release(), release_outcome::expired);
    EXPECT_TRUE(key_is(std::nullopt));

    const std::lock_guard again{*lock};
    EXPECT_EQ(lock->lost(), loss_reason::none);
    EXPECT_FALSE(lock->stop_token().stop_requested());
}

TEST_P(Contract, ExtendLeavesAnotherOwnersKeyAlone) {
    const auto lock = make({.ttl = 60s});
    const std::lock_guard guard{*lock};
    tamper(*lock, {"SET", "k", "another", "PX", "30000"});
    EXPECT_FALSE(lock->extend());
    EXPECT_EQ(lock->lost(), loss_reason::taken);
    EXPECT_TRUE(key_is("another"));
    EXPECT_LE(time_on_server(), 30s);
}

TEST_P(Contract, FencingNumbersGrow) {
    std::atomic<std::uint64_t> highest = 0;
    on_threads(3, [&](int) {
        const auto lock = make({.fenced = true});
        for (int round = 0; round < 8; ++round) {
            const std::lock_guard guard{*lock};
            EXPECT_LT(highest.exchange(lock->fence()), lock->fence());
        }
    });
}

TEST_P(Contract, MinHoldKeepsOthersOutAfterTheRelease) {
    const auto first = make({.min_hold = 400ms});
    const auto next = make();
    const stopwatch time;
    first->lock();
    first->unlock();
    EXPECT_FALSE(first->owns_lock());
    const std::unique_lock guard{*next, patience};
    EXPECT_TRUE(guard.owns_lock());
    EXPECT_GE(time.elapsed(), 390ms);
}

TEST_P(Contract, InspectTellsWhoHoldsTheLock) {
    const auto lock = make({.ttl = 60s, .owner = "web-3"});
    EXPECT_FALSE(lock->inspect("k"));
    const std::lock_guard guard{*lock};
    ASSERT_TRUE(key_is(lock->token()));
    const auto found = lock->inspect("k");
    ASSERT_TRUE(found);
    EXPECT_EQ(found->token, lock->token());
    EXPECT_EQ(found->owner, "web-3");
    EXPECT_GT(found->remaining, 50s);
    EXPECT_LE(found->remaining, 60s);
}

// ---- input

TEST_P(Contract, BadInputIsRefusedBeforeAnythingIsSent) {
    const auto refused = [](const auto& call) { return fails_with(errc::invalid_argument, call); };
    EXPECT_TRUE(refused([&] { return make("", {}); }));
    EXPECT_TRUE(refused([&] { return make(std::string(4097, 'k'), {}); }));
    EXPECT_TRUE(refused([&] { return make("a:distlock.fence", {}); }));
    EXPECT_TRUE(refused([&] { return make({.ttl = 0ms}); }));
    const auto lock = make();
    EXPECT_TRUE(refused([&] { return lock->try_lock_for(std::chrono::hours::max()); }));
    const std::chrono::duration<double> nan{std::numeric_limits<double>::quiet_NaN()};
    EXPECT_TRUE(refused([&] { return lock->try_lock_for(nan); }));
    EXPECT_EQ(attempts(), 0U);
}

TEST_P(Contract, KeysMayHoldAnyOctet) {
    for (const auto& key : {"with space"s, "nul\0inside"s, "line\r\nbreaks"s, "%s%n%b%"s, "\xff\xfe"s, "{tag}x"s,
                            "a{b"s, "$3\r\nGET\r\n"s, std::string(4096, 'k'), "a:fence"s}) {
        const auto lock = make(key, {});
        ASSERT_TRUE(lock->try_lock()) << key;
        EXPECT_TRUE(key_is(lock->token(), key));
        EXPECT_TRUE(lock->extend());
        EXPECT_EQ(lock->release(), release_outcome::released);
        EXPECT_TRUE(key_is(std::nullopt, key));
    }
}

// ---- the members that process_lock and recursive_lock lack

class LeaseContract : public Contract {};

TEST_P(LeaseContract, LastReleaseTellsWhatUnlockFound) {
    const auto lock = make();
    EXPECT_EQ(lock->last_release(), release_outcome::unknown);
    lock->lock();
    lock->unlock();
    EXPECT_EQ(lock->last_release(), release_outcome::released);

    lock->lock();
    tamper(*lock, {"DEL", "k"});
    lock->unlock();
    EXPECT_EQ(lock->last_release(), release_outcome::expired);

    lock->lock();
    tamper(*lock, {"SET", "k", "another", "PX", "60000"});
    lock->unlock();
    EXPECT_EQ(lock->last_release(), release_outcome::taken);
    lock->unlock();
    EXPECT_EQ(lock->last_release(), release_outcome::taken);
}

TEST_P(LeaseContract, TheDestructorReleases) {
    make()->lock();
    EXPECT_TRUE(key_is(std::nullopt));
}

TEST_P(LeaseContract, ExtendSetsTheRemainingTime) {
    const auto lock = make({.ttl = 40s});
    EXPECT_FALSE(lock->extend()) << "it is not held";
    const std::lock_guard guard{*lock};
    const auto lasts = [&](std::chrono::milliseconds ttl) {
        return time_on_server() <= ttl && time_on_server() > ttl - patience && lock->remaining() < ttl &&
               lock->remaining() > ttl - patience;
    };
    ASSERT_TRUE(lock->extend(80s));
    ASSERT_TRUE(lock->extend(80s));
    EXPECT_TRUE(lasts(80s)) << "extensions do not add up";
    ASSERT_TRUE(lock->extend(20s));
    EXPECT_TRUE(lasts(20s));
    ASSERT_TRUE(lock->extend());
    EXPECT_TRUE(lasts(40s));
    EXPECT_TRUE(fails_with(errc::invalid_argument, [&] { return lock->extend(0ms); }));
    EXPECT_TRUE(fails_with(errc::invalid_argument, [&] { return lock->extend(unlimited); }));
}

TEST_P(LeaseContract, ALeaseCanBeHandedOver) {
    auto giver = make({.fenced = true});
    const auto taker = make({.fenced = true});
    giver->lock();
    ASSERT_TRUE(key_is(std::string{giver->token()})); // or the slowest master might never hear of it
    const auto number = giver->fence();
    const auto token = giver->detach();
    EXPECT_FALSE(giver->owns_lock());
    giver.reset();
    ASSERT_TRUE(key_is(token));
    ASSERT_TRUE(taker->adopt(token));
    EXPECT_TRUE(taker->owns_lock());
    EXPECT_EQ(taker->token(), token);
    EXPECT_GE(taker->fence(), number);
    EXPECT_EQ(taker->release(), release_outcome::released);
    ASSERT_TRUE(key_is(std::nullopt));
    EXPECT_FALSE(make()->adopt(token));
    EXPECT_TRUE(key_is(std::nullopt));
}

std::vector<subject> subjects_without_wrappers() {
    auto all = all_subjects();
    std::erase_if(all, [](const subject& each) { return each.is_wrapper; });
    return all;
}

INSTANTIATE_TEST_SUITE_P(, Contract, ::testing::ValuesIn(all_subjects()), ::testing::PrintToStringParamName());
INSTANTIATE_TEST_SUITE_P(, LeaseContract, ::testing::ValuesIn(subjects_without_wrappers()),
                         ::testing::PrintToStringParamName());

} // namespace
} // namespace distlock::test
