// SPDX-License-Identifier: MIT
#pragma once

#include "rig.hpp"

#include <functional>
#include <string>

namespace distlock::bench {

/// Locks and unlocks so many times.
using cycles = std::function<void(int)>;

cycles cycles_of(auto cycle) {
    return [cycle](int count) {
        for (int i = 0; i < count; ++i) {
            cycle();
        }
    };
}

/// What a free lock is compared with.
struct setting {
    std::string url = the_server().url_unix(); ///< for the lock by hand
    servers load_on = one_server();
    int batch = 200;
};

/// The time of a cycle that waits for the release, and of one that does not, if there is such a one.
figures free_lock(const setting& where, const cycles& with_release, const cycles& with_unlock = {});

} // namespace distlock::bench
