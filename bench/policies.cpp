// SPDX-License-Identifier: MIT
//
// The ways to wait. Threads hold one key for 1 ms each, and have a connection each unless they share a process_lock.
#include "contest.hpp"

#include <distlock/process_lock.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/retry.hpp>

#include <format>

namespace distlock::bench {
namespace {

/// Runs a contest with one way of waiting, and returns these figures.
using policy = std::function<figures(contest, const std::vector<std::string>&)>;

template <class... Retry>
policy each_with(Retry... pauses) {
    return [=](contest rules, const std::vector<std::string>& columns) {
        rules.make = [&](int) {
            using lock = connected<redis_lock<pool<>, Retry...>>;
            return contender_with<lock>(the_server().url_unix(), "k", lock_options{}, pauses...);
        };
        return rules.run(columns);
    };
}

figures one_for_all(contest rules, const std::vector<std::string>& columns) {
    pool redis{the_server().url_unix()};
    const auto shared = std::make_shared<process_lock<redis_lock<pool<>>>>(redis, "k");
    rules.make = [&](int) { return contender_for(shared); };
    return rules.run(columns);
}

contest crowd_of(int threads, steady::duration length) {
    return {.make = {}, .contenders = threads, .hold = 1ms, .takes_turns = true, .length = length};
}

void add_policy(const std::string& name, const policy& waiting) {
    add("policies/64 threads: " + name, [waiting] {
        const auto base = [] { return each_with()(crowd_of(64, 300ms), {column::turns}); };
        const auto subject = [&] {
            return waiting(crowd_of(64, 1s), {column::turns, column::hand_off, column::slow_hand_off,
                                              column::longest_wait, column::requests});
        };
        return compare(3, base, subject, {{"x in line", column::turns}});
    });
}

void add_line(const std::string& name, const policy& waiting) {
    for (int waiters = 2; waiters <= 256; waiters *= 2) {
        add(std::format("picture/{}: {}", name, waiters),
            [=] { return waiting(crowd_of(waiters + 1, 2s), {column::mean_hand_off, column::requests}); });
    }
}

} // namespace

void add_policies() {
    add_policy("in line", each_with());
    add_policy("spin", each_with(retry::spin{}));
    add_policy("yield", each_with(retry::yield{}));
    for (const auto pause : {1ms, 20ms, 200ms}) {
        add_policy(std::format("sleep {} ms", pause.count()), each_with(retry::sleep{pause}));
    }
    add_policy("one process_lock", one_for_all);
}

void add_picture() {
    for (const auto pause : {200ms, 20ms, 1ms}) {
        add_line(std::format("poll {} ms", pause.count()), each_with(retry::sleep{pause}));
    }
    add_line("redis_lock", each_with());
    add_line("process_lock", one_for_all);
}

} // namespace distlock::bench
