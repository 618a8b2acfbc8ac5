// SPDX-License-Identifier: MIT
//
// Access rights, proxies and other clients.
#include "support/lock_test.hpp"
#include "support/stub_server.hpp"

#include <iterator>
#include <shared_mutex>
#include <sstream>

namespace distlock::test {
namespace {

/// Each kind of lock excludes others, and a waiter gets it when it is released.
void expect_every_lock_to_work(pool<>& one, pool<>& other) {
    const auto check = [&](auto& lock) {
        ASSERT_TRUE(lock.owns_lock());
        auto waiter = in_background([&] { return gets(other, "orders:1"); });
        EXPECT_FALSE(is_done(waiter, 200ms));
        EXPECT_TRUE(lock.extend());
        EXPECT_EQ(lock.release(), release_outcome::released);
        EXPECT_TRUE(is_done(waiter, slack));
        EXPECT_TRUE(waiter.get());
    };
    redis_lock fenced{one, "orders:1", {.fenced = true}};
    fenced.lock();
    check(fenced);
    read_write_lock reader{one, "orders:1"};
    reader.lock_shared();
    check(reader);
    semaphore permit{one, "orders:1", 2};
    permit.lock();
    check(permit);
    multi_lock both{one, {"orders:1", "orders:2"}};
    both.lock();
    check(both);
}

class AUser : public lock_test {
protected:
    void allow(const std::string& rule) {
        std::istringstream words{"ACL SETUSER locker on >secret resetchannels -@all " + rule};
        const auto answer = redis.command({std::istream_iterator<std::string>{words}, {}});
        ASSERT_FALSE(answer.is_error()) << answer.text();
    }

    const std::string for_a_lease = " +set +get +del +pexpire +pttl +eval +evalsha";
    const std::string for_a_line = " +time +exists +select +zadd +zrange +zrem +hget +hset +hdel +zcard +zscore"
                                   " +zremrangebyscore +pexpireat";
    pool<> one{server.url_unix(), {.user = "locker", .password = "secret"}};
    pool<> other{server.url_unix(), {.user = "locker", .password = "secret"}};
};

TEST_F(AUser, WithTheRuleOfTheGuideIsDeniedNothing) {
    allow("~orders:* ~{orders:* &distlock.* +info +subscribe +publish +pubsub|numsub +zrank" + for_a_lease +
          for_a_line);
    expect_every_lock_to_work(one, other);
    for (const auto& denial : redis.command({"ACL", "LOG"}).elements()) {
        ADD_FAILURE() << "denied: " << denial.elements().at(7).text();
    }
}

TEST_F(AUser, WithoutTheRightsForCallsCanUseEveryLock) {
    allow("~orders:* ~{orders:*" + for_a_lease + for_a_line);
    expect_every_lock_to_work(one, other);
}

TEST_F(AUser, WithoutTheRightsForTheLineTakesTurns) {
    for (const auto* const keys : {"~orders:1", "~*"}) {
        allow("resetkeys " + (keys + for_a_lease));
        section shared;
        on_threads(4, [&](int who) {
            redis_lock lock{who % 2 == 0 ? one : other, "orders:1"};
            for (int round = 0; round < 5; ++round) {
                lock.lock();
                shared.visit();
                EXPECT_TRUE(lock.extend());
                EXPECT_EQ(lock.release(), release_outcome::released);
            }
        });
        EXPECT_EQ(shared.most_at_once(), 1) << keys;
    }
}

TEST_F(AUser, ThatHasHadToPassItsOwnPlaceDoesNotHandTheLockToIt) {
    redis.set("k", "another", 60s);
    redis_lock lock{mine, "k"};
    auto locking = in_background([&] { lock.lock(); });
    EXPECT_TRUE(line_has(1));
    redis.command({"ACL", "SETUSER", "default", "-zadd"});
    EXPECT_TRUE(eventually([&] { return !redis.command({"ACL", "LOG"}).elements().empty(); }));
    redis.del("k");
    locking.get();
    redis.command({"ACL", "SETUSER", "default", "+zadd"});
    redis_lock heir{theirs, "k"};
    ASSERT_TRUE(heir.adopt(lock.detach()));
    EXPECT_EQ(heir.release(), release_outcome::released);
    EXPECT_FALSE(redis.exists("k"));
}

TEST_F(AUser, WithoutTheRightToTheKeyIsToldSo) {
    allow("~orders:*" + for_a_lease);
    redis_lock lock{one, "payments:1"};
    EXPECT_TRUE(fails_with(errc::refused, "NOPERM", [&] { lock.lock(); }));
}

/// Like Envoy: it knows only commands with keys, and sends each to the shard of its first key.
class AProxyWithShards : public lock_test {
private:
    stub_answer route(const resp::argv& argv) {
        const std::size_t first_key = argv[0].starts_with("EVAL") ? 3 : 1;
        if (argv.size() <= first_key || argv[0] == "SUBSCRIBE" || argv[0] == "INFO" || argv[0] == "ACL" ||
            argv[0] == "SCRIPT" || argv[0] == "CLIENT") {
            return reply::error("ERR unknown command '" + argv[0] + "'");
        }
        return (argv[first_key].contains("orders:2") ? second_ : first_).command(argv);
    }

    redis_server second_shard_;
    admin first_ = server.connect_admin();
    admin second_ = second_shard_.connect_admin();
    stub_server proxy_{[this](const resp::argv& argv) { return route(argv); }};

protected:
    pool<> one{proxy_.url_unix()};
    pool<> other{proxy_.url_unix()};
};

TEST_F(AProxyWithShards, AndWithoutSubscribeServesEveryLock) { expect_every_lock_to_work(one, other); }

TEST_F(AProxyWithShards, LetsAMultiLockExcludeALockOnItsSecondKey) {
    multi_lock both{one, {"orders:1", "orders:2"}};
    redis_lock second{other, "orders:2"};
    both.lock();
    EXPECT_FALSE(second.try_lock());
    EXPECT_EQ(both.release(), release_outcome::released);
    ASSERT_TRUE(second.try_lock());
    EXPECT_FALSE(both.try_lock());
}

using OtherClients = lock_test;

TEST_F(OtherClients, ThatUseSetNxTakeTurnsWithUs) {
    section shared;
    on_threads(4, [&](int who) {
        auto client = server.connect_admin();
        redis_lock lock{mine, "k"};
        for (int round = 0; round < 10; ++round) {
            if (who < 2) {
                const std::lock_guard guard{lock};
                shared.visit();
            } else {
                ASSERT_TRUE(
                    eventually([&] { return !client.command({"SET", "k", "x", "NX", "PX", "60000"}).is_nil(); }));
                shared.visit();
                EXPECT_TRUE(client.del("k"));
            }
        }
    });
    EXPECT_EQ(shared.most_at_once(), 1);
}

TEST_F(OtherClients, ReleaseWithoutAWordAndOurFirstWaiterSoonNotices) {
    constexpr int rounds = 8; // so that asking only each second would show
    const stopwatch time;
    for (int round = 0; round < rounds; ++round) {
        redis.set("k", "another client", 60s);
        auto waiter = rival("k");
        ASSERT_TRUE(line_has(1));
        redis.del("k");
        ASSERT_TRUE(waiter.get());
    }
    EXPECT_LT(time.elapsed(), rounds * 100ms + 2 * slack);
}

TEST_F(OtherClients, AreKeptOutByReaders) {
    read_write_lock lock{mine, "k"};
    const std::shared_lock reading{lock};
    EXPECT_TRUE(redis.command({"SET", "k", "another client", "NX", "PX", "60000"}).is_nil());
    EXPECT_EQ(redis.get("k"), "distlock.shared");
}

using ThePasswordChanges = lock_test;

TEST_F(ThePasswordChanges, AndOwnersAndWaitersGoOn) {
    std::atomic<int> version = 1;
    const auto password = [&] { return "secret-" + std::to_string(version); };
    redis.command({"ACL", "SETUSER", "locker", "on", ">" + password(), "~*", "&*", "+@all"});
    pool conn{server.url_unix(), {.credentials = [&] { return credentials{"locker", password()}; }}};
    redis_lock owner{conn, "k"};
    owner.lock();
    auto waiter = in_background([&] { return gets(conn, "k"); });
    ASSERT_TRUE(line_has(1));

    ++version;
    redis.command({"ACL", "SETUSER", "locker", "resetpass", ">" + password()});
    redis.command({"CLIENT", "KILL", "USER", "locker"});
    EXPECT_TRUE(owner.extend());
    EXPECT_EQ(owner.release(), release_outcome::released);
    EXPECT_TRUE(waiter.get());
}

} // namespace
} // namespace distlock::test
