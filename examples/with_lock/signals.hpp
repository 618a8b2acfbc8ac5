// SPDX-License-Identifier: MIT
#pragma once

#include <csignal>

namespace with_lock {

/// The signals that would end with_lock, and that the command gets instead. Those that were ignored at the start, as
/// under nohup, stay ignored.
inline sigset_t signals_for_the_command() {
    sigset_t all{};
    sigemptyset(&all);
    const auto add = [&all](int signal) {
        struct sigaction now{};
        sigaction(signal, nullptr, &now);
        if (now.sa_handler != SIG_IGN) {
            sigaddset(&all, signal);
        }
    };
    for (const int each : {SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGPROF, SIGPIPE,
                           SIGXCPU, SIGXFSZ, SIGIO, SIGPWR, SIGABRT}) {
        add(each);
    }
    for (int each = SIGRTMIN; each <= SIGRTMAX; ++each) {
        add(each);
    }
    return all;
}

/// with_lock heeds this signal even if it was ignored at the start. It wakes its own thread with it.
inline int own_signal() { return SIGRTMIN; }
/// Sent with that signal, this value tells an inner with_lock to end its command, or not to start it.
inline constexpr int end_your_command = 0x656e64;

} // namespace with_lock
