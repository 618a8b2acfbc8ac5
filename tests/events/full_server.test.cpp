// SPDX-License-Identifier: MIT
#include "support/lock_test.hpp"

namespace distlock::test {
namespace {

class TheServerIsFull : public lock_test {
protected:
    void make_it_a_cache() {
        redis.command({"CONFIG", "SET", "maxmemory", "8mb"});
        redis.command({"CONFIG", "SET", "maxmemory-policy", "volatile-lru"});
    }
    /// Fills the cache, and keeps writing to it.
    std::jthread keep_evicting() {
        std::jthread writer{[this](const std::stop_token& stop) {
            auto client = server.connect_admin();
            for (int i = 0; !stop.stop_requested(); ++i) {
                client.command({"SET", "page:" + std::to_string(i), std::string(200'000, 'x'), "EX", "3600"});
                std::this_thread::sleep_for(5ms);
            }
        }};
        EXPECT_TRUE(eventually([&] { return redis.info("evicted_keys") != "0"; }));
        return writer;
    }
};

TEST_F(TheServerIsFull, WithoutMemoryTheErrorNamesTheSettingAndOwnersGoOn) {
    redis_lock held{mine, "held"};
    held.lock();
    redis.command({"CONFIG", "SET", "maxmemory", "1"});
    redis_lock lock{mine, "k"};
    EXPECT_TRUE(fails_with(errc::refused, "maxmemory", [&] { lock.lock(); }));
    EXPECT_TRUE(held.extend());
    EXPECT_EQ(held.release(), release_outcome::released);
}

TEST_F(TheServerIsFull, WhileItEvictsKeysItGrantsNoLocks) {
    make_it_a_cache();
    const auto writer = keep_evicting();
    redis_lock lock{mine, "k"};
    EXPECT_TRUE(fails_with(errc::refused, "noeviction", [&] { lock.lock(); }));
    EXPECT_TRUE(fails_with(errc::refused, "allow_eviction", [&] { return lock.try_lock(); }));
}

TEST_F(TheServerIsFull, AConnectionInUseNoticesThatEvictionBegins) {
    make_it_a_cache();
    ASSERT_TRUE(gets(mine, "k")) << "the policy alone is no reason to refuse";
    const auto writer = keep_evicting();
    redis_lock lock{mine, "k"};
    std::error_code ec;
    EXPECT_TRUE(eventually(
        [&] {
            if (lock.try_lock(ec)) {
                lock.unlock();
            }
            return ec == errc::refused && lock.last_error().contains("noeviction");
        },
        2s + slack));
}

TEST_F(TheServerIsFull, EvictionCanBeAccepted) {
    make_it_a_cache();
    const auto writer = keep_evicting();
    pool daring{server.url_unix(), {.allow_eviction = true}};
    EXPECT_TRUE((redis_lock{daring, "k"}.try_lock()));
}

TEST_F(TheServerIsFull, WithTooManyClientsTheErrorNamesTheSetting) {
    redis.command({"CONFIG", "SET", "maxclients", "1"});
    pool conn{server.url_tcp()};
    redis_lock lock{conn, "k", {.give_up_after = 1s}};
    std::error_code ec;
    lock.lock(ec);
    EXPECT_TRUE(ec);
    EXPECT_TRUE(lock.last_error().contains("maxclients")) << lock.last_error();
    redis.command({"CONFIG", "SET", "maxclients", "100"});
    EXPECT_TRUE(gets(conn, "k"));
}

TEST_F(TheServerIsFull, AWaiterNeedsNoSecondSocket) {
    redis.set("k", "another client", 60s);
    redis.command({"CONFIG", "SET", "maxclients", "2"});
    auto waiter = rival("k");
    ASSERT_TRUE(line_has(1));
    redis.del("k");
    EXPECT_TRUE(waiter.get());
}

} // namespace
} // namespace distlock::test
