// SPDX-License-Identifier: MIT
//
// flock(1) for machines that share a Redis server: with_lock KEY -- COMMAND...
#include "complain.hpp"
#include "exit_code.hpp"
#include "force_release.hpp"
#include "hold.hpp"
#include "inspect.hpp"
#include "options.hpp"
#include "signal_relay.hpp"

#include <csignal>
#include <exception>
#include <iostream>

namespace {

int run(int argc, char** argv) {
    const auto line = with_lock::parse(argc, argv);
    if (!line.chosen) {
        return line.exit_code;
    }
    try {
        const auto& chosen = *line.chosen;
        return chosen.inspect         ? with_lock::inspect(chosen)
               : chosen.list          ? with_lock::list(chosen)
               : chosen.force_release ? with_lock::force_release(chosen)
                                      : with_lock::hold(chosen);
    } catch (const std::exception& trouble) {
        with_lock::complain(trouble.what());
        return with_lock::exit_code::trouble;
    }
}

} // namespace

int main(int argc, char** argv) {
    const int code = run(argc, argv);
    if (!std::cout.flush()) { // with a command, we write nothing there
        with_lock::complain("cannot write to the standard output");
        return with_lock::exit_code::trouble;
    }
    if (code == with_lock::exit_code::signalled + SIGINT) {
        // A bash script stops at Ctrl-C only if its command has died of it. The exit code is the same.
        sigset_t interrupt{};
        sigemptyset(&interrupt);
        sigaddset(&interrupt, SIGINT);
        std::signal(SIGINT, SIG_DFL);
        if (with_lock::signal_relay::was_interrupted) {
            raise(SIGINT);
        }
        pthread_sigmask(SIG_UNBLOCK, &interrupt, nullptr);
    }
    return code;
}
