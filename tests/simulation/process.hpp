// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/registry.hpp"

#include "simulation/planted.hpp"
#include "simulation/world.hpp"

#include <string>
#include <utility>

namespace distlock::simulation {

using engine::milliseconds;
using engine::time_point;

/// A process with one connection object. It has what the real loop gives to claims: timers, a clock and random octets.
class process final : public engine::registry {
public:
    process(world& all, std::size_t number)
        : name{"process " + std::to_string(number)}
        , clock{all.random, all.random.between(100s, 100'000s)}
        , world_{all}
        , door_{all}
        , octets_{all.random.bits()} {
        schedule = &timers_;
        patience = 100ms;
    }

    time_point now() const { return time_point{clock.reading(world_.now())}; }
    instant in_true_time(time_point local) const { return clock.when(local.time_since_epoch()); }
    bool is_alive() const noexcept { return is_alive_; }
    bool is_paused() const noexcept { return door_.is_shut(); }

    /// Does something in this process, as soon after `when` as it runs, and then rings the timers that are due.
    void at(instant when, action what) {
        world_.at(when, [this, what = std::move(what)] mutable {
            door_.pass([this, what = std::move(what)] {
                if (is_alive_) {
                    what();
                    run_timers();
                }
            });
        });
    }
    void after(instant delay, action what) { at(world_.now() + delay, std::move(what)); }

    void pause(instant length) {
        if (planted("clock_stops_in_a_pause") && !is_paused()) {
            world_.after(length, [this, length] { clock.set_back(length); });
        }
        door_.shut_for(length);
    }
    void die() noexcept { is_alive_ = false; }

    const std::string name;
    drifting_clock clock;

private:
    void random_octets(std::span<std::byte> out) override {
        for (std::byte& each : out) {
            each = static_cast<std::byte>(octets_.bits());
        }
    }
    std::chrono::system_clock::time_point time_of_day() override {
        return std::chrono::system_clock::time_point{1'800'000'000s + world_.now()};
    }
    void released() override {}

    void run_timers() {
        timers_.run(now());
        if (timers_.next() != engine::never && in_true_time(timers_.next()) < wakes_at_) {
            wakes_at_ = in_true_time(timers_.next());
            at(wakes_at_, [this, due = wakes_at_] { wakes_at_ = wakes_at_ == due ? instant::max() : wakes_at_; });
        }
    }

    world& world_;
    gate door_;
    chance octets_;
    engine::timers timers_;
    instant wakes_at_ = instant::max();
    bool is_alive_ = true;
};

} // namespace distlock::simulation
