// SPDX-License-Identifier: MIT
#pragma once

#include "simulation/link.hpp"
#include "simulation/planted.hpp"
#include "simulation/referee.hpp"
#include "simulation/user.hpp"
#include "simulation/workloads.hpp"

#include <algorithm>
#include <deque>
#include <memory>
#include <string>

namespace distlock::simulation {

/// One seed of one workload: its servers, processes and faults.
class run {
public:
    run(const workload& load, std::uint64_t seed, bool is_traced)
        : load_{load}
        , world_{seed, load.weather_of(seed), is_traced} {
        world_.trace(std::array{"calm", "rough", "forgetful", "failovers"}.at(std::to_underlying(world_.sky)),
                     ", at a distance of ", world_.distance / 1us, " us");
        for (std::size_t i = 0; i < load.masters; ++i) {
            sites_.emplace_back(world_, i, load.has_replica);
        }
        for (std::size_t count = 2 + world_.random.below(3); count > 0; --count) {
            add_users(add_process());
        }
        plan_faults();
    }

    /// Throws a violation.
    void play() {
        const auto is_done = [](const user& each) {
            return !each.home.is_alive() || each.state == player::doing::nothing;
        };
        while (world_.now() <= user::last_wait_begins || !std::ranges::all_of(users_, is_done)) {
            require(world_.now() < 10min, "a call does not return");
            advance(1s);
        }
        // The line of a dead waiter lasts longest.
        advance(world_.sky == weather::calm ? workload::longest_min_hold + 500ms : 16s);
        referee_.at_the_end(processes_);
    }

    std::uint64_t entries() const noexcept { return referee_.entries; }
    std::uint64_t commands() const noexcept { return ledger_.commands; }

private:
    void advance(instant length) {
        const instant limit = world_.now() + length;
        for (bool has_more = true; has_more; referee_.after_event()) {
            has_more = world_.step(limit);
        }
    }

    process& add_process() {
        process& made = processes_.emplace_back(world_, processes_.size());
        for (site& each : sites_) {
            made.links.push_back(std::make_unique<link>(world_, ledger_, made, each));
        }
        return made;
    }

    void add_users(process& home) {
        for (std::size_t count = 1 + world_.random.below(2); count > 0; --count) {
            engine::terms kind = load_.terms_for("u" + std::to_string(users_.size()), world_.random);
            // An owner that has no thread cannot learn that its server has forgotten it.
            kind.speaks_while_held = kind.speaks_while_held || world_.sky > weather::rough;
            world_.trace(kind.owner, " in ", home.name, ": room ", kind.room, ", ttl ", kind.ttl.count(),
                         kind.is_renewed ? ", renewed" : "", ", min_hold ", kind.min_hold.count());
            users_.emplace_back(world_, referee_, load_, home, std::move(kind));
        }
    }

    void plan_faults() {
        chance& random = world_.random;
        if (world_.sky == weather::rough) {
            for (instant at = random.between(10ms, 3s); at < world::faults_end; at += random.between(50ms, 4s)) {
                world_.at(at, [this] { world_.random.happens(0.5) ? harm_process() : harm_server(); });
            }
        } else if (world_.sky != weather::calm) {
            // By then each process has made its first connection, which never waits for owners.
            for (instant at = random.between(2s, 4s); at < world::faults_end; at += random.between(7s, 9s)) {
                world_.at(at, [this] { lose_data(); });
            }
        }
    }

    process& any_process() { return processes_[world_.random.below(processes_.size())]; }
    site& any_site() { return sites_[world_.random.below(sites_.size())]; }

    static void cut(process& one) {
        for (const auto& each : one.links) {
            static_cast<link&>(*each).cut();
        }
    }

    void harm_process() {
        process& one = any_process();
        const instant length = world_.random.between(10ms, world::longest_delay);
        const std::size_t choice = world_.random.below(8);
        if (!one.is_alive()) {
            return;
        }
        if (choice < 3) {
            world_.trace("FAULT: ", one.name, " pauses for ", length / 1ms, " ms");
            one.pause(length);
        } else if (choice < 5) {
            world_.trace("FAULT: ", one.name, " is cut off");
            cut(one);
        } else if (choice == 5) {
            world_.trace("FAULT: ", one.name, " dies");
            one.die();
            cut(one);
            add_users(add_process());
        } else if (choice == 6) {
            one.after(0s, [&one] { call_from_the_future(one); });
        } else {
            fork(one);
        }
    }

    /// Anybody may publish to an inbox.
    static void call_from_the_future(process& one) {
        const std::string stamp = std::to_string((one.now() + 1min).time_since_epoch().count());
        for (const auto& [token, each] : one.claims) {
            one.called(*one.links.front(), std::string{"1 0."}.append(stamp).append(" ").append(token), one.now());
        }
    }

    /// The real handling of fork() is not simulated. The breach only shows that the checks notice a child that owns.
    void fork(const process& parent) {
        world_.trace("FAULT: ", parent.name, " forks");
        const user& forking = *std::ranges::find(users_, &parent, [](const user& each) { return &each.home; });
        process& child = add_process();
        child.clock = parent.clock;
        engine::terms kind = *forking.kind;
        kind.owner = "u" + std::to_string(users_.size());
        user& copy = users_.emplace_back(world_, referee_, load_, child, std::move(kind));
        if (planted("child_keeps_the_loop") && forking.owns()) {
            copy.inherit(forking);
        }
    }

    void harm_server() {
        site& one = any_site();
        const instant length = world_.random.between(10ms, 3s);
        const std::size_t choice = world_.random.below(6);
        world_.trace("FAULT: site ", one.number,
                     std::array{" stalls", " flushes its scripts", " closes all connections", " restarts",
                                " refuses side keys", " moves slots"}
                         .at(choice),
                     ", ", length / 1ms, " ms");
        if (choice == 0) {
            one.master().door.shut_for(length);
        } else if (choice == 1) {
            one.master().scripts.clear();
        } else if (choice == 2) {
            one.close_connections(one.master());
        } else if (choice == 3) {
            one.restart(true, length, world_.random.between(1ms, 1s));
        } else if (choice == 4) {
            one.refuses_side_keys_until = world_.now() + length;
        } else {
            one.moves_slots_until = world_.now() + length;
        }
    }

    void lose_data() {
        site& one = any_site();
        if (world_.sky == weather::forgetful) {
            world_.trace("FAULT: site ", one.number, " restarts empty");
            one.restart(false, world_.random.between(10ms, 2s), 1ms);
        } else {
            const bool has_crashed = world_.random.happens(0.4);
            world_.trace("FAULT: failover", has_crashed ? " after a crash" : "");
            one.fail_over(has_crashed, world_.random.between(2s, 5s));
            cut(any_process()); // so that one finds the new master at once
        }
    }

    const workload& load_;
    world world_;
    ledger ledger_{world_};
    std::deque<site> sites_;
    referee referee_{world_, ledger_, sites_};
    std::deque<process> processes_;
    std::deque<user> users_;
};

} // namespace distlock::simulation
