// SPDX-License-Identifier: MIT
#include "simulation/world/world.hpp"
#include "simulation/redis/server.hpp"
#include "simulation/world/ledger.hpp"

#include "distlock/detail/per_thread.hpp"
#include "distlock/engine/lock_order.hpp"

#include <gtest/gtest.h>

#include <cstdint>
#include <initializer_list>
#include <mutex>
#include <set>
#include <string_view>

namespace distlock::simulation {
namespace {

constexpr std::int64_t moment = 100 * parameters::ms;

// What a killed process destroys first would be a mistake of the simulation: no real thread goes on when its process is dead.
TEST(KilledClient, destroys_nothing_that_its_thread_still_uses) {
    world where{parameters{1, {"pause", "kill"}}, false};
    bool destroyed = false;
    int uses = 0;
    where.add([&](client& process) {
        virtual_clock::monitor shared;
        auto other = [&] {
            process.kill();
            const std::lock_guard guard{shared}; // runs the process first, since it has the monitor
            EXPECT_FALSE(destroyed);
            ++uses;
        };
        const virtual_clock::thread thread{[](void* body) -> void* {
                                               (*static_cast<decltype(other)*>(body))();
                                               return nullptr;
                                           },
                                           &other};
        const std::lock_guard guard{shared};
        process.linger();
        try {
            shared.wait_until(lease_clock::time_point::max());
        } catch (const killed&) {
            destroyed = true;
            throw;
        }
    });
    where.run_lives(moment, [] {});
    where.end_lives();
    EXPECT_TRUE(destroyed);
    EXPECT_EQ(uses, 1);
}

// The real thread's would pass one client's calls on to the others, and to the seed that the thread runs next.
TEST(Client, has_a_lock_order_of_its_own) {
    world where{parameters{1, {"pause", "kill"}}, false};
    std::set orders{&detail::per_thread<detail::lock_order>()};
    const auto life = [&](client& me) {
        auto* const mine = &detail::per_thread<detail::lock_order>();
        orders.insert(mine);
        me.linger();
        EXPECT_EQ(&detail::per_thread<detail::lock_order>(), mine);
    };
    where.add(life);
    where.add(life);
    where.run_lives(moment, [] {});
    where.end_lives();
    EXPECT_EQ(orders.size(), 3U);
}

TEST(Ledger, counts_a_grant_when_the_called_client_asks_and_not_when_it_hears_the_call) {
    world where{parameters{1}, false};
    ledger books{where, "lock", parameters::s};
    books.has_a_queue = true;
    server redis;
    session as{redis};
    const auto run = [&](int client, std::initializer_list<std::string_view> argv) {
        redis.execute(as, arguments{argv.begin(), argv.size()});
        books.observe(redis, client);
    };
    run(1, {"SET", "lock", "token", "PX", "50"}); // as a release calls the next client
    run(1, {"RPUSH", "bell", "0"});
    books.asked("token", 0, 0, false, false);
    run(0, {"EVALSHA", "3d1b63d4a97036be00fcd44fba1be2f65331243c", "1", "lock", "token"}); // NOSCRIPT
    run(0, {"BLPOP", "bell", "1"});
    EXPECT_EQ(books.grants(), 0U);

    books.asked("token", 0, 0, false, false);
    run(0, {"SET", "lock", "token", "PX", "1000"});
    EXPECT_EQ(books.grants(), 1U);
}

} // namespace
} // namespace distlock::simulation
