// SPDX-License-Identifier: MIT
#include "documentation/pages.hpp"
#include "support/lock_test.hpp"

#include <exception>
#include <iterator>
#include <sstream>
#include <string>
#include <vector>

namespace distlock::test {
namespace {

class Manual : public lock_test {
protected:
    /// Makes the user of a page's rule, and uses every kind of lock under contention.
    void use_all_locks_by(const distlock_manual::access_rule& rule) {
        std::istringstream words{rule.command};
        ASSERT_TRUE(redis.command({std::istream_iterator<std::string>{words}, {}}).is_status("OK"));
        pool limited{server.url_unix() + "?db=1", {.user = "locker", .password = "password"}};
        const std::string key = "orders:42";
        const auto contend = [](auto make) {
            on_threads(3, [&](int) {
                auto lock = make();
                for (int turn = 0; turn < 10; ++turn) {
                    lock.lock();
                    EXPECT_TRUE(lock.extend());
                    EXPECT_TRUE(lock.adopt(lock.detach()));
                    EXPECT_EQ(lock.release(), release_outcome::released);
                }
            });
        };
        contend([&] { return redis_lock{limited, key}; });
        contend([&] { return redis_lock{limited, key, {.fenced = true, .min_hold = 1ms}}; });
        contend([&] { return multi_lock{limited, {key, "orders:43"}, {.fenced = true}}; });
        contend([&] { return semaphore{limited, key, 2}; });
        read_write_lock reader{limited, key};
        reader.lock_shared();
        EXPECT_TRUE(inspect(limited, key));
        EXPECT_TRUE(reader.eval_if_held("return 1").is_integer(1));
    }
};

TEST_F(Manual, EverySnippetRunsAndLeavesNoLockBehind) {
    distlock_manual::url = server.url_tcp();
    const auto all = distlock_manual::snippets();
    EXPECT_GE(all.size(), 30U) << "are they still found?";
    for (const auto& each : all) {
        SCOPED_TRACE(each.where);
        distlock_manual::work_left = 3;
        try {
            pool<> connection{distlock_manual::url};
            each.run(connection);
        } catch (const std::exception& error) {
            ADD_FAILURE() << error.what();
        }
        for (const auto& key : redis.keys()) {
            EXPECT_TRUE(key.ends_with("fence") || key.ends_with(":balance") || redis.get(key) == "released") << key;
        }
        redis.flushall();
    }
}

TEST_F(Manual, TheRuleForAccessRightsForbidsNothingThatLocksUse) {
    const auto rule = distlock_manual::access_rules().front();
    ASSERT_FALSE(rule.page.contains("0.1"));
    use_all_locks_by(rule);
    const auto refused = redis.command({"ACL", "LOG"});
    for (const auto& entry : refused.elements()) {
        ADD_FAILURE() << "refused: " << entry.elements()[7].text();
    }
}

TEST_F(Manual, EveryLockWorksWithTheRightsOfVersion01) {
    const auto rule = distlock_manual::access_rules().back();
    ASSERT_TRUE(rule.page.contains("0.1"));
    use_all_locks_by(rule);
}

} // namespace
} // namespace distlock::test
