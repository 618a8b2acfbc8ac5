// SPDX-License-Identifier: MIT
//
// Fencing numbers, and scripts that run only while the lock is held, on real servers: what the numbers have to survive,
// and what they cost.
#include <distlock/hiredis.hpp>
#include <distlock/protocol/side_key.hpp>
#include <distlock/redis_lock.hpp>

#include "support/fault_proxy.hpp"
#include "support/net.hpp"
#include "support/redis_server.hpp"
#include "support/server_test.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <vector>

namespace distlock {
namespace {

using namespace std::chrono_literals;
using test::eventually;
using test::fault_proxy;
using test::redis_server;

constexpr std::int64_t hour = 3'600'000; // in ms; the counter lives this much longer than its lock

class FencingScenarios : public test::server_test {
protected:
    using lock_type = redis_lock<hiredis_connection>;

    void TearDown() override {
        expect_no_keys();
        ask({"FLUSHALL"});
    }

    /// Takes and releases the lock as a new client, and returns its fencing number.
    static std::uint64_t next_fence(const redis_server& at, std::string key = "k",
                                    std::chrono::milliseconds ttl = 1min) {
        hiredis_connection conn{at.url_unix()};
        lock_type lock{conn, std::move(key), {.ttl = ttl, .fenced = true}};
        EXPECT_TRUE(lock.try_lock_for(20s));
        const auto number = lock.fence();
        EXPECT_EQ(lock.release(), release_outcome::released);
        return number;
    }

    const std::string counter = "{k}:distlock.fence";
    hiredis_connection conn{server().url_unix()};
    hiredis_connection other_conn{server().url_unix()};
};

// ---- always greater

TEST_F(FencingScenarios, grows_over_holders_and_releases) {
    std::uint64_t last = 0;
    for (int round = 0; round < 200; ++round) {
        const auto now = next_fence(server());
        ASSERT_GT(now, last);
        last = now;
    }
}

TEST_F(FencingScenarios, grows_over_threads_that_contend) {
    std::vector<std::uint64_t> numbers; // guarded by the lock under test
    {
        std::vector<std::jthread> crowd;
        for (int n = 0; n < 4; ++n) {
            crowd.emplace_back([&] {
                hiredis_connection own{server().url_unix()};
                lock_type lock{own, "k", {.ttl = 1min, .fenced = true}};
                for (int round = 0; round < 50; ++round) {
                    lock.lock();
                    numbers.push_back(lock.fence());
                    EXPECT_EQ(lock.release(), release_outcome::released);
                }
            });
        }
    }
    ASSERT_EQ(numbers.size(), 200U);
    EXPECT_TRUE(std::ranges::is_sorted(numbers));
    EXPECT_EQ(std::ranges::adjacent_find(numbers), numbers.end());
}

TEST_F(FencingScenarios, grows_over_an_expiry) {
    lock_type first{conn, "k", {.ttl = 300ms, .fenced = true}};
    lock_type second{other_conn, "k", {.ttl = 1min, .fenced = true}};
    first.lock();
    ASSERT_TRUE(second.try_lock_for(20s));
    EXPECT_GT(second.fence(), first.fence());
    EXPECT_EQ(first.release(), release_outcome::taken);
    EXPECT_EQ(second.release(), release_outcome::released);
}

TEST_F(FencingScenarios, grows_over_script_flush_and_flushall) {
    const auto first = next_fence(server());
    ask({"SCRIPT", "FLUSH"});
    const auto second = next_fence(server());
    EXPECT_GT(second, first);
    ask({"FLUSHALL"});
    EXPECT_GT(next_fence(server()), second);
}

TEST_F(FencingScenarios, grows_over_a_restart_without_data) {
    redis_server forgetful;
    const auto first = next_fence(forgetful);
    forgetful.restart(redis_server::data::lose);
    EXPECT_GT(next_fence(forgetful), first);
}

TEST_F(FencingScenarios, grows_over_a_fail_over_to_an_empty_replica) {
    const redis_server master;
    const redis_server replica; // has received nothing from the master
    const auto first = next_fence(master);
    EXPECT_GT(next_fence(replica), first) << "the machines' clocks agree well enough";
}

TEST_F(FencingScenarios, grows_over_a_step_back_of_the_servers_clock_while_the_counter_lives) {
    redis_server stepping{{.movable_clock = true}};
    auto last = next_fence(stepping);
    const auto began = last;
    stepping.set_clock_offset(-1h);
    for (int n = 0; n < 10; ++n) {
        const auto now = next_fence(stepping);
        ASSERT_EQ(now, last + 1) << "the clock is behind: the counter counts";
        last = now;
    }
    auto admin = stepping.connect_admin();
    EXPECT_GT(admin.pttl(counter), 2 * hour - 60'000) << "until the clock has passed the numbers";
    EXPECT_LE(admin.pttl(counter), 2 * hour + 60'000 + 60'000);
    stepping.set_clock_offset(0ms);
    EXPECT_GT(next_fence(stepping), last);
    EXPECT_LT(last, began + 1'000'000) << "numbers did not run away";
}

TEST_F(FencingScenarios, grows_over_steps_forward_and_back_again) {
    redis_server stepping{{.movable_clock = true}};
    auto last = next_fence(stepping);
    for (const auto offset : {10min, 1440min, 0min, -60min, 30min, 0min}) {
        stepping.set_clock_offset(offset);
        const auto now = next_fence(stepping);
        EXPECT_GT(now, last) << offset.count();
        last = now;
    }
}

TEST_F(FencingScenarios, grows_over_a_step_back_by_as_long_as_it_was_ahead_and_the_expiry_of_everything) {
    redis_server stepping{{.movable_clock = true}};
    stepping.set_clock_offset(24h);
    const auto ahead = next_fence(stepping);
    stepping.set_clock_offset(0ms);
    const auto back = next_fence(stepping);
    EXPECT_EQ(back, ahead + 1);
    auto admin = stepping.connect_admin();
    const auto keeps = std::chrono::milliseconds{admin.pttl(counter)};
    stepping.set_clock_offset(keeps + 1min); // now the counter is gone
    EXPECT_FALSE(admin.exists(counter));
    EXPECT_GT(next_fence(stepping), back) << "it goes only when the time has passed it";
}

// ---- the counter

TEST_F(FencingScenarios, the_counter_outlives_the_lease_by_an_hour_and_no_more) {
    for (const auto ttl : {std::chrono::milliseconds{10s}, std::chrono::milliseconds{24h * 365}}) {
        ask({"FLUSHALL"});
        lock_type lock{conn, "k", {.ttl = ttl, .fenced = true}};
        lock.lock();
        EXPECT_GT(number({"PTTL", counter}), number({"PTTL", "k"}) + hour - 10'000);
        EXPECT_LE(number({"PTTL", counter}), ttl.count() + hour);
        EXPECT_EQ(lock.release(), release_outcome::released);
        EXPECT_GT(number({"PTTL", counter}), ttl.count() + hour - 60'000) << "a release leaves it";
        EXPECT_EQ(number({"DBSIZE"}), 1);
    }
}

TEST_F(FencingScenarios, the_counter_stays_longer_than_an_extended_lease) {
    lock_type lock{conn, "k", {.ttl = 10s, .fenced = true}};
    lock.lock();
    EXPECT_TRUE(lock.extend(24h));
    EXPECT_GT(number({"PTTL", counter}), number({"PTTL", "k"}) + hour - 10'000);
    EXPECT_TRUE(lock.extend(1s));
    EXPECT_GT(number({"PTTL", counter}), 23 * hour) << "and is never cut short";
    EXPECT_EQ(lock.release(), release_outcome::released);
    const auto before = lock.fence();
    EXPECT_GT(next_fence(server()), before);
    EXPECT_GT(number({"PTTL", counter}), hour);
}

TEST_F(FencingScenarios, an_extension_brings_no_lost_counter_back_and_needs_none) {
    lock_type lock{conn, "k", {.ttl = 10s, .fenced = true}};
    lock.lock();
    ask({"DEL", counter});
    EXPECT_TRUE(lock.extend());
    EXPECT_EQ(number({"EXISTS", counter}), 0);
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_GT(next_fence(server()), lock.fence());
}

TEST_F(FencingScenarios, after_a_step_back_an_extended_lease_does_not_outlive_its_counter) {
    redis_server stepping{{.movable_clock = true}};
    hiredis_connection own{stepping.url_unix()};
    lock_type lock{own, "k", {.ttl = 1min, .fenced = true}};
    lock.lock();
    stepping.set_clock_offset(-1h);
    EXPECT_TRUE(lock.extend(24h));
    auto admin = stepping.connect_admin();
    EXPECT_GT(admin.pttl(counter), admin.pttl("k") + hour - 10'000);
    stepping.set_clock_offset(0ms);
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_GT(next_fence(stepping), lock.fence());
}

TEST_F(FencingScenarios, numbers_are_the_servers_time_in_us_and_exact) {
    constexpr std::uint64_t exact = std::uint64_t{1} << 53U;
    const auto time = ask({"TIME"});
    const auto now = std::stoull(time.elements().at(0).text()) * 1'000'000 + std::stoull(time.elements().at(1).text());
    const auto first = next_fence(server());
    EXPECT_GE(first, now);
    EXPECT_LT(first, now + 60'000'000);
    EXPECT_LT(first, exact) << "a Lua number holds it";
    EXPECT_EQ(text({"GET", counter}), std::to_string(first)) << "no exponent, no fraction";
    // The counter decides here, not the clock: consecutive numbers differ by 1, even far above the current time.
    for (const auto start : {std::uint64_t{now} + 1'000'000'000, exact - 10}) {
        ask({"SET", counter, std::to_string(start), "PX", "60000"});
        EXPECT_EQ(next_fence(server()), start + 1);
        EXPECT_EQ(next_fence(server()), start + 2);
        EXPECT_EQ(text({"GET", counter}), std::to_string(start + 2));
    }
}

TEST_F(FencingScenarios, a_counter_that_holds_no_usable_number_is_refused_and_leaves_no_lock_behind) {
    lock_type lock{conn, "k", {.ttl = 1min, .fenced = true}};
    std::error_code ec;
    const auto refuses = [&](const std::string& what) {
        EXPECT_FALSE(lock.try_lock(ec)) << what;
        EXPECT_EQ(ec, errc::refused) << what << ": " << lock.last_error();
        EXPECT_FALSE(lock.owns_lock());
        EXPECT_EQ(number({"EXISTS", "k"}), 0) << what;
        EXPECT_EQ(lock.fence(), 0U);
    };
    for (const auto* value :
         {"", "x", "12x", "1 2", "nan", "inf", "1e400", "9007199254740992", "9007199254740993", "1000000000000000000",
          "9223372036854775807", "18446744073709551616", "1e300", "-1e300x"}) {
        ask({"SET", counter, value, "PX", "60000"});
        refuses(value);
        EXPECT_EQ(text({"GET", counter}), value) << "left as it was";
        EXPECT_GT(number({"PTTL", counter}), 0);
    }
    ask({"DEL", counter});
    ask({"LPUSH", counter, "1"});
    refuses("a list");
    EXPECT_NE(lock.last_error().find("WRONGTYPE"), std::string::npos);
    ask({"DEL", counter});
    EXPECT_TRUE(lock.try_lock()) << "and then all is well";
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(FencingScenarios, a_broken_counter_disturbs_no_adopter_either) {
    lock_type lock{conn, "k", {.ttl = 1min, .fenced = true}};
    lock.lock();
    const auto token = lock.detach();
    ask({"SET", counter, "x", "PX", "60000"});
    std::error_code ec;
    EXPECT_FALSE(lock.adopt(token, ec));
    EXPECT_EQ(ec, errc::refused);
    ask({"SET", counter, "1e18", "PX", "60000"});
    EXPECT_FALSE(lock.adopt(token, ec)) << lock.fence();
    EXPECT_EQ(ec, errc::refused);
    ask({"DEL", counter});
    EXPECT_TRUE(lock.adopt(token, ec));
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(FencingScenarios, a_number_below_the_time_is_passed_over) {
    for (const auto* value : {"0", "5", "-7", "1.5", "-inf"}) {
        ask({"SET", counter, value, "PX", "60000"});
        EXPECT_GT(next_fence(server()), 1'600'000'000'000'000U) << value;
    }
}

// ---- one round trip

TEST_F(FencingScenarios, is_minted_in_the_one_round_trip_of_the_grant) {
    next_fence(server()); // the server now knows the scripts
    fault_proxy proxy{server()};
    hiredis_connection watched{proxy.url_unix()};
    lock_type lock{watched, "k", {.ttl = 1min, .fenced = true}};
    const auto scripts = [&] { return proxy.traffic().count("EVALSHA") + proxy.traffic().count("EVAL"); };
    EXPECT_TRUE(lock.try_lock());
    EXPECT_TRUE(lock.extend());
    EXPECT_EQ(lock.release(), release_outcome::released);
    const auto before = proxy.traffic().commands.size();
    EXPECT_TRUE(lock.try_lock());
    EXPECT_EQ(proxy.traffic().commands.size(), before + 1);
    EXPECT_EQ(proxy.traffic().commands.back().at(0), "EVALSHA");
    EXPECT_TRUE(lock.extend());
    EXPECT_EQ(proxy.traffic().commands.size(), before + 2);
    const auto before_eval = scripts();
    EXPECT_TRUE(lock.eval_if_held("return 7").is_integer(7));
    EXPECT_EQ(proxy.traffic().commands.size(), before + 3);
    EXPECT_EQ(scripts(), before_eval + 1);
    EXPECT_EQ(lock.release(), release_outcome::released);
}

// ---- keys, and others on them

TEST_F(FencingScenarios, a_key_without_side_keys_is_refused_before_any_io) {
    hiredis_connection nowhere{"unix:///nonexistent/redis.sock"};
    for (const auto* key : {"a}b", "{}", "}{"}) {
        try {
            const lock_type refused{nowhere, key, {.fenced = true}};
            ADD_FAILURE() << key;
        } catch (const std::system_error& trouble) {
            EXPECT_EQ(trouble.code(), errc::invalid_argument) << trouble.what();
        }
    }
}

TEST_F(FencingScenarios, the_counter_hashes_with_its_lock_in_a_cluster) {
    const redis_server cluster{{.cluster = true}};
    auto admin = cluster.connect_admin();
    const auto slot = [&](const std::string& key) { return admin.command({"CLUSTER", "KEYSLOT", key}).as_integer(); };
    for (const std::string key : {"abc", "a{b}c", "a{b", "{", "{{b}", "a}b{c}", "{a}}", "a b"}) {
        EXPECT_EQ(slot(detail::side_key(key, "fence")), slot(key)) << key;
    }
    std::vector<std::string> all{"CLUSTER", "ADDSLOTS"};
    for (int n = 0; n < 16384; ++n) {
        all.push_back(std::to_string(n));
    }
    EXPECT_FALSE(admin.command(all).is_error());
    ASSERT_TRUE(eventually(
        [&] { return admin.command({"CLUSTER", "INFO"}).text().find("cluster_state:ok") != std::string::npos; }));
    for (const std::string key : {"abc", "a{b}c", "a{b", "a}b{c}"}) {
        EXPECT_GT(next_fence(cluster, key), 0U) << key;
    }
}

TEST_F(FencingScenarios, fenced_and_unfenced_users_of_one_key_exclude_each_other) {
    lock_type fenced{conn, "k", {.ttl = 1min, .fenced = true}};
    lock_type plain{other_conn, "k", {.ttl = 1min}};
    std::error_code ec;
    EXPECT_TRUE(fenced.try_lock());
    const auto first = fenced.fence();
    EXPECT_FALSE(plain.try_lock(ec));
    EXPECT_FALSE(ec) << "busy";
    EXPECT_TRUE(ask({"SET", "k", "another", "NX", "PX", "1000"}).is_nil()) << "nor does any other client get it";
    EXPECT_EQ(fenced.release(), release_outcome::released);
    EXPECT_TRUE(plain.try_lock());
    EXPECT_FALSE(fenced.try_lock(ec));
    EXPECT_FALSE(ec) << "busy";
    EXPECT_EQ(fenced.fence(), first);
    EXPECT_EQ(text({"GET", counter}), std::to_string(first)) << "who gets nothing mints nothing";
    EXPECT_EQ(plain.release(), release_outcome::released);
}

TEST_F(FencingScenarios, a_key_of_another_type_is_no_lock) {
    ask({"LPUSH", "k", "1"});
    lock_type lock{conn, "k", {.ttl = 1min, .fenced = true}};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_EQ(number({"EXISTS", counter}), 0);
    ask({"DEL", "k"});
}

TEST_F(FencingScenarios, without_memory_neither_a_counter_nor_a_lock_is_made) {
    redis_server small{{.args = {"--maxmemory", "1", "--maxmemory-policy", "noeviction"}}};
    hiredis_connection own{small.url_unix()};
    lock_type lock{own, "k", {.ttl = 1min, .fenced = true}};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::refused) << lock.last_error();
    EXPECT_TRUE(small.connect_admin().keys().empty());
}

// ---- scripts of the user's

TEST_F(FencingScenarios, a_resource_on_the_server_keeps_late_writers_out_by_the_number) {
    constexpr std::string_view write = R"(local seen = tonumber(redis.call('hget', KEYS[1], 'fence') or 0)
if tonumber(ARGV[1]) < seen then return 0 end
redis.call('hset', KEYS[1], 'fence', ARGV[1], 'value', ARGV[2])
return 1)";
    const auto written = [&](std::uint64_t fence, const std::string& value) {
        return ask({"EVAL", std::string{write}, "1", "resource", std::to_string(fence), value}).is_integer(1);
    };
    lock_type first{conn, "k", {.ttl = 300ms, .fenced = true}};
    lock_type second{other_conn, "k", {.ttl = 1min, .fenced = true}};
    first.lock();
    ASSERT_TRUE(second.try_lock_for(20s)); // the first lease has expired, as if its owner had been paused
    EXPECT_TRUE(written(second.fence(), "second"));
    EXPECT_FALSE(written(first.fence(), "first"));
    EXPECT_EQ(text({"HGET", "resource", "value"}), "second");
    EXPECT_EQ(second.release(), release_outcome::released);
    ask({"DEL", "resource"});
}

TEST_F(FencingScenarios, eval_if_held_runs_with_the_users_keys_and_arguments) {
    lock_type lock{conn, "k", {.ttl = 1min}};
    lock.lock();
    const auto answer =
        lock.eval_if_held("return {#KEYS, KEYS[1], KEYS[2], #ARGV, ARGV[1], ARGV[2]}", {"{k}a", "{k}b"}, {"one", ""});
    EXPECT_EQ(answer, reply::array({reply::integer(2), reply::string("{k}a"), reply::string("{k}b"), reply::integer(2),
                                    reply::string("one"), reply::string("")}));
    EXPECT_EQ(lock.eval_if_held("return {#KEYS, #ARGV}"), reply::array({reply::integer(0), reply::integer(0)}));
    EXPECT_TRUE(lock.eval_if_held("redis.call('set', KEYS[1], ARGV[1])", {"x"}, {"written"}).is_nil());
    EXPECT_EQ(text({"GET", "x"}), "written");
    EXPECT_TRUE(lock.eval_if_held("").is_nil());
    ask({"DEL", "x"});
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(FencingScenarios, eval_if_held_returns_errors_as_they_are_with_the_users_line_numbers) {
    lock_type lock{conn, "k", {.ttl = 1min}};
    lock.lock();
    EXPECT_EQ(lock.eval_if_held("return redis.error_reply('MINE is this')"), reply::error("MINE is this"));
    const auto at_line_3 = lock.eval_if_held("local x = 1\n\nerror('here')");
    EXPECT_TRUE(at_line_3.is_error());
    EXPECT_NE(at_line_3.text().find("user_script:3:"), std::string::npos) << at_line_3.text();
    EXPECT_TRUE(lock.eval_if_held("this is no Lua").is_error());
    EXPECT_TRUE(lock.owns_lock());
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(FencingScenarios, eval_if_held_lets_a_first_line_with_flags_work) {
    if (!has_script_flags()) {
        GTEST_SKIP() << "Redis 6.2 has no such line";
    }
    lock_type lock{conn, "k", {.ttl = 1min}};
    lock.lock();
    EXPECT_TRUE(lock.eval_if_held("#!lua flags=no-writes\nreturn 5").is_integer(5));
    const auto refused = lock.eval_if_held("#!lua flags=no-writes\nreturn redis.call('set', KEYS[1], 1)", {"x"});
    EXPECT_TRUE(refused.is_error()) << "the flags count";
    EXPECT_EQ(number({"EXISTS", "x"}), 0);
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(FencingScenarios, eval_if_held_does_nothing_when_the_lock_is_another_owners) {
    lock_type lock{conn, "k", {.ttl = 1min}};
    lock.lock();
    ask({"SET", "k", "another", "PX", "60000"});
    std::error_code ec;
    lock.eval_if_held("redis.call('set', KEYS[1], 1)", {"x"}, {}, ec);
    EXPECT_EQ(ec, errc::not_held);
    EXPECT_EQ(lock.lost(), loss_reason::taken);
    EXPECT_EQ(number({"EXISTS", "x"}), 0);
    EXPECT_EQ(lock.release(), release_outcome::taken);
    ask({"DEL", "k"});
}

TEST_F(FencingScenarios, eval_if_held_does_nothing_when_the_lock_is_gone_or_no_lock_any_more) {
    for (const bool of_another_type : {false, true}) {
        lock_type lock{conn, "k", {.ttl = 1min}};
        lock.lock();
        ask({"DEL", "k"});
        if (of_another_type) {
            ask({"LPUSH", "k", "1"});
        }
        std::error_code ec;
        lock.eval_if_held("redis.call('set', KEYS[1], 1)", {"x"}, {}, ec);
        EXPECT_EQ(ec, errc::not_held);
        EXPECT_EQ(lock.lost(), of_another_type ? loss_reason::taken : loss_reason::expired);
        EXPECT_EQ(number({"EXISTS", "x"}), 0);
        ask({"DEL", "k"});
    }
}

// The owner considers its lease valid, but the request reaches the server only when another hold has begun.
TEST_F(FencingScenarios, eval_if_held_that_comes_late_does_nothing) {
    fault_proxy proxy{server()};
    hiredis_connection slow{proxy.url_unix(), {.command_timeout = 150ms}};
    lock_type lock{slow, "k", {.ttl = 1min}};
    lock.lock();
    proxy.on(test::at_command::word("EVAL"), test::fault::hold_request());
    ask({"ACL", "SETUSER", "default", "-client", "+client|info"}); // otherwise the library kills the old connection
    std::error_code ec;
    lock.eval_if_held("redis.call('set', KEYS[1], 1)", {"x"}, {}, ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_TRUE(lock.owns_lock());
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_TRUE(lock.try_lock());
    EXPECT_EQ(proxy.deliver_held(), 1U);
    EXPECT_EQ(number({"EXISTS", "x"}), 0) << "of an earlier hold of the same handle";
    EXPECT_EQ(lock.release(), release_outcome::released);
    ask({"ACL", "SETUSER", "default", "+client"});
}

} // namespace
} // namespace distlock
