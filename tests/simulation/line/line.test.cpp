// SPDX-License-Identifier: MIT
//
// The scripts that keep a lock and its line, run by random clients.
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/exclusive.hpp"
#include "distlock/protocol/line_script.hpp"
#include "distlock/protocol/queued.hpp"

#include "simulation/line/random_clients.hpp"
#include "simulation/redis/real_client.hpp"
#include "simulation/redis/server.hpp"
#include "support/redis_server.hpp"
#include "support/rounds.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace distlock::simulation {
namespace {

class Line : public testing::Test {
protected:
    reply run_line(std::string_view op, std::string_view token, std::string_view ms,
                   std::string_view script = protocol::line_script.text) {
        if (op == "release") {
            return simulated_.run(
                {"EVAL", script, "1", "k", op, token, ms, "k:distlock.waiting{k}", "k:distlock.asked{k}"});
        }
        return simulated_.run(
            {"EVAL", script, "3", "k", "k:distlock.waiting{k}", "k:distlock.asked{k}", op, token, ms, "1", "0", "50"});
    }
    /// Returns after how many ms to ask again, or 0 if the lock is granted.
    std::int64_t ask(std::string_view token) { return run_line("ask", token, "60000").elements().at(1).as_integer(); }
    reply release(std::string_view token) {
        const protocol::queued its{"k", {}};
        protocol::command out;
        its.release(out, "k", token);
        out.send_whole_text();
        return simulated_.execute(out.argv());
    }
    /// Returns the script with one text replaced.
    static std::string changed(std::string script, std::string_view text, std::string_view replacement) {
        const auto at = script.find(text);
        EXPECT_NE(at, script.npos) << "the script has no text: " << text;
        return at == script.npos ? script : script.replace(at, text.size(), replacement);
    }

    const std::string me = std::string(32, 'a');
    const std::string other = std::string(32, 'b');
    server redis_;
    session client_{redis_};
    line_server simulated_{[this](auto argv) { return *redis_.execute(client_, argv); },
                           [this](auto us) { redis_.set_clock(us); }, [this] { return redis_.live_keys(); }};
};

TEST_F(Line, keeps_the_order_and_its_keys_whatever_clients_do) {
    for (std::uint64_t seed = 1; seed <= test::rounds(1000U); ++seed) {
        ASSERT_EQ(run_random_clients(seed, simulated_), "");
    }
}

// The simulated server may be wrong about Redis.
TEST_F(Line, does_the_same_on_a_real_server) {
    test::redis_server redis{{.movable_clock = true}};
    real_client client{redis.socket_path()};
    const line_server real{[&](auto argv) { return client.execute(argv); },
                           [&](auto us) { redis.stop_clock(std::chrono::microseconds{us}); },
                           [&] {
                               std::vector<std::string> names;
                               for (const auto& each : client.execute({"KEYS", "*"}).elements()) {
                                   names.emplace_back(each.text());
                               }
                               std::ranges::sort(names);
                               return names;
                           }};
    for (std::uint64_t seed = 1; seed <= test::rounds(30U); ++seed) {
        ASSERT_EQ(run_random_clients(seed, real), "");
    }
}

// As for a user who may not run all commands that the line needs.
TEST_F(Line, leaves_no_key_for_ever_and_no_lock_taken_if_a_command_is_forbidden) {
    for (const auto* const command :
         {"time", "exists", "zadd", "zrange", "zrem", "hget", "hset", "hdel", "pexpire", "pttl", "rpush"}) {
        ASSERT_TRUE(simulated_.run({"SET", "k", me, "PX", "60000"}).is_status("OK"));
        redis_.trouble.denied = {command};
        run_line("ask", other, "60000");
        EXPECT_EQ(release(me), reply::integer(1)) << command;
        redis_.trouble.denied.clear();
        redis_.advance(3'000'000);
        EXPECT_EQ(redis_.live_keys(), std::vector<std::string>{}) << command;
    }
}

TEST_F(Line, a_reader_that_lacks_a_right_does_not_enter) {
    const protocol::queued reader{"k", {}, protocol::queued::readers};
    const auto read = [&](std::string_view token) {
        protocol::command out;
        reader.acquire(out, "k", token, std::chrono::minutes{1});
        out.send_whole_text();
        return reader.acquired(simulated_.execute(out.argv()));
    };
    for (const auto* const needed_for_release : {"pttl", "zrem", "zcard", "zscore", "zremrangebyscore"}) {
        redis_.trouble.denied = {needed_for_release};
        ASSERT_EQ(read(other), protocol::verdict::refused) << needed_for_release;
    }
    redis_.trouble.denied.clear();
    ASSERT_EQ(read(me), protocol::verdict::yes);
    redis_.trouble.denied = {"pexpireat"};
    EXPECT_EQ(read(other), protocol::verdict::refused);
    redis_.trouble.denied.clear();
    EXPECT_EQ(run_line("release", me, "0"), reply::integer(1));
    EXPECT_EQ(redis_.live_keys(), std::vector<std::string>{});
}

// Such clients wake nobody. They hold the lock for 180 ms out of every 200, with a new token each time or always with the same value.
TEST_F(Line, a_waiter_finds_the_short_gaps_between_clients_that_only_use_set_nx) {
    using values = std::pair<std::string, std::string>;
    const std::string hex(32, 'c');
    for (const auto& [first, later] :
         {values{hex, other}, {"1", "1"}, {hex + hex, hex + hex}, {"web-1:" + hex, "web-1:" + hex}}) {
        simulated_.run({"FLUSHALL"});
        for (std::int64_t ms = 0, asks_at = 10; asks_at > 0; ++ms, redis_.advance(1000)) {
            ASSERT_LT(ms, 400) << first;
            if (ms % 200 == 0) {
                simulated_.run({"SET", "k", ms == 0 ? first : later, "NX", "PX", "60000"});
            } else if (ms % 200 == 180) {
                simulated_.run({"DEL", "k"});
            }
            if (ms == asks_at) {
                const auto pause = ask(me);
                asks_at = pause > 0 ? ms + pause : 0;
            }
        }
    }
}

TEST_F(Line, an_overtaken_waiter_slows_down_while_one_owner_keeps_the_lock_and_leaves_nothing_behind) {
    simulated_.run({"SET", "k", "the owner before", "PX", "60000"});
    EXPECT_EQ(ask(me), 200);
    std::vector<std::int64_t> pauses;
    for (int second = 0; second < 800; ++second) {
        simulated_.run({"SET", "k", other, "PX", "60000"}); // renewed
        pauses.push_back(ask(me));
        ask("impatient");
        second % 2 == 0 ? release("impatient") : run_line("release", "impatient", "0");
        redis_.advance(1'000'000);
    }
    EXPECT_LE(pauses[20], 25);
    EXPECT_EQ(pauses.back(), 200);
    release(me);
    EXPECT_EQ(redis_.live_keys(), std::vector<std::string>{"k"});
}

/// `me` was called, and has just left the lock free for clients that poll.
class LineInAGap : public Line {
protected:
    void SetUp() override {
        ask(me);
        ask(other);
        release(me);
        ASSERT_EQ(ask(other), 0);
        redis_.advance(1'100'000);
        ASSERT_FALSE(protocol::queued::gives_way(run_line("ask", me, "60000")));
        release(other);
        const auto answer = run_line("ask", me, "60000");
        ASSERT_TRUE(protocol::queued::gives_way(answer));
        ASSERT_EQ(protocol::queued::ask_again_in(answer).count(), 25);
    }
    bool polls() { return simulated_.run({"SET", "k", "poller", "NX", "PX", "60000"}).is_status("OK"); }
};

TEST_F(LineInAGap, a_new_waiter_does_not_close_it) {
    redis_.advance(3'000);
    EXPECT_GT(ask(other), 0);
    EXPECT_TRUE(polls());
}

TEST_F(LineInAGap, nor_does_a_last_attempt) {
    simulated_.run({"EVAL", protocol::line_script.text, "3", "k", "k:distlock.waiting{k}", "k:distlock.asked{k}", "ask",
                    other, "60000", "1", "-1", "50"});
    EXPECT_TRUE(polls());
}

TEST_F(LineInAGap, the_first_in_line_gives_way_only_once) {
    ASSERT_TRUE(polls());
    redis_.advance(1'500'000);
    ASSERT_GT(ask(me), 0);
    release("poller");
    EXPECT_EQ(ask(me), 0);
}

TEST_F(Line, leaves_a_gap_once_a_second_if_each_turn_ends_with_a_min_hold) {
    ask(me);
    int gaps = 0;
    for (int turn = 0; turn < 9; ++turn) {
        const auto& next = turn % 2 == 0 ? other : me;
        run_line("release", turn % 2 == 0 ? me : other, "400");
        ASSERT_GT(ask(next), 0);
        redis_.advance(401'000);
        if (ask(next) == 25) {
            ++gaps;
            EXPECT_TRUE(simulated_.run({"GET", "k"}).is_nil());
            redis_.advance(25'000);
            ASSERT_EQ(ask(next), 0);
        }
    }
    EXPECT_EQ(gaps, 2);
}

TEST_F(Line, a_writer_does_not_ask_at_the_end_of_each_readers_lease) {
    const auto read_for = [&](char name, std::string_view ms) {
        simulated_.run({"EVAL", protocol::line_script.text, "3", "k", "k:distlock.waiting{k}", "k:distlock.asked{k}",
                        "ask", std::string(32, name), ms, "1000000000", "-1", "0"});
    };
    read_for('c', "2");
    read_for('d', "30");
    EXPECT_EQ(ask(me), 25);
    redis_.advance(25'000);
    EXPECT_EQ(ask(me), 6);
}

// Its wait may end 100 ms late, and each of three packets may be 200 ms late.
TEST_F(Line, a_waiter_whose_question_is_late_is_not_passed_by_readers_and_keeps_the_locks_that_it_has) {
    const auto pause_of = [&](char name, std::string_view limit, const std::vector<std::string>& keys) {
        std::vector<std::string> words{"EVAL", std::string{protocol::line_script.text},
                                       std::to_string(3 * keys.size())};
        for (const auto& key : keys) {
            words.insert(words.end(), {key, key + ":distlock.waiting", key + ":distlock.asked"});
        }
        words.insert(words.end(), {"ask", std::string(32, name), "60000", std::string{limit}, "0", "50"});
        const std::vector<std::string_view> argv{words.begin(), words.end()};
        return simulated_.execute(argv).elements().at(1).as_integer();
    };
    constexpr auto readers = "1000000000";
    ASSERT_EQ(pause_of('a', readers, {"k"}), 0);
    redis_.advance(1000 * (pause_of('b', "1", {"k"}) + 699)); // as the last in line
    EXPECT_GT(pause_of('c', readers, {"k"}), 0);
    redis_.advance(1000 * (pause_of('b', "1", {"k"}) + 699));
    EXPECT_GT(pause_of('c', readers, {"k"}), 0);

    ASSERT_EQ(pause_of('a', "1", {"y"}), 0);
    pause_of('b', "1", {"x", "y"});
    pause_of('c', "1", {"y"});
    redis_.advance(1000 * (pause_of('b', "1", {"x", "y"}) + 699));
    EXPECT_GT(pause_of('d', "1", {"x"}), 0);
}

TEST_F(Line, an_owner_does_not_give_way_if_its_question_arrives_again) {
    for (int i = 0; i < 4; ++i) {
        EXPECT_EQ(ask(me), 0);
        redis_.advance(1'200'000);
    }
}

TEST_F(Line, the_first_waiter_keeps_listening_while_min_hold_keeps_one_of_several_permits) {
    const auto ask_for_permit = [&](std::string_view token) {
        return simulated_
            .run({"EVAL", protocol::line_script.text, "3", "k", "k:distlock.waiting{k}", "k:distlock.asked{k}", "ask",
                  token, "60000", "2", "0", "50"})
            .elements()
            .at(1)
            .as_integer();
    };
    ask_for_permit(other);
    ask_for_permit(std::string(32, 'c'));
    ask_for_permit(me);
    run_line("release", other, "150");
    EXPECT_EQ(simulated_.run({"BLPOP", "k:distlock.waiting{k}." + me, "1"}).elements().at(1).text(), "1");
    // An idle server would end a longer wait up to 100 ms late, so the waiter sleeps the last part itself, in steps.
    EXPECT_EQ(ask_for_permit(me), 50);
    EXPECT_EQ(ask_for_permit(std::string(32, 'd')), 151) << "it is not the first";
    run_line("release", std::string(32, 'c'), "90");
    EXPECT_EQ(ask_for_permit(me), 25);
}

TEST_F(Line, the_next_waiter_hears_the_same_number_only_while_a_lease_goes_on) {
    const auto number = [&] {
        redis_.advance(1'000);
        return protocol::queued::holders_ahead(run_line("ask", me, "60000"));
    };
    simulated_.run({"SET", "k", other, "PX", "60000"});
    const auto first = number();
    EXPECT_NE(first, 0);
    EXPECT_EQ(number(), first);
    EXPECT_EQ(protocol::queued::holders_ahead(run_line("ask", std::string(32, 'c'), "60000")), 0) << "it is not next";
    simulated_.run({"SET", "k", "another", "PX", "60000"});
    EXPECT_NE(number(), first);

    simulated_.run({"SET", "k", other, "PX", "1000"});
    EXPECT_NE(number(), number()) << "a waiter that gives way is called again under the same token";
}

// They may all leave between two of its questions.
TEST_F(Line, the_first_waiter_hears_a_number_behind_several_holders_too) {
    const auto ask_as_reader = [&](const std::string& token) {
        simulated_.run({"EVAL", protocol::line_script.text, "3", "k", "k:distlock.waiting{k}", "k:distlock.asked{k}",
                        "ask", token, "60000", "1000000000", "0", "50"});
    };
    const auto number = [&] { return protocol::queued::holders_ahead(run_line("ask", me, "60000")); };
    for (const int readers : {2, 100, 101, 150}) {
        SCOPED_TRACE(readers);
        simulated_.run({"DEL", "k", "k:distlock.waiting{k}", "k:distlock.asked{k}"});
        ask_as_reader(other);
        for (int i = 1; i < readers; ++i) {
            ask_as_reader(std::string(29, 'c') + std::to_string(100 + i));
        }
        const auto first = number();
        EXPECT_NE(first, 0);
        redis_.advance(1'000);
        simulated_.run({"EVAL", protocol::line_script.text, "1", "k", "extend", other, "60000"});
        EXPECT_EQ(number(), first) << "a renewal changes nothing";
        run_line("release", other, "0");
        EXPECT_NE(number(), first);
    }
}

// Some hosted servers do. (The simulated one does not, so the refusals are written into the script.)
TEST_F(Line, clients_ask_often_if_the_server_refuses_undeclared_keys) {
    auto script = changed(std::string{protocol::line_script.text}, "pcall_('rpush', bell, pause)", "");
    script = changed(script, "pcall_('pexpire', bell, pause + 1000)", "{}");
    script = changed(script, "pcall_('del', waiting .. '.' .. token)", "{}");
    const auto granted = reply::array({reply::integer(1), reply::integer(0)});
    EXPECT_EQ(run_line("ask", me, "60000", script), granted);
    const auto busy = run_line("ask", other, "60000", script);
    const auto hash = reply::integer(protocol::queued::holders_ahead(busy));
    EXPECT_EQ(busy, reply::array({reply::integer(0), reply::integer(100), reply::integer(1), hash}));
    EXPECT_EQ(run_line("release", me, "0", script), reply::integer(1));
    EXPECT_EQ(redis_.peek("k"), nullptr) << "nobody could be called";
    EXPECT_EQ(run_line("ask", other, "60000", script), granted);
}

/// A text in the script, and the mistake that replaces it.
struct mistake {
    const char* name;
    std::string_view text;
    std::string_view replacement;
};

// A test that cannot fail proves nothing.
TEST_F(Line, notices_planted_mistakes) {
    for (const auto& [name, text, replacement] : {
             mistake{"one too many may enter", "holders >= together", "holders > together"},
             mistake{"a newcomer does not look at the line", "(holders >= limit or is_ahead(waiter(0)))",
                     "holders >= limit"},
             mistake{"a reader without a place goes before an older waiter", "<= us + waited", "<= 0"},
             mistake{"a reader without a place waits for a newer one", "waited >= -1 or", "true or"},
             mistake{"the dead keep their place", "tonumber(alive) > now", "true"},
             mistake{"asking again costs the place", "us - waited", "us"},
             mistake{"a waiting client gets no place", "call('zadd', waiting, 'NX', us - waited, token)", ""},
             mistake{"a client is called and not woken", "pcall_('rpush', bell, pause)", ""},
             mistake{"a call does not keep the lock", "hold(who, together, responds)", ""},
             mistake{"a call lasts for ever", "hold(who, together, responds)", "hold(who, together, 60000)"},
             mistake{"nobody hears the call", "if who == token or ring(who, 0) then", "if true then"},
             mistake{"only one reader is called", "holders = together == 1 and alone or holders + 1",
                     "holders = alone"},
             mistake{"readers behind a writer are called", "if not who or holders >= together then return end",
                     "if not who then return end"},
             mistake{"a release deletes what is another's", "if not ours then\nif type(held)",
                     "if holders == 0 then\nif type(held)"},
             mistake{"clients that poll never get the lock", "now - last > 1000", "false"},
             mistake{"a reader takes the lock for itself", "holders = 1\nend\nadmit()", "end"},
             mistake{"who gives up stays in the line", "if not was_ours then leave(token) end", ""},
             mistake{"a zset outlives its leases", "call('pexpireat', lock, last)", "call('pexpire', lock, 60000)"},
             mistake{"a reader whose lease is over stays", "call('zremrangebyscore', lock, '-inf', '(' .. now)", ""},
             mistake{"a side key stays for ever", "if is_new then call('pexpire', asked, 2500) end", ""},
             mistake{"a bell stays for ever", "pcall_('pexpire', bell, pause + 1000) == 1", "true"},
             mistake{"the last in the line does not look", "stay(200)", "stay(1000)"},
             mistake{"waiters poll although nobody has overtaken them", "leave(who, true)", "leave(who)"},
             mistake{"one of several locks is extended", "if not ours then return type", "if false then return type"},
             mistake{"locks are not kept while waiting for others", "if #KEYS > step and waited >= 0 then",
                     "if false then"},
             mistake{"the fencing number is the mere time", "math.max(us, fence + 1)", "us"},
             mistake{"only the last lock's fencing counter is heeded", "fence = math.max(fence, last)", "fence = last"},
             mistake{"who adopts a lease makes it shorter", "ms = math.max(ms, holders", "ms = math.min(ms, holders"},
             mistake{"an exclusive release deletes what is another's", "if held == me then",
                     "if held and not shared then"},
             mistake{"a short one as well", "held == ARGV[1] and", "held and"},
             mistake{"a short one leaves the others waiting", "redis.pcall('exists', ARGV[2]) == 0", "true"},
             mistake{"who gives up stays in an exclusive line",
                     "try('zrem', line, me)\ntry('hdel', asked, me, try('exists', line) ~= 1 and 'seen' or me)", ""},
             mistake{"the lock is handed to the dead", "alive and tonumber(alive) >", "0 <"},
             mistake{"who gives up beside readers calls nobody", "if answer == -1 then", "if held then"},
             mistake{"the next client is not woken", "call('rpush', line .. '.' .. who, shared and 1 or 0)", ""},
             mistake{"its bell stays for ever", "call('pexpire', line .. '.' .. who, 1000)", ""},
             mistake{"the next client is woken, and the lock free", "return call('set', lock, who, 'PX', responds)",
                     "return"},
         }) {
        std::string line{protocol::line_script.text};
        std::string hand_over{protocol::hand_over_script.text};
        auto& script = line.find(text) != line.npos ? line : hand_over;
        script = changed(script, text, replacement);
        std::uint64_t seed = 1;
        while (seed <= 500 && run_random_clients(seed, simulated_, line, hand_over).empty()) {
            ++seed;
        }
        EXPECT_LE(seed, 500U) << "not noticed: " << name;
    }
}

} // namespace
} // namespace distlock::simulation
