// SPDX-License-Identifier: MIT
#include "distlock/transport/connector.hpp"

#include "support/allocations.hpp"

#include <gtest/gtest.h>

#include <array>
#include <chrono>
#include <cstdint>
#include <string>

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;
using progress = stream::progress;

lease_clock::time_point in(lease_clock::duration time) { return lease_clock::now() + time; }

/// Listens on a free port of 127.0.0.1 alone.
class Connector : public testing::Test {
protected:
    Connector() {
        sockaddr_in address{};
        address.sin_family = AF_INET;
        address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        socklen_t size = sizeof address;
        EXPECT_EQ(::bind(listening.descriptor(), reinterpret_cast<sockaddr*>(&address), size), 0);
        EXPECT_EQ(::listen(listening.descriptor(), 8), 0);
        EXPECT_EQ(::getsockname(listening.descriptor(), reinterpret_cast<sockaddr*>(&address), &size), 0);
        port = ntohs(address.sin_port);
    }

    socket listening = socket::owned(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    std::uint16_t port = 0;
    connector it;
    std::string why;
};

TEST_F(Connector, connects_to_an_address) {
    ASSERT_EQ(it.go_on({.host = "127.0.0.1", .port = port}, in(10s), why), progress::connected) << why;
    EXPECT_TRUE(it.take().is_open());
}

TEST_F(Connector, does_not_take_the_place_of_a_closed_standard_stream) {
    const int saved = ::dup(STDERR_FILENO);
    ::close(STDERR_FILENO);
    const auto got = it.go_on({.host = "127.0.0.1", .port = port}, in(10s), why);
    const int descriptor = got == progress::connected ? it.take().descriptor() : -1;
    const int next = ::dup(saved);
    ::close(saved);
    EXPECT_GT(descriptor, STDERR_FILENO) << why;
    EXPECT_EQ(next, STDERR_FILENO) << "no copy of the socket is left";
}

TEST_F(Connector, an_idle_connection_is_probed_before_a_firewall_forgets_it) {
    ASSERT_EQ(it.go_on({.host = "127.0.0.1", .port = port}, in(10s), why), progress::connected) << why;
    const auto option = [connected = it.take()](int level, int name) {
        int value = 0;
        socklen_t size = sizeof value;
        EXPECT_EQ(::getsockopt(connected.descriptor(), level, name, &value, &size), 0);
        return value;
    };
    EXPECT_EQ(option(SOL_SOCKET, SO_KEEPALIVE), 1);
    EXPECT_EQ(option(IPPROTO_TCP, TCP_KEEPIDLE), 15);
    EXPECT_EQ(option(IPPROTO_TCP, TCP_KEEPINTVL) * option(IPPROTO_TCP, TCP_KEEPCNT), 15);
}

// On most machines localhost is ::1 and 127.0.0.1, and nobody listens on the first.
TEST_F(Connector, a_name_whose_first_address_refuses_is_reached_at_the_next) {
    ASSERT_EQ(it.go_on({.host = "localhost", .port = port}, in(10s), why), progress::connected) << why;
    EXPECT_TRUE(it.take().is_open());
}

TEST_F(Connector, without_waiting_it_gets_there_in_several_calls) {
    const auto limit = in(10s);
    auto made = it.go_on({.host = "localhost", .port = port}, {}, why);
    while (made == progress::pending && lease_clock::now() < limit) {
        made = it.go_on({.host = "localhost", .port = port}, {}, why);
    }
    EXPECT_EQ(made, progress::connected) << why;
}

TEST_F(Connector, nobody_waits_for_longer_than_told) {
    // This listener never accepts, so its queue gets full at some point. Later connections get no answer.
    EXPECT_EQ(::listen(listening.descriptor(), 0), 0);
    std::array<connector, 16> many;
    const auto begun = lease_clock::now();
    auto last = progress::connected;
    for (auto& each : many) {
        last = each.go_on({.host = "127.0.0.1", .port = port}, in(5ms), why);
    }
    EXPECT_EQ(last, progress::pending);
    EXPECT_EQ(why, "Connection timed out");
    EXPECT_LT(lease_clock::now() - begun, 10s);
}

TEST_F(Connector, names_why_it_did_not) {
    EXPECT_EQ(it.go_on({.path = "/nowhere/redis.sock"}, in(10s), why), progress::failed);
    EXPECT_EQ(why, "No such file or directory");
    EXPECT_EQ(it.go_on({.path = std::string(200, 'p')}, in(10s), why), progress::failed);
    EXPECT_EQ(why, "the path is too long for a Unix socket");
    EXPECT_EQ(it.go_on({.host = "127.0.0.1", .port = 1}, in(10s), why), progress::failed);
    EXPECT_EQ(why, "Connection refused");
    EXPECT_EQ(it.go_on({.host = "300.1.1.1"}, in(60s), why), progress::failed);
    EXPECT_NE(why, "");
}

TEST_F(Connector, names_a_lack_of_descriptors) {
    if (!test::allocations_are_ours) {
        GTEST_SKIP() << "a sanitizer needs descriptors, too";
    }
    rlimit before{};
    ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &before), 0);
    const rlimit none{.rlim_cur = 0, .rlim_max = before.rlim_max};
    ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &none), 0);
    EXPECT_EQ(it.go_on({.path = "/nowhere/redis.sock"}, in(10s), why), progress::failed);
    EXPECT_EQ(::setrlimit(RLIMIT_NOFILE, &before), 0);
    EXPECT_EQ(why, "Too many open files");
}

} // namespace
} // namespace distlock::detail
