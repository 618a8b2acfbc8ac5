// SPDX-License-Identifier: MIT
//
// One address, behind which there are a master and its replica.
#include "support/fault_proxy.hpp"
#include "support/lock_test.hpp"
#include "support/name_service.hpp"

#include <filesystem>

namespace distlock::test {
namespace {

class replicated_test : public lock_test {
protected:
    void SetUp() override { ASSERT_TRUE(follows(replica, server)); }

    static bool follows(const redis_server& follower, const redis_server& master) {
        auto client = follower.connect_admin();
        client.command({"REPLICAOF", "127.0.0.1", std::to_string(master.port())});
        auto leader = master.connect_admin();
        return eventually([&] {
            leader.set("replicated", "yes");
            return leader.command({"WAIT", "1", "100"}).is_integer(1);
        });
    }

    /// New connections to the address lead there from now on.
    void lead_to(const redis_server& where) const {
        std::filesystem::create_symlink(where.socket_path(), dir.path() / "next");
        std::filesystem::rename(dir.path() / "next", dir.path() / "current");
    }

    redis_server replica;
    admin at_replica = replica.connect_admin();
    temp_dir dir;
    fault_proxy address{dir.path() / "current"};
    pool<> here{address.url_unix()};
    pool<> there{address.url_unix()};
};

class TheAddressMoves : public replicated_test {
protected:
    TheAddressMoves() { lead_to(server); }

    void promote() { at_replica.command({"REPLICAOF", "NO", "ONE"}); }
    void crash() {
        lead_to(replica);
        server.kill9();
    }
};

TEST_F(TheAddressMoves, InAPlannedFailoverAndEveryLockFollows) {
    redis_lock owner{here, "k"};
    owner.lock();
    auto waiter = in_background([&] { return gets(there, "k", 2 * patience); });
    ASSERT_TRUE(line_has(1));
    ASSERT_TRUE(eventually([&] { return at_replica.exists("k"); }));
    promote();
    lead_to(replica);
    ASSERT_TRUE(follows(server, replica)); // the old connections stay open
    EXPECT_TRUE(eventually([&, before = owner.valid_until()] { return owner.valid_until() > before + 500ms; }));
    EXPECT_FALSE(is_done(waiter));
    EXPECT_EQ(owner.release(), release_outcome::released);
    EXPECT_TRUE(waiter.get());
}

TEST_F(TheAddressMoves, ToAReplicaThatLacksTheLockAndTheOwnerStaysAlone) {
    promote();
    redis_lock owner{here, "k"};
    owner.lock();
    auto waiter = in_background([&] { return gets(there, "k", 2 * patience); });
    ASSERT_TRUE(line_has(1));
    crash();
    EXPECT_TRUE(eventually([&] { return !owner.owns_lock(); }));
    EXPECT_FALSE(is_done(waiter, 4s));
    owner.unlock();
    EXPECT_TRUE(waiter.get());
}

TEST_F(TheAddressMoves, ToAReplicaThatLacksTheReleaseAndTheLockIsSoonFree) {
    redis_lock owner{here, "k"};
    owner.lock();
    ASSERT_TRUE(eventually([&] { return at_replica.exists("k"); }));
    promote();
    ASSERT_EQ(owner.release(), release_outcome::released);
    crash();
    EXPECT_TRUE(eventually([&] { return !at_replica.exists("k"); }, 3s + slack));
}

TEST_F(TheAddressMoves, AndALockWithReplicasSurvivesACrashRightAfterTheGrant) {
    redis_lock owner{here, "k", {.replicas = 1, .replica_timeout = patience}};
    owner.lock();
    crash();
    promote();
    EXPECT_EQ(at_replica.get("k"), owner.token());
    EXPECT_EQ(owner.release(), release_outcome::released);
}

using TheAddressLeadsToReplicasToo = replicated_test;

TEST_F(TheAddressLeadsToReplicasToo, AndTheNextConnectionIsTried) {
    lead_to(replica);
    auto trying = in_background([&] { return redis_lock{here, "k"}.try_lock(); });
    ASSERT_TRUE(address.wait_for([](const proxy_traffic& seen) { return seen.replies > 0; }));
    lead_to(server);
    EXPECT_TRUE(trying.get());
}

TEST_F(TheAddressLeadsToReplicasToo, AndTheNextAddressOfTheNameIsTried) {
    const auto port = std::to_string(server.port());
    const redis_server beside{{.args = {"--bind", "127.0.0.2", "--port", port, "--replicaof", "127.0.0.1", port}}};
    pool conn{"redis://" + std::string{host_with_ordered_addresses} + ":" + port};
    redis_lock lock{conn, "k"};
    ASSERT_TRUE(lock.try_lock());
    EXPECT_EQ(redis.get("k"), lock.token());
}

TEST_F(TheAddressLeadsToReplicasToo, AndAReplicasOldDataIsNotBelieved) {
    lead_to(server);
    at_replica.command({"REPLICAOF", "NO", "ONE"});
    at_replica.set("free", "an earlier owner", 60s);
    const auto nobody = reserve_port();
    at_replica.command({"REPLICAOF", "127.0.0.1", std::to_string(port_of(nobody))});
    redis_lock owner{here, "k", {.give_up_after = 500ms}};
    owner.lock();
    lead_to(replica);
    address.cut_all();

    std::error_code ec;
    EXPECT_FALSE(owner.extend(ec));
    EXPECT_TRUE(ec);
    EXPECT_TRUE(owner.owns_lock()) << "the replica lacks the key, but the master has it";
    redis_lock other{here, "free", {.fenced = true, .give_up_after = 500ms}};
    EXPECT_FALSE(other.try_lock(ec));
    EXPECT_TRUE(ec) << "the lock is not busy";
    owner.unlock();
    EXPECT_FALSE(here.flush(300ms));

    lead_to(server);
    EXPECT_TRUE(here.flush(patience));
    EXPECT_FALSE(redis.exists("k"));
}

} // namespace
} // namespace distlock::test
