// SPDX-License-Identifier: MIT
//
// What happens to one of three independent masters.
#include "support/fault_proxy.hpp"
#include "support/lock_test.hpp"

namespace distlock::test {
namespace {

class AMinorityOfAQuorum : public quorum_test {
protected:
    static void expect_nothing_to_show(quorum<hiredis_connection>& one, quorum<hiredis_connection>& other) {
        redlock lock{one, "k", {.fenced = true}};
        ASSERT_TRUE(lock.try_lock());
        EXPECT_FALSE((redlock{other, "k"}.try_lock()));
        EXPECT_TRUE(lock.extend());
        EXPECT_TRUE(eventually([&, before = lock.valid_until()] { return lock.valid_until() > before; }));
        EXPECT_EQ(lock.release(), release_outcome::released);

        section shared;
        const stopwatch time;
        on_threads(4, [&](int who) {
            redlock each{who % 2 == 0 ? one : other, "k"};
            for (int round = 0; round < 10; ++round) {
                const std::lock_guard guard{each};
                shared.visit();
            }
        });
        EXPECT_EQ(shared.most_at_once(), 1);
        EXPECT_LT(time.elapsed(), patience) << "no turn waits for the third master's time-out";
    }
};

TEST_F(AMinorityOfAQuorum, IsDead) {
    servers[0].kill9();
    expect_nothing_to_show(mine, theirs);
}

TEST_F(AMinorityOfAQuorum, IsSilent) {
    servers[0].suspend();
    expect_nothing_to_show(mine, theirs);
}

TEST_F(AMinorityOfAQuorum, IsSlow) {
    fault_proxy slow{servers[0]};
    slow.on(at_command::every(), fault::delay_request(400ms));
    const std::vector addresses{slow.url_unix(), servers[1].url_unix(), servers[2].url_unix()};
    quorum<hiredis_connection> one{addresses};
    quorum<hiredis_connection> other{addresses};
    expect_nothing_to_show(one, other);
    EXPECT_TRUE(eventually([&] { return !servers[0].connect_admin().exists("k"); }));
}

TEST_F(AMinorityOfAQuorum, IsSlowWhenTheProgramEnds) {
    {
        quorum<hiredis_connection> ending{urls()};
        redlock lock{ending, "k"};
        const std::lock_guard guard{lock};
        ASSERT_TRUE(is_everywhere("k", lock.token()));
        servers[0].connect_admin().command({"CLIENT", "PAUSE", "200", "WRITE"});
    }
    EXPECT_TRUE(eventually([&] { return !servers[0].connect_admin().exists("k"); }));
}

TEST_F(AMinorityOfAQuorum, DiesWhileTheLockIsHeld) {
    redlock lock{mine, "k"};
    lock.lock();
    ASSERT_TRUE(is_everywhere("k", lock.token()));
    servers[0].kill9();
    EXPECT_TRUE(lock.extend());
    EXPECT_FALSE((redlock{theirs, "k"}.try_lock()));
    EXPECT_EQ(lock.release(), release_outcome::released);
}

using AMasterOfAQuorumRestartsEmpty = quorum_test;

TEST_F(AMasterOfAQuorumRestartsEmpty, AndTheOwnerKeepsTheLockThroughARollingRestart) {
    redlock owner{mine, "k"};
    owner.lock();
    auto waiter = in_background([&] { return redlock{theirs, "k"}.try_lock_for(4 * patience); });
    for (auto& each : servers) {
        ASSERT_TRUE(is_everywhere("k", owner.token()));
        each.restart(redis_server::data::lose);
    }
    EXPECT_TRUE(is_everywhere("k", owner.token()));
    EXPECT_TRUE(owner.extend());
    EXPECT_FALSE(is_done(waiter));
    owner.unlock();
    EXPECT_TRUE(waiter.get());
}

TEST_F(AMasterOfAQuorumRestartsEmpty, AndTheOwnerOfABareMajorityStaysAlone) {
    servers[2].connect_admin().set("k", "an earlier owner", 60s);
    redlock owner{mine, "k"};
    owner.lock();
    auto waiter = in_background([&] { return redlock{theirs, "k"}.try_lock_for(2 * patience); });
    auto first = servers[0].connect_admin();
    ASSERT_TRUE(eventually([&] { return waiting(first) == 1; }));
    servers[2].connect_admin().del("k");
    servers[0].restart(redis_server::data::lose);
    EXPECT_FALSE(is_done(waiter, 4s));
    owner.unlock();
    EXPECT_TRUE(waiter.get());
}

} // namespace
} // namespace distlock::test
