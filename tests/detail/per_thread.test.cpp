// SPDX-License-Identifier: MIT
#include <distlock/detail/per_thread.hpp>

#include <gtest/gtest.h>

#include <memory>
#include <thread>

namespace distlock::detail {
namespace {

TEST(PerThread, is_emptied_at_the_end_of_its_thread_but_stays_usable_for_later_destructors) {
    struct data {
        std::shared_ptr<int> held;
    };
    struct late_user {
        ~late_user() { EXPECT_EQ(per_thread<data>().held, nullptr); }
    };
    const auto number = std::make_shared<int>();
    std::jthread{[&] {
        static thread_local const late_user user;
        per_thread<data>().held = number;
    }}.join();
    EXPECT_EQ(number.use_count(), 1);
}

} // namespace
} // namespace distlock::detail
