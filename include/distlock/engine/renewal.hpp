// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/limits.hpp"
#include "distlock/engine/hold.hpp"
#include "distlock/engine/notices.hpp"
#include "distlock/engine/renewer.hpp"
#include "distlock/error.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/observer.hpp"
#include "distlock/outcome.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/exclusive.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/protocol/verdict.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <stop_token>
#include <string>
#include <system_error>
#include <utility>

namespace distlock::detail {

/// What a lease's owner has to be notified of, at most once each.
struct renewal_news {
    std::optional<lease_clock::duration> renewed{};    ///< the lease was renewed; the time it has left
    std::optional<lease_clock::duration> endangered{}; ///< the lease could not be renewed; the time it has left
    loss_reason lost = loss_reason::none;
    std::stop_source stop{std::nostopstate}; ///< the stop source of the lost hold

    bool any() const noexcept { return renewed || endangered || lost != loss_reason::none; }
};

/// One lock's lease as its watchdog sees it. The first renewal is due a third of the ttl after the grant was requested, and each further
/// one a third of the ttl after the last confirmed renewal was sent. A failed renewal is soon tried again, until the lease expires
/// locally or the server says that it is lost. A renewal never acquires the lock.
///
/// The watchdog calls one member at a time. It calls those marked (A) with its mutex locked; they do no I/O and run no user code. It
/// calls those marked (B) during a renewal. The owner waits until a renewal is finished before it ends the hold.
class renewal {
public:
    using time_point = lease_clock::time_point;
    using milliseconds = std::chrono::milliseconds;
    enum class result : std::uint8_t { renewed, missed, nonsense };

    explicit renewal(const watched_lease& lease) noexcept
        : protocol_{lease.protocol}
        , key_{lease.key}
        , token_{lease.token}
        , hold_{lease.held}
        , notices_{lease.observer}
        , options_{lease.options} {}

    /// Called for a hold that has just begun or was extended, before it is added to the watchdog.
    void begin() noexcept {
        ends_ = deadline_after(hold_.granted_at(), options_.max_hold).value_or(time_point::max());
        next_ = hold_.valid_until() + drift_allowance(options_.ttl) - lease_clock::duration{options_.ttl} * 2 / 3;
        loss_ = loss_reason::none;
        renewed_ = is_hurried_ = false;
        // An extend() that has failed, or has not left the danger zone, earns no new warning: the callback might answer each with another.
        warned_ = warned_at_ >= std::max(hold_.granted_at(), hold_.valid_until() - options_.danger_zone);
        over_ = false;
    }

    /// (A) When the next renewal is to be sent; time_point::max() for never.
    time_point due() const noexcept { return over_ ? time_point::max() : next_; }
    /// (A) Makes a renewal due now, because there is another master. It may not know how long the lease lasts, or may have another owner.
    void hurry(time_point now) noexcept {
        next_ = std::min(next_, now);
        is_hurried_ = true;
    }
    /// The lock's key, or its first one.
    const std::string& key() const noexcept { return key_; }
    /// (A) When the lease ends, unless it is renewed.
    time_point valid_until() const noexcept { return hold_.valid_until(); }
    /// (A) How long the key may stay if it is not released. Not during a renewal.
    milliseconds longest_ttl() const noexcept { return std::max(options_.ttl, hold_.longest_ttl()); }
    /// (A) How long before its end the owner wants to be warned.
    lease_clock::duration danger_zone() const noexcept { return options_.danger_zone; }
    /// (A) How much earlier than due() the renewal may be sent to join a batch.
    lease_clock::duration tolerance() const noexcept { return lease_clock::duration{options_.ttl} / 30; }

    /// (A) When the owner has to be notified of something, unless a renewal comes first; time_point::max() for never. If due() returns
    /// that too, the lease is over.
    time_point alarm() const noexcept {
        if (over_) {
            return time_point::max();
        }
        if (renewed_ || loss_ != loss_reason::none || hold_.loss() != loss_reason::none) {
            return time_point::min();
        }
        const bool warns = options_.danger_zone > milliseconds::zero() && !warned_;
        return warns ? hold_.valid_until() - options_.danger_zone : hold_.valid_until();
    }

    /// (A) Returns the notifications that are due now, each only once.
    renewal_news take_news(time_point now) {
        renewal_news news;
        if (loss_ == loss_reason::none && hold_.overdue(now)) {
            loss_ = hold_.overdue_reason();
        }
        if (loss_ != loss_reason::none || hold_.loss() != loss_reason::none) {
            over_ = true;
            if (auto stop = hold_.lose(loss_)) {
                news.lost = loss_;
                news.stop = std::move(*stop);
            }
            return news;
        }
        const auto left = hold_.valid_until() - now;
        if (std::exchange(renewed_, false) && notices_.wanted()) {
            news.renewed = left;
        }
        if (!warned_ && left <= options_.danger_zone) {
            warned_ = true;
            warned_at_ = now;
            news.endangered = left;
        }
        return news;
    }

    /// Delivers the notifications, which runs user code. The hold may be over by now, and another one may have begun.
    void deliver(const renewal_news& news) const noexcept {
        if (news.renewed) {
            notices_.tell(&observer::renewed, *news.renewed);
        }
        if (news.endangered) {
            notices_.tell(&observer::endangered, *news.endangered);
        }
        if (news.lost != loss_reason::none) {
            notices_.tell_of_loss(news.stop, news.lost);
        }
    }

    /// (B) Writes the command of a renewal that is sent at `now`. Returns false if the lease needs no more renewals.
    bool write(protocol::command& out, time_point now) {
        const auto until_end = std::chrono::floor<milliseconds>(ends_ - now);
        ttl_ = std::min(options_.ttl, until_end);
        if (is_hurried_) { // extend() may have made it longer than that
            ttl_ = std::max(ttl_, ttl_for(hold_.valid_until() - now));
        }
        if (ttl_ <= milliseconds::zero() || (!is_hurried_ && validity(now, ttl_) <= hold_.valid_until())) {
            next_ = time_point::max();
            return false;
        }
        protocol_.extend(out, key_, token_, ttl_);
        sent_ = now;
        before_ = hold_.begin_extension(now, ttl_);
        return true;
    }

    /// (B) Handles the reply to the last command written. For `stream`, see hold::extension_unknown().
    result answered(const reply& answer, time_point now, std::uint64_t stream = 0) {
        switch (protocol::exclusive::compared(answer)) {
        case protocol::verdict::yes:
            if (now >= before_) { // too late: the owner may have seen the lease expire
                loss_ = loss_reason::expired;
                return result::missed;
            }
            hold_.extend(sent_, ttl_, stream);
            next_ = due_after_renewal();
            renewed_ = true;
            is_hurried_ = false;
            warned_ = warned_ && hold_.valid_until() - now <= options_.danger_zone; // as in begin()
            return result::renewed;
        case protocol::verdict::expired:
            loss_ = loss_reason::expired;
            return result::missed;
        case protocol::verdict::taken:
            loss_ = loss_reason::taken;
            return result::missed;
        case protocol::verdict::refused: // half a renewal does no harm, because it only adds time
            failed(protocol::ends_an_extension(answer.text()) ? errc::unreachable : errc::unknown_outcome, now);
            return result::missed;
        default:
            hold_.extension_unknown(sent_, ttl_);
            try_again(now);
            return result::nonsense;
        }
    }

    /// (B) Called if there is no reply. The renewal was not sent (errc::unreachable), or may have been applied (any other error).
    void failed(std::error_code why, time_point now, std::uint64_t stream = 0) {
        if (why == errc::unreachable) {
            hold_.extension_failed(before_, true);
        } else {
            hold_.extension_unknown(sent_, ttl_, stream);
        }
        try_again(now);
    }

private:
    /// For how long a renewal counts. That is less than the ttl while a shorter extension may still arrive.
    milliseconds usual_ttl() const noexcept { return std::min(options_.ttl, hold_.longest_promise()); }

    /// A third of the ttl after the last one was sent, and later by as much as that one is valid longer than usual. Never, if it has reached max_hold.
    time_point due_after_renewal() const noexcept {
        const auto counts_for = std::min(ttl_, hold_.longest_promise());
        if (ends_ - (sent_ + counts_for) < milliseconds{1}) {
            return time_point::max();
        }
        const auto usual = usual_ttl();
        const auto surplus = validity(sent_, std::max(counts_for, usual)) - validity(sent_, usual);
        return sent_ + surplus + lease_clock::duration{usual} / 3;
    }

    // Retries every ttl/30, and at least once a second. This allows about 20 attempts or more before the lease expires, without
    // overloading the server. Near the end it is up to four times as often, so that the lease does not expire during a pause.
    void try_again(time_point now) noexcept {
        constexpr lease_clock::duration shortest = std::chrono::milliseconds{1};
        constexpr lease_clock::duration longest = std::chrono::seconds{1};
        const auto usual = std::min(lease_clock::duration{usual_ttl()} / 30, longest);
        const auto left = std::max(hold_.valid_until(), now) - now;
        next_ = now + std::max(std::clamp(left / 4, usual / 4, usual), shortest);
    }

    const protocol::exclusive& protocol_;
    const std::string& key_;
    const std::string& token_;
    hold& hold_;
    const notices& notices_;
    const lock_options& options_;

    time_point ends_{};   // when max_hold is over
    time_point next_{};   // when the next renewal is due
    time_point sent_{};   // when the current or last renewal was sent
    time_point before_{}; // valid_until() before that renewal
    time_point warned_at_ = time_point::min();
    milliseconds ttl_{0}; // the ttl that this renewal asked for
    loss_reason loss_ = loss_reason::none;
    bool renewed_ = false;
    bool warned_ = false;
    bool is_hurried_ = false;
    bool over_ = false;
};

} // namespace distlock::detail
