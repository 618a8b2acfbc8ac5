// SPDX-License-Identifier: MIT
//
// Ten times the size may cost ten times as much, so the figures for each turn, lock or key should stay level.
#include "contest.hpp"
#include "rivals.hpp"
#include "support/eventually.hpp"

#include <distlock/multi_lock.hpp>
#include <distlock/redis_lock.hpp>

#include <csignal>
#include <deque>
#include <future>

namespace distlock::bench {
namespace {

using plain_lock = redis_lock<pool<>>;

/// Waits until so many stand in line for the key.
void await_line(const std::string& key, int length) {
    auto redis = the_server().connect_admin();
    const auto line = std::format("{0}:distlock.line{{{0}}}", key);
    if (!test::eventually([&] { return redis.command({"ZCARD", line}).as_integer() >= length; })) {
        throw std::runtime_error{"the line for " + key + " does not form"};
    }
}

/// Locks in another thread, and unlocks at once. The result is when it had the lock.
std::future<steady::time_point> wait_for(auto& it) {
    return std::async(std::launch::async, [&it] {
        const std::lock_guard guard{it};
        return steady::now();
    });
}

double hand_off_ms(plain_lock& owner, std::future<steady::time_point>& waiter) {
    const auto freed_at = steady::now();
    owner.unlock();
    return in_ms(waiter.get() - freed_at);
}

/// The share of a core that each side needs while this thread sleeps.
figures idle_load(steady::duration time) {
    const auto before = usage::of(one_server());
    std::this_thread::sleep_for(time);
    const auto used = usage::of(one_server()) - before;
    return {{"client core %", 100 * used.client_us / in_us(time)},
            {"server core %", 100 * used.server_us / in_us(time)}};
}

figures one_key(int threads) {
    pool redis{the_server().url_unix()};
    const auto batch_of = [&](int count, steady::duration length) -> measurement {
        const auto make = [&](int) { return contender_with<plain_lock>(redis, "k"); };
        return [rules = contest{.make = make, .contenders = count, .length = length}] {
            return rules.run(
                {column::turns, column::hand_off, column::longest_wait, column::client_cpu, column::server_cpu});
        };
    };
    return compare(3, batch_of(10, 300ms), batch_of(threads, 700ms), {{"x 10 threads", column::turns}});
}

figures a_key_each(std::size_t count) {
    auto admin = the_server().connect_admin();
    pool owners{the_server().url_unix()};
    pool waiters{the_server().url_unix()};
    std::deque<plain_lock> wanted;
    std::vector<std::future<steady::time_point>> waits;
    std::deque<plain_lock> held; // ends first, or an exception would leave the waits without an end
    for (std::size_t i = 0; i < count; ++i) {
        held.emplace_back(owners, std::to_string(i)).lock();
    }
    const double connections_before = std::stod(admin.info("connected_clients"));
    for (std::size_t i = 0; i < count; ++i) {
        waits.push_back(wait_for(wanted.emplace_back(waiters, std::to_string(i))));
    }
    std::this_thread::sleep_for(1s);
    figures found = idle_load(3s);
    found.push_back({"waiters' connections", std::stod(admin.info("connected_clients")) - connections_before});
    std::vector<double> gaps;
    for (std::size_t i = 0; i < count; ++i) {
        gaps.push_back(hand_off_ms(held[i], waits[i]));
    }
    found.push_back({column::hand_off, median(gaps)});
    return found;
}

figures held_locks(int count) {
    pool redis{the_server().url_unix()};
    plain_lock first{redis, "first"}; // so that the connection's time and memory do not count
    first.lock();
    std::deque<plain_lock> held;
    const double heap_before = heap_in_use();
    const auto taking = time_of([&] {
        for (int i = 0; i < count; ++i) {
            held.emplace_back(redis, std::format("orders:{}", i)).lock();
        }
    });
    const double heap = heap_in_use() - heap_before;
    figures found = idle_load(10s); // the longest time between two renewals of a lease of 30 s
    if (!std::ranges::all_of(held, [](const plain_lock& each) { return each.owns_lock(); })) {
        throw std::runtime_error{"a lease was lost"};
    }
    const auto releasing = time_of([&] {
        held.clear();
        if (!redis.flush(60s)) {
            throw std::runtime_error{"the releases do not get through"};
        }
    });
    found.insert(found.begin(), {{"us to take one", in_us(taking) / count},
                                 {"us to release one", in_us(releasing) / count},
                                 {"octets of memory each", heap / count}});
    return found;
}

figures many_keys(int count) {
    std::vector<std::string> keys;
    for (int i = 0; i < count; ++i) {
        keys.push_back(std::format("k{:04}", i));
    }
    pool redis{the_server().url_unix()};
    multi_lock all{redis, keys};
    by_hand plain{the_server().url_unix(), "by hand"};
    const auto for_a_key = [](int keys_in_it, auto cycle) -> measurement {
        return [=] {
            const auto time = time_of([&] {
                for (int done = 0; done < 1000; done += keys_in_it) {
                    cycle();
                }
            });
            return figures{{"free: us a key", in_us(time) / 1000}};
        };
    };
    const auto ours = [&] {
        all.lock();
        static_cast<void>(all.release());
    };
    figures found = compare(9, for_a_key(1, [&] { const std::lock_guard guard{plain}; }), for_a_key(count, ours),
                            {{"x one by hand", "free: us a key"}});

    found.append_range(medians(5, [&] {
        std::future<steady::time_point> waiter;
        connected<plain_lock> owner{the_server().url_unix(), keys.front()};
        owner.lock();
        waiter = wait_for(all);
        await_line(keys.front(), 1);
        std::this_thread::sleep_for(100ms); // by then it has given the other keys back
        const double gap = hand_off_ms(owner, waiter);
        return figures{{"first key busy: hand-off ms", gap}, {"us a key", 1000 * gap / count}};
    }));
    return found;
}

/// From unlock() until a waiter has the lock, if those ahead of it have got this signal.
figures behind(int count, int signal) {
    const std::string url = the_server().url_unix();
    connected<plain_lock> last{url, "k"};
    std::future<steady::time_point> waiter;
    connected<plain_lock> owner{url, "k"};
    owner.lock();
    std::deque<test::child_process> ahead;
    for (int i = 0; i < count; ++i) {
        ahead.emplace_back([&](test::message_channel&) {
            connected<plain_lock>{url, "k"}.lock();
            return 0;
        });
    }
    await_line("k", count);
    waiter = wait_for(last);
    await_line("k", count + 1);
    std::this_thread::sleep_for(200ms); // by then all of them listen for their call
    for (auto& each : ahead) {
        signal == SIGKILL ? each.kill9() : each.suspend();
    }
    std::this_thread::sleep_for(20ms);
    return {{"delay ms", hand_off_ms(owner, waiter)}};
}

} // namespace

void add_scale() {
    for (const int count : {10, 100, 1000}) {
        add(std::format("scale/one key/{} threads", count), [count] { return one_key(count); });
    }
    add("scale/a key each/500 threads wait", [] { return a_key_each(500); });
    for (const int count : {100, 10'000, 100'000}) {
        add(std::format("scale/held/{} locks", count), [count] { return held_locks(count); });
    }
    for (const int count : {2, 10, 100, 1000}) {
        add(std::format("scale/multi_lock/{} keys", count), [count] { return many_keys(count); });
    }
#ifdef DISTLOCK_HAS_ASIO
    add_coroutines();
#endif
    for (const int signal : {SIGKILL, SIGSTOP}) {
        for (const int count : {1, 10}) {
            add(std::format("scale/waiters ahead/{} {}", count, signal == SIGKILL ? "killed" : "stopped"),
                [=] { return behind(count, signal); });
        }
    }
}

} // namespace distlock::bench
