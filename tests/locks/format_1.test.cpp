// SPDX-License-Identifier: MIT
//
// What version 0.1 has left on a server, or still does there. Its commands are those of commit 827bb03.
#include "support/lock_test.hpp"

#include <cstdint>
#include <string>

namespace distlock::test {
namespace {

class FormatOne : public lock_test {
protected:
    bool old_lock(const std::string& key, const std::string& ttl = "30000") {
        return redis.command({"SET", key, old_token, "NX", "PX", ttl}).is_status("OK");
    }

    /// Returns 0 if the lock is taken.
    std::uint64_t old_fenced_lock(const std::string& key, const std::string& counter) {
        constexpr auto script = R"(local last = tonumber(redis.call('get', KEYS[2]) or 0)
if not last or not (last < 9007199254740991) then
  return redis.error_reply('ERR the fencing counter holds no usable number')
end
local time = redis.call('time')
if redis.call('exists', KEYS[1]) == 1 then return redis.call('set', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) end
local now = time[1] * 1000000 + time[2]
local fence = math.max(now, last + 1)
redis.call('set', KEYS[2], fence, 'PX', ARGV[2] + 3600000 + math.ceil((fence - now) / 1000))
redis.call('set', KEYS[1], ARGV[1], 'PX', ARGV[2])
return fence)";
        const auto got = redis.command({"EVAL", script, "2", key, counter, old_token, "30000"});
        EXPECT_FALSE(got.is_error()) << got.text();
        return static_cast<std::uint64_t>(got.as_integer());
    }

    bool any_lock_gets(const std::string& key) {
        return redis_lock{mine, key}.try_lock() || redis_lock{mine, key, {.fenced = true}}.try_lock() ||
               read_write_lock{mine, key}.try_lock_shared() || semaphore{mine, key, 3}.try_lock() ||
               multi_lock{mine, {key, "other"}}.try_lock();
    }

    const std::string old_token = "0123456789abcdef0123456789abcdef|web-3";
};

TEST_F(FormatOne, ItsLeaseKeepsEveryLockOut) {
    ASSERT_TRUE(old_lock("k"));
    EXPECT_FALSE(any_lock_gets("k"));
    EXPECT_EQ(redis.get("k"), old_token);
    EXPECT_EQ(inspect(mine, "k").value().owner, "web-3");
}

TEST_F(FormatOne, ItsMinHoldKeepsEveryLockOut) {
    redis.set("k", "released", 30s);
    EXPECT_FALSE(any_lock_gets("k"));
    EXPECT_GT(redis.pttl("k"), 20'000);
}

TEST_F(FormatOne, ItsReadersAreLeftAlone) {
    redis.command({"ZADD", "k", "99999999999999", old_token});
    redis.command({"PEXPIRE", "k", "30000"});
    EXPECT_TRUE(fails_with(errc::refused, "WRONGTYPE", [&] { return redis_lock{mine, "k"}.try_lock(); }));
    EXPECT_TRUE(fails_with(errc::refused, "WRONGTYPE", [&] { return read_write_lock{mine, "k"}.try_lock_shared(); }));
    EXPECT_TRUE(redis.command({"ZCARD", "k"}).is_integer(1));
}

TEST_F(FormatOne, AWaiterFollowsItsRelease) {
    ASSERT_TRUE(old_lock("k"));
    auto waiter = rival("k");
    ASSERT_TRUE(line_has(1));
    redis.del("k");
    EXPECT_TRUE(waiter.get());
}

TEST_F(FormatOne, OurLeasesAndMinHoldKeepItOut) {
    const auto is_kept_out = [&] { return !old_lock("k") && old_fenced_lock("k", "{k}:distlock.fence") == 0; };
    read_write_lock reader{mine, "k"};
    reader.lock_shared();
    EXPECT_TRUE(is_kept_out());
    reader.release();

    redis_lock lock{mine, "k", {.min_hold = 30s}};
    lock.lock();
    EXPECT_TRUE(is_kept_out());
    lock.release();
    EXPECT_TRUE(is_kept_out());
    EXPECT_EQ(redis.get("k"), "released");
}

TEST_F(FormatOne, ItsTokenIsAdoptedWithItsFencingNumber) {
    const auto number = old_fenced_lock("k", "{k}:distlock.fence");
    redis_lock lock{mine, "k", {.fenced = true}};
    ASSERT_TRUE(lock.adopt(old_token));
    EXPECT_EQ(lock.fence(), number);
    EXPECT_TRUE(lock.extend());
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_FALSE(redis.exists("k"));
}

TEST_F(FormatOne, FencingNumbersGoOnRisingWhicheverVersionLocks) {
    for (const auto& [key, counter] : {std::pair{"abc", "{abc}:distlock.fence"},
                                       {"a{b}c", "a{b}c:distlock.fence"},
                                       {"{abc}", "{abc}:distlock.tag.fence"},
                                       {"a{b", "{a{b}:distlock.fence"}}) {
        constexpr std::uint64_t ahead_of_the_clock = 8'000'000'000'000'000; // so that only the counter can give it
        redis.set(counter, std::to_string(ahead_of_the_clock));
        EXPECT_EQ(old_fenced_lock(key, counter), ahead_of_the_clock + 1);
        redis.del(key);
        redis_lock lock{mine, key, {.fenced = true}};
        lock.lock();
        EXPECT_EQ(lock.fence(), ahead_of_the_clock + 2) << key;
        lock.release();
        EXPECT_EQ(old_fenced_lock(key, counter), ahead_of_the_clock + 3) << key;
    }
}

} // namespace
} // namespace distlock::test
