// SPDX-License-Identifier: MIT
//
// What the URL of a distlock::server means: the lock is on the server and in the database that it names, and the client
// logs in as its user.
#include <distlock/mutex.hpp>

#include "support/certificates.hpp"
#include "support/eventually.hpp"
#include "support/fault_proxy.hpp"
#include "support/net.hpp"
#include "support/redis_server.hpp"
#include "support/sentinel.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <latch>
#include <memory>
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
    asked.command({"ACL", "SETUSER", "visitor", "on", ">p@ss:w,rd", "~*", "+@all"});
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
    server redis{url};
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
    expect_lock(named.substr(0, named.size() - 1) + "%72?sentinel_password=a%26b", master); // the name's last letter
    expect_lock(named + "/3?sentinel_user=default&sentinel_password=a%26b", master, "3");
}

/// Expects an error that has `cure` in it, and does not show the password, which is "secret".
void expect_refusal(const char* url, const char* cure) {
    try {
        const server redis{url};
        ADD_FAILURE() << "accepted " << url;
    } catch (const std::system_error& error) {
        const std::string text = error.what();
        EXPECT_EQ(error.code(), errc::invalid_argument) << text;
        EXPECT_EQ(text.find("secret"), std::string::npos) << text;
        EXPECT_NE(text.find(cure), std::string::npos) << text;
    }
}

TEST(MutexUrls, parameters_are_not_taken_for_the_name_of_the_master) {
    expect_refusal("redis+sentinel://127.0.0.1?master_name=m&password=secret", "parameter that is unknown");
}

TEST(MutexUrls, a_password_with_a_slash_is_not_taken_for_the_name_of_the_master) {
    expect_refusal("redis+sentinel://127.0.0.1:1/secret@127.0.0.1:1", "%2F");
    EXPECT_NO_THROW(server{"redis+sentinel://127.0.0.1:1/a%40b?sentinel_password=c@d"});
}

TEST(MutexUrls, a_password_with_a_question_mark_is_not_shown) {
    expect_refusal("rediss://:a?ca_file=secret@127.0.0.1:1", "%3F");
    expect_refusal("rediss+cluster://me:a?key_file=secret@127.0.0.1:1", "%3F");
    expect_refusal("rediss+sentinel://me:?ca_file=secret@127.0.0.1:1/m", "%3F");
    for (const std::string where : {"127.0.0.1:1", "[::1]", ":p@[::1]", "127.0.0.1:1/2"}) {
        EXPECT_NO_THROW(server{"rediss://" + where + "?server_name=a@b"}) << where;
    }
}

// As from a variable that is not set.
TEST(MutexUrls, an_empty_list_of_authorities_does_not_mean_those_of_the_system) {
    expect_refusal("rediss://127.0.0.1:1?ca_file=", "leave it out");
    expect_refusal("rediss://127.0.0.1:1?ca_directory=", "leave it out");
    const authority trusted;
    EXPECT_NO_THROW(server{"rediss://127.0.0.1:1?ca_file=&ca_directory=" + trusted.ca_directory()});
}

TEST(MutexUrls, parameters_of_tls_need_its_scheme) {
    for (const std::string name : {"ca_file", "ca_directory", "certificate_file", "key_file", "server_name"}) {
        expect_refusal(("redis://127.0.0.1:1?" + name + "=secret").c_str(), "rediss://");
    }
}

TEST(MutexUrls, the_path_of_a_socket_is_not_taken_for_a_password) { EXPECT_NO_THROW(server{"unix:/dir/a@b:1"}); }

TEST(MutexUrls, are_not_cut_at_a_zero_octet) {
    EXPECT_THROW(server{std::string{"redis://127.0.0.1:1"} + '\0' + "/3"}, std::system_error);
}

TEST(MutexUrls, connections_can_be_limited) {
    const redis_server there;
    auto asked = there.connect_admin();
    asked.command({"SET", "orders", "another owner"});
    server redis{there.url_unix() + "?connections=1"};
    mutex orders{redis, "orders"};
    const std::jthread waiter{[&] { const std::lock_guard<mutex> guard{orders}; }};
    for (int i = 0; i < 3; ++i) { // it would have connected between two questions
        asked.command({"CONFIG", "RESETSTAT"});
        EXPECT_TRUE(eventually(
            [&] { return asked.command({"INFO", "commandstats"}).text().find("cmdstat_zadd") != std::string::npos; }));
    }
    EXPECT_NE(asked.command({"INFO", "clients"}).text().find("connected_clients:2\r"), std::string::npos);
    asked.command({"DEL", "orders"});
    for (const auto* const bad : {"0", "-1", "many", ""}) {
        EXPECT_THROW(server{there.url_unix() + "?connections=" + bad}, std::system_error) << bad;
    }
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

TEST(MutexEnd, is_soon_even_if_a_server_that_hangs_takes_no_more_releases) {
    redis_server hanging;
    server redis{hanging.url_unix()};
    std::vector<std::unique_ptr<mutex>> held;
    for (int i = 0; i < 400; ++i) { // their releases do not fit into the socket's buffer
        held.push_back(std::make_unique<mutex>(redis, "k" + std::to_string(i)));
        held.back()->lock();
    }
    hanging.suspend();
    std::chrono::steady_clock::duration longest{};
    while (!held.empty()) {
        const auto begun = std::chrono::steady_clock::now();
        held.pop_back();
        longest = std::max(longest, std::chrono::steady_clock::now() - begun);
    }
    hanging.resume();
    EXPECT_LT(longest, std::chrono::seconds{1})
        << "0.1 s, and what a busy machine needs; a command time-out would be longer";
}

TEST(MutexEnd, leaves_the_key_to_another_thread_even_after_an_unanswered_renewal) {
    const redis_server there;
    fault_proxy proxy{there};
    {
        server redis{proxy.url_unix()};
        mutex_options how;
        how.ttl = std::chrono::seconds{6};
        mutex orders{redis, "orders", how};
        std::thread{[&] { orders.lock(); }}.join();
        const auto before = proxy.traffic().count("EVALSHA");
        proxy.on(at_command::word("EVALSHA"), fault::lose_reply());
        ASSERT_TRUE(proxy.wait_for([&](const proxy_traffic& seen) { return seen.count("EVALSHA") > before; }));
    }
    EXPECT_TRUE(there.connect_admin().command({"EXISTS", "orders"}).is_integer(1));
}

TEST(MutexCancel, fails_a_try_that_waits_for_the_server) {
    redis_server there;
    fault_proxy proxy{there};
    server redis{proxy.url_unix()};
    mutex orders{redis, "orders"};
    orders.lock();
    orders.release();
    there.suspend();
    const auto before = proxy.traffic().count("SET");
    const std::jthread cancels{[&] {
        EXPECT_TRUE(proxy.wait_for([&](const proxy_traffic& seen) { return seen.count("SET") > before; }));
        redis.cancel_waits();
        there.resume();
    }};
    EXPECT_THROW(static_cast<void>(orders.try_lock()), std::system_error);
}

TEST(MutexCancel, lets_nobody_in_when_the_owner_unlocks_just_afterwards) {
    const redis_server there;
    for (int round = 0; round < 20; ++round) {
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
    server redis{there.url_unix()};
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
    server redis{there.url_unix()};
    mutex orders{redis, "orders"};
    orders.lock();
    auto asked = there.connect_admin();
    asked.command({"CONFIG", "SET", "min-replicas-to-write", "1"});
    const std::jthread mends{[&] {
        EXPECT_TRUE(eventually([&] { return std::stoi(asked.info("total_error_replies")) > 5; }));
        asked.command({"CONFIG", "SET", "min-replicas-to-write", "0"});
    }};
    EXPECT_TRUE(orders.release());
}

TEST(MutexRelease, waits_for_an_unlock_that_has_not_got_through) {
    const redis_server there;
    server redis{there.url_unix()};
    mutex orders{redis, "orders"};
    orders.lock();
    auto asked = there.connect_admin();
    asked.command({"CONFIG", "SET", "min-replicas-to-write", "1"});
    orders.unlock();
    const std::jthread mends{[&] {
        EXPECT_TRUE(eventually([&] { return std::stoi(asked.info("total_error_replies")) > 5; }));
        asked.command({"CONFIG", "SET", "min-replicas-to-write", "0"});
    }};
    EXPECT_FALSE(orders.release());
    EXPECT_TRUE(there.connect_admin().command({"EXISTS", "orders"}).is_integer(0));
}

TEST(MutexRelease, is_false_if_the_server_has_lost_the_mutex_and_the_first_try_is_not_answered) {
    const redis_server there;
    fault_proxy proxy{there};
    server redis{proxy.url_unix()};
    mutex orders{redis, "orders"};
    orders.lock();
    there.connect_admin().command({"DEL", "orders"});
    proxy.on(at_command::word("EVAL"), fault::lose_request());
    EXPECT_FALSE(orders.release());
}

} // namespace
} // namespace distlock::test
