// SPDX-License-Identifier: MIT
//
// Runs a command once in every period, on one of the machines that run this program.
//
//     cron redis://127.0.0.1:6379 60 'make report'
//
// A period begins with each run, so the runs drift later by a few round trips each.
// This program does not end the command if it is killed or loses the lock. with_lock does.
// Ctrl-C during a run ends this program only if it ends the command, by the signal or with exit code 130.
#include <distlock/pool.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/while_held.hpp>

#include <chrono>
#include <csignal>
#include <cstdlib>
#include <iostream>
#include <sstream>
#include <string>

#include <sys/wait.h>

namespace {

/// During system(), Ctrl-C reaches only the command. That dies of the signal, or handles it and ends with the usual
/// code.
bool was_interrupted(int status) {
    return WIFSIGNALED(status) ? WTERMSIG(status) == SIGINT : WEXITSTATUS(status) == 128 + SIGINT;
}

} // namespace

int main(int argc, char** argv) try {
    int seconds = 0;
    if (std::istringstream text{argc == 4 ? argv[2] : ""}; !(text >> seconds) || !text.eof() || seconds < 1) {
        std::cerr << "usage: cron URL SECONDS COMMAND\n";
        return 2;
    }
    const std::string command = argv[3];

    distlock::pool redis{argv[1]};
    distlock::redis_lock turn{redis, "cron:" + command, {.min_hold = std::chrono::seconds{seconds}}};
    int status = 0;
    while (!was_interrupted(status)) {
        // NOLINTNEXTLINE(bugprone-command-processor): the command is the user's own, and meant for a shell
        distlock::while_held(turn, {}, [&](const std::stop_token&) { status = std::system(command.c_str()); });
    }
    return 128 + SIGINT;
} catch (const std::exception& trouble) {
    std::cerr << trouble.what() << '\n';
    return 1;
}
