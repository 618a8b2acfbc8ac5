// SPDX-License-Identifier: MIT
#include "support/counting_clock.hpp"
#include "support/eventually.hpp"
#include "support/finds_busy.hpp"
#include "support/server_test.hpp"

#include <distlock/distlock.hpp>
#include <distlock/hiredis.hpp>

#include <gtest/gtest.h>

#include <atomic>
#include <cerrno>
#include <chrono>
#include <mutex>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

/// What one process has: a connection, a lock over it, and the object that its threads share.
struct member {
    hiredis_connection redis;
    redis_lock<hiredis_connection> lock;
    process_lock<redis_lock<hiredis_connection>, counting_clock> shared;
    member(const redis_server& server, std::string key, lock_options options = {}, pass_options passes = {})
        : redis{server.url_unix()}
        , lock{redis, std::move(key), std::move(options)}
        , shared{lock, passes} {}
};

class ProcessLockServer : public server_test {
protected:
    void TearDown() override { expect_no_keys(); }
};

TEST_F(ProcessLockServer, excludes_the_threads_of_other_processes_and_gives_them_their_turn) {
    member here{server(), "k", {.ttl = 20s}, {.longest_run = 1ms}};
    member there{server(), "k", {.ttl = 20s}, {.longest_run = 1ms}};
    constexpr int threads = 4;
    constexpr int rounds = 50;
    int counter = 0; // guarded only by the lock
    std::atomic<int> inside{0};
    {
        std::vector<std::jthread> all;
        for (auto* const side : {&here, &there}) {
            for (int i = 0; i < threads; ++i) {
                all.emplace_back([&, side] {
                    for (int round = 0; round < rounds; ++round) {
                        const std::lock_guard guard{side->shared};
                        EXPECT_EQ(++inside, 1);
                        ++counter;
                        --inside;
                    }
                });
            }
        }
    }
    EXPECT_EQ(counter, 2 * threads * rounds);
}

TEST_F(ProcessLockServer, a_release_that_has_failed_can_be_repeated_by_any_thread) {
    member here{server(), "k", {.ttl = 1h}};
    std::error_code ec;
    here.shared.lock();
    ask({"CONFIG", "SET", "min-replicas-to-write", "1"});
    here.shared.unlock();
    here.shared.release(ec);
    EXPECT_TRUE(ec && ec != std::errc::operation_not_permitted) << ec.message();
    ask({"CONFIG", "SET", "min-replicas-to-write", "0"});
    std::jthread{[&] { EXPECT_EQ(here.shared.release(ec), release_outcome::released); }}.join();
    EXPECT_FALSE(ec) << ec.message();
    EXPECT_EQ(number({"EXISTS", "k"}), 0);
    here.shared.release(ec);
    EXPECT_EQ(ec, errc::not_held);
    EXPECT_TRUE(here.shared.try_lock()) << "no release has kept the turn";
    here.shared.release();
    here.shared.lock();
    here.shared.unlock();
    here.shared.release(ec);
    EXPECT_EQ(ec, errc::not_held) << "unlock() has worked, so there is nothing to repeat";
}

TEST_F(ProcessLockServer, release_reports_an_outage_for_as_long_as_a_key_may_be_left_whatever_has_failed_since) {
    member here{server(), "k", {.ttl = 1h}};
    std::error_code ec;
    here.shared.lock();
    ask({"CONFIG", "SET", "min-replicas-to-write", "1"});
    here.shared.unlock();
    for (int i = 0; i < 3; ++i) {
        EXPECT_FALSE(here.shared.try_lock(ec));
    }
    here.shared.release(ec);
    EXPECT_EQ(ec, errc::refused);
    here.lock.release(ec);
    EXPECT_EQ(ec, errc::refused);
    ask({"CONFIG", "SET", "min-replicas-to-write", "0"});
    here.shared.release(ec);
    EXPECT_EQ(ec, errc::not_held);
    EXPECT_EQ(number({"EXISTS", "k"}), 0);
}

// A guard unlocks between `return ::open(...)` and the caller's look at errno.
TEST_F(ProcessLockServer, unlocking_and_destroying_a_lock_leave_errno_alone) {
    hiredis_connection redis{server().url_unix()};
    const auto work = [](auto& lock) {
        lock.lock();
        const auto idle_at = lease_clock::now() + 2ms; // an idle connection is read before it is used: EAGAIN
        EXPECT_TRUE(eventually([&] { return lease_clock::now() > idle_at; }));
        errno = ENOENT;
    };
    {
        redis_lock lock{redis, "k"};
        work(lock);
        lock.unlock();
        EXPECT_EQ(errno, ENOENT);
        process_lock shared{lock};
        work(shared);
        shared.unlock();
        EXPECT_EQ(errno, ENOENT);
    }
    {
        redis_lock lock{redis, "k"};
        work(lock);
    }
    EXPECT_EQ(errno, ENOENT);
}

TEST_F(ProcessLockServer, leaves_room_for_another_process_however_busy_its_own_threads_are) {
    member here{server(), "k", {.ttl = 20s}};
    std::atomic<bool> over{false};
    std::vector<std::jthread> busy;
    for (int i = 0; i < 4; ++i) {
        busy.emplace_back([&] {
            while (!over) {
                const std::lock_guard guard{here.shared};
                std::this_thread::sleep_for(1ms);
            }
        });
    }
    hiredis_connection redis{server().url_unix()};
    redis_lock polls{redis, "k", {.ttl = 20s}, retry::sleep{1ms}};
    for (int i = 0; i < 5; ++i) {
        EXPECT_TRUE(polls.try_lock_for(patience));
        polls.unlock();
        std::this_thread::yield();
    }
    over = true;
}

TEST_F(ProcessLockServer, one_grant_serves_the_queue) {
    member here{server(), "k", {.ttl = 1min}, {.longest_run = 1h}}; // long enough for any machine
    here.shared.lock();
    const std::string token{here.shared.token()};
    const auto before = commands("set") + commands("evalsha") + commands("eval");
    std::atomic<int> served{0};
    {
        std::vector<std::jthread> threads;
        for (int i = 0; i < 16; ++i) {
            threads.emplace_back([&] {
                const std::lock_guard guard{here.shared};
                EXPECT_EQ(here.shared.token(), token) << "one lease";
                ++served;
            });
        }
        ASSERT_TRUE(eventually([&] { return counting_clock::waits == 16; }));
        EXPECT_EQ(commands("set") + commands("evalsha") + commands("eval"), before) << "they wait in the process";
        here.shared.unlock();
    }
    EXPECT_EQ(served, 16);
}

TEST_F(ProcessLockServer, without_runs_its_next_thread_waits_behind_other_processes) {
    member here{server(), "k", {.ttl = 1min}, {.longest_run = 0ms}};
    std::vector<std::string> order; // guarded by the lock
    here.shared.lock();
    {
        const std::jthread sibling{[&] {
            const std::lock_guard guard{here.shared};
            order.emplace_back("sibling");
        }};
        ASSERT_TRUE(eventually([&] { return counting_clock::waits == 1; }));
        const std::jthread stranger{[&] {
            hiredis_connection redis{server().url_unix()};
            redis_lock lock{redis, "k", {.ttl = 1min}};
            const std::lock_guard guard{lock};
            order.emplace_back("stranger");
        }};
        ASSERT_TRUE(eventually([&] { return number({"ZCARD", "k:distlock.waiting{k}"}) == 1; }));
        here.shared.unlock();
    }
    EXPECT_EQ(order, (std::vector<std::string>{"stranger", "sibling"}));
}

/// A place in the line is only as exact as the time that its command takes.
void leave_a_gap() {
    const auto since = lease_clock::now();
    EXPECT_TRUE(eventually([&] { return lease_clock::now() > since + 1s; }));
}

// If it began at the end of the line, a backlog of timed waits would starve. If it took over the place of the first, the other processes would.
TEST_F(ProcessLockServer, a_thread_behind_one_that_gives_up_enters_the_line_by_the_time_that_it_has_waited) {
    member owner{server(), "k", {.ttl = 1min}};
    member here{server(), "k", {.ttl = 1min}};
    recursive_lock between{here.lock}; // has to pass that time on
    process_lock<decltype(between), counting_clock> shared{between};
    member before{server(), "k", {.ttl = 1min}};
    member after{server(), "k", {.ttl = 1min}};
    const auto in_line = [&](int count) {
        return eventually([&] { return number({"ZCARD", "k:distlock.waiting{k}"}) == count; });
    };
    std::vector<std::string> order; // guarded by the lock
    const auto take = [&](auto& lock, const char* name) {
        return std::jthread{[&lock, &order, name] {
            const std::lock_guard guard{lock};
            order.emplace_back(name);
        }};
    };
    owner.lock.lock();
    {
        std::jthread first{[&](const std::stop_token& stop) { EXPECT_THROW(shared.lock(stop), std::system_error); }};
        EXPECT_TRUE(in_line(1));
        const auto earlier = take(before.lock, "earlier");
        EXPECT_TRUE(in_line(2));
        leave_a_gap();
        const auto sibling = take(shared, "sibling");
        EXPECT_TRUE(eventually([&] { return counting_clock::waits == 1; }));
        leave_a_gap();
        const auto later = take(after.lock, "later");
        EXPECT_TRUE(in_line(3));
        first.request_stop();
        first.join();
        EXPECT_TRUE(in_line(3));
        owner.lock.unlock();
    }
    EXPECT_EQ(order, (std::vector<std::string>{"earlier", "sibling", "later"}));
}

// Otherwise short waits would send the process to the back again and again.
TEST_F(ProcessLockServer, a_thread_does_not_lose_its_place_to_a_newer_one_that_asks_first_and_gives_up) {
    member owner{server(), "k", {.ttl = 1min}};
    member here{server(), "k", {.ttl = 1min}};
    process_lock<decltype(here.lock), counting_clock> shared{here.lock};
    member there{server(), "k", {.ttl = 1min}};
    const auto in_line = [&](int count) {
        return eventually([&] { return number({"ZCARD", "k:distlock.waiting{k}"}) == count; });
    };
    const auto gives_up = [&](const std::stop_token& stop) { EXPECT_THROW(shared.lock(stop), std::system_error); };
    std::vector<std::string> order; // guarded by the lock
    owner.lock.lock();
    {
        std::jthread first{gives_up};
        EXPECT_TRUE(in_line(1));
        std::jthread second{gives_up};
        EXPECT_TRUE(eventually([&] { return counting_clock::waits == 1; }));
        std::jthread sibling{[&](const std::stop_token& never) {
            shared.lock(never);
            order.emplace_back("sibling");
            shared.unlock();
        }};
        EXPECT_TRUE(eventually([&] { return counting_clock::waits == 2; }));
        leave_a_gap();
        const std::jthread stranger{[&] {
            const std::lock_guard guard{there.lock};
            order.emplace_back("stranger");
        }};
        EXPECT_TRUE(in_line(2));
        leave_a_gap();
        std::jthread newest{gives_up};
        EXPECT_TRUE(eventually([&] { return counting_clock::waits == 3; }));
        for (auto* const each : {&first, &second, &newest}) {
            each->request_stop();
            each->join();
        }
        EXPECT_TRUE(in_line(2));
        owner.lock.unlock();
        sibling.join();
    }
    EXPECT_EQ(order, (std::vector<std::string>{"sibling", "stranger"}));
}

// The other object takes over the connection's turn to ask before the next thread arrives.
TEST_F(ProcessLockServer, keeps_its_place_ahead_of_another_lock_object_on_the_same_connection) {
    hiredis_connection redis{server().url_unix()};
    redis_lock owner{redis, "k", {.ttl = 1min}};
    redis_lock wrapped{redis, "k", {.ttl = 1min, .owner = "shared"}};
    process_lock<decltype(wrapped), counting_clock> shared{wrapped};
    redis_lock other{redis, "k", {.ttl = 1min}};
    const auto is_first_in_line = [&] {
        const auto front = ask({"ZRANGE", "k:distlock.waiting{k}", "0", "0"});
        return !front.elements().empty() && front.elements()[0].text().ends_with("|shared");
    };
    std::vector<std::string> order; // guarded by the lock
    owner.lock();
    {
        std::jthread first{[&](const std::stop_token& stop) { EXPECT_THROW(shared.lock(stop), std::system_error); }};
        EXPECT_TRUE(eventually(is_first_in_line));
        const std::jthread sibling{[&] {
            const std::lock_guard guard{shared};
            order.emplace_back("sibling");
        }};
        EXPECT_TRUE(eventually([&] { return counting_clock::waits == 1; }));
        leave_a_gap();
        const std::jthread later{[&] {
            const std::lock_guard guard{other};
            order.emplace_back("other");
        }};
        leave_a_gap();
        first.request_stop();
        first.join();
        EXPECT_TRUE(eventually(is_first_in_line));
        owner.unlock();
    }
    EXPECT_EQ(order, (std::vector<std::string>{"sibling", "other"}));
}

// Otherwise a process would get a turn for each of its threads, once one of them has given up.
TEST_F(ProcessLockServer, a_thread_behind_one_that_gives_up_gets_no_better_place_than_that_had) {
    member here{server(), "k", {.ttl = 1min}};
    process_lock<decltype(here.lock), counting_clock> shared{here.lock, {.longest_run = 0ms}};
    member next_owner{server(), "k", {.ttl = 1min}};
    member there{server(), "k", {.ttl = 1min}};
    const auto in_line = [&](int count) {
        return eventually([&] { return number({"ZCARD", "k:distlock.waiting{k}"}) == count; });
    };
    std::vector<std::string> order; // guarded by the lock
    shared.lock();
    {
        std::jthread first{[&](const std::stop_token& stop) { EXPECT_THROW(shared.lock(stop), std::system_error); }};
        EXPECT_TRUE(eventually([&] { return counting_clock::waits == 1; }));
        const std::jthread sibling{[&] {
            const std::lock_guard guard{shared};
            order.emplace_back("sibling");
        }};
        EXPECT_TRUE(eventually([&] { return counting_clock::waits == 2; }));
        leave_a_gap();
        // The lock changes hands behind our back, so that `first` has to wait.
        EXPECT_EQ(number({"DEL", "k"}), 1);
        next_owner.lock.lock();
        const std::jthread stranger{[&] {
            const std::lock_guard guard{there.lock};
            order.emplace_back("stranger");
        }};
        EXPECT_TRUE(in_line(1));
        leave_a_gap();
        shared.unlock();
        EXPECT_TRUE(in_line(2));
        first.request_stop();
        first.join();
        EXPECT_TRUE(in_line(2));
        next_owner.lock.unlock();
    }
    EXPECT_EQ(order, (std::vector<std::string>{"stranger", "sibling"}));
}

TEST_F(ProcessLockServer, sees_through_a_recursive_lock_that_each_owner_needs_a_number) {
    member here{server(), "k", {.ttl = 1min, .fenced = true}};
    recursive_lock again{here.lock};
    process_lock<decltype(again), counting_clock> shared{again, {.longest_run = 10s}};
    shared.lock();
    const std::jthread next{[&, before = shared.fence()] {
        const std::lock_guard guard{shared};
        EXPECT_GT(shared.fence(), before);
    }};
    EXPECT_TRUE(eventually([&] { return counting_clock::waits == 1; }));
    shared.unlock();
    shared.lock();
    EXPECT_EQ(shared.release(), release_outcome::released);
}

// Otherwise a late write by one thread would look like the next one's own.
TEST_F(ProcessLockServer, each_owner_has_its_own_fencing_number) {
    member here{server(), "k", {.ttl = 1min, .fenced = true}};
    std::uint64_t last = 0; // guarded by the lock
    std::vector<std::jthread> threads;
    for (int i = 0; i < 4; ++i) {
        threads.emplace_back([&] {
            for (int round = 0; round < 50; ++round) {
                const std::lock_guard guard{here.shared};
                EXPECT_GT(here.shared.fence(), last);
                last = here.shared.fence();
            }
        });
    }
}

TEST_F(ProcessLockServer, a_lease_lost_in_a_section_is_seen_before_the_next_thread_enters) {
    hiredis_connection for_renewal{server().url_unix()};
    watchdog<hiredis_connection> dog{for_renewal};
    member here{server(), "k", {.ttl = 600ms, .watchdog = &dog}};
    here.shared.lock();
    const std::string first{here.shared.token()};
    std::jthread next{[&] {
        here.shared.lock();
        EXPECT_TRUE(here.shared.owns_lock());
        EXPECT_NE(here.shared.token(), first) << "a lease of its own";
        EXPECT_EQ(text({"GET", "k"}), here.shared.token());
        here.shared.unlock();
    }};
    ask({"DEL", "k"});
    ASSERT_TRUE(eventually([&] { return here.shared.lost() == loss_reason::expired; }));
    here.shared.unlock();
}

TEST_F(ProcessLockServer, keeps_min_hold_among_its_own_threads) {
    member here{server(), "k", {.ttl = 20s, .min_hold = 100ms}};
    const auto begun = lease_clock::now();
    {
        std::vector<std::jthread> all;
        for (int i = 0; i < 4; ++i) {
            all.emplace_back([&] { const std::lock_guard guard{here.shared}; });
        }
    }
    EXPECT_GE(lease_clock::now() - begun, 290ms) << "four turns have three pauses between them";
    EXPECT_TRUE(eventually([&] { return number({"EXISTS", "k"}) == 0; }));
}

TEST_F(ProcessLockServer, a_wait_for_another_process_ends_for_each_thread_at_its_own_deadline) {
    member here{server(), "k", {.ttl = 20s}};
    member there{server(), "k", {.ttl = 20s}};
    const std::lock_guard guard{there.shared};
    std::vector<std::jthread> threads;
    std::atomic<int> ended{0};
    for (int i = 0; i < 4; ++i) {
        threads.emplace_back([&] {
            EXPECT_TRUE(finds_busy(here.shared, 50ms));
            ++ended;
        });
    }
    threads.clear();
    EXPECT_EQ(ended, 4);
    EXPECT_FALSE(here.shared.try_lock());
}

TEST_F(ProcessLockServer, a_short_wait_behind_a_thread_in_an_outage_is_not_busy) {
    member here{server(), "k", {.give_up_after = patience}};
    suspend_server();
    std::stop_source stop;
    std::jthread asks{[&] {
        std::error_code ec;
        here.shared.lock(stop.get_token(), ec);
    }};
    EXPECT_TRUE(eventually([&] {
        try {
            return here.shared.try_lock_for(50ms);
        } catch (const std::system_error& error) { // at first this thread may be the one that asks
            return std::string_view{error.what()}.find("gets no useful answer") != std::string_view::npos;
        }
    }));
    EXPECT_FALSE(here.shared.owns_lock());
    stop.request_stop();
    server().resume();
    asks.join();
}

TEST_F(ProcessLockServer, an_earlier_failure_does_not_turn_busy_into_an_outage) {
    member here{server(), "k"};
    auto other = server().connect_admin();
    other.command({"RPUSH", "k", "no lock"});
    EXPECT_THROW(here.shared.lock(), std::system_error);
    other.command({"SET", "k", "theirs"});
    std::jthread waits{[&] { const std::lock_guard guard{here.shared}; }};
    EXPECT_TRUE(eventually([&] { return other.pttl("k:distlock.waiting{k}") > 0; }));
    std::error_code ec;
    EXPECT_FALSE(here.shared.try_lock_for(500ms, ec));
    EXPECT_FALSE(ec) << ec.message();
    other.command({"DEL", "k"});
}

TEST_F(ProcessLockServer, a_wait_behind_a_thread_that_is_refused_for_now_is_not_busy) {
    member here{server(), "k", {.give_up_after = patience}};
    auto other = server().connect_admin();
    other.command({"CONFIG", "SET", "min-replicas-to-write", "1"});
    std::jthread asks{[&] { const std::lock_guard guard{here.shared}; }};
    EXPECT_TRUE(eventually([&] { return here.lock.unanswered_since() < lease_clock::now() - 100ms; }));
    std::error_code ec;
    EXPECT_FALSE(here.shared.try_lock_for(50ms, ec));
    EXPECT_EQ(ec, errc::unreachable);
    other.command({"CONFIG", "SET", "min-replicas-to-write", "0"});
}

} // namespace
} // namespace distlock::test
