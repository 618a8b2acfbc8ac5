// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/definition.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/detail/threads.hpp"
#include "distlock/detail/token.hpp"
#include "distlock/engine/blueprint.hpp"
#include "distlock/engine/link.hpp"
#include "distlock/engine/loop.hpp"
#include "distlock/engine/registry.hpp"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::engine {

/// A connection object at work in one process: a loop, its links and their claims.
class client final : public registry {
public:
    explicit client(const blueprint& plan)
        : events{plan.has_thread} {
        schedule = &events.timers();
        patience = plan.patience;
        label = detail::name_of_this_process();
        for (const auto& make : plan.links) {
            links.push_back(make(events, *this));
        }
    }
    client(const client&) = delete;
    client& operator=(const client&) = delete;

    /// Gives the last releases a second. What is left then ends with its lease.
    ~client() {
        const auto deadline = lease_clock::now() + std::chrono::seconds{1};
        wait_for_releases(deadline);
        wait_for_slow_masters(deadline);
        events.stop();
        links.clear();
    }

    /// Returns whether all releases that have been begun so far are through.
    bool wait_for_releases(time_point deadline) {
        auto held = events.enter();
        return flushers_.wait(events, held, deadline,
                              [this, all = releases.next()] { return releases.are_through(all); });
    }

    /// Sends a command once, and waits for its answer. A stop of the wait at the deadline does not stop the command.
    answer call(loop::guard& held, link& server, const command& what) {
        struct slot {
            loop::bell bell;
            std::optional<answer> got;
        };
        const auto mine = std::make_shared<slot>();
        events.start();
        server.send(
            what,
            [this, mine](const answer& got, time_point) {
                mine->got = got;
                events.wake({mine, &mine->bell});
            },
            lease_clock::now());
        if (events.wait(held, mine->bell, what.deadline, [&] { return mine->got.has_value(); })) {
            return std::move(*mine->got);
        }
        return std::unexpected{failure{errc::unknown_outcome, "no reply in time", outlook::passes, true}};
    }

    /// True if the masters of a quorum have turned out to be too few different servers for a majority.
    bool has_too_few_masters() const {
        std::size_t copies = 0;
        for (auto each = links.begin(); each != links.end(); ++each) {
            const auto is_same = [&](const auto& earlier) { return earlier->identity() == (*each)->identity(); };
            copies += std::any_of(links.begin(), each, is_same) && !(*each)->identity().empty() ? 1U : 0U;
        }
        return links.size() - copies <= links.size() / 2;
    }

    loop events;
    detail::workers callbacks{16};

private:
    /// A release is through with a majority. But a master that finds its socket closed may drop what it has not read yet.
    void wait_for_slow_masters(time_point deadline) {
        const auto are_through = [this] {
            return std::none_of(claims.begin(), claims.end(), [](const auto& entry) {
                const tally its = entry.second->all();
                return its.spare > 0 && its.any([](const seat& one) { return one.owes_release() && !one.problem; });
            });
        };
        auto held = events.enter();
        while (!are_through() && lease_clock::now() < deadline) {
            flushers_.wait(events, held, lease_clock::now() + milliseconds{1}, are_through);
        }
    }

    void random_octets(std::span<std::byte> out) override { lease_clock::random_octets(out); }
    std::chrono::system_clock::time_point time_of_day() override { return std::chrono::system_clock::now(); }
    void released() override { flushers_.wake(events); }

    waiters flushers_;
};

/// What a connection object, its watchdogs and its locks share. The last of them closes the sockets.
class home {
public:
    explicit home(blueprint from)
        : plan{std::move(from)} {}

    /// This process's client.
    client& here() const { return client_.get(plan); }

    const blueprint plan;

private:
    detail::per_process<client> client_;
};

DISTLOCK_DEFINITION std::shared_ptr<const home> make_home(blueprint plan) {
    return std::make_shared<const home>(std::move(plan));
}
DISTLOCK_DEFINITION const blueprint& plan_of(const home& which) noexcept { return which.plan; }
DISTLOCK_DEFINITION bool wait_for_releases(const home& which, milliseconds timeout) {
    return which.here().wait_for_releases(detail::after(lease_clock::now(), std::max(timeout, milliseconds{0})));
}

} // namespace distlock::inline v0_2::engine
