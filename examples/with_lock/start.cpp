// SPDX-License-Identifier: MIT
#include "start.hpp"

#include "complain.hpp"
#include "exit_code.hpp"
#include "message.hpp"

#include <sys/prctl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <system_error>

namespace with_lock {

pid_t start(std::vector<std::string> command, const lock_environment& lock, const sigset_t& blocked, int socket) {
    setenv("DISTLOCK_KEY", lock.key.c_str(), 1);
    if (lock.fence > 0) {
        setenv("DISTLOCK_FENCE", std::to_string(lock.fence).c_str(), 1);
    } else {
        unsetenv("DISTLOCK_FENCE"); // it would be another lock's
    }
    std::vector<char*> arguments(command.size() + 1); // the last one is null
    std::ranges::transform(command, arguments.begin(), [](std::string& each) { return each.data(); });

    const auto parent = getpid();
    const auto child = fork();
    if (child < 0) {
        const int why = errno;
        say(last_word::not_run, socket);
        throw std::system_error{why, std::generic_category(), "fork"};
    }
    if (child > 0) {
        return child;
    }
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent) { // the parent died before prctl() took effect
        _exit(exit_code::trouble);
    }
    sigprocmask(SIG_SETMASK, &blocked, nullptr);
    execvp(arguments[0], arguments.data());
    const int why = errno;
    std::signal(SIGPIPE, SIG_IGN);   // nobody may read stderr any more
    std::signal(SIGTTOU, SIG_IGN);   // with "stty tostop", the message would suspend with_lock before its release
    say(last_word::not_run, socket); // first, because writing to stderr blocks if nobody reads it
    complain(command[0] + ": " + std::generic_category().message(why));
    _exit(why == ENOENT ? exit_code::not_found : exit_code::cannot_run);
}

} // namespace with_lock
