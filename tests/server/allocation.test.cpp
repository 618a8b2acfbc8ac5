// SPDX-License-Identifier: MIT
//
// After a few cycles, locking and unlocking allocates no more memory with operator new. hiredis allocates its replies
// with malloc, which is not counted; operator new is used by the library alone.
#include "support/allocations.hpp"
#include "support/in_a_fork.hpp"
#include "support/server_test.hpp"

#include "distlock/cluster.hpp"
#include "distlock/hiredis.hpp"
#include "distlock/redis_lock.hpp"
#include "distlock/redlock.hpp"
#include "distlock/watchdog.hpp"

#include <gtest/gtest.h>

#include <array>
#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <new>
#include <string>
#include <string_view>
#include <system_error>

namespace distlock::test {
namespace {

class Allocation : public server_test {
protected:
    /// Counts the allocations of 100 calls of `cycle`, after 3 calls to warm up.
    static std::uint64_t steady(const std::function<void()>& cycle) {
        for (int i = 0; i < 3; ++i) {
            cycle();
        }
        const allocation_counter counter;
        for (int i = 0; i < 100; ++i) {
            cycle();
        }
        return counter.count();
    }

    // Too long to fit into a std::string without an allocation.
    const std::string key_ = "allocation:" + std::string(40, 'k');
    const lock_options options_{.owner = "a label that is longer than any short string"};
};

TEST_F(Allocation, TheCounterSeesOneMore) {
    if (!test::allocations_are_ours) {
        GTEST_SKIP() << "this sanitizer has its own operator new";
    }
    hiredis_connection redis{server().url_unix()};
    redis_lock lock{redis, key_, options_};
    EXPECT_EQ(steady([&] {
                  lock.lock();
                  const std::string copy{lock.token()};
                  EXPECT_FALSE(copy.empty());
                  lock.unlock();
              }),
              100U);
}

TEST_F(Allocation, NoneForLockAndUnlockOnAUnixSocket) {
    hiredis_connection redis{server().url_unix()};
    redis_lock lock{redis, key_, options_};
    EXPECT_EQ(steady([&] {
                  lock.lock();
                  lock.unlock();
              }),
              0U);
    EXPECT_EQ(lock.last_release(), release_outcome::released);
}

TEST_F(Allocation, NoneForLockAndReleaseOnAUnixSocket) {
    hiredis_connection redis{server().url_unix()};
    redis_lock lock{redis, key_, options_};
    EXPECT_EQ(steady([&] {
                  lock.lock();
                  EXPECT_EQ(lock.release(), release_outcome::released);
              }),
              0U);
}

TEST_F(Allocation, NoneOverTcp) {
    hiredis_connection redis{server().url_tcp()};
    redis_lock lock{redis, key_, options_};
    EXPECT_EQ(steady([&] {
                  lock.lock();
                  lock.unlock();
                  lock.lock();
                  EXPECT_EQ(lock.release(), release_outcome::released);
              }),
              0U);
}

TEST_F(Allocation, NoneOverABorrowedContext) {
    const std::unique_ptr<redisContext, decltype(&redisFree)> context{redisConnectUnix(server().socket_path().c_str()),
                                                                      &redisFree};
    ASSERT_NE(context, nullptr);
    hiredis_ref redis{context.get()};
    redis_lock lock{redis, key_, options_};
    EXPECT_EQ(steady([&] {
                  lock.lock();
                  lock.unlock();
                  lock.lock();
                  EXPECT_EQ(lock.release(), release_outcome::released);
              }),
              0U);
}

TEST_F(Allocation, NoneForExtend) {
    hiredis_connection redis{server().url_unix()};
    redis_lock lock{redis, key_, options_};
    lock.lock();
    EXPECT_EQ(steady([&] { EXPECT_TRUE(lock.extend()); }), 0U);
    EXPECT_EQ(lock.release(), release_outcome::released);
}

/// Constructs a watchdog and a lock, with each allocation failing in turn. Returns how many there are.
template <template <class...> class Lock, class Conn>
std::uint64_t failures_survived(Conn& conn) {
    for (std::uint64_t n = 1;; ++n) {
        const failing_allocation one{n};
        try {
            watchdog renews{conn};
            const Lock lock{conn, "k", {.watchdog = &renews}};
        } catch (const std::bad_alloc&) { // as it should
        }
        if (!one.has_failed()) {
            return n - 1;
        }
    }
}

TEST_F(Allocation, OneThatFailsInAConstructorThrows) {
    if (!test::allocations_are_ours) {
        GTEST_SKIP() << "this sanitizer has its own operator new";
    }
    hiredis_connection redis{server().url_unix()};
    EXPECT_GT(failures_survived<redis_lock>(redis), 0U);
    cluster_connection cluster{{server().url_tcp()}};
    EXPECT_GT(failures_survived<redis_lock>(cluster), 0U);
    quorum<hiredis_connection> masters{{server().url_unix()}};
    EXPECT_GT(failures_survived<redlock>(masters), 0U);
}

// A watchdog's thread drops its connection because memory has run out, and nothing there would catch a second failure.
TEST_F(Allocation, OneThatFailsDoesNotKeepAConnectionFromBeingDropped) {
    if (!test::allocations_are_ours) {
        GTEST_SKIP() << "this sanitizer has its own operator new";
    }
    hiredis_connection redis{server().url_unix()};
    const auto connection_id = [&] {
        const std::array<std::string_view, 2> argv{"CLIENT", "ID"};
        std::error_code ec;
        const auto id = redis.execute(argv, lease_clock::now() + std::chrono::seconds{30}, ec);
        EXPECT_FALSE(ec);
        return id;
    };
    const auto before = connection_id();
    {
        const failing_allocation one{1};
        redis.drop();
        EXPECT_TRUE(one.has_failed());
    }
    EXPECT_NE(connection_id(), before);
}

TEST_F(Allocation, OneThatFailsInAForkedChildDoesNotReleaseTheParentsLock) {
    if (!test::allocations_are_ours) {
        GTEST_SKIP() << "this sanitizer has its own operator new";
    }
    using namespace std::chrono_literals;
    hiredis_connection redis{server().url_unix()};
    redis_lock lock{redis, key_, {.ttl = 1h}};
    // After a wait, the next one begins in the line. That allocates memory before it makes a token.
    ask({"SET", key_, "another", "PX", "300"});
    lock.lock();
    constexpr int none_has_failed = 1;
    int result = 0;
    for (std::uint64_t n = 1; result == 0; ++n) {
        result = in_a_fork([&] {
            bool has_failed = false;
            try {
                const failing_allocation one{n};
                std::error_code ec;
                has_failed = lock.try_lock_for(1ms, ec) || one.has_failed();
            } catch (const std::bad_alloc&) {
                has_failed = true;
            }
            redis_lock later{redis, "later"};
            later.lock();
            later.release();
            return has_failed ? 0 : none_has_failed;
        });
        ASSERT_EQ(ask({"GET", key_}).text(), lock.token()) << n;
    }
    EXPECT_EQ(result, none_has_failed);
    EXPECT_EQ(lock.release(), release_outcome::released);
}

} // namespace
} // namespace distlock::test
