// SPDX-License-Identifier: MIT
#pragma once

#include "simulation/chance.hpp"

#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <iostream>
#include <map>
#include <stdexcept>
#include <string>
#include <utility>

namespace distlock::simulation {

using namespace std::chrono_literals;

/// True time since the beginning of a run. Nobody in the run can read it.
using instant = std::chrono::nanoseconds;
using action = std::function<void()>;

/// What goes wrong in a run. The locks promise less the worse it is.
enum class weather : std::uint8_t {
    calm,      ///< nothing
    rough,     ///< anything at once, but masters keep their data
    forgetful, ///< servers restart empty, one at a time
    failovers, ///< replicas replace their masters, one at a time
};

struct violation : std::runtime_error {
    using std::runtime_error::runtime_error;
};

inline void require(bool is_true, const char* otherwise) {
    if (!is_true) {
        throw violation{otherwise};
    }
}

/// Virtual time, and the network's moods.
class world {
public:
    static constexpr instant faults_end = 20s;
    static constexpr instant longest_delay = 4s;

    world(std::uint64_t seed, weather its_sky, bool has_trace)
        : random{seed}
        , sky{its_sky}
        , is_traced{has_trace} {}

    instant now() const noexcept { return now_; }
    void at(instant when, action what) { events_.emplace(std::max(when, now_), std::move(what)); }
    void after(instant delay, action what) { at(now_ + delay, std::move(what)); }

    /// Runs the next event, unless that is later than `limit`.
    bool step(instant limit) {
        if (events_.empty() || events_.begin()->first > limit) {
            now_ = limit;
            return false;
        }
        const auto next = events_.extract(events_.begin());
        now_ = next.key();
        next.mapped()();
        return true;
    }

    bool is_rough() const noexcept { return sky == weather::rough && now_ < faults_end; }
    /// Whether something goes wrong with a packet.
    bool has_mishap() { return is_rough() && random.happens(mishaps_); }
    instant latency() { return has_mishap() ? random.between(1ms, 1500ms) : random.between(distance / 2, distance); }

    void trace(const auto&... parts) const {
        if (is_traced) {
            ((std::cout << std::to_string(std::chrono::duration<double>{now_}.count()) << ' ') << ... << parts) << '\n';
        }
    }

    chance random;
    const weather sky;
    const bool is_traced;
    const instant distance = random.between(100us, 20ms);

private:
    double mishaps_ = random.one_of({0.002, 0.02, 0.06});
    instant now_{};
    std::multimap<instant, action> events_; // those of one instant stay in order
};

/// A machine's clock. Two of them differ by less than 1 %.
class drifting_clock {
public:
    drifting_clock(chance& random, instant start)
        : start_{start}
        , rate_{1 + random.one_of({-0.0049, 0.0, 0.0049})} {}

    instant reading(instant when) const { return start_ + std::chrono::floor<instant>(when * rate_); }
    /// When it will show this.
    instant when(instant shown) const { return std::chrono::ceil<instant>((shown - start_) / rate_) + 1ns; }
    void set_back(instant by) noexcept { start_ -= by; }

private:
    instant start_;
    double rate_;
};

/// Keeps back what comes to a machine while that is stopped.
class gate {
public:
    explicit gate(world& all)
        : world_{all} {}

    bool is_shut() const noexcept { return is_shut_; }
    void pass(action what) { is_shut_ ? backlog_.push_back(std::move(what)) : what(); }

    void shut_for(instant length) {
        if (!std::exchange(is_shut_, true)) {
            world_.after(length, [this] {
                is_shut_ = false;
                for (const action& each : std::exchange(backlog_, {})) {
                    each();
                }
            });
        }
    }

private:
    world& world_;
    bool is_shut_ = false;
    std::deque<action> backlog_;
};

} // namespace distlock::simulation
