// SPDX-License-Identifier: MIT
//
// Threads or processes that lock and unlock in a loop.
#pragma once

#include "rig.hpp"

#include <distlock/pool.hpp>

#include <functional>
#include <memory>
#include <string>
#include <utility>

namespace distlock::bench {

struct contender {
    std::function<void()> lock;
    std::function<void()> unlock;
    int weight = 1; ///< how much of the contest's room it takes
};

template <class Lock>
contender contender_for(const std::shared_ptr<Lock>& it) {
    return {[it] { it->lock(); }, [it] { it->unlock(); }};
}

/// A contender with a new lock, which is made from these arguments.
template <class Lock, class... Arguments>
contender contender_with(Arguments&&... arguments) {
    return contender_for(std::make_shared<Lock>(std::forward<Arguments>(arguments)...));
}

template <class Conn>
struct own_connection {
    Conn connection;
};

/// A lock with a connection of its own, as a process has it.
template <class Lock, class Conn = pool<>>
struct connected : private own_connection<Conn>, Lock {
    explicit connected(const auto& url, const auto&... arguments)
        : own_connection<Conn>{Conn{url}}
        , Lock{own_connection<Conn>::connection, arguments...} {}
};

struct contest {
    /// Is called in each thread or process, with its number.
    std::function<contender(int)> make;
    int contenders = 8;
    bool are_processes = false;
    steady::duration hold = 0ms;
    /// The weight that may be inside at once. More than that ends the program.
    int room = 1;
    /// The last owner waits until another thread has had the lock. Otherwise a poller would just keep it.
    bool takes_turns = false;
    steady::duration length = 700ms;
    servers load_on = one_server();

    /// Runs one batch, and returns these of its figures.
    figures run(const std::vector<std::string>& columns) const;
};

/// A contest's figures. A hand-off lasts from an unlock() to the return of the next lock(), and needs a room of 1.
namespace column {
inline constexpr auto turns = "turns a second";
inline constexpr auto hand_off = "hand-off ms";
inline constexpr auto mean_hand_off = "mean hand-off ms";
inline constexpr auto slow_hand_off = "99th percentile ms";
inline constexpr auto longest_wait = "longest wait ms";
inline constexpr auto least_share = "least share %";
inline constexpr auto server_cpu = "server CPU us";
inline constexpr auto client_cpu = "client CPU us"; // only of threads
/// How often the server reads from a client in a turn. Its count of commands would include those of scripts.
inline constexpr auto requests = "requests";
} // namespace column

} // namespace distlock::bench
