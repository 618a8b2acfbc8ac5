// SPDX-License-Identifier: MIT
#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <vector>

namespace chaos {

enum class fault : std::uint8_t {
    kill_worker,    ///< SIGKILL; at the end another one takes its place
    stop_worker,    ///< SIGSTOP and SIGCONT
    cut_worker,     ///< its connections break, and it can connect again at the end
    lose_command,   ///< the next command that it sends is lost, and its connection breaks
    lose_answer,    ///< the answer to its next command is lost, and its connection breaks
    cut_clients,    ///< the server closes all connections
    pause_server,   ///< SIGSTOP and SIGCONT
    restart_server, ///< SIGKILL; at the end it comes back with its data
};
inline constexpr std::array fault_names{"kills",        "stops",        "cuts",          "lost commands",
                                        "lost answers", "CLIENT KILLs", "server pauses", "server restarts"};

/// What can make a server forget a lock. The promise is for one of these at a time, so each has no fault beside it.
enum class upheaval : std::uint8_t { restart_empty, fail_over, crash_master, move_slot };
inline constexpr std::array upheaval_names{"empty restarts", "planned failovers", "crashed masters", "moved slots"};

/// The beginning or the end of a fault.
struct step {
    std::chrono::microseconds at;
    fault what;
    int target; ///< a worker's place, or a server
    bool begins;
};

/// A run is a row of rounds, each with its faults and then an upheaval.
inline constexpr std::chrono::seconds round_length{13};

/// The faults of one round in a run of this length. All are over 3 s before the round's end.
std::vector<step> plan_faults(std::uint64_t seed, std::chrono::seconds duration, int workers, int servers);

} // namespace chaos
