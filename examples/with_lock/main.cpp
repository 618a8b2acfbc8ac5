// SPDX-License-Identifier: MIT
//
// flock(1) for machines that share a Redis server: with_lock KEY -- COMMAND...
#include "complain.hpp"
#include "exit_code.hpp"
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
        return line.chosen->inspect ? with_lock::inspect(*line.chosen) : with_lock::hold(*line.chosen);
    } catch (const std::exception& trouble) {
        with_lock::complain(trouble.what());
        return with_lock::exit_code::trouble;
    }
}

} // namespace

int main(int argc, char** argv) {
    const int code = run(argc, argv);
    if (!std::cout.flush()) { // only --inspect and --help write there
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
