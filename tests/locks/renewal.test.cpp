// SPDX-License-Identifier: MIT
//
// Renewal, loss, the watchdog, the observer and while_held.
#include "support/lock_test.hpp"

#include <distlock/hiredis_ref.hpp>
#include <distlock/redis_plus_plus.hpp>

#include <hiredis/hiredis.h>

#include <algorithm>
#include <functional>
#include <sstream>

namespace distlock::test {
namespace {

/// Waits until the lease has been moved on by about one renewal.
bool is_renewed(const auto& lock) {
    return eventually([&, before = lock.valid_until()] { return lock.valid_until() > before + 300ms; });
}

/// Writes down what it hears.
class recorder final : public observer {
public:
    void acquired(std::string_view key, duration, std::uint64_t) override { add("acquired", key); }
    void contended(std::string_view key, duration, std::uint64_t) override { add("contended", key); }
    void renewed(std::string_view key, duration) override { add("renewed", key); }
    void endangered(std::string_view key, duration) override { add("endangered", key); }
    void lost(std::string_view key, loss_reason why) override { add("lost", key, ' ', why); }
    void released(std::string_view key, release_outcome how, duration) override { add("released", key, ' ', how); }

    std::ptrdiff_t count(std::string_view event) const {
        const std::lock_guard guard{mutex_};
        return std::ranges::count(events_, event);
    }
    bool hears(std::string_view event) const {
        return eventually([&] { return count(event) > 0; });
    }

    std::function<void(std::string_view event)> reaction = [](std::string_view) {};

private:
    void add(std::string_view what, const auto&... details) {
        std::ostringstream event;
        ((event << what << ' ') << ... << details);
        {
            const std::lock_guard guard{mutex_};
            events_.push_back(event.str());
        }
        reaction(event.str());
    }

    mutable std::mutex mutex_;
    std::vector<std::string> events_;
};

using Renewal = lock_test;

TEST_F(Renewal, WithoutATtlTheLeaseIsThirtySecondsAndRenewedEachSecond) {
    redis_lock lock{mine, "k"};
    lock.lock();
    EXPECT_GT(lock.remaining(), 29s - slack);
    EXPECT_LE(redis.pttl("k"), 30'000);
    const stopwatch time;
    EXPECT_TRUE(is_renewed(lock));
    EXPECT_LT(time.elapsed(), 1s + slack);
}

TEST_F(Renewal, AppliesToEveryKindOfLock) {
    read_write_lock reader{mine, "a"};
    semaphore permit{mine, "b", 3};
    multi_lock both{mine, {"c", "d"}};
    redis_lock polling{mine, "e", {}, retry::sleep{1ms}};
    reader.lock_shared();
    const std::scoped_lock others{permit, both, polling};
    EXPECT_TRUE(is_renewed(reader) && is_renewed(permit) && is_renewed(both) && is_renewed(polling));
    for (const auto* const key : {"a", "b", "c", "d", "e"}) {
        EXPECT_TRUE(eventually([&] { return redis.pttl(key) > 29'000; })) << key;
    }
}

TEST_F(Renewal, ANamedTtlIsNotRenewed) {
    redis_lock lock{mine, "k", {.ttl = 2500ms}};
    const stopwatch time;
    lock.lock();
    const auto granted = lease_clock::now();
    EXPECT_TRUE(gets(theirs, "k"));
    EXPECT_LT(time.elapsed(), 2500ms + slack);
    EXPECT_LE(lock.valid_until(), granted + 2500ms);
}

TEST_F(Renewal, AnExtensionByHandOutlastsANamedTtl) {
    redis_lock lock{mine, "k", {.ttl = 1500ms}};
    lock.lock();
    ASSERT_TRUE(lock.extend(60s));
    EXPECT_TRUE(throughout(2s, [&] { return lock.owns_lock() && redis.pttl("k") > 50'000; }));
}

TEST_F(Renewal, DoesNotShortenALongerExtension) {
    redis_lock lock{mine, "k"};
    lock.lock();
    ASSERT_TRUE(lock.extend(10min));
    EXPECT_TRUE(throughout(1500ms, [&] { return lock.remaining() > 9min && redis.pttl("k") > 540'000; }));
}

TEST_F(Renewal, EndsAtMaxHold) {
    redis_lock lock{mine, "k", {.ttl = 1500ms, .max_hold = 3s, .watchdog = mine.watchdog()}};
    const stopwatch time;
    lock.lock();
    const auto lost = lock.stop_token();
    EXPECT_TRUE(gets(theirs, "k"));
    EXPECT_GT(time.elapsed(), 2900ms);
    EXPECT_LT(time.elapsed(), 3s + slack);
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_TRUE(eventually([&] { return lost.stop_requested(); }));
}

TEST_F(Renewal, KeepsAThousandLeasesOfOneConnection) {
    std::vector<redis_lock<pool<>>> locks;
    for (int i = 0; i < 1000; ++i) {
        locks.emplace_back(mine, std::to_string(i)).lock();
    }
    const auto all_granted = lease_clock::now();
    EXPECT_TRUE(eventually(
        [&] { return std::ranges::all_of(locks, [&](auto& each) { return each.valid_until() > all_granted + 30s; }); },
        2 * patience));
}

TEST_F(Renewal, TellsThatAnotherOwnerHasTheKeyAndLeavesItAlone) {
    redis_lock lock{mine, "k"};
    lock.lock();
    const auto lost = lock.stop_token();
    redis.set("k", "another", 20s);
    EXPECT_TRUE(eventually([&] { return lost.stop_requested(); }));
    EXPECT_EQ(lock.lost(), loss_reason::taken);
    EXPECT_LE(redis.pttl("k"), 20'000);
}

TEST_F(Renewal, WarnsAndThenTellsOfTheLossWithoutAnyAnswer) {
    recorder log;
    redis_lock lock{mine, "k", {.ttl = 1500ms, .watchdog = mine.watchdog(), .danger_zone = 700ms, .observe = &log}};
    lock.lock();
    const auto lost = lock.stop_token();
    server.suspend();
    EXPECT_TRUE(log.hears("lost k unreachable"));
    EXPECT_TRUE(lost.stop_requested());
    EXPECT_EQ(log.count("endangered k"), 1);
    server.resume();
    EXPECT_TRUE(throughout(200ms, [&] { return !lock.owns_lock(); })) << "late answers do not revive it";
}

TEST_F(Renewal, GoesOnInALeaseThatFollowsALoss) {
    redis_lock lock{mine, "k"};
    lock.lock();
    redis.del("k");
    EXPECT_FALSE(lock.extend());
    lock.lock(); // without an unlock()
    EXPECT_TRUE(is_renewed(lock));
}

TEST_F(Renewal, AStopCallbackMayUnlock) {
    redis_lock lock{mine, "k"};
    lock.lock();
    std::atomic<bool> has_run = false;
    const std::stop_callback on_loss{lock.stop_token(), [&] {
                                         lock.unlock();
                                         has_run = true;
                                     }};
    redis.del("k");
    EXPECT_TRUE(eventually([&] { return has_run.load(); }));
    EXPECT_TRUE(gets(theirs, "k"));
}

TEST_F(Renewal, IsNotDelayedByACallbackThatHangs) {
    redis_lock loser{mine, "loser"};
    redis_lock other{mine, "other"};
    const std::scoped_lock both{loser, other};
    std::atomic<bool> hangs = false;
    const std::stop_callback on_loss{loser.stop_token(), [&] {
                                         hangs = true;
                                         hangs.wait(true);
                                     }};
    redis.del("loser");
    ASSERT_TRUE(eventually([&] { return hangs.load(); }));
    EXPECT_TRUE(is_renewed(other) && is_renewed(other));
    hangs = false;
    hangs.notify_all();
}

TEST_F(Renewal, RedisPlusPlusNeedsNoWatchdog) {
    sw::redis::Redis client{server.url_unix()};
    redis_plus_plus conn{client};
    redis_lock lock{conn, "k"};
    lock.lock();
    EXPECT_TRUE(is_renewed(lock));
}

using Watchdog = lock_test;

TEST_F(Watchdog, RenewsANamedTtl) {
    watchdog dog{mine};
    redis_lock lock{mine, "k", {.ttl = 3s, .watchdog = &dog}};
    lock.lock();
    EXPECT_TRUE(is_renewed(lock));
    EXPECT_LE(redis.pttl("k"), 3000);
    lock.unlock();
    EXPECT_TRUE(dog.flush(patience));
    EXPECT_FALSE(redis.exists("k"));
}

TEST_F(Watchdog, IsNeededOverAClassOfOnesOwn) {
    bare_connection conn{server.connect_admin()};
    redis_lock unwatched{conn, "a"};
    redis_lock watched{conn, "b", {.watchdog = mine.watchdog()}};
    unwatched.lock();
    const auto granted = unwatched.valid_until();
    watched.lock();
    EXPECT_TRUE(is_renewed(watched) && is_renewed(watched));
    EXPECT_EQ(unwatched.valid_until(), granted);
}

TEST_F(Watchdog, CanRunOverAClassOfOnesOwn) {
    bare_connection for_locks{server.connect_admin()};
    bare_connection for_renewals{server.connect_admin()};
    watchdog dog{for_renewals};
    redis_lock lock{for_locks, "k", {.ttl = 3s, .watchdog = &dog}};
    lock.lock();
    EXPECT_TRUE(is_renewed(lock));
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(Watchdog, CannotShareAContextWithItsLock) {
    const std::unique_ptr<redisContext, decltype(&redisFree)> context{redisConnectUnix(server.socket_path().c_str()),
                                                                      &redisFree};
    hiredis_ref conn{context.get()};
    watchdog dog{conn};
    EXPECT_TRUE(fails_with(errc::invalid_argument, "of its own", [&] { redis_lock{conn, "k", {.watchdog = &dog}}; }));
}

using Observer = lock_test;

TEST_F(Observer, HearsTheLifeOfALock) {
    recorder log;
    {
        redis_lock lock{mine, "k", {.observe = &log}};
        redis_lock other{theirs, "k", {.observe = &log}};
        lock.lock();
        EXPECT_EQ(log.count("acquired k"), 1);
        EXPECT_FALSE(other.try_lock_for(10ms));
        EXPECT_EQ(log.count("contended k"), 1);
        EXPECT_TRUE(log.hears("renewed k"));
        lock.release();
        EXPECT_EQ(log.count("released k released"), 1);

        lock.lock();
        redis.set("k", "another", 60s);
        EXPECT_TRUE(log.hears("lost k taken"));
        EXPECT_FALSE(lock.extend());
        lock.unlock();
    }
    EXPECT_EQ(log.count("lost k taken"), 1);
    EXPECT_EQ(log.count("released k taken") + log.count("released k unknown"), 1);
}

TEST_F(Observer, HearsOfACallsOwnEventsOnTheCallersThread) {
    recorder log;
    log.reaction = [caller = std::this_thread::get_id()](std::string_view event) {
        EXPECT_TRUE(event.starts_with("renewed") || std::this_thread::get_id() == caller) << event;
    };
    redis_lock lock{mine, "k", {.observe = &log}};
    for (int round = 0; round < 3; ++round) {
        const std::lock_guard guard{lock};
    }
    EXPECT_EQ(lock.last_release(), release_outcome::released);
    EXPECT_EQ(log.count("released k released"), 3);
}

TEST_F(Observer, IsToldHowLongTheCallerWaited) {
    struct : observer {
        void acquired(std::string_view, duration time, std::uint64_t count) override {
            waited = time;
            attempts = count;
        }
        duration waited{};
        std::uint64_t attempts = 0;
    } log;
    redis_lock lock{mine, "k", {.observe = &log}};
    lock.lock();
    EXPECT_EQ(log.attempts, 1U);
    lock.release();
    redis.set("k", "another", 1s);
    const stopwatch time;
    lock.lock();
    EXPECT_GT(log.waited, time.elapsed() / 2);
    EXPECT_LE(log.waited, time.elapsed());
    EXPECT_GT(log.attempts, 1U);
}

TEST_F(Observer, MayUseTheLockAndMayThrow) {
    recorder log;
    redis_lock lock{mine, "k", {.observe = &log}};
    log.reaction = [&](std::string_view event) {
        EXPECT_TRUE(!event.starts_with("acquired") || lock.owns_lock());
        throw std::runtime_error{"from the observer"};
    };
    lock.lock();
    EXPECT_TRUE(lock.extend());
    EXPECT_TRUE(is_renewed(lock));
    EXPECT_EQ(lock.release(), release_outcome::released);
}

using WhileHeld = lock_test;

TEST_F(WhileHeld, RunsTheWorkUnderTheLockAndRenewsEvenANamedTtl) {
    redis_lock lock{mine, "k", {.ttl = 2s}};
    EXPECT_TRUE(while_held(lock, {}, [&](const std::stop_token& stop) {
        EXPECT_FALSE(gets(theirs, "k", 3s));
        EXPECT_FALSE(stop.stop_requested());
    }));
    EXPECT_FALSE(redis.exists("k"));
}

TEST_F(WhileHeld, WorksWithTheWrappers) {
    process_lock<redis_lock<pool<>>> shared{mine, "a", {.ttl = 3s}};
    recursive_lock<redis_lock<pool<>>> again{mine, "b", {.ttl = 3s}};
    EXPECT_TRUE(while_held(shared, {}, [&](const std::stop_token&) { EXPECT_TRUE(is_renewed(shared)); }));
    EXPECT_TRUE(while_held(again, {}, [&](const std::stop_token&) { EXPECT_TRUE(is_renewed(again)); }));
}

TEST_F(WhileHeld, RefusesALockThatCannotBeRenewed) {
    bare_connection conn{server.connect_admin()};
    redis_lock lock{conn, "k"};
    EXPECT_TRUE(fails_with(errc::invalid_argument, "watchdog",
                           [&] { return while_held(lock, {}, [](const std::stop_token&) { FAIL(); }); }));
}

TEST_F(WhileHeld, StopsTheWorkWhenTheLeaseIsLost) {
    redis_lock lock{mine, "k"};
    EXPECT_FALSE(while_held(lock, {}, [&](const std::stop_token& stop) {
        redis.set("k", "another", 60s);
        EXPECT_TRUE(eventually([&] { return stop.stop_requested(); }));
    }));
    EXPECT_EQ(lock.lost(), loss_reason::taken);
}

TEST_F(WhileHeld, PassesTheCallersStopOn) {
    redis_lock lock{mine, "k"};
    std::stop_source source;
    EXPECT_TRUE(while_held(lock, source.get_token(), [&](const std::stop_token& stop) {
        source.request_stop();
        EXPECT_TRUE(stop.stop_requested());
    }));
    EXPECT_FALSE(while_held(lock, source.get_token(), [](const std::stop_token&) { FAIL(); }));
}

TEST_F(WhileHeld, AStopInAnOutageIsNoError) {
    server.kill9();
    redis_lock lock{mine, "k"};
    std::stop_source source;
    auto standby = in_background([&] { return while_held(lock, source.get_token(), [](const auto&) { FAIL(); }); });
    EXPECT_FALSE(is_done(standby, 100ms));
    source.request_stop();
    EXPECT_FALSE(standby.get());
}

TEST_F(WhileHeld, ReleasesTheLockIfTheWorkThrows) {
    redis_lock lock{mine, "k"};
    EXPECT_THROW(while_held(lock, {}, [](const std::stop_token&) { throw std::out_of_range{"work"}; }),
                 std::out_of_range);
    EXPECT_TRUE(becomes_free("k"));
}

TEST_F(WhileHeld, ThrowsAnErrorThatWillNotPass) {
    redis.command({"RPUSH", "k", "data"});
    redis_lock lock{mine, "k"};
    EXPECT_TRUE(fails_with(errc::refused, [&] { return while_held(lock, {}, [](const auto&) { FAIL(); }); }));
}

} // namespace
} // namespace distlock::test
