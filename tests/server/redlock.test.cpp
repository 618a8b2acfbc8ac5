// SPDX-License-Identifier: MIT
//
// Locks on several masters: every subset of them dead, silent or refusing; fencing numbers that grow from any majority
// to any other; masters that lose their data.
#include "support/eventually.hpp"
#include "support/fault_proxy.hpp"
#include "support/finds_busy.hpp"
#include "support/redis_server.hpp"

#include <distlock/hiredis.hpp>
#include <distlock/inspect.hpp>
#include <distlock/pool.hpp>
#include <distlock/process_lock.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/redlock.hpp>
#include <distlock/semaphore.hpp>
#include <distlock/watchdog.hpp>

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <bit>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <set>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;
using masters_of = quorum<hiredis_connection>;

/// For tests without silent masters: the late replies of a busy machine still count.
constexpr quorum_options patient_quorum{.patience = 5s};

/// Several servers that know nothing of each other.
class fleet {
public:
    explicit fleet(std::size_t size, const redis_server_options& options = {}) {
        for (std::size_t i = 0; i < size; ++i) {
            servers_.push_back(std::make_unique<redis_server>(options));
            admins_.push_back(servers_.back()->connect_admin());
        }
    }
    std::size_t size() const { return servers_.size(); }
    std::size_t majority() const { return size() / 2 + 1; }
    redis_server& operator[](std::size_t i) { return *servers_[i]; }
    admin& at(std::size_t i) { return admins_[i]; }
    void reconnect(std::size_t i) { admins_[i] = servers_[i]->connect_admin(); }

    std::vector<std::string> urls() const {
        std::vector<std::string> all;
        for (const auto& each : servers_) {
            all.push_back(each->url_unix());
        }
        return all;
    }
    /// The same, but only the URLs of the masters in `reachable` (one bit each) lead to a server.
    std::vector<std::string> urls_of(unsigned reachable) const {
        auto all = urls();
        for (std::size_t i = 0; i < all.size(); ++i) {
            if ((reachable >> i & 1U) == 0) {
                all[i] += ".nowhere";
            }
        }
        return all;
    }
    std::size_t holding(const std::string& key, const std::string& token) {
        std::size_t number = 0;
        for (auto& each : admins_) {
            number += each.get(key) == token ? 1U : 0U;
        }
        return number;
    }
    bool is_free_at(std::size_t i, const std::string& key) {
        return eventually([&] { return !admins_[i].exists(key); }, 5s);
    }
    void expect_free(const std::string& key) {
        for (std::size_t i = 0; i < size(); ++i) {
            EXPECT_TRUE(is_free_at(i, key)) << "left at master " << i;
        }
    }

private:
    std::vector<std::unique_ptr<redis_server>> servers_;
    std::vector<admin> admins_;
};

bool is_majority(unsigned subset, std::size_t size) {
    return static_cast<std::size_t>(std::popcount(subset)) > size / 2;
}

class Redlock : public ::testing::TestWithParam<std::size_t> {};
INSTANTIATE_TEST_SUITE_P(Masters, Redlock, ::testing::Values(1U, 2U, 3U, 4U, 5U, 7U));

TEST(RedlockThreads, share_one_quorum) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    int counter = 0; // guarded only by the lock
    std::vector<std::jthread> all;
    for (int i = 0; i < 8; ++i) {
        all.emplace_back([&, own = "r" + std::to_string(i)] {
            redlock mine{masters, own, {.ttl = 20s}};
            redlock shared{masters, "shared", {.ttl = 20s, .give_up_after = 60s}};
            for (int round = 0; round < 20; ++round) {
                ASSERT_TRUE(mine.try_lock()) << "nobody else wants it: " << mine.last_error();
                mine.unlock();
            }
            const std::lock_guard guard{shared};
            ++counter;
        });
    }
    all.clear();
    EXPECT_EQ(counter, 8);
}

TEST_P(Redlock, case_79_is_held_by_a_majority_and_given_back_to_all) {
    fleet servers{GetParam()};
    masters_of masters{servers.urls(), patient_quorum};
    EXPECT_EQ(masters.needed(), servers.majority());
    for (const bool fenced : {false, true}) {
        redlock lock{masters, "r", {.ttl = 20s, .fenced = fenced}};
        std::uint64_t last = 0;
        for (int i = 0; i < 3; ++i) {
            lock.lock();
            EXPECT_TRUE(lock.owns_lock());
            EXPECT_GT(lock.remaining(), 15s);
            EXPECT_GE(servers.holding("r", std::string{lock.token()}), servers.majority());
            const auto number = fenced ? lock.fence() : 0;
            EXPECT_EQ(fenced, number > last);
            last = number;

            masters_of theirs{servers.urls(), patient_quorum};
            redlock other{theirs, "r", {.ttl = 20s, .fenced = fenced}};
            EXPECT_FALSE(other.try_lock());
            EXPECT_TRUE(finds_busy(other, 30ms));
            EXPECT_TRUE(lock.extend(30s));
            EXPECT_GT(lock.remaining(), 25s);
            EXPECT_EQ(lock.release(), release_outcome::released);
            servers.expect_free("r");
        }
    }
}

TEST_P(Redlock, excludes_whoever_sets_the_key_on_a_majority) {
    fleet servers{GetParam()};
    for (std::size_t i = 0; i < servers.majority(); ++i) {
        servers.at(i).set("r", "theirs", 20s);
    }
    masters_of masters{servers.urls(), patient_quorum};
    redlock lock{masters, "r", {.ttl = 20s}};
    EXPECT_FALSE(lock.try_lock());
    for (std::size_t i = 0; i < servers.size(); ++i) {
        if (i < servers.majority()) {
            EXPECT_EQ(servers.at(i).get("r"), "theirs");
        } else {
            EXPECT_TRUE(servers.is_free_at(i, "r"));
        }
    }
}

TEST_P(Redlock, counts_exactly_among_contenders) {
    fleet servers{GetParam()};
    int counter = 0; // guarded by the lock
    std::atomic<int> inside{0};
    constexpr int contenders = 5;
    constexpr int cycles = 10;
    {
        std::vector<std::jthread> threads;
        for (int i = 0; i < contenders; ++i) {
            threads.emplace_back([&] {
                masters_of masters{servers.urls(), patient_quorum};
                redlock lock{masters, "r", {.ttl = 30s, .give_up_after = 60s}};
                for (int n = 0; n < cycles; ++n) {
                    const std::lock_guard guard{lock};
                    EXPECT_EQ(++inside, 1);
                    ++counter;
                    --inside;
                }
            });
        }
    }
    EXPECT_EQ(counter, contenders * cycles);
    servers.expect_free("r");
}

/// What happens to some of the masters.
enum class fate { silent, dead, refusing };

class RedlockFaults : public ::testing::TestWithParam<fate> {
protected:
    void strike(fleet& servers, unsigned which) {
        for (std::size_t i = 0; i < servers.size(); ++i) {
            if ((which >> i & 1U) == 0) {
                continue;
            }
            switch (GetParam()) {
            case fate::silent:
                servers[i].suspend();
                break;
            case fate::dead:
                servers[i].kill9();
                break;
            case fate::refusing:
                servers.at(i).command({"CONFIG", "SET", "maxmemory", "1"});
                break;
            }
        }
    }
    void heal(fleet& servers, unsigned which) {
        for (std::size_t i = 0; i < servers.size(); ++i) {
            if ((which >> i & 1U) == 0) {
                continue;
            }
            switch (GetParam()) {
            case fate::silent:
                servers[i].resume();
                break;
            case fate::dead:
                servers[i].start();
                servers.reconnect(i);
                break;
            case fate::refusing:
                servers.at(i).command({"CONFIG", "SET", "maxmemory", "0"});
                break;
            }
        }
    }
};
INSTANTIATE_TEST_SUITE_P(
    Fates, RedlockFaults, ::testing::Values(fate::silent, fate::dead, fate::refusing), [](const auto& which) {
        return std::string{which.param == fate::silent ? "Silent" : which.param == fate::dead ? "Dead" : "Refusing"};
    });

static_assert(parallel_connection<pool<>>);

TEST(RedlockAdoption, writes_its_fencing_number_to_a_quorum) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    redlock giver{masters, "r", {.fenced = true}};
    redlock taker{masters, "r", {.fenced = true}};
    giver.lock();
    // Only this master has a number from a clock that is ahead. Its vote counts, because another one has none.
    const auto ahead = giver.fence() + 60'000'000;
    const auto token = giver.detach();
    for (std::size_t i = 0; i < 2; ++i) {
        servers.at(i).set("r", token, 30s);
    }
    servers.at(0).set("{r}:distlock.fence", std::to_string(ahead), 1h);
    servers.at(2).set("r", "somebody's", 30s);
    ASSERT_TRUE(taker.adopt(token));
    EXPECT_EQ(taker.fence(), ahead);
    taker.release();
    servers.at(2).command({"DEL", "r"});
    servers[0].kill9();
    ASSERT_TRUE(giver.try_lock_for(patience));
    EXPECT_GT(giver.fence(), ahead);
}

TEST(RedlockAdoption, does_not_take_an_old_number_from_masters_that_have_rejoined) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    redlock giver{masters, "r", {.fenced = true}};
    redlock taker{masters, "r", {.fenced = true}};
    giver.lock();
    const std::string token{giver.token()};
    const auto all_hold_it = [&] { return giver.extend() && servers.holding("r", token) == 3; };
    ASSERT_TRUE(eventually(all_hold_it));
    for (std::size_t i = 0; i < 2; ++i) { // as after a restart from a snapshot
        servers.at(i).set("{r}:distlock.fence", "7", 1h);
        servers.at(i).command({"DEL", "r"});
        ASSERT_TRUE(eventually(all_hold_it));
    }
    servers[2].kill9();
    ASSERT_TRUE(taker.adopt(giver.detach()));
    EXPECT_GE(taker.fence(), giver.fence());
}

TEST(RedlockRejoining, a_master_rejoins_although_its_counter_is_of_another_type) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    redlock lock{masters, "r", {.ttl = 1h, .fenced = true}};
    lock.lock();
    const std::string token{lock.token()};
    ASSERT_TRUE(eventually([&] { return lock.extend() && servers.holding("r", token) == 3; }));
    servers.at(0).command({"DEL", "r", "{r}:distlock.fence"});
    servers.at(0).command({"RPUSH", "{r}:distlock.fence", "x"});
    ASSERT_TRUE(lock.extend());
    EXPECT_GT(servers.at(0).pttl("r"), 3'000'000);
}

// Each master would count the permits by itself, so three clients could have two permits.
TEST(Quorum, is_refused_by_a_semaphore) {
    fleet servers{1};
    masters_of masters{servers.urls()};
    try {
        const semaphore permits{masters, "gpus", 2};
        ADD_FAILURE() << "it was constructed";
    } catch (const std::system_error& error) {
        EXPECT_EQ(error.code(), errc::invalid_argument);
        EXPECT_NE(std::string_view{error.what()}.find("use a redlock"), std::string_view::npos) << error.what();
    }
}

TEST(RedlockAdoption, works_on_masters_that_are_out_of_memory) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    redlock giver{masters, "r", {.fenced = true}};
    redlock taker{masters, "r", {.fenced = true}};
    giver.lock();
    for (std::size_t i = 0; i < servers.size(); ++i) {
        servers.at(i).command({"CONFIG", "SET", "maxmemory", "1"});
    }
    EXPECT_TRUE(taker.adopt(giver.detach()));
}

TEST(RedlockAdoption, that_comes_too_late_leaves_no_key_on_a_minority) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    const std::string token(32, 'a');
    servers.at(0).set("r", token, 10min);
    redlock taker{masters, "r", {.ttl = 1h}};
    taker.lock(); // so that all masters are connected
    taker.release();
    EXPECT_FALSE(taker.adopt(token));
    EXPECT_TRUE(eventually([&] { return servers.at(0).pttl("r") == -2; }));
}

TEST(RedlockAdoption, does_not_spread_the_longest_time_of_one_master) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    const std::string token(32, 'a');
    servers.at(0).set("r", token, 1h); // its clock was set back
    servers.at(1).set("r", token, 30s);
    redlock taker{masters, "r", {.ttl = 30s, .fenced = true}};
    ASSERT_TRUE(taker.adopt(token));
    EXPECT_LE(servers.at(1).pttl("r"), 30'000);
}

TEST_P(RedlockFaults, case_57_every_subset_of_five) {
    fleet servers{5};
    masters_of masters{servers.urls(), {.patience = 500ms}};
    for (unsigned struck = 0; struck < 32; ++struck) {
        SCOPED_TRACE("struck: " + std::to_string(struck));
        redlock lock{masters, "r", {.ttl = 30s, .fenced = struck % 2 == 1}};
        strike(servers, struck);
        std::error_code ec;
        const bool got = lock.try_lock_for(150ms, ec);
        if (is_majority(~struck & 31U, 5)) {
            // The first attempt may fail if this machine stalls for longer than the quorum waits for its masters.
            EXPECT_TRUE(got || ec) << lock.last_error();
            EXPECT_TRUE(got || eventually([&] { return lock.try_lock_for(1s, ec); })) << lock.last_error();
            EXPECT_TRUE(lock.extend(ec)) << lock.last_error();
            EXPECT_EQ(lock.release(ec), release_outcome::released) << lock.last_error();
        } else {
            EXPECT_FALSE(got);
            EXPECT_TRUE(ec) << "an outage is not called busy";
            EXPECT_NE(lock.last_error().find("of 5 agree, 3 are needed"), std::string::npos) << lock.last_error();
            for (const auto& each : servers.urls()) {
                EXPECT_NE(lock.last_error().find(each.substr(7)), std::string::npos) << lock.last_error();
            }
        }
        for (std::size_t i = 0; i < 5; ++i) {
            if ((struck >> i & 1U) == 0 || GetParam() == fate::refusing) {
                EXPECT_TRUE(servers.is_free_at(i, "r")) << "left at master " << i;
            }
        }
        heal(servers, struck);
        for (std::size_t i = 0; i < 5; ++i) {
            EXPECT_TRUE(eventually([&] { return servers.at(i).command({"PING"}).is_status("PONG"); }));
            servers.at(i).flushall(); // a silent master has run its commands late
        }
    }
}

TEST(RedlockGrant, that_a_silent_master_carries_out_late_is_taken_back) {
    fleet servers{3};
    masters_of masters{servers.urls(), {.patience = 500ms}};
    redlock lock{masters, "r", {.ttl = 60s}};
    lock.lock();
    EXPECT_EQ(lock.release(), release_outcome::released);
    servers[0].suspend(); // with its connection open
    lock.lock();
    EXPECT_EQ(lock.release(), release_outcome::released);
    servers[0].resume();
    servers.expect_free("r"); // the release was sent over the same connection
}

TEST(RedlockGrant, of_a_master_that_stands_still_while_it_is_held_is_taken_back) {
    fleet servers{3};
    masters_of masters{servers.urls(), {.patience = 100ms}};
    redlock lock{masters, "r", {.ttl = 60s}};
    lock.lock();
    EXPECT_EQ(lock.release(), release_outcome::released);
    servers[0].suspend();
    lock.lock();
    // By then the master's reply is overdue, and its connection is given up. The release has to be sent over it all the
    // same.
    std::this_thread::sleep_for(1500ms);
    EXPECT_EQ(lock.release(), release_outcome::released);
    servers[0].resume();
    servers.expect_free("r");
}

TEST(RedlockGrant, case_54_of_a_minority_is_rolled_back_where_the_answer_is_missing_too) {
    fleet servers{3};
    masters_of masters{servers.urls(), {.patience = 500ms}};
    redlock lock{masters, "r", {.ttl = 60s}};
    lock.lock();
    EXPECT_EQ(lock.release(), release_outcome::released);
    servers.at(0).set("r", "theirs", 60s);
    servers[1].suspend();
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    servers[1].resume();
    EXPECT_TRUE(servers.is_free_at(1, "r"));
    EXPECT_TRUE(servers.is_free_at(2, "r"));
    EXPECT_EQ(servers.at(0).get("r"), "theirs");
}

// Otherwise, with one master away, several waiters can each get one vote of the other two again and again.
TEST(RedlockGrant, of_a_minority_is_given_back_by_a_waiter_who_stays_next) {
    fleet servers{3};
    servers.at(0).set("r", "theirs", 60s);
    masters_of masters{servers.urls_of(0b101), patient_quorum};
    redlock lock{masters, "r"};
    std::jthread waiter{[&] { lock.lock(); }};
    EXPECT_TRUE(eventually([&] { return servers.at(2).exists("r:distlock.next{r}"); }));
    servers.at(0).del("r");
    waiter.join();
    EXPECT_TRUE(lock.owns_lock());
}

// Otherwise programs that wait for a short time, and then try again, starve behind each other.
TEST(RedlockGrant, is_for_who_has_tried_for_longest_even_if_he_gave_up_in_between) {
    constexpr auto wait = 1s; // ranks rise in steps, which are longer on a slow machine
    fleet servers{3};
    for (std::size_t i = 0; i < 3; ++i) {
        servers.at(i).set("r", "theirs", 60s);
    }
    masters_of masters{servers.urls(), patient_quorum};
    redlock lock{masters, "r"};
    EXPECT_FALSE(lock.try_lock_for(wait));
    const auto again = lease_clock::now();
    std::jthread waiter{[&] { EXPECT_FALSE(lock.try_lock_for(wait)); }};
    EXPECT_TRUE(eventually(
        [&] {
            const auto next = servers.at(0).get("r:distlock.next{r}").value_or("0"); // a rank and a name
            return std::chrono::milliseconds{std::stoi(next)} > lease_clock::now() - again + wait / 2;
        },
        wait));
}

// It is no split vote that has to be decided.
TEST(RedlockGrant, of_a_minority_is_not_asked_for_again_while_somebody_has_a_quorum) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    redlock held{masters, "k"};
    held.lock();
    // lock() returns with two masters if the third is slow, and then the owner would be left with one.
    ASSERT_TRUE(eventually([&] { return held.extend() && servers.holding("k", std::string{held.token()}) == 3; }));
    servers.at(2).del("k");
    redlock late{masters, "k"};
    servers.at(2).reset_calls();
    EXPECT_FALSE(late.try_lock());
    EXPECT_TRUE(servers.is_free_at(2, "k"));
    EXPECT_EQ(servers.at(2).calls("eval"), 3U) << "to take it, to give it back, and to ask who has it";
}

TEST(RedlockExtend, case_58_has_a_master_join_in_that_restarted_empty) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    redlock lock{masters, "r", {.ttl = 20s, .fenced = true}};
    lock.lock();
    const std::string token{lock.token()};
    ASSERT_TRUE(eventually([&] { return lock.extend() && servers.holding("r", token) == 3; }));
    // One after the other, so that in the end no master has kept its data since the grant.
    for (std::size_t i = 0; i < 3; ++i) {
        servers.at(i).flushall();
        EXPECT_TRUE(eventually([&] { return lock.extend() && servers.holding("r", token) == 3; })) << i;
        EXPECT_GT(servers.at(i).pttl("r"), 10'000);
    }
    EXPECT_EQ(lock.release(), release_outcome::released);
    servers.expect_free("r");
}

// It may be passed on again before anybody renews it.
TEST(RedlockAdoption, has_an_empty_master_join_in) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    redlock lock{masters, "r", {.ttl = 1h}};
    lock.lock();
    const std::string token{lock.token()};
    ASSERT_TRUE(eventually([&] { return lock.extend() && servers.holding("r", token) == 3; }));
    servers.at(0).flushall();
    EXPECT_TRUE(eventually([&] { return lock.adopt(lock.detach()) && servers.holding("r", token) == 3; }));
}

TEST(RedlockExtend, has_nobody_join_in_once_the_quorum_is_gone) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    redlock lock{masters, "r", {.ttl = 20s}};
    lock.lock();
    const std::string token{lock.token()};
    ASSERT_TRUE(eventually([&] { return lock.extend() && servers.holding("r", token) == 3; }));
    servers.at(0).flushall();
    servers.at(1).flushall();
    EXPECT_FALSE(lock.extend());
    EXPECT_EQ(lock.lost(), loss_reason::expired);
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_FALSE(servers.at(0).exists("r"));
    EXPECT_FALSE(servers.at(1).exists("r"));
}

TEST(RedlockExtend, is_not_called_lost_for_want_of_answers) {
    fleet servers{3};
    masters_of masters{servers.urls(), {.patience = 500ms}};
    redlock lock{masters, "r", {.ttl = 60s}};
    lock.lock();
    servers[0].suspend();
    servers[1].suspend();
    std::error_code ec;
    EXPECT_FALSE(lock.extend(ec));
    EXPECT_TRUE(ec);
    EXPECT_TRUE(lock.owns_lock()) << "what it was granted is still its own";
    servers[0].resume();
    servers[1].resume();
    EXPECT_TRUE(eventually([&] { return lock.extend(ec); }));
    EXPECT_EQ(lock.release(), release_outcome::released);
    servers.expect_free("r");
}

// ---- masters that are farther away, or away for a while

/// A fleet of three, the last of them behind a proxy.
class RedlockAtADistance : public ::testing::Test {
protected:
    std::vector<std::string> urls() const {
        auto all = servers.urls();
        all[2] = far.url_unix();
        return all;
    }

    fleet servers{3};
    fault_proxy far{servers[2]};
};

TEST_F(RedlockAtADistance, a_late_master_joins_with_the_next_extension) {
    far.on(at_command::every(), fault::delay_reply(30ms));
    masters_of masters{urls(), patient_quorum};
    redlock lock{masters, "r", {.ttl = 1min}};
    lock.lock();
    const std::string token{lock.token()};
    EXPECT_TRUE(eventually([&] { return lock.extend() && servers.holding("r", token) == 3; }));
    servers[0].kill9();
    EXPECT_TRUE(lock.extend()) << "two of three are up";
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_TRUE(servers.is_free_at(1, "r"));
    EXPECT_TRUE(servers.is_free_at(2, "r"));
}

using RedlockAtADistanceSlow = RedlockAtADistance;

TEST_F(RedlockAtADistanceSlow, a_watchdog_finds_the_time_for_a_far_master_to_join) {
    far.on(at_command::every(), fault::delay_reply(300ms));
    masters_of masters{urls(), {.patience = 700ms}};
    watchdog dog{masters};
    redlock lock{masters, "r", {.ttl = 6s, .watchdog = &dog}};
    lock.lock();
    auto admin = servers[2].connect_admin();
    admin.command({"SET", "r", "an earlier owner", "PX", "1000"});
    EXPECT_TRUE(eventually([&] { return admin.command({"PTTL", "r"}).as_integer() > 2000; }));
    EXPECT_EQ(servers.holding("r", std::string{lock.token()}), 3);
}

TEST_F(RedlockAtADistance, a_watchdog_connects_to_a_master_again_before_the_renewal_is_due) {
    masters_of masters{urls(), patient_quorum};
    watchdog dog{masters};
    redlock lock{masters, "r", {.ttl = 1h, .watchdog = &dog}};
    lock.lock();
    auto admin = servers[1].connect_admin();
    ASSERT_TRUE(eventually([&] { return admin.command({"CLIENT", "KILL", "TYPE", "normal"}).as_integer() > 0; }));
    EXPECT_TRUE(eventually([&] { return admin.info("connected_clients") == "2"; }));
}

TEST_F(RedlockAtADistance, a_watchdog_repeats_an_undo_that_one_master_has_missed) {
    for (const std::size_t busy : {0U, 1U}) {
        servers[busy].connect_admin().command({"SET", "r", "another owner"});
    }
    masters_of masters{urls(), patient_quorum};
    redlock first{masters, "first"};
    ASSERT_TRUE(eventually([&] { // until the far master is connected, and knows the script
        const std::lock_guard guard{first};
        return servers.holding("first", std::string{first.token()}) == 3;
    }));
    servers.expect_free("first");
    watchdog dog{masters};
    redlock lock{masters, "r", {.ttl = 1h, .watchdog = &dog}};
    far.set_mode(fault_proxy::mode::refuse);
    far.on(at_command::release(), fault::lose_request());
    EXPECT_FALSE(lock.try_lock());
    ASSERT_TRUE(eventually([&] { return servers.at(2).exists("r"); }));
    far.set_mode(fault_proxy::mode::pass);
    EXPECT_TRUE(eventually([&] { return !servers.at(2).exists("r"); }));
}

TEST_F(RedlockAtADistance, nothing_stays_at_a_late_master_however_long_the_lock_was_held) {
    masters_of masters{urls(), patient_quorum};
    redlock lock{masters, "r", {.ttl = 1min}};
    lock.lock();
    ASSERT_TRUE(eventually([&] { return lock.extend() && servers.holding("r", std::string{lock.token()}) == 3; }));
    far.on(at_command::every(), fault::delay_reply(30ms));
    for (int n = 0; n < 100; ++n) { // more replies than anybody reads
        EXPECT_TRUE(lock.extend());
    }
    EXPECT_EQ(lock.release(), release_outcome::released);
    servers.expect_free("r");
}

TEST_F(RedlockAtADistance, a_master_that_could_not_be_told_of_a_release_is_told_with_the_next_command) {
    masters_of masters{urls(), patient_quorum};
    redlock lock{masters, "r", {.ttl = 1min}};
    redlock other{masters, "other"};
    lock.lock();
    ASSERT_TRUE(eventually([&] { return lock.extend() && servers.holding("r", std::string{lock.token()}) == 3; }));
    far.set_mode(fault_proxy::mode::refuse);
    far.cut_all();
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_TRUE(servers.at(2).exists("r")) << "nobody could reach it";
    far.set_mode(fault_proxy::mode::pass);
    EXPECT_TRUE(eventually([&] {
        EXPECT_TRUE(other.try_lock());
        other.unlock();
        return !servers.at(2).exists("r");
    }));
}

// The new owner counts on the slow master's key. If that were cut short, a rival could get a quorum.
TEST_F(RedlockAtADistance, a_late_extension_does_not_shorten_a_lease_that_was_handed_over) {
    masters_of first{urls(), {.patience = 200ms}};
    redlock giver{first, "r", {.ttl = 1min}};
    giver.lock();
    const std::string token{giver.token()};
    ASSERT_TRUE(eventually([&] { return giver.extend() && servers.holding("r", token) == 3; }));
    far.on({[](const resp::argv& argv) { return argv.back() == "61000"; }}, fault::hold_request());
    ASSERT_TRUE(giver.extend(61s));

    masters_of second{servers.urls(), patient_quorum};
    redlock taker{second, "r", {.ttl = 1h}};
    ASSERT_TRUE(taker.adopt(giver.detach()));
    const auto left = [&] { return servers.at(2).pttl("r"); };
    ASSERT_TRUE(eventually([&] { return taker.extend() && left() > 100'000; }));
    const auto answered = far.traffic().replies;
    far.clear();
    far.deliver_held();
    ASSERT_TRUE(far.wait_for([&](const proxy_traffic& traffic) { return traffic.replies > answered; }));
    EXPECT_GT(left(), 100'000);

    servers.at(2).command(
        {"EVAL", std::string{protocol::redlock::confirm_script.text}, "2", "r", "r", token, "50000", "0"});
    EXPECT_GT(left(), 100'000) << "the second round of a grant may be late too";
}

TEST_F(RedlockAtADistance, a_shortening_that_one_master_has_not_answered_may_still_happen) {
    for (const bool is_refused : {false, true}) {
        const auto key = "r" + std::to_string(int{is_refused});
        masters_of masters{urls(), {.patience = 500ms}};
        redlock lock{masters, key, {.ttl = 1h}};
        lock.lock();
        const std::string token{lock.token()};
        ASSERT_TRUE(eventually([&] { return lock.extend() && servers.holding(key, token) == 3; }));
        far.on({[](const resp::argv& argv) { return argv.back() == "50000"; }}, fault::hold_request());
        servers.at(0).command({"CONFIG", "SET", "min-replicas-to-write", is_refused ? "1" : "0"});
        servers.at(1).command({"CONFIG", "SET", "min-replicas-to-write", is_refused ? "1" : "0"});
        std::error_code ec;
        EXPECT_EQ(lock.extend(50s, ec), !is_refused);
        EXPECT_LT(lock.remaining(), 50s);
        EXPECT_EQ(lock.detach(ec), "") << "it could cut the next owner's lease short";
        far.clear();
        far.deliver_held();
    }
}

TEST_F(RedlockAtADistance, who_is_asked_to_join_and_hears_of_it_after_the_release_forgets_it_soon) {
    const auto asks_to_join = [](const resp::argv& argv) {
        return argv.size() > 1 &&
               (argv[1] == protocol::redlock::rejoin_script.text || argv[1] == protocol::redlock::rejoin_script.sha1);
    };
    masters_of first{urls(), {.patience = 500ms}};
    redlock giver{first, "r", {.ttl = 1min}};
    giver.lock();
    ASSERT_TRUE(eventually([&] { return giver.extend() && servers.holding("r", std::string{giver.token()}) == 3; }));
    servers.at(2).flushall();
    far.on({asks_to_join}, fault::hold_request());
    std::error_code ec;
    ASSERT_TRUE(
        eventually([&] { return giver.extend(ec) && std::ranges::any_of(far.traffic().commands, asks_to_join); }));
    masters_of second{servers.urls(), patient_quorum};
    redlock taker{second, "r", {.ttl = 1min}};
    ASSERT_TRUE(taker.adopt(giver.detach()));
    EXPECT_EQ(taker.release(), release_outcome::released);
    EXPECT_EQ(far.deliver_held(), 1U);
    EXPECT_LE(servers.at(2).pttl("r"), 1000);
    servers.expect_free("r");
}

TEST_F(RedlockAtADistance, the_first_try_waits_for_masters_that_are_still_connecting) {
    far.on(at_command::nth(1), fault::delay_reply(200ms)); // delays the login for twice as long as a reply may take
    masters_of masters{{servers.urls()[0], servers.urls()[1] + ".nowhere", far.url_unix()}};
    redlock lock{masters, "r"};
    std::error_code ec;
    EXPECT_TRUE(lock.try_lock(ec)) << ec.message() << ": " << lock.last_error();
}

TEST_F(RedlockAtADistance, a_master_that_stays_silent_makes_no_try_fail) {
    masters_of masters{urls(), {.patience = 300ms}};
    redlock lock{masters, "r"};
    lock.lock();
    lock.unlock();
    far.set_mode(fault_proxy::mode::black_hole);
    servers.at(0).command({"SET", "r", "somebody else"}); // so nobody has a quorum
    for (int i = 0; i < 3; ++i) {
        std::error_code ec;
        EXPECT_FALSE(lock.try_lock(ec));
        EXPECT_FALSE(ec) << ec.message() << ": " << lock.last_error();
    }
}

TEST_F(RedlockAtADistance, who_finds_it_split_keeps_its_votes_no_longer_than_an_answer_takes) {
    far.set_mode(fault_proxy::mode::black_hole);
    servers.at(0).command({"SET", "r", "somebody else"});
    EXPECT_TRUE(eventually([&] {
        servers.at(1).del("r");
        masters_of masters{urls()}; // waits up to 1 s for masters that are still connecting
        const std::array<std::string_view, 6> set{"SET", "r", "mine", "NX", "PX", "60000"};
        const auto begun = lease_clock::now();
        std::error_code ec;
        EXPECT_TRUE(masters.execute(set, begun + 10s, ec).is_nil()) << masters.last_error();
        return lease_clock::now() - begun < 900ms;
    }));
}

// Otherwise waiters that die with a part of the votes could keep everybody from the lock until the ttl ends.
TEST_F(RedlockAtADistance, a_waiters_votes_last_for_a_moment_only) {
    servers.at(0).set("r", "theirs", 60s);
    far.on(at_command::every(), fault::delay_reply(50ms)); // long enough to see its vote there
    masters_of masters{{servers.urls()[0], servers.urls()[1] + ".nowhere", far.url_unix()}, patient_quorum};
    redlock lock{masters, "r", {.ttl = 60s}};
    std::stop_source enough;
    std::jthread waiter{[&] {
        std::error_code ec;
        lock.lock(enough.get_token(), ec);
    }};
    std::set<std::string> votes;
    std::int64_t left = 0;
    EXPECT_TRUE(eventually([&] {
        const auto seen = servers.at(2).command(
            {"EVAL", "return {redis.call('get', KEYS[1]) or '', redis.call('pttl', KEYS[1])}", "1", "r"});
        votes.insert(std::string{seen.elements().at(0).text()});
        left = seen.elements().at(1).as_integer();
        return votes.size() == 4; // none, the vote of the first attempt, which does not wait, and two of a waiter
    }));
    EXPECT_GT(left, 0);
    EXPECT_LT(left, 5'000);
    enough.request_stop();
}

TEST_F(RedlockAtADistance, so_do_the_votes_of_who_tries_again_and_again) {
    servers.at(0).set("r", "theirs", 60s);
    far.on(at_command::every(), fault::delay_reply(20ms));
    masters_of masters{{servers.urls()[0], servers.urls()[1] + ".nowhere", far.url_unix()}, patient_quorum};
    redlock lock{masters, "r", {.ttl = 60s}};
    EXPECT_FALSE(lock.try_lock());
    std::jthread trier{[&](const std::stop_token& enough) {
        while (!enough.stop_requested()) {
            EXPECT_FALSE(lock.try_lock());
        }
    }};
    std::set<std::string> votes;
    std::int64_t longest = 0;
    EXPECT_TRUE(eventually([&] {
        votes.insert(servers.at(2).get("r").value_or(""));
        longest = std::max(longest, servers.at(2).pttl("r"));
        return votes.size() == 10;
    }));
    EXPECT_GT(longest, 0);
    EXPECT_LT(longest, 5'000);
}

TEST_F(RedlockAtADistance, what_somebody_deleted_is_free_for_who_found_it_split) {
    far.on(at_command::every(), fault::delay_reply(20ms));
    servers.at(0).command({"SET", "r", "somebody else"});
    auto reachable = urls();
    reachable[1] += ".nowhere";
    masters_of masters{reachable, patient_quorum};
    redlock lock{masters, "r", {.ttl = 1min}};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    servers.at(0).command({"DEL", "r"});
    EXPECT_TRUE(lock.try_lock(ec)) << ec.message() << ": " << lock.last_error();
}

TEST_F(RedlockAtADistance, an_adopted_lock_is_not_called_expired_by_who_cannot_ask) {
    masters_of first{servers.urls(), patient_quorum};
    fault_proxy near{servers[0]};
    fault_proxy nearer{servers[1]};
    masters_of second{{near.url_unix(), nearer.url_unix(), far.url_unix()}, patient_quorum};
    redlock giver{first, "r", {.ttl = 1min}};
    redlock taker{second, "r", {.ttl = 1min}};
    giver.lock();
    ASSERT_TRUE(taker.adopt(giver.detach()));
    const auto set = [&](fault_proxy::mode mode) {
        for (auto* const each : {&near, &nearer, &far}) {
            each->set_mode(mode);
            each->cut_all();
        }
    };
    set(fault_proxy::mode::refuse);
    std::error_code ec;
    EXPECT_NE(taker.release(ec), release_outcome::expired);
    EXPECT_TRUE(ec);
    set(fault_proxy::mode::pass);
    EXPECT_TRUE(eventually([&] { return taker.try_lock(); })) << "what was left is given back first";
}

TEST(Quorum, says_who_holds_a_lock_by_what_most_masters_say) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    for (std::size_t odd = 0; odd < servers.size(); ++odd) {
        for (std::size_t i = 0; i < servers.size(); ++i) {
            servers.at(i).command({"DEL", "held", "free"});
            servers.at(i).command({"SET", i == odd ? "free" : "held", "somebody"});
        }
        for (int round = 0; round < 20; ++round) {
            EXPECT_TRUE(inspect(masters, "held"));
            EXPECT_FALSE(inspect(masters, "free"));
        }
    }
}

TEST(RedlockRefused, a_key_of_another_type_is_no_lock_that_is_busy) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    redlock lock{masters, "r"};
    std::error_code ec;
    for (const std::size_t last : {2U, 0U}) { // first on two of the masters, then on all
        for (std::size_t i = last; i < servers.size(); ++i) {
            servers.at(i).command({"DEL", "r"});
        }
        for (std::size_t i = last == 2 ? 1 : 0; i < servers.size(); ++i) {
            servers.at(i).command({"LPUSH", "r", "x"});
        }
        EXPECT_FALSE(lock.try_lock_for(20s, ec));
        EXPECT_EQ(ec, errc::refused) << ec.message();
        EXPECT_NE(lock.last_error().find("WRONGTYPE"), std::string::npos) << lock.last_error();
    }
}

TEST(RedlockRefused, a_key_of_another_type_on_one_master_is_an_error_while_another_master_is_down) {
    fleet servers{3};
    masters_of masters{servers.urls_of(0b011), patient_quorum};
    servers.at(1).command({"HSET", "r", "x", "y"});
    redlock lock{masters, "r"};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_TRUE(ec);
    EXPECT_NE(lock.last_error().find("WRONGTYPE"), std::string::npos) << lock.last_error();
}

TEST(RedlockRefused, a_key_of_another_type_on_one_master_holds_no_token_that_has_to_be_released) {
    fleet servers{3};
    servers.at(2).command({"LPUSH", "r", "x"});
    masters_of masters{servers.urls(), patient_quorum};
    redlock lock{masters, "r"};
    constexpr std::size_t rounds = 20;
    for (std::size_t i = 0; i < rounds; ++i) {
        EXPECT_TRUE(lock.try_lock());
        EXPECT_EQ(lock.release(), release_outcome::released);
    }
    EXPECT_LE(servers.at(2).calls("eval") + servers.at(2).calls("evalsha"), 3 * rounds);
}

TEST(Quorum, takes_commands_of_any_length) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    std::vector<std::string_view> words{"DEL"};
    words.resize(100, "k");
    std::error_code ec;
    EXPECT_TRUE(masters.execute(words, lease_clock::now() + 20s, ec).is_integer(0));
    EXPECT_FALSE(ec);
}

TEST(RedlockHandOver, takes_a_quorum) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    masters_of theirs{servers.urls(), patient_quorum};
    redlock lock{masters, "r", {.ttl = 20s, .fenced = true}};
    redlock other{theirs, "r", {.ttl = 20s, .fenced = true}};
    lock.lock();
    const auto number = lock.fence();
    ASSERT_TRUE(other.adopt(lock.detach()));
    EXPECT_EQ(other.fence(), number);
    EXPECT_FALSE(lock.try_lock());
    EXPECT_EQ(other.release(), release_outcome::released);
    lock.lock();
    EXPECT_GT(lock.fence(), number);
}

TEST(RedlockWatchdog, renews_by_quorum_and_tells_of_its_loss) {
    fleet servers{3};
    masters_of masters{servers.urls(), {.patience = 60ms}};
    watchdog<masters_of> dog{servers.urls(), quorum_options{.patience = 60ms}};
    redlock lock{masters, "r", {.ttl = 1s, .watchdog = &dog}};
    servers[1].suspend();
    lock.lock();
    const auto first_end = lock.valid_until();
    EXPECT_TRUE(eventually([&] { return lease_clock::now() > first_end; }));
    EXPECT_TRUE(lock.owns_lock()) << "renewed, with one of three silent";
    servers[2].suspend();
    EXPECT_TRUE(eventually([&] { return lock.stop_token().stop_requested(); }));
    EXPECT_FALSE(lock.owns_lock());
    servers[1].resume();
    servers[2].resume();
}

TEST(RedlockUnder, a_process_lock_serves_all_threads) {
    fleet servers{3};
    masters_of masters{servers.urls(), patient_quorum};
    redlock lock{masters, "r", {.ttl = 30s}};
    process_lock shared{lock};
    int counter = 0;
    {
        std::vector<std::jthread> threads;
        for (int i = 0; i < 4; ++i) {
            threads.emplace_back([&] {
                for (int n = 0; n < 50; ++n) {
                    const std::lock_guard guard{shared};
                    ++counter;
                }
            });
        }
    }
    EXPECT_EQ(counter, 200);
}

// ---- numbers

/// Calls `grant` for one majority after the other, so that every two majorities follow each other in both orders.
/// Returns true if the numbers only grew.
template <class Grant>
bool numbers_grow(std::size_t size, Grant grant) {
    std::uint64_t last = 0;
    bool grew = true;
    for (unsigned a = 0; a < 1U << size; ++a) {
        for (unsigned b = 0; b < 1U << size; ++b) {
            if (static_cast<std::size_t>(std::popcount(a)) != size / 2 + 1 ||
                static_cast<std::size_t>(std::popcount(b)) != size / 2 + 1) {
                continue;
            }
            for (const auto reachable : {a, b}) {
                const auto number = grant(reachable);
                grew = grew && number > last;
                last = number;
            }
        }
    }
    return grew;
}

class RedlockNumbers : public ::testing::TestWithParam<std::size_t> {
protected:
    /// Sets the masters' clocks far apart, so that no clock can make up for a counter that was not passed on.
    void set_clocks_apart(fleet& servers) {
        for (std::size_t i = 0; i < servers.size(); ++i) {
            servers[i].set_clock_offset(std::chrono::minutes{7 * (i + 1)});
        }
    }
};
INSTANTIATE_TEST_SUITE_P(Masters, RedlockNumbers, ::testing::Values(3U, 5U));

TEST_P(RedlockNumbers, grow_over_every_two_majorities) {
    fleet servers{GetParam(), {.movable_clock = true}};
    set_clocks_apart(servers);
    std::vector<std::unique_ptr<masters_of>> by_subset(1U << GetParam());
    EXPECT_TRUE(numbers_grow(GetParam(), [&](unsigned reachable) {
        auto& masters = by_subset[reachable];
        if (!masters) {
            masters = std::make_unique<masters_of>(servers.urls_of(reachable), patient_quorum);
        }
        redlock lock{*masters, "r", {.ttl = 20s, .fenced = true}};
        lock.lock();
        EXPECT_EQ(lock.release(), release_outcome::released);
        return lock.fence();
    }));
}

// What would happen without writing numbers back: each master counts by itself, and the largest counter of a majority
// is the number.
TEST_P(RedlockNumbers, of_single_masters_would_repeat) {
    fleet servers{GetParam(), {.movable_clock = true}};
    EXPECT_FALSE(numbers_grow(GetParam(), [&](unsigned reachable) {
        std::int64_t largest = 0;
        for (std::size_t i = 0; i < servers.size(); ++i) {
            if ((reachable >> i & 1U) != 0) {
                largest = std::max(largest, servers.at(i).command({"INCR", "counter"}).as_integer());
            }
        }
        return static_cast<std::uint64_t>(largest);
    }));
}

TEST_P(RedlockNumbers, are_written_back_only_by_the_owner) {
    fleet servers{GetParam()};
    masters_of masters{servers.urls(), patient_quorum};
    redlock lock{masters, "r", {.ttl = 20s, .fenced = true}};
    lock.lock();
    const auto number = std::to_string(lock.fence());
    std::size_t written = 0;
    for (std::size_t i = 0; i < servers.size(); ++i) {
        written += servers.at(i).get("{r}:distlock.fence") == number ? 1U : 0U;
        const auto late = servers.at(i).command({"EVAL", std::string{protocol::redlock::confirm_script.text}, "2", "r",
                                                 "{r}:distlock.fence", "nobody's", "20000", "9000000000000000"});
        EXPECT_TRUE(late.is_integer(-1) || late.is_integer(0));
        EXPECT_NE(servers.at(i).get("{r}:distlock.fence"), "9000000000000000");
    }
    EXPECT_GE(written, servers.majority());
}

// ---- data that is lost

/// Both locks ask the second of three masters, which loses its data in between.
TEST(RedlockLoss, a_master_that_restarts_empty_at_once_lets_two_own) {
    fleet servers{3};
    masters_of first{servers.urls_of(0b011), patient_quorum};
    masters_of second{servers.urls_of(0b110), patient_quorum};
    redlock lock{first, "r", {.ttl = 20s}};
    redlock other{second, "r", {.ttl = 20s}};
    lock.lock();
    servers[1].restart(redis_server::data::lose);
    std::error_code ec;
    EXPECT_TRUE(eventually([&] { return other.try_lock_for(1s, ec); }));
    EXPECT_TRUE(lock.owns_lock() && other.owns_lock()) << "so it must not: that is what README says";
}

TEST(RedlockLoss, one_that_stays_away_for_longer_than_the_ttl_does_not) {
    fleet servers{3};
    masters_of first{servers.urls_of(0b011), patient_quorum};
    masters_of second{servers.urls_of(0b110), patient_quorum};
    redlock lock{first, "r", {.ttl = 700ms}};
    redlock other{second, "r", {.ttl = 20s}};
    lock.lock();
    servers[1].kill9();
    std::error_code ec;
    while (lock.owns_lock()) {
        EXPECT_FALSE(other.try_lock(ec) && lock.owns_lock());
    }
    servers[1].start();
    EXPECT_TRUE(eventually([&] { return other.try_lock_for(1s, ec); }));
    EXPECT_FALSE(lock.owns_lock());
}

TEST(RedlockOptions, are_checked) {
    EXPECT_THROW(masters_of{std::vector<std::string>{}}, std::system_error);
    EXPECT_THROW((masters_of{std::vector<std::string>{"redis://127.0.0.1"}, {.patience = 0ms}}), std::system_error);
    masters_of masters{"redis://127.0.0.1:1"};
    EXPECT_THROW((redlock{masters, ""}), std::system_error);
    hiredis_connection mine{"redis://127.0.0.1:1"};
    masters_of borrowed{{std::ref(mine)}};
    redlock lock{borrowed, "r"};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_NE(lock.last_error().find("127.0.0.1:1"), std::string::npos) << lock.last_error();
}

TEST(RedlockOptions, a_watchdog_has_to_ask_as_many_masters_as_the_lock) {
    masters_of masters{"redis://127.0.0.1:1"};
    hiredis_connection one{"redis://127.0.0.1:1"};
    masters_of watched{"redis://127.0.0.1:1"};
    watchdog of_all{watched};
    watchdog of_one{one};
    EXPECT_NO_THROW((redlock{masters, "r", {.watchdog = &of_all}}));
    EXPECT_NO_THROW((redis_lock{one, "r", {.watchdog = &of_one}}));
    EXPECT_THROW((redlock{masters, "r", {.watchdog = &of_one}}), std::system_error);
    EXPECT_THROW((redis_lock{one, "r", {.watchdog = &of_all}}), std::system_error);
}

TEST(Quorum, has_one_master_for_each_url) {
    const std::string a = "redis://127.0.0.1:1";
    EXPECT_EQ((masters_of{{"redis://127.0.0.1:1"}}).size(), 1U);
    EXPECT_EQ((masters_of{{"redis://127.0.0.1:1", "redis://127.0.0.1:2"}}).size(), 2U);
    EXPECT_EQ((masters_of{{a, "redis://127.0.0.1:2"}, {.patience = 1s}}).size(), 2U);
    EXPECT_EQ((masters_of{"redis://127.0.0.1:1", "redis://127.0.0.1:2"}).size(), 2U);
}

TEST(Quorum, needs_as_many_different_masters_as_have_to_agree) {
    const std::string a = "redis://127.0.0.1:1";
    const std::string b = "redis://127.0.0.1:2";
    EXPECT_EQ((masters_of{{a, b, a}}).size(), 3U);
    EXPECT_THROW((masters_of{{a, a, a}}), std::system_error);
    EXPECT_THROW((masters_of{{a, b, a, a}}), std::system_error);
    hiredis_connection one{a};
    hiredis_connection other{b};
    EXPECT_EQ((masters_of{{one, other}}).size(), 2U);
    EXPECT_THROW((masters_of{{one, one}}), std::system_error);
}

TEST(RedlockRights, leaves_no_key_if_it_may_not_read_the_time_for_its_fencing_number) {
    fleet servers{3};
    for (std::size_t i = 0; i < servers.size(); ++i) {
        servers.at(i).command({"ACL", "SETUSER", "default", "-time"});
    }
    masters_of masters{servers.urls(), patient_quorum};
    redlock lock{masters, "k", {.fenced = true}};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_TRUE(servers.at(0).command({"EXISTS", "k"}).is_integer(0));
}

TEST(RedlockAliases, one_server_under_several_names_is_an_error_and_not_an_endless_wait) {
    const redis_server one;
    masters_of masters{{one.url_unix(), one.url_tcp(), one.url_tcp() + "/0"}, patient_quorum};
    for (const char* key : {"k", "without}side keys"}) {
        redlock lock{masters, key};
        std::error_code ec;
        EXPECT_FALSE(lock.try_lock(ec));
        EXPECT_EQ(ec, errc::refused) << key;
        EXPECT_PRED_FORMAT2(testing::IsSubstring, "more than once", lock.last_error());
        EXPECT_TRUE(eventually([&] { return one.connect_admin().command({"EXISTS", key}).is_integer(0); }));
    }
}

} // namespace
} // namespace distlock::test
