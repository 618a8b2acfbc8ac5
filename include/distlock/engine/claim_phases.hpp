// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/claim.hpp"

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>

/// What a claim makes of its seats. Each judge_...() may change the phase, and returns when to look again.
namespace distlock::inline v0_2::engine {

inline void claim::count_votes(time_point now) {
    const time_point before = valid_until_;
    if (phase_ == phase::held) {
        is_owned(now); // a lease that has run out stays lost, whatever has been answered since
    }
    if (lost_ != loss_reason::none) {
        return;
    }
    const time_point until = all().first_for_too_many([](const seat& one) { return one.held_until; });
    if (phase_ == phase::waiting) {
        valid_until_ = until;
        fence_ = std::min(before, until) > now ? fence_ : 0; // another may have had the lock, with a higher number
        next_key_ = static_cast<std::size_t>(
            std::find_if(seats_.begin(), seats_.end(), [&](const seat& one) { return !one.holds(now); }) -
            seats_.begin());
    } else if (until <= now) {
        lose(all().is_taken(kind_->room) ? loss_reason::taken : loss_reason::expired, now);
    } else if (valid_until_ = until; until > before && !is_extending()) {
        tell(news::renewed, now);
    }
}

inline time_point claim::judge_contact(time_point now) {
    const time_point is_outage_at = detail::after(unanswered_since(all()), std::chrono::seconds{1});
    if (!std::exchange(is_cut_off_, is_outage_at <= now) && is_cut_off_) {
        tell(news::outage, now);
    }
    return is_cut_off_ ? never : is_outage_at;
}

// ---- waiting

inline time_point claim::judge_answers(time_point now) {
    const tally votes = all();
    if (valid_until_ > now) {
        const auto has_number = [&](const seat& one) { return one.holds(now) && one.fence > 0; };
        if (kind_->is_fenced && fence_ == 0 && votes.enough(has_number)) {
            for (const seat& each : seats_) {
                fence_ = has_number(each) ? std::max(fence_, each.fence) : fence_;
            }
        }
        // The next owner's number is only higher than ours if it meets a counter that knows ours.
        if ((fence_ > 0 || !kind_->is_fenced) &&
            votes.enough([&](const seat& one) { return one.holds(now) && one.is_whole && one.fence >= fence_; })) {
            enter(now);
            return never;
        }
    }
    const bool waits = asked_.how == manner::in_line;
    const auto has_failed = [&](const seat& one) { return waits ? one.is_refused() : one.is_hopeless(); };
    const auto has_said_no = [&](const seat& one) {
        return asked_.how == manner::adopt ? one.is_denied()
                                           : one.said == verdict::busy && one.due == never && !one.awaits_answer;
    };
    if (votes.too_many(has_failed)) {
        give_up(trouble(votes), now);
    } else if (!waits && votes.too_many([&](const seat& one) { return has_said_no(one) || one.is_hopeless(); }) &&
               (asked_.how == manner::once || votes.too_many(has_said_no))) {
        give_up(std::nullopt, now);
    } else if (waits && kind_->keys.size() > 1) {
        // Nobody may wait for one key while it has a later one, or two could wait for each other.
        const auto later = std::span{seats_}.subspan(std::min(next_key_ + 1, seats_.size()));
        if (round_ == 0 ? votes.any([](const seat& one) { return one.said == verdict::busy; })
                        : std::any_of(later.begin(), later.end(), [](const seat& one) { return one.has_trace; })) {
            begin_anew(now);
        }
    } else if (home_.links.size() > 1 && asked_.how != manner::adopt) {
        return judge_split(now);
    }
    return never;
}

/// Two clients may each have a minority of the masters. After a moment they give it back, and the older one gets all.
inline time_point claim::judge_split(time_point now) {
    if (valid_until_ > now || !all().any([&](const seat& one) { return one.holds(now); }) ||
        !all().any([](const seat& one) { return one.said == verdict::busy; })) {
        return split_ends_ = never;
    }
    if (split_ends_ == never) {
        duration slowest{};
        for (const seat& each : seats_) {
            slowest = std::max(slowest, each.round_trip);
        }
        // If it goes on, the others are probably an owner's that does not reach this master.
        const milliseconds pause{(2 + token_[0] % 8) << (std::clamp(round_, 2U, 8U) - 2)};
        split_ends_ = now + 2 * slowest + (asked_.how == manner::once ? home_.patience : pause);
    }
    if (split_ends_ > now) {
        return split_ends_;
    }
    asked_.how == manner::once ? give_up(std::nullopt, now) : begin_anew(now);
    return never;
}

inline time_point claim::judge_wait(time_point now) {
    const tally votes = all();
    const bool has_no_limit = asked_.how == manner::in_line && asked_.deadline == never;
    const time_point by_deadline = deadline_ends_wait(votes, asked_, now);
    const time_point by_outage = outage_ends_wait(votes, asked_);
    const time_point by_endless_key = has_no_limit ? endless_key_ends_wait(votes, asked_) : never;
    const time_point by_deadlock = has_no_limit && asked_.thread != detail::nobody && !has_looked_for_deadlock_
                                       ? detail::after(asked_.began, asked_.give_up_after)
                                       : never;
    if (by_deadline <= now && is_busy(votes, now)) {
        give_up(std::nullopt, now);
    } else if (std::min(by_deadline, by_outage) <= now) {
        give_up(trouble(votes), now);
    } else if (by_endless_key <= now) {
        give_up(endless_key(), now);
    } else if (by_deadlock <= now) {
        has_looked_for_deadlock_ = true;
        if (home_.is_held_by(asked_.thread, *kind_, now)) {
            give_up(held_by_this_thread(), now);
        }
    }
    return std::min({by_deadline, by_outage, by_endless_key, by_deadlock});
}

inline void claim::give_up(std::optional<failure> why, time_point now) {
    error_ = why ? std::make_unique<failure>(std::move(*why)) : nullptr;
    // The lease that we have failed to adopt is still the giver's, who may try again.
    asked_.how == manner::adopt ? end(now) : begin_to_leave(now);
}

/// A late release of the old token must not end a later lease, so the wait goes on with a new one.
inline void claim::begin_anew(time_point now) {
    request again = asked_;
    again.begins_with_set = false;
    const auto next = std::make_shared<claim>(home_, kind_, again, std::string{}, ticket_);
    next->round_ = round_ + 1;
    next->attempts_ = attempts_;
    next->has_waited_ = true;
    next->enroll();
    next->owner_ = std::exchange(owner_, nullptr);
    next->owner_->current = next;
    next->ring(now);
    begin_to_leave(now); // only now, or the servers would find nobody older in line
}

// ---- held

inline void claim::enter(time_point now) {
    phase_ = phase::held;
    entered_at_ = now;
    keep_until_ = now + kind_->min_hold;
    renewals_from_ = valid_until_ - (validity({}, kind_->ttl) - time_point{});
    renewals_until_ = detail::after(valid_until_, kind_->max_hold - kind_->ttl);
    for (seat& each : seats_) {
        if (each.said == verdict::ours && each.holds(now)) {
            each.due = renewal_after(each, renewals_from_);
        } else if (!each.problem) { // another master joins: it would be missed if one of the majority failed
            each.due = now;
        }
        if (asked_.how == manner::adopt) {
            each.has_trace = true;
            each.left_until = now + kind_->ttl;
        }
    }
    tell(news::changed, now);
}

inline bool claim::is_owned(time_point now) {
    if (phase_ == phase::held && lost_ == loss_reason::none && valid_until_ <= now) {
        const bool was_cut_off =
            kind_->is_renewed && valid_until_ < renewals_until_ && unanswered_since(all()) != never;
        lost_ = was_cut_off ? loss_reason::unreachable : loss_reason::expired;
        tell(news::lost, now);
    }
    return phase_ == phase::held && lost_ == loss_reason::none;
}

/// A loss is final. But the owner may still be inside, so the claim keeps others out as far as it can until it leaves.
inline void claim::lose(loss_reason why, time_point now) {
    if (is_owned(now)) {
        lost_ = why;
        was_forgotten_ = true;
        tell(news::lost, now);
    }
}

inline time_point claim::judge_lease(time_point now) {
    if (lost_ != loss_reason::none) {
        return never;
    }
    const time_point danger = valid_until_ - kind_->danger_zone;
    if (!std::exchange(is_endangered_, danger <= now) && is_endangered_) {
        tell(news::endangered, now);
    }
    return is_endangered_ ? valid_until_ : danger;
}

inline void claim::extend(milliseconds lease, time_point now) {
    const time_point until = validity(now, lease);
    extension_ = {.what = until < valid_until_ ? step::cut : step::extend, .lease = lease};
    error_.reset();
    for (seat& each : seats_) {
        each.has_extension = false;
        each.owes_extension = true;
        each.due = now; // a master of a quorum may have to join first
        each.forget_failures();
        if (each.said == verdict::ours) {
            each.ignore_answer(); // that of a renewal would raise the validity again
        } else if (each.awaits_answer) {
            each.asked_at = now;
        }
        if (extension_.what == step::cut) {
            each.held_until = std::min(each.held_until, until);
        }
    }
    if (extension_.what == step::cut) {
        valid_until_ = until;
        renewals_until_ = kind_->is_renewed ? renewals_until_ : until;
    }
    ring(now);
}

inline time_point claim::judge_extension(time_point now) {
    if (!is_extending()) {
        return never;
    }
    const tally votes = all();
    if (votes.enough([](const seat& one) { return one.has_extension; })) {
        renewals_until_ = std::max(renewals_until_, valid_until_);
    } else if (lost_ == loss_reason::none) {
        const time_point fails_at = votes.first_for_too_many([&](const seat& one) {
            return one.has_extension                          ? never
                   : one.owes_extension && !one.is_hopeless() ? silent_too_long(one, asked_.give_up_after)
                                                              : now;
        });
        if (fails_at > now) {
            return fails_at;
        }
        error_ = std::make_unique<failure>(trouble(votes));
    }
    extension_ = {};
    for (seat& each : seats_) {
        each.owes_extension = false;
    }
    tell(news::changed, now);
    return now;
}

// ---- leaving

inline void claim::leave(time_point now, bool keeps) {
    if (phase_ == phase::waiting) {
        give_up(std::nullopt, now);
    } else if (phase_ == phase::held) {
        keep_until_ = keeps ? keep_until_ : time_point{};
        begin_to_leave(now);
    }
    ring(now);
}

inline void claim::begin_to_leave(time_point now) {
    phase_ = phase::leaving;
    left_at_ = now;
    extension_ = {};
    open_release_ = home_.releases.begin();
    for (seat& each : seats_) {
        each.ignore_answer();
        each.forget_failures();
        each.said = each.is_denied() ? each.said : verdict::none;
    }
    tell(news::changed, now);
}

inline void claim::hurry(time_point now) {
    for (seat& each : seats_) {
        each.forget_failures();
    }
    ring(now);
}

inline time_point claim::judge_release(time_point now) {
    time_point next = never;
    for (seat& each : seats_) {
        if (each.has_trace && each.unanswered == 0 && each.left_until <= now) { // the lease has done our job
            each.has_trace = false;
            each.said = each.said == verdict::none ? verdict::unknown : each.said;
        } else if (each.has_trace && each.unanswered == 0) {
            next = std::min(next, each.left_until);
        }
    }
    const auto owes = [](const seat& one) { return one.owes_release(); };
    if (!all().any(owes)) {
        end(now);
        return never;
    }
    if (!all().too_many(owes)) {
        close_release();
    }
    if (is_released() || all().is_hopeless()) {
        tell(news::changed, now);
    }
    return next;
}

inline void claim::close_release() {
    if (const auto number = std::exchange(open_release_, std::nullopt); number && home_.releases.end(*number)) {
        home_.released();
    }
}

inline void claim::end(time_point now) {
    const auto alive = shared_from_this();
    time_point left_until{};
    for (seat& each : seats_) {
        each.ignore_answer();
        note_repeated_release(each, false);
        left_until = std::max(left_until, each.left_until);
    }
    if (std::exchange(phase_, phase::gone) == phase::leaving && entered_at_ != never) {
        home_.remember({kind_, token_, keep_until_, left_until}, now);
    }
    home_.schedule->set(*this, never);
    const auto [first, last] = home_.claims.equal_range(token_);
    if (const auto entry = std::find_if(first, last, [&](const auto& each) { return each.second == alive; });
        entry != last) {
        home_.claims.erase(entry);
    }
    home_.seats -= seats_.size();
    close_release();
    tell(news::changed, now);
}

inline release_outcome claim::outcome() const {
    if (!is_released()) {
        return release_outcome::unknown;
    }
    // A master of a quorum that has not answered yet still had our key, as far as anybody can tell.
    const auto was_ours = [this](const seat& one) {
        return one.said == verdict::ours || (one.said == verdict::none && one.holds(left_at_));
    };
    if (!was_forgotten_ && all().enough(was_ours)) {
        return release_outcome::released;
    }
    if (!was_forgotten_ &&
        all().enough([&](const seat& one) { return was_ours(one) || one.said == verdict::unknown; })) {
        return release_outcome::unknown;
    }
    return all().is_taken(kind_->room) ? release_outcome::taken : release_outcome::expired;
}

} // namespace distlock::inline v0_2::engine
