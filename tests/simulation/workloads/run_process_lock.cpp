// SPDX-License-Identifier: MIT
#include "simulation/workloads/exclusive_workload.hpp"
#include "simulation/workloads/liveness.hpp"
#include "simulation/workloads/occupancy.hpp"
#include "simulation/workloads/run_lives.hpp"
#include "simulation/world/chance.hpp"
#include "simulation/world/ledger.hpp"
#include "simulation/world/site.hpp"
#include "simulation/world/wire.hpp"
#include "simulation/world/world.hpp"

#include "distlock/process_lock.hpp"
#include "distlock/redis_lock.hpp"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace distlock::simulation {

namespace {

using namespace std::chrono_literals;

/// A process whose threads share one lock.
template <class Lock>
class household {
    using shared_lock = process_lock<Lock, virtual_clock>;

public:
    household(client& me, Lock& lock)
        : me_{me}
        , lock_{lock}
        , shared_{lock} {}

    void live() {
        for (auto left = me_.dice().between(2, 4); left > 0; --left) {
            members_.emplace_back(*this);
        }
        while (!me_.where().closing()) {
            rest(me_, 10 * parameters::us, 20 * parameters::ms);
            auto& impatient = members_[static_cast<std::size_t>(
                me_.dice().between(0, static_cast<std::int64_t>(members_.size()) - 1))];
            // ask() avoids a switch to another fiber: std's stop callbacks depend on the thread, and all fibers run on
            // the same one.
            me_.ask([&] { return impatient.stop.request_stop(); });
        }
        members_.clear();
    }

private:
    struct member : occupancy::member {
        household& home;
        std::stop_source stop{};
        bool in_a_call = false;
        virtual_clock::thread thread;

        explicit member(household& its)
            : occupancy::member{its.all_}
            , home{its}
            , thread{[](void* self) -> void* {
                         auto& one = *static_cast<member*>(self);
                         one.home.live_as(one, *client::current());
                         return nullptr;
                     },
                     this} {}
        member(const member&) = delete;
        member& operator=(const member&) = delete;
        ~member() { thread.join(); }
    };

    static void rest(client& me, std::int64_t shortest, std::int64_t longest) {
        virtual_clock::sleep_until(me.clock() + std::chrono::nanoseconds{me.dice().scale(shortest, longest)}, {});
    }

    void say(const client& me, const std::string& what) const { me_.where().tell(me.name(), what); }

    void live_as(member& one, client& me) {
        const auto& drawn = me.where().drawn();
        while (!me.where().closing()) {
            if (acquire(one, me) && hold(one, me)) {
                give_back(one, me);
            }
            if (me.dice().happens(0.5)) {
                virtual_clock::sleep_until(
                    me.clock() + std::chrono::nanoseconds{me.dice().between(0, drawn.longest_rest / 2)}, {});
            }
        }
    }

    /// Calls the shared lock.
    template <class Call>
    auto call(member& one, Call what) {
        one.in_a_call = true;
        const auto answer = what();
        one.in_a_call = false;
        return answer;
    }

    bool acquire(member& one, client& me) {
        one.stop = {};
        all_.waits(one);
        const auto begun = me.clock();
        const std::chrono::nanoseconds wait{me.dice().happens(0.5)
                                                ? me.dice().scale(parameters::us, parameters::ms)
                                                : me.dice().scale(parameters::ms, me.where().drawn().longest_wait)};
        std::chrono::nanoseconds bound = 1h;
        std::error_code ec;
        const bool got = call(one, [&] {
            switch (me.dice().between(0, 5)) {
            case 0:
                return shared_.try_lock(ec);
            case 1:
            case 2:
            case 3:
                bound = wait + two_exchanges(me.where().drawn());
                return shared_.try_lock_for(wait, me.dice().happens(0.5) ? one.stop.get_token() : std::stop_token{},
                                            ec);
            case 4:
                shared_.lock(one.stop.get_token(), ec);
                return !ec;
            default:
                shared_.lock(ec);
                return !ec;
            }
        });
        if (got) {
            enter(one);
        }
        all_.waits_no_more(one);
        const auto late = me.clock() - begun - bound;
        if (late > 0ms && me.where().drawn().pauses == 0) { // else a paused thread may have held the mutex
            me_.where().violated(me.name() + " waited for " + std::to_string(late / 1us) + " us too long");
        }
        say(me, got ? "has it" : ec ? "failed: " + ec.message() : "found it busy");
        return got;
    }

    /// (Nobody else gets in before the thread has left, even if its lease is over.)
    void enter(member& one) {
        all_.enters(one, lock_, [](const occupancy::member&) { return true; });
    }

    /// Returns false if the thread has lost the lock and has not got it again.
    bool hold(member& one, client& me) {
        const auto& drawn = me.where().drawn();
        rest(me, parameters::us, drawn.longest_hold);
        std::error_code ec;
        if (me.dice().happens(0.1) && !lock_again(one, me)) {
            return false;
        }
        if (me.dice().happens(0.2)) {
            const bool kept = shared_.extend(ec);
            say(me, kept ? "extended" : ec ? "could not extend: " + ec.message() : "extended in vain");
            enter(one); // records the new end of the lease
            rest(me, parameters::us, drawn.longest_hold);
        }
        return true;
    }

    /// Has to fail while the lease is valid, and to work like the first lock() once the lease is lost.
    bool lock_again(member& one, client& me) {
        const bool was_lost = me.ask([&] { return lock_.lost() != loss_reason::none; });
        std::error_code ec;
        one.inside = false;
        const bool got = call(one, [&] { return shared_.try_lock_for(10ms, ec); });
        if (was_lost && ec == std::errc::resource_deadlock_would_occur) {
            me_.where().violated(me.name() + " cannot lock again what it has lost");
        }
        one.inside = got || ec == std::errc::resource_deadlock_would_occur;
        if (got) {
            enter(one);
        }
        all_.waits_no_more(one);
        return one.inside;
    }

    void give_back(member& one, client& me) {
        all_.leaves(one);
        std::error_code ec;
        if (me.dice().happens(0.5)) {
            say(me, "unlocks");
            unlock(one);
        } else {
            const auto outcome = call(one, [&] { return shared_.release(ec); });
            say(me, "released, outcome " + std::to_string(static_cast<int>(outcome)));
        }
        if (me.dice().happens(0.3)) { // call again without owning the lock, as a retry loop, a guard or a bug might
            rest(me, parameters::us, 10 * parameters::ms);
            say(me, "calls again");
            unlock(one);
            const bool done = call(one, [&] { return shared_.extend(ec); });
            if (done || ec != std::errc::operation_not_permitted) {
                me_.where().violated(me.name() + " extended what it does not own");
            }
            // It may repeat a release that has failed, but not while another thread holds the lock.
            const auto token = [&] { return me_.held_token ? me_.held_token() : ""; }; // not set once it is killed
            const std::string held{token()};
            call(one, [&] { return shared_.release(ec); });
            if (ec != errc::not_held && !held.empty() && held == token()) {
                me_.where().violated(me.name() + " released what it does not own");
            }
        }
    }

    void unlock(member& one) {
        call(one, [&] {
            shared_.unlock();
            return true;
        });
    }

public:
    /// Checks that the process does not keep a lease that none of its threads has.
    void check() {
        const auto is_at_it = [](const member& each) { return each.inside || each.in_a_call; };
        if (std::ranges::none_of(members_, is_at_it) && me_.ask([&] { return lock_.owns_lock(); })) {
            me_.where().violated(me_.name() + " keeps a lease that none of its threads has");
        }
    }

private:
    client& me_;
    Lock& lock_;
    shared_lock shared_;
    occupancy all_{me_};
    std::deque<member> members_{};
};

template <class Wire>
result run_process_lock(const parameters& chosen, bool tells) {
    auto drawn = chosen;
    drawn.with_peace_at_times();
    chance dice{drawn.seed, "threads"};
    drawn.clients = static_cast<int>(dice.between(1, 3));
    drawn.kills_old_connections = true; // late commands are tested with the wrapped lock
    drawn.switches = dice.one_of({0.01, 0.1, 0.3});
    world where{drawn, tells};
    ledger books{where, "lock", drawn.ttl};
    site to{where, books};
    const lock_options options{.ttl = std::chrono::milliseconds{drawn.ttl / parameters::ms}, .give_up_after = 3s};
    const drawn_policy policy{dice.between(0, 4)};
    using lock_type = redis_lock<Wire, drawn_policy, virtual_clock>;
    std::vector<household<lock_type>*> homes;
    const auto life = [&](client& me) {
        Wire connection{me, to};
        lock_type lock{connection, books.key(), options, policy};
        household<lock_type> home{me, lock};
        struct listing {
            std::vector<household<lock_type>*>& in;
            household<lock_type>* who;
            ~listing() { std::erase(in, who); }
        };
        homes.push_back(&home);
        const listing listed{homes, &home};
        home.live();
    };
    site* const only[] = {&to};
    liveness soon{where, only};
    return run_exclusive_lives(where, to, drawn_policy::longest_pause, life, [&] {
        for (auto* const each : homes) {
            each->check();
        }
        soon.check();
    });
}

const registered_workload process_lock_workload{{"process_lock", [](const parameters& drawn, bool tells) {
                                                     return drawn.pipelined
                                                                ? run_process_lock<pipelined_wire>(drawn, tells)
                                                                : run_process_lock<wire>(drawn, tells);
                                                 }}};

} // namespace

} // namespace distlock::simulation
