// SPDX-License-Identifier: MIT
//
// What happens to those who wait.
#include "support/child_process.hpp"
#include "support/fault_proxy.hpp"
#include "support/lock_test.hpp"
#include "support/signal_storm.hpp"

#include <algorithm>
#include <deque>
#include <latch>

namespace distlock::test {
namespace {

class Waiters : public lock_test {
protected:
    /// Takes the lock, and lets that many processes wait for it.
    void line_up(int count) {
        for (int i = 0; i < count; ++i) { // before this process has threads
            processes.emplace_back([this](message_channel& parent) {
                parent.receive();
                return gets(mine, "k", 6 * patience) ? 0 : 1;
            });
        }
        holder.lock();
        for (auto& each : processes) {
            each.channel().send("wait");
        }
        ASSERT_TRUE(line_has(count));
    }

    /// How long it takes until a waiter behind all others has the released lock.
    std::chrono::milliseconds time_to_pass(const std::function<void()>& mishap) {
        const auto ahead = waiting(redis);
        auto last = rival("k");
        EXPECT_TRUE(line_has(ahead + 1));
        mishap();
        const stopwatch time;
        holder.unlock();
        EXPECT_TRUE(last.get());
        return time.elapsed();
    }

    redis_lock<pool<>> holder{mine, "k"};
    std::deque<child_process> processes;
};

TEST_F(Waiters, ThatAreKilledCostTheOthersNothing) {
    line_up(8);
    const auto inboxes = [&] { return redis.command({"PUBSUB", "CHANNELS"}).elements().size(); };
    ASSERT_TRUE(eventually([&] { return inboxes() >= 8; }));
    EXPECT_LT(time_to_pass([&] {
                  processes.clear();
                  EXPECT_TRUE(eventually([&] { return inboxes() <= 2; }));
              }),
              slack);
}

TEST_F(Waiters, ThatAreStoppedCostASecondEachAndAreServedWhenTheyGoOn) {
    line_up(2);
    EXPECT_LT(time_to_pass([&] {
                  for (auto& each : processes) {
                      each.suspend();
                  }
                  // One that stops just as its turn comes counts as an owner.
                  EXPECT_TRUE(throughout(200ms, [&] { return holder.owns_lock(); }));
              }),
              2s + slack);
    for (auto& each : processes) {
        each.resume();
    }
    for (auto& each : processes) {
        EXPECT_EQ(each.wait(), 0);
    }
}

TEST_F(Waiters, ThatAreCutOffCostASecond) {
    fault_proxy proxy{server};
    pool far{proxy.url_unix()};
    holder.lock();
    auto cut_off = in_background([&] { return gets(far, "k", 3 * patience); });
    ASSERT_TRUE(line_has(1));
    EXPECT_LT(time_to_pass([&] {
                  proxy.set_mode(fault_proxy::mode::black_hole);
                  EXPECT_TRUE(throughout(200ms, [&] { return holder.owns_lock(); }));
              }),
              1s + slack);
    proxy.set_mode(fault_proxy::mode::pass);
    EXPECT_TRUE(cut_off.get());
}

TEST_F(Waiters, AreNotDisturbedBySignals) {
    holder.lock();
    const signal_storm signals{2ms};
    const stopwatch time;
    EXPECT_FALSE(gets(theirs, "k", 300ms));
    EXPECT_GE(time.elapsed(), 300ms);
    EXPECT_GT(signals.count(), 0U);
}

TEST_F(Waiters, ForManyKeysNeedTwoSocketsForEachProcess) {
    constexpr int keys = 150;
    std::deque<redis_lock<pool<>>> held;
    std::vector<std::future<bool>> waiters;
    for (int i = 0; i < keys; ++i) {
        held.emplace_back(mine, std::to_string(i)).lock();
        waiters.push_back(rival(std::to_string(i), 6 * patience));
    }
    EXPECT_TRUE(line_has(keys));
    EXPECT_LE(redis.client_list().size(), 2 + 2 + 1U) << "two processes, and the test's own client";
    held.clear();
    for (auto& each : waiters) {
        EXPECT_TRUE(each.get());
    }
}

class TheMachineIsOverloadedAlone : public lock_test {
protected:
    static constexpr int waiters = 1000;

    TheMachineIsOverloadedAlone() {
        for (int i = 0; i < 8; ++i) {
            busy_.emplace_back([](message_channel&) {
                for (const stopwatch time; time.elapsed() < 5min;) {
                }
                return 0;
            });
        }
    }

private:
    std::deque<child_process> busy_;
};

TEST_F(TheMachineIsOverloadedAlone, AThousandWaitersAreServedInOrder) {
    constexpr int groups = 4; // within a group, the order of arrival is not known
    redis_lock holder{theirs, "k"};
    holder.lock();
    sequence served;
    std::vector<std::future<void>> threads;
    for (int group = 0; group < groups; ++group) {
        threads.push_back(in_background([&, group] {
            on_threads(waiters / groups, [&](int) {
                redis_lock lock{mine, "k"};
                const std::lock_guard guard{lock};
                served.add(group);
            });
        }));
        EXPECT_TRUE(eventually([&] { return waiting(redis) == (group + 1) * waiters / groups; }, 3 * patience));
    }
    holder.unlock();
    for (auto& each : threads) {
        each.get();
    }
    EXPECT_EQ(std::ssize(served.get()), waiters);
    EXPECT_TRUE(std::ranges::is_sorted(served.get()));
}

TEST_F(TheMachineIsOverloadedAlone, AThousandTimedTriesSayTrueOrFalse) {
    section shared;
    std::latch start{waiters};
    on_threads(waiters, [&](int) {
        redis_lock lock{mine, "k"};
        start.arrive_and_wait();
        std::error_code ec;
        if (lock.try_lock_for(200ms, ec)) {
            shared.visit();
        }
        EXPECT_FALSE(ec) << lock.last_error();
    });
    EXPECT_EQ(shared.most_at_once(), 1);
    EXPECT_TRUE(gets(theirs, "k"));
}

} // namespace
} // namespace distlock::test
