// SPDX-License-Identifier: MIT
#include "hold.hpp"

#include "complain.hpp"
#include "exit_code.hpp"
#include "outage_report.hpp"
#include "server.hpp"
#include "signal_relay.hpp"
#include "supervisor.hpp"
#include "terminal.hpp"

#include <distlock/inspect.hpp>
#include <distlock/read_write_lock.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/semaphore.hpp>

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <optional>
#include <stop_token>
#include <string>
#include <system_error>
#include <thread>

namespace with_lock {
namespace {

using namespace std::chrono_literals;
using distlock::errc, distlock::hiredis_connection, distlock::lease_clock, distlock::release_outcome;

/// How long one call, and the release, go on without an answer.
constexpr auto patience = 10s;

/// Takes the reader's side of a read_write_lock.
struct reader : distlock::read_write_lock<hiredis_connection> {
    using read_write_lock::read_write_lock;

    void lock(const std::stop_token& stop, std::error_code& ec) { lock_shared(stop, ec); }
    bool try_lock_for(duration wait, const std::stop_token& stop, std::error_code& ec) {
        return try_lock_shared_for(wait, stop, ec);
    }
};

/// True if a with_lock with the same key has started this one.
bool is_nested(const options& chosen) {
    const char* const around = std::getenv("DISTLOCK_KEY");
    return around != nullptr && around == chosen.key;
}

/// If stdin, stdout or stderr is closed, a socket would get its number, and then our messages. The command still finds
/// them closed.
void reserve_standard_streams() {
    int placeholder = 0;
    do {
        placeholder = ::open("/dev/null", O_RDWR | O_CLOEXEC);
    } while (placeholder >= 0 && placeholder <= STDERR_FILENO);
    ::close(placeholder);
}

/// A key that never expires is somebody's data, so waiting longer does not help.
bool is_endless(hiredis_connection& redis, const options& chosen) {
    std::error_code ec;
    const auto holder = distlock::inspect(redis, chosen.key, ec);
    return holder && !holder->remaining;
}

/// Returns false if another owner has kept the lock. Outlasts outages, unless the server has never answered.
template <class Lock>
bool acquire(Lock& lock, hiredis_connection& redis, const options& chosen, const std::stop_token& stop) {
    // A master may be away for as long as a failover takes.
    const bool may_fail_over = redis.address().starts_with("master ") || redis.address().starts_with("the cluster ");
    const auto first_answer_by = lease_clock::now() + chosen.wait.value_or(may_fail_over ? 60s : patience);
    const auto deadline = chosen.wait ? first_answer_by : lease_clock::time_point::max();
    for (bool has_answered = false;;) {
        const auto began = lease_clock::now();
        std::error_code ec;
        bool is_ours = true;
        if (has_answered && !chosen.wait) {
            lock.lock(stop, ec);
        } else { // at first a single try, which waits for a server that stalls, however short --wait is
            is_ours = lock.try_lock_for(has_answered ? deadline - began : 0ns, stop, ec);
        }
        const auto now = lease_clock::now();
        // Each would wait for the other. So would two readers, if a writer has got in line between them.
        if (!ec && !is_ours && !has_answered && chosen.wait != 0ms && is_nested(chosen)) {
            complain(chosen, "DISTLOCK_KEY says that a with_lock with the same key has started this one: if that still "
                             "runs and uses the same database, they may wait for ever");
        }
        if (!ec && (is_ours || now >= deadline)) {
            return is_ours;
        }
        has_answered = has_answered || !ec || ec == errc::refused;
        if (ec) {
            // Any other error that comes early, such as a wrong password, is final.
            const auto is_outage = [&] {
                return ec == errc::unreachable ||
                       (now - began >= patience && (ec != errc::refused || !is_endless(redis, chosen)));
            };
            if (now >= (has_answered ? deadline : first_answer_by) || !is_outage()) {
                throw std::system_error{ec, "lock " + lock.last_error()};
            }
            std::this_thread::sleep_for(100ms);
        }
    }
}

/// Returns nothing, after a warning, if the key may still be ours. Signals do not end it: a service that is stopped
/// should not leave its lock taken.
template <class Lock>
std::optional<release_outcome> release(Lock& lock, const hiredis_connection& redis) {
    const auto deadline = lease_clock::now() + patience;
    std::error_code ec;
    const auto outcome = lock.release(ec); // it does not wait for a server that is down
    if (!ec || ec == errc::not_held) {
        return outcome;
    }
    if (redis.flush(std::chrono::ceil<std::chrono::milliseconds>(deadline - lease_clock::now()))) {
        return lock.last_release();
    }
    complain("release " + lock.last_error() + ": the lock may stay taken until its ttl is over");
    return std::nullopt;
}

/// An attempt whose answer was lost may have taken the lock. The connection releases it, but only while this process
/// lives. Only a second Ctrl-C ends the wait for that.
void leave_the_line(const hiredis_connection& redis, const options& chosen, const signal_relay& signals) {
    for (const auto deadline = lease_clock::now() + patience; !redis.flush(100ms);) {
        if (lease_clock::now() >= deadline || signals.user_insists()) {
            complain(chosen, "an attempt was not answered: the lock may stay taken until its ttl is over");
            return;
        }
    }
}

/// Calls `use` with a lock of the chosen kind.
template <class Use>
auto with_lock_of_kind(hiredis_connection& redis, const options& chosen, std::chrono::milliseconds min_hold,
                       distlock::observer* observe, Use use) {
    const distlock::lock_options wanted{.ttl = chosen.ttl,
                                        .fenced = chosen.permits == 0,
                                        .min_hold = min_hold,
                                        .watchdog = redis.watchdog(),
                                        .give_up_after = patience,
                                        .observe = observe};
    return chosen.shared        ? use(reader{redis, chosen.key, wanted})
           : chosen.permits > 0 ? use(distlock::semaphore{redis, chosen.key, chosen.permits, wanted})
                                : use(distlock::redis_lock{redis, chosen.key, wanted});
}

/// Releases a lease through a new lock object. `min_hold` counts from now.
void release_token(hiredis_connection& redis, const options& chosen, const std::string& token,
                   std::chrono::milliseconds min_hold) {
    with_lock_of_kind(redis, chosen, min_hold, nullptr, [&](auto lock) {
        if (std::error_code ec; lock.adopt(token, ec)) {
            release(lock, redis);
        } else if (ec) {
            complain("release " + lock.last_error() + ": the lock may stay taken until its ttl is over");
        }
    });
}

/// For a command that has not run: --min-hold does not count, because another machine may be able to run it.
template <class Lock>
void release_unused(Lock& lock, hiredis_connection& redis, const options& chosen) {
    if (const auto token = chosen.min_hold > 0ms ? lock.detach() : std::string{}; !token.empty()) {
        release_token(redis, chosen, token, 0ms);
    } else {
        release(lock, redis);
    }
}

/// Runs the command under a lock that is ours.
template <class Lock>
int run_command(Lock& lock, hiredis_connection& redis, const options& chosen, supervisor& command,
                outage_report& outages, const std::stop_token& stop) {
    // A lease counts from before it was asked for. After a stall, too little may be left for the command to start.
    if (std::error_code ignored; lock.remaining() < chosen.ttl / 2) {
        lock.extend(ignored);
    }
    if (command.ends_within(0ms) && !stop.stop_requested()) {
        release_unused(lock, redis, chosen);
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
    outages.command_runs = true;
    do {
        news.valid_until = lock.valid_until();
        news.lost = lock.lost();
        news.fence = chosen.permits == 0 ? lock.fence() : 0;
        command.tell(news);
    } while (!command.ends_within(pause()));
    outages.command_runs = false;
    const auto last = command.read_last_word();
    if (last == last_word::gave_up) {
        release(lock, redis); // first, because the supervisor may not end for as long as stderr blocks
        return command.wait();
    }
    const auto release_and_report = [&] {
        // If it is overdue, only the supervisor knows whether the command has ended in time.
        const bool is_overdue = lease_clock::now() >= lock.valid_until();
        const auto outcome = release(lock, redis);
        if (!is_overdue && (outcome == release_outcome::expired || outcome == release_outcome::taken)) {
            complain(chosen, "it was lost before the command ended: another one may have run meanwhile");
        }
    };
    const auto dismiss_supervisor = [&] {
        news.is_released = true;
        command.tell(news);
        return command.wait();
    };
    if (last == last_word::not_run) {
        news.valid_until = lease_clock::time_point::max(); // a message that blocks needs no lock
        news.was_not_run = true;
        command.tell(news);
        release_unused(lock, redis, chosen);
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

template <class Lock>
int run_with(Lock& lock, hiredis_connection& redis, const options& chosen, supervisor& command, outage_report& outages,
             const signal_relay& signals) {
    const auto stop = signals.stop_token();
    bool is_ours = false;
    std::string trouble;
    try {
        is_ours = acquire(lock, redis, chosen, stop);
    } catch (const std::system_error& error) {
        trouble = error.what();
    }
    if (is_ours) {
        return run_command(lock, redis, chosen, command, outages, stop);
    }
    std::signal(SIGTSTP, SIG_IGN); // a suspension could leave the lock taken
    std::signal(SIGTTOU, SIG_IGN); // with "stty tostop", a message from the background brings it
    const bool was_signalled = stop.stop_requested();
    if (!was_signalled && !trouble.empty()) {
        complain(trouble);
    }
    leave_the_line(redis, chosen, signals);
    // After a signal the supervisor has the exit code.
    return was_signalled ? command.wait() : trouble.empty() ? chosen.conflict_exit_code : exit_code::trouble;
}

} // namespace

int hold(options chosen) {
    std::signal(SIGCHLD, SIG_DFL); // while it is ignored, waitpid() returns no exit codes
    reserve_standard_streams();
    auto redis = connection_for(chosen);
    chosen.address = redis.address();
    // For the supervisor, if this process is killed. It uses its copy of `redis`: the TLS key may not be readable
    // twice.
    const auto release_orphan = [&](const char* token, lease_clock::duration held) {
        release_token(redis, chosen, token,
                      std::max(0ms, std::chrono::ceil<std::chrono::milliseconds>(chosen.min_hold - held)));
    };
    supervisor command{chosen, release_orphan}; // before there are threads
    const signal_relay signals{command};
    outage_report outages{chosen};
    return with_lock_of_kind(redis, chosen, chosen.min_hold, &outages,
                             [&](auto lock) { return run_with(lock, redis, chosen, command, outages, signals); });
}

} // namespace with_lock
