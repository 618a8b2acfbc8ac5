// SPDX-License-Identifier: MIT
#include "helpers.hpp"

#include "support/name_service.hpp"

namespace distlock::test {
namespace {

/// `server` is at 127.0.0.1, and `other` at the same port of 127.0.0.2.
class HostName : public own_server {
protected:
    std::string url(const char* host) const { return "redis://" + (host + (':' + port)); }

    const std::string port = std::to_string(server.port());
    redis_server other{{.args = {"--bind", "127.0.0.2", "--port", port}}};
};

TEST_F(HostName, ADeadAddressIsSkipped) {
    other.kill9();
    pool redis{url(host_with_ordered_addresses)};
    EXPECT_TRUE(redis_lock(redis, "k").try_lock_for(1s)); // so it does not wait for owners either
}

TEST_F(HostName, AReplicaIsSkipped) {
    other.connect_admin().command({"REPLICAOF", "127.0.0.1", port});
    pool redis{url(host_with_ordered_addresses)};
    EXPECT_TRUE(redis_lock(redis, "k").try_lock_for(1s));
}

TEST_F(HostName, ASilentAddressIsSkippedAndThenAvoided) {
    other.suspend();
    pool redis{url(host_with_ordered_addresses), {.connect_timeout = 500ms}};
    EXPECT_TRUE(can_lock(redis));
    other.resume();
    control.kill_clients();
    redis_lock lock{redis, "k"};
    EXPECT_TRUE(lock.try_lock());
    EXPECT_TRUE(control.exists("k"));
}

TEST_F(HostName, AMasterThatBecomesAReplicaIsLeft) {
    pool redis{url(host_with_ordered_addresses)};
    EXPECT_TRUE(can_lock(redis));
    other.connect_admin().command({"REPLICAOF", "127.0.0.1", port});
    redis_lock lock{redis, "k"};
    EXPECT_TRUE(lock.try_lock_for(20s));
    EXPECT_TRUE(control.exists("k"));
}

TEST_F(HostName, ARefusalTellsMoreThanADeadAddress) {
    server.kill9();
    pool redis{url(host_with_ordered_addresses), {.user = "nobody", .password = "wrong"}};
    EXPECT_TRUE(fails_with([&] { can_lock(redis); }, errc::refused, "WRONGPASS"));
}

TEST_F(HostName, ASilentNameServiceHoldsUpNeitherCallsNorTheDestructor) {
    const silent_name_service silence;
    pool by_name{url(host_with_ordered_addresses), {.connect_timeout = 100ms}};
    EXPECT_EQ(error_of(by_name), errc::unreachable);
    EXPECT_TRUE(by_name.last_error().contains("looking up"));
    pool by_number{server.url_tcp()};
    EXPECT_FALSE(error_of(by_number));
}

TEST_F(HostName, TheLastKnownAddressesOutlastTheNameService) {
    pool redis{url(host_with_ordered_addresses)};
    EXPECT_TRUE(can_lock(redis));
    const silent_name_service silence;
    for (const auto end = lease_clock::now() + 300ms; lease_clock::now() < end;) {
        other.connect_admin().kill_clients();
        ASSERT_TRUE(can_lock(redis));
    }
}

} // namespace
} // namespace distlock::test
