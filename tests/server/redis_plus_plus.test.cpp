// SPDX-License-Identifier: MIT
#include <distlock/fair_lock.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/redis_plus_plus.hpp>
#include <distlock/watchdog.hpp>

#include "support/eventually.hpp"
#include "support/in_a_fork.hpp"
#include "support/server_test.hpp"
#include "support/stub_server.hpp"

#include <gtest/gtest.h>

#include <array>
#include <chrono>
#include <csignal>
#include <future>
#include <mutex>
#include <string>
#include <string_view>
#include <system_error>

namespace distlock {
namespace {

using namespace std::chrono_literals;
using namespace std::string_literals;
using test::run;

class RedisPlusPlus : public test::server_test {
protected:
    void TearDown() override { std::signal(SIGPIPE, before_); }

    sw::redis::Redis redis{server().url_unix()};
    redis_plus_plus conn{redis};

private:
    void (*before_)(int) = std::signal(SIGPIPE, SIG_IGN); // as its documentation asks for
};

TEST_F(RedisPlusPlus, LocksBesideTheCommandsOfTheProgram) {
    const std::array hello{"ECHO"s, "hello"s};
    EXPECT_EQ(run(conn, {"ECHO", "a\0b\r\n %s"s}), reply::string("a\0b\r\n %s"s));
    redis_lock lock{conn, "k", {.fenced = true}};
    const std::lock_guard guard{lock};
    EXPECT_EQ(text({"GET", "k"}), lock.token());
    const auto answer = redis.command(hello.begin(), hello.end());
    EXPECT_STREQ(answer->str, "hello");
    redis_plus_plus other{redis};
    redis_lock busy{other, "k"};
    EXPECT_FALSE(busy.try_lock());
}

TEST_F(RedisPlusPlus, AWaiterDoesNotKeepTheOwnerFromTheServer) {
    fair_lock owner{conn, "k"};
    owner.lock();
    auto waiter = std::async(std::launch::async, [&] {
        redis_plus_plus its{redis};
        fair_lock lock{its, "k"};
        const bool got = lock.try_lock_for(20s);
        return got && lock.release() == release_outcome::released;
    });
    EXPECT_TRUE(test::eventually([&] { return info("blocked_clients") == 1; }));
    EXPECT_TRUE(owner.extend()) << "while the waiter is blocked at the server";
    owner.unlock();
    EXPECT_TRUE(waiter.get());
}

TEST_F(RedisPlusPlus, WatchdogRenewsOverIt) {
    watchdog<redis_plus_plus> renewing{redis};
    redis_lock lock{conn, "k", {.ttl = 2s, .watchdog = &renewing}};
    const std::lock_guard guard{lock};
    EXPECT_TRUE(test::eventually([&] { return renewing.count().renewals > 0; }));
}

TEST_F(RedisPlusPlus, ALockRefusesAWatchdogOnItsOwnConnection) {
    watchdog renewing{conn};
    EXPECT_THROW((redis_lock{conn, "k", {.watchdog = &renewing}}), std::system_error);
}

TEST_F(RedisPlusPlus, AnErrorReplyIsAnAnswer) {
    const auto id = run(conn, {"CLIENT", "ID"});
    EXPECT_TRUE(run(conn, {"EVALSHA", std::string(40, '0'), "0"}).text().starts_with("NOSCRIPT "));
    EXPECT_TRUE(run(conn, {"EVAL", "return {err='SOLDOUT'}", "0"}).text().ends_with("SOLDOUT"));
    EXPECT_EQ(run(conn, {"CLIENT", "ID"}), id) << "and the connection stays";
}

TEST_F(RedisPlusPlus, RedirectionsKeepTheirCode) {
    for (const auto* const text : {"MOVED 3999 127.0.0.1:6381", "ASK 3999 127.0.0.1:6381"}) {
        const test::stub_server cluster{[&](const auto&) { return reply::error(text); }};
        sw::redis::Redis node{cluster.url_unix()};
        redis_plus_plus over{node};
        EXPECT_EQ(run(over, {"SET", "k", "v"}), reply::error(text));
    }
}

TEST_F(RedisPlusPlus, ARefusedLoginIsAnAnswer) {
    sw::redis::Redis stranger{server().url_unix() + "?password=wrong"};
    redis_plus_plus over{stranger};
    EXPECT_NE(run(over, {"PING"}).text().find("AUTH"), std::string::npos) << "the server has no password";
}

TEST_F(RedisPlusPlus, NothingIsSentWithoutAConnectionOrTime) {
    std::error_code ec;
    sw::redis::Redis nowhere{"unix:///nowhere/redis.sock"};
    redis_plus_plus over{nowhere};
    run(over, {"SET", "k", "v"}, ec);
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_NE(over.last_error().find("No such file"), std::string_view::npos) << over.last_error();
    run(conn, {"SET", "k", "v"}, ec, -1ms);
    EXPECT_EQ(ec, errc::unreachable);
    expect_no_keys();
}

TEST_F(RedisPlusPlus, ALateReplyNeverAnswersTheNextCommand) {
    sw::redis::Redis hasty{server().url_unix() + "?socket_timeout=100ms"};
    redis_plus_plus over{hasty};
    std::error_code ec;
    ASSERT_TRUE(test::eventually([&] { return run(over, {"ECHO", "first"}, ec).text() == "first"; }));
    suspend_server();
    run(over, {"ECHO", "late"}, ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_NE(over.last_error(), "");
    server().resume();
    ASSERT_TRUE(test::eventually([&] {
        const auto answer = run(over, {"ECHO", "next"}, ec);
        EXPECT_NE(answer.text(), "late");
        return !ec;
    }));
}

TEST_F(RedisPlusPlus, ConnectsAfreshAfterTroubleAndAfterDrop) {
    const auto first = run(conn, {"CLIENT", "ID"}).as_integer();
    ask({"CLIENT", "KILL", "ID", std::to_string(first)});
    std::error_code ec;
    run(conn, {"PING"}, ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    const auto second = run(conn, {"CLIENT", "ID"}).as_integer();
    conn.drop();
    const auto third = run(conn, {"CLIENT", "ID"}).as_integer();
    EXPECT_TRUE(first < second && second < third);

    redis_lock lock{conn, "k"};
    ask({"CLIENT", "KILL", "ID", std::to_string(third)});
    EXPECT_TRUE(lock.try_lock()) << "a lock does not need to be told";
}

TEST_F(RedisPlusPlus, AForkedChildHasAConnectionOfItsOwn) {
    const auto id = run(conn, {"CLIENT", "ID"}).as_integer();
    EXPECT_EQ(test::in_a_fork([&] {
                  std::error_code ec;
                  const auto its = run(conn, {"CLIENT", "ID"}, ec).as_integer();
                  return ec || its == id ? 1 : 0;
              }),
              0);
    EXPECT_EQ(run(conn, {"CLIENT", "ID"}).as_integer(), id);
}

} // namespace
} // namespace distlock
