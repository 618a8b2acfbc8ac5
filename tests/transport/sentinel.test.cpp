// SPDX-License-Identifier: MIT
#include <distlock/sentinel.hpp>

#include "support/in_a_fork.hpp"
#include "transport/fake_server.hpp"

#include <distlock/quorum.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/redlock.hpp>

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

struct distant_server : fake_server {
    lease_clock::duration round_trip{};
    lease_clock::duration oversleep{}; // how late a wait for it ends, as on a busy machine
};
using servers_by_port = std::array<distant_server, 6>;

/// Takes a round trip to connect, and one for each reply.
class distant_stream final : public stream {
public:
    explicit distant_stream(servers_by_port& all)
        : all_{all} {}

    progress connect(const endpoint& to, time_point until, std::string& why) override {
        if (!near_) {
            near_ = std::make_unique<fake_stream>(all_.at(to.port));
            round_trip_ = all_.at(to.port).round_trip;
            oversleep_ = all_.at(to.port).oversleep;
            due_ = waiting_clock::now() + round_trip_;
        }
        return arrives_by(until) ? near_->connect(to, until, why) : progress::pending;
    }
    void close() noexcept override { near_.reset(); }
    std::size_t send(std::string_view octets, time_point until, int& error) override {
        due_ = waiting_clock::now() + round_trip_;
        return near_->send(octets, until, error);
    }
    std::size_t receive(std::span<char> into, time_point until, int& error) override {
        if (arrives_by(until)) {
            return near_->receive(into, until, error);
        }
        error = ETIMEDOUT;
        return 0;
    }

private:
    bool arrives_by(time_point until) const {
        if (const auto wake = std::min(until, due_); wake > waiting_clock::time) {
            waiting_clock::time = wake + oversleep_;
        }
        return waiting_clock::time >= due_;
    }

    servers_by_port& all_;
    std::unique_ptr<fake_stream> near_;
    lease_clock::duration round_trip_{};
    lease_clock::duration oversleep_{};
    time_point due_{};
};

struct distant_source final : stream_source {
    explicit distant_source(servers_by_port& its)
        : all{its} {}
    std::unique_ptr<stream> make() const override { return std::make_unique<distant_stream>(all); }
    void wait_any(std::span<stream* const> /*which*/, time_point until) const override {
        waiting_clock::time = std::max(waiting_clock::time, until);
    }
    time_point now() const override { return waiting_clock::now(); }

    servers_by_port& all;
};

/// Sentinels at the ports 1 to 3, and two servers that both say that they are masters, and answer commands with their port.
class DistantSentinels : public ::testing::TestWithParam<int> {
protected:
    using connection_type = basic_sentinel_connection<one_thread_clock>;
    static constexpr std::size_t old_master = 4;
    static constexpr std::size_t new_master = 5;

    DistantSentinels() {
        for (auto& each : sentinels) {
            each.round_trip = round_trip;
        }
        name(old_master, sentinels);
        for (const auto port : {old_master, new_master}) {
            at[port].answer = [port](const resp::argv& words) {
                return words[0] == "ROLE" ? "*1\r\n$6\r\nmaster\r\n" : "+" + std::to_string(port) + "\r\n";
            };
        }
        lock.obey(&never); // so it waits in slices of 50 ms
    }
    sentinel_options options() {
        sentinel_options how;
        how.master.streams = how.sentinels.streams = std::make_shared<distant_source>(at);
        return how;
    }
    static void name(std::size_t port, std::span<distant_server> who) {
        for (auto& each : who) {
            each.answer = [port](const resp::argv&) {
                return "*2\r\n$1\r\nm\r\n$1\r\n" + std::to_string(port) + "\r\n";
            };
        }
    }
    /// The same, from sentinels that have seen this many failovers (9 at most).
    static void name(std::size_t port, int epoch, std::span<distant_server> who) {
        name(port, who);
        for (auto& each : who) {
            each.answer = [epoch, usual = each.answer](const resp::argv& words) {
                return words[1] == "MASTER" ? "*2\r\n$12\r\nconfig-epoch\r\n$1\r\n" + std::to_string(epoch) + "\r\n"
                                            : usual(words);
            };
        }
    }
    void silence(bool is_silent) {
        for (auto& each : sentinels) {
            each.is_silent = is_silent;
        }
    }
    /// Sends a command. Returns the port of the server that has answered, or 0.
    static std::size_t who_answers_over(auto& transport, lease_clock::duration time = 5s,
                                        const std::vector<std::string_view>& command = {"PING"}) {
        std::error_code ec;
        const auto answer = transport.execute(command, waiting_clock::now() + time, ec);
        return ec ? 0 : std::stoul(answer.text());
    }
    std::size_t who_answers(lease_clock::duration time = 5s) { return who_answers_over(lock, time); }
    std::size_t who_grants(lease_clock::duration time = 5s) {
        return who_answers_over(lock, time, {"SET", "k", "token", "NX"});
    }
    /// Connects through sentinels at this distance. Then they name the new master while no command is sent.
    void fail_over_during_a_pause(lease_clock::duration distance) {
        for (auto& each : sentinels) {
            each.round_trip = distance;
        }
        connect();
        name(new_master, sentinels);
        waiting_clock::time += 2s;
    }
    /// Connects to the new master. Then two sentinels, which are near, name the old one, with an earlier epoch.
    void connect_and_let_near_ones_fall_behind() {
        name(new_master, 2, sentinels);
        for (auto& each : sentinels.subspan(1)) {
            each.round_trip = {};
        }
        time_to_reach(new_master);
        name(old_master, 1, sentinels.subspan(1));
    }
    /// Sends commands until this server answers, or for 20 s. Returns how many milliseconds that took.
    std::int64_t time_to_reach(std::size_t port) {
        const auto begun = waiting_clock::now();
        while (who_answers() != port && waiting_clock::now() < begun + 20s) {
            waiting_clock::time += 10ms;
        }
        return (waiting_clock::now() - begun) / 1ms;
    }
    void connect() {
        lock.obey(nullptr);
        EXPECT_LT(time_to_reach(old_master), 1000);
    }

    const std::chrono::milliseconds round_trip{GetParam()};
    servers_by_port at;
    const std::span<distant_server> sentinels{&at[1], 3};
    std::stop_source stop;
    const std::stop_token never = stop.get_token();
    connection_type redis{{"redis://s:1", "redis://s:2", "redis://s:3"}, "mymaster", options()};
    connection_type::borrower lock{redis};
    quorum<connection_type, one_thread_clock> masters{std::vector{std::ref(redis)}};
};
INSTANTIATE_TEST_SUITE_P(RoundTrip, DistantSentinels, ::testing::Values(0, 30, 60, 150),
                         ::testing::PrintToStringParamName());

TEST_P(DistantSentinels, a_caller_that_may_be_stopped_connects) {
    at[old_master].round_trip = round_trip;
    EXPECT_LE(time_to_reach(old_master), 8 * GetParam());
}

TEST_P(DistantSentinels, a_slow_tls_handshake_is_not_begun_again) {
    auto how = options();
    how.sentinels.tls = how.sentinels.streams;
    connection_type secure{{"rediss://s:1"}, "mymaster", how};
    at[1].connecting = stream::progress::pending;
    secure.ready(waiting_clock::now() + 10ms);
    at[1].round_trip = 1h; // for later streams
    for (const auto end = waiting_clock::now() + 2s; waiting_clock::now() < end;) {
        secure.ready(end);
    }
    at[1].connecting = stream::progress::connected;
    waiting_clock::time += 100ms;
    std::error_code ec;
    EXPECT_TRUE(secure.execute(std::array<std::string_view, 1>{"PING"}, waiting_clock::now() + 5s, ec).text() == "4");
}

TEST_P(DistantSentinels, a_silent_one_does_not_hold_up_the_others) {
    sentinels[0].is_silent = true;
    EXPECT_LE(time_to_reach(old_master), 50 + 5 * GetParam());
}

TEST_P(DistantSentinels, silent_ones_do_not_use_up_the_time_of_one_search_after_another) {
    auto how = options();
    how.master.connect_timeout = 200ms;
    connection_type hasty{{"redis://s:1", "redis://s:2", "redis://s:3"}, "mymaster", how};
    sentinels[0].is_silent = sentinels[1].is_silent = true;
    std::size_t reached = 0;
    for (int i = 0; i < 6 && reached == 0; ++i) {
        reached = who_answers_over(hasty);
    }
    EXPECT_EQ(reached, old_master);
}

TEST_P(DistantSentinels, a_near_one_that_is_wrong_does_not_drown_out_the_others) {
    sentinels[0].round_trip = 0ms;
    name(new_master, sentinels.subspan(1));
    at[old_master].connecting = stream::progress::failed;
    EXPECT_LT(time_to_reach(new_master), 1000);
}

TEST_P(DistantSentinels, nor_do_two_such_ones_if_the_caller_may_be_stopped) {
    sentinels[0].round_trip = sentinels[1].round_trip = 0ms;
    name(new_master, sentinels.subspan(2));
    at[old_master].connecting = stream::progress::failed;
    connection_type five{
        {"redis://s:1", "redis://s:2", "redis://s:3", "redis://s:3", "redis://s:3"}, "mymaster", options()};
    connection_type::borrower its{five};
    its.obey(&never);
    EXPECT_EQ(who_answers_over(its), 0U);
    EXPECT_EQ(who_answers_over(its), 0U);
    EXPECT_EQ(who_answers_over(its), new_master);
}

TEST_P(DistantSentinels, after_a_wrong_answer_a_silent_one_gets_half_a_second_however_long_the_time_outs_are) {
    auto how = options();
    how.master.connect_timeout = how.sentinels.connect_timeout = 10s;
    connection_type patient{{"redis://s:1", "redis://s:2", "redis://s:3"}, "mymaster", how};
    connection_type::borrower its{patient};
    its.obey(&never);
    for (auto& each : sentinels) {
        each.round_trip = {};
    }
    sentinels[1].is_silent = true;
    name(new_master, sentinels.subspan(2));
    at[old_master].connecting = stream::progress::failed;
    EXPECT_EQ(who_answers_over(its), 0U);
    EXPECT_LE(time_taken_by([&] { EXPECT_EQ(who_answers_over(its), new_master); }), 600ms);
}

TEST_P(DistantSentinels, a_near_one_that_is_wrong_does_not_win_because_two_silent_ones_follow_it) {
    auto how = options();
    how.sentinels.connect_timeout = how.sentinels.command_timeout = 3s;
    connection_type five{{"redis://s:1", "redis://s:2", "redis://s:2", "redis://s:3", "redis://s:3"}, "mymaster", how};
    connection_type::borrower its{five};
    its.obey(&never);
    sentinels[0].round_trip = {};
    sentinels[1].is_silent = true;
    name(new_master, sentinels.subspan(2));
    at[old_master].connecting = stream::progress::failed;
    EXPECT_EQ(who_answers_over(its), 0U);
    EXPECT_EQ(who_answers_over(its), 0U);
    EXPECT_EQ(who_answers_over(its), new_master);
}

TEST_P(DistantSentinels, an_old_answer_is_not_used_to_connect) {
    connect();
    redis.drop();
    silence(true);
    EXPECT_EQ(who_answers(10ms), 0U);
    EXPECT_NE(lock.last_error().find("s:1: no reply in time"), std::string_view::npos) << lock.last_error();
    silence(false);
    name(new_master, sentinels);
    waiting_clock::time += 5s;
    EXPECT_EQ(who_answers(), new_master);
}

TEST_P(DistantSentinels, a_planned_failover_is_noticed) {
    connect();
    name(new_master, sentinels);
    EXPECT_LE(time_to_reach(new_master), 500 + 3 * GetParam());
}

TEST_P(DistantSentinels, the_same_master_is_connected_to_again_only_after_a_failover_and_back) {
    const auto logins_after_three_seconds = [&] {
        for (const auto end = waiting_clock::now() + 3s; waiting_clock::now() < end; waiting_clock::time += 100ms) {
            EXPECT_EQ(who_answers(), old_master) << lock.last_error();
        }
        return std::ranges::count(at[old_master].heard, resp::argv{"ROLE"});
    };
    name(old_master, 1, sentinels);
    connect();
    EXPECT_EQ(logins_after_three_seconds(), 1);
    name(old_master, 3, sentinels);
    EXPECT_EQ(logins_after_three_seconds(), 2);
}

TEST_P(DistantSentinels, a_planned_failover_is_noticed_while_the_first_one_hangs) {
    connect();
    sentinels[0].is_silent = true;
    name(new_master, sentinels);
    EXPECT_LE(time_to_reach(new_master), 600 + 5 * GetParam());
}

TEST_P(DistantSentinels, a_planned_failover_is_noticed_after_all_were_silent) {
    connect();
    silence(true);
    lease_clock::duration waited{};
    for (int i = 0; i < 200; ++i) {
        waiting_clock::time += 10ms;
        waited += time_taken_by([&] { EXPECT_EQ(who_answers(), old_master); });
    }
    EXPECT_LE(waited, 100ms);
    silence(false);
    name(new_master, sentinels);
    EXPECT_LE(time_to_reach(new_master), 600 + 5 * GetParam());
}

TEST_P(DistantSentinels, a_command_without_time_does_not_end_the_doubt_after_a_pause) {
    fail_over_during_a_pause(10ms);
    who_answers(4ms);
    EXPECT_EQ(who_answers(), new_master);
}

TEST_P(DistantSentinels, a_command_that_can_be_stopped_waits_for_them_as_long_as_any_other) {
    fail_over_during_a_pause(70ms);
    EXPECT_EQ(who_answers(), new_master);
}

TEST_P(DistantSentinels, after_a_pause_an_attempt_waits_for_the_next_one_if_the_first_hangs) {
    fail_over_during_a_pause(round_trip);
    sentinels[0].is_silent = true;
    EXPECT_EQ(who_grants(), new_master);
}

TEST_P(DistantSentinels, after_a_pause_an_attempt_waits_for_the_last_one_if_the_others_hang) {
    fail_over_during_a_pause(round_trip);
    sentinels[0].is_silent = sentinels[1].is_silent = true;
    EXPECT_EQ(who_grants(), new_master);
}

TEST_P(DistantSentinels, an_attempt_still_waits_for_them_after_another_command_has_given_up) {
    fail_over_during_a_pause(150ms);
    EXPECT_EQ(who_answers(200ms), old_master);
    EXPECT_EQ(who_grants(), new_master);
}

// The old master would deny a lease that the new one has granted, to a renewal or to adopt().
TEST_P(DistantSentinels, after_a_pause_any_command_waits_for_the_next_one_if_the_first_hangs) {
    fail_over_during_a_pause(round_trip);
    sentinels[0].is_silent = true;
    EXPECT_EQ(who_answers(), new_master);
}

TEST_P(DistantSentinels, silent_ones_hold_up_the_first_attempt_after_a_pause_for_a_second) {
    connect();
    silence(true);
    waiting_clock::time += 2s;
    const auto attempt = [&] { EXPECT_EQ(who_grants(), old_master); };
    EXPECT_EQ(time_taken_by(attempt), 1s);
    EXPECT_EQ(time_taken_by(attempt), 0ms);
}

TEST_P(DistantSentinels, a_quorum_waits_for_them_after_a_pause) {
    fail_over_during_a_pause(70ms);
    EXPECT_EQ(who_answers_over(masters), new_master);
}

// A lease that only a bare majority has ends when one of these masters fails.
TEST_P(DistantSentinels, a_master_whose_sentinels_are_slower_than_the_quorum_gets_the_command_too) {
    sentinels[0].round_trip = {};
    sentinels[1].round_trip = 70ms;
    connection_type near{{"redis://s:1"}, "a", options()};
    connection_type as_near{{"redis://s:1"}, "b", options()};
    connection_type far{{"redis://s:2"}, "c", options()};
    for (auto* const each : {&near, &as_near, &far}) {
        ASSERT_EQ(who_answers_over(*each), old_master);
    }
    quorum<connection_type, one_thread_clock> three{std::vector{std::ref(near), std::ref(as_near), std::ref(far)}};
    waiting_clock::time += 2s;
    at[old_master].heard.clear();
    EXPECT_LT(time_taken_by([&] { EXPECT_EQ(who_answers_over(three), old_master); }), 70ms);
    EXPECT_EQ(std::ranges::count(at[old_master].heard, resp::argv{"PING"}), 3);
}

// No other command may follow that would find the new master.
TEST_P(DistantSentinels, the_release_of_a_quorum_reaches_the_new_master_after_a_pause) {
    for (auto& each : sentinels) {
        each.round_trip = std::min(round_trip, 70ms);
    }
    connect();
    at[old_master].answer = [](const resp::argv&) { return "+OK\r\n"; };
    redlock<connection_type, retry::backoff, one_thread_clock> held{masters, "k"};
    held.lock();
    at[old_master].answer = at[new_master].answer = [](const resp::argv& words) {
        return words[0] == "ROLE" ? "*1\r\n$6\r\nmaster\r\n" : ":1\r\n";
    };
    name(new_master, sentinels);
    waiting_clock::time += 2s;
    EXPECT_EQ(held.release(), release_outcome::released);
    EXPECT_TRUE(std::ranges::any_of(at[new_master].heard, [](const auto& words) { return words[0] == "EVAL"; }));
}

TEST_P(DistantSentinels, silent_ones_take_100_ms_of_a_quorum_and_half_of_its_time_at_most) {
    connect();
    silence(true);
    waiting_clock::time += 2s;
    EXPECT_LE(time_taken_by([&] { EXPECT_EQ(who_answers_over(masters), old_master); }), 110ms);
    waiting_clock::time += 2s;
    EXPECT_LE(time_taken_by([&] { EXPECT_EQ(who_answers_over(masters, 60ms), old_master); }), 40ms);
}

TEST_P(DistantSentinels, an_answer_that_came_in_time_counts_although_the_wait_for_another_one_ends_late) {
    sentinels[1].oversleep = sentinels[2].oversleep = 30ms;
    fail_over_during_a_pause(70ms);
    EXPECT_EQ(who_answers(), new_master);
}

TEST_P(DistantSentinels, an_old_answer_does_not_put_off_the_next_check) {
    connect();
    silence(true);
    waiting_clock::time += 500ms;
    EXPECT_EQ(who_answers(200ms), old_master); // it leaves the question open
    silence(false);
    name(new_master, sentinels);
    waiting_clock::time += 5s;
    EXPECT_LE(time_to_reach(new_master), 3 * GetParam());
}

TEST_P(DistantSentinels, the_first_command_after_a_pause_waits_for_near_ones_that_were_silent) {
    for (auto& each : sentinels) {
        each.round_trip /= 30;
    }
    for (const int commands : {50, 70, 90, 110}) { // the pause begins at different steps of a check
        name(old_master, sentinels);
        connect();
        silence(true);
        for (int i = 0; i < commands; ++i) {
            waiting_clock::time += 10ms;
            EXPECT_EQ(who_answers(), old_master);
        }
        silence(false);
        name(new_master, sentinels);
        waiting_clock::time += 2s;
        EXPECT_EQ(who_answers(), new_master) << commands;
    }
}

TEST_P(DistantSentinels, the_next_master_hears_of_a_release_that_the_old_one_has_confirmed) {
    connect();
    at[old_master].answer = [](const resp::argv& words) {
        return words[0] == "SET" ? "+OK\r\n" : words[0] == "PING" ? "+4\r\n" : ":1\r\n";
    };
    redis_lock<connection_type, retry::backoff, one_thread_clock> held{redis, "k"};
    held.lock();
    EXPECT_EQ(held.release(), release_outcome::released);
    const auto release = at[old_master].heard.back();
    name(new_master, sentinels);
    time_to_reach(new_master);
    EXPECT_TRUE(at[new_master].has_heard(release));
}

TEST_P(DistantSentinels, a_release_after_a_pause_goes_to_the_next_master_at_once) {
    connect();
    for (const auto master : {old_master, new_master}) {
        at[master].answer = [usual = at[master].answer](const resp::argv& words) {
            return words[0] == "EVAL" ? ":1\r\n" : words[0] == "SET" ? "+OK\r\n" : usual(words);
        };
    }
    redis_lock<connection_type, retry::backoff, one_thread_clock> held{redis, "k"};
    held.lock();
    name(new_master, sentinels);
    waiting_clock::time += 2s;
    EXPECT_EQ(held.release(), release_outcome::released);
    EXPECT_EQ(at[old_master].heard.back()[0], "SET");
}

// A connection that is in use has asked them up to half a second ago.
TEST_P(DistantSentinels, they_are_asked_about_the_last_releases_when_the_connection_is_destroyed) {
    {
        connection_type last{{"redis://s:1", "redis://s:2", "redis://s:3"}, "mymaster", options()};
        connection_type::borrower its{last};
        ASSERT_EQ(who_answers_over(its), old_master);
        for (auto& each : sentinels) {
            each.round_trip = {};
        }
        ASSERT_EQ(who_answers_over(its), old_master);
        name(new_master, sentinels);
        std::error_code ec;
        its.entrust(std::array<std::string_view, 1>{"RELEASE"}, waiting_clock::now() + 1s, ec);
    }
    EXPECT_TRUE(at[old_master].has_heard({"RELEASE"}));
    EXPECT_TRUE(at[new_master].has_heard({"RELEASE"}));
}

TEST_P(DistantSentinels, a_watchdog_brings_releases_to_the_next_master_without_another_command) {
    connect();
    std::error_code ec;
    lock.entrust(std::array<std::string_view, 1>{"RELEASE"}, waiting_clock::now() + 1s, ec);
    for (int look = 0; look < 6; ++look) {
        waiting_clock::time += 500ms;
        name(look < 2 ? old_master : new_master, sentinels);
        lock.settle_releases(waiting_clock::now() + 250ms);
    }
    EXPECT_TRUE(at[new_master].has_heard({"RELEASE"}));
}

TEST_P(DistantSentinels, a_watchdog_brings_a_refused_release_to_the_next_master) {
    connect();
    at[old_master].answer = [](const resp::argv&) { return "-NOREPLICAS not enough good replicas\r\n"; };
    std::error_code ec;
    lock.entrust(std::array<std::string_view, 1>{"RELEASE"}, waiting_clock::now() + 1s, ec);
    name(new_master, sentinels);
    for (int look = 0; look < 5; ++look) { // it asks the other sentinels, and has to connect to them first
        waiting_clock::time += 500ms;
        lock.settle_releases(waiting_clock::now() + 250ms);
    }
    EXPECT_TRUE(at[new_master].has_heard({"RELEASE"}));
}

TEST_P(DistantSentinels, other_sentinels_are_asked_if_the_master_answers_nothing_but_the_login) {
    name(old_master, 1, sentinels);
    connect();
    name(new_master, 2, sentinels.subspan(1));
    at[old_master].answer = [usual = at[old_master].answer](const resp::argv& words) {
        return words[0] == "ROLE" ? usual(words) : "";
    };
    EXPECT_LT(time_to_reach(new_master), 4000);
}

class DistantSentinelsOfARefusingMaster : public DistantSentinels {
protected:
    /// Only the first sentinel names the old master. Returns true if the new one gets a command within four seconds.
    bool is_left_after(const std::string& refusal) {
        name(old_master, 1, sentinels);
        connect();
        name(new_master, 2, sentinels.subspan(1));
        at[old_master].answer = [refusal](const resp::argv&) { return refusal; };
        for (int i = 0; i < 20; ++i) {
            waiting_clock::time += 200ms;
            std::error_code ec;
            lock.execute(std::array<std::string_view, 1>{"GET"}, waiting_clock::now() + 5s, ec);
        }
        return at[new_master].has_heard({"GET"});
    }
};
INSTANTIATE_TEST_SUITE_P(Near, DistantSentinelsOfARefusingMaster, ::testing::Values(0));

TEST_P(DistantSentinelsOfARefusingMaster, the_others_are_asked_if_it_misses_its_replicas) {
    EXPECT_TRUE(is_left_after("-NOREPLICAS Not enough good replicas to write.\r\n"));
}

TEST_P(DistantSentinelsOfARefusingMaster, the_others_are_asked_if_it_is_stuck_in_a_script) {
    EXPECT_TRUE(is_left_after("-BUSY Redis is busy running a script.\r\n"));
}

TEST_P(DistantSentinelsOfARefusingMaster, the_others_are_not_asked_after_an_ordinary_error) {
    EXPECT_FALSE(is_left_after("-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"));
}

TEST_P(DistantSentinels, other_sentinels_are_asked_if_the_master_is_loading) {
    name(old_master, 1, sentinels);
    connect();
    name(new_master, 2, sentinels.subspan(1));
    at[old_master].answer = [usual = at[old_master].answer](const resp::argv& words) {
        return words[0] == "ROLE" ? usual(words) : "-LOADING the dataset\r\n";
    };
    std::error_code ec;
    EXPECT_TRUE(lock.execute(std::array<std::string_view, 1>{"PING"}, waiting_clock::now() + 5s, ec).is_error());
    lock.drop(); // as a lock does
    EXPECT_EQ(who_answers(), new_master);
}

TEST_P(DistantSentinels, a_connection_that_has_worked_and_dies_casts_no_doubt_on_the_sentinel) {
    connect();
    for (auto& each : sentinels.subspan(1)) { // asking them first would take time
        each.is_silent = true;
    }
    const auto usual = std::exchange(at[old_master].answer, [](const resp::argv&) { return ""; });
    EXPECT_EQ(who_answers(), 0U);
    at[old_master].answer = usual;
    EXPECT_LE(time_to_reach(old_master), 4 * round_trip.count());
}

TEST_P(DistantSentinels, a_quorum_that_goes_on_without_a_refusing_master_finds_the_next_one) {
    connect();
    at[old_master].answer = [](const resp::argv&) { return "-NOREPLICAS not enough good replicas\r\n"; };
    std::error_code ec;
    lock.entrust(std::array<std::string_view, 1>{"RELEASE"}, waiting_clock::now() + 1s, ec);
    lock.receive(waiting_clock::now() + 1s, ec);
    name(new_master, sentinels);
    for (int round = 0; round < 20; ++round) {
        waiting_clock::time += 100ms;
        lock.ready(waiting_clock::now());
    }
    EXPECT_TRUE(at[new_master].has_heard({"RELEASE"}));
}

TEST_P(DistantSentinels, releases_are_repeated_at_the_same_address_only_after_failovers) {
    name(old_master, 1, sentinels);
    connect();
    std::error_code ec;
    lock.entrust(std::array<std::string_view, 1>{"RELEASE"}, waiting_clock::now() + 1s, ec);
    lock.receive(waiting_clock::now() + 1s, ec);
    const auto releases_after_reconnecting = [&] {
        lock.drop();
        time_to_reach(old_master);
        return std::ranges::count(at[old_master].heard, resp::argv{"RELEASE"});
    };
    EXPECT_EQ(releases_after_reconnecting(), 1);
    name(old_master, 3, sentinels); // another server was the master meanwhile, and this one has copied its keys
    EXPECT_EQ(releases_after_reconnecting(), 2);
    name(old_master, 5, sentinels);
    for (int i = 0; i < 3; ++i) { // this time the sentinels say so before the connection ends
        waiting_clock::time += 500ms;
        who_answers();
    }
    EXPECT_EQ(std::ranges::count(at[old_master].heard, resp::argv{"RELEASE"}), 3);
    EXPECT_EQ(releases_after_reconnecting(), 3);
}

TEST_P(DistantSentinels, near_ones_that_have_missed_a_failover_do_not_lead_back_to_the_old_master) {
    connect_and_let_near_ones_fall_behind();
    for (int i = 1; i <= 40; ++i) {
        waiting_clock::time += 300ms;
        if (i % 8 == 0) {
            lock.drop();
        }
        ASSERT_NE(who_answers(), old_master) << i;
    }
    EXPECT_EQ(who_answers(), new_master);
}

TEST_P(DistantSentinels, an_older_answer_waits_for_the_others_even_if_an_earlier_search_was_given_up) {
    connect_and_let_near_ones_fall_behind();
    lock.drop();
    for (int i = 0; i < 3; ++i) {
        waiting_clock::time += 5s;
        EXPECT_NE(who_answers(10ms), old_master) << i;
    }
    EXPECT_EQ(who_answers(), new_master);
}

TEST_P(DistantSentinels, the_last_one_that_was_right_is_asked_before_an_older_answer_counts) {
    auto how = options();
    how.sentinels.connect_timeout = 3s; // as with TLS
    // Three of five will be out of date, and one hangs.
    connection_type patient{
        {"redis://s:1", "redis://s:2", "redis://s:2", "redis://s:2", "redis://s:3"}, "mymaster", how};
    name(new_master, 2, sentinels.first(1));
    sentinels[0].round_trip = {};
    sentinels[2].is_silent = true;
    EXPECT_EQ(who_answers_over(patient), new_master);
    name(old_master, 1, sentinels.subspan(1, 1));
    patient.drop();
    at[new_master].connecting = stream::progress::failed;
    for (int i = 0; i < 4; ++i) {
        EXPECT_EQ(who_answers_over(patient), 0U) << i;
    }
    at[new_master].connecting = stream::progress::connected;
    EXPECT_EQ(who_answers_over(patient), new_master);
}

TEST_P(DistantSentinels, a_master_without_replicas_is_not_left_for_an_older_one) {
    connect_and_let_near_ones_fall_behind();
    for (int i = 0; i < 40; ++i) {
        waiting_clock::time += i % 4 == 0 ? 3s : 300ms;
        lock.doubt_master();
        ASSERT_EQ(who_answers(), new_master) << i;
    }
}

TEST_P(DistantSentinels, an_answer_does_not_count_if_its_epoch_was_lost_with_a_connection) {
    name(new_master, 2, sentinels);
    time_to_reach(new_master);
    name(old_master, 1, sentinels.first(1));
    sentinels[1].is_silent = sentinels[2].is_silent = true;
    sentinels[0].while_sending = [&] { // just after the first of the two questions
        sentinels[0].while_sending = [&] {
            sentinels[0].send_error = EPIPE;
            sentinels[0].while_connecting = [&] { sentinels[0].send_error = 0; };
        };
    };
    lock.drop();
    for (int i = 0; i < 3; ++i) {
        EXPECT_NE(who_answers(), old_master);
    }
}

TEST_P(DistantSentinels, a_minority_never_leads_back_to_the_old_master) {
    name(new_master, 2, sentinels);
    time_to_reach(new_master);
    name(old_master, 1, sentinels.first(1));
    sentinels[1].is_silent = sentinels[2].is_silent = true;
    for (int i = 0; i < 20; ++i) {
        waiting_clock::time += 700ms;
        ASSERT_EQ(who_answers(), new_master) << i;
    }
    lock.drop();
    EXPECT_EQ(who_answers(), 0U);
    EXPECT_NE(lock.last_error().find("s:1: has missed a failover"), std::string_view::npos) << lock.last_error();
}

TEST_P(DistantSentinels, a_majority_does_not_lead_back_to_the_old_master_while_the_current_one_stalls) {
    connect_and_let_near_ones_fall_behind();
    for (int stall = 0; stall < 3; ++stall) {
        sentinels[0].is_silent = true;
        for (const auto end = waiting_clock::now() + 8s; waiting_clock::now() < end; waiting_clock::time += 100ms) {
            ASSERT_EQ(who_answers(), new_master) << stall;
        }
        sentinels[0].is_silent = false;
        for (const auto end = waiting_clock::now() + 3s; waiting_clock::now() < end; waiting_clock::time += 100ms) {
            ASSERT_EQ(who_answers(), new_master) << stall;
        }
    }
}

TEST_P(DistantSentinels, ones_that_were_set_up_anew_are_believed_at_once_if_all_of_them_answer) {
    name(old_master, 5, sentinels);
    connect();
    name(new_master, 0, sentinels);
    EXPECT_LT(time_to_reach(new_master), 2000);
}

TEST_P(DistantSentinels, all_are_asked_together_once_one_has_given_an_older_answer) {
    auto how = options();
    how.master.connect_timeout = 7 * round_trip + 20ms; // too short to ask nine in turn
    connection_type many{std::vector<std::string>(9, "redis://s:1"), "mymaster", how};
    const auto is_reached_soon = [&](std::size_t port) {
        return who_answers_over(many) == port || who_answers_over(many) == port || who_answers_over(many) == port;
    };
    name(old_master, 5, sentinels);
    EXPECT_TRUE(is_reached_soon(old_master)) << many.last_error();
    name(new_master, 0, sentinels);
    many.drop();
    EXPECT_TRUE(is_reached_soon(new_master)) << many.last_error();
}

TEST_P(DistantSentinels, ones_that_were_set_up_anew_are_believed_after_ten_seconds_if_another_one_hangs) {
    name(old_master, 5, sentinels);
    connect();
    name(new_master, 0, sentinels);
    sentinels[0].is_silent = true;
    const auto took = time_to_reach(new_master);
    EXPECT_GE(took, 10'000);
    EXPECT_LT(took, 13'000);
}

TEST_P(DistantSentinels, a_stall_before_a_long_pause_does_not_let_near_ones_overtake_the_current_one) {
    connect_and_let_near_ones_fall_behind();
    sentinels[0].is_silent = true;
    lock.drop();
    EXPECT_EQ(who_answers(), 0U);
    sentinels[0].is_silent = false;
    waiting_clock::time += 1h;
    EXPECT_NE(who_answers(), old_master);
    EXPECT_EQ(who_answers(), new_master);
}

TEST_P(DistantSentinels, a_grant_shows_later_short_waits_how_far_away_the_master_is) {
    at[old_master].round_trip = 150ms;
    time_to_reach(old_master);
    at[old_master].answer = [](const resp::argv& words) { return words[0] == "SET" ? "+OK\r\n" : ":1\r\n"; };
    redis_lock<connection_type, retry::backoff, one_thread_clock> first{redis, "a"};
    first.lock();
    std::error_code ec;
    redis_lock<connection_type, retry::backoff, one_thread_clock> in_line{redis, "b"};
    EXPECT_TRUE(in_line.try_lock_for(20ms, ec)) << in_line.last_error();
    redis_lock<connection_type, retry::spin, one_thread_clock> polls{redis, "c"};
    EXPECT_TRUE(polls.try_lock_for(20ms, ec)) << polls.last_error();
}

/// A program that has released a lock at the old master, and ends.
class SentinelsAtTheEnd : public DistantSentinels {
protected:
    SentinelsAtTheEnd() {
        name(old_master, 1, sentinels);
        for (const auto port : {old_master, new_master}) {
            at[port].answer = [](const resp::argv& words) {
                return words[0] == "ROLE" ? "*1\r\n$6\r\nmaster\r\n" : words[0] == "SET" ? "+OK\r\n" : ":1\r\n";
            };
        }
        redis_lock<connection_type, retry::backoff, one_thread_clock> own{*ending, "k"};
        own.lock();
        own.release();
    }
    /// The last sentinel leads a failover, which is in this state.
    void lead_failover(const char* state) {
        sentinels[2].answer = [state, usual = sentinels[2].answer](const resp::argv& words) {
            const auto details = reply::array({reply::string("config-epoch"), reply::string("1"),
                                               reply::string("failover-state"), reply::string(state)});
            return words[1] == "MASTER" ? resp::encode(details) : usual(words);
        };
    }
    std::ptrdiff_t releases_at(std::size_t port) const {
        return std::ranges::count_if(at[port].heard, [](const resp::argv& words) { return words[0] != "ROLE"; });
    }
    std::int64_t milliseconds_to_end() {
        const auto begun = waiting_clock::now();
        ending.reset();
        return (waiting_clock::now() - begun) / 1ms;
    }

    std::optional<connection_type> ending{
        std::in_place, std::vector<std::string>{"redis://s:1", "redis://s:2", "redis://s:3"}, "mymaster", options()};
};
INSTANTIATE_TEST_SUITE_P(RoundTrip, SentinelsAtTheEnd, ::testing::Values(0, 30, 150),
                         ::testing::PrintToStringParamName());

TEST_P(SentinelsAtTheEnd, it_waits_if_any_of_them_is_promoting_a_replica_even_behind_a_silent_one) {
    lead_failover("wait_promotion");
    sentinels[1].is_silent = true;
    EXPECT_GE(milliseconds_to_end(), 2000);
}

TEST_P(SentinelsAtTheEnd, it_waits_for_a_promotion_even_if_the_old_master_is_gone) {
    lead_failover("wait_promotion");
    at[old_master].is_closing = true;
    at[old_master].connecting = stream::progress::failed;
    waiting_clock::time += 10ms;
    ending->ready(waiting_clock::now());
    EXPECT_GE(milliseconds_to_end(), 2000);
}

TEST_P(SentinelsAtTheEnd, it_has_time_to_reach_a_far_master_after_the_old_one_has_closed_the_connection) {
    name(new_master, 2, sentinels);
    at[new_master].round_trip = 150ms;
    at[old_master].is_closing = true;
    waiting_clock::time += 11s;
    ending->ready(waiting_clock::now());
    EXPECT_LT(milliseconds_to_end(), 2000);
    EXPECT_EQ(releases_at(new_master), 1);
}

TEST_P(SentinelsAtTheEnd, a_forked_child_waits_for_a_promotion_too) {
    const auto child = [&] {
        redis_lock<connection_type, retry::backoff, one_thread_clock>{*ending, "k"}.lock();
        lead_failover("wait_promotion");
        return milliseconds_to_end() >= 2000 ? 0 : 1;
    };
    EXPECT_EQ(in_a_fork(child), 0);
}

// As a child does with its parent's watchdog.
TEST_P(SentinelsAtTheEnd, a_forked_child_waits_even_if_it_never_destroys_an_inherited_user_of_the_connection) {
    const connection_type::borrower abandoned{*ending};
    const auto child = [&] {
        redis_lock<connection_type, retry::backoff, one_thread_clock>{*ending, "k"}.lock();
        lead_failover("wait_promotion");
        return milliseconds_to_end() >= 2000 ? 0 : 1;
    };
    EXPECT_EQ(in_a_fork(child), 0);
}

TEST_P(SentinelsAtTheEnd, it_asks_again_if_the_answer_of_the_one_that_leads_is_late_or_lost) {
    lead_failover("wait_promotion");
    sentinels[2].round_trip = {};
    sentinels[2].answer = [this, usual = sentinels[2].answer](const resp::argv& words) {
        return sentinels[2].streams == 1 ? std::string{} : usual(words);
    };
    EXPECT_GE(milliseconds_to_end(), 2000);
}

TEST_P(SentinelsAtTheEnd, one_that_is_down_costs_no_time) {
    sentinels[2].round_trip = {};
    sentinels[2].connecting = stream::progress::failed;
    EXPECT_LE(milliseconds_to_end(), 6 * GetParam());
}

TEST_P(SentinelsAtTheEnd, a_promotion_that_never_ends_costs_two_seconds_even_if_all_fall_silent) {
    lead_failover("wait_promotion");
    sentinels[2].round_trip = {};
    sentinels[2].answer = [this, usual = sentinels[2].answer](const resp::argv& words) {
        sentinels[0].is_silent = sentinels[1].is_silent = true;
        return sentinels[2].heard.size() > 2 ? std::string{} : usual(words);
    };
    const auto took = milliseconds_to_end();
    EXPECT_GE(took, 2000);
    EXPECT_LE(took, 2200); // the first question comes on top
}

// A far replica may be promoted before the release has reached it.
TEST_P(SentinelsAtTheEnd, it_waits_for_a_failover_that_has_only_just_begun) {
    lead_failover("wait_start");
    EXPECT_GE(milliseconds_to_end(), 2000);
}

// As in Valkey's coordinated failover.
TEST_P(SentinelsAtTheEnd, its_only_release_goes_to_the_new_master_if_the_old_one_does_not_answer_it) {
    auto how = options();
    how.master.command_timeout = 1h;
    ending.emplace(std::vector<std::string>{"redis://s:1", "redis://s:2"}, "mymaster", how);
    {
        redis_lock<connection_type, retry::backoff, one_thread_clock> own{*ending, "k"};
        own.lock();
        at[old_master].is_silent = true;
    }
    name(new_master, 2, sentinels);
    EXPECT_LT(milliseconds_to_end(), 2000);
    EXPECT_GE(releases_at(new_master), 1);
}

TEST_P(SentinelsAtTheEnd, it_asks_nobody_if_it_has_released_nothing) {
    ending.emplace(std::vector<std::string>{"redis://s:1", "redis://s:2"}, "mymaster", options());
    std::error_code ec;
    ending->execute(std::array<std::string_view, 1>{"PING"}, waiting_clock::now() + 5s, ec);
    ASSERT_FALSE(ec);
    lead_failover("wait_promotion");
    EXPECT_EQ(milliseconds_to_end(), 0);
}

TEST_P(SentinelsAtTheEnd, it_follows_the_one_that_knows_a_newer_master_although_near_ones_are_out_of_date) {
    lead_failover("wait_promotion");
    sentinels[2].answer = [named_at = waiting_clock::now() + 700ms,
                           early = sentinels[2].answer](const resp::argv& words) {
        std::array<distant_server, 1> later;
        name(new_master, 2, later);
        return waiting_clock::now() < named_at ? early(words) : later[0].answer(words);
    };
    for (auto& each : sentinels.first(2)) {
        each.round_trip = {};
    }
    EXPECT_LT(milliseconds_to_end(), 2000);
    EXPECT_EQ(releases_at(new_master), 1);
}

// SENTINEL MONITOR points them to a master without raising the epoch. If they are set up anew, it goes back to 0.
TEST_P(SentinelsAtTheEnd, it_follows_them_to_another_master_of_the_same_epoch) {
    name(new_master, 1, sentinels);
    EXPECT_LT(milliseconds_to_end(), 2000);
    EXPECT_EQ(releases_at(new_master), 1);
}

TEST_P(SentinelsAtTheEnd, it_follows_them_to_another_master_of_an_earlier_epoch) {
    name(new_master, 0, sentinels);
    EXPECT_LT(milliseconds_to_end(), 2000);
    EXPECT_EQ(releases_at(new_master), 1);
}

TEST_P(SentinelsAtTheEnd, it_goes_on_to_the_latest_master_if_a_near_sentinel_has_missed_the_second_failover) {
    constexpr std::size_t between = 0;
    at[between].answer = at[new_master].answer;
    name(between, 2, sentinels.first(1));
    sentinels[0].round_trip = {};
    name(new_master, 3, sentinels.subspan(1));
    EXPECT_LT(milliseconds_to_end(), 2000);
    EXPECT_EQ(releases_at(new_master), 1);
}

TEST_P(SentinelsAtTheEnd, it_does_not_wait_because_some_know_the_master_by_another_name) {
    name(new_master, 1, sentinels.subspan(1));
    EXPECT_LE(milliseconds_to_end(), 6 * GetParam());
}

TEST_P(SentinelsAtTheEnd, it_does_not_wait_for_the_rest_of_a_failover_or_a_sentinel_that_is_out_of_date) {
    lead_failover(GetParam() == 0 ? "update_config" : "reconf_slaves");
    name(new_master, 0, sentinels.subspan(1, 1));
    EXPECT_LE(milliseconds_to_end(), 6 * GetParam());
}

TEST_P(SentinelsAtTheEnd, a_silent_one_with_long_time_outs_costs_half_a_second) {
    auto how = options();
    how.sentinels.connect_timeout = how.sentinels.command_timeout = 1h;
    ending.emplace(std::vector<std::string>{"redis://s:1", "redis://s:2"}, "mymaster", how);
    redis_lock<connection_type, retry::backoff, one_thread_clock>{*ending, "k"}.lock();
    sentinels[1].is_silent = true;
    const auto took = milliseconds_to_end();
    EXPECT_GE(took, 500);
    EXPECT_LE(took, 510 + 2 * GetParam());
}

} // namespace
} // namespace distlock::test
