// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/claim.hpp"
#include "distlock/protocol/scripts.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/protocol/words.hpp"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <utility>

/// What each seat of a claim says, and what the answers and calls do to it.
namespace distlock::inline v0_2::engine {

/// Returns when this seat has to be looked at again.
inline time_point claim::speak_if_due(std::size_t index, time_point now) {
    seat& at = seats_[index];
    if (at.awaits_answer) {
        return never;
    }
    question next = phase_ == phase::waiting ? while_waiting(index, now)
                    : phase_ == phase::held  ? while_held(at, now)
                                             : while_leaving(at, now);
    if (next.what == step::none) {
        at.asked_at = never;
        return never;
    }
    // Asking and renewing have their times. Everything else is wanted at once, unless it has just failed.
    const bool is_routine = next.is_attempt() || (next.what == step::renew && !next.makes_whole);
    if (at.due > now && (is_routine || at.problem)) {
        return at.due;
    }
    next.sent = now;
    next.seat_index = static_cast<std::uint32_t>(index);
    send(at, next);
    return never;
}

inline question claim::attempt(const seat& at, milliseconds lease, time_point now) const {
    const bool has_line = !at.names->line.empty() && (at.plain_until <= now || kind_->room > 1);
    return {.what = !at.is_past_set ? step::set : has_line ? step::ask : step::take, .lease = lease};
}

inline question claim::while_waiting(std::size_t index, time_point now) const {
    const seat& at = seats_[index];
    const bool is_in_order = round_ > 0 && kind_->keys.size() > 1;
    // Keys that we only keep while we wait for a later one must not be stuck for long if we die.
    const bool is_brief = is_in_order && index + 1 < seats_.size() && valid_until_ <= now;
    const milliseconds lease = is_brief ? std::min(kind_->ttl, place_ttl) : kind_->ttl;
    if (at.holds(now)) {
        if (kind_->is_fenced && (at.fence == 0 || at.fence < fence_)) {
            return {.what = step::raise, .lease = lease, .number = static_cast<std::int64_t>(fence_)};
        }
        const bool confirms = !at.is_whole && valid_until_ > now && (fence_ > 0 || !kind_->is_fenced);
        return {.what = step::renew, .lease = lease, .makes_whole = confirms, .needs_replicas = confirms};
    }
    if (asked_.how == manner::adopt) {
        return {.what = at.is_denied() ? step::none : step::renew, .lease = lease, .makes_whole = true};
    }
    if (is_in_order && index > next_key_) {
        return {};
    }
    question next = attempt(at, lease, now);
    next.is_for_newcomer = true;
    next.makes_whole = lease == kind_->ttl && kind_->replicas == 0;
    next.wants_place = asked_.how == manner::in_line && (is_in_order || kind_->keys.size() == 1);
    // A grant that is too short to outlast our pauses makes the place vanish too.
    next.has_place = at.place_until > now && lease >= place_ttl / 3;
    // Independent masters have to agree on the order, so they get our time of day. One server goes by its own.
    next.number = home_.links.size() > 1 ? ticket_ : -((now - asked_.began) / std::chrono::microseconds{1});
    return next;
}

inline question claim::while_held(const seat& at, time_point now) const {
    if (at.owes_extension && at.said == verdict::ours) {
        question next = extension_;
        next.stays = std::chrono::ceil<milliseconds>(keep_until_ - now);
        return next;
    }
    if (!kind_->speaks_while_held || renewals_until_ <= now) {
        return {};
    }
    const duration left = std::min<duration>(renewals_until_ - now, kind_->ttl);
    const auto lease = std::min(kind_->ttl, std::chrono::ceil<milliseconds>(left + left / 99) + milliseconds{2});
    if (at.said == verdict::ours) {
        return {.what = step::renew, .lease = lease};
    }
    // One master of a quorum joins, or we take back what a new server has forgotten.
    if (lost_ == loss_reason::none ? home_.links.size() == 1 : at.server->owners_only_until(at.names->lock) <= now) {
        return {};
    }
    question next = attempt(at, lease, now);
    next.wants_place = lost_ == loss_reason::none;
    next.number = 1; // in front of all that wait
    return next;
}

inline question claim::while_leaving(const seat& at, time_point now) const {
    if (!at.owes_release()) {
        return {};
    }
    const bool has_line = !at.names->line.empty() && at.plain_until <= now;
    return {.what = has_line ? step::release : step::drop,
            .lease = keep_until_ > now ? std::chrono::ceil<milliseconds>(keep_until_ - now) : milliseconds{0}};
}

inline void claim::send(seat& at, question asking) {
    if (asking.what == step::cut) {
        at.cap = std::min(at.cap, asking.lease);
        ++at.open_cuts;
    }
    if (asking.is_attempt()) {
        at.stamp = validity(asking.sent, std::min(asking.lease, at.cap));
        const bool only_looks = asked_.how == manner::once && at.said == verdict::busy;
        attempts_ += phase_ == phase::waiting && asking.seat_index == 0 && !only_looks ? 1U : 0U;
        was_forgotten_ = was_forgotten_ || lost_ != loss_reason::none;
    }
    asking.serial = at.serial;
    protocol::words words;
    command order = asking.write(words, *kind_, at, token_);
    order.deadline = phase_ == phase::waiting ? asked_.deadline : never;
    at.server->send(
        order, [self = shared_from_this(), asking](const answer& got, time_point now) { self->hear(asking, got, now); },
        asking.sent);
    ++at.unanswered;
    at.awaits_answer = at.is_past_set = true;
    at.due = never;
    at.asked_at = std::min(at.asked_at, asking.sent);
}

inline void claim::hear(const question& asking, const answer& got, time_point now) {
    seat& at = seats_[asking.seat_index];
    --at.unanswered;
    std::optional<failure> why;
    if (!got) {
        why = got.error();
    } else if (got->is_error()) {
        why = failure::from_reply(got->text());
    } else if (!asking.fits(*got, *kind_)) {
        why = failure{errc::protocol, "unexpected reply", outlook::final, true};
    }
    // What a command may have left behind matters even if nobody wants its answer any more.
    const bool may_have_run = !why || why->may_have_run;
    if (may_have_run && !asking.is_release()) {
        const bool is_turned_away = !why && (got->is_nil() || (!asking.wants_place && got->is_array() &&
                                                               !got->elements()[0].is_integer(protocol::granted)));
        at.has_trace = at.has_trace || (asking.is_attempt() && !is_turned_away);
        at.left_until = std::max(at.left_until, now + std::max(asking.lease, asking.stays) + place_ttl);
    }
    at.open_cuts -= asking.what == step::cut && (!why || !may_have_run) ? 1U : 0U;
    at.cap = at.open_cuts == 0 ? milliseconds::max() : at.cap;
    if (asking.serial == at.serial) {
        at.ignore_answer();
        why ? read_failure(at, asking, std::move(*why), now) : read_reply(at, asking, *got, now);
    }
    if (phase_ != phase::gone) {
        home_.schedule->set(*this, now);
    }
}

inline void claim::read_failure(seat& at, const question& asking, failure why, time_point now) {
    if (why.next == outlook::owners_first) {
        at.forget_failures();
        at.said = verdict::quiet;
        at.place_until = {};
        at.due = std::max(at.server->owners_only_until(at.names->lock), now + milliseconds{1});
        return;
    }
    const bool is_reply = why.code == errc::refused;
    if (is_reply && !asking.is_attempt() && protocol::has_code(why.reason, "WRONGTYPE") && asking.what != step::raise) {
        return read_reply(at, asking, reply::integer(protocol::is_taken), now);
    }
    const bool has_plain_form = asking.what == step::release || (asking.what == step::ask && kind_->room == 1);
    if (is_reply && has_plain_form && protocol::refuses_side_keys(why.reason)) {
        at.plain_until = now + place_ttl;
        at.place_until = {};
        why.next = outlook::passes;
    }
    if (asking.is_release()) {
        at.may_have_released = at.may_have_released || why.may_have_run;
        note_repeated_release(at, true);
    }
    at.fail(std::move(why), now);
}

inline void claim::read_reply(seat& at, const question& asking, const reply& got, time_point now) {
    const auto& parts = got.elements();
    const bool is_grant = !parts.empty() && parts[0].is_integer(protocol::granted);
    at.round_trip = now - asking.sent;
    if (asking.is_release()) {
        read_release(at, got.as_integer(), now);
    } else if (is_grant || got.is_status("OK") || got.is_integer(protocol::is_ours)) {
        at.fence = is_grant ? static_cast<std::uint64_t>(parts[1].as_integer()) : at.fence;
        hold(at, asking, now);
    } else if (asking.is_attempt()) {
        read_busy(at, asking, got, now);
    } else {
        at.forget_failures();
        at.deny(got.as_integer());
        // If all masters have forgotten us, the owner has to hear of it before we join them again.
        const bool is_urgent = phase_ == phase::waiting || at.server->owners_only_until(at.names->lock) > now;
        at.due = is_urgent ? now : renewal_after(at, asking.sent);
    }
}

inline void claim::hold(seat& at, const question& asking, time_point now) {
    at.said = verdict::ours;
    at.stamp = at.place_until = {}; // a call that is late knows nothing of what we do to the lease from here on
    at.endless_since = never;
    if (asking.what == step::raise) {
        at.forget_failures();
        at.due = now + std::min(asking.lease, place_ttl) / 3;
        return;
    }
    time_point until = validity(asking.sent, std::min(asking.lease, at.cap));
    const bool is_extension = asking.what == step::extend || asking.what == step::cut;
    if (phase_ == phase::held && !is_extension) {
        until = std::min(until, renewals_until_);
    }
    if (at.owes_extension && extension_.what == step::cut) { // it has joined meanwhile, and is about to be cut too
        until = std::min(until, validity(now, extension_.lease));
    }
    at.held_until = std::max(at.held_until, until);
    if (phase_ == phase::waiting && !at.holds(now)) {
        return at.fail(
            {errc::lease_too_short, "the lease was over before the answer came; raise the ttl", outlook::down, true},
            now);
    }
    at.forget_failures();
    at.is_whole = asking.makes_whole || (at.is_whole && !asking.is_attempt());
    at.has_extension = at.has_extension || (is_extension && std::exchange(at.owes_extension, false));
    at.due =
        phase_ == phase::held ? renewal_after(at, asking.sent) : asking.sent + std::min(asking.lease, place_ttl) / 3;
}

inline void claim::read_busy(seat& at, const question& asking, const reply& got, time_point now) {
    if (asked_.how == manner::once && phase_ == phase::waiting && !home_.repeated_releases.empty() &&
        home_.repeated_releases.contains({at.server, at.names->lock})) {
        return at.fail({errc::unknown_outcome, "an earlier release of this key has not got through"}, now);
    }
    const auto& parts = got.elements();
    at.forget_failures();
    at.deny(protocol::is_taken);
    at.said = verdict::busy;
    has_waited_ = has_waited_ || phase_ == phase::waiting;
    if (got.is_nil()) {
        at.due = asked_.looks_at_holder || phase_ == phase::held ? now : never;
    } else if (parts[0].is_integer(protocol::vanished)) { // the server has lost its data, and an owner may not know yet
        at.said = verdict::quiet;
        at.due = std::exchange(at.place_until, {}) > now ? now + owners_first_for : now;
    } else {
        const milliseconds left{parts[1].as_integer()};
        holder_ = holder{left, parts[4].text()};
        at.endless_since = left == milliseconds{-1} ? std::min(at.endless_since, now) : never;
        if (asked_.how != manner::once || phase_ == phase::held) {
            at.stand_in_line(parts[2].as_integer(), left, parts[3].is_integer(1), asking.sent, now);
        }
        at.place_until = asking.what == step::ask && asking.wants_place ? at.place_until : time_point{};
    }
}

inline void claim::read_release(seat& at, std::int64_t got, time_point now) {
    at.forget_failures();
    at.has_trace = false;
    note_repeated_release(at, false);
    // "Not ours" may be the work of an earlier copy of this release. It is, if the lease cannot have run out.
    if (got == protocol::is_ours || (at.may_have_released && at.holds(now))) {
        at.said = verdict::ours;
    } else if (at.may_have_released && at.said == verdict::none) {
        at.said = verdict::unknown;
    } else if (at.said != verdict::ours) {
        at.deny(got);
    }
}

inline void claim::note_repeated_release(seat& at, bool is_repeated) {
    if (std::exchange(at.repeats_release, is_repeated) != is_repeated) {
        const auto entry = home_.repeated_releases.try_emplace({at.server, at.names->lock}).first;
        entry->second += is_repeated ? 1 : -1;
        if (entry->second == 0) {
            home_.repeated_releases.erase(entry);
        }
    }
}

/// Each second, so that an owner hears of a loss soon; less often if that would keep the server busy.
inline time_point claim::renewal_after(const seat& at, time_point sent) const {
    const duration crowded = std::chrono::microseconds{500} * static_cast<std::int64_t>(home_.seats);
    const duration interval =
        std::min(std::max<duration>(place_ttl / 3, crowded), duration{std::min(kind_->ttl, at.cap)} / 3);
    const time_point exact = renewals_from_ + ((sent - renewals_from_) / interval + 1) * interval;
    // Renewals that are due at nearly the same time go out in one write.
    const duration grid = std::min<duration>(interval / 64, milliseconds{15});
    const time_point usual = exact + grid - exact.time_since_epoch() % grid;
    // After a cut, the lease may end before that.
    const bool is_short = at.held_until > sent && at.held_until < renewals_until_;
    return is_short ? std::min(usual, sent + std::max<duration>((at.held_until - sent) / 2, milliseconds{1})) : usual;
}

inline void claim::called(const link& from, std::size_t index, time_point stamp, std::int64_t fence, time_point now) {
    if (phase_ >= phase::leaving || index >= seats_.size() || seats_[index].server != &from ||
        seats_[index].holds(now)) {
        return;
    }
    seat& at = seats_[index];
    // The stamp is our own, from the question that made us ready, so a late call grants nothing.
    const question granted = phase_ == phase::waiting ? while_waiting(index, now) : question{};
    if (granted.wants_place && fence >= (kind_->is_fenced ? 1 : 0) && stamp <= at.stamp &&
        stamp > now + duration{granted.lease} / 10 * 9) {
        at.ignore_answer();
        at.has_trace = true;
        at.left_until = std::max(at.left_until, now + granted.lease + place_ttl);
        at.fence = kind_->is_fenced ? static_cast<std::uint64_t>(fence) : 0;
        question asking = granted;
        asking.sent = stamp - (validity({}, granted.lease) - time_point{});
        hold(at, asking, now);
    } else if (at.said != verdict::ours) {
        at.due = now;
    }
    home_.schedule->set(*this, now);
}

inline void claim::inbox_changed(const link& server, time_point now) {
    for (seat& each : seats_) {
        if (each.server == &server && each.said != verdict::ours && each.owes_release() && phase_ < phase::leaving &&
            asked_.how == manner::in_line) {
            each.place_until = {}; // a release may have taken us for dead
            each.due = now;
            home_.schedule->set(*this, now);
        }
    }
}

inline void claim::speak_again(const link& server, bool is_replaced, time_point now) {
    for (seat& each : seats_) {
        if (each.server == &server && (is_replaced || (phase_ == phase::held && !each.problem))) {
            each.has_trace = each.has_trace || (phase_ == phase::leaving && each.said == verdict::ours);
            each.due = each.due == never && !each.awaits_answer ? never : now;
            home_.schedule->set(*this, now);
        }
    }
}

} // namespace distlock::inline v0_2::engine
