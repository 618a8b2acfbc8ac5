// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/context_events.hpp"
#include "distlock/asio/fiber.hpp"
#include "distlock/asio/fiber_alarm.hpp"
#include "distlock/asio/library.hpp"
#include "distlock/clock.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/detail/fork.hpp"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <deque>
#include <exception>
#include <functional>
#include <memory>
#include <mutex>
#include <stop_token>
#include <utility>
#include <vector>

namespace distlock::detail {

/// Runs fibers on an executor, one at a time. While all of them are idle, or sleep without a time limit, the executor has nothing pending.
class fibers : public std::enable_shared_from_this<fibers> {
public:
    static std::shared_ptr<fibers> on(const net::any_io_executor& where) {
        auto made = std::make_shared<fibers>(where);
        net::use_service<context_events<fibers>>(net::query(where, net::execution::context)).add(made);
        return made;
    }
    explicit fibers(net::any_io_executor where)
        : executor_{std::move(where)} {}

    const net::any_io_executor& executor() const noexcept { return executor_; }

    /// Runs a job on a fiber soon. The job may wait, and must not throw. Jobs begin in the order of these calls, which may come from any
    /// thread. `before_others`: this one begins next.
    void start(std::function<void()> job, bool before_others = false) {
        if (!is_parents()) {
            {
                const std::lock_guard guard{mutex_};
                jobs_.insert(before_others ? jobs_.begin() : jobs_.end(), std::move(job));
            }
            ask_for_turn();
        }
    }

    /// Gives the jobs this much more time when the context is destroyed, unless they have been given more already.
    void prolong_farewell(lease_clock::duration by) noexcept {
        auto known = farewell_.load(); // no mutex, because a forked child may get here
        while (!farewell_.compare_exchange_weak(known, std::max(known, longest_farewell + by))) {
        }
    }

    /// Count the program's lock objects. At the end of the context, the destructor of the last one waits for the jobs of all.
    /// @{
    void add_user() noexcept { ++users_; }
    void remove_user() noexcept { --users_; }
    /// @}

    /// True in a forked child, where none of the fibers continues.
    bool is_parents() const noexcept { return !process_.is_current(); }
    /// True if the context is being destroyed, so that no thread runs it any more.
    bool is_over() const noexcept { return is_over_; }
    /// A token whose stop is requested when the context is being destroyed. Its callbacks run on a fiber.
    std::stop_token end() const noexcept { return end_.get_token(); }
    /// The fibers' clock. At the end of the context it is moved forward, so that no fiber waits any longer.
    lease_clock::time_point now() const noexcept { return lease_clock::now() + skipped_; }

    struct pending_call {
        pending_call(const net::any_io_executor& where, const std::stop_token& end)
            : timer{where}
            , on_end{end, [this] { timer.cancel(); }} {}

        fiber_alarm timer;
        std::stop_callback<std::function<void()>> on_end; // or a forked child's context would wait for the timer
    };
    /// Calls `what` at that time, unless the result is destroyed before. `what` runs in the context, and must not wait.
    using alarm = std::unique_ptr<pending_call>;
    alarm call_at(lease_clock::time_point when, std::function<void()> what) const {
        if (is_over()) {
            return nullptr;
        }
        auto made = std::make_unique<pending_call>(executor_, end_.get_token());
        made->timer.set(when, std::move(what));
        return made;
    }

private:
    friend fiber;
    friend context_events<fibers>;

    void ask_for_turn() {
        if (is_over_ && users_ > 0) { // if each waited for its own answer, the time would last for a few
            run_here();
        } else if (is_over_) {
            go_on_alone();
        } else if (!has_turn_.exchange(true)) {
            post_turn();
        }
    }
    void post_turn() {
        net::post(executor_, [self = shared_from_this()] { self->take_turn(); });
    }
    /// Runs as many fibers as are ready now, as Asio does with its handlers, and a few more. Then the thread does its other work.
    void take_turn() {
        if (is_parents()) {
            return;
        }
        std::size_t most = 8;
        {
            const std::lock_guard guard{mutex_};
            most += called_.size() + jobs_.size();
        }
        for (std::size_t count = 0; count < most; ++count) {
            if (is_parents() || !run_next()) {
                return;
            }
        }
        post_turn();
    }

    /// Runs one fiber until it waits or its job is done. Returns false if there is nothing to do, which ends the turn.
    bool run_next() {
        fiber* next = nullptr;
        {
            const std::lock_guard guard{mutex_};
            try {
                next = take_next();
            } catch (...) { // no memory for a stack: the job waits for the next turn
                has_turn_ = false;
                throw;
            }
            if (next == nullptr) {
                has_turn_ = false;
                return false;
            }
        }
        auto* const before = std::exchange(fiber::running(), next);
        next->stack_.enter();
        fiber::running() = before;
        if (!next->has_job_) {
            const std::lock_guard guard{mutex_};
            idle_.push_back(next);
        }
        return true;
    }
    fiber* take_next() {
        const bool is_jobs_turn = std::exchange(prefers_jobs_, !prefers_jobs_) && !jobs_.empty();
        if (!called_.empty() && !is_jobs_turn) {
            auto* const next = called_.front();
            called_.pop_front();
            return next;
        }
        if (jobs_.empty()) {
            return nullptr;
        }
        if (idle_.empty()) {
            idle_.reserve(all_.size() + 1);
            idle_.push_back(all_.emplace_back(std::make_unique<fiber>(*this)).get());
        }
        auto* const next = idle_.back();
        if (is_over_) {
            working_.push_back(next);
        }
        idle_.pop_back();
        next->job_ = std::move(jobs_.front());
        next->has_job_ = true;
        jobs_.pop_front();
        return next;
    }

    // ---- when the context is being destroyed

    /// Asks all jobs to end. They have time until `limit`; then their clock is moved forward, so that all their deadlines have passed.
    void finish(lease_clock::time_point limit) {
        if (is_parents()) {
            return;
        }
        farewell_ends_ = limit;
        is_over_ = true;
        for (const auto& each : all_) {
            each->alarm_.reset();
            working_.push_back(each.get());
        }
        const std::lock_guard guard{mutex_};
        jobs_.emplace_back([this] { end_.request_stop(); });
    }
    static void pause() {
        constexpr std::chrono::microseconds moment{200};
        lease_clock::sleep_until(lease_clock::now() + moment);
    }
    /// Runs the fibers until each waits or has done its job. Returns false if it is called by a fiber that has started or woken another one.
    bool run_here() {
        if (is_parents() || std::exchange(is_alone_, true)) {
            return false;
        }
        const auto self =
            shared_from_this(); // else a fiber may drop the last reference, and free the stack that it runs on
        while (run_next()) {
        }
        is_alone_ = false;
        return true;
    }
    /// Makes each fiber with a job check what it waits for, in the next run_here(). Returns true if one of those jobs is going to end.
    bool wake_all() {
        std::erase_if(working_, [](const fiber* each) { return !each->has_job_; });
        is_alone_ = true; // or each call would run its fiber at once
        for (auto* const each : working_) {
            each->call();
        }
        is_alone_ = false;
        return std::ranges::any_of(working_, [](const fiber* each) { return !each->is_resident; });
    }
    void go_on_alone() {
        constexpr std::chrono::hours longest{24};
        const auto self = shared_from_this();
        while (skipped_ < longest && run_here() && wake_all()) {
            if (lease_clock::now() < farewell_ends_) {
                pause();
            } else {
                skipped_ += longest_farewell;
            }
        }
    }

    /// Called in a forked child, where no fiber continues: cancels what the parent's operations wait for, so that the child's context can run out of
    /// work.
    void abandon() {
        for (const auto& each : all_) {
            each->alarm_.reset();
            if (each->waits_for != nullptr) {
                each->waits_for->cancel();
            }
        }
        end_.request_stop();
    }

    const process_mark process_{};
    net::any_io_executor executor_;
    std::atomic<bool> has_turn_{false}; // a turn is running, or has been posted
    std::atomic<bool> is_over_{false};
    std::atomic<std::size_t> users_{0};
    std::mutex mutex_;
    std::deque<std::function<void()>> jobs_;
    std::deque<fiber*> called_;
    bool prefers_jobs_ = false; // each time the other way, so that many waiters do not keep new jobs out
    std::vector<std::unique_ptr<fiber>> all_;
    std::vector<fiber*> idle_;
    // At the end of the context: those that may have a job.
    std::vector<fiber*> working_;
    std::stop_source end_;
    std::atomic<lease_clock::duration> farewell_{longest_farewell};
    lease_clock::time_point farewell_ends_{};
    lease_clock::duration skipped_{0};
    bool is_alone_ = false;
};

inline void fiber::sleep_until(time_point wake, bool in_background) noexcept {
    {
        const std::lock_guard guard{among_.mutex_};
        if (std::exchange(is_called_, false)) {
            return;
        }
        sleeps_ = true;
    }
    const bool has_end = wake != time_point::max() && !among_.is_over();
    if (has_end) {
        set_alarm(wake, in_background);
    }
    stack_.leave();
    if (has_end && alarm_) {
        set_alarm(time_point::max(), false);
    }
}

inline void fiber::set_alarm(time_point wake, bool in_background) noexcept {
    try {
        if (!alarm_) {
            alarm_.emplace(among_.executor_);
        }
        if (wake == time_point::max()) {
            alarm_->cancel();
            return;
        }
        auto ring = [this, keep = among_.shared_from_this()] { call(); };
        in_background ? alarm_->set_in_background(wake, std::move(ring)) : alarm_->set(wake, std::move(ring));
    } catch (...) {
        std::terminate(); // out of memory, and the engine relies on every sleep to end
    }
}

inline void fiber::call() noexcept {
    if (among_.is_parents()) {
        return;
    }
    try {
        {
            const std::lock_guard guard{among_.mutex_};
            is_called_ = !sleeps_;
            if (!std::exchange(sleeps_, false)) {
                return;
            }
            among_.called_.push_back(this);
        }
        among_.ask_for_turn();
    } catch (...) {
        std::terminate(); // as above
    }
}

} // namespace distlock::detail
