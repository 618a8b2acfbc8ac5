// SPDX-License-Identifier: MIT
//
// A lock that nobody else wants, beside SET NX PX and a compare-and-delete by hand.
#include "free.hpp"

#include "contest.hpp"
#include "rivals.hpp"
#include "support/certificates.hpp"
#include "support/cluster.hpp"
#include "support/sentinel.hpp"

#include <distlock/distlock.hpp>
#include <distlock/hiredis_ref.hpp>
#include <distlock/mutex.hpp>
#include <distlock/openssl.hpp>
#include <distlock/pool.hpp>

#include <spawn.h>
#include <sys/wait.h>

#include <cstdlib>

namespace distlock::bench {
namespace {

measurement microseconds_for(int batch, const cycles& some) {
    return [batch, some] { return figures{{"us", in_us(time_of([&] { some(batch); })) / batch}}; };
}

figures both_ways(auto&& it, const setting& where = {}) {
    const auto with_release = [&] {
        it.lock();
        static_cast<void>(it.release());
    };
    return free_lock(where, cycles_of(with_release), cycles_of([&] { const std::lock_guard guard{it}; }));
}

figures over(const std::string& url, const setting& where) {
    pool redis{url};
    return both_ways(redis_lock{redis, "k"}, where);
}

void add_connections() {
    add("free/redis_lock, Unix socket", [] { return over(the_server().url_unix(), {}); });
    add("free/redis_lock, TCP", [] { return over(the_server().url_tcp(), {the_server().url_tcp()}); });
    add("free/redis_lock, TLS (by hand: TCP)", [] {
        test::authority trusted;
        const test::redis_server secure{trusted.server()};
        return over(secure.url_tcp() + "?ca_file=" + trusted.ca_file(), {the_server().url_tcp(), {&secure, 1}});
    });
    add("free/redis_lock, 2 ms away", [] {
        const far_away proxy{the_server()};
        return over(proxy.url(), {.url = proxy.url(), .batch = 10});
    });
    add("free/redis_lock, Sentinel", [] {
        const test::sentinel watcher{the_server().port(), 1, {"sentinel down-after-milliseconds mymaster 30000"}};
        return over(std::format("redis+sentinel://127.0.0.1:{}/mymaster", watcher.port()), {the_server().url_tcp()});
    });
    add("free/redis_lock, cluster", [] {
        test::cluster nodes;
        const auto slot = nodes.connect_admin(0).command({"CLUSTER", "KEYSLOT", "k"}).as_integer();
        const auto& master = nodes.node(nodes.master_of(static_cast<std::uint16_t>(slot)));
        return over(std::format("redis+cluster://127.0.0.1:{}", master.port()), {master.url_tcp(), {&master, 1}});
    });
    add("free/redis_lock, hiredis_ref", [] {
        const plain_client client{the_server().url_unix()};
        hiredis_ref redis{client.context()};
        return both_ways(redis_lock{redis, "k"});
    });
}

void add_kind(const std::string& name, const std::function<figures(pool<>&)>& measure) {
    add("free/" + name, [measure] {
        pool redis{the_server().url_unix()};
        return measure(redis);
    });
}

void add_kinds() {
    add_kind("a new object each time", [](pool<>& redis) {
        const auto with_release = [&] {
            redis_lock it{redis, "k"};
            it.lock();
            static_cast<void>(it.release());
        };
        return free_lock({}, cycles_of(with_release), cycles_of([&] { redis_lock{redis, "k"}.lock(); }));
    });
    add_kind("fenced", [](pool<>& redis) { return both_ways(redis_lock{redis, "k", {.fenced = true}}); });
    add_kind("reader", [](pool<>& redis) {
        struct reader : read_write_lock<pool<>> {
            using read_write_lock::read_write_lock;
            void lock() { lock_shared(); }
        };
        return both_ways(reader{redis, "k"});
    });
    add_kind("permit", [](pool<>& redis) { return both_ways(semaphore{redis, "k", 4}); });
    add_kind("multi_lock of 2", [](pool<>& redis) { return both_ways(multi_lock{redis, {"a", "b"}}); });
    add("free/redlock of 3", [] {
        quorum<hiredis_connection> three{
            std::vector{masters()[0].url_unix(), masters()[1].url_unix(), masters()[2].url_unix()}};
        return both_ways(redlock{three, "k"}, {.load_on = masters()});
    });
    add_kind("process_lock", [](pool<>& redis) { return both_ways(process_lock<redis_lock<pool<>>>{redis, "k"}); });
    add_kind("recursive_lock", [](pool<>& redis) { return both_ways(recursive_lock<redis_lock<pool<>>>{redis, "k"}); });
    add("free/distlock::mutex", [] {
        const server redis{the_server().url_unix()};
        return both_ways(mutex{redis, "k"});
    });
}

/// Not a test::process, which only looks for the end of a program once a millisecond.
void run_program(std::vector<const char*> words) {
    words.push_back(nullptr);
    pid_t child = 0;
    int status = 0;
    if (::posix_spawnp(&child, words[0], nullptr, nullptr, const_cast<char**>(words.data()), environ) != 0 ||
        ::waitpid(child, &status, 0) != child || status != 0) {
        throw std::runtime_error{std::format("{} has failed", words[0])};
    }
}

figures command_line(const char* with_lock) {
    const std::string url = the_server().url_unix();
    const std::string file = the_server().dir() / "flock";
    const auto theirs = [&] { run_program({"flock", file.c_str(), "true"}); };
    const auto ours = [&] { run_program({with_lock, "--url", url.c_str(), "k", "--", "true"}); };
    return compare(21, microseconds_for(5, cycles_of(theirs)), microseconds_for(5, cycles_of(ours)),
                   {{"x flock FILE true", "us"}});
}

} // namespace

figures free_lock(const setting& where, const cycles& with_release, const cycles& with_unlock) {
    by_hand plain{where.url, "{k} by hand"}; // in the slot of "k"
    const auto base = microseconds_for(where.batch, cycles_of([&] { const std::lock_guard guard{plain}; }));
    const auto beside_it = [&](const cycles& some) {
        return compare(21, base, microseconds_for(where.batch, some), {{"x", "us"}});
    };

    const figures released = beside_it(with_release);
    figures found{{"release() us", value_of(released, "us")}, {"release(), x by hand", value_of(released, "x")}};
    const auto before = usage::of(where.load_on);
    with_release(200);
    const double octets = (usage::of(where.load_on) - before).octets / 200;
    if (with_unlock) {
        found.push_back({"unlock(), x by hand", value_of(beside_it(with_unlock), "x")});
    }
    found.push_back({"octets sent", octets});
    return found;
}

void add_free() {
    add_connections();
    add_kinds();
#ifdef DISTLOCK_HAS_ASIO
    add_free_coroutine();
#endif
#ifdef DISTLOCK_HAS_RED_MUTEX
    add("free/RedMutex", [] { // its unlock() waits for the answer
        red_mutex it{the_server().url_unix(), "k"};
        return free_lock({.batch = 20}, cycles_of([&] { const std::lock_guard guard{it}; }));
    });
#endif
    if (const char* const program = std::getenv("DISTLOCK_WITH_LOCK")) {
        add("free/command line/with_lock KEY -- true", [program] { return command_line(program); });
    }
}

} // namespace distlock::bench
