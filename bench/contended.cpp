// SPDX-License-Identifier: MIT
//
// Threads that contend for one key. Either each has its own connection and lock object, which compares retry policies,
// or all share one process_lock. Every cell has two halves. In the first, each thread locks again at once: this
// measures cycles per second, and how often the last owner wins again. In the second, the last owner waits until
// another thread has had the lock: this measures the time and the commands that a hand-off costs.
#include "benchmarks.hpp"

#include "support/redis_server.hpp"

#include "distlock/hiredis.hpp"
#include "distlock/process_lock.hpp"
#include "distlock/redis_lock.hpp"
#include "distlock/retry.hpp"

#include <benchmark/benchmark.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <latch>
#include <map>
#include <numeric>
#include <stdexcept>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <type_traits>
#include <utility>
#include <vector>

namespace distlock::bench {
namespace {

using namespace std::chrono_literals;
using clock = std::chrono::steady_clock;
using milliseconds = std::chrono::duration<double, std::milli>;

constexpr auto time_for_a_half = 700ms;
enum class habit : std::uint8_t { asks_again, takes_turns };

struct cell {
    int threads;
    std::chrono::milliseconds section;

    auto operator<=>(const cell&) const = default;
};

struct findings {
    std::vector<double> handoffs; // ms
    double longest_wait = 0;      // ms
    std::size_t cycles = 0;       // all, including those granted after the time was over
    std::size_t in_time = 0;
    std::size_t by_same_thread = 0;
    bool two_inside = false;

    void add(const findings& other) {
        handoffs.insert(handoffs.end(), other.handoffs.begin(), other.handoffs.end());
        longest_wait = std::max(longest_wait, other.longest_wait);
        cycles += other.cycles;
        in_time += other.in_time;
        by_same_thread += other.by_same_thread;
        two_inside |= other.two_inside;
    }
};

/// State that the owners of the lock share. The lock guards it, but it is atomic because the compiler does not know
/// that.
struct blackboard {
    clock::time_point end{}; // the same for all threads, so that none waits for others that have finished
    std::atomic<int> inside{0};
    std::atomic<int> last_owner{-1};
    std::atomic<clock::time_point> given_back{};
};

const hiredis_options patient{.connect_timeout = 10s, .command_timeout = 10s};

/// Connects, and finds out which compare-and-delete command this server has.
void warm_up(hiredis_connection& redis, int me) {
    redis_lock warm{redis, "bench:warm:" + std::to_string(me)};
    warm.lock();
    warm.release();
}

/// The commands that a polling lock sends.
constexpr std::array<const char*, 3> polling_commands{"set", "eval", "evalsha"};
/// The commands that a lock in the queue sends. SET is left out, because the server also counts the SETs in its
/// scripts.
constexpr std::array<const char*, 3> waiting_commands{"eval", "evalsha", "blpop"};

/// Each thread has its own connection and lock object, and waits according to this retry policy.
template <class Retry>
struct each_its_own {
    static constexpr auto& commands = std::is_same_v<Retry, retry::backoff> ? waiting_commands : polling_commands;

    std::string url;
    Retry retry;

    class handle {
    public:
        handle(each_its_own& of, int me)
            : redis_{of.url, patient}
            , lock{redis_, "bench:contended", {.ttl = 60s}, of.retry} {
            warm_up(redis_, me);
        }

    private:
        hiredis_connection redis_;

    public:
        redis_lock<hiredis_connection, Retry> lock;
    };
};

/// All threads share one process_lock.
class one_for_all {
public:
    static constexpr auto& commands = waiting_commands;

    explicit one_for_all(const std::string& url)
        : redis_{url, patient}
        , lock_{redis_, "bench:contended", {.ttl = 60s}} {
        warm_up(redis_, 0);
    }

    struct handle {
        process_lock<redis_lock<hiredis_connection>>& lock;
        handle(one_for_all& of, int)
            : lock{of.shared_} {}
    };

private:
    hiredis_connection redis_;
    redis_lock<hiredis_connection> lock_;
    process_lock<redis_lock<hiredis_connection>> shared_{lock_};
};

template <class Way>
findings contend(Way& way, int me, cell where, habit habits, blackboard& board, std::latch& ready, std::latch& start) {
    findings found;
    typename Way::handle handle{way, me};
    auto& lock = handle.lock;
    ready.count_down();
    start.wait();
    for (bool over = false; !over;) {
        const auto asked = clock::now();
        lock.lock();
        const auto got = clock::now();
        over = got >= board.end;
        found.two_inside |= board.inside.fetch_add(1) != 0;
        found.longest_wait = std::max(found.longest_wait, milliseconds{got - asked}.count());
        ++found.cycles;
        found.in_time += over ? 0 : 1;
        if (const auto last = board.last_owner.exchange(me); last == me) {
            ++found.by_same_thread;
        } else if (last >= 0) {
            found.handoffs.push_back(milliseconds{got - board.given_back.load()}.count());
        }
        board.last_owner.notify_all();
        if (where.section > 0ms) {
            std::this_thread::sleep_for(where.section);
        }
        board.inside.fetch_sub(1);
        board.given_back = clock::now();
        lock.unlock();
        if (habits == habit::takes_turns && !over) { // another owner will follow: no thread leaves early
            board.last_owner.wait(me);
        }
    }
    return found;
}

/// Hand-offs per second with the default policy, for each cell. The other policies are compared with them.
std::map<cell, double>& rates_in_line() {
    static std::map<cell, double> rates;
    return rates;
}

template <class Way>
findings run(const test::redis_server& server, cell where, habit habits, Way& way,
             clock::duration time = time_for_a_half) {
    std::latch ready{where.threads};
    std::latch start{1};
    blackboard board;
    std::vector<findings> each(static_cast<std::size_t>(where.threads));
    auto admin = server.connect_admin();
    {
        std::vector<std::jthread> threads;
        for (int i = 0; i < where.threads; ++i) {
            threads.emplace_back(
                [&, i] { each[static_cast<std::size_t>(i)] = contend(way, i, where, habits, board, ready, start); });
        }
        ready.wait();
        admin.reset_calls();
        board.end = clock::now() + time;
        start.count_down();
    }
    findings all;
    for (const auto& one : each) {
        all.add(one);
    }
    if (all.two_inside) {
        throw std::logic_error{"two threads were inside at once"};
    }
    return all;
}

/// The median time, in ms, of a hand-off without a lock: one client pushes, and another one, blocked in BLPOP, wakes up
/// and sends a SET. Each hand-off follows a pause as long as a section, because a thread that has slept wakes up
/// slowly.
double raw_hand_off(const std::string& url, std::chrono::milliseconds section) {
    constexpr int rounds = 301;
    const auto run = [](hiredis_connection& redis, std::initializer_list<std::string_view> words) {
        std::error_code ec;
        redis.execute({words.begin(), words.size()}, lease_clock::now() + 10s, ec);
    };
    hiredis_connection redis{url, patient};
    std::atomic<clock::time_point> pushed{};
    std::atomic<int> done{0};
    std::vector<double> times;
    const std::jthread waiter{[&] {
        hiredis_connection own{url, patient};
        for (int i = 0; i < rounds; ++i) {
            run(own, {"BLPOP", "bench:raw:list", "0"});
            run(own, {"SET", "bench:raw:lock", "token", "PX", "60000"});
            times.push_back(milliseconds{clock::now() - pushed.load()}.count());
            done = i + 1;
            done.notify_one();
        }
    }};
    for (int i = 0; i < rounds; ++i) {
        std::this_thread::sleep_for(section + 200us); // by then the waiter is blocked in BLPOP
        pushed = clock::now();
        run(redis, {"RPUSH", "bench:raw:list", "1"});
        while (done.load() == i) {
            done.wait(i);
        }
    }
    return percentile(times, 50);
}

template <class Names>
double lock_commands(test::admin& admin, const Names& names) {
    const auto calls = admin.calls();
    double sum = 0;
    for (const auto* name : names) {
        if (const auto of = calls.find(name); of != calls.end()) {
            sum += static_cast<double>(of->second);
        }
    }
    return sum;
}

/// `make` takes the server's URL and returns the Way.
template <class Make>
void contended(benchmark::State& state, cell where, Make make, bool is_default) {
    const test::redis_server server;
    auto admin = server.connect_admin();
    auto way = make(server.url_unix());
    findings again;
    findings turns;
    for ([[maybe_unused]] auto _ : state) {
        again = run(server, where, habit::asks_again, way);
        turns = run(server, where, habit::takes_turns, way);
        state.SetIterationTime(2 * std::chrono::duration<double>{time_for_a_half}.count());
    }
    const auto per_second = [](const findings& of) {
        return static_cast<double>(of.in_time) / std::chrono::duration<double>{time_for_a_half}.count();
    };
    if (is_default) {
        rates_in_line()[where] = per_second(turns);
    }
    state.counters[column::commands] =
        lock_commands(admin, decltype(way)::commands) / static_cast<double>(turns.cycles);
    state.counters[column::per_second] = per_second(again);
    state.counters[column::same_thread] =
        100 * static_cast<double>(again.by_same_thread) / static_cast<double>(again.cycles);
    state.counters[column::handoffs] = per_second(turns);
    if (const auto reference = rates_in_line().find(where); reference != rates_in_line().end()) {
        state.counters[column::handoffs_to_default] = per_second(turns) / reference->second;
    }
    state.counters[column::handoff_p50] = percentile(turns.handoffs, 50);
    state.counters[column::handoff_to_raw] =
        percentile(turns.handoffs, 50) / raw_hand_off(server.url_unix(), where.section);
    state.counters[column::handoff_p99] = percentile(turns.handoffs, 99);
    state.counters[column::longest_wait] = std::max(again.longest_wait, turns.longest_wait);
}

/// One thread waits for another one that holds the lock for 500 ms, with the default policy.
void one_waiter(benchmark::State& state) {
    const test::redis_server server;
    auto admin = server.connect_admin();
    each_its_own<retry::backoff> way{server.url_unix(), {}};
    findings turns;
    for ([[maybe_unused]] auto _ : state) {
        turns = run(server, {2, 500ms}, habit::takes_turns, way, 10s);
    }
    state.counters[column::commands] = lock_commands(admin, way.commands) / static_cast<double>(turns.cycles);
    state.counters[column::handoff_p50] = percentile(turns.handoffs, 50);
    state.counters[column::handoff_p99] = percentile(turns.handoffs, 99);
}

/// One point of bench/picture: `waiters` threads wait while one holds the lock for 1 ms. This runs for 3 s, because
/// pollers that start together need time to spread.
template <class Make>
void crowd(benchmark::State& state, int waiters, Make make) {
    const test::redis_server server;
    auto admin = server.connect_admin();
    auto way = make(server.url_unix());
    findings turns;
    for ([[maybe_unused]] auto _ : state) {
        turns = run(server, {waiters + 1, 1ms}, habit::takes_turns, way, 3s);
    }
    state.counters[column::commands] =
        lock_commands(admin, decltype(way)::commands) / static_cast<double>(turns.cycles);
    state.counters[column::handoff_mean] =
        std::accumulate(turns.handoffs.begin(), turns.handoffs.end(), 0.0) / static_cast<double>(turns.handoffs.size());
    state.counters[column::longest_wait] = turns.longest_wait;
}

/// Calls add(name, make) for each line of the picture; `make` takes the server's URL and returns the Way.
void for_the_picture(auto add) {
    const auto add_poller = [&](std::string_view name, auto retry) {
        add(name, [retry](const std::string& url) { return each_its_own<decltype(retry)>{url, retry}; });
    };
    add_poller("poll 200 ms", retry::sleep{200ms});
    add_poller("poll 20 ms", retry::sleep{20ms});
    add_poller("poll 1 ms", retry::sleep{1ms});
    add_poller("redis_lock", retry::backoff{});
    add("process_lock", [](const std::string& url) { return one_for_all{url}; });
}

} // namespace

void register_contended() {
    for_the_picture([](std::string_view name, auto make) {
        for (int waiters = 2; waiters <= 256; waiters *= 2) {
            const auto title = std::to_string(waiters) + " waiters: " + std::string{name};
            benchmark::RegisterBenchmark(title.c_str(), crowd<decltype(make)>, waiters, make)->Iterations(1);
        }
    });
    benchmark::RegisterBenchmark("2 threads, 500 ms inside: in line", one_waiter)->Iterations(1);
    for (const int threads : {2, 8, 64}) {
        for (const auto section : {0ms, 1ms}) {
            const cell where{threads, section};
            const auto add_way = [&](std::string_view how, auto make, bool is_default = false) {
                const auto name = std::to_string(threads) + " threads, " + std::to_string(section.count()) +
                                  " ms inside: " + std::string{how};
                benchmark::RegisterBenchmark(name.c_str(), contended<decltype(make)>, where, make, is_default)
                    ->Iterations(1)
                    ->UseManualTime();
            };
            const auto add = [&](std::string_view policy, auto retry, bool is_default = false) {
                add_way(
                    policy, [retry](const std::string& url) { return each_its_own<decltype(retry)>{url, retry}; },
                    is_default);
            };
            add("in line, the default", retry::backoff{}, true);
            add("spin", retry::spin{});
            add("yield", retry::yield{});
            add("sleep 1 ms", retry::sleep{1ms});
            add("sleep 20 ms", retry::sleep{20ms});
            add("sleep 200 ms", retry::sleep{200ms});
            add("spin 600 ms, then yield", retry::switch_after{600ms, retry::spin{}, retry::yield{}});
            add("yield 600 ms, then sleep 200 ms", retry::switch_after{600ms, retry::yield{}, retry::sleep{200ms}});
            add_way("process_lock", [](const std::string& url) { return one_for_all{url}; });
        }
    }
}

} // namespace distlock::bench
