// SPDX-License-Identifier: MIT
#pragma once

#include "support/admin.hpp"
#include "support/net.hpp"
#include "support/process.hpp"
#include "support/temp_dir.hpp"

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <string>
#include <vector>

namespace distlock::test {

struct redis_server_options {
    /// Added to the command line; they override the options that are set here.
    std::vector<std::string> args{};
    /// Makes the server a node of a cluster.
    bool cluster = false;
    /// Allows the server's wall clock to be changed with set_clock_offset().
    bool movable_clock = false;
    /// The port accepts only TLS; `args` names the certificates (support/certificates.hpp).
    bool tls = false;
    /// The program and its first arguments, separated by spaces. If empty: $DISTLOCK_REDIS_SERVER, or redis-server if
    /// that is not set.
    std::string program{};
};

/// A real redis-server for one test: in a new directory, on a Unix socket and on a free port of 127.0.0.1, without
/// persistence. The constructor returns when the server is up, and the destructor ends it.
///
/// The constructor throws std::runtime_error, with the server's log, if no server can be started.
class redis_server {
public:
    explicit redis_server(redis_server_options options = {});
    redis_server(const redis_server&) = delete;
    redis_server& operator=(const redis_server&) = delete;
    ~redis_server();

    pid_t pid() const noexcept { return process_.pid(); }
    bool is_running() { return process_.is_running(); }
    int port() const noexcept { return port_; }
    std::filesystem::path socket_path() const { return dir_.path() / "redis.sock"; }
    std::filesystem::path dir() const { return dir_.path(); }
    /// URLs for hiredis_connection.
    std::string url_tcp() const {
        return (options_.tls ? "rediss://127.0.0.1:" : "redis://127.0.0.1:") + std::to_string(port_);
    }
    std::string url_unix() const { return "unix://" + socket_path().string(); }
    admin connect_admin() const { return admin{socket_path()}; }
    /// Returns the server's log.
    std::string log() const;

    /// Shuts the server down properly. Without persistence its data is lost.
    void stop();
    /// Kills the server, as in a crash.
    void kill9();
    /// Starts the server again after stop() or kill9(), on the same socket and port, with the data that its files have
    /// kept.
    void start();
    enum class data : std::uint8_t { keep, lose };
    /// Restarts the server at once: with all its data, or without, as after a crash without persistence.
    void restart(data what);

    /// Makes this cluster node the master of these slots.
    void serve_slots(int first = 0, int last = 16383) const;

    /// Suspends the process. Connections stay open, and the kernel accepts new ones, but nothing answers.
    void suspend();
    void resume();

    /// Sets how far the running server's wall clock is ahead (or behind) from now on; needs movable_clock.
    void set_clock_offset(std::chrono::milliseconds offset);
    /// Stops the wall clock at this time (since 1970, after 2001) until it is set again; needs movable_clock.
    void stop_clock(std::chrono::microseconds at);

    /// Returns false if the server's program cannot be found, so that a test may skip itself.
    static bool is_available();

private:
    class clock_offset;

    void launch();
    /// Returns false if another program has taken the port.
    bool comes_up();

    temp_dir dir_;
    redis_server_options options_;
    std::unique_ptr<clock_offset> clock_;
    unique_fd reserved_; // keeps the port while the server is down
    unique_fd reserved_bus_;
    int port_ = 0;
    process process_;
};

} // namespace distlock::test
