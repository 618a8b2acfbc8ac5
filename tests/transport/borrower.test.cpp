// SPDX-License-Identifier: MIT
#include <distlock/transport/borrower.hpp>

#include "support/in_a_fork.hpp"
#include "transport/fake_server.hpp"

#include <distlock/protocol/queued.hpp>

#include <gtest/gtest.h>

#include <array>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <tuple>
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

class Borrower : public ::testing::Test {
protected:
    using transport = borrower<one_thread_clock>;

    static constexpr std::array<std::string_view, 1> ping{"PING"};
    static constexpr std::array<std::string_view, 5> take{"SET", "k", "token", "NX", "PX"};
    static constexpr std::array<std::string_view, 3> wait_for_call{"BLPOP", "k", "5"};

    static auto in(lease_clock::duration time) { return waiting_clock::now() + time; }
    static lease_clock::duration wait_any(const std::vector<transport*>& which, lease_clock::duration time = 1s) {
        return time_taken_by([&] { transport::wait_any<transport>(which, in(time)); });
    }
    /// The same server, as a master that sentinels name.
    transport::access through_sentinels() {
        there.answer = [](const argv& words) { return words[0] == "ROLE" ? "*1\r\n$6\r\nmaster\r\n" : "+OK\r\n"; };
        auto to = access->to;
        to.find_by([this](bool, auto, std::string&, bool&) { return std::optional{master}; }, "mymaster");
        return std::make_shared<server_access<one_thread_clock>>(std::move(to));
    }
    void answer_only_logins() {
        there.answer = [](const argv&) { return ""; };
    }

    endpoint master;
    fake_server there;
    const std::shared_ptr<server_access<one_thread_clock>> access = std::make_shared<server_access<one_thread_clock>>(
        session{{}, {.connections = 2}, std::make_shared<fake_source>(there)});
    transport lock{access};
    std::error_code ec;
};

TEST_F(Borrower, waiters_begin_few_tls_handshakes_at_a_time) {
    const auto source = std::make_shared<fake_source>(there);
    for (const bool has_tls : {false, true}) {
        const auto many =
            std::make_shared<server_access<one_thread_clock>>(session{{}, {.tls = has_tls ? source : nullptr}, source});
        const auto served_of = [&](int waiters, bool need_new_connections) {
            int served = 0;
            for (int i = 0; i < waiters; ++i) {
                served += transport{many}.await(wait_for_call, in(1s), ec).is_nil() ? 0 : 1;
                EXPECT_FALSE(ec);
                if (need_new_connections) {
                    many->here().close_idle();
                }
            }
            return served;
        };
        EXPECT_EQ(served_of(30, true), has_tls ? 8 : 30);
        waiting_clock::time += 40ms;
        EXPECT_EQ(served_of(30, true), has_tls ? 2 : 30);
        waiting_clock::time += 20ms;
        EXPECT_EQ(served_of(30, false), 30);
    }
}

TEST_F(Borrower, a_wait_fails_if_it_has_not_shared_its_stream_with_the_unread_write_before_it) {
    constexpr std::array<std::string_view, 3> count_replicas{"WAIT", "1", "50"};
    for (const bool breaks : {true, false}) {
        lock.send(take, in(5s), ec);
        if (breaks) {
            lock.execute(ping, in(5s), ec); // the write has its reply by now
            lock.drop();
        }
        lock.send(count_replicas, in(5s), ec);
        lock.receive(in(5s), ec);
        EXPECT_FALSE(ec);
        lock.receive(in(5s), ec);
        EXPECT_EQ(ec == errc::unknown_outcome, breaks);
    }
    lock.drop();
    lock.send(count_replicas, in(5s), ec);
    lock.receive(in(5s), ec);
    EXPECT_FALSE(ec) << "it follows no write that we know of";

    lock.send(take, in(5s), ec);
    lock.drop();
    lock.send(ping, in(5s), ec);
    lock.receive(in(5s), ec);
    lock.receive(in(5s), ec);
    EXPECT_FALSE(ec) << "other commands do not depend on their stream";
}

// There may be no time for another connection, or the server may hang during a TLS handshake.
TEST_F(Borrower, the_release_of_an_attempt_that_has_timed_out_follows_it_over_the_same_connection) {
    constexpr std::array<std::string_view, 2> release{"DEL", "k"};
    lock.execute(ping, in(5s), ec);
    answer_only_logins();
    EXPECT_EQ(time_taken_by([&] { lock.execute(take, in(5s), ec); }), 1s);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_FALSE(lock.is_open());
    there.connecting = stream::progress::pending;
    lock.entrust(release, {}, ec);
    EXPECT_TRUE(there.has_heard({"DEL", "k"}));
    EXPECT_EQ(there.streams, 1);
    EXPECT_GT(there.discarded, 0U) << "if neither has arrived, neither should";

    there.connecting = stream::progress::connected;
    there.answer = [](const argv&) { return ":1\r\n"; };
    EXPECT_EQ(lock.receive(in(5s), ec), reply::integer(1)) << "the answer comes over the next connection";
}

TEST_F(Borrower, a_release_is_sent_once_if_the_attempt_was_given_up_before_its_time_out) {
    constexpr std::array<std::string_view, 2> release{"DEL", "k"};
    lock.execute(ping, in(5s), ec);
    answer_only_logins();
    lock.execute(take, in(100ms), ec);
    lock.entrust(release, in(100ms), ec);
    EXPECT_EQ(std::ranges::count(there.heard, argv{"DEL", "k"}), 1);
}

TEST_F(Borrower, a_release_without_a_connection_says_why_there_is_none) {
    there.connecting = stream::progress::failed;
    lock.entrust(std::array<std::string_view, 2>{"DEL", "k"}, {}, ec);
    lock.receive(in(5s), ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(lock.last_error(), "refused");
}

TEST_F(Borrower, a_release_that_is_only_late_does_not_name_an_earlier_failure_to_connect) {
    there.connecting = stream::progress::failed;
    lock.execute(ping, in(5s), ec);
    there.connecting = stream::progress::connected;
    lock.execute(ping, in(5s), ec);
    answer_only_logins();
    lock.entrust(std::array<std::string_view, 2>{"DEL", "k"}, {}, ec);
    lock.receive(in(100ms), ec);
    EXPECT_EQ(lock.last_error(), "no reply in time");
}

// Otherwise each short try would leave an undo, for as long as the server refuses writes.
TEST_F(Borrower, a_refused_undo_is_repeated_unless_its_attempt_was_refused_too) {
    const auto is_repeated_after = [&](const std::string& late_answer) {
        there.answer = [&](const argv& words) { return words[0] == "SET" ? late_answer : "-BUSY with a script\r\n"; };
        lock.execute(ping, in(5s), ec);
        there.delay = 200ms;
        lock.execute(take, in(100ms), ec);
        EXPECT_EQ(ec, errc::unknown_outcome);
        lock.entrust(std::array<std::string_view, 2>{"DEL", "k"}, in(100ms), ec);
        lock.receive(in(5s), ec);
        there.heard.clear();
        there.answer = [](const argv&) { return ":1\r\n"; };
        waiting_clock::time += 1s;
        EXPECT_TRUE(lock.settle_releases(in(5s)));
        return there.has_heard({"DEL", "k"});
    };
    EXPECT_FALSE(is_repeated_after("-BUSY with a script\r\n"));
    EXPECT_TRUE(is_repeated_after("+OK\r\n"));
    EXPECT_TRUE(is_repeated_after("-ERR Connection timed out\r\n")) << "a proxy may have passed it on";
}

TEST_F(Borrower, the_release_of_a_lock_that_was_granted_is_sent_once_over_an_overdue_connection) {
    constexpr std::array<std::string_view, 2> release{"DEL", "k"};
    lock.execute(take, in(5s), ec);
    answer_only_logins();
    transport{access}.send(ping, in(5s), ec);
    waiting_clock::time += 1s;
    lock.entrust(release, {}, ec);
    EXPECT_TRUE(there.has_heard({"DEL", "k"}));

    there.heard.clear();
    there.answer = [](const argv&) { return ":1\r\n"; };
    lock.execute(ping, in(5s), ec);
    EXPECT_EQ(there.heard, (std::vector<argv>{{"DEL", "k"}, {"PING"}})) << "and once over the next";
}

TEST_F(Borrower, a_command_that_is_given_up_before_there_is_a_connection_is_never_sent) {
    lock.give_up(lock.ask(take));
    lock.execute(ping, in(1s), ec);
    EXPECT_EQ(there.heard, std::vector<argv>{{"PING"}});
}

TEST_F(Borrower, an_attempt_does_not_keep_a_connection_on_which_an_older_command_is_overdue) {
    lock.execute(ping, in(5s), ec);
    answer_only_logins();
    lock.send(ping, in(5s), ec);
    waiting_clock::time += 800ms;
    EXPECT_EQ(time_taken_by([&] { lock.execute(take, in(5s), ec); }), 200ms);
    EXPECT_EQ(ec, errc::unknown_outcome);
}

class BorrowerWithReleases : public Borrower {
protected:
    BorrowerWithReleases() { lock.execute(ping, in(1s), ec); }

    void release(std::string_view key, const protocol::script& by = first) {
        lock.entrust(std::array<std::string_view, 4>{"EVAL", by.text, "1", key}, in(1s), ec);
    }
    /// The releases that the server has got since the last call: their keys, in capitals if they came with the script's text.
    std::string heard() {
        std::string keys;
        for (const auto& each : std::exchange(there.heard, {})) {
            if (each.size() == 4) {
                EXPECT_TRUE(each[0] == "EVAL" || each == (argv{"EVALSHA", std::string{first.sha1}, "1", each[3]}));
                keys += each[0] == "EVAL" ? static_cast<char>(each[3][0] - 'a' + 'A') : each[3][0];
            }
        }
        return keys;
    }
    void expect_answers(int count) {
        for (int i = 0; i < count; ++i) {
            EXPECT_EQ(lock.receive(in(1s), ec), reply::status("OK"));
        }
    }

    static constexpr const protocol::script& first = protocol::line_script;
};

TEST_F(BorrowerWithReleases, only_the_first_of_a_backlog_brings_the_script) {
    release("a");
    release("b");
    release("c");
    release("d", protocol::exclusive::release_script);
    release("e");
    EXPECT_EQ(heard(), "AbcDe") << "also if two scripts take turns";
    expect_answers(5);
    release("f");
    EXPECT_EQ(heard(), "F") << "the server may have forgotten the script since";
}

TEST_F(Borrower, every_release_brings_its_script_if_the_login_says_that_hashes_are_forbidden) {
    there.rights = ":2\r\n";
    lock.execute(ping, in(1s), ec);
    const std::array<std::string_view, 4> release{"EVAL", protocol::line_script.text, "1", "k"};
    lock.entrust(release, in(1s), ec);
    lock.entrust(release, in(1s), ec);
    EXPECT_EQ(std::ranges::count(there.heard, argv{release.begin(), release.end()}), 2);
}

TEST_F(BorrowerWithReleases, another_error_than_an_unknown_hash_is_the_answer) {
    there.answer = [](const argv&) { return "-WRONGTYPE no lock\r\n"; };
    release("a");
    release("b");
    for (int i = 0; i < 2; ++i) {
        EXPECT_EQ(lock.receive(in(1s), ec), reply::error("WRONGTYPE no lock"));
    }
    EXPECT_EQ(heard(), "Ab");
}

TEST_F(BorrowerWithReleases, a_command_in_the_place_of_an_earlier_release_is_sent_as_it_is) {
    release("a");
    release("b");
    expect_answers(2);
    release("c");
    there.heard.clear();
    lock.send(ping, in(1s), ec);
    EXPECT_EQ(there.heard, std::vector<argv>{{"PING"}});
}

TEST_F(BorrowerWithReleases, each_connection_gets_the_script) {
    release("a");
    release("b");
    lock.drop();
    heard();
    lock.execute(ping, in(1s), ec);
    EXPECT_TRUE(heard().starts_with("Ab"));
}

TEST_F(BorrowerWithReleases, all_bring_it_once_a_hash_was_refused) {
    there.answer = [](const argv& words) { return words[0] == "EVALSHA" ? "-NOSCRIPT no\r\n" : "+OK\r\n"; };
    release("a");
    release("b");
    expect_answers(2);
    EXPECT_EQ(heard(), "AbB");
    release("c");
    release("d");
    EXPECT_EQ(heard(), "CD");
    expect_answers(2);
    lock.drop();
    lock.execute(ping, in(1s), ec);
    release("e");
    release("f");
    EXPECT_EQ(heard(), "EF") << "also after the next login";
}

TEST_F(BorrowerWithReleases, go_on_sharing_a_script_that_was_unknown_because_its_text_was_refused) {
    there.answer = [](const argv& words) {
        return words.back() == "a" ? "-MOVED 1 there:1\r\n" : words[0] == "EVALSHA" ? "-NOSCRIPT no\r\n" : "+OK\r\n";
    };
    release("a");
    release("b");
    EXPECT_TRUE(lock.receive(in(1s), ec).is_error());
    expect_answers(1);
    EXPECT_EQ(heard(), "AbB");
    for (const auto* const expected : {"CdD", "CD"}) { // this time the text has run, so the hash should be known
        release("c");
        release("d");
        expect_answers(2);
        EXPECT_EQ(heard(), expected);
    }
}

TEST_F(BorrowerWithReleases, do_not_wait_for_ever_behind_a_text_that_is_refused_each_time) {
    there.answer = [](const argv& words) {
        return words.back() == "a" ? "-upstream failure\r\n" : words[0] == "EVALSHA" ? "-NOSCRIPT no\r\n" : "+OK\r\n";
    };
    there.delay = 150ms; // so the refused one is repeated at once
    release("a");
    release("b");
    EXPECT_TRUE(lock.receive(in(1s), ec).is_error());
    expect_answers(1);
    EXPECT_TRUE(heard().starts_with("AbAbAB"));
}

TEST_F(Borrower, an_unsent_attempt_does_not_follow_its_release_to_the_next_connection) {
    lock.execute(ping, in(1s), ec);
    there.send_error = ETIMEDOUT;
    lock.send(ping, {}, ec);
    lock.send(take, {}, ec); // waits behind that one
    lock.entrust(std::array<std::string_view, 2>{"DEL", "k"}, {}, ec);
    there.send_error = 0;
    lock.drop();
    there.heard.clear();
    lock.settle_releases(in(1s));
    EXPECT_TRUE(there.has_heard({"PING"}));
    EXPECT_TRUE(there.has_heard({"DEL", "k"}));
    EXPECT_FALSE(there.has_heard({take.begin(), take.end()}));
}

TEST_F(Borrower, replies_come_in_the_order_of_the_commands) {
    there.answer = [n = 0](const argv&) mutable { return ":" + std::to_string(++n) + "\r\n"; };
    for (int i = 0; i < 3; ++i) {
        lock.send(ping, in(1s), ec);
        EXPECT_FALSE(ec);
    }
    EXPECT_EQ(lock.sent() - lock.received(), 3U);
    EXPECT_EQ(lock.receive(in(1s), ec), reply::integer(1));
    EXPECT_EQ(lock.try_receive(ec), reply::integer(2));
    EXPECT_EQ(lock.receive(in(1s), ec), reply::integer(3));
    EXPECT_EQ(lock.sent(), lock.received());
    lock.receive(in(1s), ec);
    EXPECT_EQ(ec, errc::unknown_outcome) << "nothing was asked";
    EXPECT_EQ(lock.last_error(), "there is no reply to wait for");
    EXPECT_EQ(lock.sent(), 3U);
    EXPECT_EQ(there.streams, 1);
}

TEST_F(Borrower, takes_no_lock_that_it_could_not_release) {
    there.rights = "-NOPERM this user may not run scripts\r\n";
    EXPECT_EQ(lock.execute(take, in(1s), ec), reply::error("NOPERM this user may not run scripts"));
    EXPECT_FALSE(ec);
    lock.send(take, in(1s), ec);
    EXPECT_EQ(ec, errc::unreachable) << "it was not sent";
    EXPECT_EQ(lock.last_error(), "NOPERM this user may not run scripts");
    EXPECT_TRUE(there.heard.empty());
    EXPECT_EQ(lock.execute(ping, in(1s), ec), reply::status("OK")) << "everything else is allowed";
}

TEST_F(Borrower, ends_a_command_that_blocks_at_its_deadline) {
    there.answer = [](const argv& words) { return words[0] == "BLPOP" ? "" : "+OK\r\n"; };
    const auto begun = waiting_clock::now();
    EXPECT_TRUE(lock.await(wait_for_call, in(3s), ec).is_nil());
    EXPECT_FALSE(ec);
    EXPECT_EQ(waiting_clock::now() - begun, 3s);
    EXPECT_EQ(there.streams, 2) << "it blocks a connection of its own, and another one ends it";
    EXPECT_EQ(lock.execute(ping, in(1s), ec), reply::status("OK"));
    EXPECT_EQ(there.streams, 2);
}

TEST_F(Borrower, ends_a_command_that_blocks_when_a_stop_is_requested) {
    std::stop_source stop;
    there.answer = [&](const argv&) {
        stop.request_stop();
        return "";
    };
    const auto begun = waiting_clock::now();
    EXPECT_TRUE(lock.await(wait_for_call, in(1h), stop.get_token(), ec).is_nil());
    EXPECT_FALSE(ec);
    EXPECT_LE(waiting_clock::now() - begun, 50ms);
}

TEST_F(Borrower, a_stop_ends_the_wait_for_any_reply) {
    std::stop_source stop;
    there.answer = [&](const argv&) {
        stop.request_stop();
        return "";
    };
    const auto token = stop.get_token();
    lock.obey(&token);
    const auto begun = waiting_clock::now();
    lock.execute(ping, in(1h), ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_LE(waiting_clock::now() - begun, 50ms);
    lock.obey(nullptr);
}

TEST_F(Borrower, a_release_is_made_up_for_once_the_server_is_back) {
    constexpr std::array<std::string_view, 2> release{"DEL", "k"};
    there.is_down = true;
    lock.entrust(release, in(100ms), ec);
    EXPECT_FALSE(ec) << "it will be sent";
    there.is_down = false;
    EXPECT_EQ(lock.execute(ping, in(1s), ec), reply::status("OK"));
    EXPECT_TRUE(there.has_heard({"DEL", "k"}));
}

TEST_F(Borrower, a_waiter_in_line_does_not_wait_for_a_connection_over_a_wrapper_either) {
    there.connecting = stream::progress::pending;
    protocol::command command;
    std::string room;
    protocol::queued{"k", {}}.wait(command, 0, "token", 1s, room);
    EXPECT_EQ(time_taken_by([&] { lock.block(command.argv(), in(1s), {}, ec); }), 20ms);
    EXPECT_FALSE(ec);
    using words = std::vector<std::string_view>;
    for (const auto& of_the_user :
         {words{"BRPOP", command.argv()[1], "1"}, words{"BLPOP", command.argv()[1], "k", "1"}}) {
        EXPECT_EQ(time_taken_by([&] { lock.block(of_the_user, in(100ms), {}, ec); }), 100ms);
    }
}

TEST_F(Borrower, a_release_is_sent_at_once_and_has_a_reply) {
    ec = errc::protocol;
    lock.entrust(ping, in(1s), ec);
    EXPECT_FALSE(ec);
    EXPECT_TRUE(there.has_heard({"PING"}));
    EXPECT_EQ(lock.receive(in(1s), ec), reply::status("OK"));
}

TEST_F(Borrower, a_command_without_a_connection_by_its_deadline_is_never_sent) {
    there.connecting = stream::progress::pending;
    lock.execute(take, in(10ms), ec);
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_EQ(lock.last_error(), "still connecting");
    lock.block(wait_for_call, in(10ms), {}, ec);
    EXPECT_EQ(ec, errc::unreachable);
    lock.send(take, in(10ms), ec);
    EXPECT_EQ(ec, errc::unreachable);
    there.connecting = stream::progress::connected;
    lock.send(ping, in(1s), ec);
    EXPECT_FALSE(ec);
    EXPECT_EQ(there.heard, std::vector<argv>{{"PING"}});
}

TEST_F(Borrower, sending_succeeds_if_another_thread_does_it) {
    transport other{access};
    other.execute(ping, in(1s), ec);
    there.while_sending = [&] {
        lock.send(take, in(1s), ec);
        EXPECT_FALSE(ec);
    };
    other.ask(ping);
    EXPECT_EQ(lock.receive(in(1s), ec), reply::status("OK"));
}

TEST_F(Borrower, a_command_counts_as_sent_even_if_the_connection_ends_at_once) {
    lock.execute(ping, in(1s), ec);
    there.while_sending = [&] { access->here().common.drop(1); };
    lock.send(take, in(1s), ec);
    EXPECT_FALSE(ec);
    lock.receive(in(1s), ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Borrower, try_receive_reads_what_has_arrived_and_no_more_than_it_needs) {
    ec = errc::protocol;
    EXPECT_FALSE(lock.try_receive(ec));
    EXPECT_FALSE(ec);
    lock.send(ping, in(1s), ec);
    there.is_silent = true;
    EXPECT_FALSE(lock.try_receive(ec));
    there.is_silent = false;
    EXPECT_EQ(lock.try_receive(ec), reply::status("OK"));

    lock.send(ping, in(1s), ec);
    lock.go_on();
    lock.send(ping, in(1s), ec);
    there.receives = 0;
    EXPECT_EQ(lock.try_receive(ec), reply::status("OK"));
    EXPECT_EQ(there.receives, 0);
}

TEST_F(Borrower, only_drops_the_connection_that_has_brought_its_last_reply) {
    lock.execute(ping, in(1s), ec);
    lock.drop();
    EXPECT_FALSE(lock.is_open());
    answer_only_logins();
    lock.execute(ping, in(10ms), ec);
    EXPECT_EQ(lock.last_error(), "no reply in time");
    lock.drop();
    EXPECT_TRUE(lock.is_open());
}

TEST_F(Borrower, asking_only_precedes_the_next_command) {
    lock.ask_before_next();
    lock.execute(ping, in(1s), ec);
    lock.execute(ping, in(1s), ec);
    EXPECT_EQ(there.heard, (std::vector<argv>{{"ASKING"}, {"PING"}, {"PING"}}));
}

TEST_F(Borrower, keeps_four_questions_to_use_them_again) {
    const std::array asked{lock.ask(ping), lock.ask(ping), lock.ask(ping), lock.ask(ping), lock.ask(ping)};
    for (const auto& each : asked) {
        lock.finish(each, in(1s), ec);
    }
    for (const auto& each : asked) {
        EXPECT_EQ(lock.ask(ping) == each, each != asked.back());
    }
}

// ---- replicas

/// The change is answered with 1, and WAIT with 2.
class BorrowerReplicas : public Borrower {
protected:
    BorrowerReplicas() {
        there.answer = [this](const argv& words) { return words[0] == "WAIT" ? counted : changed; };
        lock.execute(ping, in(1s), ec);
    }
    reply confirm(lease_clock::duration time = 1h) {
        constexpr std::array<std::string_view, 3> change{"PEXPIRE", "k", "1000"};
        constexpr std::array<std::string_view, 3> blocking{"WAIT", "1", "300"};
        return lock.execute_and_wait(change, blocking, 300ms, count, in(time), ec);
    }

    std::string changed = ":1\r\n";
    std::string counted = ":2\r\n";
    reply count;
};

TEST_F(BorrowerReplicas, are_asked_over_an_extra_connection_that_is_used_again) {
    for (int i = 0; i < 2; ++i) {
        EXPECT_EQ(confirm(), reply::integer(1));
        EXPECT_FALSE(ec);
        EXPECT_EQ(std::exchange(count, {}), reply::integer(2));
    }
    EXPECT_EQ(there.streams, 2);
    EXPECT_EQ(there.closes, 0);
}

TEST_F(BorrowerReplicas, are_asked_over_the_shared_connection_if_no_other_is_free) {
    const auto taken = access->here().take({}, {});
    EXPECT_EQ(time_taken_by([&] { confirm(); }), 0ms);
    EXPECT_EQ(count, reply::integer(2));
    EXPECT_EQ(there.streams, 1);
}

TEST_F(BorrowerReplicas, are_asked_over_the_shared_connection_if_no_other_opens_in_time) {
    there.connecting = stream::progress::pending;
    EXPECT_EQ(time_taken_by([&] { confirm(100ms); }), 50ms) << "half of the caller's time";
    EXPECT_EQ(count, reply::integer(2));
    lock.waiting().latest_answer = 50ms;
    EXPECT_EQ(time_taken_by([&] { confirm(); }), 700ms) << "a far server gets longer";
    EXPECT_NE(access->here().take({}, {}), nullptr);
}

TEST_F(BorrowerReplicas, a_release_behind_their_wait_is_waited_for_when_the_connection_is_destroyed) {
    counted = "";
    auto only_shared = std::make_shared<server_access<one_thread_clock>>(access->to.with(1));
    {
        transport its{only_shared};
        its.execute_and_wait(ping, std::array<std::string_view, 3>{"WAIT", "1", "300"}, 300ms, count, in(10ms), ec);
        changed = "";
        its.entrust(ping, in(1s), ec);
    }
    EXPECT_EQ(time_taken_by([&] { only_shared.reset(); }), 400ms);
}

// The server runs them one after the other, and releases and renewals behind them all.
TEST_F(BorrowerReplicas, that_are_missing_are_waited_for_by_only_a_few_on_the_shared_connection) {
    changed = counted = "";
    transport its{std::make_shared<server_access<one_thread_clock>>(access->to.with(1))};
    const auto is_sent = [&] {
        there.heard.clear();
        its.execute_and_wait(ping, std::array<std::string_view, 3>{"WAIT", "1", "500"}, 500ms, count, in(10ms), ec);
        return there.has_heard({"WAIT", "1", "500"});
    };
    its.waiting().lacked_replicas = true;
    for (int i = 0; i < 3; ++i) {
        EXPECT_TRUE(is_sent());
    }
    EXPECT_EQ(time_taken_by(is_sent), 5ms) << "half of the caller's time";
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_EQ(its.last_error(), "all connections are waiting for replicas");
    its.waiting().lacked_replicas = false;
    EXPECT_TRUE(is_sent()) << "the server may only be far away";

    its.waiting().lacked_replicas = true;
    its.drop();
    changed = counted = ":0\r\n";
    for (int i = 0; i < 5; ++i) {
        EXPECT_TRUE(is_sent()) << "those that have ended leave room";
    }
}

TEST_F(BorrowerReplicas, are_asked_over_the_shared_connection_in_the_order_of_arrival) {
    transport its{std::make_shared<server_access<one_thread_clock>>(access->to.with(1))};
    const auto ask = [&] {
        its.execute_and_wait(ping, std::array<std::string_view, 3>{"WAIT", "1", "500"}, 500ms, count, in(2s), ec);
    };
    {
        const crowds<one_thread_clock>::place in_front{its.waiting(), {}, in(0s), in(1h)};
        EXPECT_EQ(time_taken_by(ask), 1s) << "half of the caller's time";
    }
    EXPECT_EQ(time_taken_by(ask), 0s);
    EXPECT_FALSE(ec);
}

TEST_F(BorrowerReplicas, are_not_asked_over_the_shared_connection_after_a_stop) {
    std::stop_source stop;
    const auto token = stop.get_token();
    lock.obey(&token);
    there.heard.clear();
    there.connecting = stream::progress::pending;
    there.while_connecting = [&] { stop.request_stop(); };
    confirm();
    lock.obey(nullptr);
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_EQ(there.heard, std::vector<argv>{});
}

TEST_F(BorrowerReplicas, get_their_time_on_top_of_that_for_a_reply) {
    counted = "";
    EXPECT_EQ(time_taken_by([&] { confirm(); }), 700ms);
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(BorrowerReplicas, a_dead_extra_connection_is_soon_given_up_because_the_lock_is_taken_meanwhile) {
    changed = counted = "";
    lock.waiting().latest_answer = 10ms;
    EXPECT_EQ(time_taken_by([&] { confirm(); }), 420ms);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_TRUE(lock.is_open()) << "the shared connection is not to blame";
}

TEST_F(BorrowerReplicas, do_not_leave_a_blocked_connection_to_the_next_caller) {
    counted = "";
    confirm(10ms);
    EXPECT_FALSE(access->here().take({}, {})->is_open());
}

TEST_F(BorrowerReplicas, are_not_asked_again_at_a_server_that_does_not_have_the_lock) {
    changed = ":0\r\n";
    EXPECT_EQ(confirm(), reply::integer(0));
    EXPECT_FALSE(access->here().take({}, {})->is_open());
}

// After a failover the next stream leads to another server, whose replicas know nothing of the change.
TEST_F(BorrowerReplicas, only_count_on_the_stream_of_the_change) {
    confirm();
    there.while_sending = [&] {
        waiting_clock::time += 10ms; // the connection does not look more often whether it is still open
        there.is_closing = true;
        there.while_connecting = [&] { there.is_closing = false; };
    };
    confirm();
    EXPECT_EQ(count, reply::integer(2));
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(lock.last_error(), "the connection broke between the two commands");
}

TEST_F(BorrowerReplicas, begin_few_tls_handshakes_at_a_time_too) {
    const auto source = std::make_shared<fake_source>(there);
    const auto many = std::make_shared<server_access<one_thread_clock>>(session{{}, {.tls = source}, source});
    const int before = there.streams;
    for (int i = 0; i < 30; ++i) {
        transport{many}.execute_and_wait(ping, ping, 50ms, count, in(1s), ec);
        EXPECT_FALSE(ec);
        many->here().close_idle();
    }
    EXPECT_EQ(there.streams - before, 8 + 1) << "the others go over the shared one";
}

TEST_F(BorrowerReplicas, one_dead_extra_connection_condemns_the_idle_ones) {
    const auto many = std::make_shared<server_access<one_thread_clock>>(access->to.with(3));
    std::array extras{many->here().take({}, {}), many->here().take({}, {})};
    for (auto& each : extras) {
        ASSERT_TRUE(each->opens_by(in(1s)));
        many->here().give_back(std::move(each));
    }
    there.is_silent = true;
    transport{many}.execute_and_wait(ping, ping, 300ms, count, in(1h), ec);
    EXPECT_EQ(there.closes, 2);
}

TEST_F(BorrowerReplicas, idle_connections_are_replaced_after_the_shared_one_was) {
    confirm();
    lock.drop();
    lock.execute(ping, in(1s), ec);
    confirm();
    EXPECT_EQ(there.streams, 4);
}

// ---- time limits

TEST_F(Borrower, waits_for_a_reply_for_the_command_timeout) {
    answer_only_logins();
    EXPECT_EQ(time_taken_by([&] { lock.execute(ping, in(1h), ec); }), 1s);
    EXPECT_LE(there.receives, 3) << "without a stop token it does not poll";
}

TEST_F(Borrower, the_command_timeout_also_ends_a_wait_that_can_be_stopped_while_another_thread_reads) {
    std::stop_source stop;
    const auto token = stop.get_token();
    lock.obey(&token);
    transport other{access};
    other.send(ping, in(1s), ec);
    there.while_receiving = [&] { lock.execute(ping, in(1h), ec); };
    EXPECT_EQ(time_taken_by([&] { other.go_on(); }), 1s);
    EXPECT_EQ(ec, errc::unknown_outcome);
    lock.obey(nullptr);
}

// Such a wait goes in steps. A thread that sleeps while another one connects only learns of the failure at the end of a step, as happens here.
TEST_F(Borrower, a_failure_to_connect_also_ends_the_wait_for_a_release_that_can_be_stopped) {
    constexpr std::array<std::string_view, 2> release{"DEL", "k"};
    const std::stop_source stop;
    const auto token = stop.get_token();
    lock.obey(&token);
    there.connecting = stream::progress::pending;
    lock.entrust(release, {}, ec);
    EXPECT_EQ(time_taken_by([&] { lock.receive(in(10s), ec); }), 1s);
    EXPECT_EQ(ec, errc::unknown_outcome);
    lock.obey(nullptr);
}

TEST_F(Borrower, after_a_stop_it_waits_twice_as_long_as_the_latest_answer_took_and_at_least_50_ms) {
    answer_only_logins();
    std::stop_source stop;
    stop.request_stop();
    const auto token = stop.get_token();
    lock.obey(&token);
    for (const auto& [latest, waits] : {std::pair{1ms, 50ms}, {80ms, 160ms}}) {
        lock.waiting().latest_answer = latest;
        EXPECT_EQ(time_taken_by([&] { lock.execute(ping, in(1h), ec); }), waits);
    }
    lock.obey(nullptr);
}

TEST_F(Borrower, a_stop_ends_the_wait_for_a_server_that_takes_no_more_data) {
    lock.execute(ping, in(1s), ec);
    std::stop_source stop;
    const auto token = stop.get_token();
    lock.obey(&token);
    there.send_error = ETIMEDOUT;
    lock.send(ping, in(1h), ec);
    there.send_error = 0;
    EXPECT_EQ(lock.receive(in(1h), ec), reply::status("OK")) << "without a stop the rest is sent";
    there.send_error = ETIMEDOUT;
    stop.request_stop();
    EXPECT_LE(time_taken_by([&] { lock.execute(ping, in(1h), ec); }), 150ms);
    lock.obey(nullptr);
}

// ---- commands that block

TEST_F(Borrower, does_not_block_while_all_connections_are_in_use) {
    auto taken = access->here().take({}, {});
    lock.block(wait_for_call, in(1s), {}, ec);
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_EQ(lock.last_error(), "all 2 connections are in use");
    EXPECT_EQ(time_taken_by([&] { EXPECT_TRUE(lock.await(wait_for_call, in(1s), ec).is_nil()); }), 20ms);
    EXPECT_FALSE(ec);
    access->here().give_back(std::move(taken));
    EXPECT_EQ(lock.await(wait_for_call, in(1s), ec), reply::status("OK"));
    EXPECT_EQ(there.streams, 1);
}

TEST_F(Borrower, keeps_the_connection_of_a_blocking_command_unless_the_reply_is_an_error) {
    lock.await(wait_for_call, in(1s), ec);
    EXPECT_EQ(there.closes, 0);
    there.answer = [](const argv&) { return "-READONLY a replica\r\n"; };
    EXPECT_TRUE(lock.await(wait_for_call, in(1s), ec).is_error());
    EXPECT_EQ(there.closes, 1);
}

TEST_F(Borrower, leaves_the_wrong_server_only_after_the_replies_to_other_threads) {
    there.answer = [&](const argv& words) {
        return there.streams > 1 ? ":1\r\n" : words[0] == "PING" ? "-READONLY a replica\r\n" : "";
    };
    transport other{access};
    lock.send(ping, in(1s), ec);
    other.send(std::array<std::string_view, 2>{"GET", "k"}, in(1s), ec);
    EXPECT_TRUE(lock.receive(in(1s), ec).is_error());
    lock.drop();
    lock.send(ping, in(1s), ec);
    EXPECT_EQ(there.heard.size(), 2U) << "nothing more is sent there";
    there.answers[1] += "-READONLY a replica\r\n";
    EXPECT_TRUE(other.receive(in(1s), ec).is_error());
    EXPECT_FALSE(ec);
    EXPECT_EQ(lock.receive(in(1s), ec), reply::integer(1));
    EXPECT_EQ(there.streams, 2);
}

TEST_F(Borrower, closes_a_connection_that_it_cannot_unblock) {
    const auto stranger = test::resp::encode(reply::string("id=1 addr=elsewhere:1 laddr=b:1"));
    const auto idle = test::resp::encode(reply::string("id=1 addr=a:1 laddr=b:1 flags=N db=0"));
    for (const auto& [command, answer, unblocks, delay] : {
             std::tuple{"LIST", idle.c_str(), 0, 100ms}, // the command may still be on its way
             {"LIST", stranger.c_str(), 0, 0ms},
             {"LIST", "-NOPERM no\r\n", 0, 0ms},
             {"INFO", "-NOPERM no\r\n", 0, 0ms},
             {"UNBLOCK", "-NOPERM no\r\n", 1, 0ms},
             {"UNBLOCK", ":0\r\n", 10, 100ms},
         }) {
        SCOPED_TRACE(std::string{command} + " " + answer);
        answer_only_logins();
        there.client_answers = {{command, answer}};
        there.client_commands.clear();
        there.closes = 0;
        EXPECT_EQ(time_taken_by([&] { lock.await(wait_for_call, in(1s), ec); }), 1s + delay);
        EXPECT_EQ(ec, errc::unknown_outcome);
        EXPECT_EQ(there.client_commands["UNBLOCK"], unblocks);
        EXPECT_EQ(there.closes, 1);
    }
}

TEST_F(Borrower, a_waiter_does_not_wait_long_for_a_connection_and_goes_on_connecting_later) {
    there.connecting = stream::progress::pending;
    EXPECT_EQ(time_taken_by([&] { EXPECT_TRUE(lock.await(wait_for_call, in(1s), ec).is_nil()); }), 20ms);
    EXPECT_FALSE(ec);
    there.connecting = stream::progress::connected;
    EXPECT_EQ(lock.await(wait_for_call, in(1s), ec), reply::status("OK"));
    EXPECT_EQ(there.closes, 0);
}

TEST_F(Borrower, a_waiter_whose_login_is_refused_does_without_and_tries_once_a_second) {
    there.answer = [](const argv&) { return "-WRONGPASS no\r\n"; };
    transport waiter{std::make_shared<server_access<one_thread_clock>>(
        session{{.password = "old"}, {}, std::make_shared<fake_source>(there)})};
    for (int i = 0; i < 15; ++i) {
        EXPECT_TRUE(waiter.await(wait_for_call, in(1s), ec).is_nil());
        EXPECT_FALSE(ec);
        waiting_clock::time += 100ms;
    }
    EXPECT_EQ(there.streams, 2);
}

// After one connection has died silently, the other idle ones may be dead too. So it is better to connect again.
TEST_F(Borrower, takes_the_last_connection_unless_it_has_failed_to_connect) {
    const session to{{}, {}, std::make_shared<fake_source>(there)};
    connections<one_thread_clock> all{to};
    auto good = all.take({}, {});
    auto bad = all.take({}, {});
    while (good->ready(in(1s)) == readiness::later) {
    }
    all.give_back(std::move(good));
    all.give_back(std::move(bad));
    bad = all.take({}, {});
    ASSERT_FALSE(bad->is_open());
    there.connecting = stream::progress::failed;
    bad->ready(in(1s));
    all.give_back(std::move(bad));
    EXPECT_TRUE(all.take({}, {})->is_open());
}

TEST_F(Borrower, says_that_the_login_has_taken_too_long_and_whether_credentials_were_part_of_it) {
    there.connecting = stream::progress::pending;
    lock.execute(ping, in(10ms), ec);
    there.connecting = stream::progress::connected;
    there.is_silent = true;
    lock.execute(ping, in(300ms), ec);
    EXPECT_EQ(lock.last_error(), "logging in took too long");

    const hiredis_options how{.credentials = [] { return credentials{}; }};
    transport other{
        std::make_shared<server_access<one_thread_clock>>(session{{}, how, std::make_shared<fake_source>(there)})};
    other.execute(ping, in(300ms), ec);
    EXPECT_EQ(other.last_error(), "getting the credentials and logging in took too long");
}

TEST_F(Borrower, credentials_may_throw_anything) {
    const hiredis_options how{.credentials = []() -> credentials { throw 42; }};
    transport other{
        std::make_shared<server_access<one_thread_clock>>(session{{}, how, std::make_shared<fake_source>(there)})};
    other.execute(ping, in(1s), ec);
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_TRUE(other.last_error().starts_with("no credentials"));
}

// A stream that has something to read would end each wait at once, and nobody reads it before the login.
TEST_F(Borrower, does_not_watch_a_stream_that_waits_for_credentials) {
    std::atomic_flag may_return;
    const hiredis_options how{.credentials = [&] {
        may_return.wait(false);
        return credentials{};
    }};
    transport other{
        std::make_shared<server_access<one_thread_clock>>(session{{}, how, std::make_shared<fake_source>(there)})};
    keeps_deadlines = true;
    EXPECT_EQ(other.ready({}), readiness::later);
    keeps_deadlines = false;
    EXPECT_EQ(wait_any({&other}), 5ms);
    EXPECT_EQ(there.watched, 0U);
    may_return.test_and_set();
    may_return.notify_all();
}

TEST_F(Borrower, a_blocking_command_spares_a_lost_release_a_tenth_of_its_time_and_50_ms_at_most) {
    constexpr std::array<std::string_view, 2> release{"DEL", "k"};
    const auto taken = access->here().take({}, {}); // so that each call ends at its deadline, with nothing sent
    const auto time_spared = [&](lease_clock::duration time) {
        const auto begun = waiting_clock::now();
        auto spared = lease_clock::duration::zero();
        one_thread_clock::while_sleeping = [&] { spared = waiting_clock::now() - begun; };
        lock.block(wait_for_call, in(time), {}, ec);
        one_thread_clock::while_sleeping = nullptr;
        return spared;
    };
    EXPECT_EQ(time_spared(200ms), 0ms);
    there.connecting = stream::progress::pending;
    lock.entrust(release, {}, ec);
    EXPECT_EQ(time_spared(200ms), 20ms);
    EXPECT_EQ(time_spared(600ms), 50ms);
    there.connecting = stream::progress::connected;
    time_spared(100ms);
    EXPECT_EQ(there.heard, (std::vector<argv>{{"DEL", "k"}}));
}

TEST_F(Borrower, does_not_unblock_while_the_server_pauses_writes) {
    answer_only_logins();
    there.pauses_writes = true;
    lock.await(wait_for_call, in(1s), ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(there.client_commands["UNBLOCK"], 0);
}

// The next wait may come after a restart, when another program has that ID.
TEST_F(Borrower, has_an_abandoned_wait_closed_by_the_server_only_over_tcp) {
    for (const auto& [path, seen_as, kills] : {std::tuple{"", "a:1", 1}, {"redis.sock", "redis.sock:0", 0}}) {
        there = {};
        answer_only_logins();
        there.pauses_writes = true;
        there.client_answers["INFO"] =
            test::resp::encode(reply::string(std::string{"id=1 addr="} + seen_as + " laddr=b:1"));
        transport waiter{std::make_shared<server_access<one_thread_clock>>(
            session{{.path = path}, {.connections = 2}, std::make_shared<fake_source>(there)})};
        for (int i = 0; i < 2; ++i) {
            waiter.await(wait_for_call, in(100ms), ec);
            ASSERT_EQ(ec, errc::unknown_outcome);
        }
        EXPECT_EQ(there.client_commands["KILL"], kills) << seen_as;
    }
}

TEST_F(Borrower, an_attempt_to_unblock_is_not_made_up_for_later) {
    there.answer = [this](const argv&) {
        there.connecting = stream::progress::pending;
        return "";
    };
    lock.await(wait_for_call, in(1s), ec);
    there.connecting = stream::progress::connected;
    EXPECT_TRUE(lock.settle_releases(in(1s)));
    EXPECT_EQ(there.client_commands["LIST"], 0);
}

// ---- several servers

TEST_F(Borrower, says_why_it_is_not_ready) {
    there.is_down = true;
    EXPECT_EQ(lock.ready({}), readiness::no);
    EXPECT_EQ(lock.last_error(), "nobody is there");
}

TEST_F(Borrower, says_why_it_rests_even_if_another_lock_was_refused) {
    there.answer = [](const argv&) { return "-WRONGPASS no\r\n"; };
    const auto server = std::make_shared<server_access<one_thread_clock>>(
        session{{.password = "old"}, {}, std::make_shared<fake_source>(there)});
    transport refused{server};
    transport other{server};
    EXPECT_FALSE(other.rests());
    for (int i = 0; i < 2; ++i) {
        waiting_clock::time += 500ms;
        refused.execute(ping, in(1s), ec);
    }
    EXPECT_TRUE(other.rests());
    EXPECT_EQ(other.last_error(), "WRONGPASS no");
}

TEST_F(Borrower, waits_5_ms_for_any_server_but_1_ms_if_it_can_only_watch_some) {
    transport other{std::make_shared<server_access<one_thread_clock>>(access->to)};
    EXPECT_EQ(wait_any({}), 0ms);
    EXPECT_EQ(wait_any({&lock, &other}), 5ms);
    lock.execute(ping, in(1s), ec);
    EXPECT_EQ(wait_any({&lock, &other}), 1ms);
    EXPECT_EQ(there.watched, 1U);
    other.execute(ping, in(1s), ec);
    EXPECT_EQ(wait_any({&lock, &other}), 5ms);
    EXPECT_EQ(there.watched, 2U);
    EXPECT_EQ(wait_any({&lock, &other}, 2ms), 2ms);
}

TEST_F(Borrower, gives_a_source_no_streams_of_another_kind_to_wait_for) {
    fake_server elsewhere;
    transport other{
        std::make_shared<server_access<one_thread_clock>>(session{{}, {}, std::make_shared<fake_source>(elsewhere)})};
    other.execute(ping, in(1s), ec);
    EXPECT_EQ(wait_any({&lock, &other}), 1ms);
    EXPECT_EQ(elsewhere.watched, 1U);
    EXPECT_EQ(there.watched, 0U);
    lock.execute(ping, in(1s), ec);
    EXPECT_EQ(wait_any({&lock, &other}), 1ms);
    EXPECT_EQ(there.watched, 1U);
}

TEST_F(Borrower, can_be_used_after_the_wait_for_any_server_has_thrown) {
    lock.execute(ping, in(1s), ec);
    there.while_watching = [] { throw std::bad_alloc{}; };
    EXPECT_THROW(wait_any({&lock}), std::bad_alloc);
    lock.execute(ping, in(1s), ec);
    EXPECT_FALSE(ec);
}

TEST_F(Borrower, the_wait_for_any_server_ends_when_another_thread_stops_reading) {
    lock.send(ping, in(1s), ec);
    auto& common = access->here().common;
    ASSERT_NE(common.take_lead(nullptr, nullptr), nullptr);
    one_thread_clock::while_sleeping = [&] { common.give_lead_back(nullptr, true); };
    EXPECT_EQ(wait_any({&lock}), 0ms);
    EXPECT_FALSE(std::exchange(one_thread_clock::while_sleeping, nullptr));
}

TEST_F(Borrower, reports_each_move_of_the_master_once) {
    transport moving{through_sentinels()};
    EXPECT_EQ(moving.address(), "mymaster");
    moving.execute(ping, in(1s), ec);
    EXPECT_EQ(moving.address(), "mymaster at 127.0.0.1:6379");
    master.port = 7000;
    waiting_clock::time += 1s;
    EXPECT_TRUE(moving.has_moved(in(1h)));
    moving.execute(ping, in(1s), ec);
    EXPECT_FALSE(moving.has_moved(in(1h)));
    EXPECT_EQ(moving.address(), "mymaster at 127.0.0.1:7000");
    EXPECT_EQ(moving.failovers(), 1U);
    moving.drop();
    moving.execute(ping, in(1s), ec);
    EXPECT_EQ(moving.failovers(), 1U) << "it is the same master";
}

// The sentinel that names it may be cut off together with it.
TEST_F(Borrower, another_sentinel_is_asked_once_the_master_is_in_doubt) {
    bool asks_another = false;
    auto to = through_sentinels()->to;
    to.find_by(
        [&](bool was_wrong, auto, std::string&, bool&) {
            asks_another = was_wrong;
            return std::optional{master};
        },
        "mymaster");
    transport moving{std::make_shared<server_access<one_thread_clock>>(std::move(to))};
    moving.execute(ping, in(1s), ec);
    for (const bool doubts : {false, true, false}) {
        if (doubts) {
            moving.doubt_master();
        }
        waiting_clock::time += 1s;
        moving.execute(ping, in(1s), ec);
        EXPECT_EQ(asks_another, doubts);
    }
}

TEST_F(Borrower, an_idle_connection_whose_last_reply_is_unread_need_not_connect) {
    lock.execute(ping, in(1s), ec);
    lock.entrust(std::array<std::string_view, 2>{"DEL", "k"}, {}, ec);
    waiting_clock::time += 2s;
    EXPECT_FALSE(lock.is_open());
    EXPECT_FALSE(lock.has_to_connect());

    answer_only_logins();
    lock.entrust(std::array<std::string_view, 2>{"DEL", "k"}, {}, ec);
    waiting_clock::time += 2s;
    EXPECT_TRUE(lock.has_to_connect()) << "this one is silent";
}

TEST_F(Borrower, the_first_master_is_no_failover) {
    master.port = 7000;
    transport moving{through_sentinels()};
    EXPECT_TRUE(moving.has_to_connect());
    moving.execute(ping, in(1s), ec);
    EXPECT_FALSE(moving.has_to_connect());
    EXPECT_EQ(moving.failovers(), 0U);
}

TEST_F(Borrower, the_master_may_have_moved_while_there_was_no_connection) {
    transport moving{through_sentinels()};
    EXPECT_TRUE(moving.has_moved(in(1h)));
    moving.execute(ping, in(1s), ec);
    EXPECT_FALSE(moving.has_moved(in(1h)));
    moving.drop();
    moving.execute(ping, in(1s), ec);
    EXPECT_TRUE(moving.has_moved(in(1h)));
    EXPECT_FALSE(moving.has_moved(in(1h)));
}

// ---- forks

TEST_F(Borrower, a_forked_child_uses_neither_the_replies_nor_the_connection_of_its_parent) {
    lock.send(ping, in(1s), ec);
    const auto child = [&] {
        lock.receive(in(1s), ec);
        if (lock.last_error() != "there is no reply to wait for") {
            return 1;
        }
        lock.send(ping, in(1s), ec);
        return lock.receive(in(1s), ec).is_status("OK") && there.streams == 2 ? 0 : 2;
    };
    EXPECT_EQ(test::in_a_fork(child), 0);
}

TEST_F(Borrower, closes_its_idle_connections_to_make_room_for_a_release) {
    lock.await(wait_for_call, in(1s), ec);
    there.client_answers["INFO"] = "-ERR max number of clients reached\r\n";
    lock.entrust(ping, in(1s), ec);
    waiting_clock::time += 100ms;
    EXPECT_FALSE(lock.settle_releases(in(1s)));
    EXPECT_EQ(there.closes, there.streams);
}

TEST_F(Borrower, closes_its_idle_connections_if_the_shared_one_is_turned_away_without_a_reason) {
    lock.await(wait_for_call, in(1s), ec);
    there.connecting = stream::progress::failed;
    lock.execute(ping, in(1s), ec);
    EXPECT_EQ(there.closes, 2);
}

TEST_F(Borrower, closes_its_idle_connections_if_the_server_has_no_room_for_the_shared_one) {
    std::error_code trouble;
    lock.await(wait_for_call, in(1s), trouble);
    there.client_answers["INFO"] = "-ERR max number of clients reached\r\n";
    EXPECT_TRUE(lock.execute(ping, in(1s), trouble).is_error());
    EXPECT_EQ(there.closes, there.streams);
}

TEST_F(Borrower, logs_in_again_before_it_takes_a_lock_if_the_server_was_busy_but_not_in_a_loop) {
    std::error_code trouble;
    there.client_answers["INFO"] = "-BUSY Redis is busy running a script\r\n";
    EXPECT_FALSE(lock.execute(ping, in(1s), trouble).is_error()) << "SCRIPT KILL has to get through";
    there.client_answers.clear();
    for (const auto& [pause, logins] : {std::pair{500ms, 1}, {1ms, 2}, {1000ms, 2}}) {
        waiting_clock::time += pause;
        lock.execute(take, in(1s), trouble);
        EXPECT_FALSE(trouble);
        EXPECT_EQ(there.client_commands["INFO"], logins);
    }
}

} // namespace
} // namespace distlock::detail
