// SPDX-License-Identifier: MIT
//
// Owners that lock again at once, like workers in a loop. Each of them gets its share of the turns.
#include "support/eventually.hpp"
#include "support/redis_server.hpp"
#include "support/server_test.hpp"

#include <distlock/hiredis.hpp>
#include <distlock/hiredis_ref.hpp>
#include <distlock/pool.hpp>
#include <distlock/process_lock.hpp>
#include <distlock/recursive_lock.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/redlock.hpp>

#include <gtest/gtest.h>
#include <hiredis/hiredis.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>
#include <mutex>
#include <stdexcept>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

constexpr int loops = 4;

/// Threads lock in a loop. Returns how many turns the thread with the fewest had, in percent of an equal share. `life`
/// gets a function that it has to call with its lock.
template <class Life>
int least_share(Life life, int turns = 400) {
    std::array<int, loops> had{}; // guarded by the lock
    int all = 0;
    {
        std::vector<std::jthread> threads;
        for (auto& mine : had) {
            threads.emplace_back([&] {
                life([&](auto& lock) {
                    for (bool is_over = false; !is_over;) {
                        lock.lock();
                        ++mine;
                        is_over = ++all >= turns;
                        lock.unlock();
                    }
                });
            });
        }
    }
    return std::ranges::min(had) * loops * 100 / all;
}

class InTurn : public server_test {
protected:
    std::string url = server().url_unix();
    const hiredis_options patient{.connect_timeout = patience, .command_timeout = patience};
};

TEST_F(InTurn, over_a_connection_each_with_and_without_fencing_numbers) {
    for (const bool fenced : {false, true}) {
        EXPECT_GE(least_share([&](auto loop) {
                      hiredis_connection redis{url, patient};
                      redis_lock lock{redis, "k", {.fenced = fenced}};
                      loop(lock);
                  }),
                  50)
            << fenced;
    }
}

TEST_F(InTurn, over_one_pool_for_all) {
    pool redis{url, patient};
    const auto life = [&](auto loop) {
        redis_lock lock{redis, "k"};
        loop(lock);
    };
    // The next thread is only in the server's line once it has run. On a busy machine the owner gets a row of turns meanwhile, which must not
    // decide the result.
    EXPECT_GE(least_share(life, 4000), 50);
}

TEST_F(InTurn, over_borrowed_contexts) {
    EXPECT_GE(least_share([&](auto loop) {
                  const std::unique_ptr<redisContext, decltype(&redisFree)> context{
                      redisConnectUnix(server().socket_path().c_str()), redisFree};
                  hiredis_ref redis{context.get(), patience};
                  redis_lock lock{redis, "k"};
                  loop(lock);
              }),
              50);
}

TEST_F(InTurn, with_locks_that_wrap_it) {
    EXPECT_GE(least_share([&](auto loop) {
                  hiredis_connection redis{url, patient};
                  redis_lock lock{redis, "k"};
                  process_lock shared{lock};
                  loop(shared);
              }),
              50);
    EXPECT_GE(least_share([&](auto loop) {
                  hiredis_connection redis{url, patient};
                  recursive_lock<redis_lock<hiredis_connection>> lock{redis, "k"};
                  loop(lock);
              }),
              50);
}

TEST_F(InTurn, also_who_only_polls) {
    std::atomic<bool> is_over{false};
    std::vector<std::jthread> threads;
    for (int i = 0; i < loops; ++i) {
        threads.emplace_back([&] {
            hiredis_connection redis{url, patient};
            redis_lock lock{redis, "k"};
            while (!is_over) {
                lock.lock();
                lock.unlock();
            }
        });
    }
    hiredis_connection redis{url, patient};
    redis_lock polls{redis, "k", {}, retry::sleep{5ms}};
    for (int i = 0; i < 2; ++i) {
        EXPECT_TRUE(polls.try_lock_for(patience));
        polls.unlock();
    }
    is_over = true;
}

/// Threads take two keys with std::scoped_lock, half of them in each order. `Lock` has a constructor like redis_lock's.
template <class Lock>
void expect_few_rounds(const std::string& url, const hiredis_options& options) {
    constexpr int each = 10;
    constexpr int most_rounds = 8 * each;
    struct counted_lock : Lock {
        using Lock::Lock;
        void lock() {
            if (++rounds > most_rounds) { // it might never end
                throw std::runtime_error{"too many rounds"};
            }
            Lock::lock();
        }
        int rounds = 0;
    };
    std::vector<std::jthread> threads;
    for (int i = 0; i < 2 * loops; ++i) {
        threads.emplace_back([&, i] {
            hiredis_connection redis{url, options};
            counted_lock first{redis, i % 2 == 0 ? "a" : "b"};
            counted_lock second{redis, i % 2 == 0 ? "b" : "a"};
            const auto take_turns = [&] {
                for (int turn = 0; turn < each; ++turn) {
                    const std::scoped_lock both{first, second};
                    EXPECT_TRUE(first.extend() && second.extend());
                }
            };
            EXPECT_NO_THROW(take_turns());
            EXPECT_LE(first.rounds + second.rounds, most_rounds);
        });
    }
}

TEST_F(InTurn, std_lock_needs_few_rounds_in_opposite_orders) {
    expect_few_rounds<redis_lock<hiredis_connection>>(url, patient);
}

// A recursive_lock in turn calls its lock's forms with an error_code.
TEST_F(InTurn, std_lock_needs_few_rounds_over_the_forms_with_an_error_code) {
    struct adapter : recursive_lock<redis_lock<hiredis_connection>> {
        using recursive_lock::recursive_lock;
        void lock() {
            recursive_lock::lock(ec);
            EXPECT_FALSE(ec);
        }
        bool try_lock() { return recursive_lock::try_lock(ec); }
        std::error_code ec;
    };
    expect_few_rounds<adapter>(url, patient);
}

struct locking_observer : observer {
    locking_observer(hiredis_connection& redis, const std::string& key)
        : journal{redis, "journal of " + key} {}
    void acquired(std::string_view, duration, std::uint64_t) override { const std::lock_guard guard{journal}; }
    void released(std::string_view, release_outcome, duration) override { const std::lock_guard guard{journal}; }
    redis_lock<hiredis_connection> journal;
};
struct observed_lock : private locking_observer, redis_lock<hiredis_connection> {
    observed_lock(hiredis_connection& redis, const std::string& key)
        : locking_observer{redis, key}
        , redis_lock{redis, key, {.observe = this}} {}
};

TEST_F(InTurn, std_lock_needs_few_rounds_if_an_observer_takes_another_lock) {
    expect_few_rounds<observed_lock>(url, patient);
}

// release() calls released() at once, between two rounds.
TEST_F(InTurn, std_lock_needs_few_rounds_with_release_and_an_observer_that_takes_another_lock) {
    struct adapter : observed_lock {
        using observed_lock::observed_lock;
        void unlock() { EXPECT_EQ(release(), release_outcome::released); }
    };
    expect_few_rounds<adapter>(url, patient);
}

TEST(InTurnOnSeveralMasters, every_one_has_a_share) {
    const std::array<redis_server, 3> servers;
    EXPECT_GE(least_share([&](auto loop) {
                  std::vector<std::string> urls;
                  for (const auto& each : servers) {
                      urls.push_back(each.url_unix());
                  }
                  quorum<hiredis_connection> masters{urls};
                  redlock lock{masters, "k"};
                  loop(lock);
              }),
              33);
}

} // namespace
} // namespace distlock::test
