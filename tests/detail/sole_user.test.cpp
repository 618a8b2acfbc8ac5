// SPDX-License-Identifier: MIT
#include "distlock/detail/sole_user.hpp"

#include "support/in_plugin.hpp"

#include <gtest/gtest.h>

#include <system_error>
#include <thread>

namespace distlock::detail {
namespace {

TEST(SoleUser, lets_only_the_same_thread_call_again_even_from_a_plugin) {
    const auto may_call = test::in_plugin<bool(sole_user&)>("may_call_in_plugin");
    sole_user user;
    std::error_code ec;
    const sole_user::call outer{user, ec};
    EXPECT_TRUE(may_call(user));
    std::jthread{[&] { EXPECT_FALSE(may_call(user)); }}.join();
}

} // namespace
} // namespace distlock::detail
