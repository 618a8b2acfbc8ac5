// SPDX-License-Identifier: MIT
#include <distlock/transport/conversation.hpp>

#include "transport/fake_server.hpp"

#include <distlock/protocol/line_script.hpp>

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <functional>
#include <initializer_list>
#include <map>
#include <memory>
#include <new>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;
using test::fake_server;
using test::fake_source;
using test::one_thread_clock;
using test::time_taken_by;
using test::waiting_clock;
using test::resp::argv;

class Conversation : public ::testing::Test {
protected:
    using talk = conversation<one_thread_clock>;

    ~Conversation() override { one_thread_clock::while_sleeping = nullptr; }

    static lease_clock::time_point in(lease_clock::duration time) { return waiting_clock::now() + time; }

    talk::handle ask(std::initializer_list<std::string_view> words, bool is_release = false,
                     lease_clock::duration time = 5s) {
        auto made = std::make_shared<question<one_thread_clock>>();
        made->write({words.begin(), words.size()}, 1s);
        made->is_release = is_release;
        made->takes_a_lock = *words.begin() == "SET";
        with->ask(made, in(time));
        return made;
    }
    /// Returns true if there was an answer or an error within five seconds.
    bool wait(const talk::handle& asked) { return with->wait(*asked, bell, waiting_clock::now() + 5s); }
    talk::handle ask_to_release() { return ask({"DEL", "a"}, true); }
    void open() { EXPECT_TRUE(wait(ask({"PING"}))); }
    /// Logs in while the server is busy with a script, which has ended a second later.
    void open_while_busy() {
        there.client_answers["INFO"] = "-BUSY Redis is busy running a script\r\n";
        open();
        there.client_answers.clear();
        waiting_clock::time += 1s;
    }
    /// Begins again, with a new server and a new conversation.
    void start_over(const endpoint& server = {}) {
        with.reset();
        there = {};
        with = std::make_unique<talk>(session{server, {}, std::make_shared<fake_source>(there)});
    }
    /// Returns true if `bell` has rung since somebody last slept there.
    bool has_rung() {
        return time_taken_by([&] { bell->sleep_until(in(1ns)); }) == 0ns;
    }
    /// How long a caller that has 100 ms waits for this command to be sent.
    lease_clock::duration time_to_send(const talk::handle& asked) {
        return time_taken_by([&] { with->wait_until_sent(*asked, bell, in(100ms)); });
    }
    void expect_failure(const talk::handle& asked, errc code, std::string_view reason) {
        ASSERT_TRUE(wait(asked));
        EXPECT_EQ(asked->failure, code);
        ASSERT_TRUE(asked->reason);
        EXPECT_EQ(*asked->reason, reason);
    }

    fake_server there;
    const talk::bell bell = std::make_shared<sleeper<one_thread_clock>>();
    std::unique_ptr<talk> with = std::make_unique<talk>(session{{}, {}, std::make_shared<fake_source>(there)});
};

// TLS gives one record for each read, too.
TEST_F(Conversation, a_caller_that_comes_back_late_reads_on_while_replies_have_arrived) {
    open();
    there.answer = [](const argv&) { return '+' + std::string(10'000, 'x') + "\r\n"; };
    ask({"PING"});
    const auto second = ask({"PING"});
    waiting_clock::time += 2s;
    EXPECT_TRUE(wait(second));
}

TEST_F(Conversation, its_backlog_is_the_age_of_the_oldest_command_without_a_reply) {
    open();
    EXPECT_EQ(with->backlog(), 0s);
    there.is_silent = true;
    for (const auto age : {300ms, 600ms}) {
        ask({"PING"});
        waiting_clock::time += 300ms;
        EXPECT_EQ(with->backlog(), age);
    }
}

TEST_F(Conversation, avoids_an_address_that_answers_nothing_but_the_login) {
    open();
    there.answer = [](const argv&) { return ""; };
    for (const int avoided : {0, 1}) { // the first connection has worked for a while
        expect_failure(ask({"PING"}), errc::unknown_outcome, "no reply in time");
        EXPECT_EQ(there.avoided_addresses, avoided);
    }
    ASSERT_TRUE(with->opens_by(in(1s)));
    with->drop(talk::any_stream);
    EXPECT_EQ(there.avoided_addresses, 1) << "it was not asked";
}

// Releases go out together with the login, so their replies come with its reply.
TEST_F(Conversation, avoids_an_address_that_answers_nothing_but_the_login_and_the_releases_behind_it) {
    there.answer = [](const argv& words) { return words[0] == "DEL" ? ":1\r\n" : ""; };
    const auto release = ask_to_release();
    expect_failure(ask({"PING"}), errc::unknown_outcome, "no reply in time");
    EXPECT_EQ(release->answer, reply::integer(1));
    EXPECT_EQ(there.avoided_addresses, 1);
}

TEST_F(Conversation, a_command_waits_for_each_address_of_a_host_that_ends_connections_at_once) {
    const std::initializer_list<std::function<void()>> ways{
        [&] { there.connecting = stream::progress::failed; }, // as in a TLS handshake
        [&] { there.send_error = EPIPE; }, [&] { there.is_silent = there.is_closing = true; }};
    for (const auto& end_connections : ways) {
        start_over();
        there.other_addresses = 2;
        end_connections();
        for (const int connects : {3, 6}) {
            const auto asked = ask({"PING"});
            ASSERT_TRUE(wait(asked));
            EXPECT_EQ(asked->failure, errc::unreachable);
            EXPECT_EQ(there.connects, connects);
        }
    }
}

TEST_F(Conversation, a_release_is_not_left_with_an_address_that_ends_the_connection) {
    for (const bool wants_the_reply : {false, true}) {
        start_over();
        there.other_addresses = 1;
        there.answer = [](const argv&) { return ":1\r\n"; };
        there.is_silent = there.is_closing = true;
        there.delay = 30ms;
        there.while_receiving = [&] { there.while_connecting = [&] { there.is_silent = there.is_closing = false; }; };
        const auto asked = ask_to_release();
        EXPECT_TRUE(wants_the_reply ? wait(asked) : with->wait_until_sent(*asked, bell, in(5s)));
        EXPECT_TRUE(with->is_open());
        EXPECT_EQ(there.heard, (std::vector<argv>(2, {"DEL", "a"})));
    }
}

TEST_F(Conversation, a_release_waits_for_as_long_as_the_next_address_takes_to_connect) {
    there.other_addresses = 1;
    there.is_silent = there.is_closing = true;
    there.while_receiving = [&] { there.connecting = stream::progress::pending; };
    EXPECT_EQ(time_taken_by([&] { with->wait_until_sent(*ask_to_release(), bell, in(700ms)); }), 700ms);
}

TEST_F(Conversation, a_release_leaves_the_login_to_a_thread_that_leads) {
    there.is_silent = true;
    ASSERT_EQ(with->ready(in(0s)), readiness::later);
    ASSERT_NE(with->take_lead(nullptr, bell), nullptr);
    const auto receives = there.receives;
    EXPECT_EQ(time_to_send(ask_to_release()), 0s);
    EXPECT_EQ(there.receives, receives);
    with->give_lead_back(nullptr, true);
}

TEST_F(Conversation, goes_on_with_another_address_only_if_a_login_was_ended) {
    there.other_addresses = 2;
    there.answer = [&](const argv&) {
        there.is_closing = true;
        return "";
    };
    expect_failure(ask({"PING"}), errc::unknown_outcome, "the server closed the connection");
    EXPECT_EQ(with->take_lead(nullptr, bell), nullptr) << "it is not connecting";
    with->give_lead_back(nullptr, false);

    start_over();
    there.other_addresses = 2;
    there.client_answers["INFO"] = "+nonsense\r\n";
    ASSERT_TRUE(wait(ask({"PING"})));
    with->finish(in(1s));
    EXPECT_EQ(with->take_lead(nullptr, bell), nullptr);
    with->give_lead_back(nullptr, false);
}

TEST_F(Conversation, is_unresponsive_if_it_cannot_connect) {
    there.connecting = stream::progress::failed;
    expect_failure(ask({"PING"}), errc::unreachable, "refused");
    EXPECT_TRUE(with->is_unresponsive());
}

TEST_F(Conversation, releases_together_wait_a_tenth_of_a_second_for_the_answer_to_the_login) {
    there.is_silent = true;
    for (const auto expected : {100ms, 0ms}) {
        const auto asked = ask_to_release();
        EXPECT_EQ(time_taken_by([&] { EXPECT_TRUE(with->wait_until_sent(*asked, bell, in(5s))); }), expected);
    }
}

TEST_F(Conversation, the_next_address_gets_the_whole_time_to_connect) {
    there.other_addresses = 1;
    there.is_silent = there.is_closing = true;
    there.delay = 750ms;
    there.while_receiving = [&] { there.connecting = stream::progress::pending; };
    EXPECT_EQ(time_taken_by([&] { expect_failure(ask({"PING"}), errc::unreachable, "still connecting"); }), 1750ms);
}

TEST_F(Conversation, is_unresponsive_from_the_second_connection_without_an_answer_until_the_next_answer) {
    open();
    there.answer = [](const argv&) { return ""; };
    for (const bool expected : {false, true}) {
        expect_failure(ask({"PING"}), errc::unknown_outcome, "no reply in time");
        EXPECT_EQ(with->is_unresponsive(), expected);
        ASSERT_TRUE(with->opens_by(in(1s)));
        EXPECT_EQ(with->is_unresponsive(), expected) << "a login says nothing";
    }
    there.answer = [](const argv&) { return ":1\r\n"; };
    open();
    EXPECT_FALSE(with->is_unresponsive());
}

TEST_F(Conversation, is_unresponsive_if_it_only_answers_the_asking_in_front_of_a_command) {
    there.answer = [](const argv& words) { return words[0] == "ASKING" ? "+OK\r\n" : ""; };
    const auto asked = std::make_shared<question<one_thread_clock>>();
    asked->write(std::array<std::string_view, 2>{"DEL", "k"}, 1s, true);
    with->ask(asked, in(5s));
    expect_failure(asked, errc::unknown_outcome, "no reply in time");
    EXPECT_TRUE(with->is_unresponsive());
}

TEST_F(Conversation, tries_no_further_address_after_the_time_to_connect_or_after_a_refusal) {
    there.other_addresses = 2;
    there.is_silent = there.is_closing = true;
    there.delay = 600ms;
    expect_failure(ask({"PING"}), errc::unreachable, "the server closed the connection");
    EXPECT_EQ(there.connects, 2);

    start_over({.password = "wrong"});
    there.other_addresses = 2;
    there.answer = [](const argv&) { return "-WRONGPASS no\r\n"; };
    for (const int connects : {1, 2}) {
        ASSERT_TRUE(wait(ask({"PING"})));
        EXPECT_EQ(there.connects, connects);
    }
}

// Its address may lead to the next master by now.
TEST_F(Conversation, leaves_a_server_that_refuses_releases_as_a_replica_but_not_in_a_loop) {
    open();
    there.answer = [&](const argv&) { return there.streams < 3 ? "-READONLY no\r\n" : ":1\r\n"; };
    ask_to_release();
    for (const int streams : {2, 3}) {
        waiting_clock::time += 1s;
        EXPECT_EQ(with->finish(in(1s)), streams == 3);
        EXPECT_EQ(there.streams, streams);
    }
}

// After an outage of the network, TCP would deliver the attempt, and might then reset the connection before the undo.
TEST_F(Conversation, discards_an_unanswered_attempt_and_its_undo_but_no_other_release) {
    const auto discarded_of = [&](std::initializer_list<std::string_view> names) {
        start_over();
        open();
        there.is_silent = true;
        for (const auto name : names) {
            ask({name}, name == "DEL" || name == "UND");
        }
        with->drop(talk::any_stream);
        return there.discarded;
    };
    constexpr auto each = std::string_view{"*1\r\n$3\r\nSET\r\n"}.size();
    EXPECT_EQ(discarded_of({"SET"}), each);
    EXPECT_EQ(discarded_of({"GET", "SET", "GET", "UND"}), 3 * each);
    EXPECT_EQ(discarded_of({"SET", "UND", "UND"}), 3 * each) << "an undo may be sent twice";
    EXPECT_EQ(discarded_of({"SET", "UND", "DEL"}), 0U);
    EXPECT_EQ(discarded_of({"SET", "UND", "SET", "DEL"}), 4 * each) << "two attempts need two undos";
    EXPECT_EQ(discarded_of({"GET"}), 0U);
    EXPECT_EQ(discarded_of({"DEL", "SET"}), 0U);
}

// Each one that we close blocks a local port for a minute.
TEST_F(Conversation, makes_a_hundred_connections_at_once_and_then_one_in_40_ms) {
    const auto reconnect = [&](int times) {
        return time_taken_by([&] {
            for (int i = 0; i < times; ++i) {
                with->drop(talk::any_stream);
                open();
            }
        });
    };
    EXPECT_EQ(reconnect(100), 0ms);
    EXPECT_EQ(reconnect(10), 400ms);
    with->drop(talk::any_stream);
    EXPECT_EQ(time_taken_by([&] { with->ready(in(10ms)); }), 10ms) << "the caller's deadline holds";
    waiting_clock::time += 1h;
    EXPECT_EQ(reconnect(101), 40ms);
}

TEST_F(Conversation, does_not_repeat_all_refused_releases_on_each_new_connection) {
    const char* answer = "-READONLY You can't write against a read only replica.\r\n";
    int releases = 0;
    there.answer = [&](const argv& words) {
        releases += words[0] == "DEL" ? 1 : 0;
        return answer;
    };
    for (int i = 0; i < 300; ++i) {
        wait(ask_to_release());
    }
    for (int i = 0; i < 50; ++i) {
        with->drop(talk::any_stream);
        open();
    }
    EXPECT_LT(releases, 2000);
    answer = ":1\r\n";
    releases = 0;
    with->drop(talk::any_stream);
    EXPECT_TRUE(with->finish(in(1s)));
    EXPECT_EQ(releases, 300) << "once one is accepted, the others follow";
}

TEST_F(Conversation, discards_an_unanswered_attempt_when_it_is_destroyed) {
    open();
    there.is_silent = true;
    ask({"SET"});
    with.reset();
    EXPECT_GT(there.discarded, 0U);
}

TEST_F(Conversation, is_not_ready_for_a_quorum_until_a_refused_release_is_carried_out) {
    open();
    there.answer = [](const argv&) { return "-LOADING not yet\r\n"; };
    wait(ask_to_release());
    there.answer = [](const argv&) { return ":1\r\n"; };
    EXPECT_EQ(with->ready({}), readiness::no);
    EXPECT_EQ(with->last_error(), "LOADING (in answer to a release)");
    waiting_clock::time += 101ms;
    EXPECT_EQ(with->ready({}), readiness::now);
}

// Otherwise each attempt would add a release, for as long as the server behind the proxy is away.
TEST_F(Conversation, is_not_ready_for_a_quorum_while_a_proxy_cannot_deliver_over_a_thousand_releases) {
    open();
    there.answer = [](const argv&) { return "-upstream failure\r\n"; };
    for (int i = 0; i <= 1000; ++i) {
        ASSERT_EQ(with->ready({}), readiness::now) << "its other shards may be well";
        wait(ask_to_release());
    }
    there.answer = [](const argv&) { return ":1\r\n"; };
    EXPECT_EQ(with->ready({}), readiness::no);
    EXPECT_EQ(with->last_error(), "an error from a proxy (in answer to a release)");
    waiting_clock::time += 101ms;
    EXPECT_EQ(with->ready({}), readiness::now);
}

TEST_F(Conversation, a_new_connection_is_not_ready_before_the_reply_to_a_release_that_was_refused) {
    open();
    there.answer = [&](const argv&) { return there.streams == 1 ? "-LOADING not yet\r\n" : ""; };
    wait(ask_to_release());
    with->drop(talk::any_stream);
    while (!with->is_open()) {
        EXPECT_EQ(with->ready(in(1ms)), readiness::later);
    }
}

TEST_F(Conversation, is_destroyed_only_after_a_backlog_that_the_server_is_working_through) {
    open();
    there.answer = [](const argv&) { return ""; };
    for (int i = 0; i < 30; ++i) {
        ask_to_release();
    }
    int answered = 0;
    const std::function<void()> answer_one = [&] {
        waiting_clock::time += 10ms;
        there.answers[1] += ":1\r\n";
        there.while_receiving = ++answered < 25 ? answer_one : nullptr;
    };
    there.while_receiving = answer_one;
    EXPECT_LE(time_taken_by([&] { with.reset(); }), 400ms) << "it does not wait for the last five";
    EXPECT_EQ(answered, 25);
}

TEST_F(Conversation, a_release_has_its_time_to_connect_after_a_failure_that_nobody_has_waited_for) {
    there.connecting = stream::progress::pending;
    EXPECT_EQ(with->ready(in(100ms)), readiness::later);
    waiting_clock::time += 700ms;
    there.connecting = stream::progress::failed;
    const auto release = ask_to_release();
    there.connecting = stream::progress::pending;
    EXPECT_EQ(time_taken_by([&] { with->wait_until_sent(*release, bell, in(500ms)); }), 500ms);
}

TEST_F(Conversation, a_release_has_little_time_to_connect_just_after_a_time_out_that_nobody_has_waited_for) {
    there.connecting = stream::progress::pending;
    EXPECT_EQ(with->ready(in(100ms)), readiness::later);
    waiting_clock::time += 950ms;
    const auto release = ask_to_release();
    EXPECT_EQ(time_taken_by([&] { with->wait_until_sent(*release, bell, in(500ms)); }), 100ms);
}

TEST_F(Conversation, expects_to_reconnect_only_if_the_server_has_closed_the_last_connection) {
    for (const bool closes : {true, false}) {
        start_over();
        open();
        EXPECT_FALSE(with->expects_to_reconnect());
        there.is_silent = true;
        there.is_closing = closes;
        wait(ask({"PING"}));
        there.is_closing = false;
        EXPECT_EQ(with->expects_to_reconnect(), closes);
        there.is_down = true;
        wait(ask({"PING"}));
        EXPECT_FALSE(with->expects_to_reconnect()) << "connecting has failed since";
    }
}

// A server drops the commands behind a blocked one together with their connection.
TEST_F(Conversation, is_destroyed_only_after_a_command_that_may_block_if_a_release_is_behind_it) {
    for (const bool has_release : {true, false}) {
        start_over();
        open();
        there.delay = 400ms;
        const auto blocking = std::make_shared<question<one_thread_clock>>();
        blocking->write(std::array<std::string_view, 3>{"WAIT", "1", "500"}, 1s + 500ms);
        blocking->blocks_for = 500ms;
        with->ask(blocking, in(1s));
        if (has_release) {
            ask_to_release();
        }
        EXPECT_EQ(time_taken_by([&] { with.reset(); }), has_release ? 400ms : 100ms);
    }
}

// With TLS, a server reads only two commands of a client that has gone.
TEST_F(Conversation, with_tls_it_is_destroyed_only_after_a_stall_if_a_release_is_behind_two_commands) {
    const auto source = std::make_shared<fake_source>(there);
    const auto farewell = [&](bool has_tls, int ahead, lease_clock::duration stall) {
        there = {};
        with = std::make_unique<talk>(session{{}, {.tls = has_tls ? source : nullptr}, source});
        open();
        waiting_clock::time += 1min;
        there.delay = stall;
        for (int i = 0; i < ahead; ++i) {
            ask({"PING"});
        }
        ask_to_release();
        return time_taken_by([&] { with.reset(); });
    };
    EXPECT_EQ(farewell(true, 2, 700ms), 700ms);
    EXPECT_EQ(farewell(true, 2, 1h), 1s) << "the command_timeout";
    EXPECT_EQ(farewell(true, 1, 700ms), 100ms);
    EXPECT_EQ(farewell(true, 0, 700ms), 100ms);
    EXPECT_EQ(farewell(false, 2, 700ms), 100ms);
}

TEST_F(Conversation, a_reset_before_the_first_reply_hints_at_tls_unless_that_is_in_use) {
    const auto source = std::make_shared<fake_source>(there);
    const auto expect_after = [&](int error, std::string_view reason) {
        there.is_silent = true;
        there.error = error;
        expect_failure(ask({"PING"}), errc::unreachable, reason);
        there.is_silent = false;
        waiting_clock::time += 1s;
    };
    expect_after(ECONNRESET, "receiving: Connection reset by peer (if this port is for TLS, use rediss://)");
    expect_after(EIO, "receiving: Input/output error");
    open();
    with->drop(talk::any_stream);
    expect_after(ECONNRESET, "receiving: Connection reset by peer");
    with = std::make_unique<talk>(session{{}, {.tls = source}, source});
    expect_after(ECONNRESET, "receiving: Connection reset by peer");
}

TEST_F(Conversation, repeats_a_refused_release_at_once_when_it_is_destroyed) {
    open();
    there.answer = [](const argv&) { return "-NOREPLICAS not now\r\n"; };
    ask_to_release();
    with.reset();
    EXPECT_EQ(std::ranges::count(there.heard, argv{"DEL", "a"}), 2);
}

TEST_F(Conversation, also_repeats_one_that_was_refused_because_the_server_could_not_save) {
    open();
    there.answer = [](const argv&) { return "-MISCONF Errors writing to the AOF file\r\n"; };
    ask_to_release();
    with.reset();
    EXPECT_EQ(std::ranges::count(there.heard, argv{"DEL", "a"}), 2);
}

TEST_F(Conversation, gives_every_refused_release_a_last_try_however_many_there_are) {
    open();
    there.answer = [](const argv&) { return "-NOREPLICAS not now\r\n"; };
    for (int i = 0; i < 100; ++i) {
        ask_to_release();
    }
    with.reset();
    EXPECT_EQ(std::ranges::count(there.heard, argv{"DEL", "a"}), 200);
}

TEST_F(Conversation, a_large_release_outlasts_a_pause_of_writes_behind_a_small_one) {
    open();
    there.answer = [](const argv&) { return ""; };
    ask_to_release();
    const auto large = ask({"DEL", std::string(70'000, 'k')}, true);
    for (int i = 0; i < 6; ++i) {
        with->finish(in(1100ms));
    }
    EXPECT_GE(there.streams, 4);
    EXPECT_FALSE(large->is_free());
}

TEST_F(Conversation, a_large_release_is_given_up_if_the_server_ends_each_connection_under_it) {
    open();
    there.is_closing = true;
    there.answer = [](const argv&) { return ""; };
    const auto large = ask({"DEL", std::string(70'000, 'k')}, true);
    for (int i = 0; i < 6; ++i) {
        with->finish(in(100ms));
    }
    EXPECT_TRUE(large->is_free());
}

/// The server has not answered a hundred attempts, whose callers have given up.
class ConversationFarBehind : public Conversation {
protected:
    ConversationFarBehind() {
        open();
        there.is_silent = true;
        for (int i = 0; i < 100; ++i) {
            with->give_up(*ask({"SET", "old"}));
            ask({"DEL", "old"}, true);
        }
        EXPECT_EQ(std::ranges::count(there.heard, argv{"SET", "old"}), 100);
    }
};

TEST_F(ConversationFarBehind, holds_back_attempts_until_the_server_has_caught_up) {
    const auto attempt = ask({"SET", "new"});
    ask_to_release();
    EXPECT_FALSE(attempt->is_sent());
    there.is_silent = false;
    ASSERT_TRUE(wait(attempt));
    EXPECT_FALSE(attempt->failure);
    EXPECT_EQ(there.heard.back(), (argv{"DEL", "a"})) << "in their order";
    ask({"PING"});
    EXPECT_TRUE(ask({"SET", "next"})->is_sent());
}

TEST_F(ConversationFarBehind, sends_a_release_as_soon_as_the_attempt_ahead_of_it_is_given_up) {
    const auto attempt = ask({"SET", "new"});
    const auto release = ask_to_release();
    with->give_up(*attempt);
    expect_failure(attempt, errc::unreachable, "not sent, because the server has not answered earlier commands yet");
    EXPECT_TRUE(release->is_sent());
}

TEST_F(ConversationFarBehind, tells_a_command_behind_such_an_attempt_why_it_was_not_sent) {
    ask({"SET", "new"});
    const auto behind = ask({"PING"});
    with->give_up(*behind);
    expect_failure(behind, errc::unreachable, "not sent, because the server has not answered earlier commands yet");
}

TEST_F(ConversationFarBehind, an_attempt_does_not_wait_through_one_connection_after_another) {
    there.is_silent = false;
    there.answers.clear();
    there.answer = [](const argv&) { return ""; }; // writes are paused, but logins succeed
    for (int i = 0; i < 3; ++i) {
        EXPECT_LE(time_taken_by([&] { expect_failure(ask({"SET", "new"}), errc::unreachable, "no reply in time"); }),
                  1s);
    }
    EXPECT_FALSE(there.has_heard({"SET", "new"}));
}

TEST_F(Conversation, attempts_that_are_lost_with_a_connection_hold_back_others_too) {
    open();
    there.answer = [](const argv&) { return ""; };
    for (int i = 0; i < 100; ++i) {
        ask({"SET", "old"});
    }
    with->drop(talk::any_stream);
    ask({"DEL", "old"}, true);
    expect_failure(ask({"SET", "new"}), errc::unreachable, "no reply in time");
}

TEST_F(Conversation, stays_ready_if_a_release_is_refused_because_of_its_key) {
    open();
    there.answer = [](const argv&) { return "-NOPERM not this key\r\n"; };
    wait(ask_to_release());
    EXPECT_EQ(with->ready({}), readiness::now);
}

TEST_F(Conversation, does_not_log_in_again_if_a_new_connection_lacks_a_password) {
    there.answer = [](const argv&) { return "-NOAUTH Authentication required.\r\n"; };
    const auto asked = ask({"PING"});
    ASSERT_TRUE(wait(asked));
    EXPECT_EQ(asked->answer, reply::error("NOAUTH Authentication required."));
    EXPECT_TRUE(with->is_open());
}

TEST_F(Conversation, stays_with_a_server_whose_answer_only_reads_like_an_error) {
    open();
    waiting_clock::time += 1s;
    for (const std::string text : {"NOAUTH no", "READONLY no"}) {
        there.answer = [&](const argv&) { return "+" + text + "\r\n"; };
        const auto asked = ask({"GET", "k"});
        ASSERT_TRUE(wait(asked));
        EXPECT_EQ(asked->answer, reply::status(text));
        EXPECT_TRUE(with->is_open());
    }
}

TEST_F(Conversation, logs_in_again_after_its_login_has_expired) {
    open();
    there.answer = [&](const argv& words) {
        return there.streams > 1 ? ":1\r\n" : words[0] == "PING" ? "-NOAUTH no\r\n" : "";
    };
    waiting_clock::time += 1s;
    for (const bool is_refused : {true, false}) {
        there.is_silent = true;
        const auto asked = ask({"PING"});
        ask({"GET", "k"}); // a busy connection always has a command under way
        there.is_silent = false;
        ASSERT_TRUE(wait(asked));
        EXPECT_NE(with->is_open(), is_refused);
        EXPECT_EQ(asked->failure == errc::unknown_outcome, is_refused) << "so that a lock tries again";
    }
}

TEST_F(Conversation, a_release_waits_for_a_connection_if_the_last_one_was_refused_soon) {
    for (const auto& [took, waits] : {std::pair{0ms, 500ms}, {499ms, 500ms}, {500ms, 100ms}}) {
        start_over();
        there.connecting = stream::progress::failed;
        there.while_connecting = [distance = took] { waiting_clock::time += distance; };
        ASSERT_TRUE(wait(ask({"PING"})));
        there.connecting = stream::progress::pending;
        EXPECT_EQ(time_taken_by([&] { with->wait_until_sent(*ask_to_release(), bell, in(500ms)); }), waits);
    }
}

TEST_F(Conversation, the_failure_of_an_old_attempt_to_connect_is_not_the_last_try_for_releases) {
    there.is_silent = true;
    with->ready(in(10ms));
    waiting_clock::time += 2s;
    ask_to_release();
    there.while_connecting = [&] { there.is_silent = false; };
    EXPECT_TRUE(with->finish(in(100ms)));
    EXPECT_TRUE(with->is_open());
}

TEST_F(Conversation, connects_for_the_first_command_and_stays_connected) {
    EXPECT_FALSE(with->is_open());
    for (int i = 0; i < 2; ++i) {
        const auto asked = ask({"PING"});
        ASSERT_TRUE(wait(asked));
        EXPECT_EQ(asked->answer, reply::status("OK"));
    }
    EXPECT_TRUE(with->is_open());
    EXPECT_EQ(there.streams, 1);
}

TEST_F(Conversation, a_silent_server_costs_a_command_its_patience_and_the_connection) {
    there.answer = [](const argv&) { return ""; };
    const auto asked = ask({"PING"});
    const auto begun = waiting_clock::now();
    ASSERT_TRUE(wait(asked));
    EXPECT_EQ(asked->failure, errc::unknown_outcome);
    EXPECT_EQ(waiting_clock::now() - begun, 1s);
    EXPECT_EQ(with->last_error(), "no reply in time");
    EXPECT_FALSE(with->is_open());
}

TEST_F(Conversation, says_why_a_connection_has_ended) {
    there.answer = [](const argv&) { return ""; };
    there.is_closing = true;
    auto asked = ask({"PING"});
    ASSERT_TRUE(wait(asked));
    EXPECT_EQ(*asked->reason, "the server closed the connection");

    there.is_closing = false;
    there.answer = [this](const argv&) {
        there.error = ECONNRESET;
        return "";
    };
    asked = ask({"PING"});
    ASSERT_TRUE(wait(asked));
    EXPECT_EQ(asked->failure, errc::unknown_outcome);
    EXPECT_EQ(*asked->reason, "receiving: Connection reset by peer");
}

TEST_F(Conversation, only_drops_the_stream_that_is_meant) {
    const auto first = ask({"PING"});
    ASSERT_TRUE(wait(first));
    with->drop(first->stream);
    EXPECT_FALSE(with->is_open());
    const auto second = ask({"PING"});
    ASSERT_TRUE(wait(second));
    EXPECT_NE(second->stream, first->stream);
    with->drop(first->stream);
    EXPECT_TRUE(with->is_open()) << "this one has brought no bad reply";
    with->drop(talk::any_stream);
    EXPECT_FALSE(with->is_open());
}

TEST_F(Conversation, a_command_that_was_given_up_unsent_is_never_sent_but_a_release_is) {
    there.is_down = true;
    const auto asked = ask({"GET", "a"});
    const auto release = ask({"DEL", "a"}, true);
    with->give_up(*asked);
    with->give_up(*release);
    EXPECT_EQ(asked->failure, errc::unreachable);
    EXPECT_FALSE(release->is_settled());
    there.is_down = false;
    ASSERT_TRUE(wait(ask({"PING"})));
    EXPECT_FALSE(there.has_heard({"GET", "a"}));
    EXPECT_TRUE(there.has_heard({"DEL", "a"}));
}

TEST_F(Conversation, says_why_it_cannot_connect) {
    there.is_down = true;
    const auto asked = ask({"PING"});
    ASSERT_TRUE(wait(asked));
    EXPECT_EQ(asked->failure, errc::unreachable);
    EXPECT_EQ(*asked->reason, "nobody is there");
    EXPECT_EQ(asked->stream, 0U);
}

TEST_F(Conversation, an_attempt_to_connect_that_is_cut_short_does_not_hide_why_the_last_one_has_just_failed) {
    for (const auto& [later, reason] : {std::pair{500ms, "refused"}, {5000ms, "still connecting"}}) {
        start_over();
        there.connecting = stream::progress::failed;
        ASSERT_TRUE(wait(ask({"PING"})));
        waiting_clock::time += later;
        there.connecting = stream::progress::pending;
        const auto asked = ask({"PING"});
        ASSERT_FALSE(with->wait(*asked, bell, in(100ms)));
        with->give_up(*asked);
        EXPECT_EQ(*asked->reason, reason);
    }
}

// A server that hangs finds the release behind the commands that it was sent before, when it continues.
TEST_F(Conversation, a_release_goes_over_an_overdue_connection_before_that_is_closed) {
    ASSERT_TRUE(wait(ask({"PING"})));
    there.answer = [](const argv&) { return ""; };
    ask({"SET", "a", "1"});
    waiting_clock::time += 1s;
    const auto release = ask({"DEL", "a"}, true);
    EXPECT_EQ(there.streams, 1);
    EXPECT_TRUE(there.has_heard({"DEL", "a"}));
    EXPECT_FALSE(with->is_open()) << "nothing else is sent over it";
    there.heard.clear();
    there.answer = [](const argv&) { return ":1\r\n"; };
    ASSERT_TRUE(wait(ask({"PING"})));
    EXPECT_TRUE(there.has_heard({"DEL", "a"})) << "again, because there was no answer";
    EXPECT_TRUE(release->is_free());
}

TEST_F(Conversation, a_release_does_not_wait_for_the_end_of_the_login) {
    there.is_silent = true;
    there.answer = [](const argv&) { return ":1\r\n"; };
    const auto asked = ask({"GET", "a"});
    const auto release = ask({"DEL", "a"}, true);
    EXPECT_TRUE(with->wait_until_sent(*release, bell, waiting_clock::now() + 5s));
    EXPECT_EQ(there.streams, 1);
    EXPECT_TRUE(there.has_heard({"DEL", "a"}));
    EXPECT_FALSE(there.has_heard({"GET", "a"}));
    EXPECT_FALSE(with->is_open());
    there.is_silent = false;
    ASSERT_TRUE(wait(release));
    EXPECT_EQ(release->answer, reply::integer(1));
    ASSERT_TRUE(wait(asked));
    EXPECT_EQ(there.streams, 1);
}

// It may have overtaken the command that it has to undo.
TEST_F(Conversation, a_release_that_came_too_early_is_sent_again_after_the_login) {
    there.is_silent = true;
    there.answer = [](const argv&) { return ":0\r\n"; };
    const auto release = ask({"DEL", "a"}, true);
    EXPECT_TRUE(with->wait_until_sent(*release, bell, waiting_clock::now() + 5s));
    there.is_silent = false;
    there.answer = [](const argv&) { return ":1\r\n"; };
    ASSERT_TRUE(wait(release));
    EXPECT_EQ(release->answer, reply::integer(1));
    EXPECT_EQ(there.heard.size(), 2U);
}

TEST_F(Conversation, notices_before_it_sends_that_the_server_has_gone) {
    ASSERT_TRUE(wait(ask({"PING"})));
    waiting_clock::time += 10ms;
    there.is_closing = true;
    const auto asked = ask({"SET", "a", "1"});
    EXPECT_FALSE(there.has_heard({"SET", "a", "1"}));
    there.is_closing = false;
    ASSERT_TRUE(wait(asked));
    EXPECT_FALSE(asked->failure) << "it was sent over the next connection";
    EXPECT_EQ(there.streams, 2);
}

TEST_F(Conversation, waits_a_little_for_outstanding_replies_at_its_end) {
    ASSERT_TRUE(wait(ask({"PING"})));
    there.answer = [](const argv&) { return ""; };
    ask({"SET", "a", "1"});
    const auto begun = waiting_clock::now();
    with.reset();
    EXPECT_EQ(waiting_clock::now() - begun, 100ms);
}

// Nobody will read the answer NOSCRIPT, if the server has forgotten the script since the first release.
TEST_F(Conversation, at_its_end_repeats_unanswered_releases_that_went_without_their_script) {
    open();
    std::string heard;
    there.answer = [&](const argv& words) {
        heard += words[0] + ' ' + words[3] + ',';
        return "";
    };
    for (const auto* const key : {"a", "b", "c"}) {
        const auto release = std::make_shared<question<one_thread_clock>>();
        release->write(std::array<std::string_view, 4>{"EVAL", protocol::line_script.text, "1", key}, 1s);
        release->is_release = true;
        release->cut_out_script(&protocol::line_script);
        with->ask(release, in(1s));
    }
    EXPECT_EQ(std::exchange(heard, {}), "EVAL a,EVALSHA b,EVALSHA c,");
    EXPECT_EQ(time_taken_by([&] { with.reset(); }), 100ms);
    EXPECT_EQ(heard, "EVAL b,EVALSHA c,");
}

// ---- before a command is sent

TEST_F(Conversation, only_a_release_goes_over_an_overdue_connection) {
    open();
    there.is_silent = true;
    ask({"GET", "a"});
    waiting_clock::time += 1s;
    EXPECT_FALSE(ask({"GET", "b"})->is_settled());
    EXPECT_FALSE(there.has_heard({"GET", "b"}));
}

TEST_F(Conversation, finds_the_end_of_the_stream_behind_unread_replies) {
    open();
    const auto unread = ask({"GET", "a"});
    there.is_closing = true;
    waiting_clock::time += 10ms;
    ask_to_release();
    EXPECT_EQ(unread->answer, reply::status("OK"));
    EXPECT_FALSE(there.has_heard({"DEL", "a"}));
}

TEST_F(Conversation, only_reads_before_sending_if_the_last_reply_is_older_than_a_millisecond) {
    open();
    there.receives = 0;
    waiting_clock::time += 1ms;
    ask({"GET", "a"});
    EXPECT_EQ(there.receives, 0);
    waiting_clock::time += 1ns;
    ask({"GET", "b"});
    EXPECT_EQ(there.receives, 2) << "one reply, and then nothing";
}

TEST_F(Conversation, queuing_a_command_does_not_connect) {
    const auto asked = ask({"PING"});
    EXPECT_EQ(there.connects, 0);
    ASSERT_TRUE(wait(asked));
    there.answers[1] = "+nobody has asked\r\n";
    waiting_clock::time += 10ms;
    ask({"PING"});
    EXPECT_FALSE(with->is_open());
    EXPECT_EQ(there.connects, 1);
}

TEST_F(Conversation, logs_in_again_for_a_lock_if_scripts_were_forbidden) {
    there.rights = "-NOPERM no scripts\r\n";
    open();
    there.rights = ":1\r\n";
    const auto other = ask({"GET", "a"});
    EXPECT_TRUE(ask({"SET", "a", "1"})->answer.is_error()) << "not at the cost of another command";
    ASSERT_TRUE(wait(other));
    EXPECT_EQ(there.streams, 1);
    for (int i = 0; i < 2; ++i) {
        const auto asked = ask({"SET", "a", "1"});
        ASSERT_TRUE(wait(asked));
        EXPECT_EQ(asked->answer, reply::status("OK"));
        EXPECT_EQ(there.streams, 2);
    }
}

TEST_F(Conversation, goes_by_a_recent_login_that_forbids_scripts_if_the_caller_has_no_time_for_another) {
    there.rights = "-NOPERM no scripts\r\n";
    open();
    EXPECT_EQ(ask({"SET", "a", "1"}, false, 5ms)->answer, reply::error("NOPERM no scripts"));
    waiting_clock::time += 1s;
    wait(ask({"SET", "a", "1"}, false, 5ms));
    EXPECT_EQ(there.streams, 2);
}

TEST_F(Conversation, finds_that_scripts_are_allowed_now_although_it_is_never_idle) {
    there.rights = "-NOPERM no scripts\r\n";
    open();
    there.rights = ":1\r\n";
    waiting_clock::time += 1s;
    open();
    const auto other = ask({"GET", "a"});
    const auto asked = ask({"SET", "a", "1"});
    ASSERT_TRUE(wait(asked));
    EXPECT_EQ(asked->answer, reply::status("OK"));
    EXPECT_FALSE(other->failure);
}

TEST_F(Conversation, is_not_ready_before_it_has_asked_again_for_forbidden_scripts) {
    for (const bool is_busy : {false, true}) {
        start_over();
        there.rights = "-NOPERM no scripts\r\n";
        open();
        ask({"SET", "a", "1"}, false, 5ms);
        waiting_clock::time += 1s;
        if (is_busy) {
            open();
            ask({"GET", "a"});
        }
        while (with->ready({}) == readiness::later) {
            waiting_clock::time += 1ms;
        }
        EXPECT_EQ(ask({"SET", "a", "1"}, false, 5ms)->answer, reply::error("NOPERM no scripts"));
        EXPECT_EQ(with->ready({}), readiness::now) << "a recent login counts";
        EXPECT_EQ(there.streams, 2);
    }
}

// The caller waits for the stream next, and an unread reply would end that wait at once, again and again.
TEST_F(Conversation, reads_its_last_replies_while_it_is_not_ready_because_it_has_to_log_in_again) {
    there.rights = "-NOPERM no scripts\r\n";
    open();
    ask({"SET", "a", "1"}, false, 5ms);
    waiting_clock::time += 1s;
    open();
    const auto last = ask({"GET", "a"});
    EXPECT_EQ(with->ready({}), readiness::later);
    EXPECT_TRUE(last->is_settled());
}

TEST_F(Conversation, stays_ready_without_scripts_if_nobody_asks_for_a_lock) {
    there.rights = "-NOPERM no scripts\r\n";
    open();
    waiting_clock::time += 1s;
    EXPECT_EQ(with->ready({}), readiness::now);
    EXPECT_EQ(there.streams, 1);
}

TEST_F(Conversation, does_not_abandon_connecting_because_scripts_were_forbidden) {
    there.rights = "-NOPERM no scripts\r\n";
    open();
    with->drop(talk::any_stream);
    there.connecting = stream::progress::pending;
    with->ready({});
    ask({"SET", "a", "1"});
    EXPECT_EQ(there.closes, 1);
}

// ---- connecting and logging in

TEST_F(Conversation, connects_step_by_step_for_a_caller_that_cannot_wait) {
    EXPECT_EQ(with->last_error(), "");
    there.connecting = stream::progress::pending;
    EXPECT_EQ(with->ready({}), readiness::later);
    there.connecting = stream::progress::connected;
    EXPECT_EQ(with->ready({}), readiness::now) << "the reply to the login is there too";
    EXPECT_EQ(time_taken_by([&] { EXPECT_EQ(with->ready(in(1s)), readiness::now); }), 0s);

    there.is_closing = true;
    there.connecting = stream::progress::failed;
    waiting_clock::time += 10ms;
    EXPECT_EQ(with->ready({}), readiness::no);
}

TEST_F(Conversation, each_attempt_to_connect_ends_at_the_connect_timeout) {
    there.connecting = stream::progress::pending;
    for (int attempt = 1; attempt <= 2; ++attempt) {
        EXPECT_EQ(with->ready(in(600ms)), readiness::later);
        EXPECT_EQ(time_taken_by([&] { EXPECT_EQ(with->ready(in(5s)), readiness::no); }), 400ms);
        EXPECT_EQ(there.closes, attempt);
    }
}

TEST_F(Conversation, with_tls_each_attempt_to_connect_gets_twice_the_time_up_to_four_times_as_much) {
    const auto source = std::make_shared<fake_source>(there);
    with = std::make_unique<talk>(session{{}, {.tls = source}, source});
    there.connecting = stream::progress::pending;
    for (const auto limit : {1s, 2s, 4s, 4s}) {
        EXPECT_EQ(time_taken_by([&] { with->ready(in(1min)); }), limit);
    }
}

TEST_F(Conversation, with_tls_it_rests_after_failed_handshakes_but_not_after_time_outs) {
    for (const auto how : {stream::progress::failed, stream::progress::pending}) {
        const auto source = std::make_shared<fake_source>(there);
        with = std::make_unique<talk>(session{{}, {.tls = source}, source});
        there.connecting = how;
        with->ready(in(1min));
        waiting_clock::time += 200ms;
        with->ready(in(1min));
        EXPECT_EQ(with->rests(), how == stream::progress::failed);
    }
}

TEST_F(Conversation, rejected_handshakes_are_a_refusal_after_a_second_unless_it_has_worked_before) {
    const auto is_refused_after = [&](lease_clock::duration pause) {
        waiting_clock::time += pause;
        const auto asked = ask({"PING"});
        return wait(asked) && asked->answer == reply::error("rejected again and again: refused");
    };
    const auto source = std::make_shared<fake_source>(there);
    with = std::make_unique<talk>(session{{}, {.tls = source}, source});
    there.connecting = stream::progress::failed;
    there.rejects_handshakes = true;
    EXPECT_FALSE(is_refused_after(0s));
    EXPECT_FALSE(is_refused_after(999ms));
    EXPECT_TRUE(is_refused_after(1ms));
    there.rejects_handshakes = false;
    EXPECT_FALSE(is_refused_after(1s)) << "the server is only down";
    there.rejects_handshakes = true;
    EXPECT_FALSE(is_refused_after(1s)) << "the second begins anew";
    EXPECT_TRUE(is_refused_after(1s));

    there.connecting = stream::progress::connected;
    open();
    with->drop(talk::any_stream);
    there.connecting = stream::progress::failed;
    there.rejects_handshakes = true;
    EXPECT_FALSE(is_refused_after(0s));
    EXPECT_FALSE(is_refused_after(1min));
}

TEST_F(Conversation, a_release_waits_for_two_connect_timeouts_at_most_even_if_tls_has_raised_the_limit) {
    const auto source = std::make_shared<fake_source>(there);
    with = std::make_unique<talk>(session{{}, {.tls = source}, source});
    there.connecting = stream::progress::pending;
    with->ready(in(1min));
    with->ready(in(1min));
    waiting_clock::time += 1min;
    EXPECT_EQ(time_taken_by([&] { with->wait_until_sent(*ask_to_release(), bell, in(1min)); }), 2s);
}

TEST_F(Conversation, a_release_is_not_sent_over_an_unfinished_login_that_the_server_has_closed_since) {
    there.answer = [](const argv&) { return ":1\r\n"; };
    there.is_silent = true;
    ASSERT_EQ(with->ready(in(0s)), readiness::later);
    waiting_clock::time += 1min;
    there.is_closing = true;
    there.while_connecting = [&] { there.is_silent = there.is_closing = false; };
    with->wait_until_sent(*ask_to_release(), bell, in(10s));
    EXPECT_EQ(there.streams, 2);
    EXPECT_EQ(there.heard, (std::vector<argv>{{"DEL", "a"}}));
}

TEST_F(Conversation, a_release_is_not_sent_over_a_login_that_has_long_been_overdue) {
    there.is_silent = true;
    ASSERT_EQ(with->ready(in(0s)), readiness::later);
    waiting_clock::time += 6s;
    with->wait_until_sent(*ask_to_release(), bell, in(10s));
    EXPECT_EQ(there.streams, 2);
}

TEST_F(Conversation, rests_for_longer_and_longer_while_its_login_is_refused) {
    there.client_answers["INFO"] = "-NOAUTH required\r\n";
    const auto ask_for = [&](lease_clock::duration time) {
        const int before = there.streams;
        for (const auto end = in(time); waiting_clock::now() < end; waiting_clock::time += 1ms) {
            while (!with->rests() && with->ready({}) == readiness::later) {
            }
            EXPECT_EQ(with->last_error(), "NOAUTH required");
        }
        return there.streams - before;
    };
    EXPECT_EQ(ask_for(2ms), 2) << "the program may have got a new password";
    ask_for(3s);
    EXPECT_EQ(ask_for(5s), 5);
    there.client_answers.clear();
    waiting_clock::time += 1s;
    while (with->ready({}) == readiness::later) {
    }
    with->drop(talk::any_stream);
    there.connecting = stream::progress::failed;
    EXPECT_EQ(with->ready({}), readiness::no);
    EXPECT_FALSE(with->rests()) << "the refusals are forgotten";
}

TEST_F(Conversation, an_attempt_that_has_failed_long_ago_does_not_make_it_unready) {
    there.is_silent = true;
    ASSERT_EQ(with->ready(in(0s)), readiness::later);
    waiting_clock::time += 6s;
    EXPECT_EQ(with->ready(in(0s)), readiness::later);
    EXPECT_EQ(there.streams, 2);
}

TEST_F(Conversation, a_release_that_went_to_an_overdue_connection_goes_over_a_new_one_too) {
    open();
    there.is_silent = true;
    ask({"PING"});
    waiting_clock::time += 6s;
    with->wait_until_sent(*ask_to_release(), bell, in(10s));
    EXPECT_EQ(there.streams, 2);
    EXPECT_EQ(std::ranges::count(there.heard, argv{"DEL", "a"}), 2);
}

TEST_F(Conversation, a_release_gets_its_full_time_to_connect_long_after_an_unfinished_attempt) {
    there.connecting = stream::progress::pending;
    ASSERT_EQ(with->ready(in(0s)), readiness::later);
    waiting_clock::time += 1min;
    EXPECT_EQ(time_taken_by([&] { with->wait_until_sent(*ask_to_release(), bell, in(10s)); }), 1s);
}

TEST_F(Conversation, the_login_has_a_time_limit_of_its_own) {
    there.while_connecting = [] { waiting_clock::time += 600ms; };
    there.is_silent = true;
    EXPECT_EQ(time_taken_by([&] { expect_failure(ask({"PING"}), errc::unreachable, "no reply in time"); }), 1600ms);
}

TEST_F(Conversation, the_first_refusal_of_the_login_is_the_reply_to_waiting_commands) {
    start_over({.password = "secret"});
    there.answer = [](const argv&) { return "-WRONGPASS no\r\n"; };
    there.client_answers["INFO"] = "-NOAUTH log in first\r\n";
    const auto asked = ask({"PING"});
    ASSERT_TRUE(wait(asked));
    EXPECT_EQ(asked->answer, reply::error("WRONGPASS no"));
    EXPECT_EQ(with->last_error(), "WRONGPASS no");
    EXPECT_EQ(there.closes, 1);
}

TEST_F(Conversation, says_why_a_login_has_failed) {
    there.client_answers["INFO"] = ":1\r\n";
    expect_failure(ask({"PING"}), errc::protocol, "unexpected reply while logging in");
    there.send_error = EPIPE;
    expect_failure(ask({"PING"}), errc::unreachable, "sending: Broken pipe");
}

TEST_F(Conversation, giving_up_does_not_hide_why_there_is_no_connection) {
    const auto early = ask({"PING"});
    with->give_up(*early);
    expect_failure(early, errc::unreachable, "not connected in time");

    there.connecting = stream::progress::failed;
    const auto failed = ask({"PING"});
    EXPECT_TRUE(with->wait_until_sent(*failed, bell, in(1s))) << "there is nothing more to wait for";
    with->give_up(*failed);
    expect_failure(failed, errc::unreachable, "refused");
    with->drop(talk::any_stream);
    EXPECT_EQ(with->last_error(), "refused");
}

TEST_F(Conversation, remembers_what_a_stream_has_said_that_it_waits_for) {
    there.connecting = stream::progress::pending;
    with->ready(in(10ms));
    there.says_what_it_waits_for = false;
    const auto asked = ask({"PING"});
    ASSERT_TRUE(wait(asked));
    expect_failure(asked, errc::unreachable, "still connecting");
}

TEST_F(Conversation, gives_a_reason_if_the_time_ends_during_the_login) {
    there.is_silent = true;
    const auto asked = ask({"PING"});
    EXPECT_FALSE(with->wait(*asked, bell, in(10ms)));
    with->give_up(*asked);
    expect_failure(asked, errc::unreachable, "logging in took too long");
}

TEST_F(Conversation, each_wait_for_a_release_tries_to_connect_once) {
    there.connecting = stream::progress::failed;
    const auto release = ask_to_release();
    EXPECT_FALSE(with->wait_until_sent(*release, bell, in(1s)));
    EXPECT_EQ(there.connects, 1);
    EXPECT_FALSE(wait(release));
    EXPECT_EQ(there.connects, 2);
    with->finish(in(1s));
    EXPECT_EQ(there.connects, 3);
}

TEST_F(Conversation, releases_share_their_wait_for_a_connection) {
    there.connecting = stream::progress::pending;
    EXPECT_EQ(time_to_send(ask_to_release()), 100ms);
    EXPECT_EQ(time_to_send(ask_to_release()), 0ms);
    EXPECT_EQ(time_to_send(ask({"PING"})), 100ms);
}

TEST_F(Conversation, a_refused_login_does_not_shorten_the_wait_of_a_release_even_if_it_took_long) {
    there.client_answers["INFO"] = "-ERR max number of clients reached\r\n";
    there.delay = 600ms;
    ASSERT_TRUE(wait(ask({"PING"})));
    there.connecting = stream::progress::pending;
    EXPECT_EQ(time_taken_by([&] { with->wait_until_sent(*ask_to_release(), bell, in(500ms)); }), 500ms);
}

TEST_F(Conversation, after_a_time_out_a_release_waits_for_half_of_the_time_since_but_at_least_100_ms) {
    for (const auto& [ago, waits] : {std::pair{0ms, 100ms}, {600ms, 300ms}, {5000ms, 500ms}}) {
        start_over();
        there.connecting = stream::progress::pending;
        with->ready(in(5s));
        waiting_clock::time += ago;
        EXPECT_EQ(time_taken_by([&] { with->wait_until_sent(*ask_to_release(), bell, in(500ms)); }), waits);
    }
}

TEST_F(Conversation, an_attempt_to_connect_that_no_thread_has_waited_for_is_no_time_out) {
    there.connecting = stream::progress::pending;
    with->ready({});
    waiting_clock::time += 2s;
    EXPECT_EQ(time_taken_by([&] { with->wait_until_sent(*ask_to_release(), bell, in(500ms)); }), 500ms);
}

TEST_F(Conversation, is_not_unreachable_because_the_server_has_closed_a_connection_that_was_left_half_made) {
    for (const auto pause : {4000ms, 10ms}) {
        start_over();
        there.connecting = stream::progress::pending;
        with->ready({});
        waiting_clock::time += pause;
        there.connecting = stream::progress::connected;
        there.is_silent = there.is_closing = true;
        there.while_sending = [&] { there.connecting = stream::progress::pending; }; // the next connection
        EXPECT_EQ(with->ready({}), pause > 1s ? readiness::later : readiness::no);
    }
}

TEST_F(Conversation, does_not_repeat_a_release_for_a_slot_that_another_node_serves) {
    open();
    there.answer = [](const argv&) { return "-MOVED 7629 n:1\r\n"; };
    const auto release = ask_to_release();
    ASSERT_TRUE(wait(release));
    EXPECT_TRUE(release->is_free());
}

TEST_F(Conversation, a_release_waits_for_a_connection_right_after_the_machine_has_started) {
    const auto before = std::exchange(waiting_clock::time, lease_clock::time_point{1s});
    there.connecting = stream::progress::pending;
    EXPECT_EQ(time_to_send(ask_to_release()), 100ms);
    waiting_clock::time = before;
}

TEST_F(Conversation, a_login_makes_it_forget_that_connecting_has_failed) {
    there.connecting = stream::progress::failed;
    with->ready({});
    there.connecting = stream::progress::connected;
    open();
    with->drop(talk::any_stream);
    there.connecting = stream::progress::pending;
    EXPECT_EQ(time_to_send(ask_to_release()), 100ms);
}

TEST_F(Conversation, does_not_interrupt_a_stream_that_is_not_connected_yet) {
    there.connecting = stream::progress::pending;
    with->ready({});
    with->drop(talk::any_stream);
    EXPECT_EQ(there.interrupts, 0);
    EXPECT_EQ(there.closes, 1);
}

TEST_F(Conversation, has_its_last_unix_connection_closed_unless_the_server_did_that) {
    start_over({.path = "redis.sock"});
    there.client_answers["INFO"] = test::resp::encode(reply::string("id=1 addr=redis.sock:0 laddr=redis.sock:0"));
    open();
    for (const bool server_closes : {true, false}) {
        there.is_silent = true;
        there.is_closing = server_closes;
        ASSERT_TRUE(wait(ask({"GET", "a"})));
        there.is_silent = there.is_closing = false;
        open();
        EXPECT_EQ(there.client_commands["KILL"], server_closes ? 0 : 1);
    }
}

TEST_F(Conversation, has_its_last_connection_closed_as_soon_as_a_busy_server_allows_it) {
    open();
    there.is_silent = true;
    ASSERT_TRUE(wait(ask({"GET", "a"})));
    there.is_silent = false;
    there.client_answers["KILL"] = "-BUSY Redis is busy running a script\r\n";
    open();
    EXPECT_FALSE(with->finish(in(1s)));
    there.client_answers.clear();
    const auto refused = there.client_commands["KILL"];
    waiting_clock::time += 101ms;
    EXPECT_TRUE(with->finish(in(1s)));
    EXPECT_EQ(there.client_commands["KILL"], refused + 1);
    EXPECT_EQ(there.streams, 2);
}

// Without its ID, the connection could not be closed on the server, and an attempt on it could arrive after its undo.
TEST_F(Conversation, logs_in_again_after_a_busy_server_although_a_release_is_under_way) {
    open_while_busy();
    there.delay = 20ms;
    const auto release = ask_to_release();
    const auto attempt = ask({"SET", "k"});
    ASSERT_TRUE(wait(attempt));
    EXPECT_EQ(release->answer, reply::status("OK"));
    EXPECT_EQ(attempt->answer, reply::status("OK"));
    EXPECT_EQ(attempt->stream, 2U);
    EXPECT_TRUE(with->self().is_known());
}

TEST_F(Conversation, a_release_waits_for_the_next_connection_if_this_one_is_being_left) {
    open_while_busy();
    there.delay = 20ms;
    ask({"GET", "a"});
    with->give_up(*ask({"SET", "k"}));
    const auto release = ask_to_release();
    EXPECT_TRUE(with->wait_until_sent(*release, bell, in(1s)));
    EXPECT_EQ(release->stream, 2U);
}

TEST_F(Conversation, releases_share_two_connect_timeouts_to_wait_for_the_end_of_a_connection_that_hangs) {
    open_while_busy();
    there.is_silent = true;
    ask({"GET", "a"})->patience = 10s;
    with->give_up(*ask({"SET", "k"}));
    for (const auto waits : {2s, 0s}) {
        const auto release = ask_to_release();
        release->patience = 10s;
        EXPECT_EQ(time_taken_by([&] { with->wait_until_sent(*release, bell, in(10s)); }), waits);
    }
}

// Far from the server, a backlog of refused releases keeps one under way all the time.
TEST_F(Conversation, leaves_a_server_that_is_no_master_although_a_command_is_always_under_way) {
    open();
    waiting_clock::time += 1s;
    there.answer = [](const argv&) { return "-READONLY You can't write against a read only replica.\r\n"; };
    there.delay = 20ms;
    const auto first = ask({"DEL", "a"});
    there.answer = [](const argv&) { return ""; };
    const auto second = ask({"DEL", "b"});
    ASSERT_TRUE(wait(first));
    there.answer = [](const argv&) { return "+OK\r\n"; };
    const auto third = ask({"DEL", "c"});
    there.answers[1] += "-READONLY You can't write against a read only replica.\r\n";
    ASSERT_TRUE(wait(third));
    EXPECT_TRUE(second->answer.is_error());
    EXPECT_EQ(third->stream, 2U);
}

// ---- sending and receiving

TEST_F(Conversation, a_command_that_could_not_be_sent_goes_over_the_next_connection) {
    open();
    there.send_error = EPIPE;
    const auto asked = ask({"GET", "a"});
    EXPECT_EQ(with->last_error(), "sending: Broken pipe");
    there.send_error = 0;
    ASSERT_TRUE(wait(asked));
    EXPECT_EQ(asked->answer, reply::status("OK"));
    EXPECT_EQ(asked->stream, 2U);
}

TEST_F(Conversation, a_server_that_accepts_no_data_is_given_up_at_the_command_timeout) {
    open();
    there.send_error = ETIMEDOUT;
    EXPECT_EQ(time_taken_by([&] { ask({"GET", "a"}, false, 100ms); }), 100ms);
    EXPECT_TRUE(with->is_open()) << "only the caller's time is over";
    EXPECT_EQ(time_taken_by([&] { ask({"GET", "b"}); }), 900ms);
    EXPECT_FALSE(with->is_open());
}

TEST_F(Conversation, a_slow_link_is_not_given_up_while_it_takes_data_and_brings_replies) {
    open();
    there.most_per_send = 0;
    talk::handle last;
    for (int i = 0; i < 20; ++i) {
        last = ask({"DEL", "a"}, true, 0s);
    }
    there.most_per_send = 50; // two and a half of them a second
    ask({"PING"}, false, 0s);
    EXPECT_TRUE(with->finish(in(1min)));
    EXPECT_EQ(last->answer, reply::status("OK"));
    EXPECT_EQ(there.streams, 1);
}

TEST_F(Conversation, sends_the_rest_of_a_command_before_it_waits_for_the_reply) {
    open();
    there.most_per_send = 5;
    const auto large = ask({"DEL", "a"}, true, 0s);
    there.most_per_send = std::string_view::npos;
    const auto begun = waiting_clock::now();
    EXPECT_TRUE(with->wait(*large, bell, in(5s)));
    EXPECT_EQ(large->answer, reply::status("OK"));
    EXPECT_EQ(waiting_clock::now(), begun);
}

TEST_F(Conversation, gives_a_link_up_one_time_out_after_it_has_taken_its_last_octet) {
    open();
    there.most_per_send = 1;
    ask({"GET", "a"}, false, 600ms);
    there.send_error = ETIMEDOUT;
    with->go_on();
    const auto sent = waiting_clock::now();
    ask({"GET", "b"});
    EXPECT_EQ(waiting_clock::now() - sent, 1s);
}

TEST_F(Conversation, a_release_that_has_freed_the_lock_during_the_login_is_not_sent_again) {
    there.answer = [](const argv&) { return ":1\r\n"; };
    there.is_silent = true;
    const auto release = ask_to_release();
    ASSERT_TRUE(with->wait_until_sent(*release, bell, in(5s)));
    there.is_silent = false;
    ASSERT_TRUE(wait(release));
    EXPECT_EQ(there.heard.size(), 1U);
}

TEST_F(Conversation, a_release_that_came_too_early_twice_is_not_sent_a_third_time) {
    there.answer = [](const argv&) { return ":0\r\n"; };
    there.is_silent = true;
    const auto release = ask_to_release();
    ASSERT_TRUE(with->wait_until_sent(*release, bell, in(5s)));
    there.is_silent = false;
    there.while_sending = [this] { with->drop(talk::any_stream); }; // the repetition
    while (!release->is_free() && there.streams < 5) {
        with->finish(in(1s));
    }
    EXPECT_EQ(there.streams, 2);
    EXPECT_EQ(there.heard.size(), 3U) << "early, into the broken connection, and early again";
}

TEST_F(Conversation, a_command_keeps_waiting_while_replies_to_earlier_ones_arrive) {
    open();
    there.answer = [](const argv&) { return ""; };
    talk::handle last;
    for (int i = 0; i < 4; ++i) {
        last = ask({"GET", "large"});
    }
    std::function<void()> answer_slowly = [&] {
        waiting_clock::time += 900ms;
        there.answers[1] += "+OK\r\n";
        there.while_receiving = answer_slowly;
    };
    there.while_receiving = answer_slowly;
    EXPECT_TRUE(wait(last));
    EXPECT_EQ(last->answer, reply::status("OK"));
    there.while_receiving = nullptr;
}

TEST_F(Conversation, an_invalid_reply_ends_the_connection) {
    there.answer = [](const argv&) { return "+OK\r\n+OK\r\n"; };
    expect_failure(ask({"PING"}), errc::protocol, "unexpected data after the reply");
    there.answer = [](const argv&) { return "HTTP/1.1 400\r\n"; };
    expect_failure(ask({"PING"}), errc::protocol, "the reply is not RESP");
    EXPECT_EQ(there.closes, 2);
}

TEST_F(Conversation, lack_of_memory_while_reading_ends_the_connection) {
    open();
    there.while_receiving = [] { throw std::bad_alloc{}; };
    const auto asked = ask({"PING"});
    ASSERT_TRUE(wait(asked));
    EXPECT_EQ(asked->failure, errc::unknown_outcome);
    EXPECT_FALSE(with->is_open());
}

// It may have read a reply, and the next command would get the one behind that.
TEST_F(Conversation, a_stream_that_throws_while_reading_is_closed) {
    open();
    there.while_receiving = [] { throw std::domain_error{"a wrapper's log"}; };
    const auto asked = ask({"PING"});
    EXPECT_THROW(wait(asked), std::domain_error);
    EXPECT_EQ(asked->failure, errc::unknown_outcome);
    EXPECT_EQ(there.closes, 1);
    EXPECT_TRUE(wait(ask({"PING"})));
}

TEST_F(Conversation, a_command_is_not_sent_again_after_the_stream_has_thrown) {
    open();
    there.heard.clear();
    there.while_sending = [] { throw std::domain_error{"a wrapper's log"}; };
    EXPECT_THROW(ask({"INCR", "n"}), std::domain_error);
    EXPECT_EQ(there.closes, 1);
    EXPECT_TRUE(wait(ask({"PING"})));
    EXPECT_EQ(there.heard, (std::vector<argv>{{"PING"}}));
}

TEST_F(Conversation, each_reply_gives_the_server_more_time_for_the_next) {
    open();
    ask({"GET", "a"});
    there.answer = [](const argv&) { return ""; };
    ask({"GET", "b"});
    there.while_receiving = [] { waiting_clock::time += 600ms; };
    EXPECT_EQ(time_taken_by([&] { with->finish(in(5s)); }), 1600ms);
}

TEST_F(Conversation, does_not_connect_without_a_command) {
    with->go_on();
    EXPECT_TRUE(with->finish(in(1s)));
    EXPECT_EQ(with->take_lead(nullptr, bell), nullptr);
    with->give_lead_back(nullptr, false);
    with->leave_to_parent();
    EXPECT_EQ(there.connects, 0);
}

TEST_F(Conversation, is_not_finished_while_a_command_older_than_50_ms_is_left) {
    for (const auto connecting : {stream::progress::pending, stream::progress::connected}) {
        start_over();
        there.connecting = connecting;
        there.answer = [](const argv&) { return ""; };
        ask({"PING"});
        EXPECT_TRUE(with->finish(in(50ms)));
        EXPECT_FALSE(with->finish(in(1ns)));
    }
}

TEST_F(Conversation, finishing_repeats_a_release_that_was_refused_more_than_100_ms_ago) {
    open();
    there.answer = [](const argv&) { return "-LOADING not yet\r\n"; };
    ASSERT_TRUE(wait(ask_to_release()));
    there.answer = [](const argv&) { return ":1\r\n"; };
    waiting_clock::time += 100ms;
    EXPECT_FALSE(with->finish(in(1s)));
    waiting_clock::time += 1ns;
    EXPECT_EQ(time_taken_by([&] { EXPECT_TRUE(with->finish(in(1s))); }), 0s);
}

/// Several threads, all played by one: the others take their steps while it is in the stream, or asleep.
class ConversationOfThreads : public Conversation {
protected:
    /// Runs `check` for each call that may make its thread the leader, during the login and after it. The server is
    /// silent, and another thread sleeps at `bell` until it has a reply.
    void for_each_way_to_lead(const std::function<void(const std::function<void()>&)>& check) {
        const auto own_bell = std::make_shared<sleeper<one_thread_clock>>();
        talk::handle own;
        const std::map<std::string, std::function<void()>> ways{
            {"wait", [&] { with->wait(*own, own_bell, in(10ms)); }},
            {"finish", [&] { with->finish(in(10ms)); }},
            {"ready", [&] { with->ready(in(10ms)); }},
            {"go_on", [&] { with->go_on(); }},
            {"take_lead", [&] { with->give_lead_back(nullptr, with->take_lead(nullptr, own_bell) != nullptr); }},
        };
        for (const bool is_logged_in : {false, true}) {
            for (const auto& [name, lead] : ways) {
                SCOPED_TRACE(name + (is_logged_in ? " after the login" : " during the login"));
                start_over();
                with->ready({});
                if (is_logged_in) {
                    open();
                }
                there.is_silent = true;
                own = ask({"GET", "a"});
                sleep_for_reply(ask({"GET", "b"}));
                waiting_clock::time += 10ms;
                check(lead);
            }
        }
    }
    /// Plays a thread that sleeps at `bell` until this command has its reply. A thread only does so while another one leads.
    void sleep_for_reply(const talk::handle& asked) {
        if (with->take_lead(asked.get(), bell) != nullptr) {
            with->take_lead(asked.get(), bell);
            with->give_lead_back(nullptr, true);
            EXPECT_TRUE(has_rung());
        }
    }
    /// Returns true if `action` wakes the thread that sleeps at `bell`.
    bool rings(const std::function<void()>& action) {
        has_rung();
        action();
        return has_rung();
    }
    void expect_no_lead(const std::function<void()>& lead) {
        there.receives = 0;
        EXPECT_FALSE(rings(lead)) << "the sleeper could not lead either";
        EXPECT_EQ(there.receives, 0);
        EXPECT_EQ(with->take_lead(nullptr, bell), nullptr);
    }
};

TEST_F(ConversationOfThreads, a_leader_that_leaves_wakes_the_next) {
    for_each_way_to_lead([&](const auto& lead) { EXPECT_TRUE(rings(lead)); });
}

TEST_F(ConversationOfThreads, only_one_thread_reads_at_a_time) {
    for_each_way_to_lead([&](const auto& lead) {
        there.while_receiving = [&] { expect_no_lead(lead); };
        with->go_on();
        EXPECT_FALSE(std::exchange(there.while_receiving, nullptr));
    });
}

TEST_F(ConversationOfThreads, nobody_reads_from_a_dropped_connection) {
    for_each_way_to_lead([&](const auto& lead) {
        there.while_sending = [&] {
            with->drop(talk::any_stream);
            expect_no_lead(lead);
        };
        ask_to_release();
        EXPECT_FALSE(std::exchange(there.while_sending, nullptr));
    });
}

TEST_F(ConversationOfThreads, the_sender_also_sends_what_is_queued_meanwhile) {
    open();
    there.heard.clear();
    there.while_sending = [&] {
        EXPECT_TRUE(with->wait_until_sent(*ask({"GET", "b"}), bell, in(1s)));
        EXPECT_TRUE(there.heard.empty());
    };
    ask({"GET", "a"});
    ASSERT_EQ(there.heard.size(), 2U);
    EXPECT_EQ(there.heard[1], (argv{"GET", "b"}));
}

TEST_F(ConversationOfThreads, the_sender_closes_a_dropped_connection_and_wakes_a_thread_to_connect) {
    open();
    there.while_sending = [&] {
        sleep_for_reply(ask({"GET", "b"}));
        with->drop(talk::any_stream);
        EXPECT_FALSE(with->is_open());
        EXPECT_EQ(there.closes, 0);
    };
    ask({"GET", "a"});
    EXPECT_EQ(there.closes, 1);
    EXPECT_FALSE(there.has_heard({"GET", "b"}));
    EXPECT_TRUE(has_rung());
}

TEST_F(ConversationOfThreads, the_leader_is_interrupted_and_closes_a_dropped_connection) {
    open();
    ASSERT_NE(with->take_lead(nullptr, bell), nullptr);
    with->drop(talk::any_stream);
    EXPECT_EQ(there.interrupts, 1);
    EXPECT_EQ(there.closes, 0);
    with->give_lead_back(nullptr, true);
    EXPECT_EQ(there.closes, 1);
}

TEST_F(ConversationOfThreads, a_sleeper_wakes_for_its_reply_or_to_read_it_itself) {
    open();
    for (const bool leader_reads : {true, false}) {
        ASSERT_NE(with->take_lead(nullptr, bell), nullptr);
        one_thread_clock::while_sleeping = [&] {
            with->give_lead_back(nullptr, true);
            if (leader_reads) {
                with->go_on();
            }
        };
        EXPECT_EQ(time_taken_by([&] { EXPECT_TRUE(wait(ask({"PING"}))); }), 0s);
    }
}

TEST_F(ConversationOfThreads, a_reply_only_wakes_a_thread_that_still_waits_for_it) {
    open();
    const auto wakes = [&](const std::function<void(talk::question_type&)>& step) {
        const auto asked = ask({"PING"});
        there.while_receiving = [&] { step(*asked); };
        return rings([&] { with->go_on(); });
    };
    EXPECT_TRUE(wakes([&](auto& asked) { with->take_lead(&asked, bell); }));
    EXPECT_FALSE(wakes([&](auto& asked) {
        with->take_lead(&asked, bell);
        with->give_lead_back(&asked, false);
    }));
    EXPECT_FALSE(wakes([&](auto& asked) { with->wait(asked, bell, in(10ms)); }));
}

TEST_F(ConversationOfThreads, a_thread_whose_release_has_failed_is_not_woken_to_lead) {
    open();
    const auto release = ask_to_release();
    with->drop(talk::any_stream);
    EXPECT_EQ(with->take_lead(release.get(), bell), nullptr);
    with->give_lead_back(release.get(), false);
    EXPECT_FALSE(has_rung());
}

TEST_F(ConversationOfThreads, a_release_waits_for_its_reply_if_another_thread_connects_at_the_second_attempt) {
    there.connecting = stream::progress::pending;
    with->ready({});
    ASSERT_NE(with->take_lead(nullptr, bell), nullptr);
    one_thread_clock::while_sleeping = [&] {
        with->give_lead_back(nullptr, true);
        for (const auto outcome : {stream::progress::failed, stream::progress::connected}) {
            there.connecting = outcome;
            with->ready({});
        }
    };
    EXPECT_TRUE(wait(ask_to_release()));
}

TEST_F(ConversationOfThreads, a_forked_child_only_closes_a_stream_that_no_thread_was_using) {
    open();
    there.while_sending = there.while_receiving = [&] { with->leave_to_parent(); };
    ASSERT_TRUE(wait(ask({"PING"})));
    EXPECT_EQ(there.closes, 0);
    with->leave_to_parent();
    EXPECT_EQ(there.closes, 1);
}

/// An open connection to a master that sentinels name.
class ConversationWithSentinels : public Conversation {
protected:
    ConversationWithSentinels() {
        there.answer = [](const argv& words) { return words[0] == "ROLE" ? "*1\r\n$6\r\nmaster\r\n" : ":1\r\n"; };
        session to{{}, {}, std::make_shared<fake_source>(there)};
        to.find_by(
            [this](bool, lease_clock::time_point until, std::string& why, bool& is_refused) {
                ++searches;
                test::run_step(while_searching);
                why = refusal;
                is_refused = !refusal.empty();
                if (!master) {
                    waiting_clock::time = std::max(waiting_clock::time, until);
                }
                search_result found{master};
                found.epoch = 1;
                return found;
            },
            "mymaster",
            [this](const endpoint& of, std::uint64_t, auto) {
                ++looks;
                return is_promoted && of.port != 1;
            });
        with = std::make_unique<talk>(std::move(to));
        open();
    }
    ~ConversationWithSentinels() override { with.reset(); }

    bool searches_after(lease_clock::duration pause, lease_clock::duration time = 1s) {
        waiting_clock::time += pause;
        searches = 0;
        with->next_stream(in(time));
        return searches > 0;
    }

    std::optional<endpoint> master = endpoint{};
    bool is_promoted = false; // a replica, at port 1
    std::string refusal;
    std::function<void()> while_searching;
    int searches = 0;
    int looks = 0; // for a successor
};

TEST_F(ConversationWithSentinels, a_quorum_gives_far_sentinels_and_masters_the_whole_connect_timeout) {
    there.delay = 600ms;
    session to{{}, {}, std::make_shared<fake_source>(there)};
    to.find_by(
        [answer_at = in(600ms)](bool, auto, std::string&, bool&) {
            return waiting_clock::now() < answer_at ? search_result::pending() : search_result{endpoint{}};
        },
        "mymaster");
    with = std::make_unique<talk>(std::move(to));
    while (with->ready(waiting_clock::now()) == readiness::later) {
        waiting_clock::time += 10ms;
    }
    EXPECT_TRUE(with->is_open());
}

TEST_F(ConversationWithSentinels, its_destructor_brings_all_old_releases_to_a_far_master) {
    const std::string key(1000, 'k');
    for (int i = 0; i < 200; ++i) {
        ASSERT_TRUE(wait(ask({"DEL", key}, true)));
    }
    master->port = 1;
    there.delay = 120ms;
    there.heard.clear();
    waiting_clock::time += 1s;
    ASSERT_TRUE(wait(ask_to_release()));
    with.reset();
    EXPECT_EQ(std::ranges::count(there.heard, argv{"DEL", key}), 200);
}

class ConversationBeforeAFailover : public ConversationWithSentinels {
protected:
    /// Returns how long the destructor takes, and how often the release was sent.
    std::pair<lease_clock::duration, std::ptrdiff_t> farewell() {
        const auto took = time_taken_by([&] { with.reset(); });
        return {took, std::ranges::count(there.heard, argv{"DEL", "a"})};
    }

    /// The sentinels name another master from this time on.
    void name_successor_at(lease_clock::time_point when) {
        while_searching = [this, when] {
            if (waiting_clock::now() < when) {
                name_successor_at(when);
            } else {
                master->port = 1;
            }
        };
    }
};

TEST_F(ConversationBeforeAFailover, its_destructor_waits_until_the_sentinels_name_the_promoted_replica) {
    is_promoted = true;
    ASSERT_TRUE(wait(ask_to_release()));
    name_successor_at(in(1200ms));
    const auto [took, releases] = farewell();
    EXPECT_EQ(took, 1200ms);
    EXPECT_EQ(releases, 2);
}

TEST_F(ConversationBeforeAFailover, its_destructor_waits_for_two_seconds_if_they_never_do) {
    is_promoted = true;
    ASSERT_TRUE(wait(ask_to_release()));
    EXPECT_EQ(farewell().first, 2s);
}

// With min-replicas-to-write, until the other replicas follow it.
TEST_F(ConversationBeforeAFailover, its_destructor_repeats_a_release_that_the_successor_refuses_at_first) {
    is_promoted = true;
    ASSERT_TRUE(wait(ask_to_release()));
    name_successor_at(in(500ms));
    bool is_released = false;
    there.answer = [&is_released, writable_at = in(1s), usual = there.answer](const argv& words) {
        is_released = is_released || (words[0] == "DEL" && waiting_clock::now() >= writable_at);
        return words[0] == "DEL" && !is_released ? "-NOREPLICAS not yet\r\n" : usual(words);
    };
    EXPECT_LT(farewell().first, 1500ms);
    EXPECT_TRUE(is_released);
}

TEST_F(ConversationBeforeAFailover, its_destructor_has_time_to_reach_a_successor_that_was_named_already) {
    ASSERT_TRUE(wait(ask_to_release()));
    master->port = 1;
    there.connecting = stream::progress::pending;
    std::function<void()> connect_later = [&, then = in(700ms)] {
        there.connecting = waiting_clock::now() < then ? stream::progress::pending : stream::progress::connected;
        there.while_connecting = connect_later;
    };
    there.while_connecting = connect_later;
    EXPECT_EQ(farewell().second, 2);
    EXPECT_EQ(looks, 2) << "before and after it connects";
}

TEST_F(ConversationBeforeAFailover, its_destructor_does_not_wait_if_no_replica_was_promoted) {
    ASSERT_TRUE(wait(ask_to_release()));
    EXPECT_EQ(farewell().first, 0s);
}

TEST_F(ConversationBeforeAFailover, its_destructor_does_not_wait_for_a_failover_that_is_over) {
    master->port = 1;
    waiting_clock::time += 1s;
    ASSERT_TRUE(wait(ask_to_release()));
    ASSERT_EQ(with->failovers(), 1U);
    EXPECT_EQ(farewell().first, 0s);
}

TEST_F(ConversationBeforeAFailover, its_destructor_waits_for_a_slow_successor_to_answer) {
    ASSERT_TRUE(wait(ask_to_release()));
    master->port = 1;
    there.answer = [this, usual = there.answer](const argv& words) {
        if (words[0] == "DEL") {
            there.is_silent = true; // from now on
        }
        return usual(words);
    };
    EXPECT_GE(farewell().first, 1s);
    EXPECT_EQ(looks, 1) << "it has found the successor";
}

TEST_F(ConversationBeforeAFailover, its_destructor_does_not_wait_if_it_has_released_nothing) {
    is_promoted = true;
    EXPECT_EQ(farewell().first, 0s);
}

TEST_F(ConversationBeforeAFailover, its_destructor_looks_for_no_further_master_if_it_has_released_nothing) {
    with->drop(talk::any_stream);
    master->port = 1;
    ask({"SET", "k"});
    farewell();
    EXPECT_EQ(std::ranges::count(there.heard, argv{"SET", "k"}), 1);
    EXPECT_EQ(looks, 0);
}

TEST_F(ConversationWithSentinels, repeats_answered_releases_once_and_only_to_another_master) {
    ASSERT_TRUE(wait(ask_to_release()));
    for (const int expected : {1, 2}) {
        with->drop(talk::any_stream);
        EXPECT_TRUE(with->finish(in(1s)));
        EXPECT_EQ(std::ranges::count(there.heard, argv{"DEL", "a"}), expected);
        ++master->port;
    }
}

TEST_F(ConversationWithSentinels, after_a_pause_no_thread_sends_to_the_old_master) {
    for (const bool reads_old_reply : {false, true}) { // which must not hide the pause
        const auto old = ask({"PING"});
        ASSERT_TRUE(reads_old_reply || wait(old));
        waiting_clock::time += 2s;
        ASSERT_TRUE(wait(old));
        ++master->port;
        talk::handle second;
        while_searching = [&] { second = ask({"SET", "k"}); };
        ask({"PING"});
        ASSERT_TRUE(second && wait(second));
        EXPECT_EQ(second->stream, old->stream + 1);
    }
}

TEST_F(ConversationWithSentinels, a_login_that_is_finished_after_a_pause_is_not_trusted) {
    with->drop(talk::any_stream);
    ASSERT_EQ(with->ready(in(1s)), readiness::later);
    waiting_clock::time += 2s;
    ++master->port;
    const auto asked = ask({"SET", "k"});
    ASSERT_TRUE(wait(asked));
    EXPECT_EQ(asked->stream, 3U);
}

// A caller that can be stopped waits in short steps, so it always seems to have little time.
TEST_F(ConversationWithSentinels, each_attempt_to_connect_gets_the_whole_connect_timeout) {
    with->drop(talk::any_stream);
    there.connecting = stream::progress::pending;
    for (const auto expected : {1s, 1s}) {
        EXPECT_EQ(time_taken_by([&] {
                      while (with->ready(in(50ms)) == readiness::later) {
                      }
                  }),
                  expected);
    }
}

TEST_F(ConversationWithSentinels, a_long_connect_timeout_counts_from_the_search_and_grows_only_after_silence) {
    session to{{}, {.connect_timeout = 4s}, std::make_shared<fake_source>(there)};
    to.find_by(
        [](bool, auto, std::string&, bool&) {
            waiting_clock::time += 100ms;
            return search_result{endpoint{}};
        },
        "mymaster");
    with = std::make_unique<talk>(std::move(to));
    const auto time_if = [&](stream::progress step) {
        with->drop(talk::any_stream);
        there.connecting = step;
        return time_taken_by([&] {
            while (with->ready(in(1h)) == readiness::later) {
            }
        });
    };
    for (const auto before : {stream::progress::failed, stream::progress::connected}) {
        time_if(before);
        EXPECT_EQ(time_if(stream::progress::pending), 1100ms);
        EXPECT_EQ(time_if(stream::progress::pending), 2100ms);
    }
}

TEST_F(ConversationWithSentinels, asks_for_the_master_twice_a_second) {
    for (int i = 0; i < 2; ++i) {
        EXPECT_FALSE(searches_after(499ms));
        EXPECT_TRUE(searches_after(1ms));
        EXPECT_TRUE(with->is_open());
    }
    EXPECT_FALSE(searches_after(1s, 0s)) << "the caller has no time";
    with->drop(talk::any_stream);
    EXPECT_FALSE(searches_after(1s)) << "connecting will ask anyway";
}

TEST_F(ConversationWithSentinels, silent_sentinels_cost_a_busy_connection_100_ms_in_ten_seconds) {
    master.reset();
    waiting_clock::time += 400ms;
    open();
    for (int i = 0; i < 100; ++i) {
        waiting_clock::time += 100ms;
        EXPECT_EQ(time_taken_by([&] { open(); }), i == 0 || i == 99 ? 100ms : 0ms) << i;
    }
    EXPECT_EQ(there.streams, 1);
}

TEST_F(ConversationWithSentinels, silent_sentinels_leave_a_command_half_of_its_time) {
    master.reset();
    waiting_clock::time += 500ms;
    EXPECT_EQ(time_taken_by([&] { ask({"PING"}, false, 100ms); }), 50ms);
}

TEST_F(ConversationWithSentinels, follows_the_master_to_another_host_or_port) {
    master->host = "other";
    waiting_clock::time += 500ms;
    ASSERT_TRUE(wait(ask({"PING"})));
    EXPECT_EQ(with->address(), "mymaster at other:6379");

    const auto unanswered = ask({"PING"});
    master->port = 7000;
    waiting_clock::time += 500ms;
    EXPECT_EQ(with->next_stream(in(1s)), 3U);
    expect_failure(unanswered, errc::unknown_outcome, "there is another master");
    open();
    EXPECT_EQ(with->address(), "mymaster at other:7000");
}

TEST_F(ConversationWithSentinels, ignores_their_answer_if_the_connection_has_ended_meanwhile) {
    for (const bool connects_again : {true, false}) {
        ++master->port;
        while_searching = [&] {
            with->drop(talk::any_stream);
            if (connects_again) {
                open();
            }
        };
        EXPECT_TRUE(searches_after(500ms));
        EXPECT_EQ(with->is_open(), connects_again);
        EXPECT_NE(with->last_error(), "there is another master");
    }
}

TEST_F(ConversationWithSentinels, does_not_send_all_releases_with_each_try_at_a_server_that_is_no_master) {
    with->drop(talk::any_stream);
    std::string role = "*1\r\n$5\r\nslave\r\n";
    there.answer = [&](const argv& words) { return words[0] == "ROLE" ? role : ":1\r\n"; };
    const auto release_and_count = [&] {
        there.heard.clear();
        wait(ask_to_release());
        return std::ranges::count(there.heard, argv{"DEL", "a"});
    };
    EXPECT_EQ(release_and_count(), 1);
    EXPECT_EQ(release_and_count(), 0);
    waiting_clock::time += 100ms;
    EXPECT_EQ(release_and_count(), 3) << "by now there may be a master that hangs";
    role = "*1\r\n$6\r\nmaster\r\n";
    EXPECT_EQ(release_and_count(), 4);
}

TEST_F(ConversationWithSentinels, sends_releases_with_the_login_after_a_try_that_has_timed_out) {
    with->drop(talk::any_stream);
    there.is_silent = true;
    expect_failure(ask({"PING"}), errc::unreachable, "no reply in time");
    wait(ask_to_release());
    EXPECT_TRUE(there.has_heard({"DEL", "a"}));
}

TEST_F(ConversationWithSentinels, searches_again_after_connecting_has_timed_out) {
    with->drop(talk::any_stream);
    there.connecting = stream::progress::pending;
    searches = 0;
    for (int i = 0; i < 5; ++i) {
        EXPECT_EQ(with->ready(in(5s)), readiness::no);
    }
    EXPECT_EQ(searches, 5);
}

TEST_F(ConversationWithSentinels, their_refusal_is_the_reply_to_waiting_commands) {
    with->drop(talk::any_stream);
    master.reset();
    refusal = "WRONGPASS no";
    const auto asked = ask({"PING"});
    ASSERT_TRUE(wait(asked));
    EXPECT_EQ(asked->answer, reply::error(refusal));
}

} // namespace
} // namespace distlock::detail
