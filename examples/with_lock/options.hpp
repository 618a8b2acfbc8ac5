// SPDX-License-Identifier: MIT
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace with_lock {

/// What the command line says.
struct options {
    /// With `list`, a pattern.
    std::string key;
    /// The program and its arguments.
    std::vector<std::string> command;
    std::string url = "redis://127.0.0.1:6379";
    /// The server without its password, for messages. hold() sets it.
    std::string address;
    /// For TLS: the authorities to trust instead of the system's.
    std::string tls_ca;
    /// For TLS: our own certificate, and its private key if that is in another file.
    std::string tls_certificate;
    std::string tls_key;
    /// For TLS: the name that the server's certificate must have; empty: the host of the URL.
    std::string tls_name;
    std::chrono::milliseconds ttl = std::chrono::seconds{30};
    /// The lock stays taken for this long, however soon the command ends.
    std::chrono::milliseconds min_hold{0};
    /// How long to wait for the lock; for ever if not set.
    std::optional<std::chrono::milliseconds> wait;
    /// The exit code when another owner has kept the lock.
    int conflict_exit_code = 1;
    /// Commands that share the lock run together.
    bool shared = false;
    /// How many commands run at once; 0: one, as usual.
    std::int64_t permits = 0;
    /// What to do instead of running a command: one at most.
    /// @{
    bool inspect = false;
    bool list = false;
    bool force_release = false;
    /// @}
    /// Their output is for scripts.
    bool json = false;
    /// The holder to free; empty: the only one.
    std::string token;
};

/// The options, or else the exit code: 0 after --help, 125 after a message about bad usage.
struct command_line {
    std::optional<options> chosen;
    int exit_code = 0;
};

command_line parse(int argc, char** argv);

} // namespace with_lock
