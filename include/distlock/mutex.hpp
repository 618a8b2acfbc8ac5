// SPDX-License-Identifier: MIT
#pragma once

/// A mutex for programs in C++11 or later. Link distlock::mutex, or compile mutex.cpp, which is beside this file, as
/// C++23 and link hiredis.

#include "distlock/detail/two_literals.hpp"
#include "distlock/error.hpp"
#include "distlock/outcome.hpp"

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <string>
#include <system_error>
#include <utility>

/// @cond
#if __cplusplus >= 201703L
#define DISTLOCK_NODISCARD [[nodiscard]]
#else
#define DISTLOCK_NODISCARD
#endif
/// @endcond

namespace distlock { // NOLINT(modernize-concat-nested-namespaces): mutex.hpp is C++11
inline namespace v0_2 {

/// @cond
// The interface to mutex.cpp. It uses C types only, so that the program may have another C++ standard, standard
// library or string ABI than the compiled part.
#pragma GCC visibility push(default)
extern "C" {
struct distlock_server; // defined in mutex.cpp
struct distlock_mutex;

struct distlock_failure { // filled in by every function that takes one
    int code;             // 0: no failure; positive: an errc; negative: a negated errno
    char text[1020];
};
struct distlock_how {
    std::int64_t ttl_ms;
    std::int64_t max_hold_ms; // 0: unlimited
    const char* owner;
    int fenced;
    void (*on_loss)(void* with, int why); // or null
    void* with;
};

distlock_server* distlock_open(const char* url, distlock_failure* why) noexcept;
void distlock_close(distlock_server* server) noexcept;
void distlock_cancel_waits(distlock_server* server) noexcept;
distlock_mutex* distlock_make(const distlock_server* server, const char* key, std::size_t size, const distlock_how* how,
                              distlock_failure* why) noexcept;
void distlock_free(distlock_mutex* mutex) noexcept;
int distlock_lock(distlock_mutex* mutex, double seconds, distlock_failure* why) noexcept; // 0 s: tries once
void distlock_unlock(distlock_mutex* mutex) noexcept;
int distlock_release(distlock_mutex* mutex) noexcept;
std::int64_t distlock_remaining_ns(distlock_mutex* mutex) noexcept;
std::uint64_t distlock_fence(distlock_mutex* mutex, distlock_failure* why) noexcept;
}
#pragma GCC visibility pop
/// @endcond

/// A Redis or Valkey server, or several that act as one. Make one object for the whole program:
///
///     distlock::server redis{"redis://127.0.0.1:6379"};
///
/// Any thread can use it at any time, and so can forked children. It runs one thread, which renews the leases.
class server {
public:
    /// Takes the same URLs as a pool: `redis://user:password@host:port/db`, `unix:///path?db=n`,
    /// `redis+sentinel://host:port,host:port/master`, `redis+cluster://host:port,host:port`, and `rediss` for TLS.
    /// No I/O. Throws errc::invalid_argument for a malformed one.
    explicit server(const std::string& url) {
        // NOLINTNEXTLINE(readability-container-contains): this is C++11
        if (url.find('\0') != std::string::npos) { // the rest would be dropped, and it may name the database
            throw std::system_error{errc::invalid_argument, "connection URL: write a zero octet as %00"};
        }
        distlock_failure why;
        made_ = checked(distlock_open(url.c_str(), &why), why);
    }
    /// Hosts and ports belong in one URL.
    explicit server(detail::mistaken_url) = delete;
    server(const server&) = delete;
    server& operator=(const server&) = delete;
    /// Its mutexes may outlive it.
    ~server() { distlock_close(made_); }

    /// For a program that shuts down: from now on, every attempt to lock one of its mutexes fails with errc::cancelled,
    /// also those that are waiting. Locked mutexes stay locked. Not for signal handlers.
    void cancel_waits() noexcept { distlock_cancel_waits(made_); }

private:
    friend class mutex;

    template <class Result>
    static Result checked(Result result, const distlock_failure& why) {
        if (why.code != 0) {
            throw std::system_error{why.code > 0 ? std::error_code{why.code, error_category()}
                                                 : std::error_code{-why.code, std::generic_category()},
                                    why.text};
        }
        return result;
    }

    distlock_server* made_ = nullptr;
};

/// How a mutex behaves.
struct mutex_options {
    /// If the owner's process dies, the mutex is free after this time: 10 ms to 365 days.
    std::chrono::milliseconds ttl = std::chrono::seconds{30};
    /// How long the lease is renewed, in case the owner hangs: ttl or more. Zero: as long as the mutex is locked.
    std::chrono::milliseconds max_hold{0};
    /// Gives each lease a higher number than the one before, which fence() returns.
    bool fenced = false;
    /// A label that `inspect()` and `redis-cli get <key>` show: up to 256 octets. It ends at the first null character.
    std::string owner{};
    /// Called on a thread of the library when the lease is lost, so that the owner can stop its work. The mutex's
    /// destructor waits for it. To end the program from here, use std::quick_exit().
    std::function<void(loss_reason)> on_loss{};
};

/// Like a std::timed_mutex, but it excludes the threads of all machines:
///
///     distlock::mutex orders{redis, "orders:42"};
///     std::lock_guard<distlock::mutex> guard{orders};
///
/// All threads may share one object. The thread that has locked it owns it, and its lease is renewed until that thread
/// unlocks it. It excludes every other lock on the same key and server. A forked child can go on using it, but does not
/// own what its parent has locked.
///
/// Failures throw std::system_error, whose text names the key, the server and the reason (errc).
class mutex {
public:
    /// `key` has 1 to 4096 octets of any value. No I/O. Throws errc::invalid_argument for a bad key or option.
    mutex(const server& from, const std::string& key, mutex_options how = mutex_options{})
        : on_loss_{std::move(how.on_loss)} {
        const distlock_how plain = {how.ttl.count(),    how.max_hold.count(),       how.owner.c_str(),
                                    how.fenced ? 1 : 0, on_loss_ ? &lost : nullptr, &on_loss_};
        distlock_failure why;
        made_ = server::checked(distlock_make(from.made_, key.data(), key.size(), &plain, &why), why);
    }
    /// A mutex has one key.
    mutex(const server&, detail::several_keys, mutex_options = mutex_options{}) = delete;
    mutex(const mutex&) = delete;
    mutex& operator=(const mutex&) = delete;
    /// Unlocks the mutex if this thread owns it. If another thread owns it, the key is free after the ttl. No thread
    /// may be waiting for it. That includes threads that still run when exit() destroys a global mutex.
    ~mutex() { distlock_free(made_); }

    /// Waits until this thread owns the mutex. Fails if the server refuses or has not answered for 10 s, and with
    /// std::errc::resource_deadlock_would_occur if this thread owns it already.
    void lock() { acquire(std::numeric_limits<double>::max()); } // with -ffast-math, infinity is undefined

    /// Returns false if somebody else has the mutex, or another thread is just asking for it. Trouble with the server
    /// is an error, never false. Inside std::lock it may wait in line.
    DISTLOCK_NODISCARD bool try_lock() { return acquire(0); }

    /// Waits for `wait` at most. Returns false if somebody else had the mutex all that time.
    template <class Rep, class Period>
    DISTLOCK_NODISCARD bool try_lock_for(const std::chrono::duration<Rep, Period>& wait) {
        return acquire(seconds{wait}.count());
    }
    /// The same until a time point of any clock.
    template <class Clock, class Duration>
    DISTLOCK_NODISCARD bool try_lock_until(const std::chrono::time_point<Clock, Duration>& end) {
        return try_lock_for(seconds{end.time_since_epoch()} - seconds{Clock::now().time_since_epoch()});
    }

    /// Does not wait for the server. Does nothing if this thread has not locked the mutex.
    void unlock() noexcept { distlock_unlock(made_); }
    /// The same, but waits up to 10 s for the server. Returns true if the mutex was ours until now, and is free. In any
    /// other thread it waits for earlier releases and returns false: call it before the program ends.
    bool release() noexcept { return distlock_release(made_) != 0; }

    /// Returns true if this thread owns the mutex and its lease is valid. No I/O.
    bool owns_lock() const noexcept { return remaining() > std::chrono::nanoseconds::zero(); }
    /// What is left of the lease, or zero if this thread does not own the mutex. No I/O.
    std::chrono::nanoseconds remaining() const noexcept {
        return std::chrono::nanoseconds{distlock_remaining_ns(made_)};
    }

    /// The fencing number of this thread's lease, for resources that refuse lower numbers. Fails with errc::not_held
    /// if this thread does not own the mutex, and with errc::invalid_argument without mutex_options::fenced. No I/O.
    std::uint64_t fence() const {
        distlock_failure why;
        return server::checked(distlock_fence(made_, &why), why);
    }

private:
    using seconds = std::chrono::duration<double>;

    bool acquire(double wait) {
        distlock_failure why;
        return server::checked(distlock_lock(made_, wait, &why), why) != 0;
    }

    static void lost(void* with, int why) {
        try {
            const auto called = *static_cast<const std::function<void(loss_reason)>*>(with); // it may delete the mutex
            called(static_cast<loss_reason>(why));
        } catch (...) { // the compiled part could not tell it from an exception of its own
        }
    }

    std::function<void(loss_reason)> on_loss_;
    distlock_mutex* made_ = nullptr;
};

} // namespace v0_2
} // namespace distlock

#undef DISTLOCK_NODISCARD
