// SPDX-License-Identifier: MIT
//
// A program that has just started gets a free lock at the first attempt, however far away the masters are and whatever
// has happened to a minority of them.
#include "support/eventually.hpp"
#include "support/fault_proxy.hpp"
#include "support/redis_server.hpp"
#include "support/stub_server.hpp"

#include <distlock/hiredis.hpp>
#include <distlock/redlock.hpp>

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <barrier>
#include <chrono>
#include <cstddef>
#include <deque>
#include <iterator>
#include <stop_token>
#include <string>
#include <system_error>
#include <thread>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

/// Masters in several states, near and far. The parameter is the time that a reply takes.
class RedlockDistances : public ::testing::TestWithParam<std::chrono::milliseconds> {
protected:
    static void SetUpTestSuite() { servers_.resize(5); }
    static void TearDownTestSuite() { servers_.clear(); }

    struct fate {
        std::string name;
        std::vector<std::string> urls; ///< one for each master in this state
    };

    static std::vector<std::string> behind(std::deque<fault_proxy>& proxies, std::chrono::milliseconds away) {
        std::vector<std::string> urls;
        for (const auto& each : servers_) {
            proxies.emplace_back(each).on(at_command::every(), fault::delay_reply(away));
            urls.push_back(proxies.back().url_tcp());
        }
        return urls;
    }
    static std::vector<std::string> all_at(const std::string& url) { return {servers_.size(), url}; }

    std::deque<fault_proxy> near_;
    std::deque<fault_proxy> far_;
    stub_server refusing_{[](const auto&) { return stub_answer::delayed("-NOAUTH\r\n", GetParam()); }};
    stub_server full_{[](const auto&) { return stub_answer::last("-ERR max number of clients reached\r\n"); }};
    stub_server silent_{[](const auto&) { return stub_answer::silence(); }};
    const std::array<fate, 6> fates_{{{"well", behind(near_, GetParam())},
                                      {"far away", behind(far_, 5 * GetParam() + 30ms)},
                                      {"refusing", all_at(refusing_.url_tcp())},
                                      {"full", all_at(full_.url_tcp())},
                                      {"silent", all_at(silent_.url_tcp())},
                                      {"dead", all_at("redis://127.0.0.1:1")}}};

private:
    static inline std::deque<redis_server> servers_;
};
INSTANTIATE_TEST_SUITE_P(Away, RedlockDistances, ::testing::Values(0ms, 10ms, 40ms),
                         [](const auto& away) { return std::to_string(away.param.count()) + "ms"; });

/// Makes the first attempts of a program that has just started. Returns why one has failed, or an empty string.
std::string trouble_of_a_newcomer(const std::vector<std::string>& urls, const std::string& key) {
    quorum<hiredis_connection> masters{urls, {.patience = 5s}}; // the late replies of a busy machine still count
    redlock lock{masters, key, {.ttl = 1min}};
    for (int n = 1; n <= 3; ++n) {
        std::error_code ec;
        if (!lock.try_lock(ec)) {
            return "try " + std::to_string(n) + ": " + ec.message() + ": " + std::string{lock.last_error()};
        }
        lock.unlock();
    }
    return {};
}

TEST_P(RedlockDistances, a_free_lock_is_had_at_the_first_try) {
    std::vector<std::jthread> side_by_side;
    const auto start = [&](const std::string& what, const std::vector<std::string>& urls) {
        side_by_side.emplace_back([=] { EXPECT_EQ(trouble_of_a_newcomer(urls, what), ""); });
    };
    const auto& well = fates_[0].urls;
    for (const auto& one : fates_) {
        start("one of three is " + one.name, {one.urls[0], well[1], well[2]});
        for (const auto* other = &one; other != fates_.end(); ++other) {
            start("two of five are " + one.name + " and " + other->name,
                  {one.urls[0], well[1], other->urls[2], well[3], well[4]});
        }
    }
}

/// Three masters, and for each of them a client that is beside it and far from the others.
class RedlockRegions : public testing::Test {
protected:
    RedlockRegions() {
        for (const auto& each : servers) {
            near.push_back(each.url_unix());
            far.emplace_back(each).on(at_command::every(), fault::delay_request(30ms));
        }
    }

    /// Runs `work` in a thread for each client. Each has asked every master something before.
    template <class Work>
    std::vector<std::jthread> in_each_region(Work work) {
        std::vector<std::jthread> all;
        for (std::size_t i = 0; i < servers.size(); ++i) {
            auto urls = near;
            for (std::size_t other = 0; other < servers.size(); ++other) {
                urls[other] = other == i ? near[other] : far[other].url_unix();
            }
            all.emplace_back([this, urls, work] {
                quorum<hiredis_connection> masters{urls, {.patience = 5s}};
                redlock{masters, "before"}.lock();
                ready.arrive_and_wait();
                work(masters);
            });
        }
        return all;
    }

    std::vector<std::string> all_far() const {
        std::vector<std::string> urls;
        std::ranges::transform(far, std::back_inserter(urls), &fault_proxy::url_unix);
        return urls;
    }

    std::deque<redis_server> servers = std::deque<redis_server>(3);
    std::deque<fault_proxy> far;
    std::vector<std::string> near;
    std::barrier<> ready{3};
};

// Each master hears first from the client beside it. If each kept the lock for that client, nobody would get it.
TEST_F(RedlockRegions, a_free_lock_goes_to_somebody_although_each_waiter_is_beside_another_master) {
    quorum<hiredis_connection> from_all{near, {.patience = 5s}};
    redlock held{from_all, "k"};
    held.lock();
    std::atomic<int> served{0};
    std::stop_source enough;
    const auto waiters = in_each_region([&](quorum<hiredis_connection>& masters) {
        redlock lock{masters, "k", {.give_up_after = 1min}};
        std::error_code ec;
        lock.lock(enough.get_token(), ec);
        served += ec ? 0 : 1;
    });
    auto asked = servers.front().connect_admin();
    EXPECT_TRUE(eventually([&] { return asked.exists("k:distlock.next{k}"); }));
    std::this_thread::sleep_for(300ms); // so that all of them wait, whatever the order
    held.unlock();
    EXPECT_TRUE(eventually([&] { return served == 3; }, 5s));
    enough.request_stop();
}

TEST_F(RedlockRegions, one_of_those_who_try_at_the_same_time_gets_a_free_lock) {
    std::atomic<int> owners{0};
    in_each_region([&](quorum<hiredis_connection>& masters) {
        for (int round = 0; round < 5; ++round) {
            redlock lock{masters, "round " + std::to_string(round)};
            owners += lock.try_lock() ? 1 : 0;
            ready.arrive_and_wait();
            lock.unlock();
            ready.arrive_and_wait();
        }
    }).clear();
    EXPECT_EQ(owners, 5);
}

// The near masters answer in time, so no round is missed. But only the far one can outvote the old key.
TEST_F(RedlockRegions, a_waiter_with_an_old_key_in_its_way_grows_patient_for_a_slow_master) {
    far[2].clear();
    far[2].on(at_command::every(), fault::delay_request(150ms));
    auto first = servers[0].connect_admin();
    for (const bool fenced : {false, true}) {
        const std::string key = fenced ? "fenced" : "plain";
        first.set(key, "old");
        quorum<hiredis_connection> masters{{near[0], near[1], far[2].url_unix()}, {.patience = 100ms}};
        redlock lock{masters, key, {.fenced = fenced}};
        std::error_code ec;
        EXPECT_TRUE(lock.try_lock_for(20s, ec)) << lock.last_error();
    }
}

TEST_F(RedlockRegions, who_waits_no_more_keeps_nobody_out) {
    quorum<hiredis_connection> masters{near};
    redlock held{masters, "k"};
    redlock other{masters, "k"};
    int times = 0;
    for (int i = 0; i < 10; ++i) {
        held.lock();
        std::error_code ec;
        std::stop_source stop;
        std::jthread waiter{[&] { redlock{masters, "k"}.lock(stop.get_token(), ec); }};
        auto asked = servers.front().connect_admin();
        EXPECT_TRUE(eventually([&] { return asked.exists("k:distlock.next{k}"); }));
        stop.request_stop();
        waiter.join();
        held.unlock();
        times += other.try_lock() ? 1 : 0;
        other.unlock();
    }
    EXPECT_EQ(times, 10);
}

TEST_F(RedlockRegions, who_is_stopped_between_a_question_and_its_answer_leaves_nothing) {
    quorum<hiredis_connection> masters{all_far(), {.patience = 5s}};
    redlock held{masters, "k"};
    held.lock();
    auto asked = servers.front().connect_admin();
    for (int i = 0; i < 5; ++i) {
        std::stop_source stop;
        std::error_code ec;
        std::jthread waiter{[&] { redlock{masters, "k"}.lock(stop.get_token(), ec); }};
        EXPECT_TRUE(eventually([&] { return asked.exists("k:distlock.next{k}"); }));
        stop.request_stop();
        waiter.join();
        EXPECT_EQ(ec, errc::cancelled);
        EXPECT_TRUE(eventually([&] { return !asked.exists("k:distlock.next{k}"); }));
    }
}

// What one call has left behind must not take the time of the next.
TEST_F(RedlockRegions, a_wait_that_is_hardly_longer_than_a_round_trip_is_long_enough) {
    quorum<hiredis_connection> masters{all_far(), {.patience = 5s}};
    redlock lock{masters, "k"};
    lock.lock();
    lock.unlock();
    for (auto& each : far) {
        each.clear();
        each.on(at_command::every(), fault::delay_request(300ms));
    }
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock_for(200ms, ec)) << "too short";
    int times = 0;
    for (int i = 0; i < 5; ++i) {
        times += lock.try_lock_for(500ms, ec) ? 1 : 0;
        lock.unlock();
    }
    EXPECT_GT(times, 0) << "five on a quiet machine";
}

} // namespace
} // namespace distlock::test
