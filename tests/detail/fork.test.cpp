// SPDX-License-Identifier: MIT
#include "distlock/detail/fork.hpp"
#include "distlock/detail/per_process.hpp"
#include "support/in_a_fork.hpp"

#include <gtest/gtest.h>

#include <dlfcn.h>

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
    void* const plugin = ::dlopen(DISTLOCK_PLUGIN, RTLD_NOW);
    ASSERT_NE(plugin, nullptr);
    const auto value_of = reinterpret_cast<int (*)(per_process<int>&)>(::dlsym(plugin, "value_in_plugin"));
    per_process<int> number{[made = 0]() mutable { return std::make_unique<int>(++made); }};
    EXPECT_EQ(in_a_fork([&] { return value_of(number); }), 2) << "the child has to make an object of its own";
}

} // namespace
} // namespace distlock::detail
