// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/scope_exit.hpp"
#include "distlock/detail/threads.hpp"
#include "distlock/detail/time.hpp"
#include "distlock/front/lockable.hpp"
#include "distlock/front/result.hpp"

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <list>
#include <memory>
#include <mutex>
#include <stop_token>
#include <string_view>

namespace distlock::inline v0_2::front {

/// Makes a lock object a mutex: one thread at a time acquires and holds it, and the others wait here.
///
/// First come, first served. But a running thread may pass one that has only just begun to wait, or each turn would
/// cost a switch of threads.
class turnstile {
public:
    bool is_mine() const noexcept { return holder_ == detail::this_thread(); }
    void take_over() noexcept { holder_ = detail::this_thread(); }

    /// Waits for this thread's turn, and calls `acquire`. Unless that succeeds, the turn ends again. `unanswered_since`
    /// tells of the thread in front, so that an outage is not reported as "busy".
    template <class Acquire, class Unanswered>
    result<bool> pass(const wish& wanted, std::string_view key, Acquire acquire, Unanswered unanswered_since) {
        if (!wanted.is_countable) {
            return fail(errc::invalid_argument, key, {},
                        "the wait is longer than the clock can count; to wait without a limit, call lock()");
        }
        detail::time_point waits_since = detail::never;
        if (wanted.stop.stop_requested() || !enter(wanted, waits_since)) {
            if (wanted.stop.stop_requested()) {
                return fail(errc::cancelled, key, {}, "a stop was requested");
            }
            if (unanswered_since() < lease_clock::now() - std::chrono::seconds{1}) {
                return fail(errc::unreachable, key, {}, "the server does not answer the thread in front of this one");
            }
            return false;
        }
        result<bool> got = false;
        const detail::scope_exit unless_acquired{[&] {
            if (!got.value_or(false)) {
                leave();
            }
        }};
        // Otherwise each thread would wait out its own give_up_after, one after the other.
        const bool gives_up = wanted.has_no_limit() && !wanted.is_for_long;
        if (gives_up && outage_ && outage_at_ > waits_since) {
            return std::unexpected{*outage_};
        }
        got = acquire();
        if (got) {
            outage_.reset();
        } else if (gives_up && (got.error().code == errc::unreachable || got.error().code == errc::unknown_outcome ||
                                got.error().code == errc::refused)) {
            outage_ = std::make_unique<error>(got.error());
            outage_at_ = lease_clock::now();
        }
        return got;
    }

    void leave() noexcept {
        const std::lock_guard held{mutex_};
        open();
    }

    /// Ends the turn only if another thread is certain to take it.
    bool pass_on() noexcept {
        const std::lock_guard held{mutex_};
        if (line_.empty()) {
            return false;
        }
        open();
        return true;
    }

    /// Takes the turn if it is free.
    bool try_enter() noexcept {
        const std::lock_guard held{mutex_};
        return holder_ == detail::nobody && (take_over(), true);
    }

private:
    struct waiter {
        detail::thread_number thread;
        detail::time_point since;
        std::condition_variable called{};
    };

    bool enter(const wish& wanted, detail::time_point& since) {
        if (try_enter()) {
            return true;
        }
        if (!wanted.waits) {
            return false;
        }
        since = lease_clock::now();
        waiter me{detail::this_thread(), since};
        const std::stop_callback on_stop{wanted.stop, [&] {
                                             const std::lock_guard held{mutex_};
                                             me.called.notify_one();
                                         }};
        std::unique_lock held{mutex_};
        const auto place = line_.insert(line_.end(), &me);
        // The turn comes before the deadline and the stop: pass_on() relies on that.
        const auto is_my_turn = [&] {
            return holder_ == me.thread || (holder_ == detail::nobody && place == line_.begin());
        };
        for (auto now = since; !is_my_turn() && now < wanted.deadline && !wanted.stop.stop_requested();
             now = lease_clock::now()) {
            me.called.wait_for(held, detail::sleep_for(wanted.deadline, now));
        }
        const bool has_turn = is_my_turn();
        line_.erase(place);
        if (has_turn) {
            take_over();
        }
        return has_turn;
    }

    void open() noexcept {
        constexpr std::chrono::milliseconds may_be_passed{2};
        const bool is_due = !line_.empty() && lease_clock::now() - line_.front()->since >= may_be_passed;
        holder_ = is_due ? line_.front()->thread : detail::nobody;
        if (!line_.empty()) {
            line_.front()->called.notify_one();
        }
    }

    std::mutex mutex_;
    std::atomic<detail::thread_number> holder_{detail::nobody};
    std::list<waiter*> line_;
    std::unique_ptr<error> outage_; // these two belong to the thread whose turn it is
    detail::time_point outage_at_;
};

} // namespace distlock::inline v0_2::front
