// SPDX-License-Identifier: MIT
#include "distlock/transport/socket.hpp"

#include <gtest/gtest.h>

#include <array>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <string>
#include <string_view>
#include <utility>

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;

lease_clock::time_point after(lease_clock::duration time) { return lease_clock::now() + time; }

/// A pair of connected sockets: the one under test, and its other end as a plain descriptor.
class Socket : public testing::Test {
protected:
    Socket() {
        std::array<int, 2> ends{};
        EXPECT_EQ(::socketpair(AF_UNIX, SOCK_STREAM, 0, ends.data()), 0);
        fd = ends[0];
        far = ends[1];
    }
    ~Socket() override {
        ::close(fd);
        hang_up();
    }
    void hang_up() {
        if (far >= 0) {
            ::close(std::exchange(far, -1));
        }
    }
    void say(std::string_view octets) const {
        EXPECT_EQ(::write(far, octets.data(), octets.size()), static_cast<ssize_t>(octets.size()));
    }

    int fd = -1;
    int far = -1;
    int error = 0;
    std::array<char, 64> buffer{};
};

TEST_F(Socket, leaves_room_for_a_kernel_timer_that_is_an_eighth_late) {
    auto it = distlock::detail::socket::owned(::dup(fd));
    say("x");
    EXPECT_EQ(it.receive(buffer, after(80s), error), 1U);
    timeval limit{};
    socklen_t size = sizeof limit;
    ASSERT_EQ(::getsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, &size), 0);
    EXPECT_LE(limit.tv_sec, 70);
}

TEST_F(Socket, sends_and_receives) {
    auto it = distlock::detail::socket::borrowed(fd);
    EXPECT_TRUE(it.is_open());
    EXPECT_EQ(it.send("hello", after(1s), error), 5U);
    EXPECT_EQ(::read(far, buffer.data(), buffer.size()), 5);
    say("world");
    EXPECT_EQ(it.receive(buffer, after(1s), error), 5U);
    EXPECT_EQ(error, 0);
    EXPECT_EQ(std::string_view(buffer.data(), 5), "world");
}

TEST_F(Socket, a_receive_ends_at_the_deadline) {
    auto it = distlock::detail::socket::borrowed(fd);
    const auto deadline = after(10ms);
    EXPECT_EQ(it.receive(buffer, deadline, error), 0U);
    EXPECT_EQ(error, ETIMEDOUT);
    EXPECT_GE(lease_clock::now(), deadline);
    EXPECT_EQ(it.receive(buffer, lease_clock::now() - 1h, error), 0U);
    EXPECT_EQ(error, ETIMEDOUT);
}

TEST_F(Socket, what_is_there_is_received_even_after_the_deadline) {
    auto it = distlock::detail::socket::borrowed(fd);
    say("x");
    EXPECT_EQ(it.receive(buffer, lease_clock::now() - 1h, error), 1U);
    EXPECT_EQ(error, 0);
}

// A socket of our own may block in the kernel. A borrowed one never does, because its time-out belongs to the program.
TEST_F(Socket, what_was_waited_for_before_changes_no_deadline) {
    auto it = distlock::detail::socket::owned(::dup(fd));
    say("x");
    EXPECT_EQ(it.receive(buffer, after(1min), error), 1U); // which leaves a time-out of a minute behind
    for (const auto wait : {20ms, 1ms, 60ms, 30ms, 7ms}) {
        const auto deadline = after(wait);
        EXPECT_EQ(it.receive(buffer, deadline, error), 0U);
        EXPECT_EQ(error, ETIMEDOUT);
        EXPECT_GE(lease_clock::now(), deadline);
        EXPECT_LT(lease_clock::now(), deadline + 10s);
    }
}

TEST_F(Socket, the_end_of_the_stream_is_no_error_and_no_octets) {
    auto it = distlock::detail::socket::borrowed(fd);
    hang_up();
    EXPECT_EQ(it.receive(buffer, after(1s), error), 0U);
    EXPECT_EQ(error, 0);
}

TEST_F(Socket, sending_to_nobody_is_an_error_and_no_signal) {
    auto it = distlock::detail::socket::borrowed(fd);
    hang_up();
    EXPECT_EQ(it.send("hello", after(1s), error), 0U);
    EXPECT_EQ(error, EPIPE);
}

TEST_F(Socket, sending_to_a_reader_that_does_not_read_ends_at_the_deadline_and_tells_how_much_went) {
    auto it = distlock::detail::socket::borrowed(fd);
    const std::string much(8 << 20, 'x');
    const auto sent = it.send(much, after(10ms), error);
    EXPECT_GT(sent, 0U);
    EXPECT_LT(sent, much.size());
    EXPECT_EQ(error, ETIMEDOUT);
}

// Faults 74 and 75 of other lock libraries: signals made a wait longer, or ended it.
TEST_F(Socket, case_74_signals_neither_end_a_receive_nor_stretch_it) {
    struct sigaction action{};
    struct sigaction before{};
    action.sa_handler = [](int) {};
    ASSERT_EQ(::sigaction(SIGALRM, &action, &before), 0);
    itimerval storm{{0, 2000}, {0, 2000}};
    ASSERT_EQ(::setitimer(ITIMER_REAL, &storm, nullptr), 0);
    auto borrowed = distlock::detail::socket::borrowed(fd);
    auto owned = distlock::detail::socket::owned(::dup(fd));
    for (auto* const it : {&borrowed, &owned}) {
        const auto deadline = after(50ms);
        EXPECT_EQ(it->receive(buffer, deadline, error), 0U);
        EXPECT_EQ(error, ETIMEDOUT);
        EXPECT_GE(lease_clock::now(), deadline);
        EXPECT_LT(lease_clock::now(), deadline + 10s);
    }
    storm = {};
    ::setitimer(ITIMER_REAL, &storm, nullptr);
    ::sigaction(SIGALRM, &before, nullptr);
}

TEST_F(Socket, a_borrowed_descriptor_stays_open_and_an_own_one_does_not) {
    {
        auto it = distlock::detail::socket::borrowed(fd);
        distlock::detail::socket moved{std::move(it)};
        EXPECT_TRUE(moved.is_open());
        EXPECT_FALSE(it.is_open()); // NOLINT(bugprone-use-after-move): that is the point
    }
    EXPECT_NE(::fcntl(fd, F_GETFD), -1);
    const int own = ::dup(fd);
    {
        const auto it = distlock::detail::socket::owned(own);
    }
    EXPECT_EQ(::fcntl(own, F_GETFD), -1);
}

} // namespace
} // namespace distlock::detail
