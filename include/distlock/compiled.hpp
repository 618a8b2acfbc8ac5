// SPDX-License-Identifier: MIT
#pragma once

/// Includes pool.hpp and redis_lock.hpp, for programs that link distlock::compiled. That library contains the code of
/// a `redis_lock` over a `pool`, so it is not compiled again in every file that uses one.
//
// Despite `extern template`, an optimising compiler compiles inline functions and all that they call in every file, because it may
// inline them. So the few functions that a program calls directly are defined outside of their classes, which makes them not inline.

#include "distlock/clock.hpp"
#include "distlock/engine/acquirer.hpp"
#include "distlock/engine/basic_lock.hpp"
#include "distlock/engine/lease.hpp"
#include "distlock/engine/lockable.hpp"
#include "distlock/engine/queue.hpp"
#include "distlock/hiredis.hpp"
#include "distlock/pool.hpp" // IWYU pragma: export
#include "distlock/protocol/queued.hpp"
#include "distlock/redis_lock.hpp" // IWYU pragma: export
#include "distlock/retry.hpp"
#include "distlock/transport/borrower.hpp"
#include "distlock/transport/connections.hpp"
#include "distlock/transport/conversation.hpp"
#include "distlock/transport/direct_use.hpp"

#ifndef DISTLOCK_TEMPLATE // compiled.cpp defines it as `template`
#define DISTLOCK_TEMPLATE extern template
#endif

namespace distlock {

/// @cond
namespace detail {
using usual_acquirer = acquirer<protocol::queued, pool<>, retry::backoff, lease_clock>;
DISTLOCK_TEMPLATE class conversation<lease_clock>;
DISTLOCK_TEMPLATE class connections<lease_clock>;
DISTLOCK_TEMPLATE struct server_access<lease_clock>;
DISTLOCK_TEMPLATE class borrower<lease_clock>;
DISTLOCK_TEMPLATE class direct_use<hiredis_connection::borrower, lease_clock>;
DISTLOCK_TEMPLATE class lease<protocol::queued, pool<>, lease_clock>;
DISTLOCK_TEMPLATE class acquirer<protocol::queued, pool<>, retry::backoff, lease_clock>;
DISTLOCK_TEMPLATE class queue<pool<>, retry::backoff, lease_clock>;
DISTLOCK_TEMPLATE class lockable<basic_lock<usual_acquirer>, lease_clock>;
DISTLOCK_TEMPLATE class basic_lock<usual_acquirer>;
} // namespace detail
DISTLOCK_TEMPLATE class basic_hiredis_connection<lease_clock>;
DISTLOCK_TEMPLATE class pool<>;
DISTLOCK_TEMPLATE class redis_lock<pool<>>;
/// @endcond

} // namespace distlock
