// SPDX-License-Identifier: MIT
//
// Lock objects: moving them, sharing them among threads, and the two wrappers.
#include "support/lock_test.hpp"

#include <cerrno>
#include <optional>
#include <type_traits>

namespace distlock::test {
namespace {

template <class Lock>
concept movable_mutex =
    std::is_nothrow_move_constructible_v<Lock> && std::is_move_assignable_v<Lock> &&
    !std::is_copy_constructible_v<Lock> && requires(Lock& lock, const Lock& view, std::error_code& ec) {
        requires noexcept(lock.unlock()) && noexcept(view.owns_lock()) && noexcept(view.remaining());
        lock.lock(ec);
        lock.try_lock(std::stop_token{}, ec);
        lock.try_lock_for(1.5s, std::stop_token{});
        lock.try_lock_until(lease_clock::now(), ec);
    };
static_assert(movable_mutex<redis_lock<pool<>>> && movable_mutex<read_write_lock<pool<>>> &&
              movable_mutex<semaphore<pool<>>> && movable_mutex<multi_lock<pool<>>> &&
              movable_mutex<redlock<hiredis_connection>>);

using ALockObject = lock_test;

TEST_F(ALockObject, DoesNoIoUntilItIsUsed) {
    {
        redis_lock lock{mine, "k"};
        EXPECT_EQ(lock.key(), "k");
        EXPECT_FALSE(lock.owns_lock());
        lock.unlock();
    }
    EXPECT_EQ(redis.client_list().size(), 1U);
}

TEST_F(ALockObject, TakesItsLeaseAlongWhenItIsMoved) {
    std::optional<redis_lock<pool<>>> source{std::in_place, mine, "k"};
    source->lock();
    const auto lost = source->stop_token();
    auto target = std::move(*source);
    EXPECT_FALSE(source->owns_lock());
    source.reset();
    EXPECT_TRUE(eventually([&, before = target.valid_until()] { return target.valid_until() > before; }));
    EXPECT_EQ(redis.get("k"), target.token());
    redis.del("k");
    EXPECT_TRUE(eventually([&] { return lost.stop_requested(); }));
}

TEST_F(ALockObject, ReleasesItsLeaseWhenAnotherIsAssignedToIt) {
    redis_lock first{mine, "a"};
    redis_lock second{mine, "b"};
    first.lock();
    second.lock();
    first = std::move(second);
    EXPECT_TRUE(becomes_free("a"));
    EXPECT_EQ(first.key(), "b");
    EXPECT_EQ(first.release(), release_outcome::released);
}

TEST_F(ALockObject, CanBeUnlockedByAThreadThatItWasMovedTo) {
    redis_lock lock{mine, "k"};
    lock.lock();
    EXPECT_EQ(in_background([moved = std::move(lock)]() mutable { return moved.release(); }).get(),
              release_outcome::released);
}

TEST_F(ALockObject, KeepsASecondThreadOutEvenAfterTheLeaseHasRunOut) {
    redis_lock lock{mine, "k", {.ttl = 1s}};
    lock.lock();
    auto second = in_background([&] {
        EXPECT_FALSE(lock.try_lock());
        EXPECT_FALSE(lock.try_lock_for(10ms));
        lock.lock();
        return lock.release();
    });
    EXPECT_TRUE(becomes_free("k"));
    EXPECT_FALSE(is_done(second, 200ms));
    lock.unlock();
    EXPECT_EQ(second.get(), release_outcome::released);
}

TEST_F(ALockObject, AStopEndsASecondThreadsWait) {
    redis_lock lock{mine, "k"};
    const std::lock_guard guard{lock};
    std::stop_source source;
    auto second = in_background([&] { return fails_with(errc::cancelled, [&] { lock.lock(source.get_token()); }); });
    EXPECT_FALSE(is_done(second, 50ms));
    source.request_stop();
    EXPECT_TRUE(second.get());
    EXPECT_TRUE(lock.owns_lock());
}

TEST_F(ALockObject, LeavesErrnoAloneInUnlock) {
    redis_lock lock{mine, "k"};
    lock.lock();
    server.kill9();
    errno = EDOM;
    lock.unlock();
    EXPECT_EQ(errno, EDOM);
}

class ProcessLock : public lock_test {
protected:
    using shared_lock = process_lock<redis_lock<pool<>>>;

    /// Returns what `look` returns in a thread that was waiting when this one unlocked.
    template <class Look>
    static auto next_thread_sees(shared_lock& lock, Look look) {
        auto next = in_background([&] {
            const std::lock_guard guard{lock};
            return look();
        });
        EXPECT_FALSE(is_done(next, 500ms));
        lock.unlock();
        return next.get();
    }
};

TEST_F(ProcessLock, PassesOneLeaseFromThreadToThread) {
    shared_lock lock{mine, "k", {}, {.longest_run = 1h}};
    lock.lock();
    const std::string token{lock.token()};
    EXPECT_EQ(next_thread_sees(lock, [&] { return std::string{lock.token()}; }), token);
    EXPECT_TRUE(becomes_free("k"));
}

TEST_F(ProcessLock, GivesEachThreadItsOwnFencingNumber) {
    shared_lock lock{mine, "k", {.fenced = true}, {.longest_run = 1h}};
    lock.lock();
    const auto number = lock.fence();
    EXPECT_GT(next_thread_sees(lock, [&] { return lock.fence(); }), number);
}

TEST_F(ProcessLock, DoesNotPassALostLeaseOn) {
    shared_lock lock{mine, "k", {}, {.longest_run = 1h}};
    lock.lock();
    redis.del("k");
    EXPECT_FALSE(lock.extend());
    EXPECT_TRUE(next_thread_sees(lock, [&] { return lock.owns_lock() && lock.extend(); }));
}

TEST_F(ProcessLock, DoesNotPassOnALeaseThatIsMostlyOver) {
    shared_lock lock{mine, "k", {.ttl = 900ms}, {.longest_run = 1h}};
    lock.lock();
    const std::string token{lock.token()};
    EXPECT_NE(next_thread_sees(lock, [&] { return std::string{lock.token()}; }), token);
}

TEST_F(ProcessLock, LetsAnotherProcessInHoweverBusyItsThreadsAre) {
    for (const auto run : {50ms, 0ms}) {
        shared_lock lock{mine, "k", {}, {.longest_run = run}};
        section shared;
        std::atomic<bool> is_over = false;
        auto threads = in_background([&] {
            on_threads(4, [&](int) {
                while (!is_over) {
                    const std::lock_guard guard{lock};
                    shared.visit();
                }
            });
        });
        redis_lock other{theirs, "k"};
        for (int round = 0; round < 3; ++round) {
            EXPECT_TRUE(eventually([&, enough = shared.visits() + 10] { return shared.visits() >= enough; }));
            const std::unique_lock guard{other, patience};
            EXPECT_TRUE(guard.owns_lock());
            shared.visit();
        }
        is_over = true;
        threads.get();
        EXPECT_EQ(shared.most_at_once(), 1);
    }
}

TEST_F(ProcessLock, BelongsToTheThreadThatLockedIt) {
    shared_lock lock{mine, "k"};
    const std::lock_guard guard{lock};
    in_background([&] {
        EXPECT_FALSE(lock.owns_lock());
        EXPECT_FALSE(lock.try_lock());
        EXPECT_FALSE(lock.try_lock_for(20ms));
        lock.unlock();
        EXPECT_TRUE(fails_with(errc::not_held, [&] { return lock.release(); }));
        EXPECT_TRUE(fails_with(errc::not_held, [&] { return lock.extend(); }));
    }).get();
    EXPECT_TRUE(lock.extend());
}

TEST_F(ProcessLock, EachThreadsWaitEndsAtItsOwnDeadline) {
    redis.set("k", "another", 60s);
    shared_lock lock{mine, "k"};
    auto patient = in_background([&] { return std::unique_lock{lock, patience}.owns_lock(); });
    ASSERT_TRUE(line_has(1));
    EXPECT_FALSE(lock.try_lock_for(50ms));
    redis.del("k");
    EXPECT_TRUE(patient.get());
}

TEST_F(ProcessLock, InAnOutageItsThreadsFailTogether) {
    server.kill9();
    shared_lock lock{mine, "k", {.give_up_after = 1s}};
    const stopwatch time;
    on_threads(8, [&](int) { EXPECT_TRUE(fails_with(errc::unreachable, [&] { lock.lock(); })); });
    EXPECT_LT(time.elapsed(), 2s + slack);
}

class RecursiveLock : public lock_test {
protected:
    redis_lock<pool<>> inner{mine, "k", {.fenced = true}};
    recursive_lock<redis_lock<pool<>>> lock{inner};
};

TEST_F(RecursiveLock, AllLevelsShareOneLeaseAndTheLastReleasesIt) {
    lock.lock();
    const auto number = lock.fence();
    ASSERT_TRUE(lock.try_lock());
    ASSERT_TRUE(lock.try_lock_for(1ms));
    EXPECT_EQ(lock.depth(), 3U);
    EXPECT_EQ(lock.fence(), number);
    lock.unlock();
    EXPECT_EQ(lock.release(), std::nullopt);
    EXPECT_TRUE(lock.extend());
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_EQ(lock.depth(), 0U);
}

TEST_F(RecursiveLock, AFailedTryCountsNoLevel) {
    redis.set("k", "another", 60s);
    EXPECT_FALSE(lock.try_lock());
    EXPECT_EQ(lock.depth(), 0U);
}

TEST_F(RecursiveLock, BeginsNoInnerLevelOfALostLease) {
    lock.lock();
    redis.del("k");
    EXPECT_FALSE(lock.extend());
    EXPECT_TRUE(fails_with(errc::not_held, [&] { lock.lock(); }));
    EXPECT_EQ(lock.depth(), 1U);
    lock.unlock();
    EXPECT_TRUE(lock.try_lock_for(patience));
}

TEST_F(RecursiveLock, ASecondThreadWaitsForTheLastLevel) {
    lock.lock();
    lock.lock();
    auto second = in_background([&] {
        EXPECT_FALSE(lock.try_lock());
        const std::lock_guard guard{lock};
        return lock.depth();
    });
    lock.unlock();
    EXPECT_FALSE(is_done(second, 500ms));
    lock.unlock();
    EXPECT_EQ(second.get(), 1U);
}

TEST_F(RecursiveLock, ItsDestructorReleasesAllLevels) {
    {
        recursive_lock again{inner};
        again.lock();
        again.lock();
    }
    EXPECT_TRUE(becomes_free("k"));
}

TEST_F(RecursiveLock, CanWrapAProcessLock) {
    process_lock shared{inner};
    section inside;
    on_threads(3, [&](int) {
        recursive_lock again{shared};
        for (int round = 0; round < 10; ++round) {
            const std::lock_guard outer_level{again};
            const std::lock_guard inner_level{again};
            inside.visit();
        }
    });
    EXPECT_EQ(inside.most_at_once(), 1);
}

} // namespace
} // namespace distlock::test
