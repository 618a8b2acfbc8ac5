// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/reply.hpp"

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

struct redisContext;

namespace distlock::test {

/// A client with which tests inspect a server: plain blocking hiredis, without any code of the library under test
/// except its reply. Connects at the first command, and again after an error. Signals do not interrupt it. Throws
/// std::runtime_error if the connection fails. command() returns the server's error replies; all other functions throw
/// std::runtime_error for them.
class admin {
public:
    explicit admin(std::filesystem::path unix_socket, std::chrono::milliseconds timeout = std::chrono::seconds{10});
    explicit admin(int tcp_port, std::chrono::milliseconds timeout = std::chrono::seconds{10});
    admin(admin&&) noexcept;
    admin& operator=(admin&&) noexcept;
    ~admin();

    reply command(const std::vector<std::string>& argv);

    std::optional<std::string> get(const std::string& key);
    /// Without a ttl the key never expires.
    void set(const std::string& key, const std::string& value, std::chrono::milliseconds ttl = {});
    bool del(const std::string& key);
    bool exists(const std::string& key);
    /// In milliseconds; -1 if the key has no ttl, -2 if it does not exist.
    std::int64_t pttl(const std::string& key);
    /// Returns the matching keys, sorted.
    std::vector<std::string> keys(const std::string& pattern = "*");
    void flushall();

    /// How often each command has run since the last reset_calls(), according to INFO commandstats. Names are in lower
    /// case ("evalsha", "client|list"). Commands sent by admin itself are counted too.
    std::map<std::string, std::uint64_t> calls();
    std::uint64_t calls(const std::string& command);
    void reset_calls();

    /// Returns one field of INFO; throws if it is missing.
    std::string info(std::string_view field);
    /// Returns one line for each connected client, including admin.
    std::vector<std::string> client_list();
    /// Disconnects all other clients, and returns how many there were.
    std::int64_t kill_clients();

private:
    struct closer {
        void operator()(redisContext* context) const noexcept;
    };

    void connect();
    reply succeeding(const std::vector<std::string>& argv);

    std::filesystem::path path_;
    int port_ = 0;
    std::chrono::milliseconds timeout_;
    std::unique_ptr<redisContext, closer> context_;
};

} // namespace distlock::test
