// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/engine/client.hpp"
#include "distlock/front/lockable.hpp"
#include "distlock/front/result.hpp"
#include "distlock/front/settings.hpp"
#include "distlock/outcome.hpp"

#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::front {

/// Whether a wait has got the lock, or why it has failed.
using decision = std::expected<bool, engine::failure>;

inline decision cancelled() {
    return std::unexpected{engine::failure{errc::cancelled, "a stop was requested", engine::outlook::final}};
}

/// The claims of one lock object: the one that waits, the lease, and what is left of them. Each operation has a
/// beginning, a condition and an end. A front derives from this, and waits for the condition in its own way.
///
/// All of this runs under the loop's mutex, and the front flushes the loop afterwards.
class tenure : public engine::claimant {
public:
    using claim = engine::claim;

    tenure(const settings& lock, engine::client& client) noexcept
        : lock_{lock}
        , client_{client} {}
    tenure(const tenure&) = delete;
    tenure& operator=(const tenure&) = delete;

    // ---- acquiring

    engine::request request_for(const wish& wanted, detail::thread_number thread) const {
        const bool waits_in_line = wanted.waits && !lock_.retry;
        return {.how = waits_in_line ? engine::manner::in_line : engine::manner::once,
                .began = lease_clock::now(),
                .deadline = wanted.deadline,
                .give_up_after = lock_.give_up_after,
                .thread = thread,
                .outlasts_outages = wanted.is_for_long,
                // When a min_hold ends, the key is free for a moment although others wait.
                .begins_with_set = !waits_in_line || (!has_waited_ && lock_.usual->min_hold.count() == 0)};
    }

    /// Precondition: no other wait is under way, and the lock is not held.
    void begin_wait(std::shared_ptr<const engine::terms> kind, const engine::request& asked, std::string token = {}) {
        client_.events.start();
        claim::start(client_, *this, std::move(kind), asked, lease_clock::now(), std::move(token));
    }
    bool is_decided() const noexcept { return current->state() != claim::phase::waiting; }

    /// Takes the grant, or gives up what the claim has. If it is not decided yet, that is errc::cancelled.
    decision end_wait() {
        const auto ended = std::exchange(current, nullptr);
        const auto now = lease_clock::now();
        has_waited_ = ended->has_waited();
        decision got = verdict_on(*ended, now);
        if (got.value_or(false)) {
            note_outcome();
            replace(lease_, ended);
            is_holding_ = true;
            was_handed_over_ = has_outcome_ = false;
            return true;
        }
        if (!got) {
            got.error().reason = detail::redacted(got.error().reason, detail::secret_of(ended->token()));
        }
        const bool is_the_givers = ended->asked().how == engine::manner::adopt && ended->state() == claim::phase::held;
        is_the_givers ? ended->detach(now) : ended->leave(now, false);
        replace(abandoned_, ended);
        return got;
    }

    /// A token is never asked with again once it has been released, nor by two claims at once.
    bool may_adopt(const std::string& token) const {
        return !client_.claims.contains(token) && (!lease_ || lease_->token() != token || was_handed_over_);
    }

    // ---- holding

    /// The present lease, or the last one. Null before the first.
    const std::shared_ptr<claim>& lease() const noexcept { return lease_; }
    /// From the grant until the lock is unlocked, even if the lease is lost.
    bool is_holding() const noexcept { return is_holding_; }
    bool is_owned() { return is_holding_ && lease_->is_owned(lease_clock::now()); }

    /// After claim::extend(), once that is not extending any more.
    result<bool> end_extension(claim& extended) const {
        if (!extended.is_owned(lease_clock::now())) {
            return false;
        }
        return extended.error() != nullptr ? lock_.refusal(*extended.error(), extended.token()) : result<bool>{true};
    }

    void hand_over() {
        lease_->detach(lease_clock::now());
        is_holding_ = false;
        was_handed_over_ = true;
    }

    // ---- releasing

    /// Begins the release. Returns false if there is no lease.
    bool let_go() {
        if (!std::exchange(is_holding_, false)) {
            return false;
        }
        const auto now = lease_clock::now();
        lease_->is_owned(now); // a loss that nobody has noticed yet
        lease_->leave(now);
        has_outcome_ = true;
        if (lock_.observe != nullptr) {
            untold_.emplace_back(lease_, now - lease_->entered_at());
        }
        return true;
    }

    /// The releases that a call waits for. Another thread may lock again meanwhile.
    struct releases {
        std::shared_ptr<claim> lease;
        std::shared_ptr<claim> abandoned;
        bool has_outcome = false;

        bool are_over() const { return is_over(lease) && (has_outcome || is_over(abandoned)); }
    };

    releases open_releases() const { return {is_holding_ ? nullptr : lease_, abandoned_}; }

    /// After let_go(). `is_repeated`: that has found no lease.
    releases begin_release(bool is_repeated) {
        for (const auto& each : {lease_, abandoned_}) {
            if (is_repeated && is_open(each)) {
                each->hurry(lease_clock::now());
            }
        }
        return {lease_, abandoned_, std::exchange(has_outcome_, false)};
    }

    result<release_outcome> end_release(const releases& ours) {
        if (const auto& open = is_open(ours.lease) || ours.has_outcome ? ours.lease : ours.abandoned; is_open(open)) {
            has_outcome_ = has_outcome_ || (ours.has_outcome && ours.lease == lease_);
            return lock_.refusal(engine::trouble(open->all()), open->token());
        }
        if (ours.has_outcome) {
            return ours.lease->outcome();
        }
        return lock_.refusal(errc::not_held, "there is nothing to release");
    }

    release_outcome last_outcome() {
        note_outcome();
        has_outcome_ = has_outcome_ && is_open(lease_);
        return outcome_;
    }

    /// A release that the observer has not heard of.
    struct past_release {
        release_outcome outcome;
        detail::duration held_for;
    };
    /// The oldest of them, once it is through, or if it `is_last_chance`.
    std::optional<past_release> take_untold(bool is_last_chance) {
        if (untold_.empty() || (is_open(untold_.front().first) && !is_last_chance && untold_.size() == 1)) {
            return std::nullopt;
        }
        const past_release oldest{untold_.front().first->outcome(), untold_.front().second};
        untold_.erase(untold_.begin());
        return oldest;
    }
    bool has_untold() const noexcept { return !untold_.empty(); }

protected:
    ~tenure() = default;

    /// Before the destructor. The releases go on by themselves.
    void forget_claims() noexcept {
        replace(lease_, nullptr);
        replace(abandoned_, nullptr);
        untold_.clear();
    }

    const settings& lock_;
    engine::client& client_;

private:
    decision verdict_on(claim& ended, detail::time_point now) const {
        using engine::failure;
        if (ended.state() == claim::phase::waiting) {
            return cancelled();
        }
        if (ended.state() != claim::phase::held) {
            return ended.error() != nullptr ? std::unexpected{*ended.error()} : decision{false};
        }
        if (!ended.is_owned(now)) {
            return std::unexpected{failure{errc::lease_too_short, "the lease was over before the caller could run",
                                           engine::outlook::down}};
        }
        if (client_.has_too_few_masters()) {
            return std::unexpected{
                failure{errc::invalid_argument, "several of the masters are the same server", engine::outlook::final}};
        }
        return true;
    }

    static bool is_open(const std::shared_ptr<claim>& one) {
        return one && one->state() == claim::phase::leaving && !one->is_released();
    }
    /// Through, or not worth waiting for.
    static bool is_over(const std::shared_ptr<claim>& one) { return !is_open(one) || one->all().is_hopeless(); }

    void note_outcome() {
        if (lease_ && !is_holding_ && !was_handed_over_) {
            outcome_ = lease_->outcome();
        }
    }

    static void replace(std::shared_ptr<claim>& kept, std::shared_ptr<claim> next) noexcept {
        if (const auto old = std::exchange(kept, std::move(next))) {
            old->forget_claimant();
        }
    }

    std::shared_ptr<claim> lease_;
    std::shared_ptr<claim> abandoned_; // the last wait that has come to nothing
    std::vector<std::pair<std::shared_ptr<claim>, detail::duration>> untold_;
    release_outcome outcome_ = release_outcome::unknown;
    bool is_holding_ = false;
    bool was_handed_over_ = false;
    bool has_outcome_ = false; // that no call has returned yet
    bool has_waited_ = false;
};

} // namespace distlock::inline v0_2::front
