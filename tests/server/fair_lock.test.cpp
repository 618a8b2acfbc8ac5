// SPDX-License-Identifier: MIT
#include "support/child_process.hpp"
#include "support/fault_proxy.hpp"
#include "support/finds_busy.hpp"
#include "support/server_test.hpp"

#include <distlock/fair_lock.hpp>
#include <distlock/hiredis.hpp>
#include <distlock/redis_lock.hpp>

#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <system_error>
#include <thread>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

struct participant {
    hiredis_connection redis;
    fair_lock<hiredis_connection> lock;
    explicit participant(const std::string& url, lock_options options = {.ttl = 20s})
        : redis{url, {.connect_timeout = 10s, .command_timeout = 300ms}}
        , lock{redis, "f", std::move(options)} {}
};

class FairLock : public server_test {
protected:
    void SetUp() override {
        ask({"FLUSHALL"});
        ask({"CONFIG", "RESETSTAT"});
    }
    /// Waits until the server has `number` blocked clients. This suite has the server for itself, so they are all ours.
    bool blocked(std::int64_t number) {
        return eventually([&] { return info("blocked_clients") == number; });
    }
    /// Starts a thread that waits for the lock at the test's own server, and gets it.
    static std::jthread waiter_at(redis_server& own) {
        return std::jthread{[&own] {
            participant me{own.url_unix(), {.ttl = 600ms}};
            me.lock.lock();
            EXPECT_TRUE(me.lock.owns_lock());
        }};
    }
    std::uint64_t asked() { return commands("evalsha") + commands("eval") + commands("blpop"); }

    std::string url = server().url_unix();
};

TEST_F(FairLock, hands_over_in_the_order_of_arrival_with_growing_numbers) {
    participant first{url, {.ttl = 20s, .fenced = true}};
    first.lock.lock();
    auto last = first.lock.fence();
    std::vector<int> order; // guarded by the lock
    {
        std::vector<std::jthread> waiters;
        for (int i = 0; i < 8; ++i) {
            waiters.emplace_back([&, i] {
                participant me{url, {.ttl = 20s, .fenced = true}};
                const std::lock_guard guard{me.lock};
                order.push_back(i);
                EXPECT_GT(me.lock.fence(), last);
                last = me.lock.fence();
                EXPECT_EQ(me.lock.token(), text({"GET", "f"})) << "the server knows it as well";
            });
            ASSERT_TRUE(blocked(i + 1));
        }
        first.lock.unlock();
    }
    EXPECT_EQ(order, (std::vector{0, 1, 2, 3, 4, 5, 6, 7}));
    expect_no_keys();
}

TEST_F(FairLock, costs_few_commands_however_many_wait) {
    constexpr int waiters = 32;
    const auto begun = lease_clock::now();
    participant first{url};
    first.lock.lock();
    {
        std::vector<std::jthread> threads;
        for (int i = 0; i < waiters; ++i) {
            threads.emplace_back([&] {
                participant me{url};
                const std::lock_guard guard{me.lock};
            });
        }
        ASSERT_TRUE(blocked(waiters));
        first.lock.unlock();
    }
    ASSERT_TRUE(eventually([&] { return ask({"EXISTS", "f"}).is_integer(0); }));
    // Each waiter asks once without queueing, joins the queue, blocks, asks again when it is called, and sends two
    // commands to release. Each connection has also checked whether it may run scripts. The last waiter in the queue
    // checks the lock five times a second, each other one once. On a busy machine some are called twice. If every
    // waiter asked again at every hand-over, there would be over 500 commands.
    const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(lease_clock::now() - begun).count();
    EXPECT_LE(asked(),
              (10U + 2U * static_cast<unsigned>(seconds)) * waiters + 20U * (1U + static_cast<unsigned>(seconds)));
}

TEST_F(FairLock, a_wait_longer_than_the_command_timeout_keeps_its_place) {
    participant first{url};
    first.lock.lock();
    std::vector<int> order;
    std::stop_source never;
    std::vector<std::jthread> waiters;
    for (int i = 0; i < 2; ++i) {
        waiters.emplace_back([&, i] {
            participant me{url};
            me.lock.lock(i == 0 ? never.get_token() : std::stop_token{});
            order.push_back(i);
            me.lock.unlock();
        });
        ASSERT_TRUE(blocked(i + 1));
    }
    ask({"SET", "a while", "", "PX", "1200"}); // long enough that the waiters check the lock meanwhile
    ASSERT_TRUE(eventually([&] { return number({"EXISTS", "a while"}) == 0; }));
    ASSERT_TRUE(blocked(2));
    first.lock.unlock();
    waiters.clear();
    EXPECT_EQ(order, (std::vector{0, 1}));
}

TEST_F(FairLock, a_killed_waiter_is_passed_over) {
    participant first{url};
    first.lock.lock();
    child_process doomed{[&](message_channel&) {
        participant me{url};
        me.lock.lock();
        return 1;
    }};
    ASSERT_TRUE(blocked(1));
    std::atomic<bool> got{false};
    std::jthread next{[&] {
        participant me{url};
        got = me.lock.try_lock_for(10s); // half of the ttl that the dead one asked for
    }};
    ASSERT_TRUE(blocked(2));
    doomed.kill9();
    ASSERT_TRUE(blocked(1));
    first.lock.unlock();
    next.join();
    EXPECT_TRUE(got);
}

TEST_F(FairLock, case_42_a_waiter_that_ended_in_an_error_is_passed_over) {
    fault_proxy proxy{server()};
    participant first{url};
    first.lock.lock();
    std::error_code ec;
    std::jthread unlucky{[&] {
        participant me{proxy.url_unix(), {.ttl = 20s, .give_up_after = 200ms}};
        me.lock.lock(ec);
    }};
    ASSERT_TRUE(blocked(1));
    proxy.set_mode(fault_proxy::mode::black_hole);
    unlucky.join();
    EXPECT_TRUE(ec) << "nobody was there to hand it over";
    proxy.cut_all();
    ASSERT_TRUE(blocked(0));
    std::jthread next{[&] {
        participant me{url};
        EXPECT_TRUE(me.lock.try_lock_for(10s)) << "long before the ttl";
    }};
    ASSERT_TRUE(blocked(1));
    first.lock.unlock();
}

TEST_F(FairLock, a_killed_holder_frees_the_lock_at_its_ttl_for_the_first_in_the_queue) {
    child_process doomed{[&](message_channel& parent) {
        participant me{url, {.ttl = 500ms}};
        me.lock.lock();
        parent.send("has it");
        parent.receive();
        return 1;
    }};
    ASSERT_EQ(doomed.channel().receive(), "has it");
    std::vector<int> order;
    std::vector<std::jthread> waiters;
    for (int i = 0; i < 4; ++i) {
        waiters.emplace_back([&, i] {
            participant me{url};
            const std::lock_guard guard{me.lock};
            order.push_back(i);
        });
        ASSERT_TRUE(blocked(i + 1));
    }
    doomed.kill9();
    waiters.clear();
    EXPECT_EQ(order, (std::vector{0, 1, 2, 3}));
    expect_no_keys();
}

TEST_F(FairLock, case_33_a_call_that_nobody_hears_is_repeated_long_before_the_ttl) {
    fault_proxy proxy{server()};
    participant first{url, {.ttl = 1min}};
    first.lock.lock();
    proxy.on(at_command::word("BLPOP"), fault::lose_reply());
    std::error_code ec;
    std::jthread unlucky{[&] {
        participant me{proxy.url_unix(), {.ttl = 1min}};
        const bool got = me.lock.try_lock_for(10s, ec);
        EXPECT_TRUE(got) << ec.message() << ": it went on waiting";
    }};
    ASSERT_TRUE(blocked(1));
    first.lock.unlock();
    unlucky.join();
    expect_no_keys();
}

TEST_F(FairLock, case_44_a_late_call_is_no_lease) {
    fault_proxy proxy{server()};
    participant first{url};
    first.lock.lock();
    proxy.on(at_command::word("BLPOP"), fault::delay_reply(600ms));
    std::jthread late{[&] {
        participant me{proxy.url_unix()};
        me.lock.lock();
        EXPECT_TRUE(me.lock.owns_lock());
        EXPECT_EQ(text({"GET", "f"}), me.lock.token());
    }};
    ASSERT_TRUE(blocked(1));
    first.lock.unlock();
    late.join();
}

TEST_F(FairLock, who_gives_up_leaves_nothing_behind) {
    participant first{url};
    first.lock.lock();
    participant other{url};
    EXPECT_FALSE(other.lock.try_lock());
    EXPECT_TRUE(finds_busy(other.lock, 50ms));
    EXPECT_EQ(number({"EXISTS", "f:distlock.waiting{f}"}), 0);
    std::stop_source stop;
    std::error_code ec;
    std::jthread cancelled{[&] { other.lock.lock(stop.get_token(), ec); }};
    ASSERT_TRUE(blocked(1));
    EXPECT_EQ(number({"ZCARD", "f:distlock.waiting{f}"}), 1);
    EXPECT_GT(number({"PTTL", "f:distlock.waiting{f}"}), 0);
    stop.request_stop();
    cancelled.join();
    EXPECT_EQ(ec, errc::cancelled);
    EXPECT_EQ(number({"EXISTS", "f:distlock.waiting{f}"}), 0);
    EXPECT_EQ(first.lock.release(), release_outcome::released);
    expect_no_keys();
}

TEST_F(FairLock, a_stop_far_from_the_server_leaves_nothing_behind_either) {
    fault_proxy far{server()};
    far.on(at_command::every(), fault::delay_request(120ms));
    participant first{url};
    first.lock.lock();
    participant other{far.url_unix()};
    std::stop_source stop;
    std::error_code ec;
    std::jthread cancelled{[&] { other.lock.lock(stop.get_token(), ec); }};
    ASSERT_TRUE(blocked(1));
    stop.request_stop();
    cancelled.join();
    EXPECT_EQ(ec, errc::cancelled);
    EXPECT_EQ(number({"EXISTS", "f:distlock.waiting{f}"}), 0);
}

TEST_F(FairLock, a_stop_at_the_moment_of_the_hand_over_loses_nothing) {
    participant first{url};
    participant other{url};
    for (int i = 0; i < 200; ++i) {
        first.lock.lock();
        std::stop_source stop;
        std::error_code ec;
        std::jthread waiter{[&] { other.lock.lock(stop.get_token(), ec); }};
        ASSERT_TRUE(blocked(1));
        const auto begun = lease_clock::now();
        std::jthread stopper{[&] { stop.request_stop(); }};
        first.lock.unlock();
        waiter.join();
        ASSERT_EQ(other.lock.owns_lock(), !ec) << ec.message();
        // After a stop, the undo gets 50 ms for its answer. On a busy machine the server may take longer.
        const bool was_late = ec == errc::unknown_outcome && lease_clock::now() - begun >= 50ms;
        ASSERT_TRUE(!ec || ec == errc::cancelled || was_late) << ec.message();
        other.lock.unlock();
        ASSERT_TRUE(eventually([&] { return number({"EXISTS", "f"}) == 0; })) << "long before the ttl";
    }
}

TEST_F(FairLock, a_stop_is_heard_where_the_server_does_not_let_us_unblock) {
    ask({"ACL", "SETUSER", "default", "-client", "+client|info"});
    participant first{url};
    first.lock.lock();
    participant other{url};
    std::stop_source stop;
    std::error_code ec;
    std::jthread waiter{[&] { other.lock.lock(stop.get_token(), ec); }};
    const bool waits = blocked(1);
    stop.request_stop();
    waiter.join();
    ask({"ACL", "SETUSER", "default", "+client"});
    EXPECT_TRUE(waits);
    EXPECT_EQ(ec, errc::cancelled);
    EXPECT_EQ(first.lock.release(), release_outcome::released);
    expect_no_keys();
}

TEST_F(FairLock, case_34_is_handed_over_also_to_a_waiter_who_is_about_to_block) {
    fault_proxy proxy{server()};
    participant first{url};
    first.lock.lock();
    proxy.on(at_command::word("BLPOP"), fault::hold_request());
    std::atomic<bool> got{false};
    std::jthread waiter{[&] {
        participant me{proxy.url_unix()};
        const std::lock_guard guard{me.lock};
        got = true;
    }};
    ASSERT_TRUE(proxy.wait_for([](const proxy_traffic& seen) { return seen.count("BLPOP") == 1; }));
    participant barger{url};
    EXPECT_EQ(first.lock.release(), release_outcome::released);
    EXPECT_FALSE(barger.lock.try_lock()) << "it is kept for half a second";
    proxy.deliver_held();
    waiter.join();
    EXPECT_TRUE(got);
}

TEST_F(FairLock, the_next_owner_has_the_ttl_it_asked_for) {
    participant first{url, {.ttl = 5s}};
    first.lock.lock();
    std::jthread waiter{[&] {
        participant me{url, {.ttl = 1min}};
        me.lock.lock();
        EXPECT_GT(me.lock.remaining(), 30s);
    }};
    ASSERT_TRUE(blocked(1));
    first.lock.unlock();
}

TEST_F(FairLock, who_waits_has_it_when_min_hold_is_over_and_not_before) {
    participant first{url, {.ttl = 1min, .min_hold = 700ms}};
    participant other{url, {.ttl = 1min}};
    const auto begun = lease_clock::now();
    first.lock.lock();
    std::jthread waiter{[&] {
        EXPECT_TRUE(other.lock.try_lock_for(20s)) << "long before the ttl";
        EXPECT_GE(lease_clock::now() - begun, 700ms);
    }};
    ASSERT_TRUE(blocked(1));
    EXPECT_EQ(first.lock.release(), release_outcome::released);
}

TEST_F(FairLock, a_release_that_wakes_nobody_is_noticed) {
    ask({"SET", "f", "somebody", "NX", "PX", "60000"});
    participant me{url};
    std::jthread waiter{[&] { EXPECT_TRUE(me.lock.try_lock_for(20s)) << "long before the ttl"; }};
    ASSERT_TRUE(blocked(1));
    ask({"DEL", "f"});
}

TEST_F(FairLock, the_dead_before_it_do_not_keep_a_waiter) {
    participant first{url};
    first.lock.lock();
    for (const auto* const ghost : {"a", "b", "c", "d", "e", "f", "g", "h"}) {
        ask({"ZADD", "f:distlock.waiting{f}", "1", ghost});
        ask({"HSET", "f:distlock.asked{f}", ghost, "1 1 50"});
    }
    ask({"ZADD", "f:distlock.waiting{f}", "0", "one who never asked"});
    participant next{url};
    std::jthread waiter{[&] {
        EXPECT_TRUE(next.lock.try_lock_for(20s));
        EXPECT_EQ(next.lock.release(), release_outcome::released);
    }};
    ASSERT_TRUE(blocked(1));
    EXPECT_EQ(first.lock.release(), release_outcome::released);
    waiter.join();
    EXPECT_EQ(number({"EXISTS", "f", "f:distlock.waiting{f}"}), 0);
}

TEST_F(FairLock, is_released_whatever_stands_beside_it) {
    for (const auto* const beside : {"f:distlock.waiting{f}", "f:distlock.asked{f}"}) {
        participant me{url};
        me.lock.lock();
        ask({"SET", beside, "something else"});
        EXPECT_EQ(me.lock.release(), release_outcome::released);
        EXPECT_EQ(number({"EXISTS", "f"}), 0);
        ask({"DEL", beside});
    }
}

TEST_F(FairLock, a_server_that_forgot_the_script_is_given_it_again) {
    std::optional<participant> mine{std::in_place, url};
    for (const bool is_last : {false, true}) {
        mine->lock.lock();
        EXPECT_EQ(mine->lock.release(), release_outcome::released);
        mine->lock.lock();
        ask({"SCRIPT", "FLUSH"});
        mine->lock.unlock(); // sends the hash of the script
        if (is_last) {
            mine.reset();
        } else {
            EXPECT_TRUE(mine->lock.try_lock());
            EXPECT_EQ(mine->lock.release(), release_outcome::released);
        }
        EXPECT_EQ(number({"EXISTS", "f"}), 0);
    }
}

TEST_F(FairLock, survives_the_loss_of_what_is_beside_the_lock) {
    for (const auto* const lost : {"f:distlock.waiting{f}", "f:distlock.asked{f}", "f"}) {
        participant first{url, {.ttl = 1min}}; // must not expire before the waiter is in line
        first.lock.lock();
        std::atomic<bool> got{false};
        std::jthread waiter{[&] {
            participant me{url, {.ttl = 600ms}};
            const std::lock_guard guard{me.lock};
            EXPECT_TRUE(me.lock.owns_lock());
            got = true;
        }};
        ASSERT_TRUE(blocked(1));
        ask({"DEL", lost});
        first.lock.unlock();
        waiter.join();
        EXPECT_TRUE(got) << lost;
        expect_no_keys();
    }
}

TEST_F(FairLock, survives_a_server_that_forgets_everything_while_they_wait) {
    participant first{url, {.ttl = 1min}};
    first.lock.lock();
    std::jthread waiter{[&] {
        participant me{url, {.ttl = 600ms}};
        me.lock.lock();
        EXPECT_TRUE(me.lock.owns_lock());
    }};
    ASSERT_TRUE(blocked(1));
    ask({"FLUSHALL"});
    ask({"SCRIPT", "FLUSH"});
    EXPECT_EQ(first.lock.release(), release_outcome::expired);
}

TEST_F(FairLock, outlives_a_restart_of_the_server) {
    redis_server own;
    participant first{own.url_unix(), {.ttl = 600ms}};
    first.lock.lock();
    auto admin = own.connect_admin();
    auto waiter = waiter_at(own);
    ASSERT_TRUE(eventually([&] { return admin.info("blocked_clients") == "1"; }));
    own.restart(redis_server::data::lose);
    waiter.join();
}

TEST_F(FairLock, waits_out_a_change_of_roles) {
    redis_server own;
    participant first{own.url_unix(), {.ttl = 600ms}};
    first.lock.lock();
    auto admin = own.connect_admin();
    auto waiter = waiter_at(own);
    ASSERT_TRUE(eventually([&] { return admin.info("blocked_clients") == "1"; }));
    admin.command({"REPLICAOF", "127.0.0.1", std::to_string(server().port())}); // blocked clients get UNBLOCKED
    ASSERT_TRUE(eventually([&] { return admin.info("blocked_clients") == "0"; }));
    admin.command({"REPLICAOF", "NO", "ONE"});
    waiter.join();
}

TEST_F(FairLock, excludes_every_client_that_sets_the_key) {
    ask({"SET", "f", "somebody", "PX", "300"});
    participant me{url};
    EXPECT_FALSE(me.lock.try_lock());
    EXPECT_TRUE(me.lock.try_lock_for(10s)) << "when the other one's time is over";
    EXPECT_TRUE(ask({"SET", "f", "somebody", "NX", "PX", "300"}).is_nil());
    hiredis_connection plain_redis{url};
    redis_lock plain{plain_redis, "f"};
    EXPECT_FALSE(plain.try_lock());
    EXPECT_EQ(me.lock.release(), release_outcome::released);
    EXPECT_TRUE(plain.try_lock());
    EXPECT_FALSE(me.lock.try_lock());
    EXPECT_EQ(plain.release(), release_outcome::released);
}

TEST_F(FairLock, a_key_of_another_type_is_an_error) {
    ask({"LPUSH", "f", "x"});
    participant me{url};
    std::error_code ec;
    me.lock.lock(ec);
    EXPECT_EQ(ec, errc::refused);
    EXPECT_NE(me.lock.last_error().find("WRONGTYPE"), std::string::npos) << me.lock.last_error();
    ask({"DEL", "f"});
    expect_no_keys();
}

TEST_F(FairLock, polls_for_a_key_that_can_have_no_line) {
    hiredis_connection mine{url};
    hiredis_connection other{url};
    fair_lock held{mine, "a}b"};
    fair_lock waits{other, "a}b"};
    held.lock();
    EXPECT_TRUE(finds_busy(waits, 30ms));
    std::jthread waiter{[&] {
        waits.lock();
        waits.unlock();
    }};
    held.unlock();
    waiter.join();
    expect_no_keys();
}

TEST_F(FairLock, a_lease_is_handed_over_with_its_token_and_not_with_its_place) {
    participant first{url};
    first.lock.lock();
    std::string token;
    std::jthread waiter{[&] {
        participant me{url};
        me.lock.lock();
        token = me.lock.detach();
    }};
    ASSERT_TRUE(blocked(1));
    first.lock.unlock();
    waiter.join();
    EXPECT_EQ(number({"EXISTS", "f:distlock.waiting{f}"}), 0);
    EXPECT_TRUE(first.lock.adopt(token));
    EXPECT_EQ(first.lock.release(), release_outcome::released);
    expect_no_keys();
}

TEST_F(FairLock, excludes_under_load_with_waiters_that_come_and_go) {
    std::atomic<int> inside{0};
    std::atomic<int> entered{0};
    {
        std::vector<std::jthread> threads;
        for (int i = 0; i < 8; ++i) {
            threads.emplace_back([&, i] {
                participant me{url};
                for (int round = 0; round < 60; ++round) {
                    std::error_code ec; // unknown_outcome if the last reply comes too late
                    const bool got = i % 2 == 0 ? (me.lock.lock(), true)
                                                : me.lock.try_lock_for(std::chrono::microseconds{100 * i * round}, ec);
                    if (got) {
                        EXPECT_EQ(++inside, 1);
                        EXPECT_TRUE(me.lock.owns_lock());
                        ++entered;
                        --inside;
                        me.lock.unlock();
                    }
                }
            });
        }
    }
    EXPECT_GE(entered, 4 * 60);
    expect_no_keys();
}

} // namespace
} // namespace distlock::test
