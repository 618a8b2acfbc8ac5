// SPDX-License-Identifier: MIT
#include "distlock/engine/basic_lock.hpp"

#include "engine/vocabulary.hpp"
#include "support/eventually.hpp"
#include "support/in_a_fork.hpp"

#include "distlock/process_lock.hpp"

#include <atomic>
#include <functional>
#include <stop_token>
#include <string>
#include <thread>
#include <utility>

namespace distlock::test {
namespace {

/// A thread that uses a lock in the middle of another thread's call.
class interfering_thread {
public:
    /// Returns when `call` has returned or has slept for `time`. Its sleep lasts until had_to_wait().
    void start(std::function<void()> call, lease_clock::duration time = 1ns) {
        manual_clock::at(manual_clock::elapsed() + time, [this] {
            sleeps_ = true;
            EXPECT_TRUE(eventually([this] { return may_go_on_.load(); }));
        });
        thread_ = std::jthread{[this, run = std::move(call)] {
            run();
            has_returned_ = true;
        }};
        EXPECT_TRUE(eventually([this] { return sleeps_ || has_returned_; }));
    }
    /// Lets the call finish.
    bool had_to_wait() {
        may_go_on_ = true;
        thread_.join();
        return sleeps_;
    }

private:
    std::atomic<bool> sleeps_{false};
    std::atomic<bool> may_go_on_{false};
    std::atomic<bool> has_returned_{false};
    std::jthread thread_;
};

class BasicLock : public lock_test {
protected:
    /// Has the members that are meant for derived locks.
    struct derived_lock : blocking_lock {
        using blocking_lock::blocking_lock;

        using blocking_lock::acquire;
        using blocking_lock::give_back;
        using blocking_lock::leave_to_expire;
    };

    scripted_step& expect_adoption() {
        return redis
            .expect(
                {"EVALSHA", sha1_of(protocol::exclusive::adopt_script), "2", "k", "k", capture(token), word::rest()})
            .answers(reply::array({reply::integer(10'000), reply::integer(0)}));
    }
    scripted_step& expect_release() { return redis.expect(del(same_as(token))).answers(yes()); }

    scripted_connection redis;
    derived_lock lock{redis, "k", {.ttl = 10s}};
    interfering_thread second;
};

TEST_F(BasicLock, give_back_ignores_min_hold) {
    derived_lock kept{redis, "k", {.ttl = 10s, .min_hold = 5s}};
    redis.expect(set(capture(token)));
    kept.lock();
    expect_release();
    kept.give_back();
    EXPECT_EQ(kept.last_release(), release_outcome::released);
}

TEST_F(BasicLock, unlock_registers_no_destructor_for_its_thread) {
    redis.expect(set(capture(token)));
    expect_release();
    std::jthread{[this] {
        EXPECT_TRUE(lock.try_lock_for(1s));
        lock.unlock();
        EXPECT_EQ(detail::per_thread_if_made<detail::lock_order>(), nullptr) << "without memory, that would abort";
    }}.join();
}

TEST_F(BasicLock, adopts_a_token_of_the_greatest_length) {
    expect_adoption();
    EXPECT_TRUE(lock.adopt(std::string(detail::longest_key, 't')));
    expect_release();
}

TEST_F(BasicLock, a_reason_is_written_only_for_an_error_also_by_a_wrapper) {
    constexpr auto once = detail::wait_limit::once();
    std::string why;
    expect_busy_and_asks(redis);
    EXPECT_FALSE(lock.acquire(once, {}, ec, &why));
    expect_busy_and_asks(redis);
    EXPECT_FALSE(detail::acquire(lock, once, {}, ec, &why));
    EXPECT_EQ(why, "");
    redis.expect(set(any())).fails(errc::unreachable);
    EXPECT_FALSE(detail::acquire(lock, once, {}, ec, &why));
    EXPECT_EQ(why, "\"k\" at script: scripted");
}

TEST_F(BasicLock, a_call_that_finds_a_loss_leaves_the_next_lease_of_a_callback_alone) {
    const auto is_kept_by = [this](auto call) {
        redis.expect(set(capture(token)));
        lock.lock();
        const std::stop_callback on_loss{lock.stop_token(), [this] { lock.lock(); }};
        manual_clock::advance(10s);
        expect_release();
        redis.expect(set(capture(token)));
        call();
        const bool is_kept = lock.owns_lock();
        expect_release();
        lock.unlock();
        return is_kept;
    };
    EXPECT_TRUE(is_kept_by([this] { EXPECT_FALSE(lock.extend(1s)); }));
    EXPECT_TRUE(is_kept_by([this] { EXPECT_EQ(lock.detach(), ""); }));
    EXPECT_TRUE(is_kept_by([this] { lock.leave_to_expire(); }));
    EXPECT_TRUE(is_kept_by([this] { lock.eval_if_held("return 1", {}, {}, ec); }));
    EXPECT_EQ(ec, errc::not_held);
}

TEST_F(BasicLock, a_stop_ends_a_single_try_also_through_a_process_lock) {
    std::stop_source stop;
    process_lock shared{lock};
    redis.expect(set(capture(token))).times_out().meanwhile([&] { stop.request_stop(); });
    expect_release();
    EXPECT_THROW(static_cast<void>(shared.try_lock(stop.get_token())), std::system_error) << "without a second attempt";
}

TEST_F(BasicLock, a_single_try_that_is_stopped_while_it_connects_does_not_blame_the_server) {
    std::stop_source stop;
    redis.expect(set(capture(token))).fails(errc::unreachable).meanwhile([&] { stop.request_stop(); });
    EXPECT_FALSE(lock.try_lock(stop.get_token(), ec));
    EXPECT_EQ(ec, errc::cancelled);
}

// ---- two threads

TEST_F(BasicLock, while_one_thread_waits_for_the_lock_the_calls_of_another_are_refused) {
    const auto calls = [this] {
        std::error_code of_extend, of_adopt;
        EXPECT_FALSE(lock.extend(of_extend));
        EXPECT_EQ(of_extend, errc::invalid_argument);
        EXPECT_FALSE(lock.adopt("t", of_adopt));
        EXPECT_EQ(of_adopt, errc::invalid_argument);
        EXPECT_NE(lock.last_error().find("two threads have used this lock at once: give each"), std::string::npos);
    };
    redis.expect(set(capture(token))).meanwhile([&] { second.start(calls); });
    lock.lock();
    EXPECT_FALSE(second.had_to_wait());
    expect_release();
}

void in_callback_of_another_lock(std::function<void()> call) {
    const std::stop_source stop;
    const std::stop_callback on_loss{stop.get_token(), std::move(call)};
    detail::notices{"other", nullptr}.tell_of_loss(stop, loss_reason::taken);
}

// Waiting would stop the watchdog.
TEST_F(BasicLock, a_callback_is_refused_at_once_while_another_thread_waits_for_the_lock) {
    const auto calls = [this] {
        in_callback_of_another_lock([this] {
            EXPECT_FALSE(lock.extend(ec));
            EXPECT_EQ(lock.last_error(), "\"k\": two threads have used this lock at once, one of them from a callback");
        });
    };
    redis.expect(set(capture(token))).meanwhile([&] { second.start(calls); });
    lock.lock();
    EXPECT_FALSE(second.had_to_wait());
    expect_release();
}

TEST_F(BasicLock, locking_is_refused_during_another_threads_call) {
    in_callback_of_another_lock([this] { lock.unlock(); }); // is over, and changes nothing
    expect_adoption().meanwhile([this] { second.start([this] { lock.lock(ec); }); });
    EXPECT_TRUE(lock.adopt("t"));
    EXPECT_FALSE(second.had_to_wait());
    EXPECT_EQ(ec, errc::invalid_argument);
    expect_release();
}

TEST_F(BasicLock, unlock_waits_for_another_threads_call_however_long_that_takes) {
    expect_adoption().meanwhile([this] { second.start([this] { lock.unlock(); }, 4s); });
    expect_release();
    EXPECT_TRUE(lock.adopt("t"));
    EXPECT_TRUE(second.had_to_wait());
    EXPECT_FALSE(lock.owns_lock());
}

TEST_F(BasicLock, a_deadline_or_a_stop_ends_the_wait_for_another_threads_callback) {
    struct on_renewal : observer {
        void renewed(std::string_view, duration) override { what(); }
        std::function<void()> what;
    } callback;
    blocking_lock observed{redis, "k", {.ttl = 10s, .observe = &callback}};
    const auto calls = [&] {
        const auto begun = manual_clock::now();
        EXPECT_FALSE(observed.try_lock_for(200ms, ec));
        EXPECT_EQ(ec, errc::unreachable);
        EXPECT_EQ(manual_clock::now() - begun, 300ms);
        EXPECT_NE(observed.last_error().find("callback"), std::string::npos);
        std::stop_source stop;
        stop.request_stop();
        observed.lock(stop.get_token(), ec);
        EXPECT_EQ(ec, errc::cancelled);
    };
    callback.what = [&] { second.start(calls, 1s); };
    redis.expect(set(capture(token)));
    redis.expect(extend_to("10000", same_as(token))).answers(yes());
    expect_release();
    observed.lock();
    observed.extend();
    EXPECT_FALSE(second.had_to_wait());
}

struct interrupted_clock : manual_clock {
    static inline thread_local std::function<void()> at_next_reading;

    static time_point now() {
        if (at_next_reading) {
            std::exchange(at_next_reading, nullptr)();
        }
        return manual_clock::now();
    }
};

// The lock reads the clock after it has found itself in use, and before it looks for a callback.
TEST_F(BasicLock, locking_is_not_refused_because_of_a_callback_that_has_just_ended) {
    struct on_release : observer {
        void released(std::string_view, release_outcome, duration) override {
            runs = true;
            EXPECT_TRUE(eventually([this] { return may_end.load(); }));
        }
        std::atomic<bool> runs{false};
        std::atomic<bool> may_end{false};
    } callback;
    plain_lock<scripted_connection, retry::sleep, interrupted_clock> observed{
        redis, "k", {.ttl = 10s, .observe = &callback}};
    for (int i = 0; i < 2; ++i) {
        redis.expect(set(capture(token)));
        expect_release();
    }
    observed.lock();
    std::jthread other{[&] { observed.unlock(); }};
    EXPECT_TRUE(eventually([&] { return callback.runs.load(); }));
    interrupted_clock::at_next_reading = [&] {
        callback.may_end = true;
        other.join();
    };
    observed.lock(ec);
    EXPECT_FALSE(ec);
}

struct on_first_release : observer {
    void released(std::string_view, release_outcome, duration) override {
        std::exchange(once, [] {})();
    }
    std::function<void()> once;
};

TEST_F(BasicLock, locking_fails_if_the_notice_of_the_last_release_ends_the_new_lease) {
    on_first_release callback;
    scripted_pipeline piped;
    pipelined_lock observed{piped, "k", {.ttl = 10s, .observe = &callback}};
    callback.once = [&] { observed.release(); };
    for (int i = 0; i < 2; ++i) {
        piped.expect(set(capture(token)));
        piped.expect(del(same_as(token))).answers(yes());
    }
    observed.lock();
    observed.unlock();
    EXPECT_FALSE(observed.try_lock(ec));
    EXPECT_EQ(ec, errc::invalid_argument);
    EXPECT_NE(observed.last_error().find("released()"), std::string::npos);
}

TEST_F(BasicLock, locking_waits_for_another_threads_callback) {
    on_first_release callback;
    blocking_lock observed{redis, "k", {.ttl = 10s, .observe = &callback}};
    callback.once = [&] { second.start([&] { observed.lock(ec); }); };
    for (int i = 0; i < 2; ++i) {
        redis.expect(set(capture(token)));
        expect_release();
    }
    observed.lock();
    observed.unlock();
    EXPECT_TRUE(second.had_to_wait());
    EXPECT_TRUE(observed.owns_lock());
}

TEST_F(BasicLock, locking_waits_for_a_call_that_the_callback_of_another_lock_has_made) {
    expect_adoption().meanwhile([this] { second.start([this] { lock.lock(ec); }); });
    in_callback_of_another_lock([this] { EXPECT_TRUE(lock.adopt("t")); });
    EXPECT_TRUE(second.had_to_wait());
    EXPECT_EQ(ec, std::errc::resource_deadlock_would_occur);
    expect_release();
}

struct on_grant : observer {
    void acquired(std::string_view, duration, std::uint64_t) override { what(); }
    std::function<void()> what;
};

TEST_F(BasicLock, a_try_fails_if_the_notice_of_its_grant_unlocks) {
    on_grant callback;
    blocking_lock observed{redis, "k", {.ttl = 10s, .observe = &callback}};
    callback.what = [&] { observed.unlock(); };
    redis.expect(set(capture(token)));
    expect_release();
    EXPECT_FALSE(observed.try_lock(ec));
    EXPECT_EQ(ec, errc::invalid_argument);
    EXPECT_NE(observed.last_error().find("observer::acquired()"), std::string_view::npos);
}

// The observer may have taken a read lock where the caller wanted to write.
TEST_F(BasicLock, a_try_still_fails_if_the_notice_of_its_failure_locks) {
    struct insisting : observer {
        void contended(std::string_view, duration, std::uint64_t) override { its->lock(); }
        blocking_lock* its = nullptr;
    } callback;
    blocking_lock observed{redis, "k", {.ttl = 10s, .observe = &callback}};
    callback.its = &observed;
    expect_busy_and_asks(redis);
    redis.expect(set(capture(token)));
    EXPECT_FALSE(observed.try_lock());
    EXPECT_TRUE(observed.owns_lock());
    expect_release();
}

TEST_F(BasicLock, unlock_waits_for_another_threads_notice_of_the_grant) {
    on_grant callback;
    blocking_lock observed{redis, "k", {.ttl = 10s, .observe = &callback}};
    callback.what = [&] { second.start([&] { observed.unlock(); }); };
    redis.expect(set(capture(token)));
    expect_release();
    observed.lock();
    EXPECT_TRUE(second.had_to_wait());
    EXPECT_FALSE(observed.owns_lock());
}

// The notice may be waiting for a mutex that the caller holds.
TEST_F(BasicLock, a_call_waits_for_the_notice_of_the_grant_for_three_seconds_at_most) {
    on_grant callback;
    blocking_lock observed{redis, "k", {.ttl = 10s, .observe = &callback}};
    std::jthread caller;
    std::atomic<bool> has_returned{false};
    callback.what = [&] {
        caller = std::jthread{[&] {
            observed.release(ec);
            has_returned = true;
        }};
        EXPECT_TRUE(eventually([&] { return has_returned.load(); }));
    };
    redis.expect(set(capture(token)));
    expect_release();
    const auto begun = manual_clock::now();
    observed.lock();
    caller.join();
    EXPECT_EQ(manual_clock::now() - begun, 3s);
    EXPECT_EQ(ec, errc::invalid_argument);
}

// The first one may be waiting for a mutex that the second one holds.
TEST_F(BasicLock, a_callback_waits_for_another_threads_callback_for_three_seconds_at_most) {
    struct two_callbacks : observer {
        void renewed(std::string_view, duration) override { in_extend(); }
        void lost(std::string_view, loss_reason) override { on_loss(); }
        std::function<void()> in_extend;
        std::function<void()> on_loss;
    } callbacks;
    blocking_lock observed{redis, "k", {.ttl = 10s, .observe = &callbacks}};
    std::atomic<bool> has_returned{false};
    callbacks.on_loss = [&] {
        const auto begun = manual_clock::now();
        observed.release(ec);
        EXPECT_EQ(manual_clock::now() - begun, 3s);
        has_returned = true;
    };
    std::jthread finds_the_loss;
    callbacks.in_extend = [&] {
        manual_clock::advance(10s);
        finds_the_loss = std::jthread{[&] { EXPECT_FALSE(observed.owns_lock()); }};
        EXPECT_TRUE(eventually([&] { return has_returned.load(); }));
    };
    redis.expect(set(capture(token)));
    observed.lock();
    redis.expect_any("EVALSHA").answers(yes());
    expect_release();
    observed.extend();
    finds_the_loss.join();
    EXPECT_EQ(ec, errc::invalid_argument);
}

// ---- forked children

TEST_F(BasicLock, a_child_owns_what_it_adopts) {
    const int status = in_a_fork([this] {
        expect_adoption();
        return lock.adopt("t", ec) && lock.owns_lock() ? 0 : 1;
    });
    EXPECT_EQ(status, 0);
}

TEST_F(BasicLock, two_children_pause_for_different_times) {
    const auto next_pause = [this] {
        redis.expect(set(any())).fails(errc::unreachable);
        redis.expect(set(any())).fails(errc::unreachable).after(1s);
        lock.try_lock_for(1s, ec);
        return static_cast<int>(manual_clock::sleeps().back().count() % 251); // fits into an exit status
    };
    next_pause();
    const int of_the_first = in_a_fork(next_pause);
    manual_clock::random_octets({}); // the system gives each process other numbers
    EXPECT_NE(in_a_fork(next_pause), of_the_first);
}

} // namespace
} // namespace distlock::test
