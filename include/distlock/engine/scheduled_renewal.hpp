// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/engine/renewal.hpp"
#include "distlock/engine/renewer.hpp"

#include <cstdint>
#include <map>
#include <utility>

namespace distlock {

namespace detail {

/// Why a lease leaves its watchdog. That decides how long its owner waits for what is in progress.
enum class removal : std::uint8_t {
    pause, ///< The lease goes on, and a renewal without an answer would limit it. So it waits for one for up to a second.
    release,     ///< Waits for a renewal only for as long as answers usually take.
    destruction, ///< The same, and also waits for a callback.
};

} // namespace detail

/// A lock's renewal with its place in a watchdog's queue.
struct scheduled_renewal {
    using queue = std::multimap<lease_clock::time_point, scheduled_renewal*>;

    explicit scheduled_renewal(const detail::watched_lease& which)
        : lease{which} {
        queue made;
        made.emplace(lease_clock::time_point{}, this);
        node = made.extract(made.begin());
    }

    detail::renewal lease;
    queue::node_type node; // kept here while it is in no queue, so that joining one needs no memory
    queue::iterator at{};
    bool registered = false;
    bool under_way = false;
    bool being_told = false;
    bool held_others_up = false; ///< its last renewal delayed those after it, or would have: its server does not answer
};

} // namespace distlock
