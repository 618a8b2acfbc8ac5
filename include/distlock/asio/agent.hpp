// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/relay.hpp"
#include "distlock/front/notices.hpp"
#include "distlock/front/tenure.hpp"

#include <algorithm>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <string>
#include <tuple>
#include <utility>

namespace distlock::inline v0_2::front {

/// What an operation is to do.
struct task {
    enum class kind : std::uint8_t {
        acquire,
        extend,
        release,
        await_loss,
        await_release, ///< for the observer, who hears of it even after the end of the lock object
    };
    kind what;
    wish wanted{};
    detail::milliseconds ttl{0};
};

struct with_settings {
    const settings its;
};

/// The Asio front: a lock object at work. It carries out its operations one after the other, inside the program's
/// calls or when its timer rings, and passes those that have ended to the relay.
class agent final : public std::enable_shared_from_this<agent>, public with_settings, tenure, engine::timer {
    using time_point = detail::time_point;
    using enum task::kind;

public:
    /// Until it has ended, it is under the loop's mutex.
    struct operation : relay::job {
        operation(std::shared_ptr<agent> owner, task to_do)
            : of{std::move(owner)}
            , asked{std::move(to_do)} {}
        void abandon() override { of->withdraw(*this); }

        std::shared_ptr<agent> of;
        task asked;
        std::unique_ptr<error> failure;
        std::uint32_t unlocks = 0; ///< how many had been asked for at its start
        std::uint32_t grant = 0;   ///< the number of the lease that it has found
        std::tuple<bool, release_outcome, loss_reason> results{false, release_outcome::unknown, loss_reason::none};
        bool has_begun = false;
        bool has_ended = false;
        bool is_aborted = false;
        bool is_reported = false;
    };

    agent(std::shared_ptr<relay> over, recipe kind, const lock_options& options)
        : with_settings{{over->home, over.get(), std::move(kind), options}}
        , tenure{its, over->client}
        , to_executor{std::move(over)} {}
    ~agent() {
        if (to_executor->is_here()) {
            const auto held = client_.events.enter();
            forget_claims();
            client_.events.timers().set(*this, detail::never);
        }
    }

    // ---- for the program. In a forked child these do nothing.

    /// Returns false if the operation cannot be carried out any more.
    bool start(const std::shared_ptr<operation>& one) {
        bool is_started = false;
        change([&] {
            if (!is_closed_ && to_executor->is_open()) {
                client_.events.start();
                to_executor->keep(one);
                queue_.push_back(one.get());
                one->unlocks = one->asked.what == release ? ++unlocks_ : unlocks_;
                is_started = true;
            }
        });
        return is_started;
    }

    void unlock() noexcept { // NOLINT(bugprone-exception-escape): as in any destructor, no memory ends the program
        change([this] {
            ++unlocks_;
            queue_.push_back(nullptr);
        });
    }

    void cancel(operation& one) {
        change([&] {
            if (!one.has_ended) {
                withdraw(one);
            } else if (!one.is_reported && one.asked.what == acquire && has_present_lease(one)) {
                give_back(); // as when both sides of `a || b` end at the same time
            }
        });
    }

    /// The lock object ends.
    void close() noexcept { // NOLINT(bugprone-exception-escape): as in unlock()
        change([this] {
            is_closed_ = true;
            for (operation* const each : queue_) {
                if (each != nullptr) {
                    abort(*each);
                }
            }
            queue_.assign(1, nullptr);
        });
    }

    /// Just before the handler runs: what it is told, which must not be a lease that the program has let go since.
    std::error_code report(operation& one) {
        if (!to_executor->is_here()) {
            last_error = "the pool was made before a fork(): the child has to make its own";
            return one.is_aborted ? errc::invalid_argument : errc::cancelled; // started here, or by the parent
        }
        const auto held = client_.events.enter();
        one.is_reported = true;
        const bool says_held = std::get<bool>(one.results);
        if (one.is_aborted || (says_held && (!has_present_lease(one) || one.unlocks != unlocks_))) {
            return errc::cancelled;
        }
        if (says_held && one.asked.what == acquire) {
            is_known_ = true;
            known_at_ = unlocks_;
        } else if (says_held && !is_known_) {
            return errc::cancelled;
        }
        if (one.asked.what != await_loss) {
            last_error = one.failure ? std::move(one.failure->text) : std::string{};
        }
        return one.failure ? one.failure->code : std::error_code{};
    }

    lease_facts facts() noexcept { // NOLINT(bugprone-exception-escape): as in unlock()
        lease_facts seen;
        change([&] {
            seen.is_owned = is_owned() && is_known_ && known_at_ == unlocks_;
            if (const claim* const ours = lease().get()) {
                seen.lost = ours->lost();
                seen.valid_until = ours->valid_until();
                seen.fence = ours->fence();
            }
        });
        return seen;
    }

    const std::shared_ptr<relay> to_executor;
    /// These belong to the program's strand.
    /// @{
    std::string last_error;
    bool is_in_while_held = false;
    /// @}

private:
    template <class Change>
    void change(Change what) {
        if (to_executor->is_here()) {
            auto held = client_.events.enter();
            what();
            ring(lease_clock::now());
            client_.events.flush(held);
        }
    }

    void hear(claim& from, engine::news what, time_point now) override {
        client_.events.timers().set(*this, now); // the claim is in the middle of a step
        if (what == engine::news::outage) {
            return tell(&observer::outage, lock_.reason_for_outage(from));
        }
        if (what == engine::news::changed || &from != lease().get()) {
            return;
        }
        const auto left = from.valid_until() - now;
        if (what == engine::news::lost) {
            tell(&observer::lost, from.lost());
        } else if (notices_ <= 16) { // the executor may not be running
            tell(what == engine::news::renewed ? &observer::renewed : &observer::endangered, left);
        }
    }

    void ring(time_point now) override {
        while (!queue_.empty() && carry_out(queue_.front(), now)) {
            queue_.pop_front();
        }
        if (is_holding() && lease()->lost() != loss_reason::none) {
            end_waits_for_loss();
        }
        const bool is_overdue = releases_end_ <= now;
        while (const auto past = take_untold(is_overdue || open_releases().are_over())) {
            tell(&observer::released, past->outcome, past->held_for);
        }
        if (!has_untold()) {
            end_side_waits(await_release);
        }
        const bool awaits_release = has_untold() || releasing_;
        client_.events.timers().set(*this, awaits_release ? releases_end_ : detail::never);
    }

    /// Returns true if the next one may begin.
    bool carry_out(operation* one, time_point now) {
        if (one == nullptr) {
            give_back();
            return true;
        }
        const bool begins = !std::exchange(one->has_begun, true);
        switch (one->asked.what) {
        case acquire:
            return step_acquire(*one, begins, now);
        case extend:
            return step_extend(*one, begins, now);
        case release:
            return step_release(*one, begins, now);
        default:
            aside_.push_back(one);
            if (!is_holding()) {
                end_side_waits(await_loss, lease() ? lease()->lost() : loss_reason::none);
            } else if (!is_owned()) {
                end_waits_for_loss();
            }
            return true;
        }
    }

    bool step_acquire(operation& one, bool begins, time_point now) {
        if (const wish& wanted = one.asked.wanted; begins) {
            if (const auto complaint = complaint_about(wanted); !complaint.empty()) {
                return end<bool>(one, lock_.refusal(errc::invalid_argument, complaint));
            }
            if (is_owned()) {
                return end<bool>(
                    one, lock_.refusal(std::make_error_code(std::errc::resource_deadlock_would_occur),
                                       "this object already owns the lock: give each coroutine one of its own"));
            }
            give_back(); // a lease that is lost
            begin_wait(lock_.terms_for(wanted.shares, wanted.is_for_long), request_for(wanted, detail::nobody));
        }
        if (!is_decided()) {
            return false;
        }
        const auto waited = std::max(now - current->asked().began, detail::duration::zero());
        const auto attempts = current->attempts();
        const decision got = end_wait();
        if (!got) {
            return end<bool>(one, lock_.refusal(got.error(), {}));
        }
        grants_ += *got ? 1U : 0U;
        tell(*got ? &observer::acquired : &observer::contended, waited, attempts);
        return end<bool>(one, *got);
    }

    std::string_view complaint_about(const wish& wanted) const noexcept {
        if (wanted.is_for_long && lock_.usual->ttl < shortest_renewed_ttl) {
            return "the ttl is below 10 ms, so the lease cannot be renewed";
        }
        return wanted.is_countable ? "" : "the wait is longer than the clock can count: use async_lock()";
    }

    bool step_extend(operation& one, bool begins, time_point now) {
        if (begins) {
            if (const auto complaint = complaint_about_extension(one.asked.ttl); !complaint.empty()) {
                return end<bool>(one, lock_.refusal(errc::invalid_argument, complaint));
            }
            if (!is_owned()) {
                return end<bool>(one, false);
            }
            lease()->extend(one.asked.ttl, lease_clock::now());
        }
        if (lease()->is_extending()) {
            return false;
        }
        auto got = end_extension(*lease());
        if (got.value_or(false)) {
            tell(&observer::renewed, lease()->valid_until() - now);
        }
        return end(one, std::move(got));
    }

    bool step_release(operation& one, bool begins, time_point now) {
        if (begins) {
            releasing_ = std::make_unique<releases>(begin_release(!give_back()));
            renew_patience();
        }
        if (!releasing_->are_over() && now < releases_end_) {
            return false;
        }
        return end(one, end_release(*std::exchange(releasing_, nullptr)));
    }

    /// Begins the release. Returns false if there is no lease.
    bool give_back() {
        if (!is_holding()) {
            return false;
        }
        if (!std::exchange(is_known_, false)) {
            lease()->leave(lease_clock::now(), false); // no work has been done that a min_hold would stand for
        }
        let_go();
        renew_patience();
        end_waits_for_loss();
        if (has_untold() && to_executor->is_open()) {
            auto waits = std::make_shared<operation>(shared_from_this(), task{await_release});
            aside_.push_back(waits.get());
            to_executor->keep(std::move(waits));
        }
        return true;
    }

    void renew_patience() {
        releases_end_ = detail::after(lease_clock::now(), std::max(lock_.give_up_after, engine::grace));
    }
    bool has_present_lease(const operation& one) const noexcept {
        return std::get<bool>(one.results) && one.grant == grants_ && is_holding();
    }

    // ---- ending operations

    template <class T>
    bool end(operation& one, result<T> got) {
        if (got) {
            std::get<T>(one.results) = *got;
        } else {
            if (got.error().is_news()) {
                tell(&observer::failed, got.error().code, got.error().text);
            }
            one.failure = std::make_unique<error>(std::move(got.error()));
        }
        one.grant = grants_;
        one.has_ended = true;
        to_executor->pass(one);
        return true;
    }

    void abort(operation& one) {
        if (one.has_begun && one.asked.what == acquire && end_wait().value_or(false)) {
            give_back();
        } else if (one.has_begun && one.asked.what == release) {
            releasing_.reset();
        }
        one.is_aborted = true;
        end<bool>(one, false);
    }

    /// A release takes place all the same: earlier operations may have been told that it will.
    void withdraw(operation& one) {
        aside_.remove(&one);
        if (const auto found = std::find(queue_.begin(), queue_.end(), &one); found != queue_.end()) {
            const auto next = queue_.erase(found);
            if (one.asked.what == release) {
                queue_.insert(next, nullptr);
            }
        }
        abort(one);
        client_.events.timers().set(*this, lease_clock::now());
    }

    void end_waits_for_loss() { end_side_waits(await_loss, lease()->lost(), lease()->lost() == loss_reason::none); }

    void end_side_waits(task::kind which, loss_reason why = loss_reason::none, bool aborts = false) {
        aside_.remove_if([&](operation* each) {
            each->is_aborted = each->asked.what == which && aborts;
            return each->asked.what == which && end<loss_reason>(*each, why);
        });
    }

    // ---- the observer

    struct notice final : relay::job {
        notice(std::shared_ptr<agent> owner, std::function<void()> call)
            : of{std::move(owner)}
            , event{std::move(call)} {}
        void run(const net::any_io_executor&) override {
            call_user(event);
            const auto held = of->client_.events.enter();
            --of->notices_;
        }

        std::shared_ptr<agent> of;
        std::function<void()> event;
    };

    template <class Event, class... Arguments>
    void tell(Event event, const Arguments&... arguments) {
        if (lock_.observe != nullptr && to_executor->is_open()) {
            ++notices_;
            to_executor->send(std::make_shared<notice>(shared_from_this(),
                                                       [=, this] { (its.observe->*event)(its.key(), arguments...); }));
        }
    }

    std::list<operation*> queue_; // the first is under way. Null stands for an unlock()
    std::list<operation*> aside_; // those that hold up no other
    std::unique_ptr<releases> releasing_;
    time_point releases_end_{}; // nobody waits for their answers any longer
    std::uint32_t unlocks_ = 0;
    std::uint32_t known_at_ = 0; // unlocks_ when is_known_ was set
    std::uint32_t grants_ = 0;
    std::uint32_t notices_ = 0;
    bool is_known_ = false; // a handler has been told of the present lease
    bool is_closed_ = false;
};

} // namespace distlock::inline v0_2::front
