// SPDX-License-Identifier: MIT
#include "distlock/transport/socket_stream.hpp"

#include "support/net.hpp"
#include "support/two_threads.hpp"

#include <gtest/gtest.h>

#include <array>
#include <chrono>
#include <memory>
#include <string>
#include <string_view>
#include <thread>

namespace distlock::test {
namespace {

/// Connected over TCP to `far`.
class SocketStream : public testing::Test {
protected:
    SocketStream() {
        const auto door = listen_tcp(0);
        std::string why;
        const endpoint to = parse_url("redis://127.0.0.1:" + std::to_string(port_of(door)));
        EXPECT_EQ(near.connect(to, lease_clock::now() + patience, why), stream::progress::connected) << why;
        EXPECT_TRUE(eventually([&] { return static_cast<bool>(far = accept_from(door)); }));
    }

    detail::socket_stream near;
    unique_fd far;
};

TEST_F(SocketStream, one_thread_sends_while_another_one_receives) {
    std::thread echo{[&] {
        auto it = detail::socket::borrowed(far.get());
        const auto limit = lease_clock::now() + std::chrono::minutes{1};
        std::array<char, 4096> buffer{};
        int error = 0;
        while (const auto count = it.receive(buffer, limit, error)) {
            it.send({buffer.data(), count}, limit, error);
        }
    }};
    expect_answers_while_sending(near);
    near.close();
    echo.join();
}

TEST_F(SocketStream, an_interrupt_ends_both) { expect_interrupt_ends_both(near); }

TEST_F(SocketStream, what_had_come_before_an_interrupt_can_be_received) {
    int error = 0;
    ASSERT_EQ(detail::socket::borrowed(far.get()).send("hello", {}, error), 5U);
    socket_streams::shared()->wait_any(std::array<stream*, 1>{&near}, lease_clock::now() + patience);
    near.interrupt();
    std::array<char, 100> buffer{};
    const auto limit = lease_clock::now() + patience;
    EXPECT_EQ(near.receive(buffer, limit, error), 5U);
    EXPECT_EQ(near.receive(buffer, limit, error), 0U);
    EXPECT_LT(lease_clock::now(), limit);
}

// A static one would be destroyed before the atexit() handlers that were registered earlier, and those may make connections.
TEST(SocketStreams, the_default_source_belongs_to_its_users_alone) {
    const std::weak_ptr<const stream_source> source = socket_streams::shared();
    EXPECT_TRUE(source.expired());
}

} // namespace
} // namespace distlock::test
