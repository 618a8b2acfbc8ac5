// SPDX-License-Identifier: MIT
#include "inspect.hpp"

#include "exit_code.hpp"
#include "json.hpp"
#include "report.hpp"
#include "server.hpp"

#include <distlock/inspect.hpp>

#include <iostream>

namespace with_lock {

int inspect(const options& chosen) {
    auto redis = connection_for(chosen);
    const auto lock = distlock::inspect(redis, chosen.key);
    std::cout << (chosen.json ? json::of(chosen.key, lock) + '\n' : report::of(lock));
    return lock ? exit_code::held : exit_code::free;
}

int list(const options& chosen) {
    auto redis = connection_for(chosen);
    const auto locks = distlock::list_locks(redis, chosen.key);
    std::cout << (chosen.json ? json::of(locks) + '\n' : report::of(locks));
    return locks.empty() ? exit_code::free : exit_code::held;
}

} // namespace with_lock
