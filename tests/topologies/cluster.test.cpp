// SPDX-License-Identifier: MIT
#include "helpers.hpp"

#include "support/cluster.hpp"

#include <shared_mutex>

namespace distlock::test {
namespace {

class Cluster : public ::testing::Test {
protected:
    static constexpr std::uint16_t slot = 3300; // of the key "b", at node 0. "c" is at node 1, and "a" at node 2

    bool replica_takes_over() {
        return eventually([&] { return nodes.master_of(slot, 1) == 3 && at_replica.info("role") == "master"; },
                          failover_time);
    }
    void begin_to_move() {
        ASSERT_TRUE(at_target.command({"CLUSTER", "SETSLOT", "3300", "IMPORTING", nodes.id(0)}).is_status("OK"));
        ASSERT_TRUE(at_master.command({"CLUSTER", "SETSLOT", "3300", "MIGRATING", nodes.id(1)}).is_status("OK"));
    }

    /// Threads of both connections visit the section, while the slot goes round the masters.
    template <class Visit>
    void move_under(const section& inside, Visit visit) {
        std::atomic<bool> is_over = false;
        auto work = in_background([&] {
            on_threads(4, [&](int thread) {
                while (!is_over) {
                    visit(thread % 2 == 0 ? mine : theirs, thread);
                }
            });
        });
        const auto goes_on = [&] {
            return eventually([&, before = inside.visits()] { return inside.visits() > before + 20; }, failover_time);
        };
        for (std::size_t from = 0; from < 3 && !is_done(work); ++from) {
            EXPECT_TRUE(goes_on());
            EXPECT_NO_THROW(nodes.migrate(slot, from, (from + 1) % 3));
        }
        EXPECT_TRUE(is_done(work) || goes_on());
        is_over = true;
        work.get();
    }

    cluster nodes;
    admin at_master = nodes.connect_admin(0);
    admin at_replica = nodes.connect_admin(3);
    admin at_target = nodes.connect_admin(1);
    cluster_connection mine{{nodes.urls()[0]}};
    cluster_connection theirs{nodes.urls()};
};

TEST_F(Cluster, EachKeyGoesToItsMasterEvenIfTheSeedsAreReplicasOrHang) {
    nodes.node(4).suspend();
    pool redis{cluster_connection{{nodes.urls()[4], nodes.urls()[5]}, {.connect_timeout = 1min}}};
    multi_lock all{redis, {"a", "b", "c"}, {.fenced = true}};
    ASSERT_TRUE(all.try_lock());
    EXPECT_TRUE(at_master.exists("b") && at_target.exists("c") && nodes.connect_admin(2).exists("a"));
    EXPECT_FALSE(gets(theirs, "c", 0ms));
    EXPECT_EQ(all.release(), release_outcome::released);
    EXPECT_TRUE(gets(theirs, "c") && gets(theirs, "a}b") && gets(theirs, "x{b}y"));
    EXPECT_FALSE(at_master.command({"INFO", "errorstats"}).text().contains("MOVED"));
}

TEST_F(Cluster, APlannedFailoverTakesOwnersAndWaitersAlong) {
    redis_lock owner{mine, "b", {.fenced = true, .replicas = 1, .replica_timeout = patience}};
    owner.lock();
    const auto fence = owner.fence();
    auto waiter = in_background([&] { return next_fence(theirs, "b"); });
    ASSERT_TRUE(eventually([&] { return waiting(at_master) == 1; }));
    at_replica.command({"CLUSTER", "FAILOVER"});
    ASSERT_TRUE(replica_takes_over());
    EXPECT_TRUE(is_renewed(owner));
    EXPECT_TRUE(eventually([&] { return at_replica.command({"PUBSUB", "CHANNELS"}).elements().size() == 1; }));
    EXPECT_FALSE(is_done(waiter));
    EXPECT_EQ(owner.release(), release_outcome::released);
    EXPECT_GT(waiter.get(), fence);
}

TEST_F(Cluster, TheOnlySeedCrashesAndItsReplicaLacksALockAndARelease) {
    auto idle = theirs.another();
    redis_lock released{idle, "{b}released", {.ttl = 5min, .replicas = 1, .replica_timeout = patience}};
    released.lock();
    cut_replication(at_master, at_replica);
    ASSERT_EQ(released.release(), release_outcome::released);
    ASSERT_TRUE(gets(idle, "c"));
    redis_lock owner{mine, "b", {.ttl = 5min, .watchdog = mine.watchdog()}};
    owner.lock();
    auto rival = in_background([&] { return next_fence(theirs, "b"); });
    ASSERT_TRUE(eventually([&] { return waiting(at_master) == 1; }));
    ASSERT_EQ(at_replica.keys("{b}released").size(), 1U);
    nodes.node(0).kill9();
    ASSERT_TRUE(replica_takes_over());
    EXPECT_TRUE(eventually([&] { return at_replica.keys("{b}released").empty(); }, 3s + slack));
    EXPECT_TRUE(eventually([&] { return owner.lost() != loss_reason::none; }));
    EXPECT_FALSE(is_done(rival, 3s));
    owner.unlock();
    EXPECT_GT(rival.get(), 0U);
}

TEST_F(Cluster, AMasterHangsAndItsLeasesLive) {
    redis_lock owner{mine, "b", {.replicas = 1, .replica_timeout = patience}};
    owner.lock();
    nodes.node(0).suspend();
    ASSERT_TRUE(replica_takes_over());
    EXPECT_TRUE(is_renewed(owner));
    EXPECT_EQ(owner.release(), release_outcome::released);
}

TEST_F(Cluster, ASlotThatMovesIsNoFailoverAndItsWaitersAreCalledThere) {
    redis_lock owner{mine, "b"};
    owner.lock();
    auto waiter = in_background([&] { return gets(theirs, "b", failover_time); });
    ASSERT_TRUE(eventually([&] { return waiting(at_master) == 1; }));
    nodes.migrate(slot, 0, 1);
    EXPECT_TRUE(gets(mine, "{b}other", 0ms));
    EXPECT_TRUE(eventually([&] { return at_target.command({"PUBSUB", "CHANNELS"}).elements().size() == 1; }));
    EXPECT_EQ(owner.release(), release_outcome::released);
    EXPECT_TRUE(waiter.get());
}

TEST_F(Cluster, LocksWorkWhileASlotIsHalfMoved) {
    redis_lock owner{mine, "b"};
    owner.lock();
    begin_to_move();
    at_master.command({"MIGRATE", "127.0.0.1", std::to_string(nodes.node(1).port()), "b", "0", "5000"});
    EXPECT_TRUE(is_renewed(owner));
    EXPECT_FALSE(gets(theirs, "b", 50ms));
    EXPECT_EQ(owner.release(), release_outcome::released);
    redis_lock replicated{theirs, "b", {.replicas = 1, .replica_timeout = patience}};
    EXPECT_TRUE(replicated.try_lock_for(patience));
    EXPECT_EQ(at_target.keys("b").size(), 1U);
}

TEST_F(Cluster, AReaderIsNotShownAsGoneWhileItsSlotMoves) {
    read_write_lock catalogue{mine, "b"};
    const std::shared_lock reading{catalogue};
    begin_to_move();
    auto seen = in_background([&] { return inspect(theirs, "b"); });
    EXPECT_FALSE(is_done(seen, 300ms));
    nodes.migrate(slot, 0, 1);
    EXPECT_EQ(seen.get().value().holders.size(), 1U);
}

TEST_F(Cluster, ErrorsNameTheNodeThatIsDeadAndTheUrlThatWouldListAll) {
    pool one_node{nodes.urls()[1]};
    std::error_code ec;
    std::string why;
    EXPECT_TRUE(list_locks(one_node, "*", ec, &why).empty());
    EXPECT_TRUE(why.contains("redis+cluster://")) << why;

    redis_lock lock{mine, "c"};
    nodes.node(1).kill9();
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_TRUE(lock.last_error().contains(std::to_string(nodes.node(1).port()))) << lock.last_error();
}

TEST_F(Cluster, ASlotMovesUnderABusyFencedLock) {
    section inside;
    std::atomic<std::uint64_t> last = 0;
    move_under(inside, [&](cluster_connection& redis, int) {
        redis_lock lock{redis, "b", {.fenced = true}};
        lock.lock();
        EXPECT_LT(last.exchange(lock.fence()), lock.fence());
        inside.visit();
        EXPECT_EQ(lock.release(), release_outcome::released);
    });
    EXPECT_EQ(inside.most_at_once(), 1);
}

TEST_F(Cluster, ASlotMovesUnderBusyPlainLocksAndMultiLocks) {
    section inside;
    move_under(inside, [&](cluster_connection& redis, int thread) {
        redis_lock one{redis, "b"};
        multi_lock two{redis, {"a", "b"}};
        thread < 2 ? one.lock() : two.lock();
        inside.visit();
    });
    EXPECT_EQ(inside.most_at_once(), 1);
}

TEST_F(Cluster, ASlotMovesUnderBusyReadersWritersAndPermits) {
    section writers;
    section permits;
    std::atomic<int> readers = 0;
    move_under(writers, [&](cluster_connection& redis, int thread) {
        read_write_lock lock{redis, "b"};
        if (thread < 2) {
            const std::shared_lock reading{lock};
            ++readers;
            std::this_thread::sleep_for(200us);
            --readers;
        } else {
            const std::lock_guard writing{lock};
            writers.visit([&] { EXPECT_EQ(readers, 0); });
        }
        semaphore two{redis, "{b}permits", 2};
        const std::lock_guard permit{two};
        permits.visit();
    });
    EXPECT_EQ(writers.most_at_once(), 1);
    EXPECT_LE(permits.most_at_once(), 2);
}

TEST(Clusters, ANodeThatAnnouncesNoHostIsReachedWhereItWasAsked) {
    const redis_server node{{.cluster = true}};
    node.serve_slots();
    node.connect_admin().command({"CONFIG", "SET", "cluster-preferred-endpoint-type", "unknown-endpoint"});
    pool redis{"redis+cluster://127.0.0.1:" + std::to_string(node.port())};
    EXPECT_TRUE(gets(redis, "k"));
}

TEST(Clusters, TheErrorSaysWhyNoMapIsKnown) {
    redis_server plain;
    cluster_connection redis{{plain.url_tcp()}};
    EXPECT_TRUE(fails_with(errc::refused, "cluster support disabled", [&] { redis_lock{redis, "k"}.lock(); }));
    plain.kill9();
    EXPECT_TRUE(fails_with(errc::unreachable, "refused", [&] { return redis_lock{redis, "k"}.try_lock(); }));
}

} // namespace
} // namespace distlock::test
