// SPDX-License-Identifier: MIT
#include "distlock/engine/exchange.hpp"

#include "engine/vocabulary.hpp"

#include "distlock/detail/crowds.hpp"

#include <cstdint>
#include <deque>
#include <functional>
#include <initializer_list>
#include <map>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock::test {
namespace {

constexpr protocol::script sample{"return 1", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"};

/// The smallest possible transport: execute() alone.
struct silent {
    reply execute(std::span<const std::string_view>, lease_clock::time_point, std::error_code& ec) {
        ec.clear();
        return reply::status("OK");
    }
};

/// A pipelined transport without the optional counters sent() and received().
struct uncounted : silent {
    void send(std::span<const std::string_view>, lease_clock::time_point, std::error_code& ec) { ec.clear(); }
    reply receive(lease_clock::time_point, std::error_code& ec) {
        ec.clear();
        auto first = std::move(replies.front());
        replies.pop_front();
        return first;
    }
    std::deque<reply> replies;
};

/// These members have the names of optional ones but other types, so they must not be used.
struct misnamed : silent {
    int address() const { return 1; }
    void last_error(int) const {}
};

class Exchange : public lock_test {
protected:
    static constexpr lease_clock::time_point deadline = manual_clock::start() + 1s;

    scripted_pipeline redis;
    detail::exchange<scripted_pipeline> way{redis};
};

TEST_F(Exchange, a_command_is_one_exchange_with_the_callers_deadline) {
    redis.expect({"PTTL", "k"}).answers(reply::integer(5));
    protocol::command command;
    command.add("PTTL").add("k");
    ec = errc::refused;
    EXPECT_EQ(way.call(command, deadline, ec), reply::integer(5));
    EXPECT_FALSE(ec) << "cleared";
    EXPECT_EQ(redis.calls()[0].deadline, deadline);
}

/// A connection that other locks use too. Runs `meanwhile` while the next EVAL is on its way.
struct shared_connection : scripted_connection {
    reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        auto answer = scripted_connection::execute(argv, deadline, ec);
        if (argv[0] == "EVAL" && meanwhile) {
            std::exchange(meanwhile, nullptr)();
        }
        return answer;
    }
    detail::crowds<lease_clock>& waiting() { return shared; }

    detail::crowds<lease_clock> shared;
    std::function<void()> meanwhile;
};

TEST_F(Exchange, does_not_send_a_text_that_is_on_its_way_for_another_lock) {
    shared_connection common;
    const auto run = [&](std::string_view who) {
        protocol::command command;
        command.call(sample, {"k"}).add(who);
        EXPECT_EQ(detail::exchange{common}.call(command, deadline, ec), reply::integer(1)) << who;
    };
    const auto expect_text_after = [&](std::initializer_list<reply> refusals, const char* who) {
        for (const auto& each : refusals) {
            common.expect(by_sha1(sample, who)).answers(each);
        }
        common.expect(by_text(sample, who)).answers(reply::integer(1));
    };
    expect_text_after({no_script()}, "first");
    common.expect(by_sha1(sample, "follows")).answers(no_script());
    common.expect(by_sha1(sample, "follows")).answers(reply::integer(1));
    expect_text_after({no_script(), no_script()}, "overtakes");
    expect_text_after({reply::error("ERR unknown command 'EVALSHA'")}, "has no hashes");
    expect_text_after({no_script()}, "later");
    common.meanwhile = [&] {
        run("follows");
        run("overtakes");
        run("has no hashes");
    };
    run("first");
    run("later");
}

TEST_F(Exchange, a_script_that_is_not_known_is_sent_once_by_its_text) {
    redis.expect(by_sha1(sample, "t")).answers(no_script());
    redis.expect(by_text(sample, "t")).answers(no_script());
    protocol::command command;
    command.call(sample, {"k"}).add("t");
    EXPECT_EQ(way.call(command, deadline, ec), no_script());
    EXPECT_EQ(redis.calls()[1].deadline, deadline);
}

TEST_F(Exchange, a_plain_command_has_no_text_to_send) {
    redis.expect({"GET", "k"}).answers(no_script());
    protocol::command command;
    command.add("GET").add("k");
    EXPECT_EQ(way.call(command, deadline, ec), no_script());
}

TEST_F(Exchange, trouble_is_passed_on_and_a_script_not_repeated) {
    redis.expect(by_sha1(sample, "t")).fails(errc::unknown_outcome);
    protocol::command command;
    command.call(sample, {"k"}).add("t");
    way.call(command, deadline, ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Exchange, collects_each_reply_by_its_ticket) {
    protocol::command first, second;
    first.add("A");
    second.add("B");
    redis.expect({"A"}).answers(reply::integer(1));
    redis.expect({"B"}).answers(reply::integer(2));
    const auto a = way.post(first, deadline, ec);
    const auto b = way.post(second, deadline, ec);
    EXPECT_EQ(way.collect(a, deadline, ec), reply::integer(1));
    EXPECT_EQ(way.collect(b, deadline, ec), reply::integer(2));
    EXPECT_FALSE(ec);
}

TEST_F(Exchange, reads_past_others_replies_which_are_lost_then) {
    protocol::command first, second;
    first.add("A");
    second.add("B");
    redis.expect({"A"}).answers(reply::integer(1));
    redis.expect({"B"}).answers(reply::integer(2));
    const auto a = way.post(first, deadline, ec);
    const auto b = way.post(second, deadline, ec);
    EXPECT_EQ(way.collect(b, deadline, ec), reply::integer(2));
    EXPECT_FALSE(ec);
    way.collect(a, deadline, ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Exchange, a_reply_is_lost_with_its_stream) {
    protocol::command first, second;
    first.add("A");
    second.add("B");
    redis.expect({"A"});
    const auto a = way.post(first, deadline, ec);
    way.drop();
    redis.expect({"B"}).answers(reply::integer(2));
    const auto b = way.post(second, deadline, ec);
    way.collect(a, deadline, ec);
    EXPECT_EQ(ec, errc::unknown_outcome) << "and never the reply to another command";
    EXPECT_EQ(way.collect(b, deadline, ec), reply::integer(2));
    EXPECT_FALSE(ec);
}

TEST_F(Exchange, an_uncounted_transports_replies_come_in_order) {
    uncounted conn;
    detail::exchange<uncounted> plain{conn};
    conn.replies = {reply::integer(1), reply::integer(2)};
    protocol::command command;
    command.add("A");
    const auto a = plain.post(command, deadline, ec);
    const auto b = plain.post(command, deadline, ec);
    EXPECT_EQ(plain.collect(a, deadline, ec), reply::integer(1));
    EXPECT_EQ(plain.collect(b, deadline, ec), reply::integer(2));
}

TEST_F(Exchange, optional_members_are_optional) {
    silent conn;
    detail::exchange<silent> plain{conn};
    EXPECT_EQ(plain.address(), "");
    EXPECT_EQ(plain.last_error(), "");
    plain.drop();

    misnamed stranger;
    detail::exchange<misnamed> still_plain{stranger};
    EXPECT_EQ(still_plain.address(), "");
    EXPECT_EQ(still_plain.last_error(), "");
}

TEST_F(Exchange, a_plain_transport_never_moves_and_has_no_releases_to_settle) {
    EXPECT_FALSE(way.may_move());
    EXPECT_FALSE(way.has_moved({}));
    EXPECT_TRUE(way.settle_releases(deadline));
}

/// A quorum that records which of its members are called.
struct recording_quorum : silent {
    static constexpr bool can_overlap = true;
    reply ask(protocol::command&, lease_clock::time_point, std::error_code&) {
        steps += "ask";
        return no_script();
    }
    bool left_parts() const { return false; }
    void begin(protocol::command&, lease_clock::time_point) { steps += " begin"; }
    void wait() { steps += " wait"; }

    std::string steps;
};

TEST_F(Exchange, a_quorum_gets_each_step_once_because_it_repeats_scripts_itself) {
    recording_quorum conn;
    detail::exchange<recording_quorum> several{conn};
    protocol::command command;
    command.call(sample, {"k"});
    EXPECT_EQ(several.call(command, deadline, ec), no_script());
    EXPECT_FALSE(ec);
    several.begin(command, deadline);
    several.wait();
    EXPECT_EQ(conn.steps, "ask begin wait");
}

/// Gives the same reply to everything, even together with an error. It never clears an error code, nor counts a reply.
struct careless_transport {
    using argv = std::span<const std::string_view>;
    using time_point = lease_clock::time_point;

    reply receive(time_point, std::error_code& ec) {
        ++calls;
        ec = error ? error : ec;
        return answer;
    }
    reply execute(argv, time_point until, std::error_code& ec) { return receive(until, ec); }
    reply await(argv, time_point until, const std::stop_token&, std::error_code& ec) { return receive(until, ec); }
    void send(argv, time_point, std::error_code&) {}
    void entrust(argv, time_point, std::error_code&) {}
    std::uint64_t sent() const { return 1; }
    std::uint64_t received() const { return 0; }
    void drop() { ++drops; }
    void obey(const std::stop_token* which) { stop = which; }

    reply answer;
    std::error_code error;
    int calls = 0;
    int drops = 0;
    const std::stop_token* stop = nullptr;
};

class CarelessExchange : public lock_test {
protected:
    CarelessExchange() { command.call(sample, {"k"}); }

    careless_transport conn;
    detail::exchange<careless_transport> way{conn};
    protocol::command command;
    const std::map<std::string, std::function<void()>> reads{{"call", [this] { way.call(command, {}, ec); }},
                                                             {"await", [this] { way.await(command, {}, {}, ec); }},
                                                             {"collect", [this] { way.collect(command, 1, {}, ec); }}};
};

TEST_F(CarelessExchange, an_earlier_error_is_cleared_even_if_the_transport_does_not_clear_it) {
    auto all = reads;
    all["post"] = [this] { way.post(command, {}, ec); };
    all["entrust"] = [this] { way.entrust(command, {}, ec); };
    for (const auto& [name, operation] : all) {
        ec = errc::refused;
        operation();
        EXPECT_FALSE(ec) << name;
    }
}

TEST_F(CarelessExchange, waits_with_the_await_of_a_transport_that_takes_no_stop_token) {
    struct deaf_transport : careless_transport {
        static reply await(argv, time_point, std::error_code&) { return reply::string("awaited"); }
    } deaf;
    EXPECT_EQ(detail::exchange<deaf_transport>{deaf}.await(command, {}, {}, ec), reply::string("awaited"));
}

TEST_F(CarelessExchange, a_demoted_master_is_left_however_its_error_is_read) {
    for (const auto& [name, operation] : reads) {
        conn = {};
        conn.answer = reply::string("READONLY is just a value here");
        operation();
        EXPECT_EQ(conn.drops, 0) << name;
        conn.answer = reply::error("READONLY You can't write");
        operation();
        EXPECT_EQ(conn.drops, 1) << name;
    }
}

TEST_F(CarelessExchange, what_a_failed_exchange_returns_is_ignored) {
    conn.error = errc::unknown_outcome;
    for (const auto& answer : {no_script(), reply::error("READONLY You can't write")}) {
        conn.answer = answer;
        way.call(command, {}, ec);
    }
    EXPECT_EQ(conn.calls, 2);
    EXPECT_EQ(conn.drops, 0);
}

TEST_F(CarelessExchange, reading_past_other_replies_ends_when_it_makes_no_progress) {
    way.collect(3, {}, ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(conn.calls, 1);
}

TEST_F(CarelessExchange, the_transport_has_the_stop_token_only_while_it_is_stoppable) {
    const std::stop_token stop;
    {
        const decltype(way)::stoppable for_now{way, stop};
        EXPECT_EQ(conn.stop, &stop);
    }
    EXPECT_EQ(conn.stop, nullptr);
}

TEST_F(Exchange, without_counters_the_reply_to_another_locks_release_is_no_grant) {
    struct in_order : uncounted {
        reply execute(std::span<const std::string_view>, lease_clock::time_point, std::error_code&) {
            replies.clear();
            return next;
        }
        reply next = reply::integer(7);
    } conn;
    plain_lock<in_order> a{conn, "a", {.fenced = true}};
    a.lock();
    a.unlock();
    conn.next = reply::nil();
    conn.replies = {yes(), yes(), reply::nil()};
    EXPECT_FALSE(a.try_lock());
}

TEST_F(Exchange, a_transport_may_return_its_texts_as_strings) {
    struct wordy {
        static reply execute(std::span<const std::string_view>, lease_clock::time_point, std::error_code& ec) {
            ec = errc::unreachable;
            return {};
        }
        static std::string address() { return "a server with a long name"; }
        static std::string last_error() { return "a reason that is long too"; }
    } conn;
    plain_lock<wordy> lock{conn, "k"};
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_TRUE(lock.last_error().ends_with(" at a server with a long name: a reason that is long too"));
}

TEST_F(Exchange, does_not_use_entrust_without_send_and_receive) {
    struct partial : silent {
        static void entrust(std::span<const std::string_view>, lease_clock::time_point, std::error_code&) {
            ADD_FAILURE();
        }
    } conn;
    EXPECT_TRUE((plain_lock<partial>{conn, "k"}.try_lock()));
}

TEST_F(Exchange, replies_do_not_pile_up_in_a_wrapper_whose_execute_leaves_them) {
    struct wrapper : silent {
        void send(std::span<const std::string_view>, lease_clock::time_point, std::error_code&) { ++commands; }
        reply receive(lease_clock::time_point, std::error_code&) {
            ++replies;
            return yes();
        }
        std::uint64_t sent() const { return commands; }
        std::uint64_t received() const { return replies; }
        std::uint64_t commands = 0;
        std::uint64_t replies = 0;
    } conn;
    for (int i = 0; i < 3000; ++i) {
        plain_lock<wrapper>{conn, "k"}.lock();
    }
    EXPECT_LT(conn.sent() - conn.received(), 1100U);

    plain_lock<wrapper> recent{conn, "k"};
    recent.lock();
    recent.unlock();
    plain_lock<wrapper>{conn, "k"}.lock();
    EXPECT_EQ(recent.last_release(), release_outcome::released);
}

TEST_F(Exchange, without_counters_the_reply_to_a_release_does_not_use_up_the_time_of_the_next_attempt) {
    uncounted_pipeline far;
    plain_lock<uncounted_pipeline> lock{far, "k", {.ttl = 10s}};
    far.expect(set(any())).after(150ms);
    far.expect_any("EVAL").answers(yes()).after(150ms);
    far.expect(set(any())).after(160ms);
    far.expect_any("EVAL").answers(yes());
    lock.lock();
    lock.unlock();
    EXPECT_TRUE(lock.try_lock_for(10ms, ec));
    EXPECT_EQ(far.calls().back().deadline - far.calls().back().at, 300ms);
}

TEST_F(Exchange, an_attempt_behind_a_release_gets_another_round_trip_for_an_unknown_script) {
    scripted_pipeline far;
    plain_lock<scripted_pipeline> lock{far, "k", {.ttl = 10s, .fenced = true}};
    far.expect_any("EVALSHA").answers(reply::integer(7)).after(150ms);
    far.expect_any("EVAL").answers(yes());
    far.expect_any("EVALSHA").answers(reply::error("NOSCRIPT no such script")).after(160ms);
    far.expect_any("EVAL").answers(reply::integer(8));
    far.expect_any("EVAL").answers(yes());
    lock.lock();
    lock.unlock();
    const auto begun = manual_clock::now();
    EXPECT_TRUE(lock.try_lock_for(10ms, ec));
    EXPECT_EQ(far.calls().back().deadline - begun, 450ms);
}

TEST_F(Exchange, an_attempt_behind_a_release_reports_a_refused_login_as_a_refusal) {
    struct shut_out : scripted_pipeline {
        static std::string_view last_error() { return "WRONGPASS invalid password"; }
    } conn;
    plain_lock<shut_out> lock{conn, "k", {.ttl = 10s}};
    conn.expect(set(any()));
    conn.expect_any("EVAL").answers(yes());
    conn.expect(set(any())).fails(errc::unreachable);
    conn.expect_any("EVAL").answers(yes());
    lock.lock();
    lock.unlock();
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::refused);
}

TEST_F(Exchange, without_counters_a_destructor_keeps_some_time_to_repeat_a_release_that_got_no_reply) {
    uncounted_pipeline dead;
    dead.expect(set(any()));
    dead.expect_any("EVAL").after(1s).fails(errc::unknown_outcome);
    dead.expect_any("EVAL").answers(yes());
    plain_lock<uncounted_pipeline>{dead, "k", {.ttl = 10s}}.lock();
    EXPECT_EQ(dead.calls().back().deadline, manual_clock::start() + 1100ms);
}

TEST_F(Exchange, a_lock_learns_the_distance_over_any_transport_and_undoes_an_attempt_in_one_round_trip) {
    scripted_connection far;
    blocking_lock lock{far, "k", {.ttl = 10s}};
    far.expect(set(any())).answers(reply::nil()).after(150ms);
    far.expect(ask()).answers(held_for(60'000));
    EXPECT_FALSE(lock.try_lock());
    far.expect(set(capture(token))).after(20ms).fails(errc::unknown_outcome).meanwhile([&] {
        EXPECT_EQ(lock.unanswered_since(), manual_clock::start() + 300ms) << "no answer is due before";
    });
    far.expect(by_text(protocol::exclusive::release_script, same_as(token))).answers(yes());
    EXPECT_FALSE(lock.try_lock_for(10ms, ec));
    EXPECT_EQ(far.calls().back().deadline, manual_clock::now() + 300ms);
}

TEST_F(Exchange, a_transport_may_use_the_name_waiting_for_something_else) {
    struct counting : scripted_connection {
        static int waiting() { return 7; }
    } own;
    detail::exchange<counting> over{own};
    over.others().note_answer(5ms);
    EXPECT_EQ(over.others().latest_answer(), 5ms);
}

TEST_F(Exchange, a_destructor_gives_its_release_a_second_if_the_transport_has_to_wait_for_the_reply) {
    scripted_connection plain;
    plain.expect(set(capture(token)));
    plain.expect(del(same_as(token))).answers(yes());
    blocking_lock{plain, "k", {.ttl = 10s}}.lock();
    EXPECT_EQ(plain.calls().back().deadline, manual_clock::now() + 1s);
}

} // namespace
} // namespace distlock::test
