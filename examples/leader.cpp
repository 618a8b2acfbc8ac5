// SPDX-License-Identifier: MIT
//
// leader [URL]: start any number of these programs, and one becomes the leader. When it ends or loses its lease,
// another one takes over.
#include <distlock/pool.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/while_held.hpp>

#include <chrono>
#include <csignal>
#include <iostream>
#include <stop_token>
#include <thread>

void lead(const std::stop_token& over) {
    std::cout << "leading\n" << std::flush;
    while (!over.stop_requested()) {
        std::this_thread::sleep_for(std::chrono::milliseconds{100}); // one step of the leader's work
    }
    std::cout << "leading no more\n" << std::flush;
}

int main(int argc, char** argv) try {
    sigset_t ends{};
    sigaddset(&ends, SIGTERM);
    sigaddset(&ends, SIGINT);
    pthread_sigmask(SIG_BLOCK, &ends, nullptr); // in every thread, so that sigwait() gets them
    const std::stop_source stop;
    std::thread{[ends, source = stop, which = 0]() mutable {
        sigwait(&ends, &which);
        source.request_stop();
    }}.detach();

    distlock::pool redis{argc > 1 ? argv[1] : "redis://127.0.0.1:6379"};
    distlock::redis_lock lock{redis, "leader"};
    while (!stop.stop_requested()) {
        distlock::while_held(lock, stop.get_token(), lead);
    }
    // If the server is away just now, the next leader should not have to wait for the end of our lease.
    return redis.flush(std::chrono::seconds{5}) ? 0 : 1;
} catch (const std::exception& trouble) {
    std::cerr << trouble.what() << '\n';
    return 1;
}
