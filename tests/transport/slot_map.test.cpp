// SPDX-License-Identifier: MIT
#include "distlock/transport/slot_map.hpp"

#include <gtest/gtest.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

namespace distlock::detail {
namespace {

std::string shown(const reply& slots, std::string_view asked = "asked") {
    std::string text;
    for (const auto& each : slot_ranges_in(slots, asked)) {
        text += std::to_string(each.first) + '-' + std::to_string(each.last) + '@' + each.master.text() + ' ';
    }
    return text;
}

reply node(reply host, std::int64_t port) {
    return reply::array({std::move(host), reply::integer(port), reply::string("07c37dfeb235"), reply::array({})});
}
reply range(std::int64_t first, std::int64_t last, reply master) {
    return reply::array({reply::integer(first), reply::integer(last), std::move(master), node(reply::string("r"), 9)});
}

TEST(SlotMap, place_has_a_host_and_a_port) {
    EXPECT_EQ(node_address_in("10.0.0.1:6379", "asked"), (node_address{"10.0.0.1", 6379}));
    EXPECT_EQ(node_address_in("10.0.0.1:6379@16379", "asked"), (node_address{"10.0.0.1", 6379}));
    EXPECT_EQ(node_address_in("10.0.0.1:6379@16379,name", "asked"), (node_address{"10.0.0.1", 6379}));
    EXPECT_EQ(node_address_in("2001:db8::1:6379@16379", "asked"), (node_address{"2001:db8::1", 6379}));
}

TEST(SlotMap, node_that_does_not_know_its_address_is_the_one_that_was_asked) {
    EXPECT_EQ(node_address_in(":6379@16379", "asked"), (node_address{"asked", 6379}));
    EXPECT_EQ(node_address_in("?:6379", "asked"), (node_address{"asked", 6379}));
}

TEST(SlotMap, what_is_no_place_is_none) {
    for (const char* const text :
         {"", "host", "host:", "host:port", "host:65536", "host:-1", "host:1x", "@1", ",", ":"}) {
        EXPECT_EQ(node_address_in(text, "asked"), std::nullopt) << text;
    }
}

TEST(SlotMap, redirection_names_a_slot_and_a_place) {
    const auto moved = slot_redirection_in("MOVED 3999 127.0.0.1:6381", "asked");
    ASSERT_TRUE(moved);
    EXPECT_EQ(moved->slot, 3999);
    EXPECT_EQ(moved->to, (node_address{"127.0.0.1", 6381}));
    EXPECT_FALSE(moved->is_ask);
    const auto ask = slot_redirection_in("ASK 16383 :6381", "asked");
    ASSERT_TRUE(ask);
    EXPECT_EQ(ask->slot, 16383);
    EXPECT_EQ(ask->to, (node_address{"asked", 6381}));
    EXPECT_TRUE(ask->is_ask);
}

TEST(SlotMap, what_is_no_redirection_is_none) {
    for (const char* const text :
         {"", "MOVED", "MOVED ", "MOVED 1", "MOVED 1 ", "MOVED 1 host", "MOVED x host:1", "MOVED  host:1",
          "MOVED 16384 host:1", "MOVED -1 host:1", "MOVED 65537 host:1", "ERR 1 host:1", "ASKING 1 host:1"}) {
        EXPECT_FALSE(slot_redirection_in(text, "asked")) << text;
    }
}

TEST(SlotMap, has_the_slots_of_masters) {
    EXPECT_EQ(shown(reply::array({range(0, 5460, node(reply::string("a"), 1)),
                                  range(5461, 16383, node(reply::string("b.example.net"), 65535))})),
              "0-5460@a:1 5461-16383@b.example.net:65535 ");
}

TEST(SlotMap, master_that_does_not_know_its_address_is_at_the_host_that_was_asked) {
    for (const auto& host : {reply::nil(), reply::string(""), reply::string("?")}) {
        EXPECT_EQ(shown(reply::array({range(1, 2, node(host, 7))}), "::1"), "1-2@::1:7 ");
    }
}

TEST(SlotMap, master_without_a_name_is_at_the_address_that_stands_behind) {
    const auto unnamed = reply::array({reply::string("?"), reply::integer(7), reply::string("its id"),
                                       reply::array({reply::string("ip"), reply::string("10.0.0.7")})});
    EXPECT_EQ(shown(reply::array({range(1, 2, unnamed)}), "asked"), "1-2@10.0.0.7:7 ");
}

// With cluster-preferred-endpoint-type unknown-endpoint, for nodes that clients can only reach through a load balancer.
TEST(SlotMap, master_with_an_unknown_endpoint_is_at_the_host_that_was_asked_whatever_stands_behind) {
    const auto unknown = reply::array({reply::nil(), reply::integer(7), reply::string("its id"),
                                       reply::array({reply::string("ip"), reply::string("10.0.0.7")})});
    EXPECT_EQ(shown(reply::array({range(1, 2, unknown)})), "1-2@asked:7 ");
}

TEST(SlotMap, an_empty_address_behind_a_master_does_not_count) {
    const auto unnamed = reply::array({reply::string("?"), reply::integer(7), reply::string("its id"),
                                       reply::array({reply::string("ip"), reply::string("")})});
    EXPECT_EQ(shown(reply::array({range(1, 2, unnamed)})), "1-2@asked:7 ");
}

TEST(SlotMap, takes_no_nonsense) {
    const auto good = node(reply::string("a"), 1);
    for (const auto& bad : {
             range(5, 4, good),
             range(-1, 4, good),
             range(0, 16384, good),
             range(0, 1, node(reply::string("a"), 65536)),
             range(0, 1, node(reply::integer(1), 1)),
             range(0, 1, reply::string("a:1")),
             range(0, 1, reply::array({})),
             reply::array({reply::integer(1), reply::integer(2)}),
             reply::string("0 1 a 1"),
             reply::nil(),
         }) {
        EXPECT_EQ(shown(reply::array({bad, range(7, 7, good)})), "7-7@a:1 ");
    }
    EXPECT_EQ(shown(reply::error("ERR unknown command")), "");
}

TEST(SlotMap, the_highest_config_epoch_dates_a_map) {
    EXPECT_EQ(highest_epoch_in("a 127.0.0.1:7000@17000 myself,master - 90 91 2 connected 92-16383\n"
                               "b 127.0.0.1:7001@17001,host master - 93 94 7 connected 0-91\n"
                               "c 127.0.0.1:7002@17002 master,fail - 95 96 1 disconnected\n"),
              7U);
    EXPECT_EQ(highest_epoch_in("NOPERM this user has no permissions to run the 'cluster|nodes' command"), 0U);
    EXPECT_EQ(highest_epoch_in(""), 0U);
}

TEST(SlotMap, a_node_tells_its_own_epoch) {
    EXPECT_EQ(own_epoch_in("cluster_state:ok\r\ncluster_current_epoch:9\r\ncluster_my_epoch:7\r\ncluster_size:3\r\n"),
              7U);
    EXPECT_EQ(own_epoch_in("cluster_my_epoch:soon\r\n"), 0U);
    EXPECT_EQ(own_epoch_in("NOPERM this user has no permissions to run the 'cluster|info' command"), 0U);
}

} // namespace
} // namespace distlock::detail
