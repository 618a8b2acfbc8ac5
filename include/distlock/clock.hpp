// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/fork.hpp"
#include "distlock/detail/needs_cxx20.hpp"
#include "distlock/detail/system.hpp"

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <concepts>
#include <cstddef>
#include <ctime>
#include <memory>
#include <span>
#include <stop_token>
#include <system_error>
#include <utility>

#include <pthread.h>
#include <sched.h>
#include <signal.h> // NOLINT(modernize-deprecated-headers): POSIX has more in it than <csignal>

namespace distlock {

/// The clock that measures leases. Locks also sleep and get random octets only through it, so that a simulation can replace them all.
///
/// It reads Linux' CLOCK_BOOTTIME, which goes on while the machine is suspended (`std::chrono::steady_clock` stops). So a lease that ran
/// out during a suspend is over at once. Both clocks stop while a virtual machine is saved in a snapshot: only a fencing number helps then.
struct lease_clock {
    /// The members that std::chrono's clocks have.
    /// @{
    using duration = std::chrono::nanoseconds;
    using rep = duration::rep;
    using period = duration::period;
    using time_point = std::chrono::time_point<lease_clock>;
    static constexpr bool is_steady = true;
    /// @}

    /// The time since the machine was started.
    static time_point now() noexcept {
        timespec t{};
        ::clock_gettime(detail::on_this_system::lease_time, &t);
        return time_point{std::chrono::seconds{t.tv_sec} + std::chrono::nanoseconds{t.tv_nsec}};
    }

    /// Blocks until `wake`; returns at once when it has passed.
    static void sleep_until(time_point wake) noexcept {
        for (auto time = now(); time < wake; time = now()) { // compared, not subtracted, which could overflow
            const auto left =
                detail::on_this_system::in_timespec(std::min<duration>(wake - time, std::chrono::hours{24}));
            ::nanosleep(&left, nullptr);
        }
    }

    /// Blocks until `wake` or until a stop is requested, whichever is first.
    static void sleep_until(time_point wake, const std::stop_token& stop) {
        if (!stop.stop_possible()) {
            sleep_until(wake);
            return;
        }
        monitor sleeping;
        const auto call = [&sleeping] {
            sleeping.lock();
            sleeping.notify_all();
            sleeping.unlock();
        };
        const std::stop_callback<decltype(call)> on_stop{stop, call};
        sleeping.lock();
        while (now() < wake && !stop.stop_requested()) {
            sleeping.wait_until(wake);
        }
        sleeping.unlock();
    }

    /// Lets other threads run.
    static void yield() noexcept { ::sched_yield(); }

    /// Fills `out` from the operating system's generator (getrandom(2)). This process stores no random octets, so
    /// neither a fork nor a cloned machine repeats them. Throws std::system_error if the system cannot provide any.
    static void random_octets(std::span<std::byte> out) {
        while (!out.empty()) {
            const auto got = detail::on_this_system::random_octets(out.data(), out.size());
            if (got > 0) {
                out = out.subspan(static_cast<std::size_t>(got));
            } else if (errno != EINTR) {
                throw std::system_error{errno, std::generic_category(), "getrandom"};
            }
        }
    }

    /// A mutex with a condition variable. It uses pthreads, because the std headers for this would take a sixth of
    /// the compile time of every file that includes a lock.
    class monitor {
    public:
        monitor() noexcept { detail::on_this_system::make(called_); }
        monitor(const monitor&) = delete;
        monitor& operator=(const monitor&) = delete;
        ~monitor() {
            if (process_.is_current()) { // in a forked child, glibc would wait for the parent's sleeping threads
                ::pthread_cond_destroy(&called_);
                ::pthread_mutex_destroy(&mutex_);
            }
        }

        /// As a mutex.
        /// @{
        void lock() noexcept { ::pthread_mutex_lock(&mutex_); }
        void unlock() noexcept { ::pthread_mutex_unlock(&mutex_); }
        /// @}
        /// Wakes all waiting threads.
        void notify_all() noexcept { ::pthread_cond_broadcast(&called_); }

        /// Waits for notify_all(), until `wake` at most; may return early.
        void wait_until(time_point wake) noexcept {
            // The condition variable's clock stops while the machine is suspended, so look at ours now and then.
            constexpr duration longest = std::chrono::milliseconds{250};
            if (const auto time = now(); time < wake) {
                detail::on_this_system::wait_for(called_, mutex_, std::min(wake - time, longest));
            }
        }

    private:
        pthread_mutex_t mutex_ = PTHREAD_MUTEX_INITIALIZER;
        pthread_cond_t called_{};
        detail::process_mark process_{};
    };

    /// A thread that runs `body(with)` at once. All signals are blocked in it, because they are for the program's own
    /// threads. Call join() once before it is destroyed. Throws std::system_error if the system cannot start another thread.
    class thread {
    public:
        /// The type that pthread_create(3) takes.
        using function = void* (*)(void*);

        /// Starts it.
        thread(function body, void* with)
            : thread_{start(body, with)} {}
        /// Runs a function object.
        template <std::invocable Body>
        explicit thread(Body body) {
            auto kept = std::make_unique<Body>(std::move(body));
            thread_ = start(
                [](void* its) -> void* {
                    (*std::unique_ptr<Body>{static_cast<Body*>(its)})();
                    return nullptr;
                },
                kept.get());
            kept.release(); // NOLINT(bugprone-unused-return-value): the thread has it
        }
        /// Runs `body(with)` in a thread that nobody joins.
        static void run_detached(function body, void* with) { ::pthread_detach(start(body, with)); }
        thread(const thread&) = delete;
        thread& operator=(const thread&) = delete;
        ~thread() = default;

        /// Waits until the thread has ended.
        void join() noexcept { ::pthread_join(thread_, nullptr); }
        /// Returns true if this is the calling thread.
        bool is_current() const noexcept { return ::pthread_equal(thread_, ::pthread_self()) != 0; }

    private:
        static pthread_t start(function body, void* with) {
            sigset_t all{};
            sigset_t before{};
            (::sigfillset)(&all); // NOLINT(readability-redundant-parentheses): it is also a macro on macOS
            ::pthread_sigmask(SIG_SETMASK, &all, &before);
            pthread_t made{};
            const int error = ::pthread_create(&made, nullptr, body, with);
            ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
            if (error != 0) {
                throw std::system_error{error, std::generic_category(), "pthread_create"};
            }
            return made;
        }

        pthread_t thread_{};
    };

    /// Identifies the calling thread. No other living thread has the same value, and neither has a value-initialised one.
    static pthread_t this_thread() noexcept { return ::pthread_self(); }
};

/// What a lock needs of its clock parameter. The time points are always lease_clock's. A simulation supplies its own
/// now() and sleep_until(), and then the whole library runs in virtual time.
template <class C>
concept clock_source = requires(lease_clock::time_point wake, const std::stop_token& stop, std::span<std::byte> out) {
    { C::now() } -> std::same_as<lease_clock::time_point>;
    C::sleep_until(wake, stop);
    C::yield();
    C::random_octets(out);
};

static_assert(clock_source<lease_clock>);

namespace detail {

template <class T>
concept runs_function = std::constructible_from<T, void* (*)(void*), void*>;
template <class T>
concept runs_something = runs_function<T> || std::constructible_from<T, void (*)()>;

} // namespace detail

/// What a watchdog and a process_lock need of their clock parameter in addition: a thread and a monitor, with the
/// members that they have in lease_clock. A thread is made from a function and its argument, or from a function
/// object. Without this_thread(), threads are identified by lease_clock::this_thread().
template <class C>
concept threading_clock =
    clock_source<C> && detail::runs_something<typename C::thread> &&
    requires(typename C::monitor& monitor, typename C::thread& thread, lease_clock::time_point wake) {
        monitor.lock();
        monitor.unlock();
        monitor.notify_all();
        monitor.wait_until(wake);
        thread.join();
        { thread.is_current() } -> std::same_as<bool>;
    };

static_assert(threading_clock<lease_clock>);

namespace detail {

template <class C>
inline constexpr bool is_event_loop = requires { C::is_event_loop; };

template <threading_clock C>
auto calling_thread() noexcept {
    if constexpr (requires { C::this_thread(); }) {
        return C::this_thread();
    } else {
        return lease_clock::this_thread();
    }
}

} // namespace detail

} // namespace distlock
