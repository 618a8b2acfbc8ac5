// SPDX-License-Identifier: MIT
#include "support/allocations.hpp"
#include "support/eventually.hpp"
#include "support/fault_proxy.hpp"
#include "support/in_a_fork.hpp"
#include "support/misuse.hpp"
#include "support/server_test.hpp"

#include <distlock/distlock.hpp>
#include <distlock/pool.hpp>

#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <functional>
#include <mutex>
#include <optional>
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

class Pool : public server_test {
protected:
    void SetUp() override {
        if (!server().is_running()) {
            server().start();
        }
    }
    void TearDown() override { expect_no_keys(); }

    /// The time-outs are long, because replies come late on a busy machine and no test is about that.
    static hiredis_options patient() { return {.connect_timeout = patience, .command_timeout = patience}; }

    /// How many clients the server has blocked.
    std::int64_t blocked() { return info("blocked_clients"); }
};

TEST_F(Pool, serves_all_threads_over_one_connection) {
    pool redis{server().url_unix(), patient(), {.size = 8}};
    constexpr int threads = 64;
    constexpr int rounds = 10;
    int counter = 0; // guarded only by the lock
    const auto connections_before = info("total_connections_received");
    {
        std::vector<std::jthread> all;
        for (int i = 0; i < threads; ++i) {
            all.emplace_back([&] {
                for (int round = 0; round < rounds; ++round) {
                    redis_lock lock{redis, "k"};
                    const std::lock_guard guard{lock};
                    ++counter;
                }
            });
        }
    }
    EXPECT_EQ(counter, threads * rounds);
    EXPECT_EQ(info("total_connections_received") - connections_before, 2) << "one waits at the server, for all";
}

TEST_F(Pool, a_lock_that_its_thread_has_just_released_is_free) {
    pool redis{server().url_unix(), patient(), {.size = 4}};
    std::vector<std::jthread> all;
    for (int i = 0; i < 16; ++i) {
        all.emplace_back([&, key = "k" + std::to_string(i)] {
            for (int round = 0; round < 200; ++round) {
                redis_lock lock{redis, key}; // a new one each time, perhaps over another connection
                ASSERT_TRUE(lock.try_lock()) << "in round " << round;
                lock.unlock();
            }
        });
    }
}

TEST_F(Pool, tells_what_became_of_a_release_whoever_read_the_answer) {
    pool redis{server().url_unix(), patient(), {.size = 1}};
    redis_lock lock{redis, "a"};
    redis_lock other{redis, "b"};
    lock.lock();
    lock.unlock();
    EXPECT_TRUE(other.try_lock());
    other.unlock();
    const auto before = commands("eval") + commands("evalsha");
    EXPECT_EQ(lock.last_release(), release_outcome::released);
    EXPECT_EQ(other.last_release(), release_outcome::released);
    EXPECT_EQ(commands("eval") + commands("evalsha"), before);
}

TEST_F(Pool, more_fair_waiters_than_connections_all_have_their_turn) {
    for (const std::size_t size : {1U, 2U, 4U}) {
        pool redis{server().url_unix(), patient(), {.size = size}};
        fair_lock held{redis, "k"};
        held.lock();
        std::atomic<int> served{0};
        std::vector<std::jthread> waiters;
        for (int i = 0; i < 6; ++i) {
            waiters.emplace_back([&] {
                fair_lock lock{redis, "k"};
                const std::lock_guard guard{lock};
                ++served;
            });
        }
        // One waiter blocks at the server for all of them, if there is a second connection for it.
        ASSERT_TRUE(eventually([&] { return blocked() == (size > 1 ? 1 : 0); }));
        EXPECT_TRUE(held.extend()) << "one connection is for all commands that do not wait";
        held.unlock();
        waiters.clear();
        EXPECT_EQ(served, 6);
    }
}

// Who waits behind another thread asks only at the deadline, and has no answer of its own to judge by how long one takes.
TEST_F(Pool, a_timed_wait_behind_others_ends_with_busy_however_far_the_server_is_away) {
    fault_proxy distance{server()};
    distance.on(at_command::every(), fault::delay_reply(250ms));
    ask({"SET", "far", "theirs"});
    pool redis{distance.url_unix()};
    std::vector<std::jthread> threads;
    for (int i = 0; i < 4; ++i) {
        threads.emplace_back([&] {
            redis_lock lock{redis, "far"};
            for (int n = 0; n < 2; ++n) {
                std::error_code ec;
                EXPECT_FALSE(lock.try_lock_for(600ms, ec));
                EXPECT_FALSE(ec) << lock.last_error();
            }
        });
    }
    threads.clear();
    ask({"DEL", "far"});
}

TEST_F(Pool, a_fair_waiter_without_a_connection_hears_a_stop) {
    pool redis{server().url_unix(), patient(), {.size = 1}};
    fair_lock held{redis, "k"};
    const std::lock_guard guard{held};
    std::stop_source stop;
    std::error_code ec;
    std::jthread waiter{[&] {
        fair_lock lock{redis, "k"};
        lock.lock(stop.get_token(), ec);
    }};
    ASSERT_TRUE(eventually([&] { return number({"ZCARD", "k:distlock.waiting{k}"}) == 1; }));
    stop.request_stop();
    waiter.join();
    EXPECT_EQ(ec, errc::cancelled);
}

TEST_F(Pool, outlives_its_server) {
    pool redis{server().url_unix(), {}, {.size = 4}};
    std::atomic<int> granted{0};
    std::vector<std::jthread> all;
    for (int i = 0; i < 16; ++i) {
        all.emplace_back([&, key = "k" + std::to_string(i)](const std::stop_token& stop) {
            redis_lock lock{redis, key, {.ttl = 1s}};
            for (std::error_code ec; !stop.stop_requested();) {
                if (lock.try_lock_for(100ms, ec)) {
                    ++granted;
                }
                lock.unlock();
            }
        });
    }
    ASSERT_TRUE(eventually([&] { return granted > 100; }));
    server().kill9();
    server().start();
    const int before = granted;
    EXPECT_TRUE(eventually([&] { return granted > before + 100; }));
}

TEST_F(Pool, a_forked_child_has_connections_of_its_own) {
    if (!allocations_are_ours) {
        GTEST_SKIP() << "in a child of a process with threads a sanitizer's malloc() may wait for ever";
    }
    pool redis{server().url_unix(), patient(), {.size = 4}};
    std::vector<std::jthread> busy; // may be doing anything when the process forks
    for (int i = 0; i < 4; ++i) {
        busy.emplace_back([&, key = "k" + std::to_string(i)](const std::stop_token& stop) {
            while (!stop.stop_requested()) {
                redis_lock lock{redis, key};
                EXPECT_TRUE(lock.try_lock());
            }
        });
    }
    redis_lock held{redis, "held"};
    held.lock();
    for (int i = 0; i < 5; ++i) {
        EXPECT_EQ(in_a_fork([&] {
                      redis_lock lock{redis, "child"};
                      if (held.owns_lock() || !lock.try_lock()) {
                          return 1;
                      }
                      held.unlock();
                      lock.unlock();
                      return held.try_lock() ? 2 : 0;
                  }),
                  0);
    }
    EXPECT_TRUE(held.extend());
    held.unlock();
}

TEST_F(Pool, may_go_before_its_locks) {
    std::optional<pool<>> redis{std::in_place, server().url_unix(), patient(), pool_options{.size = 2}};
    redis_lock held{*redis, "k"};
    held.lock();
    std::vector<std::jthread> waiters;
    std::atomic<int> begun{0};
    for (int i = 0; i < 8; ++i) {
        waiters.emplace_back([&] {
            redis_lock lock{*redis, "k"};
            ++begun;
            const std::lock_guard guard{lock};
        });
    }
    ASSERT_TRUE(eventually([&] { return begun == 8; }));
    redis.reset();
    held.unlock();
}

TEST_F(Pool, a_watchdog_renews_over_it_however_many_wait) {
    pool redis{server().url_unix(), patient(), {.size = 2}};
    watchdog dog{redis};
    fair_lock held{redis, "k", {.ttl = 2s, .watchdog = &dog}};
    held.lock();
    std::vector<std::jthread> waiters;
    for (int i = 0; i < 4; ++i) {
        waiters.emplace_back([&] {
            fair_lock lock{redis, "k"};
            const std::lock_guard guard{lock};
        });
    }
    EXPECT_TRUE(eventually([&] { return dog.count().renewals >= 2; }));
    EXPECT_TRUE(held.owns_lock());
    held.unlock();
}

TEST_F(Pool, is_made_of_other_transports_too) {
    pool redis{hiredis_connection{server().url_tcp(), patient()}, {.size = 2}};
    redis_lock lock{redis, "k"};
    lock.lock();
    EXPECT_EQ(inspect(redis, "k")->token, lock.token());
    EXPECT_NE(lock.last_error().find("127.0.0.1"), std::string::npos);
    lock.unlock();
}

TEST_F(Pool, a_lock_that_threads_share_tells_them_so) {
    pool redis{server().url_unix(), patient(), {.size = 2}};
    redis_lock lock{redis, "k"};
    share_one_lock(lock);
    hiredis_connection own{server().url_unix(), patient()};
    redis_lock other{own, "k"};
    share_one_lock(other);
}

TEST_F(Pool, a_retry_policy_may_use_the_lock_that_asks_it) {
    pool redis{server().url_unix(), patient(), {.size = 2}};
    redis_lock other{redis, "k"};
    other.lock();
    std::function<void()> use;
    redis_lock lock{redis, "k", {}, [&use](const retry::attempt&) {
                        use();
                        return 1ms;
                    }};
    use = [&lock] {
        lock.unlock();
        (void)lock.last_release();
    };
    EXPECT_FALSE(lock.try_lock_for(50ms));
}

TEST_F(Pool, who_is_told_of_a_release_may_lock_again) {
    struct : observer {
        std::function<void()> act;
        void released(std::string_view, release_outcome, duration) override { act(); }
    } eager;
    pool redis{server().url_unix(), patient(), {.size = 2}};
    redis_lock lock{redis, "k", {.observe = &eager}};
    eager.act = [&lock] {
        std::error_code ec;
        lock.try_lock(ec);
    };
    lock.lock();
    lock.unlock();
    lock.lock(); // notifies the observer of the release
    EXPECT_EQ(text({"GET", "k"}), lock.token());
    eager.act = [] {};
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(Pool, takes_its_size_from_the_connections_options_too) {
    pool redis{server().url_unix(), {.connections = 1}};
    pool<>::borrower lock{redis};
    std::error_code ec;
    lock.block(std::array<std::string_view, 3>{"BLPOP", "list", "1"}, lease_clock::now() + 100ms, {}, ec);
    EXPECT_EQ(lock.last_error(), "all 1 connections are in use");
}

TEST_F(Pool, needs_a_connection) { EXPECT_THROW((pool{server().url_unix(), {}, {.size = 0}}), std::system_error); }

} // namespace
} // namespace distlock::test
