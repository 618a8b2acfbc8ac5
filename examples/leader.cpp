// SPDX-License-Identifier: MIT
//
// leader [URL]: start any number of these programs, and one becomes the leader. When it ends or loses its lease,
// another one takes over.
#include <distlock/distlock.hpp>
#include <distlock/pool.hpp>

#include <chrono>
#include <csignal>
#include <iostream>
#include <system_error>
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
    std::stop_source stop;
    std::thread{[=, which = 0]() mutable {
        sigwait(&ends, &which);
        stop.request_stop();
    }}.detach();

    distlock::pool redis{argc > 1 ? argv[1] : "redis://127.0.0.1:6379"};
    distlock::watchdog watchdog{redis};
    distlock::redis_lock lock{redis, "leader", {.watchdog = &watchdog, .give_up_after = distlock::unlimited}};
    while (!stop.stop_requested()) {
        distlock::while_held(lock, stop.get_token(), lead);
    }
    // If the server is away just now, nobody would repeat the release, and the next leader would have to wait for the ttl.
    const auto enough = std::chrono::steady_clock::now() + std::chrono::seconds{5};
    std::error_code ec;
    for (lock.release(ec); ec && ec != distlock::errc::not_held; lock.release(ec)) {
        if (std::chrono::steady_clock::now() >= enough) {
            throw std::system_error{ec, "release " + lock.last_error()};
        }
        std::this_thread::sleep_for(std::chrono::milliseconds{100});
    }
} catch (const std::exception& trouble) {
    std::cerr << trouble.what() << '\n';
    return 1;
}
