// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/kept_errno.hpp"
#include "distlock/engine/client.hpp"
#include "distlock/front/lockable.hpp"
#include "distlock/front/loss_alarm.hpp"
#include "distlock/front/poll.hpp"
#include "distlock/front/result.hpp"
#include "distlock/front/settings.hpp"
#include "distlock/front/turnstile.hpp"
#include "distlock/protocol/guarded_script.hpp"

#include <chrono>
#include <memory>
#include <optional>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>

namespace distlock::front {

/// A lock object at work in one process. It starts claims and sleeps until they are decided. All its data but the
/// turnstile is under the loop's mutex.
class owner final : public engine::claimant {
    using claim = engine::claim;
    using guard = engine::loop::guard;
    using time_point = detail::time_point;

public:
    explicit owner(const settings& lock)
        : lock_{lock}
        , client_{lock.home->here()} {}
    owner(const owner&) = delete;
    owner& operator=(const owner&) = delete;
    ~owner() {
        const guard held = client_.events.enter();
        replace(lease_, nullptr);
        replace(abandoned_, nullptr);
    }

    /// Before the destructor: the last callbacks may still use the lock.
    void close() noexcept {
        unlock();
        guard held = client_.events.enter();
        if (is_untold_) {
            wait(held, lease_clock::now() + engine::grace, [this] { return is_over(lease_); });
        }
        const auto callbacks = alarm_.take();
        leave(held, true);
        callbacks.finish();
        unlock();
    }

    result<bool> acquire(const wish& wanted) {
        if (wanted.is_for_long && (!client_.events.has_thread() || lock_.usual->ttl < shortest_renewed_ttl)) {
            return noted(lock_.refusal(errc::invalid_argument,
                                       client_.events.has_thread()
                                           ? "the ttl is below 10 ms, so the lease cannot be renewed"
                                           : "over this connection, renewing the lease takes a watchdog"));
        }
        return in_turn(wanted, [&] { return take(wanted); });
    }

    result<bool> adopt(const std::string& token) {
        if (token.empty() || token.size() > longest_key || token.starts_with(protocol::released_value) ||
            token == protocol::shared_value) {
            return noted(lock_.refusal(errc::invalid_argument, "this is not a token"));
        }
        if (guard held = client_.events.enter();
            is_holding_ && lease_->token() == token && lease_->may_detach() && !lease_->is_owned(lease_clock::now())) {
            hand_over(held); // we have lost it by our clock, but the server may still have it
        }
        return in_turn({}, [&] {
            auto got = take_over(token, false);
            return lock_.has_readers && !got.value_or(true) ? take_over(token, true) : got;
        });
    }

    void unlock() noexcept {
        const detail::kept_errno callers;
        guard held = client_.events.enter();
        const bool has_turn = let_go();
        settle(held);
        leave(held);
        if (has_turn) {
            turnstile_.leave();
        }
    }

    result<release_outcome> release() {
        guard held = client_.events.enter();
        const bool has_turn = let_go();
        const auto lease = lease_;
        const auto abandoned = abandoned_;
        const bool has_outcome = std::exchange(has_outcome_, false);
        if (has_turn) {
            turnstile_.leave();
        }
        result<release_outcome> got = release_outcome::unknown;
        for (const auto& each : {lease, abandoned}) {
            if (!has_turn && each && each->state() == claim::phase::leaving) {
                each->hurry(lease_clock::now());
            }
        }
        wait(held, patience(), [&] { return is_over(lease) && (has_outcome || is_over(abandoned)); });
        if (const auto& open = is_open(lease) || has_outcome ? lease : abandoned; is_open(open)) {
            has_outcome_ = has_outcome_ || (has_outcome && lease == lease_);
            got = lock_.refusal(engine::trouble(open->all()), open->token());
        } else if (has_outcome) {
            got = lease->outcome();
        } else {
            got = lock_.refusal(errc::not_held, "the lock is not held");
        }
        return finish(held, std::move(got));
    }

    release_outcome last_release() noexcept {
        guard held = client_.events.enter();
        const auto lease = is_holding_ ? nullptr : lease_;
        wait(held, patience(), [&] { return is_over(lease); });
        if (lease && lease == lease_ && has_outcome_ && lease->is_released()) {
            has_outcome_ = false;
        }
        note_outcome();
        const auto outcome = outcome_;
        leave(held);
        return outcome;
    }

    result<bool> extend(detail::milliseconds ttl) {
        if (const auto complaint = complaint_about_extension(ttl); !complaint.empty()) {
            return noted(lock_.refusal(errc::invalid_argument, complaint));
        }
        guard held = client_.events.enter();
        const auto lease = lease_;
        if (!is_owned()) {
            return finish<bool>(held, false);
        }
        lease->extend(ttl, lease_clock::now());
        wait(held, detail::never, [&] { return !lease->is_extending(); });
        const auto now = lease_clock::now();
        if (!lease->is_owned(now) || lease->error() != nullptr) {
            return finish(held,
                          lease->is_owned(now) ? lock_.refusal(*lease->error(), lease->token()) : result<bool>{false});
        }
        const auto left = lease->valid_until() - now;
        leave(held);
        tell([&](observer& its) { its.renewed(lock_.key(), left); });
        return true;
    }

    result<std::string> detach() {
        guard held = client_.events.enter();
        const auto lease = lease_;
        // The slowest master of a quorum may not have answered an extension yet.
        wait(held, lease_clock::now() + client_.patience, [&] { return !lease || lease->may_detach(); });
        if (lease != lease_ || !is_owned()) {
            return finish<std::string>(held, {});
        }
        if (!lease->may_detach()) {
            return finish<std::string>(
                held, lock_.refusal(errc::unknown_outcome,
                                    lease->has_open_script()
                                        ? "a script is unanswered and could run during the next owner's lease"
                                        : "an extension is unanswered and could cut the next owner's lease short"));
        }
        hand_over(held);
        return lease->token();
    }

    result<reply> eval_if_held(std::string_view script, std::span<const std::string_view> keys,
                               std::span<const std::string_view> args) {
        guard held = client_.events.enter();
        const auto lease = lease_;
        if (!is_owned()) {
            return finish<reply>(held, lock_.refusal(errc::not_held, "there is no valid lease"));
        }
        const protocol::guarded_script guarded{script, lease->kind().keys, lease->kind().room > 1, lease->token(), keys,
                                               args};
        lease->count_open_script(1);
        auto got = client_.call(held, *client_.links.front(),
                                {.key = lock_.key(), .words = guarded.all(), .deadline = patience()});
        if (got && got->is_error() && protocol::is_from_a_proxy(got->text())) {
            got = std::unexpected{engine::failure::from_reply(got->text())};
        }
        lease->count_open_script(got || !got.error().may_have_run ? -1 : 0);
        if (!got) {
            return finish<reply>(held, lock_.refusal(got.error(), lease->token()));
        }
        if (const auto why = protocol::guarded_script::refusal(*got); why != loss_reason::none) {
            lease->lose(why, lease_clock::now());
            return finish<reply>(held, lock_.refusal(errc::not_held, "the lease is over"));
        }
        return finish<reply>(held, std::move(*got));
    }

    /// What can be told without I/O.
    struct view {
        bool is_owned = false;
        time_point valid_until{};
        std::uint64_t fence = 0;
        loss_reason lost = loss_reason::none;
        std::string_view token{};
    };

    view look() noexcept {
        guard held = client_.events.enter();
        const bool owns = is_owned();
        const view seen = lease_ ? view{owns, lease_->valid_until(), lease_->fence(), lease_->lost(),
                                        is_holding_ ? lease_->token() : std::string_view{}}
                                 : view{};
        if (seen.lost != loss_reason::none) {
            leave(held);
        }
        return seen;
    }

    std::stop_token stop_token() {
        look();
        const guard held = client_.events.enter();
        return alarm_.token();
    }

    std::string last_error() {
        const guard held = client_.events.enter();
        return last_error_;
    }

    lease_facts facts() {
        const guard held = client_.events.enter();
        return {.is_renewed = lease_ && lease_->kind().is_renewed,
                .is_personal = lock_.usual->is_fenced || lock_.usual->min_hold > detail::milliseconds{0},
                .polls = lock_.retry != nullptr,
                .unanswered_since = current ? engine::unanswered_since(current->all()) : detail::never};
    }

    void take_lease_over() {
        const guard held = client_.events.enter();
        if (is_holding_) {
            lease_->pass_to(detail::this_thread());
            turnstile_.take_over();
        }
    }

private:
    void hear(claim& from, engine::news what, time_point now) override {
        // Until the thread that has waited for a grant wakes up, the lease is not the user's.
        if (what != engine::news::changed && &from == lease_.get()) {
            alarm_.hear(lock_, from, what, now, client_.events.has_thread() ? &client_.callbacks : nullptr);
        }
        waiters_.wake(client_.events);
    }

    // ---- acquiring

    template <class Acquire>
    result<bool> in_turn(const wish& wanted, Acquire acquire) {
        if (turnstile_.is_mine()) {
            if (look().is_owned) {
                return noted(lock_.refusal(std::make_error_code(std::errc::resource_deadlock_would_occur),
                                           "this thread already owns the lock"));
            }
            unlock();
        }
        auto got = turnstile_.pass(wanted, lock_.key(), acquire, [this] { return facts().unanswered_since; });
        return got ? got : noted(std::unexpected{std::move(got.error())});
    }

    result<bool> take(const wish& wanted) {
        const auto began = lease_clock::now();
        const auto kind = lock_.terms_for(wanted.shares, wanted.is_for_long);
        engine::request asked{.how = wanted.waits && !lock_.retry ? engine::manner::in_line : engine::manner::once,
                              .began = began,
                              .deadline = wanted.deadline,
                              .give_up_after = lock_.give_up_after,
                              .thread = detail::this_thread(),
                              .outlasts_outages = wanted.is_for_long};
        asked.begins_with_set = asked.how == engine::manner::once || !has_waited_;
        std::uint64_t attempts = 0;
        auto got =
            lock_.retry ? take_by_polling(kind, asked, wanted, attempts) : take_once(kind, asked, wanted, attempts);
        if (!got) {
            return lock_.refusal(got.error(), {});
        }
        tell([&](observer& its) {
            (its.*(*got ? &observer::acquired : &observer::contended))(lock_.key(), lease_clock::now() - began,
                                                                       attempts);
        });
        return *got;
    }

    using decision = std::expected<bool, engine::failure>;

    decision take_by_polling(const std::shared_ptr<const engine::terms>& kind, engine::request asked,
                             const wish& wanted, std::uint64_t& attempts) {
        // If a release and the next attempt reached the server together, no other poller would ever find the key free.
        client_.wait_for_releases(std::min(asked.began + engine::grace, wanted.deadline));
        for (poll pauses{lock_, wanted, asked.began};;) {
            asked.began = lease_clock::now();
            asked.looks_at_holder = pauses.looks_at_holder();
            std::optional<claim::holder> seen;
            auto got = take_once(kind, asked, wanted, attempts, &seen);
            if (got.value_or(false) || wanted.stop.stop_requested()) {
                return got.value_or(false) ? got : cancelled();
            }
            if (!got && !pauses.pause(got.error(), asked.began)) {
                return got;
            }
            if (auto again = got ? pauses.pause(seen) : true; !again.value_or(false)) {
                return again;
            }
            if (const guard held = client_.events.enter();
                pauses.suspects_deadlock() && client_.is_held_by(asked.thread, *kind, lease_clock::now())) {
                return std::unexpected{engine::held_by_this_thread()};
            }
        }
    }

    /// Runs one claim until it is held or has given up.
    decision take_once(const std::shared_ptr<const engine::terms>& kind, const engine::request& asked,
                       const wish& wanted, std::uint64_t& attempts, std::optional<claim::holder>* seen = nullptr,
                       std::string token = {}) {
        const std::stop_callback on_stop{wanted.stop, [this] {
                                             const guard held = client_.events.enter();
                                             waiters_.alert(client_.events);
                                         }};
        guard held = client_.events.enter();
        if (wanted.stop.stop_requested()) {
            return cancelled();
        }
        if (client_.claims.contains(token)) { // it is another object's, or its release is on the way
            return false;
        }
        client_.events.start();
        claim::start(client_, *this, kind, asked, lease_clock::now(), std::move(token));
        wait(held, detail::never,
             [&] { return current->state() != claim::phase::waiting || wanted.stop.stop_requested(); });

        const auto ended = std::exchange(current, nullptr);
        has_waited_ = ended->has_waited();
        attempts += ended->attempts();
        decision got = verdict_on(*ended);
        if (got.value_or(false)) {
            begin_lease(held, ended);
            return true;
        }
        if (seen != nullptr) {
            *seen = ended->last_holder();
        }
        if (!got) {
            got.error().reason = detail::redacted(got.error().reason, detail::secret_of(ended->token()));
        }
        asked.how == engine::manner::adopt && ended->state() == claim::phase::held
            ? ended->detach(lease_clock::now())
            : ended->leave(lease_clock::now(), false);
        replace(abandoned_, ended);
        settle(held);
        leave(held);
        return got;
    }

    decision verdict_on(claim& ended) {
        if (ended.state() == claim::phase::waiting) {
            return cancelled();
        }
        if (ended.state() != claim::phase::held) {
            return ended.error() != nullptr ? std::unexpected{*ended.error()} : decision{false};
        }
        if (!ended.is_owned(lease_clock::now())) {
            return std::unexpected{engine::failure{
                errc::lease_too_short, "the lease was over before this thread could run", engine::outlook::down}};
        }
        if (client_.has_too_few_masters()) {
            return std::unexpected{engine::failure{errc::invalid_argument, "several of the masters are the same server",
                                                   engine::outlook::final}};
        }
        return true;
    }

    static decision cancelled() {
        return std::unexpected{engine::failure{errc::cancelled, "a stop was requested", engine::outlook::final}};
    }

    result<bool> take_over(const std::string& token, bool shares) {
        if (const guard held = client_.events.enter(); lease_ && lease_->token() == token && !was_handed_over_) {
            return false; // a token is never asked with again once it has been released
        }
        std::uint64_t attempts = 0;
        const engine::request asked{.how = engine::manner::adopt,
                                    .began = lease_clock::now(),
                                    .give_up_after = lock_.give_up_after,
                                    .thread = detail::this_thread()};
        const auto got = take_once(lock_.terms_for(shares, false), asked, {}, attempts, nullptr, token);
        return got ? result<bool>{*got} : lock_.refusal(got.error(), {});
    }

    void begin_lease(guard& held, const std::shared_ptr<claim>& granted) {
        note_outcome();
        const auto untold = take_untold(true);
        replace(lease_, granted);
        alarm_.begin_lease();
        is_holding_ = true;
        was_handed_over_ = has_outcome_ = false;
        held.unlock();
        tell_of(untold);
    }

    // ---- leaving

    bool is_owned() { return is_holding_ && lease_->is_owned(lease_clock::now()); }

    /// Returns true if there was a lease, so that the turn has to end too.
    bool let_go() {
        if (!std::exchange(is_holding_, false)) {
            return false;
        }
        const auto now = lease_clock::now();
        lease_->is_owned(now);
        lease_->leave(now);
        held_for_ = now - lease_->entered_at();
        has_outcome_ = true;
        is_untold_ = lock_.observe != nullptr;
        return true;
    }

    void hand_over(guard& held) {
        lease_->detach(lease_clock::now());
        is_holding_ = false;
        was_handed_over_ = true;
        leave(held);
        turnstile_.leave();
    }

    static bool is_open(const std::shared_ptr<claim>& one) {
        return one && one->state() == claim::phase::leaving && !one->is_released();
    }
    /// Through, or not worth waiting for.
    static bool is_over(const std::shared_ptr<claim>& one) {
        return !is_open(one) || one->all().too_many([](const engine::seat& each) { return each.is_hopeless(); });
    }

    /// Sends the releases. Without a thread, nobody would read their answers later.
    void settle(guard& held) {
        if (client_.events.has_thread()) {
            client_.events.flush(held);
        } else {
            wait(held, lease_clock::now() + std::chrono::seconds{1},
                 [this] { return is_over(lease_) && is_over(abandoned_); });
        }
    }

    void note_outcome() {
        if (lease_ && !is_holding_ && !was_handed_over_) {
            outcome_ = lease_->outcome();
        }
    }

    // ---- calls

    template <class Done>
    void wait(guard& held, time_point deadline, Done done) {
        waiters_.wait(client_.events, held, deadline, done);
    }
    time_point patience() const {
        return detail::after(lease_clock::now(), std::max(lock_.give_up_after, engine::grace));
    }

    static void replace(std::shared_ptr<claim>& kept, std::shared_ptr<claim> next) noexcept {
        if (const auto old = std::exchange(kept, std::move(next))) {
            old->forget_claimant();
        }
    }

    struct past_release {
        release_outcome outcome;
        detail::duration held_for;
    };
    std::optional<past_release> take_untold(bool is_last_chance) {
        if (!is_untold_ || (is_open(lease_) && !is_last_chance)) {
            return std::nullopt;
        }
        is_untold_ = false;
        return past_release{lease_->outcome(), held_for_};
    }
    void tell_of(const std::optional<past_release>& untold) const noexcept {
        if (untold) {
            tell([&](observer& its) { its.released(lock_.key(), untold->outcome, untold->held_for); });
        }
    }
    template <class Event>
    void tell(Event event) const noexcept {
        if (lock_.observe != nullptr) {
            call_user([&] { event(*lock_.observe); });
        }
    }

    /// Lets go of the mutex, and runs the callbacks that are this thread's to run.
    void leave(guard& held, bool is_last_chance = false) noexcept {
        auto callbacks = alarm_.take();
        const auto untold = take_untold(is_last_chance);
        const bool is_ours = !client_.events.has_thread();
        held.unlock();
        callbacks.stop();
        if (is_ours) {
            callbacks.deliver();
        }
        tell_of(untold);
    }

    template <class T>
    result<T> finish(guard& held, result<T> got) {
        if (!got) {
            last_error_ = got.error().text;
        }
        leave(held);
        return got;
    }

    std::unexpected<error> noted(std::unexpected<error> why) {
        const guard held = client_.events.enter();
        last_error_ = why.error().text;
        return why;
    }

    const settings& lock_;
    engine::client& client_;
    turnstile turnstile_;
    engine::waiters waiters_;
    loss_alarm alarm_;
    std::shared_ptr<claim> lease_;     // the present one, or the last
    std::shared_ptr<claim> abandoned_; // the last wait that has come to nothing
    std::string last_error_;
    detail::duration held_for_{};
    release_outcome outcome_ = release_outcome::unknown;
    bool is_holding_ = false; // from the grant until unlock(), even if the lease is lost
    bool was_handed_over_ = false;
    bool has_outcome_ = false; // that release() has not returned yet
    bool is_untold_ = false;   // to the observer
    bool has_waited_ = false;
};

} // namespace distlock::front
