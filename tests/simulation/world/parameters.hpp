// SPDX-License-Identifier: MIT
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace distlock::simulation {

/// The kinds of faults; each can be switched off by its name.
///
/// loss: requests and replies vanish; cut: connections break before, in the middle of and after a command; delay:
/// messages take longer than the ttl; pause: clients stand still at any step; kill: clients die at any step; crash: the
/// server restarts with its data; wipe: it restarts without its data; failover: a replica that lags takes over; step:
/// the server's clock jumps; drift: clocks run at different rates; flush: the server forgets its scripts; evict: keys
/// vanish; refuse: the server answers LOADING and the like for a while.
inline constexpr std::string_view fault_names[] = {"loss",     "cut",  "delay", "pause", "kill",  "crash", "wipe",
                                                   "failover", "step", "drift", "flush", "evict", "refuse"};

/// Everything that differs from run to run. It is drawn anew for each seed, because fixed values would hide mistakes.
struct parameters {
    explicit parameters(std::uint64_t seed, const std::set<std::string, std::less<>>& without = {});

    static constexpr std::int64_t us = 1'000, ms = 1'000'000, s = 1'000'000'000; // in ns, as all times here

    std::uint64_t seed;
    std::int64_t length = 10 * s;
    std::int64_t peace_at = length; // no new faults from then on
    int clients;
    std::int64_t ttl;
    std::int64_t command_timeout;
    std::int64_t longest_hold;
    std::int64_t longest_rest;
    std::int64_t longest_wait;
    bool extends;
    bool pipelined;
    bool kills_old_connections; // the server lets clients close the connections that they have dropped
    // The network.
    std::int64_t shortest_trip, longest_trip; // one way
    bool has_regions = false; // each client is beside one of several sites, and far away from the others
    double loses_request, loses_reply, cuts, delays;
    std::int64_t longest_delay;
    // The clients.
    double pauses; // per step
    std::int64_t longest_pause;
    double kills;        // per operation
    double switches = 0; // per step, to another thread: for locks that threads share
    std::int64_t client_drift_ppm, server_drift_ppm;
    // The server: how many of each in a run.
    std::int64_t crashes, wipes, failovers, steps, script_flushes, evictions, refusals;
    std::int64_t moves = 0; // to another node, if there are several
    std::int64_t longest_step, longest_downtime, longest_lag;
    bool waits_for_replica = false; ///< there is one even without failovers, and each grant has to reach it

    /// In some runs, stops new faults early, so that a workload can check how soon the lock is acquired again.
    parameters& with_peace_at_times();
    /// Adds moves to another node, for workloads with several nodes.
    parameters& with_moves();

    /// True if nothing goes wrong in this run, except that clocks may drift and scripts may be flushed.
    bool is_calm() const noexcept {
        return loses_request + loses_reply + cuts + delays + pauses + kills == 0.0 &&
               crashes + wipes + failovers + steps + evictions + refusals + moves == 0;
    }

    std::string describe() const;
};

} // namespace distlock::simulation
