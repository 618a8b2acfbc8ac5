// SPDX-License-Identifier: MIT
#include "helpers.hpp"

#include "support/child_process.hpp"
#include "support/sentinel.hpp"

#include <deque>

namespace distlock::test {
namespace {

/// A master, its replica, and a sentinel that may decide alone.
class Sentinel : public ::testing::Test {
protected:
    void SetUp() override {
        ASSERT_TRUE(eventually([&] { return at_replica.info("master_link_status") == "up"; }, failover_time));
        watcher.emplace(master.port(), 1, std::vector<std::string>{"sentinel down-after-milliseconds mymaster 2000"});
        ASSERT_TRUE(eventually([&] { return field("REPLICAS", "master-link-status") == "ok"; }, failover_time));
        mine.emplace(std::vector{watcher->url()}, "mymaster");
        theirs.emplace(std::vector{watcher->url()}, "mymaster");
    }

    std::string field(const std::string& of, std::string_view name) const {
        const auto got = watcher->connect_admin().command({"SENTINEL", of, "mymaster"});
        const auto& all = (of == "REPLICAS" && !got.elements().empty() ? got.elements()[0] : got).elements();
        const auto found =
            std::ranges::find(all, name, [](const reply& each) { return std::string_view{each.text()}; });
        return found == all.end() ? "" : std::next(found)->text();
    }
    bool names_replica() const {
        const auto got = watcher->connect_admin().command({"SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"});
        return got.elements().at(1).text() == std::to_string(replica.port());
    }
    bool replica_is_named() {
        at_replica = replica.connect_admin(); // the promotion closes all connections; this one opens at its first use
        return eventually([this] { return names_replica(); }, failover_time);
    }
    bool is_at_replica(sentinel_connection& redis) {
        return execute(redis, {"INFO", "server"}).text().contains(at_replica.info("run_id"));
    }
    bool begins_failover() const {
        auto asked = watcher->connect_admin();
        return eventually([&] { return asked.command({"SENTINEL", "FAILOVER", "mymaster"}).is_status("OK"); });
    }
    bool fails_over() { return begins_failover() && replica_is_named(); }

    redis_server master{{.args = {"--repl-diskless-sync-delay", "0"}}};
    redis_server replica{{.args = {"--replicaof", "127.0.0.1", std::to_string(master.port())}}};
    admin at_master = master.connect_admin();
    admin at_replica = replica.connect_admin();
    std::optional<sentinel> watcher;
    std::optional<sentinel_connection> mine;
    std::optional<sentinel_connection> theirs;
};

TEST_F(Sentinel, APlannedFailoverTakesOwnersAndWaitersAlong) {
    redis_lock owner{*mine, "k", {.fenced = true, .replicas = 1, .replica_timeout = patience}};
    owner.lock();
    const auto fence = owner.fence();
    auto waiter = in_background([&] { return next_fence(*theirs, "k"); });
    ASSERT_TRUE(eventually([&] { return waiting(at_replica) == 1; }));
    ASSERT_TRUE(fails_over());
    EXPECT_TRUE(is_renewed(owner));
    EXPECT_TRUE(
        eventually([&] { return at_replica.command({"PUBSUB", "CHANNELS", "distlock.*"}).elements().size() == 1; }));
    EXPECT_FALSE(is_done(waiter));
    EXPECT_EQ(owner.release(), release_outcome::released);
    EXPECT_GT(waiter.get(), fence);
}

TEST_F(Sentinel, TheMasterCrashesAndEveryLockFollows) {
    redis_lock owner{*mine, "k", {.ttl = 5min, .fenced = true, .watchdog = mine->watchdog()}};
    redis_lock brief{*mine, "brief", {.ttl = 5min}};
    std::lock(owner, brief);
    const auto fence = owner.fence();
    auto waiter = in_background([&] { return next_fence(*theirs, "k"); });
    ASSERT_TRUE(eventually([&] { return waiting(at_replica) == 1; }));
    master.kill9();
    brief.unlock();
    ASSERT_TRUE(replica_is_named());
    EXPECT_TRUE(eventually([&] { return !at_replica.exists("brief"); }, 3s + slack));
    EXPECT_TRUE(is_renewed(owner));
    EXPECT_EQ(owner.release(), release_outcome::released);
    EXPECT_GT(waiter.get(), fence);
}

TEST_F(Sentinel, AStandbyThatStartsWhileTheMasterIsDeadWaitsForTheNextOne) {
    master.kill9();
    redis_lock standby{*mine, "k", {.give_up_after = 600ms}};
    EXPECT_TRUE(while_held(standby, {}, [](const std::stop_token&) {}));
}

TEST_F(Sentinel, TheNewMasterLacksALockAndItsOwnerStaysAlone) {
    ASSERT_TRUE(gets(*theirs, "warm-up"));
    cut_replication(at_master, at_replica);
    redis_lock owner{*mine, "k"};
    owner.lock();
    auto rival = in_background([&] { return gets(*theirs, "k", failover_time); });
    ASSERT_TRUE(fails_over());
    EXPECT_TRUE(eventually([&] { return owner.lost() != loss_reason::none; }));
    EXPECT_FALSE(is_done(rival, 3s));
    EXPECT_TRUE(at_replica.exists("k"));
    owner.unlock();
    EXPECT_TRUE(rival.get());
}

TEST_F(Sentinel, TheNewMasterLacksAReleaseOfAnIdleConnection) {
    redis_lock lock{*mine, "k", {.ttl = 5min, .replicas = 1, .replica_timeout = patience}};
    lock.lock();
    cut_replication(at_master, at_replica);
    ASSERT_EQ(lock.release(), release_outcome::released);
    ASSERT_TRUE(at_replica.exists("k"));
    EXPECT_TRUE(
        fails_with(errc::not_replicated, [&] { return redis_lock{*theirs, "other", {.replicas = 1}}.try_lock(); }));
    ASSERT_TRUE(fails_over());
    EXPECT_TRUE(eventually([&] { return !at_replica.exists("k"); }, 3s + slack));
}

TEST_F(Sentinel, NoLockThatIsTakenDuringAFailoverHasTwoOwners) {
    ASSERT_TRUE(gets(*mine, "warm-up") && gets(*theirs, "warm-up"));
    ASSERT_TRUE(begins_failover());
    std::deque<redis_lock<sentinel_connection>> held;
    ASSERT_TRUE(eventually(
        [&] {
            static_cast<void>(held.emplace_back(*mine, std::to_string(held.size())).try_lock_for(20ms));
            return names_replica();
        },
        failover_time));
    ASSERT_TRUE(replica_is_named());
    ASSERT_TRUE(eventually([&] { return is_at_replica(*theirs); }));
    ASSERT_TRUE(gets(*theirs, "warm-up"));
    for (const auto& each : held) {
        redis_lock rival{*theirs, std::string{each.key()}};
        EXPECT_FALSE(rival.try_lock() && each.owns_lock()) << each.key();
    }
}

TEST_F(Sentinel, AProcessThatWasPausedDoesNotBelieveTheOldMaster) {
    child_process paused{[&](message_channel& parent) {
        const bool has_met_it = gets(*mine, "warm-up");
        parent.send("ready");
        parent.receive(failover_time);
        return has_met_it && !redis_lock{*mine, "k"}.try_lock_for(100ms) ? 0 : 1;
    }};
    ASSERT_EQ(paused.channel().receive(), "ready");
    paused.suspend();
    ASSERT_TRUE(gets(*theirs, "warm-up"));
    ASSERT_TRUE(fails_over());
    ASSERT_TRUE(eventually([&] { return is_at_replica(*theirs); }));
    redis_lock owner{*theirs, "k"};
    owner.lock();
    paused.channel().send("go");
    paused.resume();
    EXPECT_EQ(paused.wait(), 0);
}

TEST_F(Sentinel, AStaleOneIsIgnored) {
    const redis_server former;
    const sentinel stale{former.port(), 2};
    ASSERT_TRUE(fails_over());
    sentinel_connection redis{{stale.url(), watcher->url()}, "mymaster"};
    ASSERT_TRUE(eventually([&] { return is_at_replica(redis); }));
    watcher->kill9();
    EXPECT_TRUE(throughout(1500ms, [&] { return is_at_replica(redis); }));
    EXPECT_TRUE(gets(redis, "k"));
}

TEST_F(Sentinel, OneThatHangsCostsLittleAndWithoutAnyTheMasterStays) {
    sentinel hanging{master.port(), 2};
    hanging.suspend();
    sentinel_connection redis{
        {hanging.url(), watcher->url()}, "mymaster", {.sentinels = {.connect_timeout = 1min, .command_timeout = 1min}}};
    redis_lock owner{redis, "k"};
    const stopwatch time;
    ASSERT_TRUE(owner.try_lock());
    EXPECT_LT(time.elapsed(), slack);
    watcher->suspend();
    EXPECT_TRUE(is_renewed(owner));
    EXPECT_TRUE(gets(redis, "other"));
    EXPECT_EQ(owner.release(), release_outcome::released);
}

TEST(Sentinels, TheErrorSaysWhyNoMasterIsKnown) {
    const redis_server master;
    sentinel watcher{master.port(), 2};
    sentinel_connection misnamed{{watcher.url()}, "other"};
    EXPECT_TRUE(fails_with(errc::refused, "knows no master", [&] { redis_lock{misnamed, "k"}.lock(); }));
    watcher.kill9();
    sentinel_connection redis{{watcher.url()}, "mymaster"};
    EXPECT_TRUE(fails_with(errc::unreachable, std::to_string(watcher.port()),
                           [&] { return redis_lock{redis, "k"}.try_lock(); }));
}

TEST(Sentinels, ServeCopiesPoolsAndQuorums) {
    const redis_server master;
    const sentinel watcher{master.port(), 2};
    const std::array<redis_server, 2> others{redis_server{}, redis_server{}};
    const sentinel_connection first{{watcher.url()}, "mymaster", {.master = {.database = 3}}};
    auto second = first.another();
    pool third{first};
    redis_lock owner{second, "k"};
    owner.lock();
    EXPECT_FALSE(gets(third, "k", 0ms));
    EXPECT_TRUE(master.connect_admin().info("db3").starts_with("keys="));

    const auto url = "redis+sentinel://127.0.0.1:" + std::to_string(watcher.port()) + "/mymaster";
    quorum<hiredis_connection> masters{{url, others[0].url_unix(), others[1].url_unix()}};
    redlock majority{masters, "r"};
    majority.lock();
    EXPECT_TRUE(eventually([&] { return master.connect_admin().exists("r"); }));
}

} // namespace
} // namespace distlock::test
