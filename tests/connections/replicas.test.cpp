// SPDX-License-Identifier: MIT
#include "helpers.hpp"

#include "support/fault_proxy.hpp"

#include <future>
#include <thread>
#include <vector>

namespace distlock::test {
namespace {

class Replicas : public own_server {
protected:
    void SetUp() override {
        ASSERT_TRUE(eventually(
            [&] {
                control.set("probe", "x");
                return control.command({"WAIT", "1", "100"}).is_integer(1);
            },
            30s));
    }

    redis_server replica{{.args = {"--replicaof", "127.0.0.1", std::to_string(server.port())}}};
    admin copy = replica.connect_admin();
    const lock_options replicated{.replicas = 1, .replica_timeout = 10s};
};

TEST_F(Replicas, HaveEachGrantWhenItCounts) {
    pool redis{server.url_unix()};
    std::vector<std::jthread> threads;
    for (int i = 0; i < 8; ++i) {
        threads.emplace_back([&, key = "k" + std::to_string(i)] {
            redis_lock lock{redis, key, replicated};
            ASSERT_TRUE(lock.try_lock());
            EXPECT_EQ(replica.connect_admin().get(key), lock.token());
        });
    }
}

TEST_F(Replicas, TooFewOfThemMeanThatTheLockIsGivenBack) {
    pool redis{server.url_unix()};
    EXPECT_TRUE(fails_with([&] { can_lock(redis, "k", {.replicas = 2}); }, errc::not_replicated, "of 2 replicas"));
    EXPECT_TRUE(eventually([&] { return !control.exists("k"); }));
}

TEST_F(Replicas, ASlowOneHoldsUpNoOtherLockAndIsNoTimeOut) {
    pool redis{server.url_unix(), {.command_timeout = 500ms}};
    replica.suspend();
    auto slow = std::async(std::launch::async, [&] { return can_lock(redis, "slow", replicated); });
    ASSERT_TRUE(eventually([&] { return control.info("blocked_clients") == "1"; }));
    const auto connections = control.info("total_connections_received");
    EXPECT_TRUE(can_lock(redis));
    EXPECT_EQ(slow.wait_for(800ms), std::future_status::timeout);
    replica.resume();
    EXPECT_TRUE(slow.get());
    EXPECT_EQ(control.info("total_connections_received"), connections);
}

TEST_F(Replicas, ANewSocketDoesNotConfirmAnOldOnesWrite) {
    fault_proxy proxy{server};
    proxy.on(at_command::word("WAIT"), fault::lose_request());
    pool redis{proxy.url_unix()};
    replica.suspend();
    EXPECT_TRUE(fails_with([&] { can_lock(redis, "k", {.replicas = 1}); }, errc::not_replicated));
    replica.resume();
}

TEST_F(Replicas, AreNotTakenForAMaster) {
    pool redis{replica.url_unix()};
    EXPECT_TRUE(fails_with([&] { can_lock(redis, "k", {.give_up_after = 600ms}); }, errc::refused, "READONLY"));
}

TEST_F(Replicas, OneThatIsPromotedIsLeftToTheOwnersFirst) {
    pool redis{replica.url_unix()};
    EXPECT_EQ(error_of(redis), errc::refused);
    const auto before = lease_clock::now();
    copy.command({"REPLICAOF", "NO", "ONE"});
    EXPECT_TRUE(redis_lock(redis, "k").try_lock_for(20s));
    EXPECT_GE(lease_clock::now() - before, 2s);
}

} // namespace
} // namespace distlock::test
