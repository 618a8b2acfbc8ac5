// SPDX-License-Identifier: MIT
#include "distlock/engine/arguments.hpp"

#include "engine/vocabulary.hpp"

#include <string>
#include <utility>
#include <vector>

namespace distlock::test::of_arguments {
namespace {

struct quorum_renewer final : renewer {
    quorum_renewer()
        : renewer{true} {}
};

std::string complaint(const std::string& key, const lock_options& options) {
    const scripted_connection blocking;
    return detail::complaint_about_arguments<manual_clock>(blocking, protocol::exclusive{}, key, options);
}

TEST(Arguments, that_fit_together_get_no_complaint) { EXPECT_EQ(complaint("k", {}), ""); }

TEST(Arguments, the_first_thing_that_is_wrong_is_named) {
    quorum_renewer over_quorum;
    const std::vector<std::pair<lock_options, std::string>> cases{
        {{.replicas = 1}, "replicas need a pipelined connection"},
        {{.watchdog = &over_quorum}, "the watchdog renews on a quorum"},
        {{.ttl = 1ms, .replicas = 1}, "the ttl is below"},
        {{.ttl = 1ms, .watchdog = &over_quorum}, "the ttl is below"}};
    for (const auto& [options, text] : cases) {
        EXPECT_PRED_FORMAT2(testing::IsSubstring, text, complaint("k", options));
        EXPECT_PRED_FORMAT2(testing::IsSubstring, "empty", complaint("", options));
    }
}

} // namespace
} // namespace distlock::test::of_arguments
