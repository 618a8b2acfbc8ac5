// SPDX-License-Identifier: MIT
//
// What all groups need: rows of figures, comparisons, and servers near and far.
#pragma once

#include "support/child_process.hpp"
#include "support/redis_server.hpp"

#include <array>
#include <chrono>
#include <cstddef>
#include <functional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace distlock::bench {

using namespace std::chrono_literals;
using steady = std::chrono::steady_clock;

struct figure {
    std::string column;
    double value;
};
using figures = std::vector<figure>;
using measurement = std::function<figures()>;

/// Adds a row. Its name is "<group>/<row>", or "<group>/<table>/<row>" if the group has several tables.
void add(const std::string& name, measurement measure);

void add_free();
void add_threads();
void add_turns();
void add_policies();
void add_picture();
void add_scale();
void add_free_coroutine();
void add_coroutines();

double median(std::vector<double> values);
double value_of(const figures& all, std::string_view column);
inline double in_ms(steady::duration time) { return std::chrono::duration<double, std::milli>{time}.count(); }
inline double in_us(steady::duration time) { return 1000 * in_ms(time); }
inline double in_seconds(steady::duration time) { return in_ms(time) / 1000; }

steady::duration time_of(const auto& work) {
    const auto began = steady::now();
    work();
    return steady::now() - began;
}

/// The median of each figure, over several batches.
figures medians(int batches, const measurement& measure);

struct ratio {
    std::string column;
    std::string of;
};
/// The medians of the subject's figures, and of their ratios to those of the base. The two take turns, because a
/// machine's speed changes from one second to the next.
figures compare(int batches, const measurement& base, const measurement& subject, const std::vector<ratio>& ratios);

using servers = std::span<const test::redis_server>;
/// Three servers, which all rows share.
servers masters();
inline servers one_server() { return masters().first(1); }
inline const test::redis_server& the_server() { return masters().front(); }

/// What the servers and this process have used so far.
struct usage {
    double reads = 0;
    double octets = 0; ///< from clients
    double server_us = 0;
    double client_us = 0;

    static usage of(servers these);
    usage operator-(const usage& earlier) const;
};

/// The octets that this process has allocated and not freed.
double heap_in_use();

/// A proxy that puts a server 2 ms away. It is a process, so that it shares no allocator and no thread with the lock.
class far_away {
public:
    explicit far_away(const test::redis_server& server);

    std::string url() const { return "redis://127.0.0.1:" + std::to_string(port()); }
    int port() const { return test::port_of(door_); }
    /// A little more than 2 ms, because the proxy has to wake up twice.
    double round_trip_ms() const;

private:
    test::unique_fd door_ = test::listen_tcp(0);
    test::child_process proxy_;
};

} // namespace distlock::bench
