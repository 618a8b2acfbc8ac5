// SPDX-License-Identifier: MIT
#include "distlock/detail/fork.hpp"
#include "distlock/detail/per_process.hpp"
#include "support/in_a_fork.hpp"
#include "support/in_plugin.hpp"

#include <gtest/gtest.h>

#include <pthread.h>

#include <memory>

namespace distlock::detail {
namespace {

using test::in_a_fork;

TEST(ProcessMark, stays_current_in_the_parent) {
    const process_mark mark;
    in_a_fork([] { return 0; });
    EXPECT_TRUE(mark.is_current());
}

TEST(ProcessMark, is_out_of_date_in_each_child_until_it_is_renewed) {
    process_mark mark;
    const auto child = [&] {
        if (process_mark{mark}.is_current() || !process_mark{}.is_current()) {
            return 1;
        }
        mark.renew();
        return mark.is_current() ? in_a_fork([&] { return mark.is_current() ? 3 : 0; }) : 2;
    };
    EXPECT_EQ(in_a_fork(child), 0);
}

TEST(ProcessMark, is_out_of_date_for_a_plugin_that_first_runs_in_the_child) {
    per_process<int> number{[made = 0]() mutable { return std::make_unique<int>(++made); }};
    const auto child = [&] { return test::in_plugin<int(per_process<int>&)>("value_in_plugin")(number); };
    EXPECT_EQ(in_a_fork(child), 2) << "the child has to make an object of its own";
}

class PerProcess : public ::testing::Test {
protected:
    per_process<int> number{[made = 0]() mutable { return std::make_unique<int>(++made); }};
};

TEST_F(PerProcess, keeps_its_object_until_it_lets_go_and_the_last_share_ends) {
    const std::weak_ptr watched = number.share();
    auto share = watched.lock();
    ASSERT_EQ(share.get(), &number.get());
    number.let_go();
    EXPECT_EQ(number.share(), share);
    share.reset();
    EXPECT_TRUE(watched.expired());
}

TEST_F(PerProcess, an_inherited_share_does_not_keep_the_childs_object) {
    const auto inherited = number.share();
    const auto child = [&] {
        const std::weak_ptr own = number.share();
        const bool is_kept = !own.expired();
        number.let_go();
        return is_kept && own.expired() ? 0 : 1;
    };
    EXPECT_EQ(in_a_fork(child), 0);
}

TEST_F(PerProcess, a_child_that_comes_after_it_has_let_go_gets_an_object_for_as_long_as_it_has_a_share) {
    const auto inherited = number.share();
    number.let_go();
    const auto child = [&] {
        const auto shared_by_two = [&] {
            const auto first = number.share();
            return first == number.share() ? *first : 0;
        };
        return shared_by_two() == 2 && shared_by_two() == 3 ? 0 : 1;
    };
    EXPECT_EQ(in_a_fork(child), 0);
}

TEST(PerProcessObject, is_not_destroyed_in_a_child) {
    const auto witness = std::make_shared<int>();
    auto held = std::make_unique<per_process<std::shared_ptr<int>>>(
        [&] { return std::make_unique<std::shared_ptr<int>>(witness); });
    const auto users_afterwards = [&] {
        held.reset();
        return static_cast<int>(witness.use_count());
    };
    EXPECT_EQ(in_a_fork(users_afterwards), 2);
    EXPECT_EQ(users_afterwards(), 1);
}

// These handlers are registered before the library's. So they run after its first one, and before its last.
void (*during_a_fork)() = nullptr;
[[gnu::constructor(101)]] void register_early_handlers() {
    const auto handler = [] {
        if (during_a_fork != nullptr) {
            during_a_fork();
        }
    };
    ::pthread_atfork(nullptr, handler, handler);
}

TEST(ProcessMark, is_right_in_fork_handlers_that_run_before_ours) {
    static const process_mark old;
    static process_mark fresh;
    static bool was_current = false;
    during_a_fork = [] {
        was_current = old.is_current();
        fresh.renew();
    };
    EXPECT_EQ(in_a_fork([] { return was_current ? 1 : fresh.is_current() ? 0 : 2; }), 0);
    during_a_fork = nullptr;
    EXPECT_TRUE(was_current);
    EXPECT_TRUE(fresh.is_current());
}

// To begin at the first use would be a race with another thread's fork().
TEST(ProcessMark, forks_are_counted_from_the_time_of_loading) {
    const auto child = [] { return in_a_fork(test::in_plugin<int()>("forks_in_plugin")); };
    EXPECT_GT(in_a_fork(child), 0);
}

} // namespace
} // namespace distlock::detail
