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
#include "distlock/front/tenure.hpp"
#include "distlock/front/turnstile.hpp"
#include "distlock/protocol/guarded_script.hpp"

#include <array>
#include <chrono>
#include <memory>
#include <optional>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>

namespace distlock::inline v0_2::front {

/// The blocking front: a lock object at work in one process. Its calls sleep until their claims are decided. All its
/// data but the turnstile is under the loop's mutex.
class owner final : tenure {
    using guard = engine::loop::guard;
    using time_point = detail::time_point;

public:
    explicit owner(const settings& lock)
        : tenure{lock, lock.home->here()} {}
    owner(const owner&) = delete;
    owner& operator=(const owner&) = delete;
    ~owner() {
        const guard held = client_.events.enter();
        forget_claims();
    }

    /// Before the destructor, because the last callbacks may still use the lock.
    void close() noexcept {
        const detail::kept_errno callers;
        unlock();
        guard held = client_.events.enter();
        if (has_untold()) {
            await_releases(held, lease_clock::now() + engine::grace);
        }
        const auto callbacks = alarm_.take();
        leave(held, true);
        callbacks.finish();
        unlock();
    }

    result<bool> acquire(const wish& wanted) {
        if (wanted.is_for_long && !client_.events.has_thread()) {
            return refuse(errc::invalid_argument, "over this connection, renewing the lease takes a watchdog");
        }
        if (wanted.is_for_long && lock_.usual->ttl < shortest_renewed_ttl) {
            return refuse(errc::invalid_argument, "the ttl is below 10 ms, so the lease cannot be renewed");
        }
        return in_turn(wanted, [&] { return take(wanted); });
    }

    result<bool> adopt(const std::string& token) {
        if (const auto complaint = complaint_about_token(token); !complaint.empty()) {
            return refuse(errc::invalid_argument, complaint);
        }
        if (guard held = client_.events.enter();
            is_holding() && !is_owned() && lease()->token() == token && lease()->may_detach()) {
            give_away(held); // we have lost it by our clock, but the server may still have it
        }
        return in_turn({}, [&] {
            auto got = take_over(token, false);
            return lock_.has_readers && !got.value_or(true) ? take_over(token, true) : got;
        });
    }

    void unlock() noexcept { // NOLINT(bugprone-exception-escape): as in any destructor, no memory ends the program
        const detail::kept_errno callers;
        guard held = client_.events.enter();
        const bool has_turn = let_go();
        settle(held);
        if (has_turn) {
            turnstile_.leave();
        }
        leave(held);
    }

    result<release_outcome> release() {
        guard held = client_.events.enter();
        const bool has_turn = let_go();
        const auto ours = begin_release(!has_turn);
        // A transport without a thread is the next thread's as soon as it has the turn.
        const bool passes_turn_first = has_turn && client_.events.has_thread();
        if (passes_turn_first) {
            turnstile_.leave();
        }
        wait(held, patience(), [&] { return ours.are_over(); });
        if (has_turn && !passes_turn_first) {
            turnstile_.leave();
        }
        return finish(held, end_release(ours));
    }

    release_outcome last_release() noexcept {
        guard held = client_.events.enter();
        await_releases(held, patience());
        const auto outcome = last_outcome();
        leave(held);
        return outcome;
    }

    result<bool> extend(detail::milliseconds ttl) {
        if (const auto complaint = complaint_about_extension(ttl); !complaint.empty()) {
            return refuse(errc::invalid_argument, complaint);
        }
        guard held = client_.events.enter();
        const auto ours = lease();
        if (!is_owned()) {
            return finish<bool>(held, false);
        }
        ours->extend(ttl, lease_clock::now());
        wait(held, detail::never, [&] { return !ours->is_extending(); });
        const auto left = ours->valid_until() - lease_clock::now();
        auto got = finish(held, end_extension(*ours));
        if (got.value_or(false)) {
            tell([&](observer& its) { its.renewed(lock_.key(), left); });
        }
        return got;
    }

    result<std::string> detach() {
        guard held = client_.events.enter();
        const auto ours = lease();
        // The slowest master of a quorum may not have answered an extension yet.
        wait(held, lease_clock::now() + client_.patience, [&] { return !ours || ours->may_detach(); });
        if (ours != lease() || !is_owned()) {
            return finish<std::string>(held, {});
        }
        if (!ours->may_detach()) {
            const auto* const why = ours->has_open_script()
                                        ? "a script is unanswered and could run during the next owner's lease"
                                        : "an extension is unanswered and could cut the next owner's lease short";
            return finish<std::string>(held, lock_.refusal(errc::unknown_outcome, why));
        }
        give_away(held);
        return ours->token();
    }

    result<reply> eval_if_held(std::string_view script, std::span<const std::string_view> keys,
                               std::span<const std::string_view> args) {
        guard held = client_.events.enter();
        const auto ours = lease();
        if (!is_owned()) {
            return finish<reply>(held, lock_.refusal(errc::not_held, "there is no valid lease"));
        }
        const protocol::guarded_script guarded{script, ours->kind().keys, ours->kind().room > 1, ours->token(), keys,
                                               args};
        const engine::command order{.key = lock_.key(), .words = guarded.all(), .deadline = patience()};
        auto got = run_script(held, *ours, order);
        // What has surely not run can be sent again.
        for (detail::milliseconds pause{1};
             !got && !got.error().may_have_run && got.error().next != engine::outlook::final;
             pause = std::min(2 * pause, detail::milliseconds{250})) {
            wait(held, std::min(lease_clock::now() + pause, order.deadline), [] { return false; });
            if (!ours->is_owned(lease_clock::now()) || lease_clock::now() >= order.deadline) {
                break;
            }
            got = run_script(held, *ours, order);
        }
        if (!got) {
            return finish<reply>(held, lock_.refusal(got.error(), ours->token()));
        }
        if (const auto why = protocol::guarded_script::refusal(*got); why != loss_reason::none) {
            ours->lose(why, lease_clock::now());
            return finish<reply>(held, lock_.refusal(errc::not_held, "the lease is over"));
        }
        return finish<reply>(held, std::move(*got));
    }

    lease_facts facts() noexcept {
        guard held = client_.events.enter();
        lease_facts seen{.is_owned = is_owned(),
                         .is_personal = lock_.usual->is_fenced || lock_.usual->min_hold.count() > 0,
                         .polls = lock_.retry != nullptr,
                         .unanswered_since = current ? engine::unanswered_since(current->all()) : detail::never};
        if (const claim* const ours = lease().get()) {
            seen.is_renewed = ours->kind().is_renewed;
            seen.lost = ours->lost();
            seen.valid_until = ours->valid_until();
            seen.fence = ours->fence();
            seen.token = is_holding() ? ours->token() : std::string_view{};
        }
        if (seen.lost != loss_reason::none) {
            leave(held);
        }
        return seen;
    }

    std::stop_token stop_token() {
        facts(); // notices a loss
        const guard held = client_.events.enter();
        return alarm_.token();
    }

    std::string last_error() {
        const guard held = client_.events.enter();
        return last_error_;
    }

    void take_lease_over() {
        const guard held = client_.events.enter();
        if (is_holding()) {
            lease()->pass_to(detail::this_thread());
            turnstile_.take_over();
        }
    }

private:
    void hear(claim& from, engine::news what, time_point now) override {
        if (what == engine::news::changed) {
            waiters_.wake(client_.events);
        } else if (&from == lease().get() || what == engine::news::outage) {
            // Until the thread that has waited for a grant wakes up, the lease is not the user's.
            alarm_.hear(lock_, from, what, now, client_.events.has_thread() ? &client_.callbacks : nullptr);
        }
    }

    // ---- acquiring

    template <class Acquire>
    result<bool> in_turn(const wish& wanted, Acquire acquire) {
        if (turnstile_.is_mine()) {
            if (facts().is_owned) {
                return refuse(std::make_error_code(std::errc::resource_deadlock_would_occur),
                              "this thread already owns the lock");
            }
            unlock();
        }
        auto got = turnstile_.pass(wanted, lock_.key(), acquire, [this] { return facts().unanswered_since; });
        if (!got) {
            guard held = client_.events.enter();
            return finish(held, std::move(got));
        }
        return got;
    }

    /// What the claims of one call have seen.
    struct history {
        std::uint64_t attempts = 0;
        std::optional<claim::holder> holder{};
    };

    result<bool> take(const wish& wanted) {
        const auto kind = lock_.terms_for(wanted.shares, wanted.is_for_long);
        const auto asked = request_for(wanted, detail::this_thread());
        history seen;
        const auto got = lock_.retry ? poll_for(kind, asked, wanted, seen) : run(kind, asked, wanted.stop, seen);
        if (!got) {
            return lock_.refusal(got.error(), {});
        }
        tell([&](observer& its) {
            const auto waited = lease_clock::now() - asked.began;
            *got ? its.acquired(lock_.key(), waited, seen.attempts) : its.contended(lock_.key(), waited, seen.attempts);
        });
        return *got;
    }

    decision poll_for(const std::shared_ptr<const engine::terms>& kind, engine::request asked, const wish& wanted,
                      history& seen) {
        // If a release and the next attempt reached the server together, no other poller would ever find the key free.
        client_.wait_for_releases(std::min(asked.began + engine::grace, wanted.deadline));
        for (poll pauses{lock_, wanted, asked.began};;) {
            asked.began = lease_clock::now();
            asked.looks_at_holder = pauses.looks_at_holder();
            auto got = run(kind, asked, wanted.stop, seen);
            if (got.value_or(false) || (!got && !pauses.pause(got.error(), asked.began))) {
                return got;
            }
            if (auto again = got ? pauses.pause(seen.holder) : true; !again.value_or(false)) {
                return again;
            }
            if (const guard held = client_.events.enter();
                pauses.suspects_deadlock() && client_.is_held_by(asked.thread, *kind, lease_clock::now())) {
                return std::unexpected{engine::held_by_this_thread()};
            }
        }
    }

    result<bool> take_over(const std::string& token, bool shares) {
        auto asked = request_for({}, detail::this_thread());
        asked.how = engine::manner::adopt;
        history seen;
        const auto got = run(lock_.terms_for(shares, false), asked, {}, seen, token);
        return got ? result<bool>{*got} : lock_.refusal(got.error(), {});
    }

    /// Runs one claim until it is held or has given up.
    decision run(const std::shared_ptr<const engine::terms>& kind, const engine::request& asked,
                 const std::stop_token& stop, history& seen, std::string token = {}) {
        const std::stop_callback on_stop{stop, [this] {
                                             const guard held = client_.events.enter();
                                             waiters_.alert(client_.events);
                                         }};
        guard held = client_.events.enter();
        if (stop.stop_requested()) {
            return cancelled();
        }
        if (!token.empty() && !may_adopt(token)) {
            return false;
        }
        begin_wait(kind, asked, std::move(token));
        wait(held, detail::never, [&] { return is_decided() || stop.stop_requested(); });
        seen = {seen.attempts + current->attempts(), current->last_holder()};
        decision got = end_wait();
        got.value_or(false) ? alarm_.begin_lease() : settle(held);
        leave(held);
        return got;
    }

    // ---- holding

    engine::answer run_script(guard& held, claim& ours, const engine::command& order) {
        ours.count_open_script(1);
        auto got = client_.call(held, *client_.links.front(), order);
        if (got && got->is_error() && protocol::is_from_a_proxy(got->text())) {
            got = std::unexpected{engine::failure::from_reply(got->text())};
        }
        ours.count_open_script(got || !got.error().may_have_run ? -1 : 0);
        return got;
    }

    // ---- leaving

    void give_away(guard& held) {
        hand_over();
        turnstile_.leave();
        leave(held);
    }

    /// Sends the releases. Without a thread, nobody would read their answers later.
    void settle(guard& held) {
        client_.events.has_thread() ? client_.events.flush(held)
                                    : await_releases(held, lease_clock::now() + std::chrono::seconds{1});
    }

    void await_releases(guard& held, time_point deadline) {
        wait(held, deadline, [ours = open_releases()] { return ours.are_over(); });
    }

    // ---- calls

    template <class Done>
    void wait(guard& held, time_point deadline, const Done& done) {
        waiters_.wait(client_.events, held, deadline, done);
    }
    time_point patience() const {
        return detail::after(lease_clock::now(), std::max(lock_.give_up_after, engine::grace));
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
        const std::array untold{take_untold(is_last_chance), take_untold(is_last_chance)};
        held.unlock();
        callbacks.stop();
        if (!client_.events.has_thread()) {
            callbacks.deliver();
        }
        for (const auto& each : untold) {
            if (each) {
                tell([&](observer& its) { its.released(lock_.key(), each->outcome, each->held_for); });
            }
        }
    }

    template <class T>
    result<T> finish(guard& held, result<T> got) {
        if (!got) {
            last_error_ = got.error().text;
        }
        leave(held);
        if (!got && got.error().is_news()) {
            tell([&](observer& its) { its.failed(lock_.key(), got.error().code, got.error().text); });
        }
        return got;
    }

    result<bool> refuse(std::error_code code, std::string_view reason) {
        guard held = client_.events.enter();
        return finish<bool>(held, lock_.refusal(code, reason));
    }

    turnstile turnstile_;
    engine::waiters waiters_;
    loss_alarm alarm_;
    std::string last_error_;
};

} // namespace distlock::inline v0_2::front
