// SPDX-License-Identifier: MIT
//
// Who holds a lock, since when, who waits, and how to free it.
#include "support/lock_test.hpp"

#include <deque>
#include <format>
#include <mutex>
#include <shared_mutex>
#include <string>
#include <vector>

#include <unistd.h>

namespace distlock::test {
namespace {

std::vector<std::string> owners_of(const std::vector<party>& parties) {
    std::vector<std::string> owners;
    for (const auto& each : parties) {
        owners.push_back(each.owner);
    }
    return owners;
}

std::vector<std::string> keys_of(const std::vector<lock_info>& locks) {
    std::vector<std::string> keys;
    for (const auto& each : locks) {
        keys.push_back(each.key);
    }
    return keys;
}

using names = std::vector<std::string>;
using Operating = lock_test;
using OperatingAQuorum = quorum_test;

TEST_F(Operating, ALockTellsItsProcessAndSinceWhenWithoutACommandMore) {
    ASSERT_TRUE(gets(mine, "warm"));
    redis.reset_calls();
    const auto before = std::chrono::floor<std::chrono::seconds>(std::chrono::system_clock::now());
    redis_lock lock{mine, "k"};
    lock.lock();
    EXPECT_EQ(redis.calls("set"), 1U);
    EXPECT_EQ(redis.calls("eval") + redis.calls("evalsha"), 0U);

    std::array<char, 65> host{};
    ::gethostname(host.data(), 64);
    const auto info = inspect(theirs, "k").value();
    ASSERT_EQ(info.holders.size(), 1U);
    EXPECT_EQ(info.owner, std::format("{}:{}", host.data(), ::getpid()));
    EXPECT_EQ(info.holders[0].owner, info.owner);
    EXPECT_EQ(info.holders[0].token, lock.token());
    EXPECT_GE(info.holders[0].since, before);
    EXPECT_LE(info.holders[0].since, std::chrono::system_clock::now());
    EXPECT_GT(info.holders[0].remaining, 20s);
}

TEST_F(Operating, ALabelComesBackAsItWasGiven) {
    for (const std::string label : {"a@1234567890", "a|b c\n\033[2J", "@", "%d'\"\\"}) {
        redis_lock lock{mine, "k", {.owner = label}};
        const std::lock_guard guard{lock};
        EXPECT_EQ(inspect(mine, "k").value().owner, label);
    }
}

TEST_F(Operating, InspectGivesTheWaitersInOrderAndTheFencingNumber) {
    redis_lock lock{mine, "k", {.fenced = true}};
    lock.lock();
    std::vector<std::future<void>> waits;
    for (const std::string name : {"first", "second", "third"}) {
        waits.push_back(in_background([this, name] { redis_lock{theirs, "k", {.owner = name}}.lock(); }));
        EXPECT_TRUE(line_has(std::ssize(waits)));
    }
    const auto info = inspect(mine, "k").value();
    EXPECT_EQ(owners_of(info.waiters), (names{"first", "second", "third"}));
    EXPECT_TRUE(info.waiters.at(0).since);
    EXPECT_EQ(info.fence, lock.fence());
    lock.unlock();
}

TEST_F(Operating, InspectGivesAllOfManySharersAndWaitersWithLongLabels) {
    const std::string label(256, 'x');
    std::deque<semaphore<pool<>>> permits;
    for (int i = 0; i < 400; ++i) {
        permits.emplace_back(mine, "k", 400, lock_options{.owner = label}).lock();
    }
    auto waits =
        in_background([&] { on_threads(160, [&](int) { semaphore{theirs, "k", 400, {.owner = label}}.lock(); }); });
    EXPECT_TRUE(line_has(160));
    bare_connection own{server.connect_admin()};
    for (const auto& info : {inspect(mine, "k"), inspect(own, "k")}) {
        EXPECT_EQ(owners_of(info.value().holders), names(400, label));
        EXPECT_EQ(owners_of(info.value().waiters), names(160, label));
    }
    permits.clear();
    waits.get();
}

TEST_F(Operating, AMinHoldHasNoHolder) {
    redis_lock{mine, "one", {.min_hold = 30s}}.lock();
    semaphore{mine, "some", 2, {.min_hold = 30s}}.lock();
    for (const auto* const key : {"one", "some"}) {
        const auto info = inspect(mine, key).value();
        EXPECT_EQ(info.token, "released");
        EXPECT_TRUE(info.holders.empty());
        EXPECT_TRUE(fails_with(errc::invalid_argument, [&] { return force_release(mine, key, info.token); }));
    }
}

TEST_F(Operating, AListHasEveryKindOfLockAndLeavesOtherDataAlone) {
    redis.command({"EVAL", "for i = 1, 5000 do redis.call('set', 'orders:cache:' .. i, 'x', 'ex', 600) end", "0"});
    redis.set("orders:session", std::string(32, 'a'), 600s);
    redis.set("orders:status", "released");
    redis.set("orders:page", std::string(1'000'000, 'x'), 600s);
    redis.set("orders:" + std::string(100'000, 'x'), "x");
    redis.command({"ZADD", "orders:set", "1", std::string(32, 'a')});
    redis_lock one{mine, "orders:1", {.fenced = true}};
    read_write_lock reader{mine, "orders:2"};
    multi_lock several{mine, {"orders:3", "orders:a}b", "other"}};
    const std::lock_guard first{one};
    const std::shared_lock second{reader};
    const std::lock_guard third{several};
    const auto keys_before = redis.keys();

    const names expected{"orders:1", "orders:2", "orders:3", "orders:a}b"};
    const auto locks = list_locks(theirs, "orders:*");
    EXPECT_EQ(keys_of(locks), expected);
    EXPECT_EQ(locks.at(0).fence, one.fence());
    EXPECT_EQ(locks.at(1).holders.at(0).token, reader.token());
    bare_connection own{server.connect_admin()};
    EXPECT_EQ(keys_of(list_locks(own, "orders:*")), expected);
    EXPECT_EQ(list_locks(theirs, "*").size(), 5U);
    EXPECT_TRUE(list_locks(theirs, "nothing:*").empty());
    EXPECT_EQ(redis.keys(), keys_before);
    EXPECT_TRUE(fails_with(errc::invalid_argument, [&] { return list_locks(theirs, ""); }));
}

TEST_F(Operating, AListSkipsKeysThatTheUserMayNotReadButNotMissingCommands) {
    redis.command({"ACL", "SETUSER", "u", "on", ">p", "+@all", "~orders:*"});
    pool limited{server.url_unix(), {.user = "u", .password = "p"}};
    multi_lock both{mine, {"orders:1", "other"}};
    const std::lock_guard guard{both};
    EXPECT_EQ(keys_of(list_locks(limited, "*")), names{"orders:1"});
    for (const auto* const right : {"-strlen", "-scan"}) {
        redis.command({"ACL", "SETUSER", "u", right});
        EXPECT_TRUE(fails_with(errc::refused, [&] { return list_locks(limited, "*"); })) << right;
    }
}

TEST_F(Operating, AForcedReleaseCallsTheNextWaiterAndTellsTheOwner) {
    redis_lock hung{mine, "k"};
    hung.lock();
    const auto told = hung.stop_token();
    auto waiter = rival("k");
    ASSERT_TRUE(line_has(1));
    const stopwatch time;
    EXPECT_TRUE(force_release(mine, "k", inspect(mine, "k").value().token)) << "even over the owner's own connection";
    EXPECT_TRUE(waiter.get());
    EXPECT_TRUE(eventually([&] { return told.stop_requested(); }));
    EXPECT_LT(time.elapsed(), 1s + slack);
    EXPECT_TRUE(throughout(1200ms, [&] { return !redis.exists("k"); })) << "the old owner does not take it back";
    EXPECT_EQ(hung.release(), release_outcome::expired);
}

TEST_F(Operating, AForcedReleaseSparesWhoeverHasComeLater) {
    redis_lock lock{mine, "k"};
    lock.lock();
    const std::string earlier{lock.token()};
    lock.unlock();
    lock.lock();
    EXPECT_FALSE(force_release(theirs, "k", earlier));
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(Operating, AForcedReleaseFreesOnePermitOrAnotherLibrarysLock) {
    semaphore hung{mine, "k", 2};
    semaphore well{mine, "k", 2};
    hung.lock();
    well.lock();
    bare_connection own{server.connect_admin()};
    EXPECT_TRUE(force_release(own, "k", hung.token()));
    EXPECT_TRUE(eventually([&] { return !hung.owns_lock(); }));
    EXPECT_EQ(well.release(), release_outcome::released);

    redis.set("a}b", "theirs");
    EXPECT_TRUE(force_release(theirs, "a}b", inspect(theirs, "a}b").value().token));
    EXPECT_FALSE(redis.exists("a}b"));
}

TEST_F(Operating, WithoutAServerAllThreeFail) {
    server.kill9();
    EXPECT_TRUE(fails_with(errc::unreachable, "\"k\"", [&] { return inspect(mine, "k"); }));
    EXPECT_TRUE(fails_with(errc::unreachable, [&] { return list_locks(mine, "*"); }));
    EXPECT_TRUE(fails_with(errc::unreachable, [&] { return force_release(mine, "k", "token"); }));
}

TEST_F(OperatingAQuorum, AllThreeWorkWhileAMasterIsSilent) {
    redlock hung{mine, "k"};
    hung.lock();
    ASSERT_TRUE(is_everywhere("k", hung.token()));
    servers[0].suspend();
    const auto locks = list_locks(theirs, "*");
    ASSERT_EQ(keys_of(locks), names{"k"});
    EXPECT_TRUE(force_release(theirs, "k", locks[0].token));
    EXPECT_TRUE(eventually([&] { return !hung.owns_lock(); }));
    EXPECT_FALSE(inspect(theirs, "k"));
    servers[0].resume();
}

class trouble_log final : public observer {
public:
    void failed(std::string_view /*key*/, std::error_code error, std::string_view text) override {
        failures += error == errc::unreachable && text.contains("\"k\"") ? 1 : 100;
    }
    void outage(std::string_view key, std::string_view reason) override {
        outages += key == "k" && !reason.empty() ? 1 : 100;
    }

    std::atomic<int> failures;
    std::atomic<int> outages;
};

TEST_F(Operating, TheObserverHearsOfFailedCallsAndOfOutages) {
    trouble_log owners;
    trouble_log newcomers;
    redis_lock held{mine, "k", {.observe = &owners}};
    redis_lock wanted{theirs, "k", {.give_up_after = 1500ms, .observe = &newcomers}};
    held.lock();
    server.kill9();
    EXPECT_TRUE(fails_with(errc::unreachable, [&] { return wanted.try_lock(); }));
    EXPECT_EQ(newcomers.failures, 1);
    EXPECT_TRUE(fails_with(errc::unreachable, [&] { wanted.lock(); }));
    EXPECT_EQ(newcomers.failures, 2);
    EXPECT_TRUE(eventually([&] { return newcomers.outages == 1 && owners.outages == 1; }));
    EXPECT_EQ(owners.failures, 0);

    std::stop_source stop;
    stop.request_stop();
    EXPECT_TRUE(fails_with(errc::cancelled, [&] { wanted.lock(stop.get_token()); }));
    EXPECT_EQ(newcomers.failures, 2);
    server.start();
}

TEST(Outcomes, CanBeFormatted) {
    EXPECT_EQ(std::format("{} {:>9}", loss_reason::unreachable, release_outcome::taken), "unreachable     taken");
}

TEST_F(Operating, HugeInputIsRefusedAtOnceWithItsLimit) {
    const std::string key(60'000'000, 'k');
    names keys;
    for (int i = 0; i < 100'000; ++i) {
        keys.push_back(std::to_string(i));
    }
    EXPECT_TRUE(fails_with(errc::invalid_argument, "4096", [&] { return redis_lock{mine, key}; }));
    EXPECT_TRUE(fails_with(errc::invalid_argument, "4096", [&] { return inspect(mine, key); }));
    EXPECT_TRUE(fails_with(errc::invalid_argument, "10,000", [&] { return multi_lock{mine, keys}; }));
    EXPECT_EQ(redis.client_list().size(), 1U) << "nothing was sent";
}

} // namespace
} // namespace distlock::test
