// SPDX-License-Identifier: MIT
//
// Locks of other clients on the same key: they exclude us, and we exclude them. The programs are in foreign/.
#include <distlock/hiredis.hpp>
#include <distlock/redis_lock.hpp>

#include "support/child_process.hpp"
#include "support/process.hpp"
#include "support/server_test.hpp"

#include <gtest/gtest.h>

#include <array>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <mutex>
#include <sstream>
#include <string>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

/// The programs in foreign/ that $DISTLOCK_FOREIGN_CLIENTS names; without it, only the one that needs nothing but
/// redis-cli.
std::vector<std::string> clients() {
    const char* from_environment = std::getenv("DISTLOCK_FOREIGN_CLIENTS");
    std::istringstream in{from_environment != nullptr ? from_environment : "redis_cli.sh"};
    return {std::istream_iterator<std::string>{in}, {}};
}

class ForeignClients : public server_test, public ::testing::WithParamInterface<std::string> {
protected:
    /// Two foreign processes and two of ours increment a counter, which takes two commands, until each side has done so
    /// 100 times. Ours lock `key`, the others lock "lock". Returns how many increments were lost.
    std::int64_t lost_updates(const std::string& key) {
        ask({"FLUSHALL"});
        ask({"MSET", "counter", "0", "ours", "0", "theirs", "0"});
        const auto ours = [&key](message_channel&) {
            hiredis_connection conn{server().url_unix()};
            redis_lock lock{conn, key, {.ttl = 20s}, retry::sleep{1ms}}; // polls as often as the others do
            while (run(conn, {"GET", "stop"}).is_nil()) {
                const std::lock_guard guard{lock};
                const auto next = std::stoll(std::string{run(conn, {"GET", "counter"}).text()}) + 1;
                run(conn, {"SET", "counter", std::to_string(next)});
                run(conn, {"INCR", "ours"});
            }
            return 0;
        };
        const std::vector<std::string> program{std::filesystem::path{__FILE__}.parent_path() / "foreign" / GetParam(),
                                               server().socket_path()};
        const auto log = server().dir() / "theirs";
        std::array theirs{process{program, log}, process{program, log}};
        std::array own{child_process{ours}, child_process{ours}};

        EXPECT_TRUE(eventually([this] { return count("ours") >= 100 && count("theirs") >= 100; }, 6 * patience))
            << count("ours") << " of ours, " << count("theirs") << " of theirs";
        ask({"SET", "stop", "1"});
        for (auto& each : own) {
            EXPECT_EQ(each.wait(), 0);
        }
        for (auto& each : theirs) {
            EXPECT_EQ(each.wait(patience), 0) << std::ifstream{log}.rdbuf();
        }
        return count("ours") + count("theirs") - count("counter");
    }

private:
    std::int64_t count(const std::string& key) { return std::stoll(text({"GET", key})); }
};

TEST_P(ForeignClients, AndWeExcludeEachOther) { EXPECT_EQ(lost_updates("lock"), 0); }

TEST_P(ForeignClients, WouldLoseUpdatesIfWeLockedSomethingElse) { EXPECT_GT(lost_updates("another"), 0); }

INSTANTIATE_TEST_SUITE_P(, ForeignClients, ::testing::ValuesIn(clients()),
                         [](const auto& each) { return std::filesystem::path{each.param}.stem().string(); });

/// The fair_lock of commit dd6492c has handed the lock over to a waiter, who has to pop it from a list.
class OldestFairLock : public server_test {
protected:
    void SetUp() override {
        server_test::SetUp();
        ask({"SET", key, baton, "PX", "600000"});
        ask({"RPUSH", grant, baton + ":1799000000000:600000:0"});
    }
    bool is_granted() {
        hiredis_connection conn{server().url_unix()};
        return redis_lock{conn, key}.try_lock_for(200ms);
    }

    const std::string key = "{orders}:42";
    const std::string grant = key + ":distlock.grant";
    const std::string baton = std::string(32, 'b');
};

TEST_F(OldestFairLock, AHandOverThatNobodyHasPoppedIsTakenBack) {
    hiredis_connection conn{server().url_unix()};
    redis_lock lock{conn, key};
    ASSERT_TRUE(lock.try_lock_for(patience));
    EXPECT_TRUE(ask({"LPOP", grant}).is_nil()) << "whoever pops it would be a second owner";
}

TEST_F(OldestFairLock, WhoeverHasPoppedItKeepsTheLock) {
    ask({"LPOP", grant});
    EXPECT_FALSE(is_granted());
    EXPECT_EQ(text({"GET", key}), baton);
}

TEST_F(OldestFairLock, AnEarlierHandOverSaysNothingAboutTheOwner) {
    const std::string owner(32, 'c');
    ask({"SET", key, owner, "PX", "600000"});
    EXPECT_FALSE(is_granted());
    EXPECT_EQ(text({"GET", key}), owner);
}

TEST_F(OldestFairLock, TheLockStaysIfWeMayNotDeleteTheHandOver) {
    ask({"ACL", "SETUSER", "reader", "on", ">word", "+@all", "~" + key, "~" + key + ":distlock.[wa]*"});
    auto where = parse_url(server().url_unix());
    where.user = "reader";
    where.password = "word";
    hiredis_connection conn{where};
    EXPECT_FALSE((redis_lock{conn, key}.try_lock_for(200ms)));
    EXPECT_EQ(text({"GET", key}), baton);
}

} // namespace
} // namespace distlock::test
