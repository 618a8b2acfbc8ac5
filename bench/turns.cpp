// SPDX-License-Identifier: MIT
//
// Processes that take one key again and again, over TCP.
#include "contest.hpp"
#include "rivals.hpp"

#include <distlock/distlock.hpp>

#include <deque>

namespace distlock::bench {
namespace {

struct scene {
    int processes;
    std::chrono::milliseconds hold;
    bool is_far = false;

    std::string name() const {
        return std::format("{} x {} ms{}", processes, hold.count(), is_far ? ", 2 ms away" : "");
    }
};

using url_list = std::vector<std::string>;

struct way {
    std::string name;
    std::function<contender(const url_list& urls, int number)> make;
    int room = 1;
    std::size_t masters = 1;
};

template <class Lock>
way way_of(const std::string& name) {
    return {name, [](const url_list& urls, int) { return contender_with<Lock>(urls[0], std::string{"k"}); }};
}

figures batch_in(const scene& where, const way& how) {
    const servers used = masters().first(how.masters);
    std::deque<far_away> proxies;
    url_list urls;
    for (const auto& each : used) {
        urls.push_back(where.is_far ? proxies.emplace_back(each).url() : each.url_tcp());
    }
    const contest rules{.make = [&](int i) { return how.make(urls, i); },
                        .contenders = where.processes,
                        .are_processes = true,
                        .hold = where.hold,
                        .room = how.room,
                        .load_on = used};
    std::vector<std::string> columns{column::turns, column::longest_wait, column::least_share, column::server_cpu};
    if (how.room == 1) {
        columns.insert(columns.begin() + 1, column::hand_off);
    }
    figures found = rules.run(columns);
    if (where.is_far) {
        found.insert(found.begin() + 2, {"in trips", value_of(found, column::hand_off) / proxies[0].round_trip_ms()});
    }
    return found;
}

void add_beside(const std::string& table, const scene& where, const way& base, const way& how) {
    add(std::format("{}/{}: {}", table, where.name(), how.name), [=] {
        const auto subject = [&] { return batch_in(where, how); };
        if (how.name == base.name) {
            return medians(3, subject);
        }
        return compare(3, [&] { return batch_in(where, base); }, subject,
                       {{"x " + base.name, column::turns}, {"CPU x " + base.name, column::server_cpu}});
    });
}

constexpr int readers_and_writers = 8;

contender reader_or_writer(const url_list& urls, int number) {
    const auto it = std::make_shared<connected<read_write_lock<pool<>>>>(urls[0], "k");
    if (number % 4 == 0) {
        return {[it] { it->lock(); }, [it] { it->unlock(); }, readers_and_writers};
    }
    return {[it] { it->lock_shared(); }, [it] { it->unlock_shared(); }};
}

contender one_of_four(const url_list& urls, int) {
    return contender_with<connected<semaphore<pool<>>>>(urls[0], "k", 4);
}

/// Any two of these have a key in common, so they exclude each other.
contender two_of_three(const url_list& urls, int number) {
    const std::vector keys{std::to_string(number % 3), std::to_string((number + 1) % 3)};
    return contender_with<connected<multi_lock<pool<>>>>(urls[0], keys);
}

contender over_masters(const url_list& urls, int) {
    return contender_with<connected<redlock<hiredis_connection>, quorum<hiredis_connection>>>(urls, "k");
}

} // namespace

void add_turns() {
    const scene near{8, 1ms};
    const scene far{8, 1ms, true};
    const way polling = way_of<by_hand>("by hand");
    const way ours = way_of<connected<redis_lock<pool<>>>>("redis_lock");
    for (const scene& where : {scene{8, 0ms}, near, scene{48, 1ms}, far}) {
        for (const way& how : {polling, way_of<wake_and_ask>("wake and ask"), ours}) {
            add_beside("turns", where, polling, how);
        }
#ifdef DISTLOCK_HAS_RED_MUTEX
        add_beside("turns", where, polling, way_of<red_mutex>("RedMutex"));
#endif
    }

    const way on_three{.name = "redlock of 3", .make = over_masters, .masters = 3};
    add_beside("turns/kinds", near, ours, {"6 readers, 2 writers", reader_or_writer, readers_and_writers});
    add_beside("turns/kinds", near, ours, {"4 permits", one_of_four, 4});
    add_beside("turns/kinds", near, ours, {"multi_lock, 2 of 3 keys", two_of_three});
    add_beside("turns/kinds", near, ours, on_three);
    add_beside("turns/kinds", far, ours, on_three);
}

} // namespace distlock::bench
