// SPDX-License-Identifier: MIT
//
// Grants that wait for the replica: a client that owns the lock still owns it after that replica has taken over.
#include "simulation/workloads/run_lives.hpp"
#include "simulation/world/chance.hpp"
#include "simulation/world/wire.hpp"

#include "distlock/redis_lock.hpp"

#include <algorithm>
#include <chrono>
#include <string>
#include <string_view>

namespace distlock::simulation {

namespace {

using namespace std::chrono_literals;

/// Lives like those of the exclusive lock, which also check that the replica knew of each grant.
template <class Lock>
class replicated_life final : public exclusive_life<Lock> {
public:
    /// `lost`: the token that the replica did not know of when it last took over.
    replicated_life(client& me, site& to, Lock& lock, const std::string& lost)
        : exclusive_life<Lock>{me, to, lock}
        , lost_{lost} {}

protected:
    bool hold() override {
        const auto token = this->token();
        if (token == lost_ && this->books_.of(token).epoch != this->books_.epoch()) {
            this->me_.where().violated(this->me_.name() + " was granted what the replica had not known of");
        }
        return exclusive_life<Lock>::hold();
    }

private:
    const std::string& lost_;
};

result run_replicated_lock(const parameters& chosen, bool tells) {
    auto drawn = chosen;
    chance dice{drawn.seed, "replicas"};
    drawn.waits_for_replica = true;
    drawn.failovers = dice.between(1, 4);
    drawn.wipes = drawn.evictions = drawn.steps = 0; // these lose even what a replica has
    drawn.extends = false;                           // extensions do not wait for the replica
    drawn.ttl = std::max(drawn.ttl, 100 * parameters::ms);
    drawn.command_timeout = std::max(drawn.command_timeout, 400 * parameters::ms); // longer than the replica's
    drawn.longest_lag = dice.scale(parameters::ms, drawn.ttl);
    world where{drawn, tells};
    ledger books{where, "lock", drawn.ttl};
    site to{where, books};
    std::string lost;
    to.on_failover = [&](const server& gone, const server& promoted) {
        lost = books.live(gone) == books.live(promoted) ? std::string_view{} : books.live(gone);
        for (const auto& each : where.clients()) {
            const auto token = each->held_token ? each->ask(each->held_token) : std::string_view{};
            if (!token.empty() && books.of(token).epoch == books.epoch() && books.live(promoted) != token) {
                where.violated(each->name() + " owns what the replica does not know of");
            }
        }
    };
    const lock_options options{.ttl = std::chrono::milliseconds{drawn.ttl / parameters::ms},
                               .replicas = 1,
                               .replica_timeout = std::chrono::milliseconds{dice.between(5, 60)},
                               .give_up_after = 3s};
    const auto life = [&](client& me) {
        pipelined_wire connection{me, to};
        redis_lock<pipelined_wire, drawn_policy, virtual_clock> lock{connection, books.key(), options, drawn_policy{0}};
        replicated_life{me, to, lock, lost}.live();
    };
    return run_exclusive_lives(where, to, drawn_policy::longest_pause, life, [] {});
}

const registered_workload behind_a_replica{{"replicated_lock", run_replicated_lock}};

} // namespace

} // namespace distlock::simulation
