// SPDX-License-Identifier: MIT
//
// Waiters that cannot be woken, and whose grants keep getting lost. They never hear a call, so nothing tells them that it was their turn.
#include "support/eventually.hpp"
#include "support/server_test.hpp"

#include <distlock/hiredis.hpp>
#include <distlock/semaphore.hpp>

#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

/// Refuses BLPOP, and drops the answer to each question that has taken the lock.
struct loses_grants {
    reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        if (argv.front() == "BLPOP") {
            ec.clear();
            return reply::error("NOPERM this user has no permissions to run the 'blpop' command");
        }
        auto answer = redis.execute(argv, deadline, ec);
        if (answer.is_status("OK") || (answer.is_array() && answer.elements().front().is_integer(1))) {
            on_loss();
            ec = errc::unknown_outcome;
            return {};
        }
        return answer;
    }

    hiredis_connection redis;
    std::function<void()> on_loss;
};

/// The parameter is the number of permits. All but one of them stay taken.
class LostGrants : public server_test, public testing::WithParamInterface<std::int64_t> {
protected:
    void SetUp() override {
        ask({"FLUSHALL"});
        if (GetParam() > 1) {
            bystander.lock();
        }
        owner.lock();
    }
    /// Starts a waiter, and returns when it is in line.
    template <class Wait>
    std::jthread line_up(Wait wait) {
        const auto before = number(count_waiters);
        std::jthread waiter{wait};
        EXPECT_TRUE(eventually([&] { return number(count_waiters) > before; }));
        return waiter;
    }
    std::jthread line_up_unlucky() {
        return line_up([this](const std::stop_token& stop) {
            auto observer = server().connect_admin();
            // A time-out is long enough for the other one to come back.
            const auto time_out = [&] {
                EXPECT_TRUE(eventually([&] { return is_over() || observer.command(count_waiters).is_integer(2); }));
                ++lost;
            };
            loses_grants conn{hiredis_connection{url}, time_out};
            semaphore lock{conn, "k", GetParam(), {.give_up_after = unlimited}};
            std::error_code ec;
            lock.lock(stop, ec);
            EXPECT_FALSE(lock.owns_lock());
        });
    }

    bool is_over() const { return was_served || lost >= 12; } // two or three losses each are expected

    const std::vector<std::string> count_waiters{"ZCARD", "k:distlock.waiting{k}"};
    const std::string url = server().url_unix();
    std::atomic<bool> was_served{false};
    std::atomic<int> lost{0};
    hiredis_connection redis{url};
    semaphore<hiredis_connection> bystander{redis, "k", GetParam()};
    semaphore<hiredis_connection> owner{redis, "k", GetParam()};
};

TEST_P(LostGrants, two_such_waiters_go_to_the_back) {
    const auto first = line_up_unlucky();
    const auto second = line_up_unlucky();
    const auto healthy = line_up([&](const std::stop_token& stop) {
        hiredis_connection own{url};
        semaphore lock{own, "k", GetParam()};
        std::error_code ec;
        lock.lock(stop, ec);
        was_served = !ec;
    });
    owner.unlock();
    EXPECT_TRUE(eventually([this] { return is_over(); }));
    EXPECT_TRUE(was_served) << lost << " grants were lost";
}

INSTANTIATE_TEST_SUITE_P(Permits, LostGrants, testing::Values(1, 2));

} // namespace
} // namespace distlock::test
