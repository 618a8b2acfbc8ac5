// SPDX-License-Identifier: MIT
//
// What an operator does about a stuck lock, in a cluster and through sentinels.
#include "helpers.hpp"

#include "support/cluster.hpp"
#include "support/sentinel.hpp"

#include <deque>

namespace distlock::test {
namespace {

/// The keys are sorted.
void lists_inspects_and_frees(const std::string& url, const std::vector<std::string>& keys) {
    pool owners{url};
    std::deque<redis_lock<pool<>>> stuck;
    for (const auto& key : keys) {
        stuck.emplace_back(owners, key, lock_options{.fenced = true, .owner = "hung"}).lock();
    }

    pool operators{url}; // it has not heard of the masters yet
    const auto locks = list_locks(operators, "orders:*");
    ASSERT_EQ(locks.size(), keys.size());
    for (std::size_t i = 0; i < keys.size(); ++i) {
        EXPECT_EQ(locks[i].key, keys[i]);
        EXPECT_EQ(locks[i].token, stuck[i].token());

        const auto fence = stuck[i].fence();
        auto waiter = in_background([&] { return next_fence(owners, keys[i]); });
        EXPECT_TRUE(eventually([&] { return inspect(operators, keys[i]).value().waiters.size() == 1; }));
        const auto info = inspect(operators, keys[i]).value();
        EXPECT_EQ(info.holders.at(0).owner, "hung");
        EXPECT_EQ(info.fence, fence);

        EXPECT_TRUE(force_release(operators, keys[i], info.token));
        EXPECT_GT(waiter.get(), fence);
        EXPECT_TRUE(eventually([&] { return !stuck[i].owns_lock(); }));
        EXPECT_FALSE(force_release(operators, keys[i], info.token));
    }
}

TEST(Operating, ReachesAllMastersOfACluster) {
    cluster nodes;
    // Each of these hash tags belongs to another master.
    lists_inspects_and_frees("redis+cluster://127.0.0.1:" + std::to_string(nodes.node(0).port()),
                             {"orders:{a}", "orders:{b}", "orders:{c}"});
}

TEST(Operating, WorksThroughSentinels) {
    const redis_server master;
    const sentinel watcher{master.port(), 2};
    lists_inspects_and_frees("redis+sentinel://127.0.0.1:" + std::to_string(watcher.port()) + "/mymaster",
                             {"orders:1", "orders:2"});
}

} // namespace
} // namespace distlock::test
