// SPDX-License-Identifier: MIT
#pragma once

#include "simulation/world/parameters.hpp"
#include "simulation/world/site.hpp"
#include "simulation/world/world.hpp"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::simulation {

/// Checks, once new faults have stopped, that a waiting client soon gets a lock that nobody rightfully holds, and that no server
/// keeps a token for long after its client has stopped holding it.
class liveness {
public:
    liveness(const world& where, std::span<site* const> servers)
        : where_{where}
        , settled_at_{where.drawn().peace_at + where.drawn().longest_downtime +
                      (where.drawn().kills > 0 ? where.drawn().ttl * 102 / 100 : 0)}
        , waited_since_(static_cast<std::size_t>(where.drawn().clients)) {
        const auto& drawn = where.drawn();
        // What an abandoned attempt left behind is removed together with its client's next command.
        patience_ = 2 * parameters::s + drawn.longest_rest + drawn.command_timeout;
        // A policy's longest pause, the time to notice a broken stream, and the messages.
        long_enough_ = parameters::s / 2 + drawn.command_timeout + 30 * drawn.longest_trip;
        // After a clock has stepped back, or a lagging replica has taken over, a key may live for longer than anybody holds it. And
        // if clients may not close their old connections, a command still under way on one of them may set the key.
        applies_ = drawn.peace_at < drawn.length && drawn.steps + drawn.failovers == 0 &&
                   ((drawn.delays == 0 && drawn.refusals == 0) || drawn.kills_old_connections);
        for (auto* const each : servers) {
            left_.push_back({each, {}, 0});
        }
    }

    void check() {
        if (!applies_ || where_.closing()) {
            return;
        }
        const auto now = where_.now();
        const auto holds = [](const auto& each) { return each->held_token && !each->ask(each->held_token).empty(); };
        // A paused thread may be about to use the lock, or to read a reply for the others.
        const auto sleeps = [](const auto& each) { return each->is_paused(); };
        if (now < settled_at_ || std::ranges::any_of(where_.clients(), holds) ||
            std::ranges::any_of(where_.clients(), sleeps)) {
            free_since_ = now;
        }
        for (std::size_t i = 0; i < waited_since_.size(); ++i) {
            const auto& each = *where_.clients()[i];
            const auto since = std::exchange(waited_since_[i], each.waits_since);
            const auto in_vain = since ? now - std::max(free_since_, *since) : 0;
            const bool gave_up = since && !each.waits_since && !each.is_killed();
            if (in_vain > patience_ || (gave_up && free_since_ + patience_ < *since && in_vain > long_enough_)) {
                where_.violated(each.name() + " cannot get a lock that nobody holds");
            }
        }
        for (auto& each : left_) {
            check_left(each, now);
        }
    }

private:
    /// A token at a server, and when its client was last seen to hold it.
    struct leftover {
        site* at;
        std::string token;
        std::int64_t held_at;
    };

    void check_left(leftover& seen, std::int64_t now) {
        auto* const up = seen.at->serving();
        const auto token = up == nullptr ? std::string_view{} : seen.at->books().live(*up);
        const auto owner = seen.at->books().of(token).owner;
        const auto may_be_held = [&] { // a paused client may not have heard of its grant
            auto& whose = *where_.clients()[static_cast<std::size_t>(owner)];
            return whose.is_paused() || (whose.held_token && whose.ask(whose.held_token) == token);
        };
        if (now < settled_at_ || token != seen.token || owner < 0 || may_be_held()) {
            seen.token = token;
            seen.held_at = now;
        } else if (now - seen.held_at > patience_) {
            where_.violated("a server keeps token " + seen.token.substr(0, 24) + ", which client " +
                            std::to_string(owner) + " has given up");
        }
    }

    const world& where_;
    std::int64_t settled_at_;
    std::int64_t patience_ = 0;
    std::int64_t long_enough_ = 0;
    bool applies_ = false;
    std::int64_t free_since_ = 0;
    std::vector<std::optional<std::int64_t>> waited_since_; // by client
    std::vector<leftover> left_;
};

} // namespace distlock::simulation
