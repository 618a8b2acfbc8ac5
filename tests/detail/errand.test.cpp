// SPDX-License-Identifier: MIT
#include "distlock/detail/errand.hpp"

#include <gtest/gtest.h>

#include <new>

namespace distlock::detail {
namespace {

TEST(Errand, has_the_default_result_if_its_thread_runs_out_of_memory) {
    struct result {
        int code = -1;
    };
    const errand<result> job{[]() -> result { throw std::bad_alloc{}; }};
    EXPECT_EQ(job.wait_until(lease_clock::time_point::max())->code, -1);
}

} // namespace
} // namespace distlock::detail
