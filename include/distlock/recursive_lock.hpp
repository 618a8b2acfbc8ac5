// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/message.hpp"
#include "distlock/detail/no_connection.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/engine/lockable.hpp"
#include "distlock/engine/outages.hpp"
#include "distlock/engine/wait_limit.hpp"
#include "distlock/error.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/outcome.hpp"

#include <chrono>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock {

/// Makes any lock except a distlock::mutex recursive: its owner may lock it again, and has to unlock it as often. The last unlock releases the lock.
///
///     distlock::redis_lock lock{redis, "orders:42"};
///     distlock::recursive_lock again{lock};                                             // over an existing lock
///     distlock::recursive_lock<distlock::redis_lock<Conn>> own{redis, "orders:42"};     // or with one of its own
///
/// The owner is this object, not a thread. Use it in one thread at a time, and pass a reference to code that has to lock it
/// again. Only the first lock and the last unlock talk to the server. All levels share one lease and one fencing number.
///
/// After the lease was lost, locking again fails with errc::not_held, because the outer levels are not protected any
/// more either. Unlock these as usual; after the last unlock you can lock it again.
///
/// Use the wrapped lock only through this object. It offers the members below, as far as Lock has them; eval_if_held() is not among them.
template <class Lock>
class recursive_lock : detail::lockable<recursive_lock<Lock>, lease_clock> {
    using base = detail::lockable<recursive_lock, lease_clock>;
    friend base;
    template <class Wrapped>
    friend class recursive_lock; // asks may_let_go()
    // A process_lock looks for the members that need these.
    static constexpr bool shows_options = requires(const Lock& its) { its.fenced(); };
    static constexpr bool shows_outages = requires(const Lock& its) { its.unanswered_since(); };
    static constexpr bool shows_failures =
        requires(const Lock& its) { its.unanswered_since(detail::of_failed_call{}); };
    // And it lacks the members that need these.
    static constexpr bool changes_ttl = requires(Lock& its) { its.extend(std::chrono::milliseconds{}); };
    static constexpr bool shows_release = requires(Lock& its) { its.last_release(); };
    static constexpr bool shows_error = requires(Lock& its) { its.last_error(); };

public:
    /// The unit of a ttl.
    using milliseconds = std::chrono::milliseconds;

    /// Wraps `wrapped`, which must not be locked yet and must outlive this object.
    explicit recursive_lock(Lock& wrapped) noexcept
        : lock_{wrapped} {}

    /// Makes a lock of its own from these arguments (see Lock's constructor) and wraps it.
    template <class Conn, class... More>
        requires std::constructible_from<Lock, Conn&, std::string, lock_options, More...>
    explicit recursive_lock(Conn& conn, std::string name, lock_options options = {}, More... more)
        : own_{std::in_place, conn, std::move(name), std::move(options), std::move(more)...}
        , lock_{*own_} {}
    /// For several keys, wrap an existing multi_lock.
    template <class Conn, class... More>
        requires std::constructible_from<Lock, Conn&, std::string, lock_options, More...>
    recursive_lock(Conn&, detail::several_keys, lock_options = {}, More...) = delete;

    /// Gives a readable compile error if, for example, a URL is passed instead of a connection.
    template <detail::not_a_connection Other>
    explicit recursive_lock(Other&& other, const std::string&, const lock_options& = {})
        : lock_{(detail::no_connection{other}, *own_)} {}

    recursive_lock(const recursive_lock&) = delete;
    recursive_lock& operator=(const recursive_lock&) = delete;

    /// Releases the lock, even if it is locked several times. This calls unlock(), which may wait longer than a lock's destructor does.
    ~recursive_lock() {
        if (depth_ > 0) {
            lock_.unlock();
        }
    }

    /// The first level is locked as in Lock. Further levels are only counted, without I/O, even after a stop, and fail with
    /// errc::not_held if the lease is over.
    /// @{
    using base::lock;
    using base::try_lock;
    using base::try_lock_for;
    using base::try_lock_until;
    /// @}

    /// Unlocks one level. The last one releases the lock, as Lock::unlock() does. Does nothing if the lock is not held, or if it is a
    /// process_lock that another thread owns.
    void unlock() noexcept {
        if (may_let_go() && leaves_last()) {
            lock_.unlock();
        }
    }

    /// Unlocks one level. The last one releases the lock, waits for the answer and returns it, as Lock::release()
    /// does. After `unknown` you may call it again. Further levels return nothing.
    std::optional<release_outcome> release() { return may_release() ? std::optional{lock_.release()} : std::nullopt; }
    /// The same with an error code.
    std::optional<release_outcome> release(std::error_code& ec) {
        ec.clear();
        return may_release() ? std::optional{lock_.release(ec)} : std::nullopt;
    }

    /// Returns how many levels are locked.
    std::size_t depth() const noexcept { return depth_; }

    /// As in Lock. All levels share one lease.
    /// @{
    bool extend() { return lock_.extend(); }
    bool extend(std::error_code& ec) { return lock_.extend(ec); }
    bool extend(std::chrono::milliseconds ttl)
        requires changes_ttl
    {
        return lock_.extend(ttl);
    }
    bool extend(std::chrono::milliseconds ttl, std::error_code& ec)
        requires changes_ttl
    {
        return lock_.extend(ttl, ec);
    }
    bool owns_lock() const noexcept { return lock_.owns_lock(); }
    explicit operator bool() const noexcept { return owns_lock(); }
    lease_clock::time_point valid_until() const noexcept { return lock_.valid_until(); }
    lease_clock::duration remaining() const noexcept { return lock_.remaining(); }
    std::uint64_t fence() const { return lock_.fence(); }
    bool fenced() const noexcept
        requires shows_options
    {
        return lock_.fenced();
    }
    milliseconds min_hold() const noexcept
        requires shows_options
    {
        return lock_.min_hold();
    }
    lease_clock::time_point unanswered_since() const noexcept
        requires shows_outages
    {
        return lock_.unanswered_since();
    }
    lease_clock::time_point unanswered_since(detail::of_failed_call tag) const noexcept
        requires shows_failures
    {
        return lock_.unanswered_since(tag);
    }
    std::string_view key() const noexcept { return lock_.key(); }
    std::string_view token() const noexcept { return lock_.token(); }
    std::stop_token stop_token() const { return lock_.stop_token(); }
    loss_reason lost() const noexcept { return lock_.lost(); }
    release_outcome last_release() const noexcept
        requires shows_release
    {
        return lock_.last_release();
    }
    std::string last_error() const
        requires shows_error
    {
        return is_refused_ ? complaint() : lock_.last_error();
    }
    /// @}

private:
    bool acquire(const detail::wait_limit& limit, const std::stop_token& stop, std::error_code& ec, std::string* why) {
        ec.clear();
        if (depth_ == 0) {
            depth_ = detail::acquire(lock_, limit, stop, ec, why) ? 1 : 0;
            return depth_ > 0;
        }
        if (lock_.owns_lock()) {
            ++depth_;
            return true;
        }
        ec = errc::not_held;
        is_refused_ = true;
        if (why != nullptr) {
            *why = "again " + complaint();
        }
        return false;
    }
    std::string complaint() const { return detail::in_quotes(key()) + ": its lease was lost"; }

    /// Unlocks one level and returns true if it was the last.
    bool leaves_last() noexcept {
        is_refused_ = false;
        return depth_ > 0 && --depth_ == 0; // NOLINT(bugprone-inc-dec-in-conditions)
    }
    /// The same, or there is no level and the last release may be repeated. Another recursive_lock may hold the wrapped lock by now.
    bool may_release() noexcept { return may_let_go() && depth_ > 0 ? leaves_last() : !lock_.owns_lock(); }
    /// False if the wrapped lock would ignore this thread. Then the level has to stay, or the owner's unlock() would do nothing either.
    bool may_let_go() const noexcept {
        if constexpr (requires { lock_.may_let_go(); }) {
            return lock_.may_let_go();
        } else {
            return true;
        }
    }

    std::optional<Lock> own_;
    Lock& lock_;
    std::size_t depth_ = 0;
    bool is_refused_ = false; // an inner level, since the last unlock
};

} // namespace distlock
