// SPDX-License-Identifier: MIT
#include "supervision.hpp"

#include "complain.hpp"
#include "descendants.hpp"
#include "exit_code.hpp"
#include "signals.hpp"
#include "start.hpp"

#include <poll.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <string>
#include <thread>

namespace with_lock {

using namespace std::chrono_literals;
using distlock::lease_clock;
using distlock::loss_reason;

supervision::supervision(const options& chosen, int socket, const sigset_t& blocked, const release_function& release)
    : chosen_{chosen}
    , margin_{std::min<duration>(chosen.ttl / 4, 10s)}
    , socket_{socket}
    , blocked_{blocked}
    , release_{release} {
    sigset_t child{};
    sigemptyset(&child);
    sigaddset(&child, SIGCHLD);
    child_ended_ = signalfd(-1, &child, SFD_CLOEXEC);
    keep_descendants();
}

int supervision::run() {
    receive();
    if (orphaned_) {
        return exit_code::trouble; // the parent did not get the lock, and ignores this code
    }
    if (const int signal = signal_before_start()) {
        say(last_word::not_run, socket_);
        return exit_code::signalled + signal;
    }
    if (const auto* const reason = reason_to_end()) { // suspended at the wrong moment
        return give_up(std::string{reason} + ", so the command is not run", last_word::not_run);
    }
    started_at_ = lease_clock::now();
    terminal_.remember();
    command_ = start(chosen_.command, {.key = chosen_.key, .fence = lease_.fence}, blocked_, socket_);
    if (const int signal = signal_before_start()) { // a Ctrl-C just before the fork has missed the command
        kill(command_, signal);
    }
    while (!has_ended()) {
        if (const auto* const reason = reason_to_end()) {
            end_all();
            return give_up(std::string{reason} + ", so the command is ended", last_word::gave_up);
        }
        wait_for_news(1s); // no longer: poll()'s clock stands still while the machine sleeps, and the lease does not
    }
    command_ = 0; // its number may be another process's by now
    const bool is_overdue = lease_clock::now() >= lease_.valid_until;
    const int code = WIFSIGNALED(status_) ? exit_code::signalled + WTERMSIG(status_) : WEXITSTATUS(status_);
    if (orphaned_ || WIFSIGNALED(status_) || has_got(SIGTERM) ||
        (code > exit_code::signalled && has_got(code - exit_code::signalled))) {
        end_all(); // it was cut short, so its children may still be at work
    }
    if (!orphaned_) {
        await_release(code);
    }
    if (is_overdue) {
        complain(chosen_,
                 "it ran out while with_lock was suspended: if the command still ran, another one may have too");
    }
    return code;
}

int supervision::give_up(const std::string& why, last_word word) const {
    say(word, socket_);
    wake_parent();
    complain(chosen_, why); // last, because writing to stderr blocks if nobody reads it
    return exit_code::lock_lost;
}

/// Called when the command is over. If the parent is suspended, it would keep the lock for the rest of the lease.
void supervision::wake_parent() const {
    if (getppid() == parent_) { // otherwise it is dead, and its number may be another process's
        kill(parent_, SIGCONT);
    }
}

void supervision::receive() {
    message news;
    if (recv(socket_, &news, sizeof news, 0) != sizeof news) {
        orphaned_ = true;
        return;
    }
    if (news.signal == 0) {
        lease_ = news;
        return;
    }
    signals_.insert(news.signal);
    is_told_to_end_ = is_told_to_end_ || news.from_outer;
    if (command_ == 0 || is_told_to_end_) {
        return;
    }
    if (!news.from_terminal) {
        kill(command_, news.signal);
    } else if (const auto group = getpgid(command_); group > 0 && group != getpgrp()) {
        killpg(group, news.signal); // as the terminal would: a shell only acts on it when its child has ended
        killpg(group, SIGCONT);     // it is stopped if it has tried to read from the terminal
    }
    if (news.from_terminal || news.signal == SIGTERM || news.signal == SIGHUP) {
        signal_descendants({SIGCONT}); // one of them may have stopped itself
    }
}

/// True if this signal was sent to with_lock. One that goes to the whole process group, as Ctrl-C does, is pending here
/// before we are told of it.
bool supervision::has_got(int signal) const {
    sigset_t pending{};
    sigpending(&pending);
    const auto heeded = signals_for_the_command();
    return signals_.contains(signal) || (sigismember(&pending, signal) == 1 && sigismember(&heeded, signal) == 1);
}

/// Returns a signal that has arrived before the command starts, or 0. That includes a Ctrl-C just as the lock was
/// granted.
int supervision::signal_before_start() const {
    for (const int each : {SIGINT, SIGQUIT}) {
        if (has_got(each)) {
            return each;
        }
    }
    return signals_.empty() ? 0 : *signals_.begin();
}

/// Also reaps the orphans of the command.
bool supervision::has_ended() {
    int status = 0;
    for (pid_t ended = 0; (ended = waitpid(-1, &status, WNOHANG)) > 0;) {
        if (ended == command_) {
            status_ = status;
            return true;
        }
    }
    return false;
}

const char* supervision::reason_to_end() const {
    return orphaned_                                            ? "with_lock was killed"
           : is_told_to_end_                                    ? "the with_lock around this one is ending"
           : lease_.lost == loss_reason::taken                  ? "somebody else has the lock"
           : lease_.lost == loss_reason::expired                ? "the lock is gone from the server"
           : lease_clock::now() >= lease_.valid_until - margin_ ? "the lock could not be renewed in time"
                                                                : nullptr;
}

void supervision::wait_for_news(duration longest) {
    const auto time = std::clamp<duration>(lease_.valid_until - margin_ - lease_clock::now(), 0s, longest);
    std::array<pollfd, 2> sources{{{socket_, POLLIN, 0}, {child_ended_, POLLIN, 0}}};
    poll(sources.data(), sources.size(), static_cast<int>(std::chrono::ceil<std::chrono::milliseconds>(time).count()));
    while (!orphaned_ && poll(sources.data(), 1, 0) > 0) { // all of them: after a pause, the first is out of date
        receive();
    }
    if (sources[1].revents != 0) {
        signalfd_siginfo read_off{};
        [[maybe_unused]] const auto size = read(child_ended_, &read_off, sizeof read_off);
    }
}

/// Ends the command and all its descendants, first with TERM and then with KILL. Then releases the lock, if with_lock
/// no longer can.
void supervision::end_all() {
    const auto begun = lease_clock::now();
    const auto kill_at = std::min(begun + margin_ / 2, lease_.valid_until - margin_ / 2);
    const auto give_up_at = std::max(begun, kill_at) + time_to_release + 2s;
    signal_descendants({SIGTERM, SIGCONT}); // a suspended process needs CONT to notice TERM
    while (has_children()) {
        const auto now = lease_clock::now();
        if (now >= kill_at) {
            // Again and again: some may have been forked meanwhile.
            signal_descendants({SIGKILL}, now < std::max(begun, kill_at) + time_to_release);
        }
        if (now >= give_up_at) { // it may belong to another user, after sudo
            complain(chosen_, "a process of the command cannot be killed, and goes on WITHOUT THE LOCK");
            return;
        }
        std::this_thread::sleep_for(10ms);
    }
    terminal_.take_back();
    command_ = 0; // its number may be another process's by now
    wait_for_news(0s);
    release_if_orphaned();
}

/// with_lock may still be killed before it has released the lock. Or it was killed already, and the HUP from its
/// terminal has ended the command before the socket is closed.
void supervision::await_release(int code) {
    constexpr int between_wakings_ms = 100;
    say(last_word::ended, socket_, code);
    while (!orphaned_ && !lease_.is_released) {
        wake_parent();
        pollfd news{socket_, POLLIN, 0};
        if (poll(&news, 1, between_wakings_ms) > 0) {
            receive();
        }
    }
    release_if_orphaned();
}

void supervision::release_if_orphaned() const {
    if (orphaned_) {
        release_(lease_.token.data(), lease_.was_not_run ? chosen_.min_hold : lease_clock::now() - started_at_);
    }
}

} // namespace with_lock
