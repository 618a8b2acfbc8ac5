// SPDX-License-Identifier: MIT
//
// A distlock::mutex with each kind of server, and with servers in trouble.
#include <distlock/mutex.hpp>

#include "support/certificates.hpp"
#include "support/eventually.hpp"
#include "support/net.hpp"
#include "support/redis_server.hpp"
#include "support/sentinel.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <latch>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

namespace distlock::test {
namespace {

const std::string visitors_login = "visitor:p%40ss:w,rd@";

/// Makes "visitor" the only user who may lock.
void admit_visitor(const redis_server& to) {
    auto asked = to.connect_admin();
    asked.command({"ACL", "SETUSER", "visitor", "on", ">p@ss:w,rd", "~*", "&*", "+@all"});
    asked.command({"ACL", "SETUSER", "default", "resetkeys"});
}

std::string host(int port) { return "127.0.0.1:" + std::to_string(port); }
/// Two hosts, of which the first one is down.
std::string hosts(int port) {
    static const auto nobody_listens = reserve_port();
    return host(port_of(nobody_listens)) + ',' + host(port);
}

void expect_lock(const std::string& url, const redis_server& at, const std::string& database = "0") {
    SCOPED_TRACE(url);
    const server redis{url};
    mutex orders{redis, "orders"};
    const std::lock_guard<mutex> guard{orders};
    auto asked = at.connect_admin();
    asked.command({"AUTH", "visitor", "p@ss:w,rd"});
    asked.command({"SELECT", database});
    EXPECT_TRUE(asked.command({"EXISTS", "orders"}).is_integer(1));
}

TEST(MutexUrls, one_server_and_the_master_that_sentinels_name) {
    const redis_server master;
    admit_visitor(master);
    expect_lock("redis://" + visitors_login + host(master.port()) + "/3", master, "3");
    expect_lock("unix://" + visitors_login + master.socket_path().string() + "?db=3", master, "3");

    const sentinel watcher{master.port(), 9};
    watcher.connect_admin().command({"ACL", "SETUSER", "default", "resetpass", ">a&b"});
    const auto named = "redis+sentinel://" + visitors_login + hosts(watcher.port()) + "/mymaster";
    expect_lock(named + "?sentinel_password=a%26b", master);
    expect_lock(named + "/3?sentinel_user=default&sentinel_password=a%26b", master, "3");
}

TEST(MutexUrls, tls_and_clusters) {
    authority trusted;
    auto options = trusted.server();
    options.cluster = true;
    options.args.insert(options.args.end(), {"--tls-cluster", "yes"});
    const redis_server node{options};
    node.connect_admin().command({"CLUSTER", "ADDSLOTSRANGE", "0", "16383"});
    admit_visitor(node);
    expect_lock("rediss://" + visitors_login + host(node.port()) + "?ca_file=" + trusted.ca_file(), node);
    const auto cluster = "rediss+cluster://" + visitors_login + hosts(node.port());
    expect_lock(cluster + "?server_name=localhost&ca_file=" + trusted.ca_file(), node);
    expect_lock(cluster + "/?ca_directory=" + trusted.ca_directory(), node);
}

TEST(MutexCancel, lets_nobody_in_when_the_owner_unlocks_just_afterwards) {
    const redis_server there;
    for (int round = 0; round < 5; ++round) {
        server redis{there.url_unix()};
        mutex orders{redis, "orders" + std::to_string(round)};
        orders.lock();
        constexpr int many = 8;
        std::latch have_begun{many};
        std::vector<std::jthread> waiters(many);
        for (auto& each : waiters) {
            each = std::jthread{[&] {
                have_begun.count_down();
                EXPECT_THROW(const std::lock_guard<mutex> guard{orders}, std::system_error);
            }};
        }
        have_begun.wait();
        redis.cancel_waits();
        orders.unlock();
    }
}

TEST(MutexRelease, says_whether_the_mutex_was_ours_until_then) {
    const redis_server there;
    const server redis{there.url_unix()};
    mutex_options how;
    how.on_loss = [](loss_reason) { ADD_FAILURE() << "the caller may hold what this needs"; };
    mutex orders{redis, "orders", how};
    EXPECT_FALSE(orders.release());
    orders.lock();
    there.connect_admin().command({"DEL", "orders"});
    EXPECT_FALSE(orders.release());
    orders.lock();
    EXPECT_TRUE(orders.release());
    EXPECT_TRUE(there.connect_admin().command({"EXISTS", "orders"}).is_integer(0));
}

TEST(MutexRelease, tries_again_while_the_server_refuses) {
    const redis_server there;
    const server redis{there.url_unix()};
    mutex orders{redis, "orders"};
    orders.lock();
    auto asked = there.connect_admin();
    asked.command({"CONFIG", "SET", "min-replicas-to-write", "1"});
    const std::jthread mends{[&] {
        EXPECT_TRUE(eventually([&] { return std::stoi(asked.info("total_error_replies")) > 1; }));
        asked.command({"CONFIG", "SET", "min-replicas-to-write", "0"});
    }};
    EXPECT_TRUE(orders.release());
}

TEST(MutexRelease, waits_for_an_unlock_that_has_not_got_through) {
    const redis_server there;
    const server redis{there.url_unix()};
    mutex orders{redis, "orders"};
    orders.lock();
    auto asked = there.connect_admin();
    asked.command({"CONFIG", "SET", "min-replicas-to-write", "1"});
    orders.unlock();
    const std::jthread mends{[&] {
        EXPECT_TRUE(eventually([&] { return std::stoi(asked.info("total_error_replies")) > 1; }));
        asked.command({"CONFIG", "SET", "min-replicas-to-write", "0"});
    }};
    EXPECT_FALSE(orders.release());
    EXPECT_TRUE(there.connect_admin().command({"EXISTS", "orders"}).is_integer(0));
}

TEST(MutexRelease, outlasts_a_restart) {
    redis_server there;
    const server redis{there.url_unix()};
    mutex orders{redis, "orders"};
    orders.lock();
    there.connect_admin().command({"SAVE"});
    there.kill9();
    const std::jthread mends{[&] { there.start(); }};
    EXPECT_TRUE(orders.release());
}

} // namespace
} // namespace distlock::test
