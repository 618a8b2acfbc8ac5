// SPDX-License-Identifier: MIT
#include "../../examples/with_lock/keep_trying.hpp"
#include "../../examples/with_lock/descendants.hpp"

#include "support/fake_server.hpp"
#include "support/manual_clock.hpp"

#include <gtest/gtest.h>

#include <array>
#include <chrono>
#include <functional>
#include <memory>
#include <string_view>
#include <system_error>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

class KeepTrying : public testing::Test {
protected:
    KeepTrying() { manual_clock::reset(); }
};

TEST_F(KeepTrying, outlasts_a_short_outage_however_long_the_tries_in_it_hang) {
    auto time_out = 3s;
    EXPECT_TRUE(with_lock::keep_trying<manual_clock>(manual_clock::start() + 30s, [&] {
        if (manual_clock::elapsed() >= 3500ms) {
            return true;
        }
        manual_clock::advance(time_out);
        time_out *= 2; // as for a TLS handshake
        return false;
    }));
}

TEST_F(KeepTrying, gives_up_after_five_seconds) {
    EXPECT_FALSE(with_lock::keep_trying<manual_clock>(manual_clock::start() + 30s, [] { return false; }));
    EXPECT_EQ(manual_clock::elapsed(), 5s);
}

TEST_F(KeepTrying, gives_up_when_the_lease_ends) {
    EXPECT_FALSE(with_lock::keep_trying<manual_clock>(manual_clock::start() + 2s, [] { return false; }));
    EXPECT_EQ(manual_clock::elapsed(), 2s);
}

TEST(TimeToUndo, outlasts_a_short_outage_in_which_logins_hang) {
    for (const auto connect_timeout : {1s, 3s, 5s}) {
        fake_server server;
        server.is_silent = true;
        const hiredis_options limits{.connect_timeout = connect_timeout, .command_timeout = 1500ms};
        detail::borrower<one_thread_clock> connection{std::make_shared<detail::server_access<one_thread_clock>>(
            detail::session{{}, limits, std::make_shared<fake_source>(server)})};
        const auto begun = waiting_clock::now();
        // Only a connection that begins after the outage gets answers.
        const std::function<void()> ends_outage = [&] { server.is_silent = waiting_clock::now() < begun + 5s; };
        std::error_code ec;
        connection.entrust(std::array<std::string_view, 2>{"DEL", "k"}, {}, ec);
        bool is_undone = false;
        while (!is_undone && waiting_clock::now() < begun + with_lock::time_to_undo(limits)) {
            server.while_connecting = ends_outage;
            waiting_clock::time += 100ms;
            is_undone = connection.settle_releases(waiting_clock::now() + 100ms);
        }
        EXPECT_TRUE(is_undone) << connect_timeout.count();
    }
}

TEST(TimeToUndo, ends_before_an_outer_with_lock_kills_the_inner_one) {
    EXPECT_LT(with_lock::time_to_undo({.connect_timeout = 5s}), with_lock::time_to_release);
}

} // namespace
} // namespace distlock::test
