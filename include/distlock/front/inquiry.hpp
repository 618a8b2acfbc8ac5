// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/engine/client.hpp"
#include "distlock/protocol/server_errors.hpp"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <expected>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace distlock::inline v0_2::front {

/// A command that changes nothing, so that it can be repeated.
struct query {
    engine::link* server;
    std::string key;
    std::vector<std::string> words;
    const protocol::script* script = nullptr;
    /// Never an error reply.
    engine::answer got = std::unexpected{engine::failure{errc::unknown_outcome, "no reply in time"}};

    bool is_worth_repeating() const noexcept { return !got && got.error().next == engine::outlook::passes; }
};

/// Sends queries all at once, and repeats those whose failure may pass, for ten seconds at most.
class inquiry {
public:
    /// `spare`: so many servers of a quorum are only waited for as long as its patience.
    static void run(engine::client& client, std::vector<query>& all, std::size_t spare) {
        const auto deadline = lease_clock::now() + std::chrono::seconds{10};
        for (std::chrono::milliseconds pause{0};; pause = std::chrono::milliseconds{100}) {
            lease_clock::sleep_until(lease_clock::now() + pause);
            if (round(client, all, spare, deadline) || lease_clock::now() >= deadline) {
                return;
            }
        }
    }

private:
    /// Returns true if that was the last one.
    static bool round(engine::client& client, std::vector<query>& all, std::size_t spare, detail::time_point deadline) {
        const auto self = std::make_shared<inquiry>();
        auto held = client.events.enter();
        client.events.start();
        self->open_.resize(client.links.size());
        self->is_failing_.resize(client.links.size());
        for (query& each : all) {
            if (each.is_worth_repeating()) {
                self->send(self, client, each, deadline);
            }
        }
        const auto count = [&](auto which) {
            std::size_t found = 0;
            for (std::size_t i = 0; i < client.links.size(); ++i) {
                found += which(i) ? 1U : 0U;
            }
            return found;
        };
        const auto is_through = [&] { return count([&](std::size_t i) { return self->open_[i] > 0; }) == 0; };
        const auto is_enough = [&] {
            return count([&](std::size_t i) { return self->open_[i] > 0 || self->is_failing_[i]; }) <= spare;
        };
        self->waiters_.wait(client.events, held, deadline, [&] { return is_through() || is_enough(); });
        self->waiters_.wait(client.events, held, std::min(lease_clock::now() + client.patience, deadline), is_through);
        self->is_over_ = true;
        return is_enough() ||
               std::none_of(all.begin(), all.end(), [](const query& each) { return each.is_worth_repeating(); });
    }

    void send(const std::shared_ptr<inquiry>& self, engine::client& client, query& one, detail::time_point deadline) {
        std::size_t index = 0;
        while (client.links[index].get() != one.server) {
            ++index;
        }
        ++open_[index];
        const std::vector<std::string_view> words(one.words.begin(), one.words.end());
        one.server->send(
            {.key = one.key,
             .words = words,
             .script = one.script,
             .deadline = deadline,
             .largest_reply = std::size_t{1} << 26U},
            [self, &client, &one, index](const engine::answer& got, detail::time_point) {
                if (!self->is_over_) {
                    one.got = got && got->is_error() ? std::unexpected{engine::failure::from_reply(got->text())} : got;
                    self->is_failing_[index] = self->is_failing_[index] || !one.got;
                    if (--self->open_[index] == 0) {
                        self->waiters_.wake(client.events);
                    }
                }
            },
            lease_clock::now());
    }

    engine::waiters waiters_;
    std::vector<std::size_t> open_; // for each link
    std::vector<bool> is_failing_;
    bool is_over_ = false; // and the queries may be gone
};

} // namespace distlock::inline v0_2::front
