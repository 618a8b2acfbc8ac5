// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/next_waiter.hpp"
#include "distlock/engine/wait_limit.hpp"
#include "distlock/error.hpp"

#include <algorithm>
#include <chrono>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock::detail {

/// Why an operation has failed, in a code and in words.
struct failure {
    std::error_code ec{};
    std::string why{};
};

/// Where the operations of one event loop wait for locks. Of those that ask the same question, only one asks the server. The
/// others are queued here, and need no fiber.
///
/// `Loop` (fibers.hpp) runs jobs that may wait, one at a time, and changes between them only where they wait.
template <class Loop>
class waiting_room {
public:
    using time_point = lease_clock::time_point;

    struct waiter;
    using line = std::list<std::shared_ptr<waiter>>;

    struct waiter {
        /// Runs the whole operation. If the second argument is not null, the operation fails at once with that failure, which
        /// another waiter has just had.
        std::function<failure(const waiter&, const failure*)> ask;
        std::string_view question;                ///< the key, and what else decides whether it gets the lock
        std::chrono::milliseconds gives_up_after; ///< if the server does not answer; part of the question
        std::optional<time_point> deadline;       ///< then it asks the server once more itself
        std::string_view keys{};                  ///< if it needs further keys, its failures may be due to those

        std::optional<typename line::iterator> place{}; ///< while it is queued
        std::optional<time_point> since{};              ///< when it began to wait here
        /// The one before it has given up, so the time since then counts as time without an answer.
        bool is_outage = false;
        bool follows_a_stop = false; ///< see departure
        std::stop_token stop{};
        std::optional<std::stop_callback<std::function<void()>>> on_stop{};
        typename Loop::alarm alarm{};
    };

    explicit waiting_room(Loop& on)
        : on_{on} {}

    /// Calls the waiter's `ask` when it is its turn, or earlier if its deadline passes or a stop is requested.
    void enter(const std::shared_ptr<waiter>& who, const std::stop_token& stop) {
        who->stop = stop;
        const auto [at, is_first] = lines_.try_emplace(std::string{who->question});
        if (is_first) {
            ask(*who);
            return;
        }
        who->place = at->second.insert(at->second.end(), who);
        who->since = on_.now();
        const auto leave = [this, which = std::weak_ptr{who}] {
            if (auto it = which.lock()) { // else this object may be gone too
                on_.start([this, it = std::move(it)] { ask_early(it); });
            }
        };
        if (who->deadline) {
            who->alarm = on_.call_at(*who->deadline, leave);
        }
        who->on_stop.emplace(stop, leave);
    }

private:
    void ask(waiter& who) {
        const std::string question{who.question};
        const bool had_time = !who.deadline || on_.now() < *who.deadline;
        const auto met = who.ask(who, nullptr);
        const auto at = lines_.find(question);
        auto& others = at->second;
        // When the server is unreachable, all that have waited long enough give up together, and not one after the other. Timed waits go on
        // until their deadlines.
        const bool has_given_up = !who.deadline && !who.stop.stop_requested() &&
                                  (met.ec == errc::unreachable || met.ec == errc::unknown_outcome ||
                                   met.ec == errc::refused || met.ec == errc::not_replicated);
        const auto is_affected = [&](const auto& each) {
            return has_given_up && !each->deadline && (each->keys == who.keys || met.ec != errc::refused);
        };
        const auto is_due = [&](const auto& each) {
            return is_affected(each) &&
                   std::chrono::floor<std::chrono::milliseconds>(on_.now() - *each->since) >= each->gives_up_after;
        };
        while (has_given_up && std::ranges::any_of(others, is_due)) {
            const auto next = take(others, std::ranges::find_if(others, is_due));
            next->ask(*next, &met);
        }
        if (others.empty()) {
            lines_.erase(at);
            return;
        }
        // Thousands may be cancelled or run out of time together. A search after each of them would take quadratic time.
        const bool was_stopped = who.stop.stop_requested();
        const bool is_late = had_time && !was_stopped && (met.ec || (who.deadline && on_.now() >= *who.deadline));
        const departure last{is_late, was_stopped, who.follows_a_stop};
        const auto next = take(others, next_waiter(others, last, on_.now(), [](const auto&) { return true; }));
        next->is_outage = is_affected(next);
        on_.start([this, next] { ask(*next); }, true);
    }
    /// Called when a waiter is cancelled or its deadline has passed.
    void ask_early(const std::shared_ptr<waiter>& who) {
        if (who->place) {
            take(lines_.find(who->question)->second, *who->place);
            who->ask(*who, nullptr);
        }
    }

    static std::shared_ptr<waiter> take(line& from, typename line::iterator which) {
        auto taken = std::move(*which);
        from.erase(which);
        taken->place.reset();
        taken->on_stop.reset();
        taken->alarm.reset();
        return taken;
    }

    Loop& on_;
    std::map<std::string, line, std::less<>> lines_;
};

} // namespace distlock::detail
