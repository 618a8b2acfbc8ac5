// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/terms.hpp"

#include "simulation/world.hpp"

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace distlock::simulation {

/// Which locks the users of a run take, and what they do with them. In each they wait in line, for a time, or not at
/// all, and have leases of several lengths: fixed, renewed, and renewed up to a max_hold.
struct workload {
    std::string_view name;
    std::size_t masters = 1;
    std::int64_t permits = 1;
    bool is_fenced = false;
    bool has_readers = false;
    bool has_several_keys = false;
    bool has_min_hold = false;
    bool extends = false;
    bool hands_over = false; ///< by detach() and adopt()
    bool runs_scripts = false;
    bool has_replica = false;
    bool waits_for_replica = false;

    /// The seeds take turns at the kinds of weather.
    weather weather_of(std::uint64_t seed) const {
        const weather loses_data = has_replica ? weather::failovers : weather::forgetful;
        return seed % 5 == 0 ? weather::calm : seed % 5 == 1 ? loses_data : weather::rough;
    }

    engine::terms terms_for(std::string user, chance& random) const {
        engine::terms made{.keys = {}, .owner = std::move(user), .room = permits, .is_fenced = is_fenced};
        if (has_readers && random.happens(0.6)) {
            made.room = engine::terms::room_for_readers;
            made.is_fenced = false;
        }
        for (const char key :
             has_several_keys ? random.one_of<std::string_view>({"ab", "bc", "ac", "abc", "b"}) : "a") {
            made.keys.emplace_back(std::string{key}, made.is_fenced);
        }
        made.ttl = random.one_of<engine::milliseconds>({600ms, 2s, 5s, longest_lease});
        made.is_renewed = random.happens(0.6);
        made.speaks_while_held = made.is_renewed || random.happens(0.7);
        made.max_hold = !made.is_renewed ? made.ttl : random.happens(0.2) ? 2 * made.ttl : made.max_hold;
        made.min_hold = has_min_hold ? random.one_of<engine::milliseconds>({0ms, 100ms, longest_min_hold}) : 0ms;
        made.danger_zone = random.happens(0.3) ? made.ttl / 3 : 0ms;
        made.replicas = waits_for_replica ? 1 : 0;
        made.replica_timeout = 100ms;
        return made;
    }

    static constexpr engine::milliseconds longest_lease = 10s;
    static constexpr engine::milliseconds longest_min_hold = 900ms;
};

inline constexpr auto workloads = std::to_array<workload>({
    {.name = "exclusive"},
    {.name = "fenced", .is_fenced = true},
    {.name = "permits", .permits = 2, .has_min_hold = true, .extends = true},
    {.name = "readers", .is_fenced = true, .has_readers = true, .runs_scripts = true},
    {.name = "keys", .is_fenced = true, .has_several_keys = true, .runs_scripts = true},
    {.name = "min_hold", .has_min_hold = true, .extends = true},
    {.name = "extend", .extends = true},
    {.name = "handover", .is_fenced = true, .extends = true, .hands_over = true},
    {.name = "scripts", .hands_over = true, .runs_scripts = true},
    {.name = "replica", .has_replica = true},
    {.name = "wait", .is_fenced = true, .has_replica = true, .waits_for_replica = true},
    {.name = "quorum3", .masters = 3, .has_min_hold = true, .extends = true},
    {.name = "quorum3_fenced", .masters = 3, .is_fenced = true, .hands_over = true},
    {.name = "quorum5", .masters = 5},
    {.name = "quorum5_fenced", .masters = 5, .is_fenced = true},
});

} // namespace distlock::simulation
