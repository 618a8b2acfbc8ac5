// SPDX-License-Identifier: MIT
#pragma once

#include "simulation/workloads/liveness.hpp"
#include "simulation/workloads/run_lives.hpp"
#include "simulation/world/chance.hpp"
#include "simulation/world/doors.hpp"

#include "distlock/connection.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/redis_lock.hpp"

#include <chrono>
#include <optional>
#include <utility>

namespace distlock::simulation {

/// Makes a new lock object for each hold, as many programs do. The connection has to clean up what the old objects left behind.
template <class Lock, class Make>
class life_of_many_handles : public exclusive_life<Lock> {
public:
    life_of_many_handles(client& me, site& to, std::optional<Lock>& lock, Make make)
        : exclusive_life<Lock>{me, to, *lock}
        , make_{make} {}

private:
    void after_hold() override {
        const auto before = std::exchange(this->me_.held_token, nullptr);
        make_();
        this->me_.held_token = before;
    }

    Make make_;
};

/// Clients of one redis_lock, over the transport `Wire`.
template <class Wire>
result run_redis_lock(const parameters& chosen, bool tells) {
    auto drawn = chosen;
    drawn.with_peace_at_times();
    if constexpr (has_several_nodes<Wire>) {
        drawn.with_moves();
    }
    // This replica keeps up, so that a free lock still has to be granted soon. (run_replicated_lock.cpp has one that lags.)
    if (pipelined_connection<Wire> && drawn.ttl >= 100 * parameters::ms && chance{drawn.seed, "replica"}.happens(0.3)) {
        drawn.waits_for_replica = true;
        drawn.longest_lag = 3 * parameters::ms;
    }
    world where{drawn, tells};
    ledger books{where, "lock", drawn.ttl};
    site to{where, books};
    const auto nodes = nodes_before<Wire>(where, to);
    using namespace std::chrono_literals;
    const lock_options options{.ttl = std::chrono::milliseconds{drawn.ttl / parameters::ms},
                               .replicas = drawn.waits_for_replica ? 1 : 0,
                               .replica_timeout = 50ms,
                               .give_up_after = 3s};
    chance dice{drawn.seed, "policy"};
    const drawn_policy policy{dice.between(0, 4)};
    const bool has_many_handles = pipelined_connection<Wire> && dice.happens(0.5);
    const auto life = [&](client& me) {
        Wire connection{me, to};
        std::optional<redis_lock<Wire, drawn_policy, virtual_clock>> lock;
        const auto make = [&] { lock.emplace(connection, books.key(), options, policy); };
        make();
        if (has_many_handles) {
            life_of_many_handles{me, to, lock, make}.live();
        } else {
            exclusive_life{me, to, *lock}.live();
        }
    };
    site* const only[] = {&to};
    liveness soon{where, only};
    return run_exclusive_lives(where, to, drawn_policy::longest_pause, life, [&] { soon.check(); });
}

} // namespace distlock::simulation
