// SPDX-License-Identifier: MIT
#include "hold.hpp"

#include "complain.hpp"
#include "exit_code.hpp"
#include "keep_trying.hpp"
#include "server.hpp"
#include "signal_relay.hpp"
#include "supervisor.hpp"
#include "terminal.hpp"

#include <distlock/distlock.hpp>

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <iostream>
#include <optional>
#include <stop_token>
#include <string>
#include <system_error>

namespace with_lock {
namespace {

using namespace std::chrono_literals;

/// The owner label, which --inspect shows.
std::string host_and_process() {
    std::array<char, 200> host{};
    gethostname(host.data(), host.size() - 1);
    return std::string{host.data()} + ':' + std::to_string(getpid());
}

/// Takes the reader's side of a read_write_lock.
template <class Conn>
struct reader : distlock::read_write_lock<Conn> {
    using distlock::read_write_lock<Conn>::read_write_lock;

    void lock(const std::stop_token& stop) { this->lock_shared(stop); }
    bool try_lock(const std::stop_token& stop) { return this->try_lock_shared(stop); }
    bool try_lock_for(std::chrono::milliseconds wait, const std::stop_token& stop, std::error_code& ec) {
        return this->try_lock_shared_for(wait, stop, ec);
    }
};

/// True if a with_lock with the same key has started this one.
bool is_nested(const options& chosen) {
    const char* const around = std::getenv("DISTLOCK_KEY");
    return around != nullptr && around == chosen.key;
}

/// If stdin, stdout or stderr is closed, a socket would get its number, and then our messages. The command still finds them closed.
void reserve_standard_streams() {
    int placeholder = 0;
    do {
        placeholder = ::open("/dev/null", O_RDWR | O_CLOEXEC);
    } while (placeholder >= 0 && placeholder <= STDERR_FILENO);
    ::close(placeholder);
}

/// Returns false if another owner has kept the lock.
template <class Lock>
bool acquire(Lock& lock, const options& chosen, const std::stop_token& stop) {
    // Each would wait for the other. So would two readers, if a writer has got in line between them.
    if (is_nested(chosen) && chosen.wait != 0ms) {
        std::error_code ec;
        if (lock.try_lock_for(0ms, stop, ec)) {
            return true;
        }
        if (!ec) {
            complain(chosen, "DISTLOCK_KEY says that a with_lock with the same key has started this one: if that still "
                             "runs and uses the same database, they may wait for ever");
        }
    }
    if (!chosen.wait) {
        lock.lock(stop);
        return true;
    }
    if (*chosen.wait > 0ms) {
        const auto deadline = distlock::lease_clock::now() + *chosen.wait;
        std::error_code ec;
        const bool acquired = lock.try_lock_for(*chosen.wait, stop, ec);
        if (!ec || stop.stop_requested()) {
            return acquired;
        }
        if (distlock::lease_clock::now() < deadline) { // a try that finds the lock busy would pass for the whole wait
            throw std::system_error{ec, "try_lock_for " + lock.last_error()};
        }
    }
    return lock.try_lock(stop); // waits longer for an answer: one that comes just after the deadline is no outage
}

/// A lease counts from before the connection was made. After an outage, too little of it may be left for the command to start.
template <class Lock>
void renew_late_grant(Lock& lock, const options& chosen, const std::stop_token& stop) {
    keep_trying(lock.valid_until(), [&] {
        std::error_code ec;
        return lock.remaining() > chosen.ttl / 2 || stop.stop_requested() || lock.extend(ec) || !ec;
    });
}

/// Returns nothing if the key may still be ours. Signals do not end it: a service that is stopped should not leave its lock taken.
template <class Lock>
std::optional<distlock::release_outcome> release(Lock& lock, const options& chosen) {
    auto outcome = distlock::release_outcome::unknown;
    // The key may outlast valid_until(), if the server has carried out a renewal whose answer was lost.
    const bool is_over = keep_trying(distlock::lease_clock::now() + chosen.ttl, [&] {
        std::error_code ec;
        outcome = lock.release(ec);
        return !ec;
    });
    return is_over ? std::optional{outcome} : std::nullopt;
}

/// Prints the latest error of a release, and what has become of the lock.
template <class Lock>
void report_trouble(const Lock& lock, bool may_stay_taken) {
    // After a refused try, nobody can tell whether a later one has freed the key, or it has expired.
    std::cerr << "with_lock: release " + lock.last_error() +
                     (may_stay_taken ? ": the lock may stay taken until its ttl is over\n"
                                     : ": the lease is over by now\n");
}

template <class Lock>
void report(std::optional<distlock::release_outcome> outcome, const Lock& lock, const options& chosen) {
    if (outcome == distlock::release_outcome::expired || outcome == distlock::release_outcome::taken) {
        complain(chosen, "it was lost before the command ended: another one may have run meanwhile");
    } else if (outcome != distlock::release_outcome::released) {
        report_trouble(lock, !outcome);
    }
}

/// Called when only the undo is left to do. A suspension would leave the lock taken.
void stay_awake() {
    std::signal(SIGTSTP, SIG_IGN);
    std::signal(SIGTTOU, SIG_IGN); // with "stty tostop", a message from the background brings it
}

/// An attempt whose answer was lost may have taken the lock. The connection undoes it, but only while this process lives. Only a second
/// Ctrl-C ends the wait for that: a service that is stopped should not leave its lock taken.
void undo_attempts(distlock::pool<>& redis, const options& chosen, const signal_relay& signals) {
    using clock = distlock::lease_clock;
    distlock::pool<>::borrower connection{redis};
    const auto give_up_at = clock::now() + std::min(chosen.ttl, time_to_undo(redis.how().options()));
    do {
        clock::sleep_until(clock::now() + 100ms); // first, because the newest commands do not count
        if (connection.settle_releases(clock::now() + 100ms)) {
            return;
        }
    } while (clock::now() < give_up_at && !signals.user_insists());
    complain(chosen, "an earlier attempt was not answered: the lock may stay taken until its ttl is over");
}

/// Calls `use` with a lock of the chosen kind.
template <class Use>
auto with_lock_of_kind(distlock::pool<>& redis, const options& chosen, distlock::lock_options wanted, Use use) {
    wanted.fenced = chosen.permits == 0;
    return chosen.shared        ? use(reader<distlock::pool<>>{redis, chosen.key, wanted})
           : chosen.permits > 0 ? use(distlock::semaphore{redis, chosen.key, chosen.permits, wanted})
                                : use(distlock::redis_lock{redis, chosen.key, wanted});
}

/// Releases a lease through a new lock object. `min_hold` counts from now.
void release_token(distlock::pool<>& redis, const options& chosen, const std::string& token,
                   std::chrono::milliseconds min_hold) {
    with_lock_of_kind(redis, chosen, {.ttl = chosen.ttl, .min_hold = min_hold}, [&](auto lock) {
        bool is_ours = false;
        const auto adopt_and_release = [&] {
            std::error_code ec;
            is_ours = is_ours || lock.adopt(token, ec);
            if (is_ours) {
                lock.release(ec);
            }
            return !ec;
        };
        if (!keep_trying(distlock::lease_clock::now() + chosen.ttl, adopt_and_release)) {
            report_trouble(lock, true);
        }
    });
}

template <class Lock>
int run_with(Lock& lock, distlock::pool<>& redis, const options& chosen, supervisor& command,
             const signal_relay& signals) {
    const auto stop = signals.stop_token();
    bool acquired = false;
    try {
        acquired = acquire(lock, chosen, stop);
    } catch (const std::system_error& trouble) {
        if (!stop.stop_requested()) {
            stay_awake();
            complain(trouble); // first, because the undo may take long; if stderr blocks, the watchdog goes on with it
            undo_attempts(redis, chosen, signals);
            return exit_code::trouble;
        }
    }
    if (!acquired && stop.stop_requested()) {
        stay_awake();
        undo_attempts(redis, chosen, signals);
        return command.wait(); // after a signal the supervisor has the exit code
    }
    if (!acquired) {
        return chosen.conflict_exit_code;
    }
    renew_late_grant(lock, chosen, stop);
    if (command.ends_within(0ms) && !stop.stop_requested()) {
        release_token(redis, chosen, std::string{lock.token()}, 0ms);
        complain(chosen, "the process that watches over the command has ended, so the command is not started");
        return command.wait();
    }
    // If a renewal is late, the supervisor has to hear of it at once, or it ends the command in vain.
    const auto pause = [&] {
        return std::min<std::chrono::milliseconds>(chosen.ttl / 20, lock.remaining() > chosen.ttl / 2 ? 1s : 20ms);
    };
    terminal screen; // the supervisor looks after it, unless that is killed
    screen.remember();
    message news;
    lock.token().copy(news.token.data(), news.token.size() - 1);
    do {
        news.valid_until = lock.valid_until();
        news.lost = lock.lost();
        news.fence = chosen.permits == 0 ? lock.fence() : 0;
        command.tell(news);
    } while (!command.ends_within(pause()));
    const auto last = command.read_last_word();
    if (last == last_word::gave_up) {
        const auto without_trouble = lock.last_error();
        const auto outcome =
            release(lock, chosen); // now, because the supervisor may not end for as long as stderr blocks
        const int code = command.wait();
        if (lock.last_error() != without_trouble) { // the renewals have probably failed for the same reason
            report_trouble(lock, !outcome);
        }
        return code;
    }
    const auto release_and_report = [&] {
        const bool is_overdue = distlock::lease_clock::now() >= lock.valid_until();
        const auto outcome = release(lock, chosen);
        if (!is_overdue) { // otherwise only the supervisor knows whether the command has ended in time
            report(outcome, lock, chosen);
        }
    };
    const auto dismiss_supervisor = [&] {
        news.is_released = true;
        command.tell(news);
        return command.wait();
    };
    if (last == last_word::not_run) {
        news.valid_until = distlock::lease_clock::time_point::max(); // a message that blocks needs no lock
        news.was_not_run = true;
        command.tell(news);
        if (chosen.min_hold > 0ms) { // another machine may be able to run it
            release_token(redis, chosen, std::string{lock.token()}, 0ms);
        } else {
            release_and_report();
        }
        return dismiss_supervisor();
    }
    if (last == last_word::ended) {
        release_and_report();
        return dismiss_supervisor();
    }
    const int code = command.wait(); // first, because it kills the command if the supervisor was killed
    screen.take_back();
    release_and_report();
    // Only now, because writing to stderr blocks if nobody reads it.
    if (command.was_killed()) {
        complain(chosen, "the process that watches over the command was killed, so the command is killed too");
    }
    return code;
}

} // namespace

int hold(const options& chosen) {
    std::signal(SIGCHLD, SIG_DFL); // while it is ignored, waitpid() returns no exit codes
    reserve_standard_streams();
    auto redis = connections_for(chosen);
    // For the supervisor, if this process is killed. It uses its copy of the pool, because the TLS key may not be readable twice.
    const auto release_orphan = [&](const char* token, distlock::lease_clock::duration held) {
        release_token(redis, chosen, token,
                      std::max(0ms, std::chrono::ceil<std::chrono::milliseconds>(chosen.min_hold - held)));
    };
    supervisor command{chosen, release_orphan}; // before there are threads
    const signal_relay signals{command};
    distlock::watchdog watchdog{redis};
    const distlock::lock_options wanted{
        .ttl = chosen.ttl, .owner = host_and_process(), .min_hold = chosen.min_hold, .watchdog = &watchdog};
    return with_lock_of_kind(redis, chosen, wanted,
                             [&](auto lock) { return run_with(lock, redis, chosen, command, signals); });
}

} // namespace with_lock
