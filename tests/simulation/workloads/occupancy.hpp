// SPDX-License-Identifier: MIT
#pragma once

#include "simulation/world/world.hpp"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace distlock::simulation {

/// What the threads of one process believe about a lock that they share. Each notes it at once, so that it can be checked after every
/// event, whatever the other threads do meanwhile.
class occupancy {
public:
    class member {
    public:
        explicit member(occupancy& among)
            : among_{among} {
            among_.members_.push_back(this);
        }
        member(const member&) = delete;
        member& operator=(const member&) = delete;
        ~member() { std::erase(among_.members_, this); }

        bool inside = false;
        std::string token{};
        lease_clock::time_point valid_until{};

    private:
        friend occupancy;

        occupancy& among_;
        std::optional<std::int64_t> waits_since_{};
    };

    explicit occupancy(client& process)
        : process_{process} {
        process_.held_token = [this] { return token_of_holder(); };
    }
    occupancy(const occupancy&) = delete;
    occupancy& operator=(const occupancy&) = delete;
    ~occupancy() { process_.held_token = nullptr; }

    void waits(member& one) {
        one.waits_since_ = process_.where().now();
        note_waits();
    }
    void waits_no_more(member& one) {
        one.waits_since_.reset();
        note_waits();
    }
    /// `excludes`: says whether a thread that is still inside should have kept this one out.
    template <class Lock, class Excludes>
    void enters(member& one, const Lock& with, Excludes excludes) {
        if (std::ranges::any_of(members_,
                                [&](const member* each) { return each != &one && each->inside && excludes(*each); })) {
            process_.where().violated("two threads of " + process_.name() + " are inside");
        }
        one.inside = true;
        one.token = process_.ask([&] { return with.token(); });
        one.valid_until = process_.ask([&] { return with.valid_until(); });
    }
    void leaves(member& one) {
        one.inside = false;
        note_waits();
    }

private:
    std::string_view token_of_holder() const {
        const auto holder = std::ranges::find_if(
            members_, [this](const member* each) { return each->inside && process_.clock() < each->valid_until; });
        return holder != members_.end() ? std::string_view{(*holder)->token} : std::string_view{};
    }

    /// Records since when the process's threads have been waiting for other processes, rather than for each other.
    void note_waits() {
        process_.waits_since.reset();
        if (std::ranges::any_of(members_, &member::inside)) {
            left_at_ = INT64_MAX;
            return;
        }
        left_at_ = std::min(left_at_, process_.where().now());
        for (const auto* const each : members_) {
            if (each->waits_since_) {
                const auto since = std::max(left_at_, *each->waits_since_);
                process_.waits_since = std::min(process_.waits_since.value_or(since), since);
            }
        }
    }

    client& process_;
    std::int64_t left_at_ = 0; // when the last thread left; INT64_MAX: one is inside
    std::vector<member*> members_;
};

} // namespace distlock::simulation
