// SPDX-License-Identifier: MIT
//
// Threads that share a connection, and use one read_write_lock.
#include "benchmarks.hpp"

#include "support/fault_proxy.hpp"
#include "support/redis_server.hpp"

#include "distlock/hiredis.hpp"
#include "distlock/read_write_lock.hpp"

#include <benchmark/benchmark.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <mutex>
#include <shared_mutex>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

namespace distlock::bench {
namespace {

using namespace std::chrono_literals;
using clock = std::chrono::steady_clock;
constexpr auto length = 3s;

/// They lock again and again, for 1 ms each time. One lock in ten is for writing.
void readers_and_writers(benchmark::State& state, int clients) {
    const test::redis_server server;
    auto admin = server.connect_admin();
    hiredis_connection redis{server.url_unix()};
    struct record {
        std::size_t cycles = 0;
        clock::duration longest_wait{0};
    };
    std::vector<record> of(static_cast<std::size_t>(clients));
    std::atomic<int> writers{0};
    std::atomic<bool> is_wrong{false};
    for ([[maybe_unused]] auto _ : state) {
        const auto end = clock::now() + length;
        std::vector<std::jthread> threads;
        for (std::size_t me = 0; me < of.size(); ++me) {
            threads.emplace_back([&, me] {
                read_write_lock lock{redis, "bench:shared", {.ttl = 60s}};
                for (std::size_t turn = me; clock::now() < end; ++turn) {
                    const bool writes = turn % 10 == 0;
                    const auto asked = clock::now();
                    std::unique_lock alone{lock, std::defer_lock};
                    std::shared_lock together{lock, std::defer_lock};
                    writes ? alone.lock() : together.lock();
                    auto& mine = of[me];
                    mine.longest_wait = std::max(mine.longest_wait, clock::now() - asked);
                    ++mine.cycles;
                    writers += writes ? 1 : 0;
                    std::this_thread::sleep_for(1ms);
                    is_wrong = is_wrong || writers != (writes ? 1 : 0);
                    writers -= writes ? 1 : 0;
                }
            });
        }
    }
    if (is_wrong) {
        throw std::logic_error{"somebody was inside with a writer"};
    }
    std::size_t cycles = 0;
    clock::duration longest{0};
    for (const auto& each : of) {
        cycles += each.cycles;
        longest = std::max(longest, each.longest_wait);
    }
    double commands = 0;
    for (const auto* const name : {"evalsha", "eval", "blpop", "set"}) {
        commands += static_cast<double>(admin.calls()[name]);
    }
    state.counters[column::per_second] = static_cast<double>(cycles) / std::chrono::duration<double>{length}.count();
    state.counters[column::commands] = commands / static_cast<double>(cycles);
    state.counters[column::longest_wait] = std::chrono::duration<double, std::milli>{longest}.count();
}

/// Measures how many round trips it takes until all readers have entered after a writer.
void readers_behind_a_writer(benchmark::State& state, int readers) {
    constexpr auto round_trip = 10ms;
    const test::redis_server server;
    test::fault_proxy network{server};
    network.on(test::at_command::every(), test::fault::delay_reply(round_trip));
    hiredis_connection redis{network.url_unix()};
    read_write_lock writer{redis, "bench:shared", {.ttl = 60s}};
    std::vector<double> trips;
    for ([[maybe_unused]] auto _ : state) {
        writer.lock();
        std::vector<std::jthread> threads;
        for (int i = 0; i < readers; ++i) {
            threads.emplace_back([&] {
                read_write_lock lock{redis, "bench:shared", {.ttl = 60s}};
                const std::shared_lock reads{lock};
            });
        }
        std::this_thread::sleep_for(500ms); // until all of them wait
        const auto released = clock::now();
        writer.unlock();
        threads.clear();
        trips.push_back(std::chrono::duration<double>{clock::now() - released} / round_trip);
    }
    state.counters[column::trips] = percentile(trips, 50);
}

} // namespace

void register_shared() {
    for (const int readers : {10, 100, 1000}) {
        const auto name = std::to_string(readers) + " readers behind a writer, 10 ms away";
        benchmark::RegisterBenchmark(name.c_str(), readers_behind_a_writer, readers)->Iterations(5);
    }
    for (const int clients : {1, 10, 100}) {
        const auto name = std::to_string(clients) + " clients, 90 % readers, 1 ms inside";
        benchmark::RegisterBenchmark(name.c_str(), readers_and_writers, clients)->Iterations(1);
    }
}

} // namespace distlock::bench
