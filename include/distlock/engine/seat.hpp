// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"
#include "distlock/engine/terms.hpp"
#include "distlock/protocol/key_names.hpp"
#include "distlock/protocol/scripts.hpp"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <utility>

namespace distlock::inline v0_2::engine {

/// What a server has last said of a key.
enum class verdict : std::uint8_t {
    none,
    ours,
    busy,    ///< we have asked for it, and another has it
    quiet,   ///< it is left to an owner that the server may have forgotten
    gone,    ///< we thought that we had it, and nobody has
    taken,   ///< the same, and another has it
    shared,  ///< the same, and readers or permits have it
    unknown, ///< it is not ours now, but nobody can tell whether our release has done that
};

/// What a claim knows of one key on one server.
struct seat {
    link* server;
    const protocol::key_names* names;

    time_point due{};                 ///< when to speak next
    time_point held_until{};          ///< by our clock
    time_point left_until{};          ///< something of ours may be there until then
    time_point asked_at = never;      ///< the oldest question that has had no proper answer
    time_point stamp{};               ///< the latest end of a lease that a call may name
    time_point place_until{};         ///< our place in line lasts until then at least
    time_point plain_until{};         ///< the side keys were refused; we do without them until then
    time_point moved_at{};            ///< when `ahead` last changed
    time_point endless_since = never; ///< since when the holder's key has had no expiry
    duration round_trip{};
    milliseconds cap = milliseconds::max();   ///< an unanswered command may still cut the lease down to this
    std::uint64_t fence = 0;                  ///< the counter has had this number while we held the key
    std::int64_t ahead = -1;                  ///< waiters in front of us
    std::shared_ptr<const failure> problem{}; ///< of the last command
    unsigned failures = 0;                    ///< in a row
    unsigned serial = 0;                      ///< of the one command whose answer counts
    unsigned unanswered = 0;                  ///< commands
    unsigned open_cuts = 0;                   ///< that may not have run yet
    verdict said = verdict::none;
    bool awaits_answer = false;
    bool is_past_set = false;
    bool has_trace = false; ///< a lease or a place of ours may be there
    bool is_whole = false;  ///< the lease has its full length, and its replicas
    bool is_down = false;   ///< twice in a row: once could be a connection that was only stale
    bool owes_extension = false;
    bool has_extension = false;
    bool may_have_released = false;
    bool repeats_release = false;

    bool holds(time_point now) const noexcept { return held_until > now; }
    bool is_denied() const noexcept { return said >= verdict::gone; }
    bool is_refused() const noexcept { return problem && problem->next == outlook::final; }
    bool is_hopeless() const noexcept { return is_down || is_refused(); }
    bool owes_release() const noexcept { return has_trace || unanswered > 0; }

    /// A lost connection does not make "busy" untrue while we still have our place.
    bool is_kept_out(time_point now) const noexcept {
        return (said == verdict::busy || said == verdict::quiet) &&
               (!problem || (problem->code == errc::unknown_outcome && place_until > now));
    }

    /// Whatever is under way, its answer will only be counted, not read.
    void ignore_answer() noexcept {
        ++serial;
        awaits_answer = false;
    }

    void forget_failures() noexcept {
        problem.reset();
        failures = 0;
        is_down = false;
        asked_at = never;
    }

    /// A lost reply, a new connection, NOSCRIPT, LOADING and a failover are one event: say it again a little later.
    void fail(failure why, time_point now) {
        is_down = why.next == outlook::down && problem && problem->next == outlook::down;
        problem = std::make_shared<const failure>(std::move(why));
        due = now + milliseconds{std::min((1U << std::min(failures++, 8U)) - 1, 250U)};
    }

    void deny(std::int64_t got) noexcept {
        said = got == protocol::is_gone ? verdict::gone : got == protocol::is_shared ? verdict::shared : verdict::taken;
        held_until = {};
        fence = 0;
        is_whole = owes_extension = has_extension = false;
    }

    /// Notes our place in line, and when to ask again.
    void stand_in_line(std::int64_t waiters_ahead, milliseconds holder_left, bool will_be_called, time_point sent,
                       time_point now) {
        moved_at = std::exchange(ahead, waiters_ahead) != waiters_ahead ? now : moved_at;
        const milliseconds spare{20 * std::clamp<std::int64_t>(ahead, 0, 450)}; // as in the script
        place_until = validity(sent, place_ttl + spare);
        duration pause = place_ttl / 3 + spare;
        if (!will_be_called) { // ask the more often, the nearer the front and the livelier the line
            pause = std::min(pause,
                             milliseconds{1} + spare / 10 + std::min<duration>((now - moved_at) / 8, milliseconds{70}));
        }
        if (ahead == 0 && holder_left >= holder_left.zero() &&
            holder_left < place_ttl) { // nobody calls when a lease runs out
            pause = std::min<duration>(pause, holder_left + milliseconds{1});
        }
        due = std::min(due, now + pause);
    }
};

/// A claim's seats, of which it needs all but `spare`.
struct tally {
    std::span<const seat> seats;
    std::size_t spare;

    template <class Which>
    std::size_t count(Which which) const {
        return static_cast<std::size_t>(std::count_if(seats.begin(), seats.end(), which));
    }
    template <class Which>
    bool any(Which which) const {
        return std::any_of(seats.begin(), seats.end(), which);
    }
    template <class Which>
    bool enough(Which which) const {
        return count(which) + spare >= seats.size();
    }
    template <class Which>
    bool too_many(Which which) const {
        return count(which) > spare;
    }

    bool is_hopeless() const {
        return too_many([](const seat& one) { return one.is_hopeless(); });
    }
    /// True if a seat has met a holder that a lease with this room excludes.
    bool is_taken(std::int64_t room) const {
        return any([room](const seat& one) {
            return one.said == verdict::taken || (one.said == verdict::shared && room == 1);
        });
    }

    /// The first time that too many seats have reached, when each names one.
    template <class When>
    time_point first_for_too_many(When when) const {
        time_point first = never;
        for (const seat& one : seats) {
            const time_point its = when(one);
            if (its < first && (spare == 0 || too_many([&](const seat& other) { return when(other) <= its; }))) {
                first = its;
            }
        }
        return first;
    }
};

} // namespace distlock::inline v0_2::engine
