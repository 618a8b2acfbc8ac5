// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/limits.hpp"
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
        bool follows_a_stop = false;                               ///< see departure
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
        who->limit.since = on_.now();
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

    // A waiter at the server asks once a second, so a longer silence is an outage.
    static constexpr std::chrono::milliseconds longest_silence{1500};
    // The silence may have been a pause of this process. So unless another waiter has just failed, the server still gets this long.
    static constexpr std::chrono::milliseconds last_chance{500};

    static time_point outage_since(const waiter& who, const line& in) noexcept {
        return std::max(*who.limit.since, in.answered_at + longest_silence);
    }
    static lease_clock::duration patience(const waiter& who) noexcept {
        return std::clamp(who.gives_up_after, {}, longest_ttl); // so that no time point overflows
    }
    static time_point gives_up_at(const waiter& who, const line& in) noexcept {
        return outage_since(who, in) + patience(who);
    }
    /// Lets the outage so far count for a waiter that is about to ask, but leaves it `at_least`.
    void count_outage(waiter& who, const line& in, lease_clock::duration at_least) const noexcept {
        const auto now = on_.now();
        who.limit.in_vain_since = std::min(now, std::max(outage_since(who, in), now + at_least - patience(who)));
    }

    void ask(waiter& who, typename lines::iterator at) {
        auto& in = at->second;
        auto& others = in.queued;
        const bool had_time = !who.deadline || on_.now() < *who.deadline;
        who.limit.answered_at = &in.answered_at;
        const auto met = who.ask(who, nullptr);
        if (!met.ec) {
            in.answered_at = on_.now();
        }
        // When the server is unreachable, all that have waited long enough give up together, and not one after the other. Timed waits go on
        // until their deadlines.
        const bool was_stopped = who.stop.stop_requested();
        const bool has_given_up = !who.deadline && !was_stopped &&
                                  (met.ec == errc::unreachable || met.ec == errc::unknown_outcome ||
                                   met.ec == errc::refused || met.ec == errc::not_replicated);
        const auto is_due = [&](const auto& each) {
            return !each->deadline && (each->keys == who.keys || met.ec != errc::refused) &&
                   on_.now() - *each->limit.since >= patience(*each);
        };
        while (has_given_up && std::ranges::any_of(others, is_due)) {
            const auto next = take(others, std::ranges::find_if(others, is_due));
            next->ask(*next, &met);
        }
        if (std::exchange(in.has_two_askers, false)) {
            return;
        }
        if (others.empty()) {
            lines_.erase(at);
            return;
        }
        // Thousands may be cancelled or run out of time together. A search after each of them would take quadratic time.
        const bool is_late = had_time && !was_stopped && (met.ec || (who.deadline && on_.now() >= *who.deadline));
        const departure last{is_late, was_stopped, who.follows_a_stop};
        const auto next = take(others, next_waiter(others, last, on_.now(), [](const auto&) { return true; }));
        count_outage(*next, in, has_given_up ? lease_clock::duration::zero() : last_chance);
        on_.start([this, next, at] { ask(*next, at); }, true);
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
            take(in.queued, *who->place);
            in.has_two_askers = true;
            count_outage(*who, in, last_chance);
            ask(*who, at);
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
