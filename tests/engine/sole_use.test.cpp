// SPDX-License-Identifier: MIT
#include "distlock/engine/sole_use.hpp"

#include "engine/vocabulary.hpp"

#include <latch>
#include <stop_token>
#include <thread>

namespace distlock::test {
namespace {

/// Another thread is in a call on the lock until leave().
class SoleUse : public lock_test {
protected:
    struct fake_lease {
        const detail::notices& callbacks() const { return its; }
        bool is_active() const { return is_held; }

        detail::notices its{"k", nullptr};
        bool is_held = false;
    };
    using use = detail::sole_use<fake_lease, manual_clock>;

    SoleUse() { entered_.wait(); }
    ~SoleUse() override { leave(); }
    void leave() {
        if (other_.joinable()) {
            may_leave_.count_down();
            other_.join();
        }
    }

    fake_lease lease;
    detail::lock_users<fake_lease> users{lease};

private:
    std::latch entered_{1};
    std::latch may_leave_{1};
    std::jthread other_{[this] {
        const use its{users};
        entered_.count_down();
        may_leave_.wait();
    }};
};

TEST_F(SoleUse, waits_until_the_other_call_has_returned) {
    manual_clock::at(4s, [this] { leave(); });
    EXPECT_TRUE(use{users});
    EXPECT_EQ(manual_clock::elapsed(), 4s);
}

// Otherwise a thread that makes one call after the other would keep the waiting one out for ever.
TEST_F(SoleUse, the_next_call_leaves_a_gap_for_a_thread_that_waits) {
    auto gap = lease_clock::duration::zero();
    manual_clock::at(1ms, [&] {
        leave();
        const auto begun = manual_clock::now();
        EXPECT_TRUE(use{users});
        gap = manual_clock::now() - begun;
    });
    EXPECT_TRUE(use{users});
    const auto entered_at = manual_clock::now();
    use::pause();
    const auto between_looks = manual_clock::now() - entered_at;
    EXPECT_GE(gap, 2 * between_looks);
}

TEST_F(SoleUse, there_is_no_gap_when_nobody_waits_any_more) {
    manual_clock::at(1ms, [this] { leave(); });
    EXPECT_TRUE(use{users});
    EXPECT_TRUE(use{users});
    EXPECT_EQ(manual_clock::elapsed(), 1ms);
}

TEST_F(SoleUse, fails_at_once_beside_the_destructor) {
    users.is_closing = true;
    manual_clock::at(1ms, [this] { leave(); });
    EXPECT_FALSE(use{users});
}

TEST_F(SoleUse, fails_at_once_beside_a_thread_that_waits_for_the_lock) {
    users.is_acquiring = true;
    EXPECT_FALSE(use{users});
    EXPECT_EQ(manual_clock::elapsed(), 0s);
}

TEST_F(SoleUse, waits_three_seconds_for_a_thread_that_has_just_got_the_lock) {
    users.is_acquiring = lease.is_held = true;
    EXPECT_FALSE(use{users});
    EXPECT_EQ(manual_clock::elapsed(), 3s);
}

TEST_F(SoleUse, a_second_thread_that_wants_the_lock_fails_at_once) {
    const use mine{users, true};
    EXPECT_FALSE(mine);
    EXPECT_EQ(mine.why_not(), errc::invalid_argument);
    EXPECT_EQ(manual_clock::elapsed(), 0s);
}

TEST_F(SoleUse, a_thread_that_wants_the_lock_waits_for_a_callback_until_its_deadline) {
    users.is_called_by_callback = true;
    const use mine{users, true, manual_clock::now() + 10ms};
    EXPECT_FALSE(mine);
    EXPECT_EQ(mine.why_not(), errc::unreachable);
    EXPECT_EQ(manual_clock::elapsed(), 110ms);
}

TEST_F(SoleUse, a_stop_ends_the_wait_for_a_callback) {
    users.is_called_by_callback = true;
    std::stop_source stop;
    manual_clock::at(1ms, [&] { stop.request_stop(); });
    const use mine{users, true, use::time_point::max(), stop.get_token()};
    EXPECT_FALSE(mine);
    EXPECT_EQ(mine.why_not(), errc::cancelled);
    EXPECT_EQ(manual_clock::elapsed(), 1ms);
}

} // namespace
} // namespace distlock::test
