// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/limits.hpp"
#include "distlock/detail/message.hpp"
#include "distlock/detail/no_connection.hpp"
#include "distlock/detail/scope_exit.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/engine/lockable.hpp"
#include "distlock/engine/outages.hpp"
#include "distlock/engine/turn.hpp"
#include "distlock/engine/wait_limit.hpp"
#include "distlock/error.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/outcome.hpp"

#include <algorithm>
#include <chrono>
#include <concepts>
#include <cstdint>
#include <limits>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock {

/// How a process_lock shares with other processes.
struct pass_options {
    /// After the threads of this process have kept the lock busy for this long, they leave it free for a tenth of
    /// that time (50 ms at most), so that other processes can get it. Zero: the process gets the lock for one thread at a time, as
    /// often as every other waiter in line, and leaves no gap for those that poll. At most a day.
    std::chrono::milliseconds longest_run{50};
    /// How many times in a row the threads may pass a lease on before it is released. No limit by default.
    std::uint32_t pass_limit = std::numeric_limits<std::uint32_t>::max();
    /// A lease is passed on only while more than this is left of it. Zero: half of what it had when it was granted.
    std::chrono::milliseconds need{0};
};

/// Lets all threads of a process share one lock of any kind, as they would share a std::timed_mutex. The threads wait for each other in
/// the process, and only one of them competes for the lock on the server. unlock() passes the lease on to the next thread without asking
/// the server. (Lock cohorting: Dice, Marathe and Shavit, "Lock Cohorting: A General Technique for Designing NUMA Locks", PPoPP 2012.)
///
///     distlock::redis_lock lock{redis, "orders:42", {.watchdog = &watchdog}};
///     distlock::process_lock shared{lock};      // std::lock_guard guard{shared}; in any thread
///
/// In an outage, when lock() gives up in one thread, it also fails in the threads that have been waiting for this lock meanwhile. Behind a
/// timed wait or one that is stopped, its give_up_after only begins when that wait has ended. A thread whose time runs out while another one
/// asks in vain gets errc::refused if a call has failed with that within the last second. Otherwise it gets errc::unreachable, even if the server
/// refuses for now: only the thread that keeps asking knows that. In the first three seconds of an outage it may get false instead,
/// because a waiter hears from the server only every second or two.
///
/// The threads have one place in the server's line together. While they keep giving up, each takes the place of the first of them, or that of
/// its own arrival if this is later. "Threads of one process" in waiting.md says which thread is next.
///
/// A running thread may take the free lock before a thread that has waited for less than 2 ms. Otherwise it is first come, first
/// served. A lease is passed on only with at least half of it left (see pass_options::need); if less is left, the lease is
/// released and the thread acquires a new one. With a fencing number or a min_hold, each thread acquires a lease of its own. A
/// max_hold counts for all threads that pass one lease on, so keep pass_options::longest_run far below it. When it is over,
/// other processes get the lock, but the threads that share this object still wait until its owner unlocks it.
///
/// All threads may use it at the same time. The thread that locked the lock owns it: only that thread can unlock it, and it must do so before it
/// ends, as with a std::mutex. Use the wrapped lock only through this object; the same goes for its connection, unless all threads can
/// share that, as they can share a pool. A forked child must make a new process_lock. Do not wrap one process_lock in another.
template <class Lock, threading_clock Clock = lease_clock>
class process_lock : detail::lockable<process_lock<Lock, Clock>, Clock> {
    using base = detail::lockable<process_lock, Clock>;
    friend base;
    template <class Wrapped>
    friend class recursive_lock; // asks may_let_go()

public:
    /// As in lease_clock.
    /// @{
    using duration = lease_clock::duration;
    using time_point = lease_clock::time_point;
    /// @}
    /// The unit of a ttl.
    using milliseconds = std::chrono::milliseconds;

    /// Shares `wrapped`, which must not be locked yet and must outlive this object.
    explicit process_lock(Lock& wrapped, pass_options options = {})
        : lock_{wrapped}
        , options_{in_bounds(options)} {}

    /// Makes a lock of its own from these arguments (see Lock's constructor) and shares it.
    template <class Conn>
        requires std::constructible_from<Lock, Conn&, std::string, lock_options>
    explicit process_lock(Conn& conn, std::string name, lock_options options = {}, pass_options passes = {})
        : own_{std::in_place, conn, std::move(name), std::move(options)}
        , lock_{*own_}
        , options_{in_bounds(passes)} {}
    /// For several keys, share an existing multi_lock.
    template <class Conn>
        requires std::constructible_from<Lock, Conn&, std::string, lock_options>
    process_lock(Conn&, detail::several_keys, lock_options = {}, pass_options = {}) = delete;

    /// Gives a readable compile error if, for example, a URL is passed instead of a connection.
    template <detail::not_a_connection Other>
    explicit process_lock(Other&& other, const std::string&, const lock_options& = {})
        : lock_{(detail::no_connection{other}, *own_)} {}

    process_lock(const process_lock&) = delete;
    process_lock& operator=(const process_lock&) = delete;
    /// No thread may hold the lock or wait for it.
    ~process_lock() {
        own_.reset(); // first, because its last callbacks may use this object
    }

    /// Waits for the other threads first, and then acquires the lock as Lock does, in the time that is left.
    /// try_lock() does not wait: it returns false if another thread has the lock or is asking for it. It only reports an outage
    /// once that thread has had no answer for a second, or if calls have been failing until less than a second ago. Fails with std::errc::resource_deadlock_would_occur if the calling thread already owns the lock.
    /// After a loss the owner may lock again. If it does not get the lock then, the other threads may have it, as after unlock().
    /// @{
    using base::lock;
    using base::try_lock;
    using base::try_lock_for;
    using base::try_lock_until;
    /// @}

    /// Passes the lease on to the next thread, or releases it as Lock::unlock() does. Does nothing if the calling
    /// thread does not own the lock.
    void unlock() noexcept {
        base::note_unlock();
        if (may_let_go()) {
            let_go();
        }
    }

    /// Releases the lock on the server even if other threads wait, waits for the answer and returns it, as Lock::release() does.
    /// The caller does not own the lock afterwards, whatever the answer is. If the last release or unlock() has failed, any thread may call this
    /// to repeat it, unless another one is locking or releasing by now: that one repeats it. Otherwise it fails with errc::not_held in a thread that does not own the lock.
    release_outcome release() {
        if (!may_release()) {
            throw std::system_error{errc::not_held, "release " + detail::in_quotes(key()) + complaint_about_thread};
        }
        const detail::scope_exit after{[this] { turn_.end(); }};
        left_at_ = Clock::now();
        return undisturbed([this] { return outcome_of(lock_.release()); });
    }
    /// The same with an error code.
    release_outcome release(std::error_code& ec) {
        if (!may_release()) {
            ec = errc::not_held;
            return release_outcome::unknown;
        }
        const detail::scope_exit after{[this] { turn_.end(); }};
        left_at_ = Clock::now();
        return undisturbed([&] { return outcome_of(lock_.release(ec)); });
    }

    /// As Lock::extend(), for the ttl in its options. Fails with errc::not_held if the calling thread does not own the lock.
    bool extend() {
        if (!turn_.is_mine()) {
            throw std::system_error{errc::not_held, "extend " + detail::in_quotes(key()) + complaint_about_thread};
        }
        return lock_.extend();
    }
    /// The same with an error code.
    bool extend(std::error_code& ec) {
        if (!turn_.is_mine()) {
            ec = errc::not_held;
            return false;
        }
        return lock_.extend(ec);
    }

    /// Returns true if the calling thread owns the lock and the lease is valid.
    bool owns_lock() const noexcept {
        // The wrapped lock may run a loss callback that unlocks.
        return turn_.is_mine() && lock_.owns_lock() && turn_.is_mine();
    }

    /// As in Lock, for the current lease. Only for the thread that owns the lock.
    /// @{
    duration remaining() const noexcept { return lock_.remaining(); }
    time_point valid_until() const noexcept { return lock_.valid_until(); }
    std::uint64_t fence() const { return lock_.fence(); }
    std::string_view token() const noexcept { return lock_.token(); }
    std::stop_token stop_token() const { return lock_.stop_token(); }
    loss_reason lost() const noexcept { return lock_.lost(); }
    /// @}

    /// The key on the server.
    std::string_view key() const noexcept { return lock_.key(); }

private:
    /// Runs a step of taking or leaving the lock. It may notice a loss and run a callback that unlocks too. That must not end the turn meanwhile.
    template <class Step>
    auto undisturbed(Step step) {
        const detail::scope_exit at_the_end{[this] { is_changing_hands_ = false; }};
        is_changing_hands_ = true;
        return step();
    }
    bool may_let_go() const noexcept { return turn_.is_mine() && !is_changing_hands_; }
    void let_go() noexcept {
        if (undisturbed([this] { return may_stay(); })) {
            ++passes_; // first, because after pass_on() it belongs to the next thread
            if (turn_.pass_on()) {
                return;
            }
        }
        left_at_ = Clock::now();
        undisturbed([this] { lock_.unlock(); });
        turn_.end();
    }
    /// True for the owner. Another thread gets the turn if that is free, so that Lock::release() can repeat what has failed.
    bool may_release() {
        if constexpr (requires { lock_.last_release(); }) {
            if (!turn_.is_mine() && turn_.take(detail::wait_limit::once(), {})) {
                const bool is_being_passed_on = undisturbed([this] {
                    lock_.last_release(); // an unlock() that has worked is over then
                    return lock_.owns_lock();
                });
                if (is_being_passed_on) {
                    let_go(); // not turn_.end(): the next thread may have found the turn taken, and left
                }
            }
        }
        return may_let_go();
    }

    /// A recursive_lock returns an optional.
    static release_outcome outcome_of(std::optional<release_outcome> its) noexcept {
        return its.value_or(release_outcome::unknown);
    }
    static constexpr auto complaint_about_thread =
        ": this thread does not own the lock, or is just taking or leaving it";

    bool acquire(const detail::wait_limit& limit, const std::stop_token& stop, std::error_code& ec, std::string* why) {
        ec.clear();
        const char* complaint = "";
        const auto begun = Clock::now();
        const auto outages = outages_.count();
        if (!limit.is_valid()) {
            ec = errc::invalid_argument;
            complaint = detail::complaint_about_wait;
        } else if (owns_lock()) {
            ec = std::make_error_code(std::errc::resource_deadlock_would_occur);
            complaint = "this thread already owns the lock";
        } else if (turn_.is_mine() || (!stop.stop_requested() && turn_.take(limit, stop))) {
            bool acquired = false;
            const detail::scope_exit unless_acquired{[&] {
                if (!acquired) {
                    turn_.end();
                }
            }};
            acquired = undisturbed([&] { return enter(limit, stop, begun, outages, ec, why); });
            return acquired;
        } else if (const bool is_outage = outages_.covers_wait(lock_, begun, limit.waits, stop);
                   stop.stop_requested()) {
            ec = errc::cancelled;
            complaint = "a stop was requested";
        } else if (is_outage) {
            return fail_like_others(outages_.cause(), ec, why);
        }
        if (ec && why != nullptr) {
            *why = detail::in_quotes(key()) + ": " + complaint;
        }
        return false;
    }

    bool fail_like_others(std::error_code how, std::error_code& ec, std::string* why) {
        ec = how;
        if (why != nullptr) {
            *why = outages_.describe();
        }
        return false;
    }

    /// Called when it is this thread's turn. Goes on with the lease that the last thread passed on, if enough of it
    /// is left; otherwise acquires a new one. `outages` is their count when the caller arrived, at `begun`.
    bool enter(detail::wait_limit limit, const std::stop_token& stop, time_point begun, std::uint64_t outages,
               std::error_code& ec, std::string* why) {
        if (lock_.remaining() > need_) {
            return true;
        }
        const bool has_patience = limit.waits && !limit.deadline;
        if (has_patience && outages_.has_given_up_since(outages)) {
            return fail_like_others(outages_.error(), ec, why);
        }
        lock_.unlock(); // nothing happens when the lock is not held
        let_others_in(limit, stop);
        if (const auto soon = Clock::now() + std::chrono::milliseconds{1}; limit.deadline && *limit.deadline < soon) {
            limit.deadline = soon; // after its deadline Lock would try once, with no deadline at all
        }
        const auto asked = Clock::now();
        // If the thread before us has given up, we keep its place in the server's line. Otherwise each of many timed waits would start at the
        // back with little time left. But we take no place from before our own wait, or threads that keep giving up would stay at the front for ever.
        if (begun >= gave_up_at_) {
            in_line_since_ = asked;
        } else {
            limit.since = std::max(in_line_since_, begun);
        }
        const bool acquired = detail::acquire(lock_, limit, stop, ec, why);
        gave_up_at_ = acquired ? time_point::min() : Clock::now();
        if (!ec || !stop.stop_requested()) {
            outages_.note(asked, has_patience, ec, ec ? detail::reason_of(lock_, ec) : std::string{});
        } else {
            outages_.note_stopped(lock_, asked, detail::reason_of(lock_, ec));
        }
        if (!acquired) {
            turn_.choose_next(stop.stop_requested());
            return false;
        }
        passes_ = 0;
        need_ = options_.need > options_.need.zero() ? duration{options_.need} : lock_.remaining() / 2;
        if (asked - left_at_ >= time_for_others()) { // the server sees the same gap, however far away it is
            run_began_ = Clock::now();
        }
        return true;
    }

    // ---- sharing with other processes, which can get the lock only while no thread of this process asks for it

    static pass_options in_bounds(pass_options options) noexcept {
        options.longest_run = std::clamp<std::chrono::milliseconds>(options.longest_run, {}, std::chrono::hours{24});
        options.need = std::clamp(options.need, {}, detail::longest_ttl); // more would overflow a lease_clock::duration
        return options;
    }
    duration time_for_others() const noexcept {
        return std::min<duration>(duration{options_.longest_run} / 10, std::chrono::milliseconds{50});
    }
    bool run_is_over() const noexcept { return Clock::now() - run_began_ >= options_.longest_run; }

    bool may_stay() const noexcept {
        return passes_ < options_.pass_limit && !needs_lease_of_its_own() && lock_.remaining() > need_ &&
               !run_is_over();
    }
    /// True if a lease must not be passed on: a late write by the previous owner would have the next owner's fencing number, and min_hold is the
    /// minimum time between two owners.
    bool needs_lease_of_its_own() const noexcept {
        if constexpr (requires { lock_.fenced(); }) {
            return lock_.fenced() || lock_.min_hold() > std::chrono::milliseconds::zero();
        } else {
            return false;
        }
    }

    void let_others_in(detail::wait_limit limit, const std::stop_token& stop) {
        const auto wake = left_at_ + time_for_others();
        if (run_is_over() && limit.waits && (!limit.deadline || wake < *limit.deadline)) {
            Clock::sleep_until(wake, stop);
        }
    }

    std::optional<Lock> own_;
    Lock& lock_;
    pass_options options_;
    detail::turn<Clock> turn_;
    detail::outages<Clock> outages_{detail::reason_of(lock_, {})};
    // Only the thread whose turn it is uses the lock and these members.
    bool is_changing_hands_ = false;            // see undisturbed()
    std::uint32_t passes_ = 0;                  // how often this lease was passed on
    duration need_{0};                          // with less than this left, the lease is not passed on
    time_point run_began_{};                    // since then other processes have had no chance
    time_point left_at_{};                      // when the lock was last released
    time_point in_line_since_{};                // when the first of the threads asked that have given up in a row
    time_point gave_up_at_ = time_point::min(); // if the last thread that asked did not get the lock
};

} // namespace distlock
