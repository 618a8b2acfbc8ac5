// SPDX-License-Identifier: MIT
#include "supervisor.hpp"

#include "complain.hpp"
#include "descendants.hpp"
#include "exit_code.hpp"

#include <poll.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <csignal>
#include <exception>
#include <system_error>

namespace with_lock {
namespace {

int supervise(const options& chosen, int socket, const sigset_t& blocked, const release_function& release) {
    try {
        return supervision{chosen, socket, blocked, release}.run();
    } catch (const std::exception& trouble) {
        signal_descendants({SIGKILL});
        complain(trouble.what());
        return raise(SIGKILL); // the parent knows what to do then
    }
}

/// Waits for its end, and wakes it whenever somebody suspends it. Returns its status.
int reap(pid_t process) {
    int status = 0;
    while (waitpid(process, &status, WUNTRACED) > 0 && WIFSTOPPED(status)) {
        kill(process, SIGCONT);
    }
    return status;
}

} // namespace

supervisor::supervisor(const options& chosen, const release_function& release) {
    std::array<int, 2> ends{};
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends.data()) != 0) {
        throw std::system_error{errno, std::generic_category(), "socketpair"};
    }
    keep_descendants(); // in case somebody kills it
    socket_ = ends[0];
    sigset_t all{};
    sigset_t blocked{};
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, &blocked); // so that no signal ends or suspends the new process
    process_ = fork();
    if (process_ == 0) {
        close(ends[0]);
        _exit(supervise(chosen, ends[1], blocked, release));
    }
    sigprocmask(SIG_SETMASK, &blocked, nullptr);
    close(ends[1]);
    if (process_ < 0) {
        throw std::system_error{errno, std::generic_category(), "fork"};
    }
}

supervisor::~supervisor() {
    close(socket_);
    if (!has_ended_) {
        reap(process_);
    }
}

void supervisor::tell(const message& news) const {
    // If the supervisor is gone, wait() says why. If its socket is full, somebody may have suspended it.
    while (send(socket_, &news, sizeof news, MSG_NOSIGNAL | MSG_DONTWAIT) < 0 && errno == EAGAIN) {
        kill(process_, SIGCONT);
        pollfd room{socket_, POLLOUT, 0};
        poll(&room, 1, 100);
    }
}

bool supervisor::ends_within(std::chrono::milliseconds time) const {
    kill(process_, SIGCONT); // while it is suspended, it could not end the command
    pollfd end{socket_, POLLIN, 0};
    return poll(&end, 1, static_cast<int>(time.count())) > 0;
}

last_word supervisor::read_last_word() {
    const auto read = [&] { return recv(socket_, &said_, sizeof said_, MSG_DONTWAIT) > 0; };
    if (!read()) {
        read(); // if it has left a message of ours unread, ECONNRESET comes first
    }
    return said_.word;
}

int supervisor::wait() {
    const int status = reap(process_);
    has_ended_ = true;
    if (WIFEXITED(status)) {
        return WEXITSTATUS(status);
    }
    if (said_.word == last_word::ended) {
        return said_.exit_code;
    }
    const auto spared_until = distlock::lease_clock::now() + time_to_release;
    while (has_children()) {
        signal_descendants({SIGKILL}, distlock::lease_clock::now() < spared_until);
        usleep(10'000);
    }
    was_killed_ = true;
    return exit_code::trouble;
}

} // namespace with_lock
