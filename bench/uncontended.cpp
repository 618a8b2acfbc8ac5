// SPDX-License-Identifier: MIT
//
// What the library costs on top of the round trips: the cycle of a lock compared with the same two commands sent by
// hand with hiredis. Both alternate in one process, in short rounds, so that a busy machine disturbs both alike; the
// figures are medians of the rounds.
#include "benchmarks.hpp"

#include "support/fault_proxy.hpp"
#include "support/net.hpp"
#include "support/redis_server.hpp"

#include "distlock/cluster.hpp"
#include "distlock/hiredis.hpp"
#include "distlock/mutex.hpp"
#include "distlock/redis_lock.hpp"
#include "distlock/redlock.hpp"

#include <benchmark/benchmark.h>
#include <hiredis/hiredis.h>

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <memory>
#include <stdexcept>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

namespace distlock::bench {
namespace {

constexpr int rounds = 1001;
constexpr int cycles = 20;

using namespace std::chrono_literals;
using seconds = std::chrono::duration<double>;

/// The two commands that people write by hand: SET NX PX, and a script that compares and deletes.
class raw_pair {
public:
    explicit raw_pair(redisContext* connected)
        : context_{connected, &redisFree} {
        if (!context_ || context_->err != 0) {
            throw std::runtime_error{"the server cannot be reached"};
        }
        const auto loaded = call({"SCRIPT", "LOAD", script});
        if (loaded->type != REDIS_REPLY_STRING) {
            throw std::runtime_error{"the script cannot be loaded"};
        }
        sha1_.assign(loaded->str, static_cast<std::size_t>(loaded->len));
    }

    /// Sends the commands of a redis_lock instead. If it does not wait for the release, the next call reads that reply.
    void cycle_of_a_lock(bool waits) {
        call({"SET", key, token, "NX", "PX", "30000"});
        const auto& release = protocol::hand_over_script;
        send({waits ? "EVALSHA" : "EVAL", waits ? release.sha1 : release.text, "1", key, token,
              "bench:raw:distlock.waiting{bench:raw}", "bench:raw:distlock.asked{bench:raw}"});
        if (waits && receive()->integer != 1) {
            throw std::runtime_error{"a raw cycle has failed"};
        }
    }
    void read_outstanding() { receive(); }

    void cycle() {
        const auto granted = call({"SET", key, token, "NX", "PX", "30000"});
        const auto released = call({"EVALSHA", sha1_, "1", key, token});
        if (granted->type != REDIS_REPLY_STATUS || released->type != REDIS_REPLY_INTEGER || released->integer != 1) {
            throw std::runtime_error{"a raw cycle has failed"};
        }
    }

private:
    static constexpr std::string_view key = "bench:raw";
    static constexpr std::string_view token = "0123456789abcdef0123456789abcdef";
    static constexpr std::string_view script =
        "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";

    struct free_reply {
        void operator()(redisReply* answer) const noexcept { freeReplyObject(answer); }
    };

    template <std::size_t Count>
    std::unique_ptr<redisReply, free_reply> call(const std::string_view (&argv)[Count]) {
        send(argv);
        return receive();
    }

    template <std::size_t Count>
    void send(const std::string_view (&argv)[Count]) {
        std::array<const char*, Count> words;
        std::array<std::size_t, Count> lengths;
        for (std::size_t i = 0; i < Count; ++i) {
            words[i] = argv[i].data();
            lengths[i] = argv[i].size();
        }
        redisAppendCommandArgv(context_.get(), static_cast<int>(Count), words.data(), lengths.data());
        redisBufferWrite(context_.get(), nullptr); // receive() reports errors
        ++outstanding_;
    }

    /// Reads all outstanding replies, and returns the last one.
    std::unique_ptr<redisReply, free_reply> receive() {
        std::unique_ptr<redisReply, free_reply> answer;
        for (; outstanding_ > 0; --outstanding_) {
            void* next = nullptr;
            if (redisGetReply(context_.get(), &next) != REDIS_OK) {
                throw std::runtime_error{context_->errstr};
            }
            answer.reset(static_cast<redisReply*>(next));
        }
        return answer;
    }

    std::unique_ptr<redisContext, decltype(&redisFree)> context_;
    std::string sha1_;
    int outstanding_ = 0;
};

enum class way : std::uint8_t { unix_socket, tcp };
enum class ending : std::uint8_t { release, unlock };

template <class Cycle>
double seconds_per_cycle(Cycle&& cycle) {
    const auto begun = std::chrono::steady_clock::now();
    for (int i = 0; i < cycles; ++i) {
        cycle();
    }
    return seconds{std::chrono::steady_clock::now() - begun}.count() / cycles;
}

std::string url_of(const test::redis_server& server, way how) {
    return how == way::tcp ? server.url_tcp() : server.url_unix();
}

/// Locks and unlocks once. After unlock() the last reply is still unread; compare() reads it outside the measured time.
template <class Lock>
void cycle(Lock& lock, ending end) {
    lock.lock();
    if (end == ending::unlock) {
        lock.unlock();
    } else if (lock.release() != release_outcome::released) {
        throw std::runtime_error{"a cycle has failed"};
    }
}

struct medians {
    double own, rival, ratio;
};

/// Measures the two cycles alternately, and alternates which one comes first.
template <class Own, class Rival, class Afterwards>
medians compare(benchmark::State& state, Own own_cycle, Rival rival_cycle, Afterwards read_outstanding) {
    std::vector<double> rivals;
    std::vector<double> owns;
    std::vector<double> ratios;
    for ([[maybe_unused]] auto _ : state) {
        const bool rival_first = owns.size() % 2 == 0;
        const auto measure_rival = [&] {
            rivals.push_back(seconds_per_cycle(rival_cycle));
            read_outstanding();
        };
        if (rival_first) {
            measure_rival();
        }
        owns.push_back(seconds_per_cycle(own_cycle));
        read_outstanding();
        if (!rival_first) {
            measure_rival();
        }
        ratios.push_back(owns.back() / rivals.back());
        state.SetIterationTime(owns.back());
    }
    return {percentile(owns, 50), percentile(rivals, 50), percentile(ratios, 50)};
}

void report(benchmark::State& state, const medians& all, const char* rival, double target) {
    state.counters[column::per_second] = 1 / all.own;
    char note[96];
    std::snprintf(note, sizeof note, "%.1f us, %s %.1f us; to reach: %.2f, %s", all.own * 1e6, rival, all.rival * 1e6,
                  target, all.ratio <= target ? "reached" : "missed");
    state.SetLabel(note);
}

void uncontended(benchmark::State& state, way how, ending end, double target) {
    const test::redis_server server;
    auto admin = server.connect_admin();
    hiredis_connection redis{url_of(server, how)};
    redis_lock lock{redis, "bench:own"};
    raw_pair raw{how == way::tcp ? redisConnect("127.0.0.1", server.port())
                                 : redisConnectUnix(server.socket_path().c_str())};

    const auto raw_cycle = [&] { raw.cycle(); };
    const auto own_cycle = [&] { cycle(lock, end); };
    seconds_per_cycle(raw_cycle); // the first cycles connect, load the script and find out which native commands exist
    seconds_per_cycle(own_cycle);
    lock.last_release();
    admin.reset_calls();
    const auto all_medians = compare(state, own_cycle, raw_cycle, [&] { lock.last_release(); });

    // The server has counted both kinds of cycle. A raw one sends two commands, which are subtracted below.
    const auto calls = admin.calls();
    const auto count = [&](const char* command) {
        const auto found = calls.find(command);
        return found == calls.end() ? 0.0 : static_cast<double>(found->second);
    };
    const auto all = count("set") + count("eval") + count("evalsha") + count("delex") + count("delifeq");
    const auto ran = static_cast<double>(rounds) * cycles;
    state.counters[column::time_to_raw] = all_medians.ratio;
    state.counters[column::commands] = all / ran - 2;
    report(state, all_medians, "raw", target);
}

/// What the commands of a lock cost without the library: no lock that sends them can be faster.
void commands_alone(benchmark::State& state, ending end) {
    const test::redis_server server;
    raw_pair raw{redisConnectUnix(server.socket_path().c_str())};
    raw.cycle_of_a_lock(false); // loads the script
    const auto all_medians = compare(
        state, [&] { raw.cycle_of_a_lock(end == ending::release); }, [&] { raw.cycle(); },
        [&] { raw.read_outstanding(); });
    state.counters[column::per_second] = 1 / all_medians.own;
    state.counters[column::time_to_raw] = all_medians.ratio;
}

/// Compares two locks, each with its own connection. `ratio` is the column for the ratio of their times.
template <class Lock, class Rival>
void beside(benchmark::State& state, Lock& lock, Rival& rival, ending end, const char* ratio, const char* name,
            double target) {
    const auto own_cycle = [&] { cycle(lock, end); };
    const auto rival_cycle = [&] { cycle(rival, end); };
    const auto read_outstanding = [&] {
        lock.last_release();
        rival.last_release();
    };
    seconds_per_cycle(rival_cycle);
    seconds_per_cycle(own_cycle);
    read_outstanding();
    const auto all_medians = compare(state, own_cycle, rival_cycle, read_outstanding);
    state.counters[ratio] = all_medians.ratio;
    report(state, all_medians, name, target);
}

/// Compares distlock::mutex, which renews itself, with a redis_lock.
void uncontended_mutex(benchmark::State& state, double target) {
    const test::redis_server redis;
    const auto url = redis.url_unix();
    server for_mutex{url};
    mutex own{for_mutex, "bench:own"};
    hiredis_connection for_lock{url};
    redis_lock rival{for_lock, "bench:rival"};
    const auto lock_and_unlock = [](auto& which) {
        which.lock();
        which.unlock();
    };
    const auto own_cycle = [&] { lock_and_unlock(own); };
    const auto rival_cycle = [&] { lock_and_unlock(rival); };
    seconds_per_cycle(own_cycle);
    seconds_per_cycle(rival_cycle);
    const auto all_medians = compare(state, own_cycle, rival_cycle, [] {});
    state.counters[column::time_to_redis_lock] = all_medians.ratio;
    report(state, all_medians, "redis_lock", target);
}

/// Threads that lock without contention, each its own key: all over one connection, compared with one connection each.
void many_threads(benchmark::State& state, int threads, double target) {
    const test::redis_server server;
    hiredis_connection redis{server.url_unix()};
    std::vector<std::unique_ptr<hiredis_connection>> own;
    for (int i = 0; i < threads; ++i) {
        own.push_back(std::make_unique<hiredis_connection>(server.url_unix()));
    }
    const auto all_at_once = [&](auto connection_of) {
        std::vector<std::jthread> running;
        for (int i = 0; i < threads; ++i) {
            running.emplace_back([&connection_of, i] {
                redis_lock lock{connection_of(i), "bench:" + std::to_string(i)};
                for (int n = 0; n < cycles; ++n) {
                    cycle(lock, ending::unlock);
                }
            });
        }
    };
    const auto over_one = [&] { all_at_once([&](int) -> auto& { return redis; }); };
    const auto each_its_own = [&] { all_at_once([&](int i) -> auto& { return *own[static_cast<std::size_t>(i)]; }); };
    over_one();
    each_its_own();
    auto all_medians = compare(state, over_one, each_its_own, [] {});
    all_medians.own /= threads * cycles;
    all_medians.rival /= threads * cycles;
    state.counters[column::time_to_own_connection] = all_medians.ratio;
    report(state, all_medians, "own connections", target);
}

/// Compares cluster_connection with hiredis_connection, over a cluster of one master. With `late`, one reply in twenty
/// takes 200 ms.
void uncontended_cluster(benchmark::State& state, ending end, bool late, double target) {
    const test::redis_server server{{.cluster = true}};
    test::fault_proxy network{server};
    auto admin = server.connect_admin();
    auto url = server.url_tcp();
    if (late) {
        url = network.url_tcp();
        admin.command({"CONFIG", "SET", "cluster-announce-port", std::to_string(network.port())});
        network.on({[n = 0](const auto&) mutable { return ++n % 20 == 0; }, 0}, test::fault::delay_reply(200ms));
    }
    admin.command({"CLUSTER", "ADDSLOTSRANGE", "0", "16383"});
    cluster_connection redis{{url}};
    hiredis_connection redis_of_rival{url};
    redis_lock lock{redis, "bench:own"};
    redis_lock rival{redis_of_rival, "bench:rival"};
    beside(state, lock, rival, end, column::time_to_one_master, "one master", target);
    if (!admin.command({"DBSIZE"}).is_integer(0)) {
        throw std::runtime_error{"a lock was left behind"};
    }
}

/// Compares several masters with one. All masters are asked at the same time, not one after the other. They share the
/// cores of this machine, but if replies take `away`, like those of other machines, the waits overlap.
void uncontended_quorum(benchmark::State& state, bool fenced, std::chrono::milliseconds away, double target) {
    constexpr int masters = 5;
    std::vector<std::unique_ptr<test::redis_server>> servers;
    std::vector<std::unique_ptr<test::fault_proxy>> distance;
    std::vector<std::string> urls;
    for (int i = 0; i < masters; ++i) {
        servers.push_back(std::make_unique<test::redis_server>());
        urls.push_back(servers.back()->url_unix());
        if (away > away.zero()) {
            distance.push_back(std::make_unique<test::fault_proxy>(*servers.back()));
            distance.back()->on(test::at_command::every(), test::fault::delay_reply(away));
            urls.back() = distance.back()->url_unix();
        }
    }
    quorum<hiredis_connection> all{urls};
    quorum<hiredis_connection> one{std::vector{urls.front()}};
    redlock lock{all, "bench:five", {.fenced = fenced}};
    redlock rival{one, "bench:one", {.fenced = fenced}};
    beside(state, lock, rival, ending::release, column::time_to_one_master, "one master", target);
}

} // namespace

void register_uncontended() {
    const auto add = [](const char* name, way how, ending end, double target) {
        benchmark::RegisterBenchmark(name, uncontended, how, end, target)->Iterations(rounds)->UseManualTime();
    };
    add("lock+release, Unix socket", way::unix_socket, ending::release, 1.05);
    add("lock+unlock, Unix socket", way::unix_socket, ending::unlock, 0.70);
    add("lock+release, TCP", way::tcp, ending::release, 1.05);
    add("lock+unlock, TCP", way::tcp, ending::unlock, 0.90);
    const auto add_commands = [](const char* name, ending end) {
        benchmark::RegisterBenchmark(name, commands_alone, end)->Iterations(rounds)->UseManualTime();
    };
    add_commands("lock+release, its commands alone", ending::release);
    add_commands("lock+unlock, its commands alone", ending::unlock);
    benchmark::RegisterBenchmark("mutex: lock+unlock", uncontended_mutex, 1.05)->Iterations(rounds)->UseManualTime();
    constexpr int crowded_rounds = 25;
    const auto add_threads = [](const char* name, int threads) {
        benchmark::RegisterBenchmark(name, many_threads, threads, 1.0)->Iterations(crowded_rounds)->UseManualTime();
    };
    add_threads("8 threads, one connection", 8);
    add_threads("64 threads, one connection", 64);
    constexpr int late_rounds = 25;
    const auto add_cluster = [](const char* name, ending end, bool late, int how_often) {
        benchmark::RegisterBenchmark(name, uncontended_cluster, end, late, 1.1)->Iterations(how_often)->UseManualTime();
    };
    add_cluster("cluster: lock+release", ending::release, false, rounds);
    add_cluster("cluster: lock+unlock", ending::unlock, false, rounds);
    add_cluster("cluster, some replies late: lock+release", ending::release, true, late_rounds);
    add_cluster("cluster, some replies late: lock+unlock", ending::unlock, true, late_rounds);
    const auto add_quorum = [](const char* name, bool fenced, std::chrono::milliseconds away, int how_often) {
        benchmark::RegisterBenchmark(name, uncontended_quorum, fenced, away, 2.0)
            ->Iterations(how_often)
            ->UseManualTime();
    };
    constexpr std::chrono::milliseconds here{0};
    constexpr std::chrono::milliseconds far{2};
    constexpr int far_rounds = 51;
    add_quorum("redlock, 5 masters: lock+release", false, here, rounds);
    add_quorum("redlock, 5 masters, fenced: lock+release", true, here, rounds);
    add_quorum("redlock, 5 masters 2 ms away: lock+release", false, far, far_rounds);
    add_quorum("redlock, 5 masters 2 ms away, fenced: lock+release", true, far, far_rounds);
}

} // namespace distlock::bench
