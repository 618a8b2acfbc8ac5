// SPDX-License-Identifier: MIT
//
// A primary with two replicas: what WAIT protects from in a failover, and what it does not.
#include "support/eventually.hpp"
#include "support/fault_proxy.hpp"
#include "support/finds_busy.hpp"
#include "support/redis_server.hpp"

#include <distlock/fair_lock.hpp>
#include <distlock/hiredis.hpp>
#include <distlock/multi_lock.hpp>
#include <distlock/pool.hpp>
#include <distlock/process_lock.hpp>
#include <distlock/read_write_lock.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/redlock.hpp>
#include <distlock/semaphore.hpp>
#include <distlock/watchdog.hpp>

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <fstream>
#include <iterator>
#include <memory>
#include <mutex>
#include <set>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

class Replicas : public ::testing::Test {
protected:
    Replicas() {
        for (int i = 0; i < 2; ++i) {
            replicas.push_back(std::make_unique<redis_server>(
                redis_server_options{.args = {"--replicaof", "127.0.0.1", std::to_string(primary.port()),
                                              "--repl-diskless-sync-delay", "0"}}));
            admins.push_back(replicas.back()->connect_admin());
        }
        EXPECT_TRUE(eventually([&] { return connected() == 2; }));
    }

    std::size_t connected() {
        std::size_t number = 0;
        for (auto& each : admins) {
            number += each.info("master_link_status") == "up" ? 1U : 0U;
        }
        const auto info = primary_admin.command({"INFO", "replication"}).text();
        const bool both_online = info.find("slave0:") != info.npos && info.find("slave1:") != info.npos &&
                                 info.find("state=wait_bgsave") == info.npos &&
                                 info.find("state=send_bulk") == info.npos;
        return both_online ? number : 0;
    }
    static void suspend(redis_server& which) {
        which.suspend();
        ASSERT_TRUE(eventually([&] {
            std::ifstream in{"/proc/" + std::to_string(which.pid()) + "/stat"};
            const std::string stat{std::istreambuf_iterator<char>{in}, {}};
            return stat.find(") T ") != std::string::npos;
        }));
    }
    /// The primary dies, and this replica takes over.
    void fail_over_to(std::size_t i) {
        primary.kill9();
        replicas[i]->resume();
        EXPECT_TRUE(eventually([&] { return admins[i].command({"REPLICAOF", "NO", "ONE"}).is_status("OK"); }));
    }

    redis_server primary{{.args = {"--repl-diskless-sync-delay", "0"}}};
    admin primary_admin = primary.connect_admin();
    std::vector<std::unique_ptr<redis_server>> replicas;
    std::vector<admin> admins;
    hiredis_connection redis{primary.url_unix(), {.command_timeout = 5s}};
};

TEST_F(Replicas, have_the_grant_when_it_counts) {
    for (const bool fenced : {false, true}) {
        redis_lock lock{redis, "k", {.ttl = 20s, .fenced = fenced, .replicas = 2, .replica_timeout = 2s}};
        for (int i = 0; i < 3; ++i) {
            lock.lock();
            EXPECT_EQ(admins[0].get("k"), std::string{lock.token()});
            EXPECT_EQ(admins[1].get("k"), std::string{lock.token()});
            lock.unlock();
        }
    }
    EXPECT_EQ(primary_admin.calls("wait"), 6U) << "one for each";
}

TEST_F(Replicas, case_19_59_too_few_of_them_mean_that_it_is_given_back) {
    suspend(*replicas[0]);
    redis_lock lock{redis, "k", {.ttl = 20s, .replicas = 2, .replica_timeout = 20ms}};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::not_replicated);
    EXPECT_NE(lock.last_error().find(" of 2 replicas have the lock"), std::string::npos) << lock.last_error();
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_FALSE(primary_admin.exists("k"));
    EXPECT_FALSE(lock.try_lock_for(50ms, ec));
    EXPECT_EQ(ec, errc::not_replicated);
    EXPECT_FALSE(primary_admin.exists("k"));

    redis_lock enough{redis, "k", {.ttl = 20s, .replicas = 1, .replica_timeout = 2s}};
    EXPECT_TRUE(enough.try_lock());
    EXPECT_EQ(enough.release(), release_outcome::released);

    std::jthread waiter{[&] {
        hiredis_connection mine{primary.url_unix(), {.command_timeout = 5s}};
        redis_lock waits{mine, "k", {.ttl = 20s, .replicas = 2, .replica_timeout = 20ms}};
        waits.lock();
        EXPECT_TRUE(waits.owns_lock());
    }};
    EXPECT_TRUE(eventually([&] { return primary_admin.calls("wait") > 6; }));
    replicas[0]->resume();
}

TEST_F(Replicas, a_busy_lock_is_busy_however_far_behind_they_are) {
    primary_admin.set("k", "theirs", 20s);
    suspend(*replicas[0]);
    primary_admin.set("other", "news");
    redis_lock lock{redis, "k", {.ttl = 20s, .replicas = 2, .replica_timeout = 50ms}};
    EXPECT_FALSE(lock.try_lock());
    EXPECT_TRUE(finds_busy(lock, 30ms));
    EXPECT_EQ(primary_admin.get("k"), "theirs");
    replicas[0]->resume();
}

TEST_F(Replicas, are_waited_for_by_every_kind_of_lock) {
    suspend(*replicas[0]);
    const lock_options options{.ttl = 20s, .replicas = 2, .replica_timeout = 20ms};
    read_write_lock reader{redis, "k", options};
    semaphore permit{redis, "k", 2, options};
    multi_lock both{redis, {"k", "l"}, options};
    std::array<std::error_code, 3> ec;
    reader.try_lock_shared(ec[0]);
    permit.try_lock(ec[1]);
    both.try_lock(ec[2]);
    EXPECT_EQ(std::ranges::count(ec, make_error_code(errc::not_replicated)), 3);
    EXPECT_FALSE(primary_admin.exists("k"));
    replicas[0]->resume();
}

// The waiter may die while it waits for them.
TEST_F(Replicas, that_were_missing_are_asked_with_a_brief_lease_first_by_any_lock_of_the_connection) {
    suspend(*replicas[0]);
    std::error_code ec;
    EXPECT_FALSE((redis_lock{redis, "other", {.replicas = 2, .replica_timeout = 20ms}}.try_lock(ec)));
    redis_lock lock{redis, "k", {.ttl = 1h, .replicas = 2, .replica_timeout = 1min}};
    {
        const std::jthread waiter{[&] { lock.lock(ec); }};
        EXPECT_TRUE(eventually([&] { return primary_admin.info("blocked_clients") == "1"; }));
        EXPECT_LT(primary_admin.command({"PTTL", "k"}).as_integer(), 65'000);
        replicas[0]->resume();
    }
    EXPECT_TRUE(lock.owns_lock());
    for (auto& each : admins) {
        EXPECT_GT(each.command({"PTTL", "k"}).as_integer(), 3'000'000);
    }
}

TEST_F(Replicas, that_are_missing_do_not_turn_a_stop_into_an_unknown_outcome) {
    redis_lock lock{redis, "k", {.replicas = 3, .replica_timeout = 300ms, .give_up_after = 1h}};
    std::error_code ec;
    {
        const std::jthread waiter{[&](const std::stop_token& stop) { lock.lock(stop, ec); }};
        std::set<std::string> tokens;
        EXPECT_TRUE(eventually([&] {
            if (const auto token = primary_admin.get("k")) {
                tokens.insert(*token);
            }
            return tokens.size() >= 2 && primary_admin.info("blocked_clients") == "1";
        }));
    }
    EXPECT_EQ(ec, errc::cancelled);
    EXPECT_FALSE(primary_admin.exists("k"));
}

TEST_F(Replicas, need_a_connection_that_can_send_before_it_reads) {
    class nothing_but_execute {
    public:
        reply execute(std::span<const std::string_view>, lease_clock::time_point, std::error_code&) { return {}; }
    } bare;
    EXPECT_THROW((redis_lock{bare, "k", {.replicas = 1}}), std::system_error);
}

TEST_F(Replicas, without_them_a_failover_right_after_the_grant_loses_the_lock) {
    suspend(*replicas[0]);
    primary_admin.command({"CLIENT", "KILL", "TYPE", "replica"}); // or the replica would still receive the lock later
    redis_lock lock{redis, "k", {.ttl = 20s}};
    lock.lock();
    fail_over_to(0);
    hiredis_connection to_the_new{replicas[0]->url_unix()};
    redis_lock other{to_the_new, "k", {.ttl = 20s}};
    EXPECT_TRUE(other.try_lock());
    EXPECT_TRUE(lock.owns_lock() && other.owns_lock()) << "that is what the option is for";
}

TEST_F(Replicas, with_them_a_failover_right_after_the_grant_does_not) {
    redis_lock lock{redis, "k", {.ttl = 20s, .replicas = 2, .replica_timeout = 2s}};
    lock.lock();
    fail_over_to(0);
    hiredis_connection to_the_new{replicas[0]->url_unix()};
    redis_lock other{to_the_new, "k", {.ttl = 20s}};
    EXPECT_FALSE(other.try_lock());
    EXPECT_TRUE(lock.owns_lock());
}

TEST_F(Replicas, know_of_a_lock_that_was_handed_over) {
    const lock_options options{.ttl = 20s, .replicas = 2, .replica_timeout = 2s};
    fair_lock first{redis, "k", options};
    first.lock();
    std::jthread waiter{[&] {
        hiredis_connection mine{primary.url_unix(), {.command_timeout = 5s}};
        fair_lock second{mine, "k", options};
        second.lock();
        EXPECT_EQ(admins[0].get("k"), std::string{second.token()});
    }};
    EXPECT_TRUE(eventually([&] { return primary_admin.info("blocked_clients") == "1"; }));
    first.unlock();
}

TEST_F(Replicas, lock_objects_keep_no_connections) {
    const auto before = std::stoi(primary_admin.info("connected_clients"));
    std::vector<std::unique_ptr<redis_lock<hiredis_connection>>> all;
    for (int i = 0; i < 5; ++i) {
        const lock_options options{.ttl = 60s, .replicas = 1, .replica_timeout = 20s};
        all.push_back(std::make_unique<redis_lock<hiredis_connection>>(redis, std::to_string(i / 2), options));
        EXPECT_EQ(all.back()->try_lock(), i % 2 == 0);
    }
    EXPECT_EQ(std::stoi(primary_admin.info("connected_clients")), before + 2);
}

TEST_F(Replicas, a_lock_is_free_for_the_next_object_right_after_unlock) {
    fault_proxy way{primary};
    hiredis_connection slow{way.url_unix(), {.command_timeout = 5s}};
    const lock_options options{.ttl = 60s, .replicas = 1, .replica_timeout = 20s};
    redis_lock first{slow, "k", options};
    redis_lock second{slow, "k", options};
    first.lock();
    way.on(at_command::release(), fault::delay_request(50ms));
    first.unlock();
    EXPECT_TRUE(second.try_lock());
}

TEST_F(Replicas, the_watchdog_repeats_a_release_that_was_lost) {
    fault_proxy way{primary};
    hiredis_connection breaking{way.url_unix(), {.command_timeout = 5s}};
    watchdog dog{breaking};
    redis_lock lock{breaking, "k", {.ttl = 10min, .watchdog = &dog, .replicas = 1, .replica_timeout = 20s}};
    lock.lock();
    way.on(at_command::release(), fault::lose_request());
    lock.unlock();
    EXPECT_TRUE(eventually([&] { return !primary_admin.exists("k"); }));
}

/// Makes the server a replica that keeps its data, because it never catches up with its master.
class StaleReplica : public ::testing::Test {
protected:
    void demote() {
        master.connect_admin().command({"CONFIG", "SET", "requirepass", "it never catches up"});
        admin.command({"REPLICAOF", "127.0.0.1", std::to_string(master.port())});
    }
    /// Takes a lock of each kind, lets `change` alter each key, and expects that no script believes the replica.
    template <class Change>
    void expect_refusals_after(Change change) {
        redis_lock plain{redis, "plain"};
        redis_lock other{redis, "other", {.fenced = true, .min_hold = 20s}};
        semaphore permit{redis, "permits", 2};
        const std::scoped_lock all{plain, other, permit};
        for (const auto* const key : {"plain", "other", "permits"}) {
            change(key);
        }
        demote();
        const auto expect_refusals = [](auto& lock) {
            std::error_code ec;
            lock.extend(ec);
            EXPECT_EQ(ec, errc::refused) << lock.key();
            lock.release(ec);
            EXPECT_EQ(ec, errc::refused) << lock.key();
        };
        expect_refusals(plain);
        expect_refusals(other);
        expect_refusals(permit);
    }

    const redis_server server;
    const redis_server master;
    test::admin admin = server.connect_admin();
    hiredis_connection redis{server.url_unix(), {.command_timeout = 5s}};
};

TEST_F(StaleReplica, does_not_say_that_a_lease_has_expired) {
    expect_refusals_after([&](const char* key) { admin.command({"DEL", key}); });
}

TEST_F(StaleReplica, does_not_say_that_an_earlier_owner_has_taken_the_lock) {
    expect_refusals_after([&](const char* key) { admin.set(key, "earlier", 60s); });
}

TEST_F(StaleReplica, does_not_decide_an_adoption) {
    redis_lock first{redis, "k", {.ttl = 60s}};
    first.lock();
    const std::string token{first.token()};
    demote();
    for (const auto* const key : {"k", "missing"}) {
        redis_lock second{redis, key, {.ttl = 1s}};
        std::error_code ec;
        EXPECT_FALSE(second.adopt(token, ec));
        EXPECT_EQ(ec, errc::refused) << key;
    }
}

TEST_F(StaleReplica, does_not_say_that_a_fenced_lock_is_busy) {
    admin.set("k", "theirs", 60s);
    demote();
    redis_lock lock{redis, "k", {.fenced = true}};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::refused);
}

TEST(MasterThatRefusesWrites, still_says_that_a_lease_has_expired) {
    const redis_server server;
    auto admin = server.connect_admin();
    hiredis_connection redis{server.url_unix(), {.command_timeout = 5s}};
    redis_lock extended{redis, "extended"};
    redis_lock released{redis, "released"};
    semaphore permit{redis, "permits", 2};
    const std::scoped_lock all{extended, released, permit};
    admin.command({"FLUSHALL"});
    admin.command({"CONFIG", "SET", "min-replicas-to-write", "1"});
    std::error_code ec;
    extended.extend(ec);
    EXPECT_FALSE(extended.owns_lock());
    EXPECT_EQ(released.release(ec), release_outcome::expired);
    EXPECT_EQ(permit.release(ec), release_outcome::expired);
}

TEST(ReplicaOptions, are_checked) {
    hiredis_connection redis{"redis://127.0.0.1:1"};
    EXPECT_THROW((redis_lock{redis, "k", {.replicas = -1}}), std::system_error);
    EXPECT_THROW((redis_lock{redis, "k", {.replicas = 1, .replica_timeout = 0ms}}), std::system_error);
    EXPECT_THROW((redis_lock{redis, "k", {.ttl = 1s, .replicas = 1, .replica_timeout = 1s}}), std::system_error);
    quorum<hiredis_connection> masters{"redis://127.0.0.1:1"};
    EXPECT_THROW((redlock{masters, "k", {.replicas = 1}}), std::system_error);
}

TEST_F(Replicas, a_pool_mixes_no_replies_up) {
    pool shared{primary.url_unix(), {.command_timeout = 20s}};
    const lock_options options{.ttl = 60s, .replicas = 1, .replica_timeout = 20s};
    for (int round = 0; round < 5; ++round) {
        redis_lock lock{shared, "k", options};
        process_lock by_all{lock};
        {
            std::vector<std::jthread> threads;
            for (int i = 0; i < 4; ++i) {
                threads.emplace_back([&] {
                    for (int turn = 0; turn < 5; ++turn) {
                        const std::lock_guard guard{by_all};
                    }
                });
            }
        }
        // The last reply to this lock is outstanding on one connection, and the last one to this thread on another.
        by_all.lock();
        by_all.unlock();
        redis_lock another{shared, "another", options};
        another.lock();
        another.unlock();
    }
}

} // namespace
} // namespace distlock::test
