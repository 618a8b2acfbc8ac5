// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"
#include "distlock/protocol/words.hpp"
#include "distlock/transport/session.hpp"
#include "distlock/transport/stored_command.hpp"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::transport {

/// A socket for commands that replicas have to confirm. WAIT only speaks for the writes of its own connection, and
/// holds up all that follows there. The commands that come while one is under way share the next.
class replicated_writes final : session::owner {
public:
    replicated_writes(engine::loop& events, destination& to)
        : session_{events, to, *this} {}

    void send(const engine::command& what, engine::answer_handler then, time_point now) {
        queue(what, std::move(then));
        send_batch(now);
    }
    /// For a command that has to be right in front of the next one.
    void queue(const engine::command& what, engine::answer_handler then) {
        queued_.emplace_back(what, std::move(then));
    }

    void reset() { session_.reset("the server has changed"); }
    time_point heard_at() const noexcept { return session_.heard_at(); }

private:
    /// Sends the oldest command, all others that ask for the same, and WAIT. They share one socket or fail together.
    void send_batch(time_point now) {
        if (!batch_.empty() || queued_.empty()) {
            return;
        }
        const int replicas = queued_.front().what.replicas;
        const milliseconds timeout = queued_.front().what.replica_timeout;
        for (auto& each : std::exchange(queued_, {})) {
            if (each.what.replicas == replicas && each.what.replica_timeout == timeout) {
                session_.send(each.what, [this](const auto& got, time_point) { answers_.push_back(got); }, now);
                batch_.push_back(std::move(each.then));
            } else {
                queued_.push_back(std::move(each));
            }
        }
        protocol::words wait;
        wait.add("WAIT").add(replicas).add(std::max(timeout, milliseconds{1})); // 0 would mean for ever
        constexpr milliseconds granularity{100};                                // of the server's time-outs
        session_.send(
            {.key = {}, .words = wait.all(), .replica_timeout = timeout + granularity},
            [this, replicas](const auto& got, time_point then) { finish(got, replicas, then); }, now);
    }

    void finish(const engine::answer& count, int wanted, time_point now) {
        const bool is_confirmed = count && count->is_integer() && count->as_integer() >= wanted;
        const auto answers = std::exchange(answers_, {});
        for (std::size_t i = 0; i < answers.size(); ++i) {
            const bool has_run = answers[i] && !answers[i]->is_error();
            batch_[i](has_run && !is_confirmed ? std::unexpected{shortfall(count, wanted)} : answers[i], now);
        }
        batch_.clear();
        send_batch(now);
    }

    static engine::failure shortfall(const engine::answer& count, int wanted) {
        engine::failure why{errc::unknown_outcome, {}};
        if (!count) {
            why.reason = count.error().reason;
        } else if (count->is_error()) {
            why = engine::failure::from_reply(count->text());
        } else {
            why = {errc::not_replicated,
                   std::to_string(count->as_integer()) + " of " + std::to_string(wanted) + " replicas have it in time",
                   engine::outlook::down};
        }
        why.may_have_run = true;
        return why;
    }

    session session_;
    std::vector<stored_command> queued_;
    std::vector<engine::answer_handler> batch_;
    std::vector<engine::answer> answers_;
};

} // namespace distlock::inline v0_2::transport
