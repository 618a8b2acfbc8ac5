// SPDX-License-Identifier: MIT
#pragma once

#include "support/eventually.hpp"
#include "support/poll_thread.hpp"
#include "support/resp.hpp"
#include "support/temp_dir.hpp"

#include "distlock/reply.hpp"

#include <chrono>
#include <condition_variable>
#include <functional>
#include <list>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

namespace distlock::test {

/// How a stub server answers a command: exactly these octets, and how they are sent.
struct stub_answer {
    std::string bytes;
    /// The time before the first octet.
    std::chrono::milliseconds delay{0};
    /// If not zero: sends one octet at a time, with this much time in between.
    std::chrono::milliseconds drip{0};
    outbox::then after = outbox::then::nothing;
    /// If not empty: sent after `bytes`, again and again.
    std::string endless{};

    stub_answer(std::string octets) // NOLINT(google-explicit-constructor): octets are an answer
        : bytes{std::move(octets)} {}
    stub_answer(const char* octets) // NOLINT(google-explicit-constructor)
        : bytes{octets} {}
    stub_answer(const reply& value) // NOLINT(google-explicit-constructor)
        : bytes{resp::encode(value)} {}

    static stub_answer dripping(std::string octets, std::chrono::milliseconds interval);
    static stub_answer delayed(std::string octets, std::chrono::milliseconds by);
    /// Closes the connection after the octets.
    static stub_answer last(std::string octets);
    /// Sends no answer, neither now nor later.
    static stub_answer silence();
    /// Announces a string of 300 MiB, and then sends octets without end.
    static stub_answer huge_string();
    /// Announces an array of 2^32-1 elements, and then sends elements without end.
    static stub_answer huge_array();
    /// Arrays within arrays, `depth` levels deep.
    static stub_answer nested(std::size_t depth);
    /// Sends digits without end, so the line is never complete.
    static stub_answer endless_line();
};

/// A server whose answers come from a function, on a Unix socket and a port of 127.0.0.1. It imitates servers that are
/// not available here, or that misbehave. The function runs on the server's thread, for one command at a time.
class stub_server {
public:
    using handler = std::function<stub_answer(const resp::argv&)>;

    /// Every client receives `greeting` before it sends anything.
    explicit stub_server(handler answer, std::string greeting = {});
    stub_server(const stub_server&) = delete;
    stub_server& operator=(const stub_server&) = delete;
    ~stub_server();

    int port() const noexcept { return doors_.port(); }
    std::string url_tcp() const { return "redis://127.0.0.1:" + std::to_string(port()); }
    std::string url_unix() const { return "unix://" + doors_.socket_path().string(); }
    std::filesystem::path socket_path() const { return doors_.socket_path(); }

    /// All commands received so far, over all connections.
    std::vector<resp::argv> commands() const;
    std::size_t connections() const;
    bool wait_for_commands(std::size_t count, std::chrono::milliseconds limit = patience) const;

private:
    struct session {
        unique_fd client;
        std::string input{};
        outbox output{};
        bool silent = false;
    };

    void prepare(std::vector<pollfd>& watched, poll_thread::clock::time_point& wake);
    void step();
    bool serve(session& one);
    static void queue(session& one, const stub_answer& what);

    handler answer_;
    std::string greeting_;
    temp_dir dir_;
    doors doors_;
    std::list<session> sessions_;

    mutable std::mutex mutex_; // guards the members below; all others belong to the thread
    mutable std::condition_variable changed_;
    std::vector<resp::argv> commands_;
    std::size_t connections_ = 0;

    poll_thread thread_; // last, because it starts when all other members exist
};

} // namespace distlock::test
