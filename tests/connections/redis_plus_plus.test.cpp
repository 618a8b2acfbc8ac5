// SPDX-License-Identifier: MIT
#include "helpers.hpp"

#include "support/fault_proxy.hpp"
#include "support/in_a_fork.hpp"

#include "distlock/redis_plus_plus.hpp"

namespace distlock::test {
namespace {

class RedisPlusPlus : public own_server {
protected:
    fault_proxy proxy{server};
    sw::redis::Redis yours{proxy.url_tcp() + "?socket_timeout=1000ms"};
    redis_plus_plus redis{yours};
};

TEST_F(RedisPlusPlus, RenewsALeaseByDefault) {
    redis_lock lock{redis, "k"};
    ASSERT_TRUE(lock.try_lock());
    const auto first = lock.valid_until();
    EXPECT_TRUE(eventually([&] { return lock.valid_until() > first; }));
    lock.unlock();
    EXPECT_TRUE(redis.flush(20s));
    EXPECT_FALSE(control.exists("k"));
}

TEST_F(RedisPlusPlus, ErrorRepliesAreAnswersAndKeepTheirCode) {
    for (const std::string text : {"WRONGTYPE no", "MOVED 1 127.0.0.1:1", "ASK 1 127.0.0.1:1", "oneword"}) {
        proxy.on(at_command::word("ECHO"), fault::replace_reply('-' + text + "\r\n"));
        EXPECT_EQ(run(redis, {"ECHO", "x"}), reply::error(text));
    }
}

TEST_F(RedisPlusPlus, ConnectsAgainAfterATimeOutOrACut) {
    proxy.on(at_command::word("ECHO"), fault::lose_reply(fault::then::silence));
    EXPECT_EQ(error_of(redis), errc::unknown_outcome);
    EXPECT_EQ(run(redis, {"ECHO", "next"}).text(), "next");
    proxy.cut_all();
    EXPECT_TRUE(can_lock(redis));
}

TEST_F(RedisPlusPlus, NothingIsSentWithoutAConnection) {
    proxy.set_mode(fault_proxy::mode::refuse);
    EXPECT_TRUE(fails_with([&] { can_lock(redis); }, errc::unreachable, "refused"));
}

TEST_F(RedisPlusPlus, AnotherOneAndAForkedChildHaveConnectionsOfTheirOwn) {
    const auto ours = run(redis, {"CLIENT", "ID"});
    auto other = redis.another();
    EXPECT_NE(run(other, {"CLIENT", "ID"}), ours);
    EXPECT_EQ(in_a_fork([&] { return run(redis, {"CLIENT", "ID"}).as_integer() > ours.as_integer() ? 0 : 1; }), 0);
    EXPECT_EQ(run(redis, {"CLIENT", "ID"}), ours);
}

} // namespace
} // namespace distlock::test
