// SPDX-License-Identifier: MIT
#include <distlock/transport/map_order.hpp>

#include <gtest/gtest.h>

#include <string>

namespace distlock::detail {
namespace {

std::string line(const std::string& id, const std::string& flags, int epoch, const std::string& slots = "") {
    return id + " 127.0.0.1:7000@17000 " + flags + " - 1700000000001 1700000000002 " + std::to_string(epoch) +
           " connected" + (slots.empty() ? "" : ' ' + slots) + '\n';
}

/// The replica b has taken over from its master a. The master c has seen it.
class MapOrder : public ::testing::Test {
protected:
    MapOrder() { EXPECT_TRUE(order.accepts(after)); }

    const std::string from_c = line("c", "myself,master", 2, "100-16383");
    const std::string before = line("a", "master", 1, "0-99") + line("b", "slave", 1) + from_c;
    const std::string after = line("a", "master,fail", 1) + line("b", "master", 3, "0-99") + from_c;
    map_order order;
};

TEST_F(MapOrder, a_map_from_before_a_failover_is_out_of_date) {
    EXPECT_FALSE(order.accepts(before));
    EXPECT_FALSE(order.accepts(before));
    EXPECT_TRUE(order.accepts(after));
}

TEST_F(MapOrder, the_first_map_counts_however_old_it_is) {
    map_order fresh;
    EXPECT_TRUE(fresh.accepts(before));
    EXPECT_TRUE(fresh.accepts(after));
}

TEST_F(MapOrder, the_old_master_may_take_over_again) {
    EXPECT_TRUE(order.accepts(line("a", "master", 4, "0-99") + line("b", "master,fail", 3) + from_c));
    EXPECT_FALSE(order.accepts(after));
}

TEST_F(MapOrder, a_cluster_that_was_made_anew_begins_with_low_epochs) {
    const auto other = line("x", "myself,master", 1, "0-99");
    EXPECT_TRUE(order.accepts(other + line("y", "master", 2, "100-16383")));
    EXPECT_FALSE(order.accepts(other + line("y", "master", 0)));
}

TEST_F(MapOrder, the_slots_of_the_newest_master_may_be_given_to_another_by_hand) {
    EXPECT_TRUE(order.accepts(line("b", "master,fail", 3) + line("c", "myself,master", 2, "0-16383")));
    EXPECT_TRUE(order.accepts(line("b", "slave", 2) + line("c", "myself,master", 2, "0-16383")));
}

TEST_F(MapOrder, the_newest_master_itself_may_say_that_its_epoch_has_fallen) {
    EXPECT_TRUE(order.accepts(line("b", "myself,slave", 2) + line("c", "master", 2, "0-16383")));
    EXPECT_TRUE(order.accepts(before));
}

// redis-cli gives each node an epoch of its own before it makes some of them replicas.
TEST_F(MapOrder, a_master_without_slots_does_not_date_a_map) {
    for (const auto* const slots : {"", "[5-<-b]"}) {
        EXPECT_TRUE(order.accepts(after + line("d", "master", 9, slots)));
        EXPECT_TRUE(order.accepts(after + line("d", "slave", 2)));
    }
}

TEST_F(MapOrder, a_map_without_epochs_counts_but_changes_nothing) {
    for (const auto* const text : {"", "NOPERM this user has no permissions to run the 'cluster|nodes' command"}) {
        EXPECT_TRUE(order.accepts(text));
        EXPECT_FALSE(order.accepts(before));
    }
}

} // namespace
} // namespace distlock::detail
