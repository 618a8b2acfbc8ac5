// SPDX-License-Identifier: MIT
#include "support/lock_test.hpp"

#include <distlock/protocol/scripts.hpp>

#include <string>

namespace distlock::test {
namespace {

using Scripts = lock_test;

// With a wrong name, locks would still work, but take a second round trip at every other command.
TEST_F(Scripts, HaveTheNamesThatTheServerGivesThem) {
    for (const auto* const each : protocol::all_scripts) {
        EXPECT_EQ(redis.command({"SCRIPT", "LOAD", std::string{each->text}}).text(), each->sha1);
    }
}

} // namespace
} // namespace distlock::test
