// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/protocol/line_script.hpp"
#include "distlock/protocol/queued.hpp"
#include "distlock/reply.hpp"

#include <cstdint>
#include <functional>
#include <initializer_list>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace distlock::simulation {

/// A server whose clock stands still until it is set.
struct line_server {
    std::function<reply(std::span<const std::string_view>)> execute;
    std::function<void(std::int64_t us)> set_clock;
    std::function<std::vector<std::string>()> keys;

    reply run(std::initializer_list<std::string_view> argv) const { return execute({argv.begin(), argv.size()}); }
};

/// Four clients do random things with one to three locks: exclusive ones, readers and permits mixed. Some clients die, some know of no
/// line, and keys get lost. After each step every answer and every key is compared with line_model. What the clients were told is also
/// checked without the model: leases that exclude each other do not overlap, no client that keeps asking is passed over, fencing numbers
/// grow, and after a while no key is left.
///
/// Returns what went wrong, with the last steps before it, or an empty string.
std::string run_random_clients(std::uint64_t seed, const line_server& server,
                               std::string_view line = protocol::line_script.text,
                               std::string_view hand_over = protocol::hand_over_script.text);

} // namespace distlock::simulation
