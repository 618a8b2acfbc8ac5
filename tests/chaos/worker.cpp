// SPDX-License-Identifier: MIT
#include "chaos/worker.hpp"

#include "distlock/cluster.hpp"
#include "distlock/hiredis.hpp"
#include "distlock/multi_lock.hpp"
#include "distlock/openssl.hpp"
#include "distlock/process_lock.hpp"
#include "distlock/read_write_lock.hpp"
#include "distlock/recursive_lock.hpp"
#include "distlock/redis_lock.hpp"
#include "distlock/redlock.hpp"
#include "distlock/semaphore.hpp"
#include "distlock/sentinel.hpp"
#include "distlock/watchdog.hpp"

#include "chaos/adapters.hpp"
#include "chaos/dice.hpp"
#include "chaos/history.hpp"

#include <atomic>
#include <csignal>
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
        until_ = lease_clock::now() + 1s;
        return true;
    }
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

template <class Lock>
std::uint64_t fence_of(const Lock& lock) {
    return lock.fence();
}
std::uint64_t fence_of(const distlock::semaphore<hiredis_connection>& /*lock*/) { return 0; }

template <class Lock>
void take_turns(Lock& lock, const recorder& log, int thread, std::uint64_t seed) {
    dice random{seed};
    while (!is_over) {
        const auto patience = random.once_in(4) ? random.between(1us, 100ms) : 10s;
        std::error_code ec;
        log(what::asks, thread);
        if (acquire(lock, patience, random, ec)) {
            log(what::got, thread, lock.valid_until().time_since_epoch(), fence_of(lock));
            hold(lock, random.once_in(4) ? random.between(1ms, 2s) : random.between(100us, 20ms), log, thread);
            log(what::releases, thread);
            if (random.once_in(2)) {
                lock.release(ec);
            } else {
                lock.unlock();
            }
        } else {
            log(what::gave_up, thread);
        }
        // Keep the pause short, because a lost release is only repeated by the next call.
        std::this_thread::sleep_for(random.between(10us, 20ms));
    }
}

/// Calls `work` in three threads, each with a number and a seed of its own.
template <class Work>
void in_threads(std::uint64_t seed, const Work& work) {
    std::vector<std::jthread> threads;
    for (int i = 0; i < 3; ++i) {
        threads.emplace_back(work, i, seed * 10 + static_cast<std::uint64_t>(i));
    }
}

} // namespace

void work(const job& its) {
    std::signal(SIGTERM, [](int) { is_over = true; });
    const recorder log{its.history / (std::to_string(its.number) + ".history"), its.number};
    const auto seed = its.seed * 1000 + static_cast<std::uint64_t>(its.number);
    const std::string key = "chaos";
    distlock::lock_options options{.ttl = its.number % 2 == 0 ? longest_ttl : 1s, .fenced = true};
    distlock::hiredis_options how;
    if (its.lock == "over_tls") {
        how.tls = distlock::openssl{.ca_file = its.ca_file};
    }
    hiredis_connection server{its.servers.front(), how};
    if (its.lock == "redis_lock" || its.lock == "over_tls") {
        distlock::redis_lock lock{server, key, options};
        take_turns(lock, log, 0, seed);
    } else if (its.lock == "over_sentinel") {
        distlock::sentinel_connection master{its.servers, "mymaster"};
        distlock::recursive_lock<distlock::redis_lock<hiredis_connection>> lock{master, key, options};
        take_turns(lock, log, 0, seed);
    } else if (its.lock == "over_cluster") {
        distlock::cluster_connection cluster{its.servers};
        distlock::redis_lock lock{cluster, key, options};
        take_turns(lock, log, 0, seed);
    } else if (its.lock == "read_write_lock") {
        distlock::read_write_lock lock{server, key, options};
        take_turns(lock, log, 0, seed);
    } else if (its.lock == "semaphore") {
        distlock::semaphore lock{server, key, permits, {.ttl = options.ttl}};
        take_turns(lock, log, 0, seed);
    } else if (its.lock == "multi_lock") {
        distlock::multi_lock lock{server, {key, key + ":2"}, options};
        take_turns(lock, log, 0, seed);
    } else if (its.lock == "process_lock") {
        distlock::process_lock<distlock::redis_lock<hiredis_connection>> lock{server, key, options};
        in_threads(seed, [&](int thread, std::uint64_t its_seed) { take_turns(lock, log, thread, its_seed); });
#ifdef CHAOS_WITH_MUTEX
    } else if (its.lock == "mutex") {
        const distlock::server redis{its.servers.front()};
        distlock::mutex shared{redis, key, {.ttl = options.ttl, .fenced = true}};
        in_threads(seed, [&](int thread, std::uint64_t its_seed) {
            mutex_adapter lock{shared};
            take_turns(lock, log, thread, its_seed);
        });
#endif
#ifdef CHAOS_WITH_ASIO
    } else if (its.lock == "asio_lock") {
        asio::io_context io;
        auto keeps_running = asio::make_work_guard(io);
        const std::jthread loop{[&] { io.run(); }};
        distlock::asio_pool redis{io, its.servers.front()};
        options.watchdog = redis.watchdog();
        in_threads(seed, [&](int thread, std::uint64_t its_seed) {
            asio_adapter lock{redis, key, options};
            take_turns(lock, log, thread, its_seed);
        });
        keeps_running.reset();
#endif
    } else if (its.lock == "redlock") {
        distlock::quorum<hiredis_connection> masters{its.servers};
        distlock::redlock lock{masters, key, options};
        take_turns(lock, log, 0, seed);
    } else if (its.lock == "watched_lock") {
        distlock::watchdog<hiredis_connection> watchdog{its.servers.front()};
        options.watchdog = &watchdog;
        distlock::redis_lock lock{server, key, options};
        take_turns(lock, log, 0, seed);
    } else {
        no_lock lock;
        take_turns(lock, log, 0, seed);
    }
}

} // namespace chaos
