// SPDX-License-Identifier: MIT
#include "simulation/workloads/exclusive_workload.hpp"
#include "simulation/workloads/run_lives.hpp"
#include "simulation/world/chance.hpp"
#include "simulation/world/doors.hpp"
#include "simulation/world/wire.hpp"

#include "distlock/connection.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/multi_lock.hpp"
#include "distlock/read_write_lock.hpp"
#include "distlock/redis_lock.hpp"
#include "distlock/semaphore.hpp"

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <variant>
#include <vector>

/// Locks that several clients may hold together, and locks on several keys. Each client picks a kind of lock anew each
/// time, so that all kinds meet on the same keys.
namespace distlock::simulation {

namespace {

/// What a client asks for or holds.
struct wanted {
    std::vector<std::string> keys;
    std::size_t together = 1; // how many may hold them, counting this client
    std::uint64_t fence = 0;
};

const std::string first_key = "{k}a", second_key = "{k}b", permits_key = "{k}c";

class shared_checks {
public:
    /// `remembers`: the connection cleans up what a destroyed lock has left behind.
    shared_checks(const world& where, site& to, bool remembers)
        : where_{where}
        , to_{to}
        , of_(static_cast<std::size_t>(where.drawn().clients)) {
        const auto& drawn = where.drawn();
        if (!drawn.is_calm()) {
            // (If clients may not close their old connections, a command still under way on one of them may take a lock.)
            const bool can_be_judged =
                remembers && ((drawn.delays == 0 && drawn.refusals == 0) || drawn.kills_old_connections);
            settled_at_ = can_be_judged
                              ? drawn.peace_at + drawn.longest_downtime + (drawn.kills > 0 ? drawn.ttl * 102 / 100 : 0)
                              : drawn.length;
        }
    }

    wanted& of(const client& who) { return of_[static_cast<std::size_t>(who.number())]; }
    void granted() noexcept { ++grants_; }
    std::uint64_t grants() const noexcept { return grants_; }

    void check() {
        std::vector<const wanted*> owners;
        auto* const up = to_.serving();
        for (const auto& each : where_.clients()) {
            const auto token = each->held_token ? each->ask(each->held_token) : std::string_view{};
            if (token.empty()) {
                continue;
            }
            owners.push_back(&of(*each));
            for (const auto& key : owners.back()->keys) {
                if (up != nullptr && !is_held(*up, key, token)) {
                    where_.violated(each->name() + " says to own " + key + ", and the server does not");
                }
                auto& highest = key == first_key ? highest_[0] : highest_[1];
                if (owners.back()->fence != 0 && owners.back()->fence < std::exchange(highest, owners.back()->fence)) {
                    where_.violated(each->name() + " has a lower number than an earlier owner of " + key);
                }
            }
        }
        for (const auto& key : {first_key, second_key, permits_key}) {
            check_key(key, owners);
        }
        check_progress(!owners.empty());
    }

    /// Called when all clients have ended.
    void check_nothing_left() {
        auto* const up = to_.serving();
        for (const auto& key : {first_key, second_key, permits_key}) {
            const auto* const found = up == nullptr ? nullptr : up->peek(key);
            if (found != nullptr && found->expires >= up->now_us() / 1000) {
                where_.violated(key + " is still held when everybody has gone");
            }
        }
    }

private:
    static bool is_held(const server& up, const std::string& key, std::string_view token) {
        const auto* const found = up.peek(key);
        if (found == nullptr) {
            return false;
        }
        if (const auto* const alone = std::get_if<std::string>(&found->data)) {
            return *alone == token;
        }
        const auto* const several = std::get_if<zset>(&found->data);
        return several != nullptr && several->rank(token) < several->items.size();
    }

    void check_key(const std::string& key, const std::vector<const wanted*>& owners) const {
        std::vector<std::size_t> limits;
        for (const auto* const each : owners) {
            if (std::ranges::find(each->keys, key) != each->keys.end()) {
                limits.push_back(each->together);
            }
        }
        std::ranges::sort(limits);
        for (std::size_t i = 0; i < limits.size(); ++i) {
            if (i >= limits[i] || (limits[i] == 1 && limits.size() > 1)) {
                where_.violated("too many own " + key);
            }
        }
    }

    void check_progress(bool is_owned) {
        const auto now = where_.now();
        if (is_owned || now < settled_at_) {
            free_since_ = now;
        }
        const auto patience = 2 * parameters::s + where_.drawn().longest_rest + where_.drawn().command_timeout;
        for (const auto& each : where_.clients()) {
            if (each->waits_since && !where_.closing() && now - std::max(free_since_, *each->waits_since) > patience) {
                where_.violated(each->name() + " waits, and nobody has anything");
            }
        }
    }

    const world& where_;
    site& to_;
    std::vector<wanted> of_; // by client
    std::int64_t settled_at_ = 0;
    std::int64_t free_since_ = 0;
    std::array<std::uint64_t, 2> highest_{};
    std::uint64_t grants_ = 0;
};

template <class Wire>
class shared_life {
public:
    shared_life(client& me, site& to, shared_checks& checks, lock_options options)
        : me_{me}
        , checks_{checks}
        , options_{std::move(options)}
        , connection_{me, to} {}

    void live() {
        while (!me_.where().closing()) {
            take_one();
            rest(me_.where().drawn().longest_rest);
        }
    }

private:
    void take_one() {
        switch (me_.dice().between(0, 4)) {
        case 0: {
            redis_lock<Wire, retry::backoff, virtual_clock> lock{connection_, second_key, options_};
            return use(lock, {{second_key}});
        }
        case 1: {
            read_write_lock<Wire, virtual_clock> lock{connection_, first_key, options_};
            return use(lock, {{first_key}});
        }
        case 2: {
            read_write_lock<Wire, virtual_clock> lock{connection_, first_key, options_};
            return use(lock, {{first_key}, 1000});
        }
        case 3: {
            const auto permits = me_.dice().between(1, 3);
            auto options = options_;
            options.fenced = false;
            semaphore<Wire, virtual_clock> lock{connection_, permits_key, permits, options};
            return use(lock, {{permits_key}, static_cast<std::size_t>(permits)});
        }
        default: {
            multi_lock<Wire, virtual_clock> lock{connection_, {second_key, first_key}, options_};
            return use(lock, {{first_key, second_key}});
        }
        }
    }

    template <class Lock>
    void use(Lock& lock, wanted what) {
        const bool reads = what.together == 1000;
        auto& mine = checks_.of(me_) = std::move(what);
        if (!acquire(lock, reads)) {
            return;
        }
        mine.fence = number_of(lock);
        checks_.granted();
        me_.held_token = [&lock] { return lock.owns_lock() ? lock.token() : std::string_view{}; };
        rest(me_.where().drawn().longest_hold);
        if (me_.where().drawn().extends && me_.dice().happens(0.5)) {
            std::error_code ec;
            lock.extend(ec);
            rest(me_.where().drawn().longest_hold);
        }
        if (me_.dice().happens(0.5)) {
            std::error_code ec;
            lock.release(ec);
        } else {
            lock.unlock();
        }
        me_.held_token = nullptr;
    }

    template <class Lock>
    bool acquire(Lock& lock, bool reads) {
        const auto& drawn = me_.where().drawn();
        const std::chrono::nanoseconds wait{
            me_.dice().happens(0.3) ? 0 : me_.dice().scale(parameters::ms, 10 * parameters::s)};
        const auto begun = me_.clock();
        const auto paused = me_.paused_for();
        me_.waits_since = me_.where().now();
        std::error_code ec;
        bool got = false;
        if constexpr (requires { lock.try_lock_shared(); }) {
            got = reads ? lock.try_lock_shared_for(wait, ec) : lock.try_lock_for(wait, ec);
        } else {
            got = lock.try_lock_for(wait, ec);
        }
        me_.waits_since.reset();
        const auto took = me_.clock() - begun - std::chrono::nanoseconds{me_.paused_for() - paused};
        if (wait.count() > 0 && took > wait + two_exchanges(drawn) + std::chrono::milliseconds{270}) {
            me_.where().violated(me_.name() + " waited too long");
        }
        if (me_.where().tells()) {
            me_.where().tell(me_.name(), checks_.of(me_).keys.back() +
                                             (got  ? ": has it, token " + std::string{lock.token().substr(0, 8)}
                                              : ec ? ": " + ec.message()
                                                   : ": busy"));
        }
        return got;
    }

    void rest(std::int64_t longest) {
        const auto wake = me_.clock() + std::chrono::nanoseconds{me_.dice().between(100'000, longest)};
        virtual_clock::sleep_until(wake, {});
    }

    client& me_;
    shared_checks& checks_;
    lock_options options_;
    Wire connection_;
};

template <class Wire>
result run_shared_locks(parameters drawn, bool tells) {
    using namespace std::chrono_literals;
    drawn.with_peace_at_times();
    if constexpr (has_several_nodes<Wire>) {
        drawn.with_moves();
    }
    drawn.wipes = drawn.failovers = drawn.steps = drawn.evictions = 0; // they break every promise
    world where{drawn, tells};
    ledger books{where, "nobody's", drawn.ttl};
    site to{where, books};
    const auto nodes = nodes_before<Wire>(where, to);
    shared_checks checks{where, to, pipelined_connection<Wire>};
    const lock_options options{.ttl = std::chrono::milliseconds{drawn.ttl / parameters::ms},
                               .fenced = chance{drawn.seed, "lease options"}.happens(0.5),
                               .give_up_after = 3s};
    site* const only[] = {&to};
    auto out = run_lives(
        where, only, [&](client& me) { shared_life<Wire>{me, to, checks, options}.live(); }, [&] { checks.check(); });
    out.grants = checks.grants();
    try {
        if (!out.violation) {
            where.run_on(2 * parameters::s); // one of several keys may be kept for a dead client for 1.3 s
            checks.check_nothing_left();
        }
    } catch (const violation& broken) {
        out.violation = broken.what();
    }
    return out;
}

const registered_workload shared_locks{{"shared_locks", [](const parameters& drawn, bool tells) {
                                            chance dice{drawn.seed, "transport"};
                                            return dice.happens(0.3) ? run_shared_locks<cluster_wire>(drawn, tells)
                                                   : drawn.pipelined ? run_shared_locks<pipelined_wire>(drawn, tells)
                                                                     : run_shared_locks<wire>(drawn, tells);
                                        }}};

} // namespace

} // namespace distlock::simulation
