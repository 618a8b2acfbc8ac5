// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/scope_exit.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/front/arguments.hpp"
#include "distlock/front/home_of.hpp"
#include "distlock/front/lockable.hpp"
#include "distlock/front/wrapper.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/outcome.hpp"
#include "distlock/redis_lock.hpp"

#include <atomic>
#include <concepts>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <system_error>
#include <utility>

namespace distlock::inline v0_2 {

namespace front {

struct levels {
    std::atomic<std::size_t> depth{0};
    std::atomic<bool> is_refused{false}; ///< an inner one, since the last unlock
};

} // namespace front

/// Makes any lock re-entrant, like a std::recursive_mutex: the thread that holds it may lock it again, and has to unlock it
/// as often. Other threads wait.
///
///     distlock::redis_lock lock{redis, "orders:42"};
///     distlock::recursive_lock again{lock};
///
/// All levels share one lease. Once that is lost, locking again fails with errc::not_held until all levels are unlocked.
/// Use the wrapped lock only through this object.
template <class Lock>
class recursive_lock : public front::wrapper<Lock, front::levels> {
    using base = front::wrapper<Lock, front::levels>;

public:
    /// Wraps `wrapped`, which must outlive this object.
    explicit recursive_lock(Lock& wrapped)
        : base{wrapped} {}

    /// Makes a lock of its own from these arguments.
    template <class Conn, class... More>
        requires std::constructible_from<Lock, Conn&, std::string, lock_options, More...>
    explicit recursive_lock(Conn& conn, const front::key_argument& key, const lock_options& options = {}, More... more)
        : base{std::make_unique<Lock>(conn, key, options, std::move(more)...)} {}
    /// For several keys, wrap a multi_lock.
    template <class Conn, class... More>
        requires std::constructible_from<Lock, Conn&, std::string, lock_options, More...>
    recursive_lock(Conn&, detail::several_keys, const lock_options& = {}, More...) = delete;
    /// Gives a readable compile error if, for example, a URL is passed instead of a connection.
    template <front::not_a_connection Other>
    explicit recursive_lock(Other&& other, const front::key_argument&, const lock_options& = {})
        : base{(front::no_connection{other}, std::unique_ptr<Lock>{})} {}

    /// Unlocks one level. The last one unlocks the wrapped lock.
    void unlock() noexcept {
        if (may_let_go()) {
            let_go([](Lock& its) {
                its.unlock();
                return release_outcome::unknown;
            });
        }
    }

    /// The same, but the last level is released as by Lock::release(). The others return nothing.
    /// @{
    std::optional<release_outcome> release() {
        return release_by([](Lock& its) { return its.release(); });
    }
    std::optional<release_outcome> release(std::error_code& ec) {
        ec.clear();
        return release_by([&](Lock& its) { return its.release(ec); });
    }
    /// @}

    /// How many levels are locked.
    std::size_t depth() const noexcept { return this->if_used() != nullptr ? this->if_used()->own.depth.load() : 0; }

    /// As in Lock, as far as that has them.
    /// @{
    template <class... Arguments>
    bool extend(Arguments&&... arguments) {
        return this->wrapped().extend(std::forward<Arguments>(arguments)...);
    }
    bool owns_lock() const noexcept { return depth() > 0 && this->wrapped().owns_lock(); }
    explicit operator bool() const noexcept { return owns_lock(); }
    release_outcome last_release() const noexcept
        requires requires(const Lock& its) { its.last_release(); }
    {
        return this->wrapped().last_release();
    }
    std::string last_error() const
        requires requires(const Lock& its) { its.last_error(); }
    {
        return this->here().own.is_refused ? lost_lease().error().text : this->wrapped().last_error();
    }
    /// @}

private:
    std::unexpected<front::error> lost_lease() const {
        return front::fail(errc::not_held, this->key(), {}, "its lease was lost");
    }

    front::result<bool> acquire_lock(const front::wish& wanted) override {
        if (!this->is_my_turn() || depth() == 0) {
            auto got = this->in_turn(wanted, [&] { return front::inside::acquire(this->wrapped(), wanted); });
            if (got.value_or(false)) {
                this->here().own.depth = 1;
            }
            return got;
        }
        auto& levels = this->here().own;
        if (!owns_lock()) {
            levels.is_refused = true;
            return lost_lease();
        }
        if (wanted.is_for_long && !this->facts_of_lease().is_renewed) {
            return front::fail(errc::invalid_argument, this->key(), {},
                               "an outer level holds a lease that is not renewed");
        }
        ++levels.depth;
        return true;
    }

    /// If the wrapped lock would ignore this thread, the level has to stay for the one that holds it.
    bool may_let_go() const noexcept {
        return depth() > 0 && (this->is_my_turn() || !this->facts_of_lease().is_thread_bound);
    }

    template <class How>
    std::optional<release_outcome> let_go(How how) {
        auto& state = this->here();
        state.own.is_refused = false;
        if (--state.own.depth > 0) {
            return std::nullopt;
        }
        const detail::scope_exit afterwards{[&] { state.turns.leave(); }};
        return how(this->wrapped());
    }

    /// Without a level, the last release is repeated, unless another recursive_lock holds the wrapped lock by now.
    template <class How>
    std::optional<release_outcome> release_by(How how) {
        if (may_let_go()) {
            return let_go(how);
        }
        return this->has_state() && !this->wrapped().owns_lock() ? how(this->wrapped())
                                                                 : std::optional<release_outcome>{};
    }
};

/// With a connection and a key, it wraps a redis_lock.
template <connection Conn>
recursive_lock(Conn&, const front::key_argument&, const lock_options& = {}) -> recursive_lock<redis_lock<Conn>>;

} // namespace distlock::inline v0_2
