// SPDX-License-Identifier: MIT
#pragma once

#include "support/net.hpp"

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <string>
#include <string_view>
#include <vector>

namespace chaos {

/// Nanoseconds of CLOCK_BOOTTIME, which is the same for all processes and goes on while a process is stopped.
using time = std::chrono::nanoseconds;
time now() noexcept;

/// What happened. Workers record the events up to `gave_up`, each for one of its threads. The run itself records the
/// others.
enum class what : std::uint8_t {
    asks,     ///< the thread begins to wait for the lock
    got,      ///< it has the lock; `until` is the end of the lease by the local clock
    holds,    ///< its lease now lasts longer than `got` said: `until`
    releases, ///< it is about to release the lock
    gave_up,  ///< it has stopped waiting, for whatever reason
    killed,
    away,      ///< a worker was stopped or cut off from `until` to now
    late,      ///< a server has just sent a reply that was due at `until`
    restarted, ///< a server was down from `until` to now
    forgot,    ///< the same, and it may have lost its data
    left,      ///< a server still has a key of the lock; `until` is when it expires, or 0 for never
};

struct event {
    time at;
    int who; ///< number of the worker, or of the server
    int thread;
    chaos::what what;
    time until{0};
    std::uint64_t fence = 0;

    bool operator==(const event&) const = default;
};

/// "12.3450 s: worker 7.0 got the lock, number 123, until 17.2950 s", times counted from `start`.
std::string to_text(const event& shown, time start);

/// Records what one process sees. Each event is in the file when the call returns, so a kill loses nothing.
class recorder {
public:
    recorder(const std::filesystem::path& file, int who);

    void operator()(what happened, int thread = 0, time until = {}, std::uint64_t fence = 0) const;

private:
    distlock::test::unique_fd file_;
    int who_;
};

/// All events from the files `*.history` in this folder, in the order of their times.
std::vector<event> read_history(const std::filesystem::path& folder);

} // namespace chaos
