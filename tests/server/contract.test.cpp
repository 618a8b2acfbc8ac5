// SPDX-License-Identifier: MIT
#include "contract/lock_contract.hpp"
#include "contract/subject.hpp"

#include <gtest/gtest.h>

namespace distlock::contract {
namespace {

using subjects = ::testing::Types<subject<the_redis_lock, over_pool>, subject<the_only_permit, over_the_bare_concept>,
                                  subject<the_multi_lock, over_cluster>, subject<the_redlock, over_quorum>>;
INSTANTIATE_TYPED_TEST_SUITE_P(Exclusive, LockContract, subjects, names);

#ifdef DISTLOCK_THOROUGH_TESTS
/// To test another lock or transport, add a line here.
using more_subjects =
    ::testing::Types<subject<the_redis_lock, over_unix>, subject<the_redis_lock, over_tcp>,
                     subject<the_redis_lock, over_context>, subject<the_redis_lock, over_the_bare_concept>,
                     subject<the_redis_lock, over_sentinel>, subject<the_redis_lock, over_cluster>,
                     subject<the_fenced_lock, over_unix>, subject<the_recursive_lock, over_unix>,
                     subject<the_fair_lock, over_unix>, subject<the_writer, over_pool>>;
INSTANTIATE_TYPED_TEST_SUITE_P(MoreExclusive, LockContract, more_subjects, names);
#endif

} // namespace
} // namespace distlock::contract
