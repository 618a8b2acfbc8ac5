// SPDX-License-Identifier: MIT
#include "distlock/engine/arguments.hpp"

#include "distlock/quorum.hpp"
#include "engine/fake_master.hpp"
#include "engine/vocabulary.hpp"

#include <span>
#include <string>
#include <utility>
#include <vector>

namespace distlock::test::of_arguments {
namespace {

struct quorum_renewer final : renewer {
    quorum_renewer()
        : renewer{true} {}
    const void* unshared() const noexcept override { return stream; }
    const void* stream = nullptr;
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

struct own_master : fake_master {
    const void* unshared() const { return this; }
    static void wait_any(std::span<own_master* const> /*several*/, time_point /*until*/) {}
};

TEST(Arguments, a_lock_and_its_watchdog_cannot_share_the_connections_of_a_quorum_either) {
    using masters = quorum<own_master, manual_clock>;
    std::vector<own_master> own(6);
    quorum_renewer dog;
    dog.stream = detail::unshared_by(masters{{own[0], own[1], own[2]}});
    EXPECT_NE(detail::complaint_about_watchdog<manual_clock>(dog, masters{{own[2], own[0], own[1]}}), "");
    EXPECT_EQ(detail::complaint_about_watchdog<manual_clock>(dog, masters{{own[3], own[4], own[5]}}), "");
}

} // namespace
} // namespace distlock::test::of_arguments
