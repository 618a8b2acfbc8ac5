// SPDX-License-Identifier: MIT
#include "support/child_process.hpp"
#include "support/fault_proxy.hpp"
#include "support/in_a_fork.hpp"
#include "support/server_test.hpp"

#include <distlock/hiredis.hpp>
#include <distlock/inspect.hpp>
#include <distlock/recursive_lock.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/watchdog.hpp>

#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;
using connection_type = hiredis_connection;
using watchdog_type = watchdog<connection_type>;
using lock_type = redis_lock<connection_type>;

/// Counts the notices, and throws after each one, which must not affect anybody.
struct loud : observer {
    std::atomic<int> renewals{0}, warnings{0}, losses{0};
    std::atomic<loss_reason> why{loss_reason::none};
    std::atomic<int> warnings_at_loss{-1};

    void renewed(std::string_view, duration) override {
        ++renewals;
        throw std::runtime_error{"from an observer"};
    }
    void endangered(std::string_view, duration) override {
        ++warnings;
        throw std::runtime_error{"from an observer"};
    }
    void lost(std::string_view, loss_reason reason) override {
        why = reason;
        warnings_at_loss = warnings.load();
        ++losses;
        throw std::runtime_error{"from an observer"};
    }
};

class Watchdog : public server_test {
protected:
    void SetUp() override {
        ask({"FLUSHALL"});
        ask({"CONFIG", "RESETSTAT"});
    }

    /// Waits until `more` further renewals are confirmed.
    bool renews(std::uint64_t more) {
        const auto goal = dog.count().renewals + more;
        return eventually([&] { return dog.count().renewals >= goal; });
    }
    /// Waits until the observer is notified of the loss, without any call to the lock.
    bool told() {
        return eventually([&] { return seen.losses > 0; });
    }
    lock_options watched(std::chrono::milliseconds ttl = 1500ms) {
        return {.ttl = ttl, .watchdog = &dog, .observe = &seen};
    }

    std::string url = server().url_unix();
    loud seen;
    watchdog_type dog{url};
    connection_type redis{url};
};

TEST_F(Watchdog, keeps_a_lease_for_as_long_as_it_is_held) {
    lock_type lock{redis, "k", watched()};
    lock.lock();
    const std::string token{lock.token()};
    ASSERT_TRUE(renews(7)); // there is one in each third of the ttl
    EXPECT_TRUE(lock.owns_lock());
    EXPECT_EQ(lock.lost(), loss_reason::none);
    EXPECT_EQ(text({"GET", "k"}), token);
    EXPECT_GE(seen.renewals, 6);
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_EQ(dog.count().registered, 0U);
    expect_no_keys();
}

TEST_F(Watchdog, renews_what_is_due_together_in_one_round) {
    std::deque<lock_type> locks;
    for (int i = 0; i < 40; ++i) {
        locks.emplace_back(redis, "k" + std::to_string(i), watched());
    }
    for (auto& each : locks) {
        each.lock();
    }
    EXPECT_EQ(dog.count().registered, 40U);
    ASSERT_TRUE(renews(200));
    const auto now = dog.count();
    EXPECT_LT(now.rounds * 4, now.renewals);
    for (auto& each : locks) {
        EXPECT_TRUE(each.owns_lock());
    }
}

TEST_F(Watchdog, quick_cycles_leave_it_no_work) {
    lock_type held{redis, "held", watched()};
    lock_type quick{redis, "quick", watched(30s)};
    held.lock();
    for (int i = 0; i < 5'000; ++i) {
        quick.lock();
        quick.unlock();
    }
    ASSERT_TRUE(renews(3));
    EXPECT_EQ(quick.last_release(), release_outcome::released);
    EXPECT_TRUE(eventually([&] { return dog.count().renewals == static_cast<std::uint64_t>(seen.renewals); }))
        << "none was for the quick ones";
    const auto now = dog.count();
    EXPECT_EQ(now.registered, 1U);
    // The server has run one PEXPIRE for each renewal, and no others.
    EXPECT_LE(commands("pexpire"), now.renewals + 1);
    EXPECT_GE(commands("pexpire"), now.renewals);
}

TEST_F(Watchdog, tells_at_once_that_the_key_is_gone) {
    lock_type lock{redis, "k", watched()};
    lock.lock();
    std::atomic<bool> stopped{false};
    const std::stop_callback on_loss{lock.stop_token(), [&] { stopped = true; }};
    ask({"DEL", "k"});
    ASSERT_TRUE(eventually([&] { return stopped.load(); })) << "without anybody asking the lock";
    ASSERT_TRUE(told());
    EXPECT_EQ(seen.why, loss_reason::expired);
    EXPECT_EQ(lock.lost(), loss_reason::expired);
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_EQ(number({"EXISTS", "k"}), 0) << "renewal never acquires";
}

TEST_F(Watchdog, tells_at_once_that_the_key_is_another_owners) {
    lock_type lock{redis, "k", watched()};
    lock.lock();
    const std::string token{lock.token()};
    ask({"SET", "k", "thief", "PX", "60000"});
    ASSERT_TRUE(told());
    EXPECT_EQ(lock.lost(), loss_reason::taken);
    EXPECT_EQ(text({"GET", "k"}), "thief");
    ask({"SET", "k", token, "PX", "60000"});
    EXPECT_FALSE(lock.owns_lock()) << "once lost, always lost";
    EXPECT_EQ(seen.losses, 1);
    EXPECT_EQ(dog.count().registered, 0U);
    lock.unlock();
}

TEST_F(Watchdog, tells_without_any_reply_when_the_lease_is_over) {
    lock_type lock{redis, "k", watched(600ms)};
    lock.lock();
    ASSERT_TRUE(renews(1));
    suspend_server();
    const bool heard = told();
    server().resume();
    ASSERT_TRUE(heard);
    EXPECT_EQ(seen.why, loss_reason::unreachable);
    EXPECT_FALSE(lock.owns_lock());
}

TEST_F(Watchdog, warns_before_the_lease_is_over) {
    auto options = watched(900ms);
    options.danger_zone = 450ms;
    lock_type lock{redis, "k", options};
    lock.lock();
    ASSERT_TRUE(renews(2));
    suspend_server();
    const bool heard = told();
    server().resume();
    ASSERT_TRUE(heard);
    EXPECT_GE(seen.warnings_at_loss, 1);
}

TEST_F(Watchdog, case_27_outlives_everything_that_passes_by_itself) {
    fault_proxy proxy{server()};
    watchdog_type far_dog{proxy.url_unix()};
    auto options = watched(1500ms);
    options.watchdog = &far_dog;
    lock_type lock{redis, "k", options};
    const auto goes_on = [&](const char* after) {
        const auto goal = far_dog.count().renewals + 2;
        EXPECT_TRUE(eventually([&] { return far_dog.count().renewals >= goal; })) << after;
        EXPECT_TRUE(lock.owns_lock()) << after;
    };
    lock.lock();
    goes_on("nothing");
    proxy.cut_all();
    goes_on("a broken connection");
    ask({"SCRIPT", "FLUSH"});
    goes_on("forgotten scripts");
    ask({"CLIENT", "PAUSE", "200", "ALL"});
    goes_on("a pause");
    ask({"CONFIG", "SET", "maxmemory", "1"});
    goes_on("no memory left: PEXPIRE needs none");
    ask({"CONFIG", "SET", "maxmemory", "0"});
    ask({"ACL", "SETUSER", "default", "-evalsha", "-eval"});
    const auto misses = far_dog.count().misses;
    EXPECT_TRUE(eventually([&] { return far_dog.count().misses > misses; }));
    ask({"ACL", "SETUSER", "default", "+evalsha", "+eval"});
    goes_on("a right that was taken away, and given back");
    proxy.on(at_command::word("EVALSHA"), fault::lose_reply());
    goes_on("a lost reply");
    proxy.on(at_command::word("EVALSHA"), fault::lose_request());
    goes_on("a lost request");
    EXPECT_EQ(seen.losses, 0);
}

TEST_F(Watchdog, never_makes_the_key_anew_on_a_server_that_lost_it) {
    redis_server own;
    watchdog_type own_dog{own.url_unix()};
    connection_type own_redis{own.url_unix()};
    auto options = watched(3s);
    options.watchdog = &own_dog;
    lock_type lock{own_redis, "k", options};
    lock.lock();
    own.restart(redis_server::data::lose);
    ASSERT_TRUE(told());
    EXPECT_EQ(seen.why, loss_reason::expired);
    auto admin = own.connect_admin();
    EXPECT_FALSE(admin.exists("k"));
}

/// What happens to the n-th command of the watchdog's connection.
struct trouble {
    std::string name;
    fault what;
};

class WatchdogUnderFaults : public Watchdog, public testing::WithParamInterface<trouble> {};

TEST_P(WatchdogUnderFaults, either_keeps_the_lease_or_tells_that_it_is_lost) {
    for (std::size_t index = 1; index <= 5; ++index) {
        fault_proxy proxy{server()};
        proxy.on(at_command::nth(index), GetParam().what);
        watchdog_type far_dog{proxy.url_unix()};
        auto options = watched(600ms);
        options.watchdog = &far_dog;
        lock_type lock{redis, "k", options};
        lock.lock();
        const auto stop = lock.stop_token();
        const auto enough = far_dog.count().renewals + 3;
        ASSERT_TRUE(eventually([&] { return far_dog.count().renewals >= enough || stop.stop_requested(); })) << index;
        if (lock.owns_lock()) {
            EXPECT_EQ(text({"GET", "k"}), lock.token()) << index;
        } else {
            EXPECT_TRUE(stop.stop_requested()) << index;
            EXPECT_NE(lock.lost(), loss_reason::none) << index;
        }
        lock.release();
        EXPECT_EQ(number({"EXISTS", "k"}), 0) << index;
    }
}

INSTANTIATE_TEST_SUITE_P(Each, WatchdogUnderFaults,
                         testing::Values(trouble{"LostRequest", fault::lose_request()},
                                         trouble{"LostReply", fault::lose_reply()},
                                         trouble{"HalfARequest", fault::cut_in_request()},
                                         trouble{"ReplyAfterTheLease", fault::delay_reply(800ms)},
                                         trouble{"Silence", fault::lose_reply(fault::then::silence)}),
                         [](const auto& one) { return one.param.name; });

TEST_F(Watchdog, a_renewal_that_comes_late_extends_nobody_elses_lease) {
    ask({"SCRIPT", "LOAD",
         std::string{protocol::exclusive::extend_script.text}}); // or the late one does nothing anyway
    fault_proxy proxy{server()};
    watchdog_type far_dog{proxy.url_unix()};
    proxy.on(at_command::every("EVALSHA"), fault::hold_request());
    auto options = watched(900ms);
    options.watchdog = &far_dog;
    lock_type lock{redis, "k", options};
    lock.lock();
    ASSERT_TRUE(proxy.wait_for([](const proxy_traffic& all) { return all.count("EVALSHA") > 0; }));
    lock.release(); // waits for the renewal under way, which has no answer
    connection_type other_redis{url};
    lock_type other{other_redis, "k", {.ttl = 60s}};
    ASSERT_TRUE(other.try_lock());
    proxy.clear();
    proxy.deliver_held();
    EXPECT_GT(number({"PTTL", "k"}), 10'000) << "it would be 900 ms";
    EXPECT_EQ(text({"GET", "k"}), other.token());
}

TEST_F(Watchdog, max_hold_ends_it) {
    auto options = watched(600ms);
    options.max_hold = 900ms;
    lock_type lock{redis, "k", options};
    lock.lock();
    ASSERT_TRUE(told());
    EXPECT_EQ(seen.why, loss_reason::expired);
    EXPECT_GE(dog.count().renewals, 1U);
    ASSERT_TRUE(eventually([&] { return number({"EXISTS", "k"}) == 0; }));
}

TEST_F(Watchdog, goes_on_after_an_extend_by_hand) {
    lock_type lock{redis, "k", watched()};
    lock.lock();
    EXPECT_TRUE(lock.extend(3s));
    EXPECT_TRUE(lock.extend());
    EXPECT_EQ(dog.count().registered, 1U);
    ASSERT_TRUE(renews(3));
    EXPECT_TRUE(lock.owns_lock());
}

TEST_F(Watchdog, ends_also_when_the_server_does_not_answer) {
    auto far_dog = std::make_unique<watchdog_type>(url);
    auto options = watched(600ms);
    options.watchdog = far_dog.get();
    {
        lock_type lock{redis, "k", options};
        lock.lock();
        suspend_server();
        EXPECT_TRUE(told());
        EXPECT_FALSE(lock.owns_lock());
        lock.unlock();
        server().resume();
    }
    suspend_server();
    std::atomic<bool> gone{false};
    std::jthread destroyer{[&] {
        far_dog.reset();
        gone = true;
    }};
    const bool in_time = eventually([&] { return gone.load(); });
    server().resume();
    EXPECT_TRUE(in_time);
}

TEST_F(Watchdog, a_destructor_does_not_wait_for_the_answer_to_a_renewal) {
    const auto farewell = [&] {
        fault_proxy proxy{server()};
        watchdog_type far_dog{proxy.url_unix()};
        proxy.on(at_command::every("EVALSHA"), fault::hold_request());
        std::optional<lock_type> lock{std::in_place, redis, "k", lock_options{.ttl = 3s, .watchdog = &far_dog}};
        lock->lock();
        EXPECT_TRUE(proxy.wait_for([](const proxy_traffic& passed) { return passed.count("EVALSHA") > 0; }));
        const auto begun = lease_clock::now();
        lock.reset();
        return lease_clock::now() - begun;
    };
    // (The renewal itself is given up after a second. If the machine is busy, this may take several tries.)
    EXPECT_TRUE(eventually([&] { return farewell() < 500ms; }));
}

TEST_F(Watchdog, a_callback_may_give_the_lock_back) {
    lock_type lock{redis, "k", watched()};
    lock.lock();
    std::atomic<bool> done{false};
    {
        const std::stop_callback on_loss{lock.stop_token(), [&] {
                                             lock.unlock();
                                             done = true;
                                         }};
        ask({"DEL", "k"});
        ASSERT_TRUE(eventually([&] { return done.load(); }));
    }
    lock.lock(); // and the next hold is renewed as any other
    ASSERT_TRUE(renews(2));
    EXPECT_TRUE(lock.owns_lock());
}

TEST_F(Watchdog, renews_over_a_transport_that_only_executes) {
    struct plain {
        connection_type inner;
        explicit plain(const std::string& to)
            : inner{to} {}
        reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
            return inner.execute(argv, deadline, ec);
        }
    };
    watchdog<plain> simple{url};
    auto options = watched();
    options.watchdog = &simple;
    lock_type lock{redis, "k", options};
    lock.lock();
    ASSERT_TRUE(eventually([&] { return simple.count().renewals >= 6; }));
    EXPECT_TRUE(lock.owns_lock());
    EXPECT_EQ(simple.count().misses, 0U);
}

TEST_F(Watchdog, renews_the_one_lease_of_a_recursive_lock) {
    recursive_lock<lock_type> lock{redis, "k", watched()};
    const std::lock_guard outer{lock};
    const std::lock_guard inner{lock};
    ASSERT_TRUE(renews(5));
    EXPECT_EQ(dog.count().registered, 1U);
    EXPECT_TRUE(lock.owns_lock());
}

TEST_F(Watchdog, a_shared_one_serves_many_threads) {
    {
        std::vector<std::jthread> threads;
        for (int i = 0; i < 6; ++i) {
            threads.emplace_back([&, i] {
                connection_type own{url};
                lock_type lock{own, "k" + std::to_string(i % 3), {.ttl = 2s, .watchdog = &dog}};
                for (int round = 0; round < 200; ++round) {
                    const std::lock_guard guard{lock};
                    EXPECT_TRUE(lock.owns_lock());
                }
            });
        }
    }
    EXPECT_EQ(dog.count().registered, 0U);
    EXPECT_EQ(dog.count().losses, 0U);
    expect_no_keys();
}

// ---- processes

TEST_F(Watchdog, a_child_neither_renews_nor_releases_its_parents_lease) {
    lock_type lock{redis, "k", watched()};
    lock.lock();
    const std::string token{lock.token()};
    EXPECT_EQ(in_a_fork([&] {
                  if (lock.owns_lock() || !lock.token().empty() || dog.count().registered != 0) {
                      return 1;
                  }
                  for (int i = 0; i < 2; ++i) {
                      if (std::error_code ec; lock.extend(ec) || ec) {
                          return 2;
                      }
                  }
                  lock.unlock();
                  return 0;
              }),
              0);
    EXPECT_EQ(text({"GET", "k"}), token);
    ASSERT_TRUE(renews(4)) << "the parent's goes on";
    EXPECT_TRUE(lock.owns_lock());
}

TEST_F(Watchdog, a_childs_own_lock_is_renewed_in_the_child) {
    lock_type parents{redis, "k", watched()};
    parents.lock();
    EXPECT_EQ(in_a_fork([&] {
                  connection_type own{url};
                  lock_type lock{own, "child", {.ttl = 1500ms, .watchdog = &dog}};
                  lock.lock();
                  if (!eventually([&] { return dog.count().renewals >= 6; })) {
                      return 1;
                  }
                  if (!lock.owns_lock()) {
                      return 2;
                  }
                  return lock.release() == release_outcome::released ? 0 : 3;
              }),
              0);
    EXPECT_TRUE(parents.owns_lock());
}

TEST_F(Watchdog, a_holder_that_was_stopped_knows_it_before_anything_else) {
    child_process holder{[&](message_channel& parent) {
        watchdog_type own_dog{url};
        connection_type own{url};
        lock_type lock{own, "k", {.ttl = 600ms, .watchdog = &own_dog}};
        lock.lock();
        parent.send("has it");
        parent.receive();
        return lock.owns_lock() ? 1 : lock.lost() == loss_reason::none ? 2 : 0;
    }};
    ASSERT_EQ(holder.channel().receive(), "has it");
    holder.suspend();
    connection_type own{url};
    lock_type next{own, "k", {.ttl = 60s}};
    ASSERT_TRUE(next.try_lock_for(20s)) << "at the end of the stopped one's lease";
    holder.channel().send("go on");
    holder.resume();
    EXPECT_EQ(holder.wait(), 0);
    EXPECT_TRUE(next.owns_lock());
    EXPECT_EQ(text({"GET", "k"}), next.token());
}

TEST_F(Watchdog, refuses_a_lease_that_it_cannot_keep_up_with) {
    EXPECT_THROW((lock_type{redis, "k", watched(9ms)}), std::system_error);
}

TEST_F(Watchdog, the_owner_and_a_callback_may_unlock_at_the_same_time) {
    for (int round = 0; round < 30; ++round) {
        lock_type lock{redis, "k", watched(90ms)};
        lock.lock();
        const auto stop = lock.stop_token();
        const auto unlock = [&lock] { lock.unlock(); };
        const std::stop_callback on_loss{stop, unlock};
        ask({"DEL", "k"});
        ASSERT_TRUE(eventually([&] { return stop.stop_requested(); }));
        lock.unlock();
    }
    expect_no_keys();
}

TEST_F(Watchdog, a_fork_in_the_middle_of_a_callback_does_the_child_no_harm) {
    struct : observer {
        std::atomic<bool> is_inside{false}, may_go{false};
        void renewed(std::string_view, duration) override {
            is_inside = true;
            EXPECT_TRUE(eventually([&] { return may_go.load(); }));
        }
    } slow;
    auto options = watched();
    options.observe = &slow;
    std::optional<lock_type> lock{std::in_place, redis, "k", options};
    lock->lock();
    ASSERT_TRUE(eventually([&] { return slow.is_inside.load(); }));
    EXPECT_EQ(in_a_fork([&] {
                  lock.reset();
                  return 0;
              }),
              0);
    slow.may_go = true;
}

TEST_F(Watchdog, a_child_may_return_from_a_callback_that_the_destructor_has_called) {
    struct : observer {
        pid_t child = -1;
        void released(std::string_view, release_outcome, duration) override {
            eventually(others_sleep, 1s); // see in_a_fork()
            child = ::fork();
        }
    } forking;
    {
        lock_type lock{redis, "k", {.observe = &forking}};
        lock.lock();
        lock.unlock();
        ASSERT_EQ(forking.child, -1) << "unlock() does not wait for the reply";
    }
    if (forking.child == 0) {
        ::_exit(0);
    }
    int status = -1;
    ASSERT_EQ(::waitpid(forking.child, &status, 0), forking.child);
    EXPECT_EQ(status, 0);
}

TEST_F(Watchdog, a_child_that_destroys_an_inherited_lock_still_renews_its_own) {
    auto options = watched();
    options.ttl = 3s;
    std::optional<lock_type> inherited{std::in_place, redis, "k", options};
    inherited->lock();
    const auto child = [&] {
        ::alarm(60); // ends a child that hangs
        lock_type own{redis, "child", options};
        own.lock();
        inherited.reset();
        if (dog.count().registered != 1) {
            ::_exit(1);
        }
        const bool is_renewed = eventually([&] { return dog.count().renewals > 0; });
        own.release();
        return is_renewed ? 0 : 2;
    };
    EXPECT_EQ(in_a_fork(child), 0);
}

TEST_F(Watchdog, a_callback_cannot_use_a_lock_that_is_being_destroyed) {
    struct late_user : observer {
        void renewed(std::string_view, duration) override {
            has_begun = true;
            eventually([&] { return !inspect(*redis, "k"); });
            lock->try_lock(ec);
        }
        connection_type* redis = nullptr;
        lock_type* lock = nullptr;
        std::atomic<bool> has_begun{false};
        std::error_code ec;
    } user;
    {
        lock_type lock{redis, "k", {.ttl = 3s, .watchdog = &dog, .observe = &user}};
        user.redis = &redis;
        user.lock = &lock;
        lock.lock();
        EXPECT_TRUE(eventually([&] { return user.has_begun.load(); }));
    }
    EXPECT_EQ(user.ec, errc::invalid_argument);
}

TEST_F(Watchdog, a_renewal_that_it_has_given_up_does_not_prevent_a_hand_over_for_good) {
    connection_type patient{url, {.command_timeout = 10s}};
    watchdog_type calm{patient};
    lock_type lock{redis, "k", {.ttl = 9s, .watchdog = &calm}};
    lock.lock();
    ask({"CLIENT", "PAUSE", "20000", "WRITE"});
    EXPECT_TRUE(eventually([&] { return calm.count().misses > 0; }));
    ask({"CLIENT", "UNPAUSE"});
    ASSERT_TRUE(eventually([&] { return calm.count().renewals > 0; }));
    std::error_code ec;
    EXPECT_NE(lock.detach(ec), "") << lock.last_error();
}

TEST_F(Watchdog, detach_waits_for_a_renewal_that_is_only_slow) {
    fault_proxy proxy{server()};
    watchdog_type far{proxy.url_unix()};
    proxy.on(at_command::word("EVALSHA"), fault::delay_reply(200ms));
    lock_type lock{redis, "k", {.ttl = 4s, .watchdog = &far}};
    lock.lock();
    ASSERT_TRUE(lock.extend()); // the server knows the script now
    ASSERT_TRUE(eventually([&] { return proxy.traffic().count("EVALSHA") > 0; }));
    std::error_code ec;
    EXPECT_NE(lock.detach(ec), "") << lock.last_error();
}

// For the thread sanitizer.
TEST_F(Watchdog, lets_an_observer_read_the_lock_while_the_owner_locks_again) {
    struct reader : observer {
        void lost(std::string_view, loss_reason) override {
            while (!is_locked_again.load(std::memory_order_relaxed)) { // which orders nothing
                std::this_thread::yield();
            }
            EXPECT_GT(lock->fence(), 0U);
            EXPECT_TRUE(lock->stop_token().stop_possible());
        }
        lock_type* lock = nullptr;
        std::atomic<bool> is_locked_again{false};
    } reads;
    lock_type lock{redis, "k", {.ttl = 1min, .fenced = true, .watchdog = &dog, .observe = &reads}};
    reads.lock = &lock;
    lock.lock();
    const auto stop = lock.stop_token();
    lock.extend(41s); // so that a renewal is due soon
    ask({"DEL", "k"});
    EXPECT_TRUE(eventually([&] { return stop.stop_requested(); }));
    lock.lock();
    reads.is_locked_again.store(true, std::memory_order_relaxed);
}

/// A `credentials` function that hangs for as long as the test wants.
struct token_service {
    std::atomic<bool> hangs{false};
    std::atomic<int> calls{0};
    std::atomic<int> callers{0};

    hiredis_options options() {
        return {.connect_timeout = 200ms, .credentials = [this] {
                    ++calls;
                    ++callers;
                    eventually([this] { return !hangs; }, 2 * patience);
                    --callers;
                    return credentials{};
                }};
    }
};

TEST_F(Watchdog, reports_a_loss_while_its_credentials_hang) {
    token_service service;
    std::jthread later;
    {
        watchdog_type stuck{url, service.options()};
        service.hangs = true;
        lock_type lock{redis, "k", {.ttl = 900ms, .watchdog = &stuck, .observe = &seen}};
        lock.lock();
        EXPECT_TRUE(told());
        EXPECT_EQ(service.calls, 1) << "each try must not start another thread";
        later = std::jthread{[&] {
            eventually([&] { return !service.hangs; }, 100ms);
            service.hangs = false;
        }};
    }
    EXPECT_EQ(service.callers, 0) << "the function must not outlive its connection";
}

TEST_F(Watchdog, extend_reports_a_loss_while_the_locks_credentials_hang) {
    token_service service;
    hiredis_connection stuck{url, service.options()};
    watchdog_type healthy{url};
    // Without max_hold the watchdog could renew between two calls, and there would be no loss to report.
    lock_type lock{stuck, "k", {.ttl = 900ms, .max_hold = 900ms, .watchdog = &healthy, .observe = &seen}};
    lock.lock();
    service.hangs = true;
    stuck.drop();
    const std::jthread owner{[&](const std::stop_token& stop) {
        for (std::error_code ec; lock.owns_lock() && !stop.stop_requested();) {
            lock.extend(100ms, ec);
        }
    }};
    EXPECT_TRUE(told());
    service.hangs = false;
}

// exit() does that to a global connection. If it hung there, the owner would work on without a watchdog.
TEST_F(Watchdog, its_credentials_may_destroy_it_and_end_the_program) {
    const auto child = [&] {
        ::alarm(20);
        std::optional<watchdog_type> global;
        std::atomic<bool> is_called{false};
        std::atomic<bool> is_unused{false};
        const auto end_program = [&]() -> credentials {
            is_called = true;
            if (!eventually([&] { return is_unused.load(); })) {
                ::_exit(1);
            }
            global.reset();
            ::_exit(0);
        };
        global.emplace(url, hiredis_options{.credentials = end_program});
        {
            lock_type lock{redis, "k", {.ttl = 300ms, .watchdog = &*global}};
            lock.lock();
            eventually([&] { return is_called.load(); });
        }
        is_unused = true;
        ::pause();
        return 2;
    };
    EXPECT_EQ(in_a_fork(child), 0);
}

TEST_F(Watchdog, leaves_its_late_credentials_to_the_last_release) {
    token_service service;
    std::jthread later;
    {
        connection_type shared{url, service.options()};
        watchdog_type stuck{shared};
        lock_type lock{shared, "k", {.ttl = 1min, .watchdog = &stuck}};
        lock.lock();
        lock.extend(41s); // so that a renewal is due soon
        service.hangs = true;
        shared.drop();
        ASSERT_TRUE(eventually([&] { return service.callers > 0; }));
        later = std::jthread{[&] {
            eventually([&] { return !service.hangs; }, 1s); // longer than the destructors try
            service.hangs = false;
        }};
    }
    EXPECT_TRUE(eventually([&] { return number({"EXISTS", "k"}) == 0; }));
}

TEST_F(Watchdog, renews_with_credentials_that_come_late) {
    token_service service;
    watchdog_type slow{url, service.options()};
    service.hangs = true;
    lock_type lock{redis, "k", {.ttl = 9s, .watchdog = &slow}};
    lock.lock();
    lock.extend(6100ms); // so that a renewal is due at once
    EXPECT_TRUE(eventually([&] { return slow.count().misses > 0; }));
    service.hangs = false;
    EXPECT_TRUE(eventually([&] { return slow.count().renewals > 0; }));
    EXPECT_EQ(service.calls, 1);
}

} // namespace
} // namespace distlock::test
