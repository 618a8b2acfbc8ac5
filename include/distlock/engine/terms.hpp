// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/threads.hpp"
#include "distlock/engine/timers.hpp"
#include "distlock/protocol/key_names.hpp"

#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

namespace distlock::inline v0_2::engine {

/// What kind of lease a lock object asks for. It never changes.
struct terms {
    static constexpr std::int64_t room_for_readers = 2'000'000'000;

    std::vector<protocol::key_names> keys; ///< sorted
    std::string owner{};
    std::int64_t room = 1; ///< how many may hold a key together
    milliseconds ttl = std::chrono::seconds{30};
    milliseconds min_hold{0};
    milliseconds max_hold = milliseconds::max(); ///< the ttl for a lease that is not renewed
    milliseconds danger_zone{0};
    int replicas = 0;
    milliseconds replica_timeout{0};
    bool is_renewed = true;
    bool speaks_while_held = true; ///< which takes a loop with a thread
    bool is_fenced = false;
    bool is_observed = false;
};

enum class manner : std::uint8_t {
    once,    ///< ends at the first "busy"
    in_line, ///< waits for its turn
    adopt,   ///< the token has the lock already, or never will
};

/// How one call waits for a lease.
struct request {
    manner how = manner::in_line;
    time_point began{};
    time_point deadline = never;
    milliseconds give_up_after = std::chrono::seconds{10};
    detail::thread_number thread = detail::nobody; ///< that blocks meanwhile, and will own the lease
    bool outlasts_outages = false;                 ///< of a server that has answered before
    bool begins_with_set = true;                   ///< who had to wait last time will probably have to again
    bool looks_at_holder = true;                   ///< SET says "busy" for a key of any type, so a script follows it
};

/// A place in line is a lease too. It is renewed after a third of this.
inline constexpr milliseconds place_ttl{3000};
/// How long waiters leave a server to the owners that it may have forgotten.
inline constexpr milliseconds owners_first_for{2000};

/// Until when we trust a lease that we have asked for at `sent`. The server's clock may be 1 % faster than ours, and it
/// counts in whole milliseconds.
constexpr time_point validity(time_point sent, milliseconds lease) noexcept {
    return sent + lease - duration{lease} / 100 - milliseconds{2};
}

} // namespace distlock::inline v0_2::engine
