// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/errand.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/detail/no_connection.hpp"
#include "distlock/engine/exchange.hpp"
#include "distlock/engine/renewal_rounds.hpp"
#include "distlock/engine/renewer.hpp"
#include "distlock/error.hpp"
#include "distlock/renewer.hpp" // IWYU pragma: export

#include <atomic>
#include <chrono>
#include <concepts>
#include <cstdlib>
#include <memory>
#include <system_error>
#include <utility>

namespace distlock {

/// Renews leases while they are held: locks of any kind, from one thread, up to 256 per round trip.
///
///     distlock::watchdog watchdog{redis}; // best the pool of its locks: then it also repeats their lost releases
///     distlock::redis_lock lock{redis, "orders:42", {.ttl = 30s, .watchdog = &watchdog}};
///
/// A lease is renewed when a third of its ttl has passed, together with all others that are due. A renewal that fails is tried again
/// until the lease is over by the local clock. If the server answers that the key is gone or has another owner, the lease is over at
/// once. In both cases the watchdog's thread stops the lock's stop_token() and notifies its observer. Renewal never acquires a lock.
///
/// It must outlive the locks that use it. Its connection must lead to the same server and the same database as
/// theirs; for a redlock, to the same masters: `watchdog<quorum<hiredis_connection>>`. Callbacks run on its thread
/// and delay the renewals behind them, so keep them short. All signals are blocked there, so raise() has no effect.
///
/// The connection has to reconnect by itself, which a hiredis_ref does not. Over one without `send` (connection.hpp), or a quorum of your own class,
/// each renewal takes a round trip of its own, and all of them have to fit into a third of the ttl.
///
/// In a forked child the first lock starts a new thread, which connects anew, if the transport has
/// `another()` (connection.hpp). Otherwise locking fails with errc::invalid_argument.
template <connection Conn, threading_clock Clock = lease_clock>
class watchdog final : public renewer {
public:
    /// What count() returns.
    using counters = watchdog_counters;

    /// Renews over `conn`, which must outlive this object. Unless all threads can share `conn`, as they can share a
    /// pool, nobody else may use it from now on. Starts the thread.
    explicit watchdog(Conn& conn)
        : renewer{detail::exchange<Conn>::asks_several}
        , core_{new core{nullptr, &conn}} {}

    /// Makes a connection of its own from these arguments. Starts the thread.
    template <class... Args>
        requires std::constructible_from<Conn, Args...>
    explicit watchdog(Args&&... arguments)
        : renewer{detail::exchange<Conn>::asks_several}
        , core_{new core{std::make_unique<Conn>(std::forward<Args>(arguments)...)}} {}

    /// Ends the thread. Does not wait for the answer to a renewal, unless the connection can only wait. No lock may use this watchdog any
    /// more.
    ~watchdog() {
        if (auto* const mine = core_.load(); mine->process.is_current()) {
            delete mine;
        } // else it is the parent's: its thread does not exist here, and its data may be half changed
    }

    /// Returns what it has done so far. In a forked child, only what the child's own thread has done.
    counters count() const {
        auto* const mine = core_.load();
        return mine->process.is_current() ? mine->rounds.counters() : counters{};
    }

    /// Used by the locks.
    std::unique_ptr<renewal_registration> make_registration(const detail::watched_lease& lease) override {
        return std::make_unique<registration>(*this, lease);
    }
    /// Used by the Asio locks, whose pool always has a watchdog. Repeats the releases that fail on its connection within `ttl`.
    void look_after_releases(lease_clock::duration ttl) {
        if (auto* const mine = core_.load(); mine->process.is_current()) {
            mine->rounds.look_after_releases(ttl);
        }
    }
    /// Used by the locks.
    bool is_on_event_loop() const noexcept override { return detail::is_event_loop<Clock>; }
    /// Used by the locks.
    bool works_here() const noexcept override { return has_another || core_.load()->process.is_current(); }
    /// Used by the locks.
    const void* unshared() const noexcept override { return detail::unshared_by(core_.load()->conn); }
    /// Used by a renewer of your own that passes its leases to this watchdog.
    /// @{
    void add(renewable& lease) override { lease.start_with(*this); }
    void remove(renewable& lease) override { lease.stop_there(); }
    void forget(renewable& lease) override { lease.forget_there(); }
    /// @}

private:
    static constexpr bool has_another = requires(const Conn& conn) { new Conn(conn.another()); };

    struct core {
        explicit core(std::unique_ptr<Conn> connection, Conn* borrowed = nullptr)
            : own{std::move(connection)}
            , conn{borrowed != nullptr ? *borrowed : *own} {}
        core(const core&) = delete;
        core& operator=(const core&) = delete;
        ~core() {
            rounds.stop();
            thread.join();
        }

        std::unique_ptr<Conn> own;
        Conn& conn;
        detail::process_mark process{};
        renewal_rounds<Conn, Clock> rounds{conn};
        typename Clock::thread thread = start();

    private:
        void run() {
            rounds.run();
            // A callback has forked, and this is the child's only thread. Its end would run the parent's exit handlers, and flush its buffers.
            if (!detail::is_event_loop<Clock> && !process.is_current()) {
                std::_Exit(EXIT_FAILURE);
            }
        }
        typename Clock::thread start() {
            if constexpr (detail::runs_function<typename Clock::thread>) {
                return
                    typename Clock::thread{[](void* self) -> void* {
                                               const detail::deadline_keeper on_time{std::same_as<Clock, lease_clock>};
                                               static_cast<core*>(self)->run();
                                               return nullptr;
                                           },
                                           this};
            } else {
                return typename Clock::thread{[this] { run(); }};
            }
        }
    };

    class registration final : public renewal_registration {
    public:
        registration(watchdog& with, const detail::watched_lease& lease)
            : with_{with}
            , renewal_{lease} {}
        ~registration() override {
            try {
                remove(detail::removal::destruction);
            } catch (...) { // thrown in a simulated thread that is killed while it waits
            }
        }

        void start() override {
            renewal_.lease.begin();
            with_.core_of_this_process().rounds.add(renewal_);
        }
        void stop() override { remove(detail::removal::release); }
        void pause() override { remove(detail::removal::pause); }
        void look_after_undo() override {
            if constexpr (detail::exchange<Conn>::settles_releases) {
                with_.core_of_this_process().rounds.look_after_undo(renewal_.lease);
            }
        }

    private:
        void remove(detail::removal why) {
            auto* const mine = with_.core_.load();
            // An inherited registration has its place in the parent's queue, even if the child has a queue of its own by now.
            if (process_.is_current() && mine->process.is_current()) {
                mine->rounds.remove(renewal_, !mine->thread.is_current(), why);
            }
        }

        watchdog& with_;
        scheduled_renewal renewal_;
        detail::process_mark process_{};
    };

    core& core_of_this_process() {
        auto* inherited = core_.load();
        if (inherited->process.is_current()) {
            return *inherited;
        }
        if constexpr (has_another) {
            // Our own connections start anew in a child by themselves. Go on sharing such a one, because the locks leave their releases there.
            auto fresh =
                detail::exchange<Conn>::settles_releases && !inherited->own
                    ? std::make_unique<core>(nullptr, &inherited->conn)
                    : std::make_unique<core>(std::unique_ptr<Conn>{new Conn(std::as_const(inherited->conn).another())});
            if (core_.compare_exchange_strong(inherited, fresh.get())) {
                return *fresh.release();
            }
            return *inherited; // another thread of this process was faster
        } else {
            throw std::system_error{errc::invalid_argument, detail::complaint_about_fork};
        }
    }

    std::atomic<core*> core_;
};

/// Deduces the type of an existing connection.
template <connection Conn>
watchdog(Conn&) -> watchdog<Conn>;

/// Gives a readable compile error if, for example, a URL is passed instead of a connection.
template <detail::not_a_connection Other>
watchdog(Other&&) -> watchdog<const detail::no_connection>;

} // namespace distlock
