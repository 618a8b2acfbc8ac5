// SPDX-License-Identifier: MIT
#include "support/eventually.hpp"
#include "support/in_a_fork.hpp"

#include <distlock/redis_lock.hpp>
#include <distlock/watchdog.hpp>

#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <memory>
#include <optional>
#include <span>
#include <stop_token>
#include <string_view>
#include <system_error>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

/// Grants every lock, but has forgotten it when it is to be extended.
struct forgetful {
    static reply execute(std::span<const std::string_view> argv, lease_clock::time_point, std::error_code& ec) {
        ec.clear();
        return argv[0] == "SET" ? reply::status("OK") : reply::integer(0);
    }
};

/// Extends every lease, and records whether the calling thread would receive signals.
struct curious {
    reply execute(std::span<const std::string_view>, lease_clock::time_point, std::error_code& ec) {
        ec.clear();
        sigset_t blocked{};
        ::pthread_sigmask(SIG_BLOCK, nullptr, &blocked);
        takes_signals = sigismember(&blocked, SIGTERM) != 1 || sigismember(&blocked, SIGALRM) != 1;
        was_asked = true;
        return reply::integer(1);
    }
    std::atomic<bool> takes_signals{true};
    std::atomic<bool> was_asked{false};
};

TEST(Watchdog, leaves_the_signals_to_the_program) {
    forgetful redis;
    curious dogs;
    watchdog<curious> dog{dogs};
    redis_lock lock{redis, "k", {.ttl = 300ms, .watchdog = &dog}};
    lock.lock();
    ASSERT_TRUE(eventually([&] { return dogs.was_asked.load(); }));
    EXPECT_FALSE(dogs.takes_signals);
}

TEST(Watchdog, in_a_forked_child_where_it_cannot_work_the_lock_fails_before_it_asks) {
    curious redis;
    forgetful dogs;
    watchdog<forgetful> dog{dogs};
    redis_lock lock{redis, "k", {.watchdog = &dog}};
    EXPECT_EQ(in_a_fork([&] {
                  std::error_code ec;
                  lock.lock(ec);
                  return ec != errc::invalid_argument ? 1 : redis.was_asked ? 2 : 0;
              }),
              0);
}

TEST(Watchdog, a_child_that_returns_from_a_callback_ends_without_exit_handlers) {
    struct forks_once : observer {
        void renewed(std::string_view, duration) override {
            end_child();
            if (child == -1 && may_fork) {
                child = ::fork();
                if (child == 0) {
                    std::atexit([] { ::_exit(3); });
                }
            }
        }
        void lost(std::string_view, loss_reason) override { end_child(); }
        void end_child() const {
            if (child == 0) { // it has gone on as a watchdog
                ::_exit(2);
            }
        }
        std::atomic<bool> may_fork{false};
        std::atomic<::pid_t> child{-1};
    } callback;
    forgetful redis;
    curious dogs;
    watchdog<curious> dog{dogs};
    redis_lock lock{redis, "k", {.ttl = 3s, .watchdog = &dog, .observe = &callback}};
    lock.lock();
    callback.may_fork = true; // this thread allocates nothing from now on, see in_a_fork()
    ASSERT_TRUE(eventually([&] { return callback.child > 0; }));
    int status = -1;
    ::waitpid(callback.child, &status, 0);
    EXPECT_EQ(WEXITSTATUS(status), EXIT_FAILURE);
}

TEST(Watchdog, counts_what_it_could_not_renew) {
    forgetful redis;
    forgetful dogs;
    watchdog<forgetful> dog{dogs};
    redis_lock lock{redis, "k", {.ttl = 300ms, .watchdog = &dog}};
    lock.lock();
    EXPECT_EQ(dog.count().registered, 1U);
    ASSERT_TRUE(eventually([&] { return dog.count().losses > 0; }));
    const auto now = dog.count();
    EXPECT_EQ(now.losses, 1U);
    EXPECT_EQ(now.misses, 1U);
    EXPECT_EQ(now.rounds, 1U);
    EXPECT_EQ(now.renewals, 0U);
    lock.unlock();
    EXPECT_EQ(dog.count().registered, 0U);
}

TEST(WatchdogDeathTest, says_what_is_wrong_when_a_callback_destroys_the_lock_it_is_about) {
    const auto destroy = [] {
        forgetful redis;
        forgetful dogs;
        watchdog<forgetful> dog{dogs};
        std::optional<redis_lock<forgetful>> lock;
        lock.emplace(redis, "k", lock_options{.ttl = 3s, .watchdog = &dog}); // so the loss comes after 1 s
        lock->lock();
        const auto end = [&] { lock.reset(); };
        const std::stop_callback<decltype(end)> on_loss{lock->stop_token(), end};
        eventually([] { return false; });
    };
    EXPECT_DEATH(destroy(), "a lock was destroyed by its own callback");
}

TEST(WatchdogDeathTest, so_does_the_thread_that_notices_the_loss_itself) {
    const auto destroy = [] {
        forgetful redis;
        std::optional<redis_lock<forgetful>> lock;
        lock.emplace(redis, "k");
        lock->lock();
        const auto end = [&] { lock.reset(); };
        const std::stop_callback<decltype(end)> on_loss{lock->stop_token(), end};
        lock->extend();
    };
    EXPECT_DEATH(destroy(), "a lock was destroyed by its own callback");
}

} // namespace
} // namespace distlock::test
