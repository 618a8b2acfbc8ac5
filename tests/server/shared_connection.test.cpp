// SPDX-License-Identifier: MIT
//
// One connection for all threads: whatever one thread does or runs into, the others are not affected.
#include "support/allocations.hpp"
#include "support/eventually.hpp"
#include "support/in_a_fork.hpp"
#include "support/redis_server.hpp"
#include "support/server_test.hpp"

#include <distlock/distlock.hpp>
#include <distlock/hiredis.hpp>

#include <gtest/gtest.h>

#include <array>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <deque>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

class SharedConnection : public server_test {
protected:
    using lock_type = redis_lock<hiredis_connection>;

    static lease_clock::duration since(lease_clock::time_point begun) { return lease_clock::now() - begun; }
};

TEST_F(SharedConnection, locks_that_end_together_wait_together_for_a_server_that_hangs) {
    for (const bool is_connected : {true, false}) {
        redis_server hanging;
        hiredis_connection redis{hanging.url_unix()};
        std::deque<lock_type> locks;
        for (int i = 0; i < 10; ++i) {
            locks.emplace_back(redis, std::to_string(i)).lock();
        }
        hanging.suspend();
        if (!is_connected) {
            redis.drop();
        }
        const auto begun = lease_clock::now();
        locks.clear();
        EXPECT_LT(since(begun), 800ms) << "100 ms on a quiet machine, and a second if each waited for itself";
        hanging.resume();
    }
}

// For the thread sanitizer: a thread that is woken with its failure must not look at the connection while the next one fails.
TEST_F(SharedConnection, threads_fail_together_while_the_server_is_down) {
    redis_server gone;
    hiredis_connection redis{gone.url_unix()};
    gone.stop();
    std::vector<std::jthread> threads;
    for (int i = 0; i < 8; ++i) {
        threads.emplace_back([&redis, i] {
            lock_type lock{redis, std::to_string(i)};
            std::error_code ec;
            for (int tries = 0; tries < 60; ++tries) {
                EXPECT_FALSE(lock.try_lock(ec));
                EXPECT_EQ(ec, errc::unreachable);
            }
        });
    }
}

TEST_F(SharedConnection, a_wait_that_ends_while_writes_are_paused_does_not_crash_the_server) {
    redis_server pausing;
    auto control = pausing.connect_admin();
    hiredis_connection redis{pausing.url_unix()};
    const std::array<std::string_view, 3> pop{"BLPOP", "k", "0"};
    std::error_code ec;
    // This opens both connections, which the pause would hold up.
    ASSERT_TRUE(eventually([&] { return redis.await(pop, lease_clock::now() + 50ms, ec).is_nil() && !ec; }));
    control.command({"CLIENT", "PAUSE", "60000", "WRITE"});
    redis.await(pop, lease_clock::now() + 50ms, ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(control.command({"CLIENT", "UNPAUSE"}).text(), "OK");
}

// The program may have ended by then, or may need no lock for a long time.
TEST_F(SharedConnection, what_a_server_that_hung_grants_too_late_it_also_takes_back) {
    for (const bool is_over_tcp : {true, false}) {
        for (const bool ends : {true, false}) {
            redis_server hanging;
            std::optional<hiredis_connection> redis{
                std::in_place, is_over_tcp ? "redis://127.0.0.1:" + std::to_string(hanging.port()) : hanging.url_unix(),
                hiredis_options{.connect_timeout = 500ms, .command_timeout = 100ms}};
            std::optional<lock_type> lock{std::in_place, *redis, "k"};
            lock->lock();
            lock->release();
            hanging.suspend();
            std::error_code ec;
            EXPECT_FALSE(lock->try_lock_for(300ms, ec));
            EXPECT_EQ(ec, errc::unknown_outcome);
            if (ends) {
                lock.reset();
                redis.reset();
            }
            hanging.resume();
            auto asked = hanging.connect_admin();
            EXPECT_TRUE(eventually([&] { return !asked.exists("k"); }, 5s)) << is_over_tcp << ends;
        }
    }
}

TEST_F(SharedConnection, a_release_without_an_answer_is_carried_out_later) {
    redis_server hanging;
    hiredis_connection redis{hanging.url_unix(), {.connect_timeout = 100ms, .command_timeout = 100ms}};
    lock_type lock{redis, "k"};
    lock.lock();
    hanging.suspend();
    std::error_code ec;
    EXPECT_FALSE(lock.extend(ec)) << "this costs the connection";
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, errc::unknown_outcome);
    hanging.resume();
    auto asked = hanging.connect_admin();
    EXPECT_TRUE(eventually([&] { return !asked.exists("k"); }, 5s));
    EXPECT_EQ(lock.release(ec), release_outcome::released);
}

TEST_F(SharedConnection, a_refused_release_is_repeated_by_a_command_that_blocks) {
    redis_server own;
    auto admin = own.connect_admin();
    hiredis_connection redis{own.url_unix()};
    lock_type lock{redis, "k", {.ttl = 1h}};
    lock.lock();
    admin.command({"CONFIG", "SET", "min-replicas-to-write", "1"});
    lock.unlock();
    EXPECT_EQ(lock.last_release(), release_outcome::unknown);
    admin.command({"CONFIG", "SET", "min-replicas-to-write", "0"});
    EXPECT_TRUE(eventually([&] {
        std::error_code ec;
        redis.await(std::array<std::string_view, 3>{"BLPOP", "jobs", "0.01"}, lease_clock::now() + 1s, ec);
        return !admin.exists("k");
    }));
}

TEST_F(SharedConnection, a_stop_is_heard_while_the_server_hangs) {
    redis_server hanging;
    hiredis_connection redis{hanging.url_unix(), {.connect_timeout = 20s, .command_timeout = 20s}};
    run(redis, {"PING"});
    hanging.suspend();
    std::stop_source stop;
    std::atomic<int> waiting{0};
    std::vector<std::jthread> all;
    for (int i = 0; i < 20; ++i) {
        all.emplace_back([&, key = std::to_string(i)] {
            lock_type lock{redis, key};
            std::error_code ec;
            ++waiting;
            lock.lock(stop.get_token(), ec);
            EXPECT_TRUE(ec == errc::cancelled || ec == errc::unknown_outcome) << ec.message();
        });
    }
    ASSERT_TRUE(eventually([&] { return waiting == 20; }));
    const auto begun = lease_clock::now();
    stop.request_stop();
    all.clear();
    EXPECT_LT(since(begun), 10s) << "50 ms on a quiet machine, and nobody waits for a time-out";
    hanging.resume();
}

TEST_F(SharedConnection, an_unlock_needs_no_new_connection) {
    redis_server full{{.args = {"--maxclients", "6"}}};
    hiredis_connection redis{full.url_unix()};
    lock_type lock{redis, "k"};
    lock.lock();
    std::deque<hiredis_connection> others;
    for (int i = 0; i < 8; ++i) {
        std::error_code ec;
        run(others.emplace_back(full.url_unix()), {"PING"}, ec);
    }
    lock.unlock();
    EXPECT_EQ(lock.last_release(), release_outcome::released);
}

// The server may have become a replica, which refuses to block for writes. Another one may have its name now.
TEST_F(SharedConnection, after_a_refused_wait_its_connection_is_made_anew) {
    hiredis_connection redis{server().url_unix()};
    ask({"SET", "k", "of another type"});
    std::error_code ec;
    const std::array<std::string_view, 3> waits{"BLPOP", "k", "1"};
    EXPECT_TRUE(redis.await(waits, lease_clock::now() + 20s, ec).is_error());
    const auto logins = commands("client|info");
    EXPECT_TRUE(redis.await(waits, lease_clock::now() + 20s, ec).is_error());
    EXPECT_EQ(commands("client|info"), logins + 1);
    ask({"DEL", "k"});
}

TEST_F(SharedConnection, credentials_may_take_longer_than_connecting_may) {
    hiredis_connection redis{server().url_unix(), {.connect_timeout = 50ms, .credentials = [] {
                                                       const auto until = lease_clock::now() + 100ms;
                                                       lease_clock::sleep_until(until);
                                                       return credentials{};
                                                   }}};
    lock_type lock{redis, "k"};
    std::error_code ec;
    EXPECT_TRUE(lock.try_lock(ec)) << lock.last_error();
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(SharedConnection, a_forked_child_that_closes_what_it_inherited_keeps_its_own_files) {
    hiredis_connection redis{server().url_unix()};
    redis_lock lock{redis, "k"};
    lock.lock();
    lock.unlock();
    EXPECT_EQ(in_a_fork([&] {
                  constexpr int most = 256;
                  for (int fd = 3; fd < most; ++fd) {
                      ::close(fd);
                  }
                  std::vector<int> files; // which get the numbers of the parent's sockets
                  for (int i = 3; i < most; ++i) {
                      files.push_back(::open("/dev/null", O_WRONLY | O_CLOEXEC));
                  }
                  lock.lock();
                  lock.unlock();
                  return std::ranges::all_of(files,
                                             [](int fd) {
                                                 struct stat found{};
                                                 return ::fstat(fd, &found) == 0 && S_ISCHR(found.st_mode);
                                             })
                             ? 0
                             : 1;
              }),
              0);
}

TEST_F(SharedConnection, a_forked_child_sends_nothing_of_its_parents) {
    if (!allocations_are_ours) {
        GTEST_SKIP() << "in a child of a process with threads a sanitizer's malloc() may wait for ever";
    }
    hiredis_connection redis{server().url_unix()};
    std::atomic<int> rounds{0};
    std::jthread busy{[&](const std::stop_token& stop) {
        while (!stop.stop_requested()) {
            run(redis, {"INCR", "rounds"});
            ++rounds;
        }
    }};
    for (int i = 0; i < 100; ++i) {
        const int before = rounds;
        EXPECT_EQ(in_a_fork([&] {
                      std::error_code ec;
                      return run(redis, {"PING"}, ec).is_status("PONG") ? 0 : 1;
                  }),
                  0);
        ASSERT_TRUE(eventually([&] { return rounds > before; }));
    }
    busy.request_stop();
    busy.join();
    EXPECT_EQ(run(redis, {"GET", "rounds"}).text(), std::to_string(rounds)) << "each command was carried out once";
    ask({"DEL", "rounds"});
}

} // namespace
} // namespace distlock::test
