// SPDX-License-Identifier: MIT
//
// The rights that the guide asks for suffice for every lock, in any database.
#include "support/server_test.hpp"

#include <distlock/distlock.hpp>
#include <distlock/hiredis.hpp>

#include <gtest/gtest.h>

#include <cstddef>
#include <sstream>
#include <string>
#include <thread>
#include <utility>
#include <vector>

extern const std::string access_rule; // see frame.hpp

namespace distlock::test {
namespace {

class AccessRights : public server_test {
protected:
    void SetUp() override {
        std::istringstream text{access_rule};
        std::vector<std::string> words;
        for (std::string word; text >> word;) {
            words.push_back(word);
        }
        ASSERT_TRUE(ask(words).is_status("OK"));
        ask({"ACL", "LOG", "RESET"});
    }
    void TearDown() override {
        const auto refused = ask({"ACL", "LOG"});
        for (const auto& entry : refused.elements()) {
            ADD_FAILURE() << "refused: " << entry.elements()[5].text();
        }
        ask({"ACL", "DELUSER", "locker"});
    }

    /// Threads that want it all the time, each with a handle from `make`.
    template <class Make>
    static void contend(Make make) {
        std::vector<std::jthread> threads;
        for (int i = 0; i < 3; ++i) {
            threads.emplace_back([&make] {
                auto lock = make();
                for (int turn = 0; turn < 10; ++turn) {
                    lock.lock();
                    EXPECT_TRUE(lock.extend());
                    EXPECT_TRUE(lock.adopt(lock.detach()));
                    lock.unlock();
                }
            });
        }
    }

    hiredis_connection redis{server().url_unix() + "?db=1", {.user = "locker", .password = "password"}};
    const std::string key = "orders:42";
};

TEST_F(AccessRights, suffice_for_all_locks) {
    contend([&] { return redis_lock{redis, key}; });
    contend([&] { return redis_lock{redis, key, {.fenced = true}}; });
    contend([&] { return multi_lock{redis, {key, "orders:43"}, {.fenced = true}}; });
    contend([&] { return semaphore{redis, key, 2}; });
    contend([&] { return read_write_lock{redis, key}; });
    read_write_lock reader{redis, key};
    reader.lock_shared();
    EXPECT_TRUE(inspect(redis, key));
    EXPECT_TRUE(reader.eval_if_held("return 1").is_integer(1));
    reader.unlock();
}

} // namespace
} // namespace distlock::test
