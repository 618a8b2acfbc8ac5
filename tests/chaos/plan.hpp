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

/// The beginning or the end of a fault.
struct step {
    std::chrono::microseconds at;
    fault what;
    int target; ///< a worker's place, or a server
    bool begins;
};

/// The faults of a run of this length. All are over 3 s before its end.
std::vector<step> plan_faults(std::uint64_t seed, std::chrono::seconds duration, int workers, int servers);

} // namespace chaos
