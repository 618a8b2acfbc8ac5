// SPDX-License-Identifier: MIT
#include "inspect.hpp"

#include "exit_code.hpp"
#include "server.hpp"

#include <distlock/inspect.hpp>

#include <algorithm>
#include <chrono>
#include <iostream>
#include <string>

namespace with_lock {
namespace {

/// Other programs choose their labels: nothing in one may reach the terminal as a command.
std::string harmless(std::string label) {
    std::ranges::replace_if(label, [](unsigned char c) { return c < 0x20 || c >= 0x7f; }, '?');
    return label;
}

} // namespace

int inspect(const options& chosen) {
    auto redis = connection_for(chosen);
    const auto holder = distlock::inspect(redis, chosen.key);
    if (!holder) {
        std::cout << "free\n";
        return exit_code::free;
    }
    const bool is_over = holder->token == "released"; // and min_hold keeps it from others
    std::cout << (is_over                 ? "released"
                  : holder->owner.empty() ? "held by an owner without a name"
                                          : "held by " + harmless(holder->owner));
    if (holder->remaining) {
        const auto seconds = std::chrono::ceil<std::chrono::seconds>(*holder->remaining);
        std::cout << (is_over ? ", but kept by --min-hold for " : ", for ") << seconds.count()
                  << (is_over ? " s more\n" : " s more unless renewed\n");
    } else {
        std::cout << ", without an end\n";
    }
    return exit_code::held;
}

} // namespace with_lock
