// SPDX-License-Identifier: MIT
#include "engine/vocabulary.hpp"
#include "support/in_a_fork.hpp"

#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>
#include <optional>
#include <stop_token>
#include <string>
#include <thread>
#include <vector>

namespace distlock::test {
namespace {

class Fork : public lock_test {
protected:
    Fork() {
        lock.emplace(redis, "k", lock_options{.ttl = 10s, .observe = &notes});
        redis.expect(set(capture(token)));
        lock->lock();
        notes.notes.clear();
    }

    note_taker notes;
    scripted_pipeline redis;
    std::optional<pipelined_lock> lock;
};

// Other lock libraries have got this wrong: the first child that exited released its parent's lock.
TEST_F(Fork, case_04_a_child_owns_nothing_and_sends_nothing) {
    const int status = in_a_fork([this] {
        if (lock->owns_lock() || *lock || lock->remaining() != 0ns || !lock->token().empty()) {
            return 1;
        }
        lock->unlock();
        if (lock->extend(ec) || ec) {
            return 2;
        }
        lock->unlock();
        lock.reset(); // the destructor
        return redis.calls().size() == 1 ? 0 : 3;
    });
    EXPECT_EQ(status, 0);
    EXPECT_TRUE(lock->owns_lock());
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(Fork, a_child_gets_stop_tokens_although_a_thread_of_the_parent_was_asking_for_one) {
    std::string its;
    scripted_pipeline other;
    redis_lock<scripted_pipeline, retry::sleep> real{
        other, "k", {.ttl = 1h}}; // the manual clock has a mutex of its own
    other.expect(set(capture(its), "3600000"));
    real.lock();
    real.stop_token(); // later calls do not allocate, so the thread is never inside malloc()
    std::atomic<bool> asks{false};
    std::jthread worker{[&](const std::stop_token& done) {
        while (!done.stop_requested()) {
            asks = !real.stop_token().stop_requested();
        }
    }};
    ASSERT_TRUE(eventually([&] { return asks.load(); }));
    for (int i = 0; i < 30 && !HasFailure(); ++i) {
        const auto child = ::fork();
        if (child == 0) {
            ::alarm(20);
            real.stop_token();
            other.expect(set(capture(its), "3600000"));
            ::_exit(real.try_lock(ec) && real.stop_token().stop_possible() ? 0 : 1);
        }
        int status = -1;
        ::waitpid(child, &status, 0);
        EXPECT_EQ(status, 0);
    }
    other.expect({"EVAL", any(), "1", "k", same_as(its), any(), any()}).answers(yes());
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(Fork, a_childs_release_is_not_permitted) {
    const int status = in_a_fork([this] {
        const auto outcome = lock->release(ec);
        return outcome == release_outcome::unknown && ec == std::errc::operation_not_permitted &&
                       redis.calls().size() == 1
                   ? 0
                   : 1;
    });
    EXPECT_EQ(status, 0);
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(Fork, a_child_may_lock_with_the_same_handle_for_itself) {
    const int status = in_a_fork([this] {
        expect_busy_and_asks(redis);
        if (lock->try_lock(ec) || ec) {
            return 1; // the parent holds the lock
        }
        std::string mine;
        redis.expect(set(capture(mine)));
        if (!lock->try_lock(ec) || !lock->owns_lock() || lock->token() != mine || mine == token) {
            return 2;
        }
        redis.expect(del(same_as(mine))).answers(yes());
        if (lock->release(ec) != release_outcome::released) {
            return 3;
        }
        return redis.steps_left() == 0 ? 0 : 4;
    });
    EXPECT_EQ(status, 0);
    EXPECT_EQ(lock->token(), token);
    redis.expect(del(same_as(token))).answers(yes());
}

// Processes that pause for the same times would ask at the same moments.
TEST_F(Fork, a_child_does_not_repeat_its_parents_random_numbers) {
    std::uint64_t random = 0;
    auto policy = [&random](const retry::attempt& now) {
        random = now.random;
        return 1h;
    };
    plain_lock<scripted_pipeline, decltype(policy)> waiting{redis, "k", {.ttl = 10s}, policy};
    const auto next_number = [&] {
        expect_busy_and_asks(redis);
        expect_busy_and_asks(redis);
        EXPECT_FALSE(waiting.try_lock_for(1s, ec));
        return static_cast<int>(random % 251); // what an exit status can tell
    };
    next_number();
    const int of_the_child = in_a_fork(next_number);
    EXPECT_NE(next_number(), of_the_child);
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(Fork, a_child_does_not_read_the_answer_to_its_parents_unlock_or_tell_of_it) {
    redis.expect(del(same_as(token))).answers(yes());
    lock->unlock();
    const int status = in_a_fork([this] {
        if (lock->last_release() != release_outcome::unknown || redis.received() != 1) {
            return 1;
        }
        expect_busy_and_asks(redis);
        if (lock->try_lock(ec) || ec) {
            return 2;
        }
        const auto first = notes.notes.empty() ? std::string{} : notes.notes.front();
        return first.starts_with("contended") ? 0 : 3;
    });
    EXPECT_EQ(status, 0);
    EXPECT_EQ(lock->last_release(), release_outcome::released);
}

TEST_F(Fork, a_child_gets_a_stopped_token_for_the_lease_of_its_parent) {
    EXPECT_EQ(in_a_fork([this] { return lock->stop_token().stop_requested() ? 0 : 1; }), 0);
    EXPECT_FALSE(lock->stop_token().stop_requested());
    redis.expect(del(same_as(token))).answers(yes());
    lock->release();
    EXPECT_EQ(in_a_fork([this] { return lock->stop_token().stop_requested() ? 1 : 0; }), 0);
}

TEST_F(Fork, a_childs_first_loss_stops_its_own_early_token_and_not_its_parents) {
    redis.expect(del(same_as(token))).answers(yes());
    lock->release();
    const auto parents = lock->stop_token();
    for (const bool asks_early : {true, false}) {
        const int status = in_a_fork([&] {
            const auto early = asks_early ? lock->stop_token() : std::stop_token{};
            std::string mine;
            redis.expect(set(capture(mine)));
            lock->lock();
            manual_clock::advance(1h);
            return lock->owns_lock() ? 1 : parents.stop_requested() ? 2 : early.stop_requested() != asks_early ? 3 : 0;
        });
        EXPECT_EQ(status, 0) << "asks early: " << asks_early;
    }
}

TEST_F(Fork, a_child_is_told_of_no_loss_of_its_parents) {
    manual_clock::advance(1h);
    const int status = in_a_fork([this] {
        lock->owns_lock();
        lock->lost();
        lock->stop_token();
        return notes.notes.empty() ? 0 : 1;
    });
    EXPECT_EQ(status, 0);
    redis.expect(del(same_as(token))).answers(gone());
}

TEST_F(Fork, a_child_that_returns_from_a_callback_in_the_middle_of_a_wait_owns_what_it_gets) {
    auto go_on_in_a_child = [](const retry::attempt&) {
        if (const pid_t child = fork(); child != 0) {
            int status = 0;
            _exit(waitpid(child, &status, 0) == child && WIFEXITED(status) ? WEXITSTATUS(status) : 3);
        }
        return 1ms;
    };
    const int status = in_a_fork([&] {
        plain_lock<scripted_pipeline, decltype(go_on_in_a_child)> waiting{redis, "k", {.ttl = 10s}, go_on_in_a_child};
        expect_busy_and_asks(redis);
        redis.expect(set(capture(token2)));
        if (!waiting.try_lock_for(1s, ec) || !waiting.owns_lock()) {
            return 1;
        }
        redis.expect(del(same_as(token2))).answers(yes());
        return waiting.release(ec) == release_outcome::released ? 0 : 2;
    });
    EXPECT_EQ(status, 0);
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(Fork, a_child_does_not_pay_its_parents_debts) {
    scripted_connection other;
    std::optional<blocking_lock> indebted;
    indebted.emplace(other, "k", lock_options{.ttl = 10s});
    other.expect(set(capture(token2))).fails(errc::unknown_outcome);
    other.expect(del(same_as(token2))).fails(errc::unknown_outcome);
    EXPECT_FALSE(indebted->try_lock(ec));
    const int status = in_a_fork([&] {
        expect_busy_and_asks(other);
        const bool taken_over = indebted->try_lock(ec) || ec;
        indebted.reset();
        return taken_over || other.calls().size() != 4 ? 1 : 0;
    });
    EXPECT_EQ(status, 0);
    other.expect(del(same_as(token2))).answers(yes());
    indebted.reset();
    redis.expect(del(same_as(token))).answers(yes());
}

} // namespace
} // namespace distlock::test
