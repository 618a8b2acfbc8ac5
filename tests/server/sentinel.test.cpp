// SPDX-License-Identifier: MIT
//
// The master that sentinels name: how a connection finds it, follows it through a failover, and recognises a server
// that is no master any more.
#include "support/sentinel.hpp"
#include "support/eventually.hpp"
#include "support/misuse.hpp"
#include "support/redis_server.hpp"
#include "support/stub_server.hpp"

#include <distlock/fair_lock.hpp>
#include <distlock/hiredis.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/sentinel.hpp>
#include <distlock/watchdog.hpp>

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>
#include <mutex>
#include <stdexcept>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

/// A master, two replicas and three sentinels that know of each other.
class replicated_set {
public:
    replicated_set() {
        for (int i = 0; i < 2; ++i) {
            replicas_.push_back(std::make_unique<redis_server>(
                redis_server_options{.args = {"--replicaof", "127.0.0.1", std::to_string(master.port())}}));
        }
        for (int i = 0; i < 3; ++i) {
            sentinels_.push_back(std::make_unique<sentinel>(master.port(), 2));
        }
        for (auto& each : sentinels_) {
            auto asked = each->connect_admin();
            const auto knows_all = [&] {
                const auto answer = asked.command({"SENTINEL", "CKQUORUM", "mymaster"});
                return answer.text().starts_with("OK 3") &&
                       asked.command({"SENTINEL", "REPLICAS", "mymaster"}).elements().size() == 2;
            };
            if (!eventually(knows_all, 20s)) {
                throw std::runtime_error{"the sentinels do not find each other"};
            }
        }
        auto asked = master.connect_admin();
        if (!eventually([&] { return asked.command({"WAIT", "2", "100"}).is_integer(2); })) {
            throw std::runtime_error{"the replicas do not follow"};
        }
    }

    std::vector<std::string> urls() const {
        std::vector<std::string> all;
        for (const auto& each : sentinels_) {
            all.push_back(each->url());
        }
        return all;
    }
    sentinel& watcher(std::size_t i) { return *sentinels_[i]; }
    /// The port of the master, as a sentinel reports it.
    int master_port() {
        const auto answer = sentinels_[0]->connect_admin().command({"SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"});
        return answer.elements().size() == 2 ? std::stoi(answer.elements()[1].text()) : 0;
    }

    redis_server master{};

private:
    std::vector<std::unique_ptr<redis_server>> replicas_;
    std::vector<std::unique_ptr<sentinel>> sentinels_;
};

/// Refuses numbers below the highest that it has seen, and the highest one if it came from another client.
class fenced_counter {
public:
    bool add(std::uint64_t number, int who) {
        const std::lock_guard guard{mutex_};
        if (number < highest_ || (number == highest_ && who != whose_)) {
            return false;
        }
        highest_ = number;
        whose_ = who;
        ++value_;
        return true;
    }

private:
    std::mutex mutex_;
    std::uint64_t highest_ = 0;
    int whose_ = -1;
    int value_ = 0;
};

TEST(Sentinel, names_the_master) {
    replicated_set set;
    sentinel_connection redis{set.urls(), "mymaster"};
    redis_lock lock{redis, "k", {.ttl = 20s}};
    for (int i = 0; i < 3; ++i) {
        lock.lock();
        EXPECT_TRUE(set.master.connect_admin().exists("k"));
        lock.unlock();
    }
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_EQ(redis.address(), "master mymaster at 127.0.0.1:" + std::to_string(set.master.port()));

    // Dead and silent sentinels are skipped.
    set.watcher(0).suspend();
    set.watcher(1).kill9();
    sentinel_connection late{set.urls(), "mymaster", {.sentinels = {.connect_timeout = 50ms, .command_timeout = 50ms}}};
    fair_lock fair{late, "k", {.ttl = 20s}};
    EXPECT_TRUE(eventually([&] {
        std::error_code ec;
        return fair.try_lock_for(1s, ec);
    }));
    EXPECT_EQ(fair.release(), release_outcome::released);
    set.watcher(0).resume();
}

TEST(Sentinel, many_threads_use_it_at_once) {
    replicated_set set;
    sentinel_connection redis{set.urls(), "mymaster"};
    use_from_many_threads(redis);
}

TEST(Sentinel, failure_is_told_by_name_and_reason) {
    sentinel_connection nowhere{{"redis://127.0.0.1:1", "unix:///nowhere/at/all"}, "mymaster"};
    redis_lock lock{nowhere, "k"};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_NE(lock.last_error().find("master mymaster"), std::string::npos) << lock.last_error();
    EXPECT_NE(lock.last_error().find("127.0.0.1:1: "), std::string::npos) << lock.last_error();
    EXPECT_NE(lock.last_error().find("unix:/nowhere/at/all: "), std::string::npos) << lock.last_error();

    const redis_server master;
    const sentinel watcher{master.port(), 1};
    sentinel_connection stranger{{watcher.url()}, "another"};
    redis_lock other{stranger, "k"};
    other.lock(ec);
    EXPECT_EQ(ec, errc::refused) << "there is nothing to wait for";
    EXPECT_NE(other.last_error().find("does not know this master"), std::string::npos) << other.last_error();

    EXPECT_THROW((sentinel_connection{{}, "mymaster"}), std::system_error);
    EXPECT_THROW((sentinel_connection{{watcher.url()}, ""}), std::system_error);
    EXPECT_THROW((sentinel_connection{{"http://x"}, "mymaster"}), std::system_error);
    EXPECT_THROW((sentinel_connection{{watcher.url()}, "mymaster", {.master = {.command_timeout = 0ms}}}),
                 std::system_error);
}

/// A sentinel that always names the server at this port.
stub_server naming(int port) {
    return stub_server{[text = std::to_string(port)](const std::vector<std::string>& argv) {
        return argv.front() == "SENTINEL"
                   ? "*2\r\n$9\r\n127.0.0.1\r\n$" + std::to_string(text.size()) + "\r\n" + text + "\r\n"
                   : std::string{"-ERR unknown command\r\n"};
    }};
}

TEST(Sentinel, who_is_named_has_to_be_a_master_by_its_own_word) {
    const redis_server master;
    const redis_server replica{{.args = {"--replicaof", "127.0.0.1", std::to_string(master.port())}}};
    const stub_server liar = naming(replica.port());
    sentinel_connection redis{{liar.url_tcp()}, "mymaster"};
    redis_lock lock{redis, "k"};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_NE(lock.last_error().find("is not a master"), std::string::npos) << lock.last_error();
}

TEST(Sentinel, an_error_names_the_server_that_was_tried_and_not_the_last_master) {
    const redis_server master;
    const redis_server other{{.args = {"--requirepass", "another"}}};
    std::atomic<int> named{master.port()};
    const stub_server stale{[&](const resp::argv& words) {
        return words.front() == "SENTINEL"
                   ? reply::array({reply::string("127.0.0.1"), reply::string(std::to_string(named))})
                   : reply::error("ERR unknown command");
    }};
    sentinel_connection redis{{stale.url_tcp()}, "mymaster"};
    redis_lock lock{redis, "k"};
    lock.lock();
    lock.release();
    named = other.port();
    std::error_code ec;
    ASSERT_TRUE(eventually([&] {
        if (lock.try_lock(ec)) {
            lock.release(ec); // the connection may have gone to the other server just now
        }
        return ec && lock.last_error().ends_with("Authentication required.");
    }));
    EXPECT_PRED_FORMAT2(testing::IsSubstring, ':' + std::to_string(named) + ": NOAUTH", lock.last_error());
}

TEST(Sentinel, one_that_has_missed_a_failover_does_not_lead_a_connection_back_to_the_old_master) {
    const redis_server old;
    const redis_server master;
    sentinel right{master.port(), 1, {"sentinel config-epoch mymaster 1"}};
    const stub_server third = naming(master.port());
    std::atomic<int> checks{0};
    const stub_server stale{[&](const resp::argv& words) {
        if (words.front() != "SENTINEL") {
            return reply::error("ERR unknown command");
        }
        if (words.at(1) == "MASTER") {
            return reply::array(
                {reply::string("name"), reply::string("mymaster"), reply::string("config-epoch"), reply::string("0")});
        }
        ++checks;
        return reply::array({reply::string("127.0.0.1"), reply::string(std::to_string(old.port()))});
    }};
    const hiredis_options patient{.connect_timeout = 8s, .command_timeout = 8s};
    sentinel_connection redis{
        {right.url(), stale.url_tcp(), third.url_tcp()}, "mymaster", {.master = patient, .sentinels = patient}};
    redis_lock lock{redis, "k"};
    lock.lock();
    right.kill9();
    EXPECT_TRUE(eventually([&] { return !lock.extend() || !third.commands().empty(); }));
    EXPECT_GT(checks, 0);
    EXPECT_TRUE(lock.extend());
}

TEST(Sentinel, a_stale_one_does_not_keep_a_connection_at_a_master_without_replicas) {
    const redis_server master;
    const redis_server replica{{.args = {"--replicaof", "127.0.0.1", std::to_string(master.port())}}};
    ASSERT_TRUE(eventually([&] { return master.connect_admin().command({"WAIT", "1", "100"}).is_integer(1); }));
    for (const bool refuses_writes : {false, true}) {
        const redis_server old{{.args = {"--min-replicas-to-write", refuses_writes ? "1" : "0"}}};
        const stub_server stale = naming(old.port());
        const stub_server fresh = naming(master.port());
        sentinel_connection redis{{stale.url_tcp(), fresh.url_tcp()}, "mymaster"};
        redis_lock lock{redis, "k", {.replicas = refuses_writes ? 0 : 1}};
        std::error_code ec;
        EXPECT_TRUE(lock.try_lock_for(10s, ec)) << lock.last_error();
        EXPECT_EQ(lock.release(ec), release_outcome::released);
    }
}

// Others may still be there, because their sentinel is out of date.
TEST(Sentinel, an_undo_that_finds_a_new_master_frees_the_key_at_the_old_one_too) {
    const redis_server old;
    const redis_server master;
    const auto has_counted_replicas = [&] {
        return old.connect_admin().command({"INFO", "commandstats"}).text().contains("cmdstat_wait:");
    };
    const stub_server watcher{[&](const resp::argv& words) {
        const auto port = has_counted_replicas() ? master.port() : old.port();
        return words.front() == "SENTINEL"
                   ? reply::array({reply::string("127.0.0.1"), reply::string(std::to_string(port))})
                   : reply::error("ERR unknown command");
    }};
    const hiredis_options patient{.connect_timeout = 8s, .command_timeout = 8s};
    sentinel_connection redis{{watcher.url_tcp()}, "mymaster", {.master = patient, .sentinels = patient}};
    // WAIT takes so long that the next check is due at the undo.
    redis_lock lock{redis, "k", {.ttl = 10min, .replicas = 1, .replica_timeout = 600ms}};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_TRUE(has_counted_replicas());
    EXPECT_TRUE(eventually([&] { return old.connect_admin().command({"EXISTS", "k"}).is_integer(0); }));
}

TEST(Sentinel, a_stale_one_that_names_a_master_that_hangs_leaves_time_for_the_others) {
    redis_server old;
    const redis_server master;
    old.suspend();
    stub_server stale = naming(old.port());
    stub_server fresh = naming(master.port());
    const hiredis_options patient{.connect_timeout = 8s, .command_timeout = 8s};
    sentinel_connection redis{
        {stale.url_tcp(), fresh.url_tcp()}, "mymaster", {.master = patient, .sentinels = patient}};
    redis_lock lock{redis, "k"};
    EXPECT_TRUE(lock.try_lock_for(4s));
    old.resume();
}

TEST(Sentinel, credentials_are_those_of_each) {
    const redis_server master{{.args = {"--requirepass", "of the master"}}};
    const sentinel watcher{
        master.port(), 1, {"sentinel auth-pass mymaster \"of the master\"", "requirepass \"of the sentinel\""}};
    sentinel_connection redis{{watcher.url()},
                              "mymaster",
                              {.master = {.password = "of the master"}, .sentinels = {.password = "of the sentinel"}}};
    redis_lock lock{redis, "k"};
    EXPECT_TRUE(lock.try_lock());
    EXPECT_EQ(lock.release(), release_outcome::released);

    sentinel_connection wrong{{watcher.url()}, "mymaster", {.sentinels = {.password = "of the sentinel"}}};
    redis_lock refused{wrong, "k"};
    std::error_code ec;
    refused.lock(ec);
    EXPECT_EQ(ec, errc::refused) << "there is nothing to wait for";
    EXPECT_NE(refused.last_error().find("NOAUTH"), std::string::npos) << refused.last_error();

    sentinel_connection stranger{{watcher.url()}, "mymaster", {.master = {.password = "of the master"}}};
    redis_lock unheard{stranger, "k"};
    unheard.lock(ec);
    EXPECT_EQ(ec, errc::refused);
    EXPECT_NE(unheard.last_error().find("NOAUTH"), std::string::npos) << unheard.last_error();
}

TEST(SentinelSlow, clients_carry_on_when_the_master_dies) {
    replicated_set set;
    constexpr int clients = 4;
    fenced_counter resource;
    std::array<std::atomic<int>, clients> written{};
    std::array<std::atomic<int>, clients> late{};
    std::atomic<bool> over{false};
    {
        std::vector<std::jthread> threads;
        for (int who = 0; who < clients; ++who) {
            threads.emplace_back([&, who] {
                const auto me = static_cast<std::size_t>(who);
                sentinel_connection redis{set.urls(), "mymaster"};
                redis_lock lock{redis, "k", {.ttl = 2s, .fenced = true, .give_up_after = 60s}};
                while (!over) {
                    lock.lock();
                    (resource.add(lock.fence(), who) ? written : late)[me]++;
                    lock.unlock();
                }
            });
        }
        const auto all_have = [&](int more) {
            std::array<int, clients> before{};
            std::ranges::copy(written, before.begin());
            EXPECT_TRUE(eventually(
                [&] {
                    for (std::size_t i = 0; i < clients; ++i) {
                        if (written[i] < before[i] + more) {
                            return false;
                        }
                    }
                    return true;
                },
                60s));
        };
        all_have(5);
        set.master.kill9();
        EXPECT_TRUE(eventually([&] { return set.master_port() != set.master.port(); }, 60s));
        all_have(5);
        over = true;
    }
}

TEST(SentinelSlow, a_lease_is_renewed_at_the_next_master_after_a_planned_failover) {
    replicated_set set;
    sentinel_connection redis{set.urls(), "mymaster"};
    watchdog dog{redis};
    redis_lock leader{redis, "k", {.ttl = 6s, .watchdog = &dog, .replicas = 1}};
    leader.lock();
    ASSERT_TRUE(eventually([&] { return dog.count().renewals > 0; })); // over a connection to the old master
    set.watcher(0).connect_admin().command({"SENTINEL", "FAILOVER", "mymaster"});
    ASSERT_TRUE(eventually([&] { return set.master_port() != set.master.port(); }, 60s));
    admin next{set.master_port()};
    auto before = next.pttl("k");
    EXPECT_TRUE(eventually([&] {
        const auto now = next.pttl("k");
        return std::exchange(before, now) < now;
    })) << "the old master does not know yet that it was replaced, and has renewed it instead";
    EXPECT_TRUE(leader.owns_lock());
}

TEST(SentinelSlow, what_was_released_during_a_failover_is_free_at_the_next_master) {
    replicated_set set;
    sentinel_connection redis{set.urls(), "mymaster"};
    redis_lock lock{redis, "k", {.ttl = 1min}};
    const auto take_turn = [&] {
        lock.lock();
        lock.unlock();
    };
    take_turn();
    set.watcher(0).connect_admin().command({"SENTINEL", "FAILOVER", "mymaster"});
    while (set.master_port() == set.master.port()) {
        take_turn();
    }
    const auto begun = lease_clock::now();
    take_turn();
    EXPECT_LT(lease_clock::now() - begun, 30s) << "it had to wait for the end of a lease that nobody has";
}

TEST(SentinelSlow, a_program_that_ends_before_the_promoted_replica_is_named_leaves_no_key_there) {
    replicated_set set;
    sentinel_connection earlier{set.urls(), "mymaster"};
    redis_lock giver{earlier, "k", {.ttl = 1min, .replicas = 2}};
    giver.lock();
    auto old_master = set.master.connect_admin();
    set.watcher(2).connect_admin().command({"SENTINEL", "FAILOVER", "mymaster"}); // the others do not know of it yet
    ASSERT_TRUE(eventually([&] { return old_master.command({"ROLE"}).elements().at(2).elements().size() < 2; }));
    {
        sentinel_connection redis{set.urls(), "mymaster"};
        redis_lock lock{redis, "k", {.ttl = 1min}};
        ASSERT_TRUE(lock.adopt(giver.detach()));
        EXPECT_EQ(lock.release(), release_outcome::released);
    }
    ASSERT_TRUE(eventually([&] { return set.master_port() != set.master.port(); }, 60s));
    EXPECT_EQ(admin{set.master_port()}.pttl("k"), -2);
}

TEST(SentinelSlow, an_old_master_that_wakes_up_is_told_apart_by_the_numbers) {
    replicated_set set;
    hiredis_connection to_the_old{set.master.url_unix(), {.command_timeout = 10s}}; // does not ask the sentinels
    redis_lock first{to_the_old, "k", {.ttl = 30s, .fenced = true}};
    first.lock();
    EXPECT_EQ(first.release(), release_outcome::released);
    set.master.suspend();
    EXPECT_TRUE(eventually([&] { return set.master_port() != set.master.port(); }, 60s));

    sentinel_connection redis{set.urls(), "mymaster"};
    redis_lock second{redis, "k", {.ttl = 30s, .fenced = true}};
    second.lock();
    set.master.resume();
    std::error_code ec;
    const bool both = first.try_lock(ec); // the old master does not know yet that it was replaced
    EXPECT_TRUE(second.owns_lock());
    if (both) {
        EXPECT_NE(first.fence(), second.fence());
        fenced_counter resource;
        EXPECT_TRUE(resource.add(std::max(first.fence(), second.fence()), 2));
        EXPECT_FALSE(resource.add(std::min(first.fence(), second.fence()), 1));
    }
    // In the end the old master follows the new one, and refuses to lock.
    const auto follows = [&] {
        try {
            return set.master.connect_admin().info("role") == "slave";
        } catch (const std::runtime_error&) { // a server that becomes a replica disconnects its clients
            return false;
        }
    };
    EXPECT_TRUE(eventually(follows, 60s));
    redis_lock third{to_the_old, "other", {.ttl = 30s}};
    EXPECT_FALSE(third.try_lock(ec));
    EXPECT_EQ(ec, errc::refused) << third.last_error();
    EXPECT_EQ(second.release(), release_outcome::released);
}

TEST(SentinelSlow, a_watchdog_follows_the_master_too) {
    replicated_set set;
    sentinel_connection redis{set.urls(), "mymaster"};
    watchdog<sentinel_connection> dog{set.urls(), "mymaster"};
    redis_lock lock{redis, "k", {.ttl = 20s, .watchdog = &dog, .replicas = 2, .replica_timeout = 900ms}};
    lock.lock();
    set.master.kill9();
    EXPECT_TRUE(eventually([&] { return set.master_port() != set.master.port(); }, 60s));
    const auto renewed = dog.count().renewals;
    EXPECT_TRUE(eventually([&] { return dog.count().renewals > renewed; }, 60s));
    EXPECT_TRUE(lock.owns_lock());
    EXPECT_EQ(lock.release(), release_outcome::released);
}

// Waiting for them with the lock taken would look like a pause, after which the release waits for them again.
TEST(Sentinel, an_extra_connection_follows_the_shared_one_while_they_hang) {
    const redis_server master;
    const redis_server replica{{.args = {"--replicaof", "127.0.0.1", std::to_string(master.port())}}};
    sentinel names{master.port(), 1};
    sentinel_connection redis{std::vector{names.url()}, "mymaster"};
    ASSERT_TRUE((redis_lock{redis, "first"}.try_lock_for(20s)));
    names.suspend();
    auto admin = master.connect_admin();
    const auto has_waited_apart = [&] {
        redis_lock lock{redis, "k", {.replicas = 1}};
        std::error_code ec;
        lock.try_lock(ec);
        lock.release(ec); // so the last command of the shared connection is no WAIT
        return admin.command({"CLIENT", "LIST"}).text().contains("cmd=wait");
    };
    EXPECT_TRUE(eventually(has_waited_apart, 20s));
    names.resume();
}

TEST(Sentinel, a_lock_that_needs_replicas_leaves_a_master_that_has_lost_them) {
    const redis_server old_master;
    const redis_server new_master;
    const redis_server replica{{.args = {"--replicaof", "127.0.0.1", std::to_string(old_master.port())}}};
    const sentinel names{old_master.port(), 1};
    sentinel_connection redis{std::vector{names.url()}, "mymaster"};
    redis_lock lock{redis, "k", {.replicas = 1}};
    ASSERT_TRUE(lock.try_lock_for(20s));
    lock.release();
    // In a planned failover the old master goes on for a while, and says that it is one.
    replica.connect_admin().command({"REPLICAOF", "127.0.0.1", std::to_string(new_master.port())});
    auto admin = names.connect_admin();
    admin.command({"SENTINEL", "REMOVE", "mymaster"});
    admin.command({"SENTINEL", "MONITOR", "mymaster", "127.0.0.1", std::to_string(new_master.port()), "1"});
    EXPECT_TRUE(lock.try_lock_for(20s)) << lock.last_error();
    EXPECT_TRUE(new_master.connect_admin().command({"EXISTS", "k"}).is_integer(1));
}

} // namespace
} // namespace distlock::test
