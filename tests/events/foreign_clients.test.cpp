// SPDX-License-Identifier: MIT
//
// Real locks of other libraries on the same key. Their programs are in foreign/.
#include "support/lock_test.hpp"
#include "support/process.hpp"

#include <array>
#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <sstream>
#include <string>
#include <vector>

namespace distlock::test {
namespace {

/// Those that $DISTLOCK_FOREIGN_CLIENTS names; without it, the one that needs nothing but redis-cli.
std::vector<std::string> foreign_clients() {
    const char* named = std::getenv("DISTLOCK_FOREIGN_CLIENTS");
    std::istringstream in{named != nullptr ? named : "redis_cli.sh"};
    return {std::istream_iterator<std::string>{in}, {}};
}

class ForeignClients : public lock_test, public ::testing::WithParamInterface<std::string> {
protected:
    /// Two foreign processes and two threads of ours increment a counter, which takes two commands, until each side has
    /// done so 100 times. We lock `key`, and they lock "lock". Returns how many increments were lost.
    std::int64_t lost_updates(const std::string& key) {
        redis.command({"MSET", "counter", "0", "ours", "0", "theirs", "0"});
        const std::vector<std::string> program{std::filesystem::path{__FILE__}.parent_path() / "foreign" / GetParam(),
                                               server.socket_path()};
        const auto log = server.dir() / "theirs";
        std::array others{process{program, log}, process{program, log}};
        auto ours = in_background([&] {
            on_threads(2, [&](int) {
                auto data = server.connect_admin();
                redis_lock lock{mine, key, {}, retry::sleep{1ms}}; // a line that is never empty would keep them out
                while (!data.exists("stop")) {
                    const std::lock_guard guard{lock};
                    data.set("counter", std::to_string(std::stoll(data.get("counter").value()) + 1));
                    data.command({"INCR", "ours"});
                }
            });
        });
        EXPECT_TRUE(eventually([this] { return count("ours") >= 100 && count("theirs") >= 30; }, 6 * patience))
            << count("ours") << " of ours, " << count("theirs") << " of theirs";
        redis.set("stop", "1");
        ours.get();
        for (auto& each : others) {
            EXPECT_EQ(each.wait(patience), 0) << std::ifstream{log}.rdbuf();
        }
        return count("ours") + count("theirs") - count("counter");
    }

private:
    std::int64_t count(const std::string& key) { return std::stoll(redis.get(key).value()); }
};

TEST_P(ForeignClients, AndWeExcludeEachOther) { EXPECT_EQ(lost_updates("lock"), 0); }

TEST_P(ForeignClients, WouldLoseUpdatesIfWeLockedSomethingElse) { EXPECT_GT(lost_updates("another"), 0); }

INSTANTIATE_TEST_SUITE_P(, ForeignClients, ::testing::ValuesIn(foreign_clients()),
                         [](const auto& each) { return std::filesystem::path{each.param}.stem().string(); });

} // namespace
} // namespace distlock::test
