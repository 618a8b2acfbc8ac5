// SPDX-License-Identifier: MIT
//
// Bad input, what the server refuses, and waits that cannot end.
#include "support/lock_test.hpp"

#include <set>
#include <sstream>

namespace distlock::test {
namespace {

class BadInput : public lock_test {
protected:
    static ::testing::AssertionResult refused(std::string_view words, const auto& make) {
        return fails_with(errc::invalid_argument, words, make);
    }
    void TearDown() override { EXPECT_EQ(redis.client_list().size(), 1U) << "nothing is sent"; }
};

TEST_F(BadInput, AnOptionIsNamed) {
    const std::vector<std::pair<std::string_view, lock_options>> cases{
        {"ttl", {.ttl = 2ms}},
        {"ttl", {.ttl = -1s}},
        {"ttl", {.ttl = 365 * 24h + 1ms}},
        {"ttl", {.ttl = unlimited}},
        {"watchdog", {.ttl = 5ms, .watchdog = mine.watchdog()}},
        {"owner", {.owner = std::string(257, 'o')}},
        {"min_hold", {.min_hold = -1ms}},
        {"min_hold", {.min_hold = unlimited}},
        {"max_hold", {.ttl = 10s, .max_hold = 5s}},
        {"max_hold", {.max_hold = 29s}},
        {"danger_zone", {.danger_zone = -1ms}},
        {"replicas", {.replicas = -1}},
        {"replica_timeout", {.replicas = 1, .replica_timeout = 0ms}},
        {"replica_timeout", {.ttl = 1s, .replicas = 1, .replica_timeout = 1s}},
        {"give_up_after", {.give_up_after = -1ms}},
    };
    for (const auto& [name, options] : cases) {
        EXPECT_TRUE(refused(name, [&] { redis_lock{mine, "k", options}; })) << name;
    }
}

TEST_F(BadInput, AKeysFaultIsNamed) {
    EXPECT_TRUE(refused("empty", [&] { redis_lock{mine, ""}; }));
    EXPECT_TRUE(refused("4096", [&] { redis_lock{mine, std::string(4097, 'k')}; }));
    EXPECT_TRUE(refused("reserved", [&] { redis_lock{mine, "a:distlock.line{a}"}; }));
    EXPECT_TRUE(refused("hash tag", [&] { redis_lock{mine, "a}b", {.fenced = true}}; }));
    EXPECT_TRUE(refused("hash tag", [&] { semaphore{mine, "a}b", 2}; }));
    EXPECT_TRUE(refused("hash tag", [&] { read_write_lock{mine, "a}b"}.lock_shared(); }));
}

TEST_F(BadInput, AHugeKeyIsNotRepeatedInTheMessage) {
    try {
        const redis_lock lock{mine, std::string(1'000'000, 'k')};
        FAIL();
    } catch (const std::system_error& error) {
        EXPECT_LT(std::string_view{error.what()}.size(), 1000U);
    }
}

TEST_F(BadInput, ForSemaphoresAndMultiLocks) {
    EXPECT_TRUE(refused("permit", [&] { semaphore{mine, "k", 0}; }));
    EXPECT_TRUE(refused("permit", [&] { semaphore{mine, "k", 1'000'000'001}; }));
    EXPECT_TRUE(refused("fenc", [&] { semaphore{mine, "k", 2, {.fenced = true}}; }));
    EXPECT_TRUE(refused("key", [&] { multi_lock{mine, std::vector<std::string>{}}; }));
    EXPECT_TRUE(refused("empty", [&] { multi_lock{mine, {"a", ""}}; }));
    std::vector<std::string> too_many;
    for (int i = 0; i < 100'000; ++i) {
        too_many.push_back(std::to_string(i));
    }
    EXPECT_TRUE(refused("keys", [&] { multi_lock{mine, too_many}; }));
}

using AKeyWithData = lock_test;

TEST_F(AKeyWithData, OfAnotherTypeIsRefusedAndNeverWritten) {
    // The sorted set looks like one of readers whose leases are over.
    for (const auto& data :
         {std::vector<std::string>{"ZADD", "k", "1700000000000", std::string(32, 'a')},
          std::vector<std::string>{"HSET", "k", "total", "99"}, std::vector<std::string>{"RPUSH", "k", "data"}}) {
        redis.flushall();
        redis.command(data);
        redis.command({"EXPIRE", "k", "86400"});
        const auto before = redis.command({"DUMP", "k"});
        const auto is_refused = [](const auto& call) { return fails_with(errc::refused, "WRONGTYPE", call); };
        EXPECT_TRUE(is_refused([&] { redis_lock{mine, "k"}.lock(); }));
        EXPECT_TRUE(is_refused([&] { return redis_lock{mine, "k"}.try_lock(); }));
        EXPECT_TRUE(is_refused([&] { redis_lock{mine, "k", {.fenced = true}}.lock(); }));
        EXPECT_TRUE(is_refused([&] { return redis_lock{mine, "k", {}, retry::sleep{1ms}}.try_lock_for(patience); }));
        EXPECT_TRUE(is_refused([&] { read_write_lock{mine, "k"}.lock_shared(); }));
        EXPECT_TRUE(is_refused([&] { semaphore{mine, "k", 2}.lock(); }));
        EXPECT_TRUE(mine.flush(patience));
        EXPECT_EQ(redis.command({"DUMP", "k"}), before);
        EXPECT_GT(redis.pttl("k"), 86'000'000);
    }
}

TEST_F(AKeyWithData, ThatNeverExpiresEndsAWaitWithAnError) {
    redis.set("k", R"({"total":99})");
    redis_lock lock{mine, "k", {.give_up_after = 300ms}};
    EXPECT_FALSE(lock.try_lock_for(600ms)) << "a timed wait ends by itself";
    const stopwatch time;
    std::error_code ec;
    lock.lock(ec);
    EXPECT_TRUE(ec);
    EXPECT_TRUE(lock.last_error().contains("expir")) << lock.last_error();
    EXPECT_GE(time.elapsed(), 300ms);
    EXPECT_EQ(redis.get("k"), R"({"total":99})");
    EXPECT_EQ(redis.pttl("k"), -1);
}

using AThreadBehindItself = lock_test;

TEST_F(AThreadBehindItself, GetsAnErrorAndKeepsTheOuterLock) {
    redis_lock outer{mine, "k"};
    redis_lock inner{mine, "k", {.give_up_after = 300ms}};
    const std::lock_guard guard{outer};
    EXPECT_FALSE(inner.try_lock());
    EXPECT_FALSE(inner.try_lock_for(500ms));
    EXPECT_TRUE(fails_with(std::errc::resource_deadlock_would_occur, [&] { inner.lock(); }));
    EXPECT_TRUE(outer.extend());
}

TEST_F(AThreadBehindItself, SlowWithDefaultOptionsGetsTheErrorAfterTenSeconds) {
    redis_lock outer{mine, "k"};
    const std::lock_guard guard{outer};
    const stopwatch time;
    EXPECT_TRUE(fails_with(std::errc::resource_deadlock_would_occur, [&] { redis_lock{mine, "k"}.lock(); }));
    EXPECT_LT(time.elapsed(), 10s + slack);
    EXPECT_TRUE(outer.owns_lock());
}

TEST_F(AThreadBehindItself, WaitsForALeaseThatWillEnd) {
    redis_lock outer{mine, "k", {.ttl = 1500ms}};
    redis_lock inner{mine, "k", {.give_up_after = 1s}};
    outer.lock();
    EXPECT_NO_THROW(inner.lock());
}

TEST_F(AThreadBehindItself, IsNotConfusedWithAnotherThread) {
    redis_lock outer{mine, "k"};
    outer.lock();
    auto other = in_background([&] { redis_lock{mine, "k", {.give_up_after = 1s}}.lock(); });
    EXPECT_FALSE(is_done(other, 1500ms));
    outer.unlock();
    EXPECT_NO_THROW(other.get());
}

using AServerThatIsAway = lock_test;

TEST_F(AServerThatIsAway, FailsATryAtOnceAndLockAfterGiveUpAfter) {
    server.kill9();
    const stopwatch time;
    EXPECT_TRUE(fails_with(errc::unreachable, [&] { return redis_lock{mine, "k"}.try_lock(); }));
    EXPECT_TRUE(fails_with(errc::unreachable, [&] { return redis_lock{mine, "k"}.try_lock_for(50ms); }));
    EXPECT_LT(time.elapsed(), 550ms + slack);
    const stopwatch waiting_time;
    EXPECT_TRUE(fails_with(errc::unreachable, [&] { redis_lock{mine, "k", {.give_up_after = 500ms}}.lock(); }));
    EXPECT_GE(waiting_time.elapsed(), 500ms);
    EXPECT_LT(waiting_time.elapsed(), 500ms + slack);
}

TEST_F(AServerThatIsAway, ThatIsSilentFailsATryAfterGiveUpAfter) {
    ASSERT_TRUE(gets(mine, "warm-up"));
    server.suspend();
    redis_lock lock{mine, "k", {.give_up_after = 1500ms}};
    const stopwatch time;
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_GE(time.elapsed(), 1500ms);
    EXPECT_LT(time.elapsed(), 1500ms + slack);
    server.resume();
    EXPECT_TRUE(mine.flush(patience));
    EXPECT_FALSE(redis.exists("k"));
}

TEST_F(AServerThatIsAway, IsNamedInTheMessageWithTheKeyButWithoutTheToken) {
    redis_lock lock{mine, "orders\n42", {.give_up_after = 200ms}};
    lock.lock();
    const std::string token{lock.token().substr(0, 32)};
    server.kill9();
    std::error_code ec;
    EXPECT_FALSE(lock.extend(ec));
    EXPECT_TRUE(ec);
    EXPECT_TRUE(lock.owns_lock()) << "an error is no loss";
    const auto message = lock.last_error();
    EXPECT_TRUE(message.contains("orders") && message.contains(server.socket_path().string())) << message;
    EXPECT_FALSE(message.contains(token) || message.contains('\n')) << message;
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_TRUE(ec);
}

using ARefusal = lock_test;

TEST_F(ARefusal, OfTheLoginIsFinal) {
    redis.command({"CONFIG", "SET", "requirepass", "secret"});
    redis_lock lock{mine, "k", {.give_up_after = unlimited}};
    EXPECT_TRUE(fails_with(errc::refused, "NOAUTH", [&] { lock.lock(); }));
}

TEST_F(ARefusal, ThatPassesIsRiddenOut) {
    if (is_redis_6()) {
        GTEST_SKIP() << "its scripts ignore min-replicas-to-write";
    }
    redis.command({"CONFIG", "SET", "min-replicas-to-write", "1"});
    redis_lock impatient{mine, "k", {.give_up_after = 300ms}};
    EXPECT_TRUE(fails_with(errc::refused, "NOREPLICAS", [&] { return impatient.try_lock(); }));
    auto trying = in_background([&] { return redis_lock{mine, "k"}.try_lock(); });
    EXPECT_FALSE(is_done(trying, 200ms));
    redis.command({"CONFIG", "SET", "min-replicas-to-write", "0"});
    EXPECT_TRUE(trying.get());
}

TEST_F(ARefusal, OfAReleaseIsRepeated) {
    if (is_redis_6()) {
        GTEST_SKIP() << "its scripts ignore min-replicas-to-write";
    }
    redis_lock lock{mine, "k"};
    lock.lock();
    redis.command({"CONFIG", "SET", "min-replicas-to-write", "1"});
    lock.unlock();
    EXPECT_FALSE(mine.flush(200ms));
    redis.command({"CONFIG", "SET", "min-replicas-to-write", "0"});
    EXPECT_TRUE(becomes_free("k"));
}

TEST_F(ARefusal, ByAServerThatIsBusyWithAScriptPasses) {
    redis.command({"CONFIG", "SET", "lua-time-limit", "10"});
    const std::jthread script{[&] { server.connect_admin().command({"EVAL", "while true do end", "0"}); }};
    EXPECT_TRUE(eventually([&] { return redis.command({"PING"}).text().starts_with("BUSY"); }));
    auto waiter = rival("k");
    EXPECT_FALSE(is_done(waiter, 100ms));
    redis.command({"SCRIPT", "KILL"});
    EXPECT_TRUE(waiter.get());
}

TEST_F(ARefusal, OfEvalshaIsNoObstacle) {
    redis.command({"ACL", "SETUSER", "default", "-evalsha"});
    redis_lock lock{mine, "k", {.fenced = true}};
    for (int round = 0; round < 3; ++round) {
        ASSERT_TRUE(lock.try_lock());
        EXPECT_EQ(lock.release(), release_outcome::released);
    }
}

TEST_F(ARefusal, OfScriptsIsReportedBeforeALockIsTakenThatCouldNotBeReleased) {
    redis.command({"ACL", "SETUSER", "default", "-@scripting"});
    EXPECT_TRUE(fails_with(errc::refused, [&] { redis_lock{mine, "k"}.lock(); }));
    EXPECT_FALSE(redis.exists("k"));
}

TEST(ErrorCodes, HaveWordsOfTheirOwnAndTheirCounterpartsInStd) {
    std::set<std::string> messages;
    for (int value = 1; value <= static_cast<int>(errc::not_replicated); ++value) {
        EXPECT_TRUE(messages.insert(std::error_code{static_cast<errc>(value)}.message()).second);
    }
    EXPECT_EQ(std::error_code{errc::unreachable}, std::errc::host_unreachable);
    EXPECT_EQ(std::error_code{errc::unknown_outcome}, std::errc::timed_out);
    EXPECT_EQ(std::error_code{errc::invalid_argument}, std::errc::invalid_argument);
    EXPECT_EQ(std::error_code{errc::cancelled}, std::errc::operation_canceled);
    EXPECT_EQ(std::error_code{errc::not_held}, std::errc::operation_not_permitted);
}

TEST(Outcomes, PrintAsTheirNames) {
    std::ostringstream out;
    out << release_outcome::taken << ' ' << loss_reason::unreachable;
    EXPECT_EQ(out.str(), "taken unreachable");
}

} // namespace
} // namespace distlock::test
