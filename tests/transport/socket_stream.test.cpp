// SPDX-License-Identifier: MIT
#include "distlock/transport/socket_stream.hpp"

#include "support/net.hpp"
#include "support/two_threads.hpp"

#include <gtest/gtest.h>

#include <array>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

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

    /// Sends until the network takes no more. Returns how many octets that were.
    std::size_t fill() {
        int error = 0;
        std::size_t sent = 0;
        for (const std::string some(65'536, 'x'); error == 0;) {
            sent += near.send(some, {}, error);
        }
        return sent;
    }
    std::size_t close_and_count_what_arrives(int& error) {
        near.interrupt();
        near.close();
        auto it = detail::socket::borrowed(far.get());
        const auto limit = lease_clock::now() + patience;
        std::array<char, 4096> buffer{};
        std::size_t received = 0;
        while (const auto count = it.receive(buffer, limit, error)) {
            received += count;
        }
        return received;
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

TEST_F(SocketStream, can_discard_what_has_not_arrived) {
    const auto sent = fill();
    near.discard_undelivered(100);
    int error = 0;
    EXPECT_LT(close_and_count_what_arrives(error), sent);
    EXPECT_EQ(error, ECONNRESET);
}

TEST_F(SocketStream, discards_it_although_a_forked_child_has_a_copy_of_the_socket) {
    std::vector<pollfd> watched;
    near.watch(watched);
    const unique_fd copy{::dup(watched.front().fd)};
    const auto sent = fill();
    near.discard_undelivered(100);
    int error = 0;
    EXPECT_LT(close_and_count_what_arrives(error), sent);
    EXPECT_EQ(error, ECONNRESET);
}

// ThreadSanitizer must not report this.
TEST_F(SocketStream, discards_it_while_another_thread_receives) {
    const auto sent = fill();
    std::atomic<bool> is_discarded{false}; // relaxed, so that the sanitizer sees no order
    std::jthread receiver{[&] {
        while (!is_discarded.load(std::memory_order_relaxed)) {
            std::this_thread::yield();
        }
        std::array<char, 1> buffer{};
        int error = 0;
        EXPECT_EQ(near.receive(buffer, lease_clock::time_point::max(), error), 0U);
    }};
    near.discard_undelivered(100);
    near.interrupt();
    is_discarded.store(true, std::memory_order_relaxed);
    receiver.join();
    int error = 0;
    EXPECT_LT(close_and_count_what_arrives(error), sent);
}

TEST_F(SocketStream, discards_nothing_if_fewer_octets_are_undelivered) {
    const auto sent = fill();
    near.discard_undelivered(sent + 1);
    int error = 0;
    EXPECT_EQ(close_and_count_what_arrives(error), sent);
    EXPECT_EQ(error, 0);
}

// A static one would be destroyed before the atexit() handlers that were registered earlier, and those may make connections.
TEST(SocketStreams, the_default_source_belongs_to_its_users_alone) {
    const std::weak_ptr<const stream_source> source = socket_streams::shared();
    EXPECT_TRUE(source.expired());
}

} // namespace
} // namespace distlock::test
