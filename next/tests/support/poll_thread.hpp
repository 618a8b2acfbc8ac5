// SPDX-License-Identifier: MIT
#pragma once

#include "support/net.hpp"

#include <poll.h>

#include <condition_variable>
#include <functional>
#include <mutex>
#include <thread>
#include <vector>

namespace distlock::test {

/// A thread with a poll loop, for test servers. The server does all its work on this thread; other threads use run().
class poll_thread {
public:
    using clock = outbox::clock;

    /// Adds the descriptors to wait for, and makes `wake` earlier if something is due before.
    using prepare = std::function<void(std::vector<pollfd>& watched, clock::time_point& wake)>;
    /// Called when something may have happened. Does everything that is possible without waiting.
    using step = std::function<void()>;

    poll_thread(prepare what_to_wait_for, step what_to_do);
    poll_thread(const poll_thread&) = delete;
    poll_thread& operator=(const poll_thread&) = delete;
    ~poll_thread();

    /// Runs `task` on the thread, and waits until it is done.
    void run(std::function<void()> task);

private:
    void loop();
    void poke() const;

    prepare prepare_;
    step step_;
    unique_fd wakeup_;
    std::mutex mutex_;
    std::condition_variable done_;
    std::function<void()> task_;
    bool stop_ = false;
    std::mutex one_caller_;
    std::thread thread_;
};

/// The two listening sockets of a test server: a Unix socket and a port of 127.0.0.1.
class doors {
public:
    explicit doors(std::filesystem::path socket_path);

    void open();
    /// New clients are refused from now on.
    void close();
    void watch(std::vector<pollfd>& watched) const;
    /// Accepts the next waiting client. Returns an empty descriptor if there is none.
    unique_fd next();

    const std::filesystem::path& socket_path() const noexcept { return path_; }
    int port() const noexcept { return port_; }

private:
    std::filesystem::path path_;
    unique_fd reserved_ = reserve_port(); // keeps the port while the sockets are closed
    int port_ = port_of(reserved_);
    unique_fd unix_;
    unique_fd tcp_;
};

} // namespace distlock::test
