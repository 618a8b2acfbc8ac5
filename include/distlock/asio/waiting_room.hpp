// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/limits.hpp"
#include "distlock/detail/next_waiter.hpp"
#include "distlock/engine/wait_limit.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/server_errors.hpp"

#include <algorithm>
#include <chrono>
#include <functional>
#include <iterator>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::detail {

/// Why an operation has failed, in a code and in words.
struct failure {
    std::error_code ec{};
    std::string why{};
};

/// Where the operations of one event loop wait for locks. Of those that ask the same question, only one asks the server. The
/// others are queued here, and need no fiber.
///
/// An outage counts for all of them, whoever was asking. If the one in front outlasts another's `gives_up_after` in an outage, because it has a
/// deadline or came later, that other one asks beside it.
///
/// `Loop` (fibers.hpp) runs jobs that may wait, one at a time, and changes between them only where they wait.
template <class Loop>
class waiting_room {
public:
    using time_point = lease_clock::time_point;

    struct waiter;
    using queue = std::list<std::shared_ptr<waiter>>;

    struct waiter {
        /// Runs the whole operation, within the waiter's `limit`. If the second argument is not null, the operation fails at once with that failure,
        /// which another waiter has just had.
        std::function<failure(const waiter&, const failure*)> ask;
        std::string_view question;                ///< the key, and what else decides whether it gets the lock
        std::chrono::milliseconds gives_up_after; ///< if the server does not answer; part of the question
        wait_limit limit;                         ///< the room adds what has happened while it was queued
        std::string_view keys{};                  ///< if it needs further keys, its failures may be due to those

        const std::optional<time_point> deadline = limit.deadline; ///< then it asks the server once more itself
        std::optional<typename queue::iterator> place{};           ///< while it is queued
        time_point since{};                                        ///< when it was queued
        std::optional<time_point> took_over_at{};                  ///< see departure
        std::stop_token stop{};
        std::optional<std::stop_callback<std::function<void()>>> on_stop{};
        typename Loop::alarm alarm{};
    };

    explicit waiting_room(Loop& on)
        : on_{on} {}

    /// Calls the waiter's `ask` when it is its turn, or earlier if its time is over or a stop is requested.
    void enter(const std::shared_ptr<waiter>& who, const std::stop_token& stop) {
        who->stop = stop;
        const auto [at, is_first] = lines_.try_emplace(std::string{who->question});
        auto& others = at->second.queued;
        if (is_first) {
            ask(*who, at);
            return;
        }
        who->place = others.insert(others.end(), who);
        who->limit.since = who->since = on_.now();
        who->alarm = on_.call_at(who->deadline.value_or(gives_up_at(*who, at->second)), call_for(who));
        who->on_stop.emplace(stop, call_for(who));
    }

private:
    /// It exists for as long as somebody asks.
    struct line {
        queue queued{};
        bool has_two_askers = false;
        time_point answered_at = time_point::min(); ///< when one that asked has last had a useful answer
    };
    using lines = std::map<std::string, line, std::less<>>;

    // The one in front asks at least once a second (see pacing::longest_rest()), so a longer silence is an outage.
    static constexpr std::chrono::milliseconds longest_silence{1500};
    // The silence may have been a pause of this process. So unless another waiter has just failed, the server still gets this long.
    static constexpr std::chrono::milliseconds last_chance{500};

    static time_point outage_since(const waiter& who, const line& in) noexcept {
        return std::max(who.since, in.answered_at + longest_silence);
    }
    static lease_clock::duration patience(const waiter& who) noexcept {
        return std::clamp(who.gives_up_after, {}, longest_ttl); // so that no time point overflows
    }
    static time_point gives_up_at(const waiter& who, const line& in) noexcept {
        return outage_since(who, in) + patience(who);
    }

    void ask(waiter& who, typename lines::iterator at) {
        auto& in = at->second;
        auto& others = in.queued;
        const bool had_a_chance = !who.stop.stop_requested() && (!who.deadline || on_.now() < *who.deadline);
        who.limit.answered_at = &in.answered_at;
        const auto met = who.ask(who, nullptr);
        if (!met.ec) {
            in.answered_at = on_.now();
        }
        const bool was_stopped = who.stop.stop_requested();
        const bool has_given_up = !who.deadline && !was_stopped &&
                                  (met.ec == errc::unreachable || met.ec == errc::unknown_outcome ||
                                   met.ec == errc::refused || met.ec == errc::not_replicated);
        if (has_given_up) {
            give_up_with(who, met, others);
        }
        if (in.has_two_askers) { // the other one goes on, so we only need a successor that is due to give up too
            const auto is_overdue = [&](const auto& each) {
                return !each->deadline && on_.now() >= gives_up_at(*each, in);
            };
            const auto next = has_given_up ? std::ranges::find_if(others, is_overdue) : others.end();
            in.has_two_askers = next != others.end();
            if (in.has_two_askers) {
                let_ask(next, at, {});
            }
            return;
        }
        if (others.empty()) {
            lines_.erase(at);
            return;
        }
        // Thousands may be cancelled or run out of time together. A search after each of them would take quadratic time.
        const bool is_late = had_a_chance && !was_stopped && (met.ec || (who.deadline && on_.now() >= *who.deadline));
        const departure last{is_late, had_a_chance && was_stopped, who.since, who.took_over_at};
        let_ask(next_waiter(others, last, on_.now(), [](const auto&) { return true; }), at,
                has_given_up ? std::chrono::milliseconds::zero() : last_chance);
    }
    /// When the server is unreachable, all that have waited long enough give up together, and not one after the other. Timed waits go on
    /// until their deadlines.
    void give_up_with(const waiter& first, const failure& met, queue& others) {
        // If a right is missing, the undo is refused too, and then the error is errc::unknown_outcome.
        const bool may_be_its_keys =
            met.ec == errc::refused || met.why.find("NOPERM") != std::string::npos || protocol::forbids_a_step(met.why);
        const auto now = on_.now();
        std::vector<std::shared_ptr<waiter>> due;
        // Not gives_up_at(), which guesses an outage from a silence. Here the first one has proved it.
        std::ranges::copy_if(others, std::back_inserter(due), [&](const auto& each) {
            return !each->deadline && (each->keys == first.keys || !may_be_its_keys) &&
                   now - each->since >= patience(*each);
        });
        for (const auto& each : due) {
            take(others, *each->place)->ask(*each, &met);
        }
    }
    /// Gives a queued waiter its turn. The outage so far counts for it, but leaves it `at_least` this long.
    void let_ask(typename queue::iterator which, typename lines::iterator at, lease_clock::duration at_least) {
        const auto who = take(at->second.queued, which);
        const auto now = on_.now();
        if (const auto since = outage_since(*who, at->second); since < now) {
            who->limit.in_vain_since = std::min(now, std::max(since, now + at_least - patience(*who)));
        }
        on_.start([this, who, at] { ask(*who, at); }, true);
    }

    /// Returns what a waiter's alarm and stop token call, on any thread.
    std::function<void()> call_for(const std::shared_ptr<waiter>& who) {
        return [this, which = std::weak_ptr{who}] {
            if (auto it = which.lock()) { // else this object may be gone too
                on_.start([this, it = std::move(it)] { ask_early(it); });
            }
        };
    }
    void ask_early(const std::shared_ptr<waiter>& who) {
        if (!who->place) {
            return;
        }
        const auto at = lines_.find(who->question);
        auto& in = at->second;
        if (who->deadline || who->stop.stop_requested()) {
            take(in.queued, *who->place);
            who->ask(*who, nullptr);
        } else if (const auto due = gives_up_at(*who, in); on_.now() < due || in.has_two_askers) {
            who->alarm = on_.call_at(std::max(due, on_.now() + last_chance), call_for(who));
        } else {
            in.has_two_askers = true;
            let_ask(*who->place, at, last_chance);
        }
    }

    static std::shared_ptr<waiter> take(queue& from, typename queue::iterator which) {
        auto taken = std::move(*which);
        from.erase(which);
        taken->place.reset();
        taken->on_stop.reset();
        taken->alarm.reset();
        return taken;
    }

    Loop& on_;
    lines lines_;
};

} // namespace distlock::detail
