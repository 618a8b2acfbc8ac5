// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"
#include "distlock/engine/seat.hpp"
#include "distlock/engine/terms.hpp"
#include "distlock/protocol/scripts.hpp"
#include "distlock/protocol/words.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <cstdint>
#include <string_view>

namespace distlock::inline v0_2::engine {

/// The commands that a seat can send. All but `set` are scripts of protocol/scripts.hpp.
enum class step : std::uint8_t { none, set, take, ask, raise, renew, extend, cut, drop, release };

/// One command of a seat: what goes into it, and what is needed to read its answer.
struct question {
    step what = step::none;
    time_point sent{};
    milliseconds lease{0};   ///< that it asks for; in a release, the rest of the min_hold
    milliseconds stays{0};   ///< in a cut: the key stays this long all the same, for its min_hold
    std::int64_t number = 0; ///< the ticket, or the fencing number
    std::uint32_t seat_index = 0;
    unsigned serial = 0;
    bool wants_place = false;
    bool has_place = false;
    bool makes_whole = false;
    bool needs_replicas = false;
    bool is_for_newcomer = false;

    bool is_attempt() const noexcept { return what >= step::set && what <= step::ask; }
    bool is_release() const noexcept { return what >= step::drop; }

    /// Puts the command together in `out`.
    command write(protocol::words& out, const terms& kind, const seat& at, std::string_view token) const {
        const auto& key = *at.names;
        const std::string_view sharers = kind.room > 1 ? key.sharers : std::string_view{};
        const protocol::script* script = nullptr;
        switch (what) {
        case step::none:
        case step::set:
            out.add("SET").add(key.lock).add(token).add("NX").add("PX").add(lease);
            break;
        case step::take:
            script = &protocol::take;
            out.keys({key.lock, key.counter}).add(token).add(lease);
            break;
        case step::ask:
            script = &protocol::ask;
            out.keys({key.lock, key.sharers, key.line, key.places, key.counter}).add(token).add(lease).add(kind.room);
            out.add(wants_place ? place_ttl : milliseconds{0}).add(number);
            out.add(seat_index, at.stamp.time_since_epoch().count());
            out.add(wants_place ? at.server->inbox(key.lock, sent) : "").add(has_place ? "1" : "0");
            break;
        case step::raise:
            script = &protocol::raise;
            out.keys({key.lock, key.counter}).add(token).add(lease).add(number);
            break;
        case step::renew:
        case step::extend:
            script = &protocol::renew;
            out.keys({key.lock, sharers}).add(token).add(lease);
            break;
        case step::cut:
            script = &protocol::renew;
            out.keys({key.lock, sharers}).add(token).add(std::max(lease, stays)).add("cut");
            break;
        case step::drop:
            script = sharers.empty() ? &protocol::drop : &protocol::release;
            out.keys({key.lock, sharers}).add(token);
            break;
        case step::release:
            script = &protocol::release;
            out.keys({key.lock, key.sharers, key.line, key.places, key.counter}).add(token);
            break;
        }
        if (is_release() && lease > lease.zero()) {
            out.add(lease);
        }
        return {.key = key.lock,
                .words = out.all(),
                .script = script,
                .is_attempt = is_for_newcomer,
                .replicas = needs_replicas ? kind.replicas : 0,
                .replica_timeout = kind.replica_timeout};
    }

    /// True if this command can have such a reply.
    bool fits(const reply& got, const terms& kind) const noexcept {
        const auto& parts = got.elements();
        const auto begins = [&](std::int64_t code, std::size_t size) {
            return parts.size() == size && parts[0].is_integer(code);
        };
        const bool is_grant = begins(protocol::granted, 2) && parts[1].is_integer() &&
                              (kind.is_fenced ? parts[1].as_integer() > 0 : parts[1].is_integer(0));
        const bool is_denial =
            got.is_integer() && got.as_integer() <= protocol::is_gone && got.as_integer() >= protocol::is_shared;
        switch (what) {
        case step::set:
            return got.is_nil() || got.is_status("OK");
        case step::take:
        case step::ask:
            return is_grant || (has_place && begins(protocol::vanished, 1)) ||
                   (begins(protocol::busy, 5) && parts[1].is_integer() && parts[2].is_integer());
        case step::raise:
            return is_grant || is_denial;
        default:
            return got.is_integer(protocol::is_ours) || is_denial;
        }
    }
};

} // namespace distlock::inline v0_2::engine
