// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/registry.hpp"
#include "distlock/protocol/guarded_script.hpp"

#include "simulation/planted.hpp"
#include "simulation/referee.hpp"
#include "simulation/workloads.hpp"

#include <array>
#include <string>
#include <utility>

namespace distlock::simulation {

/// A thread with a lock object. It stands in for the locks' front: it takes the lock, works and releases it, in a loop.
class user final : public player {
public:
    static constexpr instant last_wait_begins = world::faults_end + 5s;

    user(world& all, referee& judge, const workload& load, process& its_home, engine::terms its_kind)
        : player{its_home, std::move(its_kind)}
        , world_{all}
        , referee_{judge}
        , load_{load} {
        judge.players.push_back(this);
        rest();
    }

    /// Goes on with the lease of the thread that has forked, which a child must not do.
    void inherit(const player& parent) {
        ++turn_;
        current = parent.current;
        state = parent.state;
    }

private:
    using phase = engine::claim::phase;

    void hear(engine::claim&, engine::news, time_point) override {
        home.after(0s, [this] { look(); });
    }

    /// Unless the user has gone on to something else by then.
    void later(instant delay, void (user::*step)()) {
        home.after(delay, [this, step, turn = ++turn_] {
            if (turn == turn_) {
                (this->*step)();
            }
        });
    }

    void rest() {
        if (current) {
            std::exchange(current, nullptr)->forget_claimant();
        }
        state = doing::nothing;
        later(world_.random.between(5ms, 1s), &user::begin);
    }

    void begin() {
        chance& random = world_.random;
        if (world_.now() > last_wait_begins) {
            return;
        }
        if (load_.hands_over && !last_token_.empty() && !home.claims.contains(last_token_) && random.happens(0.1)) {
            return start({.how = engine::manner::adopt}, std::exchange(last_token_, {}));
        }
        start({.how = random.happens(0.2) ? engine::manner::once : engine::manner::in_line,
               .deadline = random.happens(0.3) ? home.now() + random.between(1ms, 3s) : engine::never,
               .give_up_after = random.one_of<milliseconds>({2s, 10s}),
               .outlasts_outages = random.happens(0.2),
               .begins_with_set = random.happens(0.5),
               .looks_at_holder = random.happens(0.8)});
    }

    void start(engine::request asked, std::string token = {}) {
        ++turn_;
        state = doing::waiting;
        began = world_.now();
        asked.began = home.now();
        asked.looks_at_holder = asked.looks_at_holder || asked.how != engine::manner::once;
        world_.trace(name(), std::array{" tries", " waits", " adopts"}.at(std::to_underlying(asked.how)),
                     asked.deadline == engine::never ? "" : " with a deadline");
        engine::claim::start(home, *this, kind, asked, home.now(), std::move(token));
        if (asked.how == engine::manner::in_line && world_.random.happens(0.05)) {
            later(world_.random.between(100us, 1s), &user::cancel);
        }
    }

    void cancel() {
        if (current->state() == phase::waiting) {
            world_.trace(name(), " cancels");
            current->leave(home.now());
            rest();
        }
    }

    void look() {
        if (state == doing::waiting && current->state() == phase::held) {
            enter();
        } else if (state == doing::waiting && current->state() != phase::waiting) {
            world_.trace(name(), " is told: ", current->error() != nullptr ? current->error()->reason : "busy");
            referee_.turned_away(*this);
            rest();
        } else if (state == doing::working && is_extending_ && !current->is_extending()) {
            is_extending_ = false;
            world_.trace(name(), current->error() != nullptr ? " could not extend" : " has extended");
            work();
        } else if (state == doing::releasing && current->is_released()) {
            world_.trace(name(), " is told: ", current->outcome());
            referee_.released(*this);
            last_token_ =
                current->outcome() == release_outcome::released && home.links.size() == 1 ? current->token() : "";
            rest();
        }
    }

    void enter() {
        world_.trace(name(), " enters with number ", current->fence(), " for ",
                     (current->valid_until() - home.now()) / 1ms, " ms");
        state = doing::working;
        has_lost = false;
        referee_.entered(*this);
        work();
    }

    void work() {
        chance& random = world_.random;
        later(random.happens(0.15) ? random.between(300ms, 4s) : random.between(1ms, 300ms), &user::go_on);
    }

    void go_on() {
        chance& random = world_.random;
        // Asking would make a loss final, which the claim has to do by itself.
        const bool goes_on = owns() && world_.now() < last_wait_begins;
        if (goes_on && load_.extends && random.happens(0.45)) {
            const auto lease = random.one_of<milliseconds>({400ms, 1500ms, workload::longest_lease});
            world_.trace(name(), " extends to ", lease.count(), " ms");
            is_extending_ = true;
            current->extend(lease, home.now());
        } else if (goes_on && load_.runs_scripts && random.happens(0.5)) {
            run_script(name() + ' ' + std::to_string(++scripts_));
        } else if (goes_on && load_.hands_over && random.happens(0.5) && current->may_detach()) {
            hand_over();
        } else {
            world_.trace(name(), " releases");
            referee_.leaves(*this);

            state = doing::releasing;
            current->leave(home.now());
        }
    }

    void run_script(const std::string& argument) {
        const std::array<std::string_view, 1> args{argument};
        const protocol::guarded_script script{"return 1", kind->keys, kind->room > 1, current->token(), {}, args};
        current->count_open_script(1);
        const auto then = [this, argument](const engine::answer& got, time_point now) {
            if (!got && planted("script_repeated")) {
                return run_script(argument);
            }
            current->count_open_script(got || !got.error().may_have_run ? -1 : 0);
            if (got && protocol::guarded_script::refusal(*got) != loss_reason::none) {
                current->lose(protocol::guarded_script::refusal(*got), now);
            }
            later(100us, &user::go_on);
        };
        home.links.front()->send({.key = kind->keys.front().lock, .words = script.all()}, then, home.now());
    }

    void hand_over() {
        const std::string token = current->token();
        world_.trace(name(), " detaches");
        current->detach(home.now());
        rest();
        auto& heir = static_cast<user&>(*referee_.players[world_.random.below(referee_.players.size())]);
        user& adopter =
            heir.is(doing::nothing) && !heir.home.is_paused() && !heir.home.claims.contains(token) ? heir : *this;
        adopter.start({.how = engine::manner::adopt}, token);
    }

    world& world_;
    referee& referee_;
    const workload& load_;
    std::string last_token_; // released, so that adopting it has to fail
    std::uint64_t turn_ = 0;
    std::uint64_t scripts_ = 0;
    bool is_extending_ = false;
};

} // namespace distlock::simulation
