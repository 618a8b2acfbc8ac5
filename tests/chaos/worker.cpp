// SPDX-License-Identifier: MIT
#include "chaos/worker.hpp"

#include "distlock/hiredis.hpp"
#include "distlock/multi_lock.hpp"
#include "distlock/openssl.hpp"
#include "distlock/pool.hpp"
#include "distlock/process_lock.hpp"
#include "distlock/read_write_lock.hpp"
#include "distlock/recursive_lock.hpp"
#include "distlock/redis_lock.hpp"
#include "distlock/redlock.hpp"
#include "distlock/semaphore.hpp"

#include "chaos/dice.hpp"
#include "chaos/history.hpp"

#include <atomic>
#include <csignal>
#include <mutex>
#include <optional>
#include <system_error>
#include <thread>

namespace chaos {
namespace {

using namespace std::chrono_literals;
using distlock::hiredis_connection;
using distlock::lease_clock;

std::atomic<bool> is_over = false;

/// Lets everybody in, which the checker has to notice.
struct no_lock {
    bool try_lock_for(std::chrono::microseconds, std::error_code&) {
        lock();
        return true;
    }
    void lock() { until_ = lease_clock::now() + 1s; }
    void unlock() {}
    void release(std::error_code&) {}
    bool owns_lock() const { return true; }
    std::uint64_t fence() const { return static_cast<std::uint64_t>(until_.time_since_epoch().count()); }
    lease_clock::time_point valid_until() const { return until_; }

private:
    lease_clock::time_point until_{};
};

template <class Lock>
void hold(const Lock& lock, std::chrono::microseconds length, const recorder& log, int thread) {
    auto until = lock.valid_until();
    for (const auto end = now() + length; now() < end && lock.owns_lock();) {
        std::this_thread::sleep_for(std::min<time>(end - now(), 20ms));
        if (const auto later = lock.valid_until(); later != until && lock.owns_lock()) {
            until = later;
            log(what::holds, thread, until.time_since_epoch());
        }
    }
}

/// Takes a read_write_lock for reading half of the time.
template <class Lock>
bool acquire(Lock& lock, std::chrono::microseconds patience, [[maybe_unused]] dice& random, std::error_code& ec) {
    if constexpr (requires { lock.unlock_shared(); }) {
        if (random.once_in(2)) {
            return lock.try_lock_shared_for(patience, ec);
        }
    }
    return lock.try_lock_for(patience, ec);
}

std::chrono::microseconds length_of_work(dice& random) {
    return random.once_in(4) ? random.between(1ms, 2s) : random.between(100us, 20ms);
}

/// As most programs do: it never asks whether it still has the lock.
template <class Lock>
void work_blindly(Lock& lock, const job& its, dice& random, const recorder& log, int thread) try {
    const std::lock_guard guard{lock};
    log(what::got, thread, lock.valid_until().time_since_epoch(), is_fenced(its.lock) ? lock.fence() : 0);
    std::this_thread::sleep_for(length_of_work(random));
    log(what::releases, thread);
} catch (const std::system_error&) {
    log(what::gave_up, thread);
}

template <class Lock>
void take_turns(Lock& lock, const job& its, const recorder& log, int thread) {
    dice random{its.seed * 100'000 + static_cast<std::uint64_t>(threads * its.number + thread)};
    while (!is_over) {
        const auto patience = random.once_in(4) ? random.between(1us, 100ms) : 10s;
        std::error_code ec;
        log(what::asks, thread);
        if (lease_of(its.number).how == lease::kind::by_default && thread == 0) {
            work_blindly(lock, its, random, log, thread);
        } else if (acquire(lock, patience, random, ec)) {
            log(what::got, thread, lock.valid_until().time_since_epoch(), is_fenced(its.lock) ? lock.fence() : 0);
            hold(lock, length_of_work(random), log, thread);
            log(what::releases, thread);
            if (random.once_in(2)) {
                lock.release(ec);
            } else {
                lock.unlock();
            }
        } else {
            log(what::gave_up, thread);
        }

        std::this_thread::sleep_for(random.between(10us, 20ms));
    }
}

/// The threads take turns, each with the lock that `lock_for_thread` gives it.
void in_threads(const job& its, const auto& lock_for_thread) {
    const recorder log{its.history / (std::to_string(its.number) + ".history"), its.number};
    std::vector<std::jthread> all;
    for (int thread = 0; thread < threads; ++thread) {
        all.emplace_back([&, thread] {
            auto&& lock = lock_for_thread();
            take_turns(lock, its, log, thread);
        });
    }
}

distlock::lock_options options_for(const job& its, auto& connection) {
    const auto [how, ttl] = lease_of(its.number);
    return {.ttl = how == lease::kind::by_default ? std::nullopt : std::optional{ttl},
            .fenced = is_fenced(its.lock),
            .watchdog = how == lease::kind::with_watchdog ? connection.watchdog() : nullptr};
}

} // namespace

void work(const job& its) {
    std::signal(SIGTERM, [](int) { is_over = true; });

    if (its.lock == "redlock") {
        distlock::quorum<hiredis_connection> masters{its.servers};
        return in_threads(its, [&] { return distlock::redlock{masters, key, options_for(its, masters)}; });
    }
    if (its.lock == "over_tls") {
        distlock::pool server{its.servers.front(), {.tls = distlock::openssl{.ca_file = its.ca_file}}};
        return in_threads(its, [&] { return distlock::redis_lock{server, key, options_for(its, server)}; });
    }
    hiredis_connection server{its.servers.front()};
    const auto options = options_for(its, server);
    using plain_lock = distlock::redis_lock<hiredis_connection>;
    if (its.lock == "redis_lock" || its.lock.starts_with("over_")) {
        in_threads(its, [&] { return plain_lock{server, key, options}; });
    } else if (its.lock == "polling_lock") {
        in_threads(its, [&] { return distlock::redis_lock{server, key, options, distlock::retry::sleep{20ms}}; });
    } else if (its.lock == "read_write_lock") {
        in_threads(its, [&] { return distlock::read_write_lock{server, key, options}; });
    } else if (its.lock == "semaphore") {
        in_threads(its, [&] { return distlock::semaphore{server, key, permits, options}; });
    } else if (its.lock == "multi_lock") {
        in_threads(its, [&] { return distlock::multi_lock{server, {key, "chaos:2"}, options}; });
    } else if (its.lock == "process_lock") {
        distlock::process_lock<plain_lock> shared{server, key, options};
        in_threads(its, [&] -> auto& { return shared; });
    } else if (its.lock == "recursive_lock") {
        distlock::recursive_lock<plain_lock> shared{server, key, options};
        in_threads(its, [&] -> auto& { return shared; });
    } else {
        in_threads(its, [] { return no_lock{}; });
    }
}

} // namespace chaos
