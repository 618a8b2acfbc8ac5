// SPDX-License-Identifier: MIT
#include "distlock/engine/lockable.hpp"

#include "distlock/error.hpp"
#include "support/manual_clock.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <deque>
#include <functional>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

/// Notes how it is asked to acquire, and answers as it is told to.
class asked_lock : public detail::lockable<asked_lock, manual_clock> {
public:
    enum class answer { granted, busy, error };

    explicit asked_lock(std::string_view key)
        : key_{key} {}

    std::string_view key() const { return key_; }
    static lease_clock::duration remaining() { return 30s; }
    static void unlock() { note_unlock(); }

    bool acquire(const detail::wait_limit& limit, const std::stop_token& stop, std::error_code& ec, std::string*) {
        waited.push_back(limit.waits);
        last_stop = stop;
        meanwhile();
        auto next = answer::granted;
        if (!answers.empty()) {
            next = answers.front();
            answers.pop_front();
        }
        ec = next == answer::error ? errc::refused : std::error_code{};
        return next == answer::granted;
    }

    std::deque<answer> answers; // then it grants
    std::function<void()> meanwhile = [] {};
    std::vector<bool> waited;
    std::stop_token last_stop;

private:
    std::string_view key_;
};

/// The rounds of std::lock, with the forms that set an error code.
class LockableInRounds : public testing::Test {
protected:
    using answer = asked_lock::answer;
    using waits = std::vector<bool>;

    LockableInRounds() { forget(); }
    ~LockableInRounds() override { forget(); }
    static void forget() {
        manual_clock::reset();
        detail::per_thread<detail::lock_order>() = {};
    }

    void fail_round(asked_lock& first, asked_lock& second, answer why = answer::busy) {
        first.lock(ec);
        second.answers = {why};
        EXPECT_FALSE(second.try_lock(ec));
        asked_lock::unlock();
    }
    /// After this, a try of `b` may wait.
    void begin_third_round(answer first_try = answer::busy) {
        fail_round(a, b, first_try);
        fail_round(b, a);
        a.lock(source.get_token(), ec);
        b.waited.clear();
    }

    asked_lock a{"a"};
    asked_lock b{"b"};
    std::stop_source source;
    std::error_code ec;
};

TEST_F(LockableInRounds, a_try_waits_in_the_third_round_and_obeys_the_stop_of_that_round) {
    begin_third_round();
    EXPECT_TRUE(b.try_lock(ec));
    EXPECT_EQ(b.waited, waits{true});
    EXPECT_EQ(b.last_stop, source.get_token());
}

TEST_F(LockableInRounds, a_try_that_waits_obeys_its_own_stop_if_it_has_one) {
    const std::stop_source own;
    begin_third_round();
    EXPECT_TRUE(b.try_lock(own.get_token()));
    EXPECT_EQ(b.waited, waits{true});
    EXPECT_EQ(b.last_stop, own.get_token());
}

TEST_F(LockableInRounds, a_second_try_of_a_key_is_a_plain_one) {
    begin_third_round();
    EXPECT_TRUE(b.try_lock(ec));
    EXPECT_TRUE(b.try_lock(ec));
    EXPECT_EQ(b.waited, (waits{true, false}));
    EXPECT_FALSE(b.last_stop.stop_possible());
}

TEST_F(LockableInRounds, a_wait_that_runs_out_is_the_only_try) {
    begin_third_round();
    b.answers = {answer::busy};
    EXPECT_FALSE(b.try_lock(ec));
    EXPECT_EQ(b.waited, waits{true});
}

TEST_F(LockableInRounds, a_wait_that_fails_is_followed_by_a_plain_try) {
    begin_third_round();
    b.answers = {answer::error, answer::granted};
    EXPECT_TRUE(b.try_lock(ec));
    EXPECT_FALSE(ec);
    EXPECT_EQ(b.waited, (waits{true, false}));
}

TEST_F(LockableInRounds, an_error_is_not_taken_for_a_busy_key) {
    begin_third_round(answer::error);
    EXPECT_TRUE(b.try_lock(ec));
    EXPECT_EQ(b.waited, waits{false});
}

TEST_F(LockableInRounds, a_try_does_not_wait_if_the_first_lock_has_failed) {
    fail_round(a, b);
    fail_round(b, a);
    a.answers = {answer::error};
    a.lock(ec);
    EXPECT_TRUE(b.try_lock(ec));
    EXPECT_FALSE(b.waited.back());
}

TEST_F(LockableInRounds, a_timed_try_of_zero_never_waits) {
    begin_third_round();
    EXPECT_TRUE(b.try_lock_for(0s));
    EXPECT_EQ(b.waited, waits{false});
}

TEST_F(LockableInRounds, locks_that_are_taken_during_a_call_do_not_count) {
    asked_lock inner{"b"};
    a.meanwhile = b.meanwhile = [&inner] {
        EXPECT_TRUE(inner.try_lock());
        EXPECT_FALSE(inner.waited.back());
        inner.lock();
        asked_lock::unlock();
    };
    begin_third_round();
    EXPECT_TRUE(b.try_lock(ec));
    EXPECT_EQ(b.waited, waits{true});
}

} // namespace
} // namespace distlock::test
