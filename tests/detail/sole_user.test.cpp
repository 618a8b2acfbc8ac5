// SPDX-License-Identifier: MIT
#include "distlock/detail/sole_user.hpp"

#include <gtest/gtest.h>

#include <dlfcn.h>

#include <system_error>
#include <thread>

namespace distlock::detail {
namespace {

TEST(SoleUser, lets_only_the_same_thread_call_again_even_from_a_plugin) {
    void* const plugin = ::dlopen(DISTLOCK_PLUGIN, RTLD_NOW);
    ASSERT_NE(plugin, nullptr);
    const auto may_call = reinterpret_cast<bool (*)(sole_user&)>(::dlsym(plugin, "may_call_in_plugin"));
    sole_user user;
    std::error_code ec;
    const sole_user::call outer{user, ec};
    EXPECT_TRUE(may_call(user));
    std::jthread{[&] { EXPECT_FALSE(may_call(user)); }}.join();
}

} // namespace
} // namespace distlock::detail
