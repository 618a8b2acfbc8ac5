// SPDX-License-Identifier: MIT
#pragma once

#include "support/server_test.hpp"
#include "support/stub_server.hpp"

#include "distlock/distlock.hpp"
#include "distlock/pool.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock::test {

using namespace std::chrono_literals;

/// For tests in which no time-out may run out, however busy the machine is.
inline hiredis_options patient() { return {.connect_timeout = 20s, .command_timeout = 20s}; }

/// Passes if `action` throws a std::system_error with this code, whose text has `part` in it.
template <class Action>
::testing::AssertionResult fails_with(Action action, errc code, std::string_view part = {}) {
    try {
        action();
    } catch (const std::system_error& error) {
        return ::testing::AssertionResult{error.code() == code && std::string_view{error.what()}.contains(part)}
               << error.what();
    }
    return ::testing::AssertionFailure() << "nothing was thrown";
}

/// Tries once, and gives the lock back.
template <class Conn>
bool can_lock(Conn& conn, const std::string& key = "k", const lock_options& options = {}) {
    redis_lock lock{conn, key, options};
    return lock.try_lock() && lock.release() == release_outcome::released;
}

/// How a command ends.
template <class Conn>
std::error_code error_of(Conn& conn, std::initializer_list<std::string_view> argv = {"ECHO", "x"}) {
    std::error_code ec;
    run(conn, argv, ec);
    return ec;
}

/// For a stub server that has no INFO, and gives this answer to all else.
inline stub_server::handler always(stub_answer answer) {
    return [answer = std::move(answer)](const resp::argv& argv) {
        return argv[0] == "INFO" ? stub_answer{"-ERR unknown command 'INFO'\r\n"} : answer;
    };
}

/// A test with a server of its own.
class own_server : public ::testing::Test {
protected:
    redis_server server;
    admin control = server.connect_admin();
};

} // namespace distlock::test
