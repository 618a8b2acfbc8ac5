// SPDX-License-Identifier: MIT
#include "distlock/process_lock.hpp"
#include "distlock/recursive_lock.hpp"

#include "support/counting_clock.hpp"
#include "support/eventually.hpp"
#include "support/manual_clock.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <functional>
#include <mutex>
#include <stdexcept>
#include <stop_token>
#include <string>
#include <system_error>
#include <thread>
#include <type_traits>
#include <utility>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

/// A lock whose remaining lease is set by the test, and which complains if two threads use it at once.
class fake_lock {
public:
    void lock(const std::stop_token& stop, std::error_code& ec) {
        const alone guard{*this};
        ++acquired;
        asked_at = lease_clock::now();
        meanwhile();
        ec = stop.stop_requested() && !failure ? make_error_code(errc::cancelled) : failure;
        left = ec ? 0ns : lease;
    }
    bool try_lock(std::error_code& ec) {
        const alone guard{*this};
        ++acquired;
        meanwhile();
        ec = failure;
        left = busy || ec ? 0ns : lease;
        return left > 0ns;
    }
    bool try_lock_until(lease_clock::time_point deadline, const std::stop_token&, std::error_code& ec) {
        waited = deadline - lease_clock::now();
        return try_lock(ec);
    }
    void unlock() noexcept {
        const alone guard{*this};
        if (left > 0ns) {
            ++released;
        }
        left = 0ns;
    }
    release_outcome release() {
        unlock();
        throw std::runtime_error{"no answer"};
    }
    release_outcome release(std::error_code& ec) {
        unlock();
        ec.clear();
        return release_outcome::unknown;
    }
    bool extend() { return extended = true; }
    bool extend(std::error_code& ec) {
        ec.clear();
        return extend();
    }
    lease_clock::duration remaining() const noexcept { return left; }
    bool owns_lock() const noexcept { return left > 0ns; }
    std::string_view key() const noexcept { return "k"; }
    std::string last_error() const { return "\"k\": " + failure.message(); }

    lease_clock::duration lease = 10s;
    std::error_code failure;
    std::function<void()> meanwhile = [] {}; // runs during each attempt
    bool busy = false;
    lease_clock::duration left{0};
    lease_clock::duration waited{0};
    int acquired = 0;
    int released = 0;
    bool extended = false;
    lease_clock::time_point asked_at{};

private:
    struct alone {
        fake_lock& whose;
        explicit alone(fake_lock& it)
            : whose{it} {
            EXPECT_FALSE(whose.used_.exchange(true)) << "two threads at once";
        }
        alone(const alone&) = delete;
        alone& operator=(const alone&) = delete;
        ~alone() { whose.used_ = false; }
    };
    std::atomic<bool> used_{false};
};

using shared_lock_type = process_lock<fake_lock, counting_clock>;
static_assert(!std::is_copy_constructible_v<shared_lock_type> && !std::is_move_constructible_v<shared_lock_type>);
static_assert(std::is_same_v<decltype(process_lock{std::declval<fake_lock&>()}), process_lock<fake_lock>>);

class ProcessLock : public testing::Test {
protected:
    /// Starts a thread and waits until it has queued. When it has the lock, it appends `number` to `order`.
    std::jthread visitor(int number) {
        const int before = counting_clock::waits;
        std::jthread made{[this, number] {
            const std::lock_guard guard{it};
            order.push_back(number);
        }};
        EXPECT_TRUE(eventually([&] { return counting_clock::waits > before; })) << "did not queue";
        return made;
    }

    fake_lock lock;
    shared_lock_type it{lock, {.longest_run = 1h}}; // long enough for any machine
    std::vector<int> order;                         // guarded by `it`
};

TEST_F(ProcessLock, asks_the_server_once_for_all_threads_in_the_queue_in_their_order) {
    it.lock();
    {
        std::vector<std::jthread> visitors;
        for (int i = 0; i < 8; ++i) {
            visitors.push_back(visitor(i));
        }
        EXPECT_EQ(lock.acquired, 1);
        it.unlock();
    }
    EXPECT_EQ(order, (std::vector{0, 1, 2, 3, 4, 5, 6, 7}));
    EXPECT_EQ(lock.acquired, 1);
    EXPECT_EQ(lock.released, 1) << "by the last one";
}

TEST_F(ProcessLock, leaves_the_lock_to_other_processes_for_a_while_when_its_run_is_over) {
    constexpr auto run = 50ms;
    shared_lock_type sharing{lock, {.longest_run = run}};
    sharing.lock();
    const int before = counting_clock::waits;
    std::jthread next{[&] { const std::lock_guard guard{sharing}; }};
    ASSERT_TRUE(eventually([&] { return counting_clock::waits > before; }));
    lease_clock::sleep_until(lease_clock::now() + run);
    const auto left_at = lease_clock::now(); // the pause begins with unlock(), however long that takes
    sharing.unlock();
    next.join();
    EXPECT_EQ(lock.acquired, 2);
    EXPECT_GE(lock.asked_at - left_at, run / 10);
}

TEST_F(ProcessLock, does_not_pass_on_what_has_less_than_half_left) {
    for (const auto& [left, acquired] : {std::pair{5001ms, 1}, std::pair{5000ms, 2}}) {
        lock.acquired = 0;
        it.lock();
        auto next = visitor(0);
        lock.left = left;
        it.unlock();
        next.join();
        EXPECT_EQ(lock.acquired, acquired) << left.count();
    }
}

TEST_F(ProcessLock, acquires_each_time_if_no_lease_has_as_much_as_it_needs) {
    shared_lock_type needy{lock, {.need = unlimited}};
    for (int i = 1; i <= 2; ++i) {
        const std::lock_guard guard{needy};
        EXPECT_EQ(lock.acquired, i);
    }
}

TEST_F(ProcessLock, an_owner_that_is_stopped_before_it_locks_again_after_a_loss_lets_the_others_in) {
    it.lock();
    lock.left = 0s;
    std::stop_source stop;
    stop.request_stop();
    std::error_code ec;
    it.lock(stop.get_token(), ec);
    EXPECT_EQ(ec, errc::cancelled);
    std::jthread{[&] { EXPECT_TRUE((std::unique_lock{it, std::try_to_lock})); }}.join();
}

TEST_F(ProcessLock, a_lost_lease_is_not_entered_by_the_next_thread) {
    it.lock();
    auto next = visitor(1);
    lock.left = 0s; // the lease is lost while the lock is held
    it.unlock();
    next.join();
    EXPECT_EQ(lock.acquired, 2);
    EXPECT_EQ(order, std::vector{1});
}

TEST_F(ProcessLock, a_failure_is_the_callers_and_the_next_thread_tries_for_itself) {
    lock.failure = errc::refused;
    std::error_code ec;
    it.lock(ec);
    EXPECT_EQ(ec, errc::refused);
    EXPECT_THROW(it.lock(), std::system_error);
    EXPECT_FALSE(it.try_lock(ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_FALSE(it.try_lock_for(1s, ec));
    EXPECT_EQ(ec, errc::refused);
    lock.failure = {};
    EXPECT_TRUE(it.try_lock(ec));
    EXPECT_FALSE(ec);
    it.unlock();
    EXPECT_EQ(lock.acquired, 5);
}

TEST_F(ProcessLock, the_turn_ends_with_a_failure_and_the_queue_goes_on) {
    it.lock();
    std::error_code first;
    const int before = counting_clock::waits;
    std::jthread fails{[&] { it.lock(std::stop_token{}, first); }};
    ASSERT_TRUE(eventually([&] { return counting_clock::waits > before; }));
    std::jthread fails_too{[&] { EXPECT_THROW(it.lock(), std::system_error); }};
    ASSERT_TRUE(eventually([&] { return counting_clock::waits > before + 1; }));
    lock.left = 0s;
    lock.failure = errc::unreachable;
    it.unlock();
    fails.join();
    fails_too.join();
    EXPECT_EQ(first, errc::unreachable);
    EXPECT_EQ(lock.acquired, 2) << "who waited through an outage does not wait for another one";
    lock.failure = {};
    EXPECT_TRUE(it.try_lock()) << "nobody has the turn";
    it.unlock();
}

TEST_F(ProcessLock, after_a_thread_has_given_up_the_next_is_one_with_time_left) {
    struct frozen_clock : counting_clock {
        static time_point now() noexcept { return time_point::max() - 24h; }
    };
    process_lock<fake_lock, frozen_clock> shared{lock};
    std::vector<std::jthread> others;
    lock.busy = true;
    lock.meanwhile = [&] {
        for (int i = 0; i < 2 && lock.acquired == 1; ++i) {
            const int before = counting_clock::waits;
            others.emplace_back([&, i] {
                const std::unique_lock guard{shared, i == 0 ? 10ms : 5s};
                order.push_back(i);
            });
            EXPECT_TRUE(eventually([&] { return counting_clock::waits > before; }));
        }
        lock.busy = lock.acquired == 1;
    };
    EXPECT_FALSE(shared.try_lock_for(1ms));
    others.clear();
    EXPECT_EQ(order, (std::vector{1, 0}));
}

TEST_F(ProcessLock, a_thread_does_not_fail_with_one_that_was_cancelled_or_after_the_server_is_back) {
    for (const bool is_cancelled : {true, false}) {
        shared_lock_type shared{lock, {.pass_limit = 0}};
        std::stop_source stop;
        std::vector<std::jthread> others;
        const auto queue = [&](auto call) {
            const int before = counting_clock::waits;
            others.emplace_back([&, call] {
                EXPECT_NO_THROW(call());
                shared.unlock();
            });
            EXPECT_TRUE(eventually([&] { return counting_clock::waits > before; }));
        };
        lock.acquired = 0;
        lock.meanwhile = [&] {
            lock.failure = {};
            if (lock.acquired == 1) {
                lock.failure = errc::unknown_outcome;
                is_cancelled ? void(stop.request_stop()) : queue([&] { EXPECT_TRUE(shared.try_lock_for(1h)); });
                queue([&] { shared.lock(); });
            }
        };
        EXPECT_THROW(shared.lock(stop.get_token()), std::system_error);
    }
}

TEST_F(ProcessLock, try_lock_is_false_while_another_thread_has_it) {
    it.lock();
    std::jthread{[&] {
        std::error_code ec;
        EXPECT_FALSE(it.try_lock(ec));
        EXPECT_FALSE(ec);
        EXPECT_FALSE(it.try_lock());
        EXPECT_FALSE(it.try_lock_for(0s));
        EXPECT_FALSE(it.try_lock_until(std::chrono::steady_clock::now() - 1h));
    }}.join();
    EXPECT_EQ(lock.acquired, 1);
    it.unlock();
    lock.busy = true;
    EXPECT_FALSE(it.try_lock()) << "another process has it";
    lock.busy = false;
    EXPECT_TRUE(it.try_lock());
    it.unlock();
}

TEST_F(ProcessLock, waits_end_at_their_deadline_and_leave_the_queue) {
    it.lock();
    std::jthread{[&] {
        std::error_code ec;
        EXPECT_FALSE(it.try_lock_for(20ms));
        EXPECT_FALSE(it.try_lock_for(20ms, ec));
        EXPECT_FALSE(ec);
        EXPECT_FALSE(it.try_lock_until(lease_clock::now() + 20ms, ec));
        EXPECT_FALSE(it.try_lock_until(std::chrono::system_clock::now() + 20ms));
        EXPECT_FALSE(it.try_lock_for(std::chrono::hours::max(), ec));
        EXPECT_EQ(ec, errc::invalid_argument);
    }}.join();
    it.unlock();
    EXPECT_EQ(lock.acquired, 1);
    EXPECT_EQ(lock.released, 1) << "passed on to nobody";
    EXPECT_TRUE(it.try_lock_for(10s));
    EXPECT_LE(lock.waited, 10s);
    EXPECT_GT(lock.waited, 0s);
    it.unlock();
}

TEST_F(ProcessLock, a_stop_ends_a_wait_in_the_queue) {
    it.lock();
    std::stop_source stop;
    const int before = counting_clock::waits;
    std::jthread cancelled{[&] {
        std::error_code ec;
        it.lock(stop.get_token(), ec);
        EXPECT_EQ(ec, errc::cancelled);
        EXPECT_FALSE(it.try_lock_for(1h, stop.get_token(), ec));
        EXPECT_EQ(ec, errc::cancelled);
        EXPECT_THROW(it.lock(stop.get_token()), std::system_error);
        EXPECT_THROW((void)it.try_lock_for(1h, stop.get_token()), std::system_error);
    }};
    ASSERT_TRUE(eventually([&] { return counting_clock::waits > before; }));
    stop.request_stop();
    cancelled.join();
    it.unlock();
    EXPECT_EQ(lock.acquired, 1);
    EXPECT_EQ(lock.released, 1);
}

TEST_F(ProcessLock, release_gives_the_lease_back_whoever_waits) {
    it.lock();
    auto next = visitor(1);
    EXPECT_THROW(it.release(), std::runtime_error) << "the lock's own";
    next.join();
    EXPECT_EQ(lock.acquired, 2);
    EXPECT_EQ(lock.released, 2);
}

TEST_F(ProcessLock, only_its_owner_can_give_it_back_or_extend_it) {
    it.lock();
    std::jthread{[&] {
        std::error_code ec;
        EXPECT_FALSE(it.owns_lock());
        it.unlock();
        EXPECT_EQ(it.release(ec), release_outcome::unknown);
        EXPECT_EQ(ec, std::errc::operation_not_permitted);
        EXPECT_FALSE(it.extend(ec));
        EXPECT_EQ(ec, std::errc::operation_not_permitted);
        EXPECT_THROW(it.release(), std::system_error);
        EXPECT_THROW(it.extend(), std::system_error);
    }}.join();
    EXPECT_EQ(lock.released, 0);
    EXPECT_FALSE(lock.extended);
    EXPECT_TRUE(it.owns_lock());
    EXPECT_TRUE(it.extend());
    it.unlock();
    EXPECT_EQ(lock.released, 1);
}

TEST_F(ProcessLock, a_second_release_does_not_touch_the_next_ones_hold) {
    std::error_code ec;
    {
        const std::lock_guard guard{it};
        EXPECT_EQ(it.release(ec), release_outcome::unknown) << "the lock's own, as in an outage";
        EXPECT_FALSE(ec);
    }
    std::atomic<bool> is_in{false};
    std::atomic<bool> may_leave{false};
    std::jthread next{[&] {
        const std::lock_guard guard{it};
        is_in = true;
        EXPECT_TRUE(eventually([&] { return may_leave.load(); }));
        EXPECT_TRUE(it.owns_lock());
    }};
    ASSERT_TRUE(eventually([&] { return is_in.load(); }));
    it.release(ec);
    EXPECT_EQ(ec, std::errc::operation_not_permitted);
    it.unlock();
    EXPECT_FALSE(it.try_lock());
    may_leave = true;
}

TEST_F(ProcessLock, its_owner_cannot_lock_it_again_unless_the_lease_is_lost) {
    it.lock();
    std::error_code ec;
    it.lock(ec);
    EXPECT_EQ(ec, std::errc::resource_deadlock_would_occur);
    EXPECT_FALSE(it.try_lock(ec));
    EXPECT_EQ(ec, std::errc::resource_deadlock_would_occur);
    EXPECT_THROW(it.lock(), std::system_error);
    EXPECT_EQ(lock.acquired, 1);
    lock.left = 0s;
    it.lock();
    EXPECT_TRUE(it.owns_lock());
    EXPECT_EQ(lock.acquired, 2);
    it.unlock();
    EXPECT_TRUE(it.try_lock());
    it.unlock();
}

TEST_F(ProcessLock, lets_one_in_at_a_time_whatever_the_threads_do) {
    std::atomic<int> inside{0};
    std::atomic<int> entered{0};
    {
        std::vector<std::jthread> threads;
        for (int i = 0; i < 8; ++i) {
            threads.emplace_back([&, i] {
                for (int round = 0; round < 200; ++round) {
                    const bool got =
                        i % 2 == 0 ? it.try_lock_for(std::chrono::microseconds{50 * i}) : (it.lock(), true);
                    if (got) {
                        EXPECT_EQ(++inside, 1);
                        EXPECT_TRUE(it.owns_lock());
                        ++entered;
                        --inside;
                        it.unlock();
                    }
                }
            });
        }
    }
    EXPECT_GE(entered, 4 * 200);
    EXPECT_EQ(lock.released, lock.acquired);
    EXPECT_TRUE(it.try_lock());
    it.unlock();
}

TEST_F(ProcessLock, can_be_made_recursive) {
    recursive_lock again{it};
    const std::lock_guard outer{again};
    const std::lock_guard inner{again};
    EXPECT_EQ(lock.acquired, 1);
}

TEST_F(ProcessLock, is_still_whole_when_its_own_lock_runs_the_last_callbacks) {
    static int monitors = 0;
    struct clock : lease_clock {
        struct monitor : lease_clock::monitor {
            monitor() { ++monitors; }
            ~monitor() { --monitors; }
        };
    };
    struct own_lock : fake_lock {
        own_lock(int& monitors_at_end, const std::string&, const lock_options&)
            : seen{monitors_at_end} {}
        ~own_lock() { seen = monitors; }
        int& seen;
    };
    int seen = 0;
    {
        const process_lock<own_lock, clock> ends{seen, "k", {}, {}};
    }
    EXPECT_EQ(seen, 2);
}

/// In virtual time: another thread has the turn, and has just sent a command.
class ProcessLockBehindACommand : public testing::Test {
protected:
    struct clock : lease_clock {
        static time_point now() { return manual_clock::now(); }
        static void sleep_until(time_point wake, const std::stop_token& stop) { manual_clock::sleep_until(wake, stop); }
        struct monitor : lease_clock::monitor {
            static void wait_until(time_point wake) { manual_clock::sleep_until(wake); }
        };
    };
    struct asking_lock : fake_lock {
        lease_clock::time_point unanswered_since() const noexcept { return sent; }
        lease_clock::time_point sent = manual_clock::start();
    };

    ProcessLockBehindACommand() { manual_clock::reset(); }

    std::error_code error_of_a_wait(std::chrono::milliseconds wait, const std::stop_token& stop = {}) {
        const std::lock_guard guard{it};
        std::error_code ec;
        std::jthread{[&] { EXPECT_FALSE(it.try_lock_for(wait, stop, ec)); }}.join();
        return ec;
    }

    asking_lock lock;
    process_lock<asking_lock, clock> it{lock, {.longest_run = 1h}}; // no pause for other processes
};

TEST_F(ProcessLockBehindACommand, a_round_trip_does_not_count_as_a_pause_for_others) {
    process_lock<asking_lock, clock> far{lock, {.longest_run = 50ms}};
    lock.meanwhile = [] { manual_clock::advance(10ms); };
    for (int i = 0; i < 8; ++i) {
        const std::lock_guard guard{far};
    }
    EXPECT_EQ(manual_clock::elapsed(), 8 * 10ms + 5ms) << "one pause, of a tenth of the run";
}

TEST_F(ProcessLockBehindACommand, a_lock_that_is_free_most_of_the_time_needs_no_pause_for_others) {
    for (auto passed = 0min; passed < 2h; passed += 1min) {
        it.lock();
        ASSERT_EQ(manual_clock::elapsed(), passed);
        it.unlock();
        manual_clock::advance(1min);
    }
}

TEST_F(ProcessLockBehindACommand, an_answer_that_is_on_its_way_is_no_outage) {
    manual_clock::at(70ms, [this] { lock.sent = manual_clock::now(); }); // the next command follows at once
    EXPECT_FALSE(error_of_a_wait(50ms));
    EXPECT_EQ(manual_clock::elapsed(), 70ms);
}

TEST_F(ProcessLockBehindACommand, the_answer_gets_100_ms_more_unless_it_is_a_second_late) {
    EXPECT_EQ(error_of_a_wait(50ms), errc::unreachable);
    EXPECT_EQ(manual_clock::elapsed(), 150ms);
    EXPECT_EQ(error_of_a_wait(850ms), errc::unreachable);
    EXPECT_EQ(manual_clock::elapsed(), 1s);
}

TEST_F(ProcessLockBehindACommand, the_error_repeats_what_the_last_failure_said) {
    lock.failure = errc::refused;
    std::error_code ec;
    EXPECT_FALSE(it.try_lock(ec));
    const auto reason = lock.last_error();
    lock.meanwhile = [&] {
        std::jthread{[&] {
            try {
                ADD_FAILURE() << it.try_lock_for(50ms);
            } catch (const std::system_error& error) {
                EXPECT_NE(std::string{error.what()}.find(reason), std::string::npos) << error.what();
                EXPECT_EQ(error.code(), errc::refused);
            }
        }}.join();
    };
    EXPECT_FALSE(it.try_lock(ec));
}

TEST_F(ProcessLockBehindACommand, a_stop_ends_the_wait_for_the_answer) {
    std::stop_source stop;
    manual_clock::at(62ms, [&] { stop.request_stop(); });
    EXPECT_EQ(error_of_a_wait(50ms, stop.get_token()), errc::cancelled);
    EXPECT_EQ(manual_clock::elapsed(), 62ms);
}

TEST(ProcessLockCallbacks, one_that_unlocks_while_the_lock_changes_hands_does_not_end_the_turn) {
    struct losing_lock : fake_lock {
        lease_clock::duration remaining() const noexcept {
            on_loss();
            return fake_lock::remaining();
        }
        std::function<void()> on_loss;
    } wrapped;
    process_lock shared{wrapped};
    int calls = 0;
    bool is_inside = false;
    wrapped.on_loss = [&] {
        if (!std::exchange(is_inside, true)) {
            ++calls;
            shared.unlock();
            std::jthread{[&] { EXPECT_FALSE(shared.try_lock()); }};
            is_inside = false;
        }
    };
    shared.lock();
    EXPECT_GT(std::exchange(calls, 0), 0);
    shared.unlock();
    EXPECT_GT(calls, 0);
    EXPECT_EQ(wrapped.released, 1);
}

} // namespace
} // namespace distlock::test
