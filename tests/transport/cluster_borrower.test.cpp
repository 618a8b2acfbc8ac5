// SPDX-License-Identifier: MIT
#include <distlock/cluster.hpp>
#include <distlock/transport/cluster_borrower.hpp>

#include "support/in_a_fork.hpp"
#include "transport/fake_server.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;

/// Six nodes, whose ports are their indexes. One master serves all slots.
class ClusterBorrower : public ::testing::Test {
protected:
    using transport = cluster_borrower<test::one_thread_clock>;

    static constexpr std::array<std::string_view, 2> del{"DEL", "k"};
    static constexpr auto no_deadline = lease_clock::time_point::max();

    ClusterBorrower() { answer_as_usual(); }
    // The destructor of `lock` asks the nodes, when a test's own answers may refer to objects that are gone.
    ~ClusterBorrower() override { answer_as_usual(); }

    void answer_as_usual() {
        for (auto& each : servers) {
            each.answer = [this](const test::resp::argv& words) -> std::string {
                if (words[0] == "AUTH") {
                    return "+OK\r\n";
                }
                return words[0] == "CLUSTER"
                           ? "*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n$1\r\nn\r\n:" + std::to_string(master) + "\r\n"
                           : ":1\r\n";
            };
        }
    }
    std::unique_ptr<cluster_nodes<test::one_thread_clock>> make_nodes() {
        std::vector<node_address> seeds;
        for (std::uint16_t port = 0; port < seed_count; ++port) {
            seeds.push_back({seed_host, port});
        }
        return std::make_unique<cluster_nodes<test::one_thread_clock>>(seeds, [this](const node_address& where) {
            return session{{.password = password}, {}, std::make_shared<test::fake_source>(servers.at(where.port))};
        });
    }
    bool is_served() { return lock.execute(del, no_deadline, ec).is_integer(1); }
    std::ptrdiff_t maps_given() const {
        std::ptrdiff_t count = 0;
        for (const auto& each : servers) {
            count += std::ranges::count(each.heard, test::resp::argv{"CLUSTER", "SLOTS"});
        }
        return count;
    }
    /// The first `count` nodes stop answering, and the lock notices it of the master.
    void hang(std::size_t count) {
        ASSERT_TRUE(is_served());
        for (std::size_t i = 0; i < count; ++i) {
            servers.at(i).is_silent = true;
        }
        ASSERT_FALSE(is_served());
    }

    int master = 0;
    std::string seed_host = "n";
    std::size_t seed_count = 6;
    std::string password;
    std::array<test::fake_server, 6> servers;
    transport lock{std::make_shared<transport::nodes>([this] { return make_nodes(); })};
    std::error_code ec;
};

/// Nodes 0 to 2 know that node 0 has taken over from node 3. The others are cut off.
class ClusterAfterTakeover : public ClusterBorrower {
protected:
    ClusterAfterTakeover() {
        for (std::size_t i = 0; i < servers.size(); ++i) {
            i < 3 ? give_map(i, 0, 2) : give_map(i, 3, 1);
        }
    }
    void give_map(std::size_t node, int its_master, int epoch) {
        servers.at(node).answer = [=](const test::resp::argv& words) -> std::string {
            const auto listed = "id n:0 master - 0 0 " + std::to_string(epoch) + " connected 0-16383\n";
            return words[0] != "CLUSTER" ? ":1\r\n"
                   : words[1] == "NODES"
                       ? '$' + std::to_string(listed.size()) + "\r\n" + listed + "\r\n"
                       : "*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n$1\r\nn\r\n:" + std::to_string(its_master) + "\r\n";
        };
    }
    int master_by_new_map() {
        std::optional<reply> refusal;
        nodes->suspect();
        return nodes->master_of(0, no_deadline, {}, why, refusal)->address.port;
    }

    const std::unique_ptr<cluster_nodes<test::one_thread_clock>> nodes = make_nodes();
    std::string why;
};

TEST_F(ClusterAfterTakeover, nodes_that_are_cut_off_do_not_lead_back_to_the_old_master) {
    for (std::size_t turn = 0; turn < 3 * servers.size(); ++turn) {
        EXPECT_EQ(master_by_new_map(), 0);
        test::waiting_clock::time += 2s;
    }
    EXPECT_EQ(why, "");
}

TEST_F(ClusterAfterTakeover, only_a_redirection_by_the_slots_master_changes_the_map) {
    ASSERT_EQ(master_by_new_map(), 0);
    nodes->note_move(nodes->at({"n", 4}), {.slot = 0, .to = {"n", 3}});
    EXPECT_EQ(nodes->last_master_of(0)->address.port, 0);
    nodes->note_move(nodes->at({"n", 0}), {.slot = 0, .to = {"n", 1}});
    EXPECT_EQ(nodes->last_master_of(0)->address.port, 1);
}

TEST_F(ClusterAfterTakeover, the_old_master_may_take_over_again) {
    ASSERT_EQ(master_by_new_map(), 0);
    for (std::size_t i = 0; i < servers.size(); ++i) {
        give_map(i, 3, 3);
    }
    EXPECT_EQ(master_by_new_map(), 3);
}

TEST_F(ClusterAfterTakeover, an_older_map_counts_once_no_node_has_had_a_newer_one_for_a_time_out) {
    ASSERT_EQ(master_by_new_map(), 0);
    for (std::size_t i = 0; i < servers.size(); ++i) {
        give_map(i, 3, 1);
    }
    EXPECT_EQ(master_by_new_map(), 0);
    EXPECT_TRUE(why.ends_with(": its map is older than ours")) << why;
    test::waiting_clock::time += 900ms;
    EXPECT_EQ(master_by_new_map(), 0);
    test::waiting_clock::time += 100ms;
    EXPECT_EQ(master_by_new_map(), 3);
}

TEST_F(ClusterAfterTakeover, a_node_that_hides_its_epoch_does_not_make_older_maps_count) {
    give_map(2, 0, 0);
    for (std::size_t turn = 0; turn < 3 * servers.size(); ++turn) {
        EXPECT_EQ(master_by_new_map(), 0);
    }
}

TEST_F(ClusterAfterTakeover, the_map_of_a_node_that_is_loading_does_not_count) {
    servers[4].answer = [usual = servers[4].answer](const test::resp::argv& words) {
        return words.back() == "NODES" ? "-LOADING Redis is loading the dataset in memory\r\n" : usual(words);
    };
    for (std::size_t turn = 0; turn < 3 * servers.size(); ++turn) {
        EXPECT_EQ(master_by_new_map(), 0);
        EXPECT_TRUE(nodes->has_dated_map());
    }
}

TEST_F(ClusterAfterTakeover, a_node_that_forbids_the_question_for_epochs_still_gives_its_map) {
    for (auto& each : servers) {
        each.answer = [usual = each.answer](const test::resp::argv& words) {
            return words.back() == "NODES" ? "-NOPERM no permissions to run 'cluster|nodes'\r\n" : usual(words);
        };
    }
    EXPECT_EQ(master_by_new_map(), 0);
    EXPECT_FALSE(nodes->has_dated_map());
}

TEST_F(ClusterAfterTakeover, a_master_that_is_stuck_in_a_script_is_left_if_it_was_replaced) {
    ASSERT_TRUE(is_served());
    servers[0].answer = [](const test::resp::argv&) { return "-BUSY Redis is busy running a script.\r\n"; };
    give_map(1, 2, 3);
    EXPECT_FALSE(is_served());
    EXPECT_TRUE(is_served());
}

TEST_F(ClusterBorrower, a_stop_ends_the_search_for_the_slot_map) {
    hang(6);
    std::stop_source stop;
    stop.request_stop();
    const auto token = stop.get_token();
    EXPECT_LE(test::time_taken_by([&] { lock.await(del, no_deadline, token, ec); }), 100ms);
    lock.obey(&token);
    EXPECT_LE(test::time_taken_by([&] { lock.execute(del, no_deadline, ec); }), 100ms);
    EXPECT_LE(test::time_taken_by([&] { lock.send(del, no_deadline, ec); }), 100ms);
    lock.obey(nullptr);
}

TEST_F(ClusterBorrower, a_command_for_a_healthy_master_keeps_most_of_its_time_while_another_node_fails) {
    const auto nodes = std::make_shared<transport::nodes>([this] { return make_nodes(); });
    transport mine{nodes};
    mine.execute(del, no_deadline, ec);
    for (auto& each : servers) {
        each.delay = 150ms;
    }
    servers[0].delay = {};
    auto& known = nodes->get();
    const auto time_after_failure_of = [&](std::uint16_t port) {
        known.suspect(known.at({"n", port}));
        return test::time_taken_by([&] { mine.execute(del, test::waiting_clock::now() + 80ms, ec); });
    };
    EXPECT_EQ(time_after_failure_of(5), 20ms);
    EXPECT_FALSE(ec);
    EXPECT_GT(time_after_failure_of(0), 20ms);
}

TEST_F(ClusterBorrower, a_command_keeps_most_of_its_time_after_a_slot_has_moved) {
    ASSERT_TRUE(is_served());
    servers[0].answer = [](const test::resp::argv&) { return "-MOVED 1 n:1\r\n"; };
    ASSERT_TRUE(is_served());
    servers[0].answer = servers[1].answer;
    for (auto& each : servers) {
        each.delay = 60ms;
    }
    EXPECT_TRUE(lock.execute(del, test::waiting_clock::now() + 100ms, ec).is_integer(1));
}

TEST_F(ClusterBorrower, an_old_reply_that_nobody_has_read_does_not_halve_the_time_of_a_command) {
    ASSERT_TRUE(is_served());
    servers[0].delay = 60ms;
    lock.send(del, no_deadline, ec);
    test::waiting_clock::time += 2s;
    EXPECT_TRUE(lock.execute(del, test::waiting_clock::now() + 100ms, ec).is_integer(1));
}

TEST_F(ClusterBorrower, a_slot_counts_as_failed_if_the_node_that_imports_it_has_failed) {
    ASSERT_TRUE(is_served());
    servers[0].answer = [](const test::resp::argv&) { return "-ASK " + std::to_string(slot_of("k")) + " n:1\r\n"; };
    for (const bool has_failed : {false, true}) {
        servers[1].is_closing = servers[1].is_down = has_failed;
        test::waiting_clock::time += 1s;
        lock.send(del, no_deadline, ec);
        lock.receive(no_deadline, ec);
        EXPECT_EQ(lock.has_failed_at("k"), has_failed);
        EXPECT_FALSE(lock.has_failed_at("other"));
    }
    servers[0].answer = servers[2].answer;
    lock.send(del, no_deadline, ec);
    lock.receive(no_deadline, ec);
    EXPECT_FALSE(lock.has_failed_at("k")) << "its keys are still at the old master, or there again";
}

TEST_F(ClusterBorrower, all_slots_count_as_failed_that_move_to_a_node_that_pauses_writes) {
    ASSERT_TRUE(is_served());
    servers[0].answer = [map = servers[0].answer](const test::resp::argv& words) {
        return words[0] == "DEL" ? "-ASK " + std::to_string(slot_of(words[1])) + " n:1\r\n" : map(words);
    };
    servers[1].answer = [](const test::resp::argv&) { return ""; };
    for (const auto* const key : {"k", "other"}) {
        lock.send(std::array<std::string_view, 2>{"DEL", key}, no_deadline, ec);
        lock.receive(no_deadline, ec);
        EXPECT_EQ(ec, errc::unknown_outcome);
    }
    EXPECT_TRUE(lock.has_failed_at("k"));
    EXPECT_TRUE(lock.has_failed_at("other"));
}

TEST_F(ClusterBorrower, during_a_search_for_the_slot_map_only_those_wait_whose_master_has_failed) {
    const auto nodes = make_nodes();
    std::string why;
    std::optional<reply> refusal;
    const auto port_within = [&](lease_clock::duration time, const std::stop_token& stop = {}) {
        return nodes->master_of(0, test::waiting_clock::now() + time, stop, why, refusal)->address.port;
    };
    ASSERT_EQ(port_within(1s), 0);
    master = 1;
    nodes->suspect();
    std::stop_source stop;
    stop.request_stop();
    servers[1].while_connecting = [&] { // what other threads do while this node is asked for the map
        nodes->suspect();
        EXPECT_EQ(test::time_taken_by([&] { EXPECT_EQ(port_within(10ms), 0); }), 0ms);
        nodes->suspect(nodes->at({"n", 0}));
        EXPECT_EQ(test::time_taken_by([&] { port_within(10ms); }), 10ms);
        EXPECT_EQ(test::time_taken_by([&] { port_within(10ms, stop.get_token()); }), 0ms);
    };
    EXPECT_EQ(port_within(1s), 1);
    EXPECT_FALSE(servers[1].while_connecting);
    EXPECT_EQ(std::ranges::count(servers[1].heard, test::resp::argv{"CLUSTER", "SLOTS"}), 1);
}

// Otherwise each renewal at a healthy master would wait for a search, for as long as another shard is dead.
TEST_F(ClusterBorrower, one_whole_search_clears_a_master_that_has_failed_even_if_others_keep_failing) {
    const auto nodes = make_nodes();
    std::string why;
    std::optional<reply> refusal;
    const auto find_master_within = [&](lease_clock::duration time) {
        nodes->master_of(0, test::waiting_clock::now() + time, {}, why, refusal);
    };
    find_master_within(1s);
    nodes->suspect();
    std::vector<lease_clock::duration> waits;
    for (std::size_t search = 0; search < 3; ++search) {
        for (auto& each : servers) {
            each.while_sending = [&] { // another thread
                if (waits.size() == search) {
                    nodes->suspect(nodes->at({"n", static_cast<std::uint16_t>(search == 0 ? 0 : 5)}));
                    waits.push_back(test::time_taken_by([&] { find_master_within(10ms); }));
                }
            };
        }
        find_master_within(1s);
    }
    for (auto& each : servers) {
        each.while_sending = nullptr;
    }
    EXPECT_EQ(waits, (std::vector<lease_clock::duration>{10ms, 10ms, 0ms}));
}

TEST_F(ClusterBorrower, those_that_have_no_slot_map_yet_leave_the_search_to_the_first) {
    const auto nodes = make_nodes();
    std::string why;
    std::optional<reply> refusal;
    const auto master_within = [&](lease_clock::duration time) {
        return nodes->master_of(0, test::waiting_clock::now() + time, {}, why, refusal);
    };
    servers[0].while_connecting = [&] { // another thread, which has little time
        EXPECT_EQ(test::time_taken_by([&] { EXPECT_EQ(master_within(10ms), nullptr); }), 10ms);
        EXPECT_EQ(why, "cannot get the slot map: no reply in time");
    };
    EXPECT_NE(master_within(1s), nullptr);
    EXPECT_FALSE(servers[0].while_connecting);
    EXPECT_EQ(std::ranges::count(servers[0].heard, test::resp::argv{"CLUSTER", "SLOTS"}), 1);
}

TEST_F(ClusterBorrower, one_that_waits_for_a_search_does_not_report_the_refusal_of_an_earlier_one) {
    seed_count = 1;
    password = "secret";
    const auto nodes = make_nodes();
    std::string why;
    std::optional<reply> refusal;
    const auto is_refused_within = [&](lease_clock::duration time) {
        nodes->master_of(0, test::waiting_clock::now() + time, {}, why, refusal);
        return refusal.has_value();
    };
    const auto usual = std::exchange(servers[0].answer, [](const test::resp::argv&) { return "-WRONGPASS no\r\n"; });
    ASSERT_TRUE(is_refused_within(1s));
    servers[0].answer = usual;
    servers[0].while_connecting = [&] { // another thread, which has little time
        EXPECT_FALSE(is_refused_within(10ms));
        EXPECT_EQ(why, "cannot get the slot map: no reply in time");
    };
    EXPECT_FALSE(is_refused_within(1s));
    EXPECT_FALSE(servers[0].while_connecting);
}

TEST_F(ClusterBorrower, a_release_waits_for_a_master_that_has_only_refused_the_last_one) {
    ASSERT_TRUE(is_served());
    lock.drop();
    servers[0].connecting = stream::progress::failed;
    lock.entrust(del, no_deadline, ec);
    lock.receive(no_deadline, ec);
    ASSERT_TRUE(ec);
    servers[0].connecting = stream::progress::connected;
    servers[0].delay = 2ms;
    test::waiting_clock::time += 1s;
    lock.entrust(del, no_deadline, ec);
    EXPECT_TRUE(lock.receive(no_deadline, ec).is_integer(1));
}

TEST_F(ClusterBorrower, a_release_waits_for_a_silent_master_for_a_part_of_the_time_since_the_last_one_gave_up) {
    const auto release = [&] {
        lock.entrust(del, no_deadline, ec);
        lock.receive(no_deadline, ec);
    };
    ASSERT_TRUE(is_served());
    servers[0].is_silent = true;
    release();
    for (const auto pause : {0ms, 60ms, 600ms, 0ms}) {
        test::waiting_clock::time += pause;
        EXPECT_LE(test::time_taken_by(release), pause / 2);
    }
    servers[0].is_silent = false;
    servers[0].delay = 2ms;
    test::waiting_clock::time += 1s;
    release();
    EXPECT_FALSE(ec);
}

TEST_F(ClusterBorrower, after_a_stop_it_still_waits_for_a_far_node_to_answer_an_attempt) {
    ASSERT_TRUE(is_served());
    servers[0].delay = 80ms;
    lock.waiting().latest_answer = 80ms;
    std::stop_source stop;
    stop.request_stop();
    const auto token = stop.get_token();
    lock.obey(&token);
    EXPECT_FALSE(is_served()) << "a watchdog must not wait: the slow answer may have come from another node";
    lock.execute(std::array<std::string_view, 5>{"SET", "k", "token", "NX", "PX"}, no_deadline, ec);
    EXPECT_FALSE(ec);
    lock.obey(nullptr);
}

TEST_F(ClusterBorrower, gives_a_far_node_time_to_confirm_a_grant_although_other_nodes_answer_at_once) {
    servers[0].delay = 420ms;
    ASSERT_TRUE(is_served());
    lock.waiting().latest_answer = 1ms;
    lock.execute(std::array<std::string_view, 5>{"SET", "k", "token", "NX", "PX"}, no_deadline, ec);
    ASSERT_FALSE(ec);
    reply replicas;
    for (int grant = 0; grant < 3; ++grant) { // the first ones open the extra connection
        lock.execute_and_wait(del, std::array<std::string_view, 3>{"WAIT", "1", "100"}, 200ms, replicas, no_deadline,
                              ec);
        EXPECT_FALSE(ec) << lock.last_error();
        EXPECT_EQ(replicas, reply::integer(1));
    }
}

// Such a server never says MOVED.
TEST_F(ClusterBorrower, leaves_a_former_master_that_refuses_the_login) {
    for (const auto* const refusal :
         {"-NOAUTH required\r\n", "-ERR max number of clients reached\r\n", "-DENIED\r\n"}) {
        ASSERT_TRUE(is_served());
        auto& former = servers.at(static_cast<std::size_t>(master++));
        former.is_closing = true;
        former.while_connecting = [&] { former.is_closing = false; };
        former.client_answers["INFO"] = refusal;
        test::waiting_clock::time += 1min;
        EXPECT_TRUE(is_served()) << refusal;
    }
}

TEST_F(ClusterBorrower, leaves_a_former_master_whatever_its_reason_is_to_refuse_the_login) {
    password = "secret";
    transport logs_in{std::make_shared<transport::nodes>([this] { return make_nodes(); })};
    ASSERT_TRUE(logs_in.execute(del, no_deadline, ec).is_integer(1));
    auto& former = servers.at(static_cast<std::size_t>(master++));
    former.is_closing = true;
    former.while_connecting = [&] { former.is_closing = false; };
    former.answer = [](const test::resp::argv&) -> std::string {
        return "-ERR AUTH <password> called without any password configured\r\n";
    };
    test::waiting_clock::time += 1min;
    EXPECT_TRUE(logs_in.execute(del, no_deadline, ec).is_integer(1));
}

// That node has seen the command. Whether to try again, and with which token, is up to the lock.
TEST_F(ClusterBorrower, does_not_repeat_a_failed_command_because_the_connection_has_ended_since) {
    ASSERT_TRUE(is_served());
    servers[0].answer = [this, usual = servers[0].answer](const test::resp::argv& words) -> std::string {
        if (words[0] != "DEL") {
            return usual(words);
        }
        master = 1;
        return "-LOADING\r\n";
    };
    test::waiting_clock::time += 1min;
    EXPECT_EQ(lock.execute(del, no_deadline, ec).text(), "LOADING");
    EXPECT_FALSE(servers[1].has_heard({"DEL", "k"}));
}

TEST_F(ClusterBorrower, a_password_that_is_wrong_everywhere_is_reported_even_if_a_node_hangs) {
    ASSERT_TRUE(is_served());
    servers[0].is_closing = true;
    servers[0].while_connecting = [&] { servers[0].is_closing = false; };
    for (auto& each : servers) {
        each.client_answers["INFO"] = "-NOAUTH required\r\n";
        each.delay = 1ms;
    }
    servers[5].is_silent = true;
    test::waiting_clock::time += 1min;
    for (int call = 0; call < 3; ++call) {
        EXPECT_EQ(lock.execute(del, test::waiting_clock::now() + 300ms, ec), reply::error("NOAUTH required"));
    }
}

TEST_F(ClusterBorrower, sends_nothing_to_a_plain_server_that_has_got_the_address_of_a_master) {
    ASSERT_TRUE(is_served());
    master = 1;
    servers[0].heard.clear();
    servers[0].is_closing = true;
    servers[0].while_connecting = [&] { servers[0].is_closing = false; };
    servers[0].is_a_node = "-ERR This instance has cluster support disabled\r\n";
    test::waiting_clock::time += 1min;
    EXPECT_TRUE(is_served());
    EXPECT_TRUE(servers[0].heard.empty());
}

TEST_F(ClusterBorrower, uses_a_node_that_forbids_asking) {
    for (auto& each : servers) {
        each.is_a_node = "-NOPERM this user has no permissions to run the 'asking' command\r\n";
    }
    EXPECT_TRUE(is_served());
}

TEST_F(ClusterBorrower, a_release_does_not_wait_for_every_node_that_hangs) {
    hang(6);
    EXPECT_LE(test::time_taken_by([&] { lock.entrust(del, no_deadline, ec); }), 2500ms);
}

TEST_F(ClusterBorrower, a_master_that_has_failed_is_asked_last_for_the_slot_map) {
    hang(1);
    master = 5;
    EXPECT_EQ(test::time_taken_by([&] { EXPECT_TRUE(is_served()); }), 0s);
}

TEST_F(ClusterBorrower, knows_that_the_master_of_a_key_has_failed_until_it_answers_or_is_replaced) {
    for (const int next : {0, 5}) {
        EXPECT_FALSE(lock.has_failed_at("k"));
        hang(1);
        EXPECT_FALSE(lock.has_failed_at("k")) << "a new connection may work";
        EXPECT_FALSE(is_served());
        EXPECT_TRUE(lock.has_failed_at("k"));
        master = next;
        servers[0].is_silent = next != 0;
        EXPECT_TRUE(is_served());
    }
    EXPECT_FALSE(lock.has_failed_at("k"));
}

// Otherwise its leases would hold up one batch of renewals after the other, and those of other masters would expire.
TEST_F(ClusterBorrower, a_master_that_answers_only_logins_has_failed_too) {
    ASSERT_TRUE(is_served());
    servers[0].answer = [](const test::resp::argv&) { return ""; };
    for (const bool has_failed : {false, true}) {
        EXPECT_FALSE(is_served());
        EXPECT_EQ(lock.has_failed_at("k"), has_failed);
    }
}

TEST_F(ClusterBorrower, calls_that_last_less_than_four_round_trips_follow_a_failover) {
    hang(1);
    master = 5;
    for (auto& each : servers) {
        each.delay = 80ms;
    }
    int failures = 0;
    while (failures < 20 && !lock.execute(del, test::waiting_clock::now() + 200ms, ec).is_integer(1)) {
        ++failures;
    }
    EXPECT_LE(failures, 3);
}

TEST_F(ClusterBorrower, a_command_that_outlives_the_first_attempt_to_connect_asks_for_the_slot_map_during_the_second) {
    master = 4;
    servers[4].connecting = stream::progress::pending;
    lock.execute(del, test::waiting_clock::now() + 400ms, ec);
    servers[4].while_connecting = [&] { master = 5; };
    EXPECT_LE(test::time_taken_by([&] { EXPECT_TRUE(is_served()); }), 1100ms);
}

/// The master has failed to accept a connection.
class ClusterBorrowerConnectingAgain : public ClusterBorrower {
protected:
    ClusterBorrowerConnectingAgain() {
        master = 4;
        servers[4].connecting = stream::progress::pending;
        EXPECT_FALSE(is_served());
    }
};

TEST_F(ClusterBorrowerConnectingAgain, turns_to_a_successor_without_waiting_for_the_time_out) {
    servers[4].while_connecting = [&] { master = 5; };
    EXPECT_LE(test::time_taken_by([&] { EXPECT_TRUE(is_served()); }), 600ms);
    servers[4].connecting = stream::progress::connected;
    master = 4;
    lock.doubt_master();
    EXPECT_TRUE(is_served());
    EXPECT_EQ(std::ranges::count(servers[4].heard, test::resp::argv{"DEL", "k"}), 1) << "the first was withdrawn";
}

TEST_F(ClusterBorrowerConnectingAgain, stays_with_a_master_that_is_only_slow) {
    servers[4].connecting = stream::progress::connected;
    servers[4].delay = 900ms;
    EXPECT_TRUE(is_served());
    EXPECT_EQ(servers[4].streams, 1);
}

TEST_F(ClusterBorrowerConnectingAgain, still_obeys_a_deadline_and_a_stop) {
    EXPECT_LE(test::time_taken_by([&] { lock.execute(del, test::waiting_clock::now() + 300ms, ec); }), 300ms);
    std::stop_source stop;
    const auto token = stop.get_token();
    lock.obey(&token);
    servers[4].while_connecting = [&] { stop.request_stop(); };
    EXPECT_LE(test::time_taken_by([&] { EXPECT_FALSE(is_served()); }), 100ms);
    lock.obey(nullptr);
}

TEST_F(ClusterBorrower, asks_a_replica_if_the_only_master_has_failed) {
    seed_count = 1;
    transport shared{std::make_shared<transport::nodes>([this] { return make_nodes(); })};
    servers[0].answer = [](const test::resp::argv&) {
        return "*1\r\n*4\r\n:0\r\n:16383\r\n*2\r\n$1\r\nn\r\n:0\r\n*2\r\n$1\r\nn\r\n:5\r\n";
    };
    shared.execute(del, no_deadline, ec);
    servers[0].is_silent = true;
    master = 5;
    shared.execute(del, no_deadline, ec);
    EXPECT_EQ(shared.execute(del, no_deadline, ec), reply::integer(1));
}

TEST_F(ClusterBorrower, does_not_keep_asking_a_node_whose_map_is_out_of_date) {
    master = 4;
    servers[0].answer = [old_map = servers[0].answer({"CLUSTER"})](const test::resp::argv&) { return old_map; };
    servers[4].connecting = stream::progress::failed;
    EXPECT_FALSE(is_served());
    EXPECT_EQ(lock.last_error(), "refused");
    master = 5;
    EXPECT_TRUE(is_served());
}

TEST_F(ClusterBorrower, the_first_command_gets_past_a_seed_whose_map_is_out_of_date) {
    master = 4;
    servers[0].answer = [old_map = servers[0].answer({"CLUSTER"})](const test::resp::argv&) { return old_map; };
    servers[4].is_silent = true;
    master = 5;
    EXPECT_TRUE(is_served());
}

TEST_F(ClusterBorrower, commands_whose_replies_are_read_later_deliver_a_kept_release_too) {
    master = 5;
    servers[5].is_down = true;
    lock.entrust(del, no_deadline, ec);
    servers[5].is_down = false;
    lock.send(std::array<std::string_view, 2>{"GET", "k"}, no_deadline, ec);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "k"}));
}

TEST_F(ClusterBorrower, many_kept_releases_get_a_tenth_of_the_time_at_most) {
    master = 5;
    lease_clock::duration next_takes{};
    servers[5].answer = [&](const test::resp::argv& words) {
        if (words[0] == "DEL") {
            test::waiting_clock::time += std::exchange(next_takes, {});
        }
        return "-TRYAGAIN the slot is moving\r\n";
    };
    for (int i = 0; i < 101; ++i) {
        lock.entrust(del, no_deadline, ec);
    }
    const auto sends_after = [&](lease_clock::duration pause) {
        test::waiting_clock::time += pause;
        servers[5].heard.clear();
        lock.settle_releases(no_deadline);
        return servers[5].has_heard({"DEL", "k"});
    };
    next_takes = 100ms;
    EXPECT_TRUE(sends_after(1s));
    EXPECT_FALSE(sends_after(899ms));
    EXPECT_TRUE(sends_after(1ms));
    next_takes = 1min; // the process is paused
    EXPECT_TRUE(sends_after(1s));
    EXPECT_FALSE(sends_after(999ms));
    EXPECT_TRUE(sends_after(1ms));
    servers[5].answer = servers[0].answer; // for the last try of the connection's destructor
}

TEST_F(ClusterBorrower, leaves_a_master_that_is_cut_off_from_its_cluster) {
    ASSERT_TRUE(is_served());
    servers[0].answer = [old_map = servers[0].answer({"CLUSTER"})](const test::resp::argv& words) {
        return words[0] == "CLUSTER" ? old_map : "-CLUSTERDOWN The cluster is down\r\n";
    };
    master = 5;
    lock.entrust(del, no_deadline, ec);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "k"})) << "no other command may follow";
    EXPECT_TRUE(is_served());
}

TEST_F(ClusterBorrower, finds_the_next_master_even_if_most_nodes_are_cut_off) {
    ASSERT_TRUE(is_served());
    const auto cut_off = [old_map = servers[0].answer({"CLUSTER"})](const test::resp::argv& words) {
        return words[0] == "CLUSTER" ? old_map : "-CLUSTERDOWN The cluster is down\r\n";
    };
    for (auto& each : std::span{servers}.first(5)) {
        each.answer = cut_off;
    }
    master = 5;
    std::size_t tries = 1;
    while (!is_served() && tries <= servers.size()) {
        ++tries;
    }
    EXPECT_LE(tries, servers.size());
}

TEST_F(ClusterBorrower, leaves_a_master_that_was_replaced_and_only_misses_its_replicas) {
    ASSERT_TRUE(is_served());
    servers[0].answer = [old_map = servers[0].answer({"CLUSTER"})](const test::resp::argv& words) {
        return words[0] == "CLUSTER" ? old_map : "-NOREPLICAS Not enough good replicas to write.\r\n";
    };
    master = 5;
    EXPECT_FALSE(is_served());
    EXPECT_TRUE(is_served());
}

TEST_F(ClusterBorrower, stays_with_a_master_that_is_stuck_in_a_script_if_maps_have_no_date) {
    ASSERT_TRUE(is_served());
    servers[0].answer = [](const test::resp::argv&) { return "-BUSY Redis is busy running a script.\r\n"; };
    master = 5;
    EXPECT_FALSE(is_served());
    EXPECT_FALSE(is_served());
}

TEST_F(ClusterBorrower, a_forked_child_knows_the_nodes_that_its_parent_has_found) {
    master = 5;
    seed_count = 1;
    transport shared{std::make_shared<transport::nodes>([this] { return make_nodes(); })};
    ASSERT_TRUE(shared.execute(del, no_deadline, ec).is_integer(1));
    servers[0].is_down = true;
    EXPECT_EQ(test::in_a_fork([&] { return shared.execute(del, no_deadline, ec).is_integer(1) ? 0 : 1; }), 0);
}

TEST_F(ClusterBorrower, the_first_command_after_a_failover_gets_past_several_silent_nodes) {
    hang(3);
    master = 5;
    EXPECT_TRUE(is_served());
}

TEST_F(ClusterBorrower, a_silent_node_delays_the_search_for_the_slot_map_by_100_ms_and_each_further_one_by_less) {
    for (std::size_t i = 0; i < 3; ++i) {
        servers.at(i).is_silent = true;
    }
    master = 5;
    EXPECT_EQ(test::time_taken_by([&] { EXPECT_TRUE(is_served()); }), 180ms) << "100, 50 and 25 ms, in steps of 10";
    EXPECT_EQ(servers[4].connects, 0);
}

TEST_F(ClusterBorrower, tries_that_are_shorter_than_a_round_trip_bring_a_release_to_the_next_master) {
    ASSERT_TRUE(is_served());
    servers[0].is_silent = true;
    lock.entrust(del, test::waiting_clock::now() + 1s, ec);
    master = 5;
    for (auto& each : servers) {
        each.delay = 300ms;
    }
    for (int i = 0; i < 20 && !lock.settle_releases(test::waiting_clock::now() + 50ms); ++i) {
        test::waiting_clock::time += 100ms;
    }
    EXPECT_TRUE(servers[5].has_heard({"DEL", "k"}));
}

TEST_F(ClusterBorrower, an_old_answer_is_not_taken_for_the_slot_map) {
    servers[0].delay = 5ms;
    lock.execute(del, test::waiting_clock::now() + 7ms, ec); // logs in and asks, but does not read the map
    ASSERT_EQ(ec, errc::unreachable);
    test::waiting_clock::time += 2s;
    master = 5;
    EXPECT_TRUE(is_served());
    EXPECT_TRUE(servers[5].has_heard({"DEL", "k"}));
}

TEST_F(ClusterBorrower, without_a_slot_map_it_asks_all_seeds) {
    master = 5;
    for (auto& each : servers) {
        each.is_silent = &each != &servers.back();
    }
    EXPECT_TRUE(is_served());
}

TEST_F(ClusterBorrower, commands_that_are_redirected_to_a_dead_node_all_fail) {
    constexpr std::array<std::string_view, 3> wait{"WAIT", "1", "100"};
    ASSERT_TRUE(is_served());
    servers[0].answer = [](const test::resp::argv&) { return "-MOVED 7629 n:1\r\n"; };
    servers[1].is_down = true;
    lock.send(del, no_deadline, ec);
    lock.send(wait, no_deadline, ec);
    for (int i = 0; i < 2; ++i) {
        lock.receive(no_deadline, ec);
        EXPECT_EQ(ec, errc::unreachable);
    }
}

TEST_F(ClusterBorrower, nodes_that_name_each_other_are_an_error_that_passes) {
    ASSERT_TRUE(is_served());
    servers[0].answer = [](const test::resp::argv&) { return "-MOVED 7629 n:1\r\n"; };
    servers[1].answer = [](const test::resp::argv&) { return "-MOVED 7629 n:0\r\n"; };
    lock.send(del, no_deadline, ec);
    EXPECT_TRUE(lock.receive(no_deadline, ec).text().starts_with("TRYAGAIN"));
}

TEST_F(ClusterBorrower, a_release_waits_for_its_master_even_if_another_one_is_down) {
    for (auto& each : servers) {
        each.answer = [](const test::resp::argv& words) {
            return words[0] != "CLUSTER" ? ":1\r\n"
                                         : "*2\r\n*3\r\n:0\r\n:9999\r\n*2\r\n$1\r\nn\r\n:1\r\n"
                                           "*3\r\n:10000\r\n:16383\r\n*2\r\n$1\r\nn\r\n:2\r\n";
        };
    }
    servers[2].is_down = true;
    lock.entrust(std::array<std::string_view, 2>{"DEL", "a"}, no_deadline, ec); // slot 15495
    lock.receive(no_deadline, ec);
    ASSERT_EQ(ec, errc::unreachable);
    lock.entrust(del, no_deadline, ec);
    EXPECT_EQ(lock.receive(no_deadline, ec), reply::integer(1));
}

TEST_F(ClusterBorrower, a_release_follows_a_redirection_even_if_an_earlier_one_was_refused) {
    master = 4;
    servers[4].answer = [](const test::resp::argv& words) {
        return words[1] == "k" ? "-ASK 7629 n:5\r\n" : "-TRYAGAIN the slot is moving\r\n";
    };
    servers[4].delay = 1ms;
    lock.entrust(std::array<std::string_view, 2>{"DEL", "several"}, no_deadline, ec);
    lock.entrust(del, no_deadline, ec);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "k"}));
}

TEST_F(ClusterBorrower, nodes_that_have_left_are_asked_last_for_the_slot_map) {
    for (master = 0; master < 6; ++master) { // each replaces the one before it
        lock.doubt_master();
        ASSERT_TRUE(is_served());
    }
    master = 5;
    for (std::size_t i = 0; i < 5; ++i) {
        servers.at(i).is_silent = true;
    }
    for (int i = 0; i < 3; ++i) {
        lock.doubt_master();
        EXPECT_EQ(test::time_taken_by([&] { EXPECT_TRUE(is_served()); }), 0s);
    }
}

// Nothing else would: no command goes there any more. With a hundred waiters, ten replaced nodes would use up the files of the process.
TEST_F(ClusterBorrower, closes_its_connections_to_a_node_that_has_left) {
    ASSERT_TRUE(lock.block(del, no_deadline, {}, ec).is_integer(1));
    ASSERT_EQ(servers[0].streams, 2);
    lock.doubt_master();
    ASSERT_TRUE(is_served());
    EXPECT_EQ(servers[0].closes, 0);
    master = 1;
    lock.doubt_master();
    ASSERT_TRUE(is_served());
    EXPECT_EQ(servers[0].closes, 2);
    EXPECT_EQ(servers[1].closes, 0);
}

TEST_F(ClusterBorrower, closes_a_connection_that_a_node_which_has_left_has_never_answered) {
    hang(1);
    lock.entrust(del, test::waiting_clock::time + 10ms, ec);
    ASSERT_EQ(servers[0].streams - servers[0].closes, 1) << "the release waits behind a login";
    master = 1;
    for (int i = 0; i < 2; ++i) {
        lock.doubt_master();
        ASSERT_TRUE(is_served());
        test::waiting_clock::time += 1min;
    }
    EXPECT_EQ(servers[0].streams, servers[0].closes);
}

TEST_F(ClusterBorrower, a_release_reaches_a_slot_that_was_missing_from_the_map) {
    const auto as_usual = servers[0].answer;
    bool is_missing = true;
    for (auto& each : servers) {
        each.answer = [&](const test::resp::argv& words) -> std::string {
            return is_missing && words[0] == "CLUSTER" ? "*1\r\n*3\r\n:0\r\n:0\r\n*2\r\n$1\r\nn\r\n:0\r\n"
                                                       : as_usual(words);
        };
    }
    const auto nodes = make_nodes();
    const auto use_another_slot = [&] {
        std::string why;
        std::optional<reply> refusal;
        test::waiting_clock::time += 200ms;
        nodes->master_of(0, no_deadline, {}, why, refusal);
        nodes->see_to_releases();
    };
    nodes->keep(del, slot_of("k"), nullptr, nullptr, false);
    use_another_slot();
    EXPECT_FALSE(is_served());
    EXPECT_TRUE(lock.has_failed_at("k"));
    is_missing = false;
    for (int i = 0; i < 6; ++i) {
        EXPECT_FALSE(servers[0].has_heard({"DEL", "k"})) << "one map a second is enough";
        use_another_slot();
    }
    EXPECT_TRUE(servers[0].has_heard({"DEL", "k"}));
}

TEST_F(ClusterBorrower, a_release_is_kept_for_as_long_as_the_cluster_is_down) {
    master = 5;
    servers[5].answer = [map = servers[0].answer](const test::resp::argv& words) {
        return words[0] == "CLUSTER" ? map(words) : "-CLUSTERDOWN The cluster is down\r\n";
    };
    lock.entrust(del, no_deadline, ec);
    for (int i = 0; i < 10; ++i) {
        test::waiting_clock::time += 1min;
        EXPECT_FALSE(lock.settle_releases(no_deadline));
    }
}

TEST_F(ClusterBorrower, an_undo_is_kept_unless_its_attempt_was_refused) {
    const auto is_kept_after = [&, map = servers[0].answer](const std::string& late_answer) {
        servers[0].answer = [=](const test::resp::argv& words) {
            return words[0] == "CLUSTER" ? map(words) : words[0] == "SET" ? late_answer : "-OOM no memory\r\n";
        };
        EXPECT_FALSE(is_served());
        servers[0].delay = 200ms;
        lock.execute(std::array<std::string_view, 4>{"SET", "k", "token", "NX"}, test::waiting_clock::now() + 100ms,
                     ec);
        EXPECT_EQ(ec, errc::unknown_outcome);
        lock.entrust(del, no_deadline, ec);
        return !lock.settle_releases(no_deadline);
    };
    EXPECT_FALSE(is_kept_after("-OOM no memory\r\n"));
    EXPECT_TRUE(is_kept_after("+OK\r\n"));
}

TEST_F(ClusterBorrower, releases_that_are_kept_share_the_text_of_their_script) {
    const std::array<std::string_view, 5> release{"EVAL", protocol::exclusive::release_script.text, "1", "k", "token"};
    master = 5;
    servers[5].connecting = stream::progress::failed;
    for (int i = 0; i < 50; ++i) {
        lock.entrust(release, no_deadline, ec);
    }
    master = 4;
    for (int i = 0; i < 10 && !lock.settle_releases(no_deadline); ++i) {
        test::waiting_clock::time += 200ms;
    }
    const auto count = [&](std::string_view command) {
        return std::ranges::count_if(servers[4].heard, [&](const auto& words) { return words[0] == command; });
    };
    EXPECT_LE(count("EVAL"), 2);
    EXPECT_EQ(count("EVAL") + count("EVALSHA"), 50);
}

TEST_F(ClusterBorrower, many_releases_for_a_dead_master_cost_no_more_connects_than_one) {
    master = 5;
    servers[5].connecting = stream::progress::failed;
    for (int i = 0; i < 100; ++i) {
        lock.entrust(del, no_deadline, ec);
    }
    servers[5].connects = 0;
    for (int i = 0; i < 10; ++i) {
        test::waiting_clock::time += 200ms;
        EXPECT_FALSE(lock.settle_releases(no_deadline));
    }
    EXPECT_LE(servers[5].connects, 10);
}

TEST_F(ClusterBorrower, a_kept_release_follows_a_slot_that_is_being_moved) {
    master = 4;
    servers[4].is_down = true;
    lock.entrust(del, no_deadline, ec);
    servers[4].is_down = false;
    servers[4].answer = [](const test::resp::argv&) { return "-ASK 7629 n:5\r\n"; };
    for (int i = 0; i < 20 && !lock.settle_releases(no_deadline); ++i) {
        test::waiting_clock::time += 100ms;
    }
    EXPECT_EQ(servers[5].heard, (std::vector<test::resp::argv>{{"ASKING"}, {"DEL", "k"}}));
    EXPECT_TRUE(lock.settle_releases(no_deadline));
}

TEST_F(ClusterBorrower, the_first_command_after_a_failover_delivers_a_kept_release) {
    hang(1);
    lock.entrust(del, no_deadline, ec);
    master = 5;
    lock.execute(std::array<std::string_view, 2>{"GET", "k"}, no_deadline, ec);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "k"}));
}

TEST_F(ClusterBorrower, a_release_that_is_the_first_command_after_a_failover_reaches_the_new_master) {
    ASSERT_TRUE(is_served());
    servers[0].is_silent = true;
    master = 5;
    lock.entrust(del, no_deadline, ec);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "k"}));
    EXPECT_TRUE(lock.settle_releases({}));
}

// It has to log in twice: to get the map, and at the new master.
TEST_F(ClusterBorrower, a_release_that_is_the_first_command_after_a_failover_reaches_a_far_master) {
    ASSERT_TRUE(is_served());
    servers[0].is_silent = true;
    master = 5;
    for (auto& each : servers) {
        each.delay = 300ms;
    }
    lock.entrust(std::array<std::string_view, 2>{"DEL", "late"}, no_deadline, ec);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "late"}));
}

TEST_F(ClusterBorrower, a_release_long_after_an_unanswered_one_reaches_the_new_master) {
    hang(1);
    lock.entrust(std::array<std::string_view, 2>{"DEL", "earlier"}, no_deadline, ec);
    master = 5;
    for (auto& each : servers) {
        each.delay = 1ms;
    }
    test::waiting_clock::time += 6s;
    lock.entrust(del, no_deadline, ec);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "k"}));
}

// If that node fails, nobody else could name its successor.
TEST_F(ClusterBorrower, a_map_with_a_single_node_is_asked_for_again_after_five_seconds) {
    seed_count = 1;
    transport alone{std::make_shared<transport::nodes>([this] { return make_nodes(); })};
    const auto is_served = [&] { return alone.execute(del, no_deadline, ec).is_integer(1); };
    const auto maps_after = [&](lease_clock::duration pause) {
        test::waiting_clock::time += pause;
        EXPECT_TRUE(is_served());
        return std::ranges::count(servers[0].heard, test::resp::argv{"CLUSTER", "SLOTS"});
    };
    EXPECT_EQ(maps_after(0s), 1);
    EXPECT_EQ(maps_after(4999ms), 1);
    servers[0].answer = [](const test::resp::argv& words) {
        return words[0] == "CLUSTER" ? "*1\r\n*4\r\n:0\r\n:16383\r\n*2\r\n$1\r\nn\r\n:0\r\n*2\r\n$1\r\nn\r\n:1\r\n"
                                     : ":1\r\n";
    };
    EXPECT_EQ(maps_after(1ms), 2);
    EXPECT_EQ(maps_after(1h), 2) << "it has a replica now";
    master = 1;
    servers[0].is_silent = true;
    EXPECT_FALSE(is_served());
    EXPECT_TRUE(is_served());
    EXPECT_TRUE(servers[1].has_heard({"DEL", "k"}));
}

TEST_F(ClusterBorrower, a_map_does_not_get_old_if_other_nodes_are_known) {
    ASSERT_TRUE(is_served());
    test::waiting_clock::time += 1h;
    ASSERT_TRUE(is_served());
    EXPECT_EQ(maps_given(), 1);
}

// A node checks rights before it redirects, and one that is cut off does not redirect at all.
TEST_F(ClusterBorrower, a_replaced_master_is_left_if_it_denies_a_right_or_is_full) {
    for (const auto* const refusal : {"-NOPERM no permissions to access a key\r\n", "-OOM command not allowed\r\n"}) {
        ASSERT_TRUE(is_served());
        auto& old = servers.at(static_cast<std::size_t>(master));
        old.answer = [refusal, usual = old.answer](const test::resp::argv& words) {
            return words[0] == "DEL" ? refusal : usual(words);
        };
        ++master;
        const auto before = maps_given();
        test::waiting_clock::time += 999ms;
        EXPECT_FALSE(is_served());
        test::waiting_clock::time += 1ms;
        EXPECT_FALSE(is_served());
        EXPECT_EQ(maps_given(), before) << "a user with narrow rights would ask for the map all the time";
        EXPECT_TRUE(is_served());
    }
}

TEST_F(ClusterBorrower, kept_releases_are_sent_when_the_connection_is_destroyed) {
    master = 5;
    {
        transport last{std::make_shared<transport::nodes>([this] { return make_nodes(); })};
        servers[5].is_down = true;
        last.entrust(del, no_deadline, ec);
        servers[5].is_down = false;
    }
    EXPECT_TRUE(servers[5].has_heard({"DEL", "k"}));
}

TEST_F(ClusterBorrower, a_node_whose_logins_fail_slowly_does_not_hold_up_the_destructor_for_each_release) {
    password = "secret";
    auto nodes = make_nodes();
    std::string why;
    std::optional<reply> refusal;
    ASSERT_NE(nodes->master_of(0, no_deadline, {}, why, refusal), nullptr);
    servers[5].answer = [](const test::resp::argv&) {
        test::waiting_clock::time += 100ms; // like a slow `credentials` function
        return "-ERR max number of clients reached\r\n";
    };
    for (int i = 0; i < 200; ++i) {
        nodes->keep(del, slot_of("k"), nullptr, &nodes->at({"n", 5}), false);
    }
    const auto begun = test::waiting_clock::time;
    nodes.reset();
    EXPECT_LT(test::waiting_clock::time - begun, longest_backlog);
    EXPECT_EQ(std::ranges::count(servers[0].heard, test::resp::argv{"DEL", "k"}), 200);
}

// There is no time to get a new slot map or to follow a redirection then.
TEST_F(ClusterBorrower, a_kept_undo_goes_to_the_node_of_its_attempt_when_the_connection_is_destroyed) {
    for (const int target : {4, 5}) {
        const std::string redirection = target == 4 ? "-MOVED 7629 n:4\r\n" : "-ASK 7629 n:5\r\n";
        auto& its = servers.at(static_cast<std::size_t>(target));
        servers[0].answer = [redirection, usual = its.answer](const test::resp::argv& words) {
            return words[0] == "CLUSTER" ? usual(words) : redirection;
        };
        servers[0].delay = 0ms;
        {
            transport last{std::make_shared<transport::nodes>([this] { return make_nodes(); })};
            last.execute(std::array<std::string_view, 2>{"GET", "k"}, no_deadline, ec); // connects
            its.delay = 80ms;
            last.execute(std::array<std::string_view, 4>{"SET", "k", "token", "NX"}, test::waiting_clock::time + 50ms,
                         ec);
            ASSERT_EQ(ec, errc::unknown_outcome);
            servers[0].delay = 80ms;
            last.entrust(del, test::waiting_clock::time + 50ms, ec);
            ASSERT_FALSE(its.has_heard({"DEL", "k"}));
            its.heard.clear();
        }
        EXPECT_TRUE(its.has_heard({"ASKING"}) && its.has_heard({"DEL", "k"})) << redirection;
    }
}

// The attempt has gone to the old master, so only the redirection has told us of the new one.
TEST_F(ClusterBorrower, a_kept_release_goes_to_where_its_slot_has_moved_when_the_connection_is_destroyed) {
    {
        transport last{std::make_shared<transport::nodes>([this] { return make_nodes(); })};
        last.execute(std::array<std::string_view, 4>{"SET", "k", "token", "NX"}, no_deadline, ec);
        servers[0].answer = [](const test::resp::argv&) { return "-MOVED 7629 n:4\r\n"; };
        servers[4].connecting = stream::progress::pending;
        last.entrust(del, test::waiting_clock::time + 100ms, ec);
        servers[4].connecting = stream::progress::connected;
        ASSERT_FALSE(servers[4].has_heard({"DEL", "k"}));
    }
    EXPECT_TRUE(servers[4].has_heard({"DEL", "k"}));
}

/// Node 0 has carried out a release, which its replica may lack.
class ClusterAfterRelease : public ClusterBorrower {
protected:
    using keys = std::vector<std::string>;

    ClusterAfterRelease() { release("k"); }

    void release(const std::string& key) {
        lock.entrust(std::array<std::string_view, 2>{"DEL", key}, no_deadline, ec);
        EXPECT_TRUE(lock.receive(no_deadline, ec).is_integer(1));
    }
    /// Does what a watchdog does.
    void watch_for(lease_clock::duration time) {
        for (const auto end = test::waiting_clock::time + time; test::waiting_clock::time < end;) {
            test::waiting_clock::time += lock.settle_releases(test::waiting_clock::time + 250ms) ? 500ms : 100ms;
        }
    }
    void hand_over_to(int next) {
        servers.at(static_cast<std::size_t>(std::exchange(master, next))).answer = [this](const test::resp::argv&) {
            return "-MOVED 7629 n:" + std::to_string(master) + "\r\n";
        };
    }
    /// Node 5 gets all others.
    void leave_only_slot_0() {
        for (auto& each : servers) {
            each.answer = [is_old = &each == servers.data()](const test::resp::argv& words) {
                return words[0] == "CLUSTER" ? "*2\r\n*3\r\n:0\r\n:0\r\n*2\r\n$1\r\nn\r\n:0\r\n"
                                               "*3\r\n:1\r\n:16383\r\n*2\r\n$1\r\nn\r\n:5\r\n"
                       : is_old              ? "-MOVED 7629 n:5\r\n"
                                             : ":1\r\n";
            };
        }
    }
    std::ptrdiff_t checks() const {
        return std::ranges::count(servers[0].heard, test::resp::argv{"DEL", "k:distlock.check{k}"});
    }
    /// Leaves out the checks.
    keys keys_sent_to(std::size_t node, std::string_view command) const {
        keys found;
        for (const auto& each : servers.at(node).heard) {
            if (each[0] == command && each[1].find(":distlock.check") == std::string::npos) {
                found.push_back(each[1]);
            }
        }
        return found;
    }
};

TEST_F(ClusterAfterRelease, the_next_master_gets_the_newest_release_first_and_before_any_command) {
    release("newer");
    servers[0].is_down = true;
    master = 5;
    lock.drop();
    lock.execute(std::array<std::string_view, 2>{"DEL", "command"}, no_deadline, ec);
    EXPECT_EQ(keys_sent_to(5, "DEL"), (keys{"newer", "k", "command"}));
}

/// A program that ends. Node 0 is its master, and is cut off from the others, which are listed as its replicas.
class ClusterAtTheEnd : public ClusterAfterRelease {
protected:
    ClusterAtTheEnd() {
        for (auto& each : servers) {
            each.answer = [this, is_cut_off = &each == servers.data()](const test::resp::argv& words) {
                std::string map = "*1\r\n*8\r\n:0\r\n:16383\r\n";
                for (int i = 0; i < 6; ++i) {
                    map += "*2\r\n$1\r\nn\r\n:" + std::to_string((i + (is_cut_off ? 0 : master)) % 6) + "\r\n";
                }
                return words[0] == "CLUSTER" ? map : ":1\r\n";
            };
        }
        EXPECT_TRUE(ending->execute(std::array<std::string_view, 2>{"GET", "last"}, no_deadline, ec).is_integer(1));
    }
    void release_last() { ending->entrust(std::array<std::string_view, 2>{"DEL", "last"}, no_deadline, ec); }
    lease_clock::duration time_to_end() {
        const auto begun = test::waiting_clock::time;
        ending.reset();
        return test::waiting_clock::time - begun;
    }

    std::optional<transport> ending{std::make_shared<transport::nodes>([this] { return make_nodes(); })};
};

TEST_F(ClusterAtTheEnd, a_release_that_a_replaced_master_has_carried_out_goes_to_the_next_one) {
    for (std::size_t i = 1; i < servers.size(); ++i) {
        servers.at(i).delay = 150ms; // so the old master would be the first to answer
    }
    master = 5;
    release_last();
    time_to_end();
    EXPECT_EQ(keys_sent_to(5, "DEL"), keys{"last"});
}

TEST_F(ClusterAtTheEnd, a_release_that_a_replaced_master_has_not_answered_goes_to_the_next_one) {
    servers[0].is_silent = true;
    master = 5;
    ending->entrust(std::array<std::string_view, 2>{"DEL", "last"}, test::waiting_clock::time + 100ms, ec);
    ASSERT_EQ(keys_sent_to(5, "DEL"), keys{});
    time_to_end();
    EXPECT_EQ(keys_sent_to(5, "DEL"), keys{"last"});
}

TEST_F(ClusterAtTheEnd, the_replaced_master_is_not_asked_under_the_name_in_a_url_either) {
    seed_host = "its-name";
    seed_count = 1;
    ending.emplace(std::make_shared<transport::nodes>([this] { return make_nodes(); }));
    release_last();
    master = 5;
    for (std::size_t i = 1; i < servers.size(); ++i) {
        servers.at(i).delay = 200ms;
    }
    time_to_end();
    EXPECT_EQ(keys_sent_to(5, "DEL"), keys{"last"});
}

TEST_F(ClusterAtTheEnd, there_is_time_to_connect_to_the_next_master) {
    master = 5;
    servers[5].connects_at = test::waiting_clock::time + 700ms;
    release_last();
    time_to_end();
    EXPECT_EQ(keys_sent_to(5, "DEL"), keys{"last"});
}

TEST_F(ClusterAtTheEnd, nothing_is_repeated_if_the_master_is_the_same) {
    release_last();
    EXPECT_EQ(time_to_end(), 0s);
    EXPECT_EQ(keys_sent_to(0, "DEL"), (keys{"k", "last"}));
}

TEST_F(ClusterAtTheEnd, nobody_is_asked_if_nothing_was_released) {
    const auto before = maps_given();
    time_to_end();
    EXPECT_EQ(maps_given(), before);
}

TEST_F(ClusterAtTheEnd, nodes_that_are_silent_get_half_a_second) {
    release_last();
    for (auto& each : servers) {
        each.is_silent = true;
    }
    const auto took = time_to_end();
    EXPECT_GE(took, 500ms);
    EXPECT_LE(took, 1200ms); // and each connection a moment for its answer
}

TEST_F(ClusterAfterRelease, at_the_end_a_node_that_is_only_in_the_urls_is_asked_if_no_other_is_left) {
    std::optional<transport> ending{std::make_shared<transport::nodes>([this] { return make_nodes(); })};
    ending->entrust(std::array<std::string_view, 2>{"DEL", "last"}, no_deadline, ec);
    servers[0].is_silent = true;
    master = 5;
    ending.reset();
    EXPECT_EQ(keys_sent_to(5, "DEL"), keys{"last"});
}

TEST_F(ClusterAfterRelease, one_command_that_the_old_master_redirects_is_enough) {
    hand_over_to(5);
    lock.execute(std::array<std::string_view, 2>{"DEL", "command"}, no_deadline, ec);
    EXPECT_EQ(keys_sent_to(5, "DEL"), (keys{"k", "command"}));
}

TEST_F(ClusterAfterRelease, a_watchdog_notices_that_the_master_has_handed_over) {
    hand_over_to(4);
    watch_for(1500ms);
    EXPECT_EQ(keys_sent_to(4, "DEL"), keys{"k"});
    hand_over_to(5);
    watch_for(1500ms);
    EXPECT_EQ(keys_sent_to(5, "DEL"), keys{"k"});
}

TEST_F(ClusterAfterRelease, a_watchdog_waits_for_as_long_as_a_silent_master_is_not_replaced) {
    servers[0].is_silent = true;
    watch_for(2min);
    master = 5;
    watch_for(2s);
    EXPECT_EQ(keys_sent_to(5, "DEL"), keys{"k"});
}

TEST_F(ClusterAfterRelease, a_master_that_stays_is_checked_twice_a_second_for_a_minute) {
    watch_for(2min);
    EXPECT_GE(checks(), 119);
    EXPECT_LE(checks(), 122);
    lock.doubt_master();
    lock.execute(std::array<std::string_view, 2>{"GET", "k"}, no_deadline, ec);
    EXPECT_EQ(keys_sent_to(0, "DEL"), keys{"k"});
}

TEST_F(ClusterAfterRelease, a_master_that_is_cut_off_but_allows_reads_fails_the_check) {
    servers[0].answer = [](const test::resp::argv& words) {
        return words[0] == "PTTL" ? ":-2\r\n" : "-CLUSTERDOWN The cluster is down and only accepts read commands\r\n";
    };
    master = 5;
    watch_for(1500ms);
    EXPECT_EQ(keys_sent_to(5, "DEL"), keys{"k"});
}

TEST_F(ClusterAfterRelease, a_lock_without_side_keys_is_only_read_and_only_if_there_is_no_other) {
    test::waiting_clock::time += 30s;
    release("a}b");
    watch_for(20s);
    EXPECT_GT(checks(), 0);
    EXPECT_EQ(keys_sent_to(0, "PTTL"), keys{});
    watch_for(20s);
    EXPECT_FALSE(keys_sent_to(0, "PTTL").empty());
    EXPECT_EQ(keys_sent_to(0, "DEL"), (keys{"k", "a}b"}));
}

TEST_F(ClusterAfterRelease, a_slot_that_its_master_has_moved_gets_no_repetitions) {
    leave_only_slot_0();
    lock.execute(std::array<std::string_view, 2>{"DEL", "command"}, no_deadline, ec);
    watch_for(2min);
    EXPECT_EQ(keys_sent_to(5, "DEL"), keys{"command"});
    EXPECT_LE(checks(), 122) << "they end after a minute";
}

// A node that imports a slot goes on naming the dead master for that one.
TEST_F(ClusterAfterRelease, a_map_that_leaves_the_old_master_a_slot_only_puts_the_repetitions_off) {
    const auto true_answer = servers[5].answer;
    leave_only_slot_0();
    lock.execute(std::array<std::string_view, 2>{"GET", "k"}, no_deadline, ec);
    master = 5;
    for (auto& each : servers) {
        each.answer = true_answer;
    }
    servers[0].is_silent = true;
    watch_for(3s);
    EXPECT_EQ(keys_sent_to(5, "DEL"), keys{"k"});
}

// If EVALSHA is forbidden, each brings its text.
TEST_F(ClusterAfterRelease, a_portion_has_few_releases_with_a_long_script) {
    for (int i = 0; i < 100; ++i) {
        lock.entrust(std::array<std::string_view, 4>{"EVAL", protocol::line_script.text, "1", "k"}, no_deadline, ec);
    }
    servers[5].delay = 10ms;
    master = 5;
    lock.doubt_master();
    lock.execute(std::array<std::string_view, 2>{"GET", "k"}, no_deadline, ec);
    const auto sent = keys_sent_to(5, "EVAL").size() + keys_sent_to(5, "EVALSHA").size();
    EXPECT_GE(sent, 10U);
    EXPECT_LE(sent * protocol::line_script.text.size(), 140'000U);
}

TEST_F(ClusterAfterRelease, a_command_waits_for_one_portion_of_the_repetitions) {
    for (int i = 0; i < 100; ++i) {
        release(std::string(4000, 'k') + std::to_string(i));
    }
    servers[5].delay = 10ms;
    master = 5;
    lock.doubt_master();
    lock.execute(std::array<std::string_view, 2>{"DEL", "command"}, no_deadline, ec);
    const auto sent = keys_sent_to(5, "DEL");
    EXPECT_EQ(std::ranges::find(sent, "command") - sent.begin(), 4);
    watch_for(5s);
    EXPECT_EQ(keys_sent_to(5, "DEL").size(), 102U);
}

class ClusterRefusesSomeRepetitions : public ClusterAfterRelease, public ::testing::WithParamInterface<const char*> {};
INSTANTIATE_TEST_SUITE_P(, ClusterRefusesSomeRepetitions,
                         ::testing::Values("-TRYAGAIN Multiple keys request during rehashing of slot\r\n",
                                           "-NOPERM this user has no permissions to access one of the keys\r\n"));

TEST_P(ClusterRefusesSomeRepetitions, they_do_not_hold_up_those_of_other_keys) {
    for (int i = 0; i < 100; ++i) {
        release("refused");
    }
    const auto usual = servers[5].answer;
    servers[5].answer = [&](const test::resp::argv& words) {
        return words.back() == "refused" ? GetParam() : usual(words);
    };
    hand_over_to(5);
    watch_for(2s);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "k"}));

    servers[5].heard.clear();
    watch_for(5s);
    EXPECT_LE(keys_sent_to(5, "DEL").size(), 100U * 11) << "each twice a second";

    servers[5].answer = usual;
    servers[5].heard.clear();
    watch_for(2s);
    EXPECT_EQ(keys_sent_to(5, "DEL"), keys(100, "refused"));
}

TEST_F(ClusterAfterRelease, the_newest_stay_in_front_while_the_next_master_refuses_everything) {
    for (int i = 0; i < 100; ++i) {
        release("newer");
    }
    servers[5].answer = [usual = servers[5].answer](const test::resp::argv& words) {
        return words[0] == "DEL" ? "-CLUSTERDOWN The cluster is down\r\n" : usual(words);
    };
    hand_over_to(5);
    watch_for(3s);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "newer"}));
    EXPECT_FALSE(servers[5].has_heard({"DEL", "k"}));
}

TEST_F(ClusterAfterRelease, a_user_without_the_right_to_check_causes_no_search_for_the_map) {
    servers[0].answer = [](const test::resp::argv&) {
        return "-NOPERM this user has no permissions to run the 'del' command\r\n";
    };
    const auto searches = [this] {
        std::ptrdiff_t count = 0;
        for (std::size_t node = 0; node < servers.size(); ++node) {
            count += std::ranges::count(keys_sent_to(node, "CLUSTER"), "SLOTS");
        }
        return count;
    };
    const auto before = searches();
    watch_for(5s);
    EXPECT_GT(checks(), 0);
    EXPECT_EQ(searches(), before);
}

TEST_F(ClusterAfterRelease, a_watchdog_sends_each_portion_soon_after_the_last_one_is_answered) {
    for (int i = 0; i < 999; ++i) {
        lock.entrust(std::array<std::string_view, 4>{"EVAL", protocol::line_script.text, "1", "k"}, no_deadline, ec);
    }
    servers[5].delay = 1ms;
    hand_over_to(5);
    watch_for(2s);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "k"})) << "the oldest";
}

TEST_F(ClusterAfterTakeover, a_release_is_repeated_if_the_old_masters_answer_comes_after_the_new_map) {
    const auto begun = test::waiting_clock::now();
    test::waiting_clock::time += 1ms;
    ASSERT_EQ(master_by_new_map(), 0);
    nodes->note_done({del, slot_of("k")}, nodes->at({"n", 3}), begun);
    nodes->see_to_releases();
    EXPECT_TRUE(servers[0].has_heard({"DEL", "k"}));
}

TEST_F(ClusterAfterRelease, portions_stay_whole_if_each_reply_takes_a_read_of_its_own_as_with_tls) {
    for (int i = 0; i < 999; ++i) {
        release("newer");
    }
    servers[5].delay = 1ms;
    servers[5].most_per_receive = std::string_view{":1\r\n"}.size();
    hand_over_to(5);
    watch_for(1500ms);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "k"})) << "the oldest";
}

TEST_F(ClusterAfterRelease, portions_shrink_while_their_answers_are_late) {
    for (int i = 0; i < 999; ++i) {
        release("newer");
    }
    hand_over_to(5);
    const auto sent = [&] { return keys_sent_to(5, "DEL").size(); };
    servers[5].answer = [&, usual = servers[5].answer](const test::resp::argv& words) {
        servers[5].delay = sent() < 100 ? 1ms : 500ms;
        return usual(words);
    };
    watch_for(5s);
    const auto before = sent();
    ASSERT_GT(before, 50U);
    watch_for(5s);
    EXPECT_GE(sent() - before, 3U);
    EXPECT_LE(sent() - before, 10U) << "one at a time";
    servers[5].answer = servers[4].answer;
    servers[5].delay = 10ms;
    watch_for(2s);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "k"})) << "the oldest";
}

TEST_F(ClusterAfterTakeover, portions_stay_whole_if_the_next_master_is_only_far_away) {
    for (int i = 0; i < 1000; ++i) {
        nodes->note_done({del, slot_of("k")}, nodes->at({"n", 3}), test::waiting_clock::now());
    }
    ASSERT_EQ(master_by_new_map(), 0);
    servers[0].delay = 450ms;
    for (auto waited = 0ms; waited < 20 * servers[0].delay; waited += 10ms) {
        nodes->see_to_releases();
        test::waiting_clock::time += 10ms;
    }
    EXPECT_FALSE(nodes->has_releases());
}

TEST_F(ClusterAfterTakeover, a_slow_master_does_not_shrink_the_portions_of_another_one) {
    for (auto& each : servers) { // node 1 has taken over the upper half, with the key "a"
        each.answer = [](const test::resp::argv& words) {
            return words[0] == "CLUSTER" ? "*2\r\n*3\r\n:0\r\n:8191\r\n*2\r\n$1\r\nn\r\n:0\r\n"
                                           "*3\r\n:8192\r\n:16383\r\n*2\r\n$1\r\nn\r\n:1\r\n"
                                         : ":1\r\n";
        };
    }
    const auto now = test::waiting_clock::now();
    for (int i = 0; i < 1000; ++i) {
        nodes->note_done({del, slot_of("k")}, nodes->at({"n", 3}), now);
        nodes->note_done({std::array<std::string_view, 2>{"DEL", "a"}, slot_of("a")}, nodes->at({"n", 4}), now);
    }
    ASSERT_EQ(master_by_new_map(), 0);
    servers[0].delay = 10ms;
    servers[1].delay = 450ms;
    for (auto waited = 0ms; waited < 20 * servers[1].delay; waited += 10ms) {
        nodes->see_to_releases();
        test::waiting_clock::time += 10ms;
    }
    EXPECT_FALSE(nodes->has_releases());
}

TEST_F(ClusterAfterTakeover, a_repetition_is_repeated_again_if_its_answer_comes_after_the_next_map) {
    nodes->note_done({del, slot_of("k")}, nodes->at({"n", 3}), test::waiting_clock::now());
    ASSERT_EQ(master_by_new_map(), 0);
    nodes->see_to_releases();
    ASSERT_TRUE(servers[0].has_heard({"DEL", "k"}));
    for (std::size_t i = 0; i < servers.size(); ++i) {
        give_map(i, 1, 3);
    }
    test::waiting_clock::time += 1ms;
    ASSERT_EQ(master_by_new_map(), 1);
    nodes->see_to_releases(); // reads the answer
    nodes->see_to_releases();
    EXPECT_TRUE(servers[1].has_heard({"DEL", "k"}));
}

TEST_F(ClusterAfterRelease, the_check_is_a_write_again_once_the_user_has_that_right_back) {
    servers[0].answer = [](const test::resp::argv&) {
        return "-NOPERM this user has no permissions to run the 'del' command\r\n";
    };
    watch_for(2s);
    servers[0].answer = servers[1].answer;
    servers[0].heard.clear();
    watch_for(2s);
    EXPECT_GT(checks(), 0);
}

TEST_F(ClusterAfterRelease, an_empty_node_that_imports_a_slot_is_not_taken_for_a_replaced_master) {
    test::waiting_clock::time += 1ms;
    servers[0].answer = [](const test::resp::argv&) { return "-ASK 7629 n:5\r\n"; };
    release("{k}moved");
    EXPECT_EQ(keys_sent_to(0, "DEL"), (keys{"k", "{k}moved"}));
}

// The server checks the rights before it redirects.
TEST_F(ClusterAfterRelease, a_user_who_may_only_touch_the_locks_own_key_hears_of_the_failover) {
    servers[0].answer = [](const test::resp::argv& words) {
        return words.back() == "k" ? "-MOVED 7629 n:5\r\n"
                                   : "-NOPERM this user has no permissions to access one of the keys\r\n";
    };
    master = 5;
    watch_for(2s);
    EXPECT_EQ(keys_sent_to(5, "DEL"), keys{"k"});
}

TEST_F(ClusterAfterRelease, a_repetition_that_has_followed_a_moving_slot_goes_to_that_nodes_successor_too) {
    servers[0].answer = [](const test::resp::argv&) { return "-TRYAGAIN\r\n"; };
    lock.entrust(std::array<std::string_view, 2>{"DEL", "{k}moved"}, no_deadline, ec);
    servers[0].answer = [](const test::resp::argv&) { return "-ASK 7629 n:4\r\n"; };
    watch_for(1s);
    ASSERT_TRUE(servers[4].has_heard({"DEL", "{k}moved"}));
    hand_over_to(5);
    watch_for(2s);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "{k}moved"}));
}

// Its replica may have missed that the key was migrated.
TEST_F(ClusterAfterRelease, releases_that_have_followed_a_moving_slot_go_to_the_successor_of_its_source_too) {
    servers[0].answer = [](const test::resp::argv&) { return "-TRYAGAIN\r\n"; };
    lock.entrust(std::array<std::string_view, 2>{"DEL", "{k}repeated"}, no_deadline, ec);
    lock.receive(no_deadline, ec);
    servers[0].answer = [](const test::resp::argv&) { return "-ASK 7629 n:4\r\n"; };
    for (std::size_t node = 1; node < servers.size(); ++node) { // node 4 stays the master of slot 0
        servers.at(node).answer = [this](const test::resp::argv& words) -> std::string {
            return words[0] == "CLUSTER" ? "*2\r\n*3\r\n:0\r\n:0\r\n*2\r\n$1\r\nn\r\n:4\r\n"
                                           "*3\r\n:1\r\n:16383\r\n*2\r\n$1\r\nn\r\n:" +
                                               std::to_string(master) + "\r\n"
                                         : ":1\r\n";
        };
    }
    release("{k}moved");
    watch_for(1s);
    ASSERT_TRUE(servers[4].has_heard({"DEL", "{k}repeated"}));
    hand_over_to(5);
    watch_for(2s);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "{k}moved"}));
    EXPECT_TRUE(servers[5].has_heard({"DEL", "{k}repeated"}));
}

TEST_F(ClusterAfterRelease, a_master_that_was_replaced_during_a_long_pause_does_not_make_us_forget) {
    test::waiting_clock::time += 2min;
    hand_over_to(5);
    watch_for(1500ms);
    EXPECT_EQ(keys_sent_to(5, "DEL"), keys{"k"});
}

TEST_F(ClusterAfterRelease, old_releases_are_forgotten_even_if_each_new_one_follows_a_pause) {
    for (int i = 0; i < 3; ++i) {
        test::waiting_clock::time += 40s;
        release("newer");
    }
    hand_over_to(5);
    watch_for(1500ms);
    EXPECT_EQ(keys_sent_to(5, "DEL"), keys(3, "newer"));
}

/// All nodes tell the epoch of node 0, which stays the master in their maps.
class ClusterWithEpochs : public ClusterAfterRelease {
protected:
    ClusterWithEpochs() {
        for (auto& each : servers) {
            each.answer = [this, usual = each.answer](const test::resp::argv& words) {
                const auto number = std::to_string(epoch);
                return words.back() == "INFO" ? test::resp::encode(reply::string("cluster_my_epoch:" + number + "\r\n"))
                       : words.back() == "NODES" && dates_maps
                           ? test::resp::encode(reply::string("id n:0 master - 0 0 " + number + " connected\n"))
                           : usual(words);
            };
        }
    }
    std::ptrdiff_t releases_of(const std::string& key) const { return std::ranges::count(keys_sent_to(0, "DEL"), key); }

    int epoch = 0;
    bool dates_maps = true;
};

TEST_F(ClusterWithEpochs, a_master_that_was_replaced_and_has_taken_over_again_gets_the_releases_once_more) {
    epoch = 2;
    watch_for(1500ms);
    EXPECT_EQ(releases_of("k"), 2);
    watch_for(5s);
    EXPECT_EQ(releases_of("k"), 2);
}

TEST_F(ClusterWithEpochs, that_is_noticed_while_other_releases_show_that_it_is_alive) {
    epoch = 2;
    for (int i = 0; i < 3; ++i) {
        release("other");
        watch_for(1ms);
    }
    EXPECT_EQ(checks(), 0);
    EXPECT_EQ(releases_of("k"), 2);
}

TEST_F(ClusterWithEpochs, each_epoch_counts_once_even_if_maps_have_no_date) {
    dates_maps = false;
    epoch = 2;
    watch_for(5s);
    EXPECT_EQ(releases_of("k"), 2);
}

TEST_F(ClusterWithEpochs, an_epoch_that_the_map_has_known_before_the_releases_means_nothing) {
    watch_for(2min);
    epoch = 2;
    for (auto& each : servers) {
        each.delay = 1ms; // the release itself fetches the map first
    }
    lock.doubt_master();
    release("later");
    watch_for(5s);
    EXPECT_EQ(releases_of("later"), 1);
}

TEST_F(ClusterWithEpochs, an_epoch_counts_if_the_map_that_knows_it_has_overtaken_the_answer_to_a_release) {
    const auto nodes = make_nodes();
    const auto begun = std::exchange(test::waiting_clock::time, test::waiting_clock::time + 1ms);
    epoch = 2;
    std::string why;
    std::optional<reply> refusal;
    const auto* const its_master = nodes->master_of(0, no_deadline, {}, why, refusal);
    nodes->note_done({std::array<std::string_view, 2>{"DEL", "late"}, slot_of("late")}, *its_master, begun);
    nodes->check_masters();
    EXPECT_TRUE(nodes->check_masters());
    nodes->see_to_releases();
    EXPECT_EQ(releases_of("late"), 1);
}

TEST_F(ClusterWithEpochs, a_release_stays_with_its_master_if_a_new_epoch_has_sent_it_after_a_moving_slot) {
    for (auto& each : servers) { // node 4 stays the master of slot 0
        each.answer = [this, is_source = &each == servers.data(), usual = each.answer](const test::resp::argv& words) {
            return words.back() == "SLOTS"          ? "*2\r\n*3\r\n:0\r\n:0\r\n*2\r\n$1\r\nn\r\n:4\r\n"
                                                      "*3\r\n:1\r\n:16383\r\n*2\r\n$1\r\nn\r\n:" +
                                                          std::to_string(master) + "\r\n"
                   : is_source && words[0] == "DEL" ? "-ASK 7629 n:4\r\n"
                                                    : usual(words);
        };
    }
    epoch = 2;
    watch_for(2s);
    ASSERT_TRUE(servers[4].has_heard({"DEL", "k"}));
    hand_over_to(5);
    watch_for(2s);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "k"}));
}

TEST_F(ClusterAfterRelease, an_empty_node_that_receives_a_slot_has_not_been_replaced) {
    servers[4].answer = [is_asking = false, usual = servers[4].answer](const test::resp::argv& words) mutable {
        const bool was_asking = std::exchange(is_asking, words[0] == "ASKING");
        return words[0] == "DEL" && !was_asking ? "-MOVED 7629 n:0\r\n" : usual(words);
    };
    servers[0].answer = [usual = servers[0].answer](const test::resp::argv& words) {
        return words[0] == "DEL" ? "-ASK 7629 n:4\r\n" : usual(words);
    };
    release("{k}moved");
    for (int i = 0; i < 5; ++i) {
        lock.doubt_master();
        lock.execute(std::array<std::string_view, 2>{"GET", "k"}, no_deadline, ec);
        watch_for(1s);
    }
    EXPECT_EQ(std::ranges::count(keys_sent_to(4, "DEL"), "{k}moved"), 1);
    hand_over_to(5);
    watch_for(2s);
    EXPECT_EQ(std::ranges::count(keys_sent_to(5, "DEL"), "{k}moved"), 2) << "one from each node";
}

// No slot map shows that, because neither node has slots.
TEST_F(ClusterAfterRelease, a_release_goes_to_the_successor_of_an_empty_node_that_was_receiving_its_slot) {
    int receiver = 4;
    servers[0].answer = [&receiver, usual = servers[0].answer](const test::resp::argv& words) {
        return words[0] == "DEL" ? "-ASK 7629 n:" + std::to_string(receiver) + "\r\n" : usual(words);
    };
    release("{k}moved");
    receiver = 5;
    servers[4].is_silent = true;
    watch_for(3s);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "{k}moved"}));
}

TEST_F(ClusterAfterRelease, a_source_that_keeps_naming_a_dead_node_gets_repetitions_for_a_minute) {
    servers[0].answer = [usual = servers[0].answer](const test::resp::argv& words) {
        return words[0] == "DEL" ? "-ASK 7629 n:4\r\n" : usual(words);
    };
    const auto sent = [this] { return std::ranges::count(keys_sent_to(0, "DEL"), "{k}moved"); };
    release("{k}moved");
    servers[4].is_silent = true;
    watch_for(45s);
    const auto early = sent();
    watch_for(30s);
    const auto all = sent();
    EXPECT_GT(all, early);
    watch_for(30s);
    EXPECT_EQ(sent(), all);
}

TEST_F(ClusterAfterRelease, a_node_that_receives_a_slot_and_loses_its_others_has_been_replaced) {
    int other = 4; // the master of slot 0
    for (auto& each : servers) {
        each.answer = [&other, is_source = &each == servers.data(),
                       usual = each.answer](const test::resp::argv& words) {
            const auto port = std::to_string(other);
            return words.back() == "SLOTS"          ? "*2\r\n*3\r\n:0\r\n:0\r\n*2\r\n$1\r\nn\r\n:" + port +
                                                          "\r\n*3\r\n:1\r\n:16383\r\n*2\r\n$1\r\nn\r\n:0\r\n"
                   : is_source && words[0] == "DEL" ? "-ASK 7629 n:" + port + "\r\n"
                                                    : usual(words);
        };
    }
    lock.doubt_master();
    release("{k}moved");
    other = 5;
    servers[4].is_silent = true;
    watch_for(3s);
    EXPECT_TRUE(servers[5].has_heard({"DEL", "{k}moved"}));
}

TEST_F(ClusterAfterRelease, only_the_latest_thousand_are_repeated) {
    for (int i = 0; i < 1000; ++i) {
        release(std::to_string(i));
    }
    hand_over_to(5);
    watch_for(5s);
    const auto repeated = keys_sent_to(5, "DEL");
    ASSERT_EQ(repeated.size(), 1000U);
    EXPECT_EQ(repeated.back(), "0");
}

TEST(ClusterConnection, refuses_a_unix_socket_as_a_seed) {
    EXPECT_THROW(cluster_connection{std::vector<std::string>{"unix:///nowhere"}}, std::system_error);
}

TEST_F(ClusterBorrower, commands_for_a_slot_that_is_being_moved_follow_it_together) {
    ASSERT_TRUE(is_served());
    servers[0].answer = [](const test::resp::argv& words) { return words[1] == "k" ? "-ASK 7629 n:1\r\n" : ":0\r\n"; };
    servers[1].delay = 40ms;
    for (int i = 0; i < 50; ++i) {
        lock.send(del, no_deadline, ec);
        lock.send(std::array<std::string_view, 2>{"DEL", "stays"}, no_deadline, ec);
    }
    const auto took = test::time_taken_by([&] {
        for (int i = 0; i < 50; ++i) {
            EXPECT_EQ(lock.receive(no_deadline, ec), reply::integer(1));
            EXPECT_EQ(lock.receive(no_deadline, ec), reply::integer(0));
        }
    });
    EXPECT_EQ(took, 80ms) << "a round trip to log in, and one for all";
    EXPECT_EQ(std::ranges::count(servers[1].heard, test::resp::argv{"ASKING"}), 50);
    EXPECT_EQ(servers[1].heard.size(), 100U);
}

TEST_F(ClusterBorrower, commands_for_several_slots_follow_a_planned_failover_together) {
    ASSERT_TRUE(is_served());
    servers[0].answer = [](const test::resp::argv& words) {
        return "-MOVED " + std::to_string(slot_of(words[1])) + (words[1] == "k7" ? " n:2\r\n" : " n:1\r\n");
    };
    servers[1].delay = 40ms;
    for (int i = 0; i < 50; ++i) {
        const auto key = "k" + std::to_string(i);
        lock.send(std::array<std::string_view, 2>{"DEL", key}, no_deadline, ec);
    }
    const auto took = test::time_taken_by([&] {
        for (int i = 0; i < 50; ++i) {
            EXPECT_EQ(lock.receive(no_deadline, ec), reply::integer(1));
        }
    });
    EXPECT_EQ(took, 80ms) << "a round trip to log in, and one for all";
    EXPECT_EQ(servers[1].heard.size(), 49U);
    EXPECT_EQ(servers[2].heard.size(), 1U);
}

TEST_F(ClusterBorrower, a_release_waits_again_for_a_master_that_has_come_back_and_refuses_a_kept_one) {
    master = 5;
    servers[5].is_down = true;
    lock.entrust(std::array<std::string_view, 2>{"DEL", "several"}, no_deadline, ec);
    lock.receive(no_deadline, ec);
    servers[5].is_down = false;
    servers[5].answer = [map = servers[0].answer](const test::resp::argv& words) {
        return words[1] == "several" ? "-TRYAGAIN the slot is moving\r\n" : map(words);
    };
    for (int i = 0; i < 10; ++i) {
        test::waiting_clock::time += 100ms;
        ASSERT_FALSE(lock.settle_releases(no_deadline));
    }
    servers[5].delay = 1ms;
    lock.entrust(del, no_deadline, ec);
    EXPECT_EQ(lock.receive(no_deadline, ec), reply::integer(1));
}

} // namespace
} // namespace distlock::detail
