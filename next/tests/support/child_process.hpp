// SPDX-License-Identifier: MIT
#pragma once

#include "support/eventually.hpp"
#include "support/net.hpp"
#include "support/process.hpp"

#include <chrono>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

namespace distlock::test {

/// Sends lines of text between a parent and its child. receive() returns nullopt if no line arrives in time, or if the
/// other side is gone.
class message_channel {
public:
    explicit message_channel(unique_fd stream);

    void send(std::string_view line);
    std::optional<std::string> receive(std::chrono::milliseconds limit = patience);

private:
    unique_fd stream_;
    std::string buffer_;
};

/// Forks this process and runs a function in the child, whose result is the exit status. Handlers of atexit() do not
/// run. If the function throws, the status is 255 and the text goes to stderr. The child ends with this object at the
/// latest.
class child_process {
public:
    explicit child_process(const std::function<int(message_channel&)>& body);

    pid_t pid() const noexcept { return process_.pid(); }
    /// The parent's end of the channel to the child.
    message_channel& channel() noexcept { return channel_; }

    void kill9() { process_.kill9(); }
    /// Suspends the child, and returns when it has stopped.
    void suspend() { process_.suspend(); }
    void resume() { process_.resume(); }
    /// Waits for the child's exit status. Returns nullopt if the child does not end within `limit`, or was ended by a
    /// signal.
    std::optional<int> wait(std::chrono::milliseconds limit = patience);

private:
    struct pair {
        unique_fd parent;
        unique_fd child;
    };
    static pair make_pair();
    static pid_t fork_to(pair& ends, const std::function<int(message_channel&)>& body);
    explicit child_process(pair ends, const std::function<int(message_channel&)>& body);

    process process_;
    message_channel channel_;
};

} // namespace distlock::test
