// SPDX-License-Identifier: MIT
//
// Commands and answers that come late or never must not lead to two owners, or to a false report.
#include "support/fault_proxy.hpp"
#include "support/lock_test.hpp"

#include <algorithm>

namespace distlock::test {
namespace {

class disturbed_test : public lock_test {
protected:
    fault_proxy proxy{server};
    pool<> far{proxy.url_unix()};
};

using ALateAnswer = disturbed_test;

TEST_F(ALateAnswer, DoesNotMakeTheLeaseSeemLonger) {
    pool patient{proxy.url_unix(), {.command_timeout = patience}};
    proxy.on(at_command::word("SET"), fault::delay_reply(800ms));
    redis_lock lock{patient, "k", {.ttl = 10s}};
    lock.lock();
    const std::chrono::milliseconds on_server{redis.pttl("k")};
    EXPECT_LT(lock.remaining(), on_server);
}

TEST_F(ALateAnswer, ThatComesAfterTheLeaseIsNoGrant) {
    pool patient{proxy.url_unix(), {.command_timeout = patience}};
    proxy.on(at_command::every(), fault::delay_reply(100ms));
    redis_lock lock{patient, "k", {.ttl = 50ms, .give_up_after = 2s}};
    EXPECT_TRUE(fails_with(errc::lease_too_short, [&] { lock.lock(); }));
    EXPECT_FALSE(lock.owns_lock());
}

TEST_F(ALateAnswer, IsNotTakenForTheAnswerToTheNextCommand) {
    redis.set("busy", "another", 60s);
    proxy.on(at_command::word("SET"), fault::delay_reply(1500ms));
    std::error_code ec;
    static_cast<void>(redis_lock{far, "free", {.give_up_after = 100ms}}.try_lock(ec));
    EXPECT_FALSE((redis_lock{far, "busy"}.try_lock()));
}

using ALateCommand = disturbed_test;

TEST_F(ALateCommand, ToReleaseDoesNotEndTheNextLease) {
    redis_lock lock{far, "k"};
    lock.lock();
    const std::string first{lock.token().substr(0, 32)};
    proxy.on(at_command::with(first), fault::hold_request());
    EXPECT_EQ(lock.release(), release_outcome::released);
    lock.lock();
    EXPECT_FALSE(lock.token().starts_with(first));
    proxy.deliver_held();
    EXPECT_EQ(redis.get("k"), lock.token());
}

TEST_F(ALateCommand, ToRenewDoesNotShortenAnExtension) {
    redis_lock lock{far, "k"};
    lock.lock();
    const auto sent = proxy.traffic().commands.size();
    proxy.on(at_command::with(lock.token()), fault::hold_request());
    ASSERT_TRUE(proxy.wait_for([&](const proxy_traffic& seen) {
        return std::any_of(seen.commands.begin() + static_cast<std::ptrdiff_t>(sent), seen.commands.end(),
                           at_command::with(lock.token()).matches);
    }));
    ASSERT_TRUE(lock.extend(10min));
    proxy.deliver_held();
    EXPECT_GT(redis.pttl("k"), 500'000);
}

TEST_F(ALateCommand, ToShortenLimitsTheValidityAndPreventsAHandOver) {
    redis_lock lock{far, "k", {.ttl = 10min}};
    lock.lock();
    proxy.on(at_command::with("20000"), fault::hold_request());
    std::error_code ec;
    lock.extend(20s, ec);
    EXPECT_LE(lock.remaining(), 20s);
    lock.extend(10min, ec);
    EXPECT_TRUE(fails_with(errc::unknown_outcome, [&] { return lock.detach(); }));
    EXPECT_TRUE(lock.owns_lock());
    proxy.deliver_held();
    const std::chrono::milliseconds on_server{redis.pttl("k")};
    EXPECT_LT(lock.remaining(), on_server);
}

TEST_F(ALateCommand, WithAScriptDoesNothingAfterTheRelease) {
    redis_lock lock{far, "k"};
    lock.lock();
    proxy.on(at_command::with("balance"), fault::hold_request());
    EXPECT_TRUE(fails_with(errc::unknown_outcome,
                           [&] { return lock.eval_if_held("return redis.call('incr', KEYS[1])", {"balance"}); }));
    EXPECT_TRUE(fails_with(errc::unknown_outcome, [&] { return lock.detach(); }));
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_GE(proxy.deliver_held(), 1U);
    EXPECT_FALSE(redis.exists("balance"));
}

using ALostAnswer = disturbed_test;

TEST_F(ALostAnswer, ToAScriptDoesNotRunItTwice) {
    redis_lock lock{far, "k"};
    lock.lock();
    proxy.on(at_command::with("balance"), fault::lose_reply());
    EXPECT_TRUE(fails_with(errc::unknown_outcome,
                           [&] { return lock.eval_if_held("return redis.call('incr', KEYS[1])", {"balance"}); }));
    EXPECT_TRUE(lock.extend());
    EXPECT_EQ(redis.get("balance"), "1");
}

TEST_F(ALostAnswer, ToAnAttemptIsNotTakenForBusy) {
    redis_lock lock{far, "k"};
    proxy.on(at_command::word("SET"), fault::lose_reply());
    EXPECT_TRUE(lock.try_lock());
    EXPECT_EQ(redis.get("k"), lock.token());
}

TEST_F(ALostAnswer, ToAReleaseIsNotTakenForALoss) {
    redis_lock lock{far, "k"};
    lock.lock();
    proxy.on(at_command::with(lock.token()), fault::lose_reply());
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(ALostAnswer, ToAReleaseLeavesItUnknownOnceTheLeaseIsOver) {
    pool patient{proxy.url_unix(), {.command_timeout = 3s}};
    redis_lock lock{patient, "k", {.ttl = 2500ms}};
    lock.lock();
    proxy.on(at_command::with(lock.token()), fault::lose_reply(fault::then::silence));
    std::error_code ec;
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
}

TEST_F(ALostAnswer, ToAnAdoptionIsGotOver) {
    redis_lock giver{mine, "k"};
    redis_lock taker{far, "k"};
    giver.lock();
    const auto token = giver.detach();
    proxy.on(at_command::with(token), fault::lose_reply());
    EXPECT_TRUE(taker.adopt(token));
    EXPECT_EQ(redis.get("k"), token);
}

class Replicas : public lock_test {
protected:
    void SetUp() override {
        ASSERT_TRUE(eventually([&] {
            redis.set("replicated", "yes");
            return redis.command({"WAIT", "1", "100"}).is_integer(1);
        }));
    }

    redis_server replica{{.args = {"--replicaof", "127.0.0.1", std::to_string(server.port())}}};
};

TEST_F(Replicas, HaveEveryKindOfGrantWhenItCounts) {
    const lock_options options{.replicas = 1, .replica_timeout = patience};
    auto copy = replica.connect_admin();
    read_write_lock reader{mine, "a", options};
    multi_lock both{mine, {"b", "c"}, options};
    redis_lock waiter{mine, "d", options};
    reader.lock_shared();
    EXPECT_TRUE(copy.exists("a"));
    both.lock();
    EXPECT_EQ(copy.get("c"), both.token());
    redis.set("d", "another", 100ms);
    waiter.lock();
    EXPECT_EQ(copy.get("d"), waiter.token());
}

TEST_F(Replicas, ThatAreBehindMeanThatTheGrantIsGivenBack) {
    replica.suspend();
    redis_lock lock{mine, "k", {.replicas = 1, .give_up_after = 1s}};
    EXPECT_TRUE(fails_with(errc::not_replicated, [&] { lock.lock(); }));
    EXPECT_TRUE(becomes_free("k"));
    redis.set("k", "another", 60s);
    EXPECT_FALSE(lock.try_lock()) << "a busy lock is busy";
}

TEST_F(Replicas, DoNotHoldUpOtherLocksOfTheConnection) {
    replica.suspend();
    auto replicated =
        in_background([&] { return redis_lock{mine, "k", {.replicas = 1, .replica_timeout = patience}}.try_lock(); });
    ASSERT_TRUE(eventually([&] { return redis.info("blocked_clients") == "1"; }));
    EXPECT_TRUE(gets(mine, "other"));
    EXPECT_FALSE(is_done(replicated));
    replica.resume();
    EXPECT_TRUE(replicated.get());
}

} // namespace
} // namespace distlock::test
