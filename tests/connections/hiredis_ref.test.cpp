// SPDX-License-Identifier: MIT
#include "helpers.hpp"

#include "support/fault_proxy.hpp"
#include "support/in_a_fork.hpp"
#include "support/signal_storm.hpp"

#include "distlock/hiredis_ref.hpp"

#include <memory>
#include <optional>

namespace distlock::test {
namespace {

class HiredisRef : public own_server {
protected:
    using owned_context = std::unique_ptr<redisContext, decltype(&redisFree)>;

    owned_context connect() const { return {redisConnectUnix(proxy.socket_path().c_str()), &redisFree}; }

    /// A command of the program's own. Empty if it fails.
    std::string echo() const {
        const std::unique_ptr<void, decltype(&freeReplyObject)> raw{redisCommand(context.get(), "ECHO mine"),
                                                                    &freeReplyObject};
        return raw ? static_cast<const redisReply*>(raw.get())->str : "";
    }

    fault_proxy proxy{server};
    owned_context context = connect();
};

TEST_F(HiredisRef, SharesTheContextWithTheProgram) {
    hiredis_ref redis{context.get(), 20s};
    redis_lock lock{redis, "k"};
    ASSERT_TRUE(lock.try_lock());
    EXPECT_EQ(echo(), "mine");
    lock.unlock();
    EXPECT_EQ(echo(), "mine");
    EXPECT_FALSE(control.exists("k"));
}

TEST_F(HiredisRef, RefusesBadArguments) {
    EXPECT_TRUE(fails_with([] { const hiredis_ref redis{nullptr}; }, errc::invalid_argument, "null"));
    EXPECT_TRUE(fails_with([&] { const hiredis_ref redis{context.get(), 0s}; }, errc::invalid_argument, "time-out"));
}

TEST_F(HiredisRef, NeitherAShortDeadlineNorAPassingErrorBreaksTheContext) {
    hiredis_ref redis{context.get(), 20s};
    proxy.on(at_command::word("SET"), fault::delay_reply(700ms));
    std::error_code ec;
    redis_lock{redis, "slow"}.try_lock_for(1ms, ec);
    proxy.on(at_command::word("SET"), fault::replace_reply("-LOADING Redis is loading the dataset in memory\r\n"));
    EXPECT_TRUE(can_lock(redis));
    EXPECT_EQ(echo(), "mine");
}

TEST_F(HiredisRef, ATimeOutBreaksItUntilResetAndThenTheReleaseGetsThrough) {
    hiredis_ref redis{context.get(), 500ms};
    proxy.on(at_command::word("SET"), fault::lose_reply(fault::then::silence));
    {
        const signal_storm signals;
        EXPECT_TRUE(fails_with([&] { can_lock(redis); }, errc::unknown_outcome, "reset()"));
    }
    EXPECT_NE(context->err, 0);
    context->err = 0;
    EXPECT_EQ(echo(), "");
    context.reset();
    EXPECT_TRUE(fails_with([&] { redis_lock(redis, "other", {.give_up_after = unlimited}).lock(); }, errc::unreachable,
                           "reset()"));
    EXPECT_TRUE(control.exists("k"));

    context = connect();
    redis.reset(context.get());
    EXPECT_TRUE(redis.flush(20s));
    EXPECT_FALSE(control.exists("k"));
}

TEST_F(HiredisRef, AClosedConnectionCostsNoCommandAndRaisesNoSignal) {
    hiredis_ref redis{context.get(), 20s};
    EXPECT_FALSE(error_of(redis));
    proxy.cut_all();
    EXPECT_EQ(error_of(redis), errc::unreachable);
    EXPECT_TRUE(redis.last_error().contains("reset()"));
}

TEST_F(HiredisRef, AResetToARestartedServerLeavesItToTheOwnersFirst) {
    hiredis_ref redis{context.get(), 20s};
    EXPECT_TRUE(can_lock(redis));
    server.restart(redis_server::data::lose);
    context = connect();
    redis.reset(context.get());
    EXPECT_FALSE(redis_lock(redis, "k").try_lock_for(100ms));
}

TEST_F(HiredisRef, ALockThatOutlivesItLeavesTheContextAlone) {
    std::optional<hiredis_ref> redis{std::in_place, context.get(), 20s};
    redis_lock lock{*redis, "k"};
    ASSERT_TRUE(lock.try_lock());
    redis.reset();
    context.reset();
    std::error_code ec;
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
}

TEST_F(HiredisRef, AForkedChildLeavesTheParentsSocketAlone) {
    hiredis_ref redis{context.get(), 20s};
    EXPECT_EQ(in_a_fork([&] {
                  const bool is_refused = error_of(redis) == errc::unreachable;
                  const auto own = connect();
                  redis.reset(own.get());
                  return is_refused && can_lock(redis) ? 0 : 1;
              }),
              0);
    EXPECT_TRUE(can_lock(redis));
}

} // namespace
} // namespace distlock::test
