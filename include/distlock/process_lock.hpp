// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/scope_exit.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/front/arguments.hpp"
#include "distlock/front/home_of.hpp"
#include "distlock/front/lockable.hpp"
#include "distlock/front/poll.hpp"
#include "distlock/front/wrapper.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/outcome.hpp"
#include "distlock/redis_lock.hpp"

#include <algorithm>
#include <chrono>
#include <concepts>
#include <memory>
#include <optional>
#include <string>
#include <system_error>

namespace distlock::inline v0_2 {

/// How a process_lock shares with other processes.
struct pass_options {
    /// For how long the threads may pass one lease on. Zero: the process gets the lock for one thread at a time, as often
    /// as every other waiter.
    std::chrono::milliseconds longest_run{50};
};

namespace front {

struct run_of_threads {
    detail::time_point began{}; ///< since then other processes have had no chance
    detail::time_point left_at{};
    detail::duration need{}; ///< with less than this left, the lease is not passed on
};

} // namespace front

/// One lock for all threads of a process, which pass its lease on among themselves without asking the server. (Lock
/// cohorting: Dice, Marathe and Shavit, PPoPP 2012.) That makes a busy lock much faster.
///
///     distlock::redis_lock lock{redis, "orders:42"};
///     distlock::process_lock shared{lock}; // std::lock_guard guard{shared}; in any thread
///
/// Like a std::mutex, it belongs to the thread that has locked it. A lease is only passed on while half of it is left, and
/// never if it has a fencing number or a min_hold. Use the wrapped lock only through this object.
template <class Lock>
class process_lock : public front::wrapper<Lock, front::run_of_threads> {
    using base = front::wrapper<Lock, front::run_of_threads>;

public:
    /// Shares `wrapped`, which must not be locked, and must outlive this object.
    explicit process_lock(Lock& wrapped, pass_options options = {})
        : base{wrapped}
        , longest_run_{in_bounds(options)} {}

    /// Makes a lock of its own from these arguments.
    template <class Conn>
        requires std::constructible_from<Lock, Conn&, std::string, lock_options>
    explicit process_lock(Conn& conn, const front::key_argument& key, const lock_options& options = {},
                          pass_options passes = {})
        : base{std::make_unique<Lock>(conn, key, options)}
        , longest_run_{in_bounds(passes)} {}
    /// For several keys, share a multi_lock.
    template <class Conn>
        requires std::constructible_from<Lock, Conn&, std::string, lock_options>
    process_lock(Conn&, detail::several_keys, const lock_options& = {}, pass_options = {}) = delete;
    /// Gives a readable compile error if, for example, a URL is passed instead of a connection.
    template <front::not_a_connection Other>
    explicit process_lock(Other&& other, const front::key_argument&, const lock_options& = {})
        : base{(front::no_connection{other}, std::unique_ptr<Lock>{})} {}

    /// Passes the lease on to the next thread, or releases it. Does nothing in a thread that does not hold the lock.
    void unlock() noexcept {
        front::lock_order::of_this_thread().note_unlock();
        if (!this->is_my_turn()) {
            return;
        }
        auto& [turns, run] = this->here();
        const auto lease = front::inside::facts(this->wrapped());
        const auto now = lease_clock::now();
        const bool is_long_enough = lease.is_owned && lease.valid_until - now > run.need;
        if (now - run.began < longest_run_ && is_long_enough && !lease.is_personal && turns.pass_on()) {
            return;
        }
        leave([](Lock& its) { its.unlock(); });
    }

    /// Releases the lock on the server even if other threads wait, as Lock::release() does. After a failure, any thread may
    /// repeat it.
    /// @{
    release_outcome release() {
        if (!may_release()) {
            front::raise("release", not_mine());
        }
        return leave([](Lock& its) { return outcome_of(its.release()); });
    }
    release_outcome release(std::error_code& ec) {
        ec = errc::not_held;
        return may_release() ? leave([&](Lock& its) { return outcome_of(its.release(ec)); }) : release_outcome::unknown;
    }
    /// @}

    /// As Lock::extend(). Fails with errc::not_held in a thread that does not hold the lock.
    /// @{
    bool extend() {
        if (!this->is_my_turn()) {
            front::raise("extend", not_mine());
        }
        return this->wrapped().extend();
    }
    bool extend(std::error_code& ec) {
        ec = errc::not_held;
        return this->is_my_turn() && this->wrapped().extend(ec);
    }
    /// @}

    /// True if this thread holds the lock, and the lease is valid.
    bool owns_lock() const noexcept { return this->is_my_turn() && this->wrapped().owns_lock() && this->is_my_turn(); }

private:
    friend front::inside;

    static detail::duration in_bounds(pass_options options) noexcept {
        return std::clamp<std::chrono::milliseconds>(options.longest_run, {}, std::chrono::hours{24});
    }
    /// A recursive_lock returns an optional.
    static release_outcome outcome_of(std::optional<release_outcome> its) noexcept {
        return its.value_or(release_outcome::unknown);
    }
    front::error not_mine() const {
        return front::fail(errc::not_held, this->key(), {}, "this thread does not own the lock").error();
    }

    front::result<bool> acquire_lock(const front::wish& wanted) override {
        if (owns_lock()) {
            return front::fail(std::make_error_code(std::errc::resource_deadlock_would_occur), this->key(), {},
                               "this thread already owns the lock");
        }
        if (this->is_my_turn()) { // after a loss
            leave([](Lock& its) { its.unlock(); });
        }
        return this->in_turn(wanted, [&] { return enter(wanted); });
    }

    /// Goes on with the lease that the last thread has passed on, or acquires a new one.
    front::result<bool> enter(const front::wish& wanted) {
        Lock& lock = this->wrapped();
        auto& run = this->here().own;
        if (!lock.token().empty()) {
            front::inside::take_over(lock);
            if (lock.remaining() > run.need && (!wanted.is_for_long || front::inside::facts(lock).is_renewed)) {
                return true;
            }
            lock.unlock();
        }
        // Those in the server's line get their turn by themselves, but a client that polls needs a gap.
        const auto gap = std::min<detail::duration>(longest_run_ / 10, std::chrono::milliseconds{50});
        if (run.left_at - run.began >= longest_run_ && wanted.waits && front::inside::facts(lock).polls) {
            front::sleep_until(std::min(run.left_at + gap, wanted.deadline), wanted.stop);
        }
        const bool has_paused = lease_clock::now() - run.left_at >= gap;
        auto got = front::inside::acquire(lock, wanted);
        if (got.value_or(false)) {
            run.need = lock.remaining() / 2;
            run.began = has_paused || !front::inside::facts(lock).polls ? lease_clock::now() : run.began;
        }
        return got;
    }

    template <class How>
    auto leave(How how) {
        auto& state = this->here();
        state.own.left_at = lease_clock::now();
        const detail::scope_exit afterwards{[&] { state.turns.leave(); }};
        return how(this->wrapped());
    }

    bool may_release() {
        if (this->is_my_turn()) {
            return true;
        }
        if (!this->has_state() || !this->here().turns.try_enter()) {
            return false;
        }
        if (this->wrapped().token().empty()) {
            return true;
        }
        unlock(); // the lease is on its way to the next thread
        return false;
    }

    front::lease_facts facts_of_lease() const {
        auto facts = base::facts_of_lease();
        facts.is_thread_bound = true;
        return facts;
    }

    detail::duration longest_run_{};
};

/// With a connection and a key, it wraps a redis_lock.
template <connection Conn>
process_lock(Conn&, const front::key_argument&, const lock_options& = {}, pass_options = {})
    -> process_lock<redis_lock<Conn>>;

} // namespace distlock::inline v0_2
