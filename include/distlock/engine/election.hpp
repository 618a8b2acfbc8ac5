// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/detail/token.hpp"
#include "distlock/engine/acquirer.hpp"
#include "distlock/engine/hold.hpp"
#include "distlock/engine/pacing.hpp"
#include "distlock/engine/votes.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/verdict.hpp"
#include "distlock/reply.hpp"
#include "distlock/retry.hpp"

#include <algorithm>
#include <bit>
#include <chrono>
#include <cstdint>
#include <optional>
#include <stop_token>
#include <string>
#include <system_error>
#include <utility>

namespace distlock::detail {

/// Acquires a lock on several masters. In two cases a second round has to confirm what a quorum has granted:
/// - Each master has its own fencing counter, so the number is written back to a quorum. Any two quorums have a master in common, so the next
///   grant gets a higher number.
/// - While there are others who want the lock, votes only last for a moment until the client knows that it has a quorum. Otherwise clients that die
///   with a part of the votes could keep everybody from the lock until the ttl ends.
template <class Protocol, connection Conn, retry_policy Retry, clock_source Clock>
class election final : public acquirer<Protocol, Conn, Retry, Clock> {
    using base = acquirer<Protocol, Conn, Retry, Clock>;
    using typename base::grant;
    using typename base::outcome;
    using typename base::time_point;
    using milliseconds = std::chrono::milliseconds;

public:
    using base::base;

private:
    // Between two questions of a waiter, if the masters are to keep its place.
    static constexpr milliseconds longest_pause{800};
    // How long a waiter that goes to the back lets all others go first: enough for its undo, and for their next question. Rank 0 would not do,
    // because the rank of a far waiter stays 0 for seconds.
    static constexpr milliseconds without_place{2000};

    outcome attempt(pacing<Retry>& pace, const std::stop_token& stop, std::error_code& ec) override {
        is_deciding_ = false;
        auto met = vote(pace, stop, ec);
        // Short votes have run out before their confirmation, because the masters have become slower. Waiters ask again anyway.
        if (ec == errc::lease_too_short && !is_cut_off_ && !pace.waits() && std::exchange(was_busy_, false) &&
            give_back(pace)) {
            met = vote(pace, stop, ec);
        }
        // Clients that ask for a free lock at the same time may each get a part of the votes. Then all of them ask again, as waiters, so that one of
        // them gets it.
        constexpr int most = 3; // if a master is silent, once may not be enough
        for (int i = 0; i < most && met == outcome::busy && this->server_.is_split() && (is_deciding_ || !is_waiting_);
             ++i) {
            is_deciding_ = true;
            if (!give_back(pace)) {
                break;
            }
            // Rivals have given way by now, so it is an old key. No round waits long for a connection, because it keeps votes meanwhile.
            if (i + 1 == most && !pace.waits()) {
                this->server_.finish_connecting(pace.begun());
            }
            met = vote(pace, stop, ec);
        }
        if (met == outcome::granted) {
            has_place_ = false;
            has_wasted_a_turn_ = false;
            asked_at_ = {};
            slowest_answer_ = {};
            // Names decide between waiters of equal rank. Take a new one, so that the same client does not always win.
            name_.clear();
        } else if (is_waiting_ && pace.still_waits(Clock::now())) {
            give_back(pace);
        }
        was_busy_ = met == outcome::busy;
        return met;
    }

    outcome vote(pacing<Retry>& pace, const std::stop_token& stop, std::error_code& ec) {
        note_wasted_turn(pace, granted::maybe); // the last vote has been undone, so no more will be known of it
        const auto lease_ends = validity(Clock::now(), this->options_.ttl);
        const auto met = base::attempt(pace, stop, ec);
        const auto now = Clock::now();
        const bool outlasts_ttl = ec == errc::lease_too_short && now >= lease_ends;
        is_cut_off_ = outlasts_ttl || (ec && ec != errc::lease_too_short);
        // The caller's own limits say nothing about the other waiters of the quorum.
        const bool had_time = !outlasts_ttl && !stop.stop_requested() && !pace.is_over(now);
        failed_at_ = ec && had_time ? std::optional{now} : std::nullopt;
        note_wasted_turn(pace, granted::yes);
        // Waits that are too short to outvote an old key must not add up to a rank. It would keep out those that can win.
        const bool lacks_time = pace.is_over(now) && this->server_.is_split() && this->server_.obstacle() != 0;
        if (outlasts_ttl || lacks_time) {
            wants_it_since_ = now + without_place;
        }
        if (outlasts_ttl) {
            pace.granted_in_vain(now);
        }
        return met;
    }

    /// A waiter that cannot use its grants must not stay first. Their answers may get lost, or a master that it needs may fail every confirmation.
    /// Once may be bad luck. A grant that is not certain may have been an outage, which must not add up until a standby gives up.
    void note_wasted_turn(pacing<Retry>& pace, granted at_least) {
        const auto known = this->server_.last_acquire();
        if (!failed_at_ || known < at_least) {
            return;
        }
        const auto when = *failed_at_;
        failed_at_.reset();
        if (!std::exchange(has_wasted_a_turn_, true)) {
            return;
        }
        wants_it_since_ = when + without_place;
        if (known == granted::yes) {
            this->server_.take_no_place_until(wants_it_since_);
            pace.granted_in_vain(std::max(when, pace.begun()));
        }
    }

    void note_busy(const reply& answer, pacing<Retry>& pace) override {
        // A slow answer is forgotten bit by bit. Otherwise our rank would rise so seldom that a short wait never gets a turn.
        slowest_answer_ = std::max(slowest_answer_ * 7 / 8, pace.latest_answer());
        // A crowd that keeps asking slows down the masters and the waiter who is next. But split votes have to be decided soon.
        if (this->protocol_.is_kept_for_another(answer) && !this->server_.is_split()) {
            pace.stand_back();
        }
    }

    /// Gives up our place, so that the masters do not keep the lock for us.
    void leave() override {
        if (!exchange<Conn>::hands_over || !std::exchange(has_place_, false)) {
            base::leave();
            return;
        }
        if (!this->releaser_.owing()) { // only a release can tell the masters
            auto no_token = name_;
            this->releaser_.owe(no_token, {});
        }
        const typename Protocol::staying_next no_more{this->protocol_, {name_, -1, milliseconds{1}}};
        base::leave();
    }

    /// Gives back our part of the votes, but as a rule keeps our place. Returns false if a master may still hold the lock for us.
    bool give_back(pacing<Retry>& pace) {
        // The masters must not keep the lock for a waiter who makes a long pause.
        const auto rank = pace.stands_back() || is_cut_off_ ? -1 : std::max<std::int64_t>(rank_, 0);
        has_place_ = true;
        const typename Protocol::staying_next for_us{this->protocol_, {name_, rank, moment_, this->server_.obstacle()}};
        return !this->releaser_.owing() || this->lease_.pay_debts(pace.exchange(Clock::now()));
    }

    void write_question(protocol::command& out, const pacing<Retry>& pace) override {
        const auto now = Clock::now();
        const bool is_first = pace.attempts() == 0;
        if (name_.empty()) {
            name_ = secret_of(this->token_);
        }
        // The masters keep the lock for a waiter who is next, for a moment after each question. So ask as a waiter only if there surely is time for
        // another question.
        is_waiting_ = is_deciding_ || (!is_first && pace.still_waits(now + 2 * pace.latest_answer()));
        const auto answer = std::chrono::ceil<milliseconds>(std::max(pace.latest_answer(), slowest_answer_));
        const auto since_last = std::chrono::ceil<milliseconds>(is_first ? lease_clock::duration{0} : now - asked_at_);
        // A call right after one that gave up continues that wait, so that a loop of short waits rises in rank too.
        if (is_first && now - asked_at_ > moment_) {
            wants_it_since_ = std::max(wants_it_since_, pace.begun());
        }
        wants_it_since_ = std::max(wants_it_since_, this->server_.no_place_until());
        asked_at_ = now;
        // Long enough for the next question, or the confirmation. The others lose this time if we die, or if our retry policy makes a long pause.
        // So only slow answers take it beyond a second, and step by step: a single one may only mean that this process was paused.
        const auto two_answers =
            std::min(2 * std::max(answer, std::chrono::ceil<milliseconds>(latest_grant_)), this->options_.ttl);
        const auto gap = std::clamp(since_last, two_answers, longest_pause + 2 * two_answers);
        moment_ = std::min(gap, std::max(longest_pause, 2 * moment_)) + milliseconds{200};
        rank_ = -1;
        const bool is_back_in_time =
            since_last <= gap + milliseconds{200}; // else a place would only keep the lock idle
        // A waiter needs two rounds within its ttl. Otherwise each of many such threads would waste a turn, again and again.
        const bool can_win = now + 2 * pace.latest_answer() < validity(now, this->options_.ttl);
        if (is_waiting_ && !is_cut_off_ && is_back_in_time && can_win && now >= wants_it_since_) {
            has_place_ = true;
            // The longer we wait, the higher our rank. It rises in steps, so that all masters can hear of it and grant the lock before the next one.
            const auto step =
                static_cast<std::int64_t>(std::bit_ceil(static_cast<std::uint64_t>(8 * answer.count() + 10)));
            const auto waited = std::chrono::floor<milliseconds>(now - wants_it_since_).count();
            rank_ = waited - waited % step;
        }
        const auto ttl = has_rivals() ? std::min(this->options_.ttl, moment_) : this->options_.ttl;
        this->protocol_.acquire_in_turn(out, this->key_, this->token_, ttl,
                                        {name_, rank_, moment_, this->server_.obstacle()});
    }

    outcome confirm(const grant& got, lease_clock::time_point deadline, std::error_code& ec) override {
        const auto now = Clock::now();
        const auto took = now - got.sent;
        if (!this->protocol_.fenced() && !has_rivals()) {
            latest_grant_ = std::min(latest_grant_, took); // it may have had to connect
            return outcome::granted;
        }
        // One slow grant may only mean that this process was paused. If it dies later, the others must not wait for twice that pause.
        latest_grant_ = std::min(took, std::max<lease_clock::duration>(2 * latest_grant_, longest_pause / 2));
        // The grant may have taken nearly all the time.
        deadline = std::max(deadline, now + std::max(2 * took, shortest_exchange));
        protocol::command command;
        this->protocol_.confirm(command, this->key_, this->token_, this->options_.ttl, got.fence);
        const auto answer = this->server_.call(command, std::min(deadline, validity(got.sent, this->options_.ttl)), ec);
        if (ec && Clock::now() >= validity(got.sent, this->options_.ttl)) {
            return this->in_vain(errc::lease_too_short, "the lease was over before a quorum had confirmed it", ec);
        }
        if (ec) {
            this->lease_.note_reason(this->server_.last_error());
            this->lease_.owe_token(Clock::now());
            ec = errc::unknown_outcome;
            return outcome::unanswered;
        }
        switch (Protocol::compared(answer)) {
        case protocol::verdict::yes:
            return outcome::granted;
        case protocol::verdict::refused: {
            const auto met = this->refused(answer, ec);
            this->lease_.owe_token(Clock::now());
            return met;
        }
        default:
            return this->in_vain(errc::lease_too_short, "the lock was lost again before a quorum had confirmed it", ec);
        }
    }

    /// As far as we know, others want the lock too.
    bool has_rivals() const noexcept { return is_waiting_ || was_busy_; }

    bool is_waiting_ = false;
    bool was_busy_ = false;    // the last attempt found the lock busy
    bool is_cut_off_ = false;  // no quorum has answered, so the other masters must not keep the lock for us
    bool is_deciding_ = false; // see attempt()
    time_point asked_at_{};    // when we last asked; reset when we get the lock
    time_point wants_it_since_{};
    std::optional<time_point> failed_at_; // when the last vote failed, unless that has been counted as a wasted turn
    bool has_wasted_a_turn_ = false;      // since we last got the lock
    std::string name_;                    // under which we wait; a new one after each grant
    bool has_place_ = false;              // the masters may keep the lock for us
    // While the caller waits:
    std::int64_t rank_ = -1;
    milliseconds moment_{0};                  // how long the masters keep our votes and our place
    lease_clock::duration slowest_answer_{0}; // of the recent ones that have found the lock busy
    lease_clock::duration latest_grant_{0};   // a quorum may be farther away than the masters that give those answers
};

} // namespace distlock::detail
