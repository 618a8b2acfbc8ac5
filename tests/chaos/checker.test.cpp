// SPDX-License-Identifier: MIT
//
// The checker finds what is wrong in small histories written by hand, and nothing in correct ones.
#include "chaos/checker.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <string>
#include <vector>

namespace chaos {
namespace {

using namespace std::chrono_literals;

/// All violations found, one after the other.
std::string found_in(std::vector<event> history, int servers = 1, int together = 1, bool passes_on = false) {
    std::ranges::stable_sort(history, {}, &event::at);
    std::string all;
    for (const auto& each : check(history, {.ttl_of = [](int worker) { return worker == 9 ? 30s : 5s; },
                                            .servers = servers,
                                            .together = together,
                                            .passes_leases_on = passes_on})) {
        all += each.text + ". ";
    }
    return all;
}

event asks(time at, int who) { return {at, who, 0, what::asks}; }
event got(time at, int who, time until, std::uint64_t fence) { return {at, who, 0, what::got, until, fence}; }
event releases(time at, int who) { return {at, who, 0, what::releases}; }

TEST(ChaosChecker, OneAfterTheOther) {
    EXPECT_EQ(found_in({got(1s, 1, 6s, 1), releases(2s, 1), got(2s, 2, 7s, 2), got(7s, 3, 12s, 3)}), "");
}

TEST(ChaosChecker, TwoOwners) {
    EXPECT_EQ(found_in({got(1s, 1, 6s, 1), got(5s, 2, 10s, 2)}), "two own the lock. ");
    EXPECT_EQ(found_in({got(1s, 1, 6s, 1), {5s, 1, 0, what::holds, 9s}, got(8s, 2, 12s, 2)}), "two own the lock. ")
        << "a lease that was renewed";
    EXPECT_EQ(found_in({got(1s, 1, 9s, 1), got(2s, 2, 3s, 2), releases(3s, 2), got(4s, 3, 9s, 3)}),
              "two own the lock. two own the lock. ")
        << "a short one within a long one";
}

TEST(ChaosChecker, OnlyTheDeadLoseTheirLockWithTheServersData) {
    const event forgot{4s, 0, 0, what::forgot, 3s};
    EXPECT_EQ(found_in({got(1s, 1, 9s, 1), forgot, got(6s, 2, 11s, 2)}), "two own the lock. ");
    EXPECT_EQ(found_in({got(1s, 1, 9s, 1), {2s, 1, 0, what::killed}, forgot, got(6s, 2, 11s, 2)}), "");
}

TEST(ChaosChecker, SharedByTwo) {
    EXPECT_EQ(found_in({got(1s, 1, 6s, 0), got(2s, 2, 7s, 0), got(6s, 3, 8s, 0), got(8s, 4, 9s, 1)}, 1, 2), "");
    EXPECT_EQ(found_in({got(1s, 1, 6s, 0), got(2s, 2, 7s, 0), got(3s, 3, 8s, 0)}, 1, 2), "too many share the lock. ");
    EXPECT_EQ(found_in({got(1s, 1, 6s, 0), got(2s, 2, 7s, 1)}, 1, 2), "two own the lock. ") << "a writer enters";
    EXPECT_EQ(found_in({got(1s, 1, 6s, 1), got(2s, 2, 7s, 0)}, 1, 2), "two own the lock. ") << "a reader enters";
}

TEST(ChaosChecker, StoppedOnItsWayBackWithADeadLease) {
    EXPECT_EQ(found_in({got(1s, 1, 6s, 2), got(5s, 2, 4s, 1)}), "");
}

TEST(ChaosChecker, NumberThatGoesBack) {
    EXPECT_EQ(found_in({got(1s, 1, 6s, 2), releases(2s, 1), got(3s, 2, 8s, 1)}), "the number does not grow. ");
    EXPECT_EQ(found_in({got(1s, 1, 6s, 2), releases(2s, 1), got(3s, 2, 8s, 2)}), "the number does not grow. ");
    EXPECT_EQ(found_in({got(1s, 1, 6s, 2), releases(2s, 1), {3s, 1, 1, what::got, 6s, 2}}, 1, 1, true), "")
        << "another thread goes on with the same lease";
}

TEST(ChaosChecker, StrandedLock) {
    const std::vector<event> stranded{got(1s, 1, 6s, 1), asks(1s, 2), releases(2s, 1), got(5s, 2, 10s, 2)};
    EXPECT_EQ(found_in(stranded), "worker 2 waits for a free lock. ");
    const auto with = [&](std::vector<event> more) {
        more.insert(more.end(), stranded.begin(), stranded.end());
        return found_in(more);
    };
    EXPECT_EQ(with({{3s, 1, 0, what::late, 2500ms}}), "") << "the server was away";
    EXPECT_EQ(with({{3050ms, 1, 0, what::late, 3s}}), "worker 2 waits for a free lock. ") << "it was slow";
    EXPECT_EQ(with({{4s, 2, 0, what::away, 3s}}), "") << "the waiter was away";
    EXPECT_EQ(with({{2s, 3, 0, what::killed}}), "") << "somebody may have died with the lock";
    EXPECT_EQ(with({{1s, 3, 0, what::killed}}), "worker 2 waits for a free lock. ") << "but not while another had it";
    EXPECT_EQ(with({{1s, 3, 0, what::killed}, {2100ms, 1, 0, what::late, 900ms}}), "")
        << "unless the server read it later";
}

TEST(ChaosChecker, StoppedWaiterCostsASecond) {
    const auto after = [](time pause) {
        return found_in(
            {got(1s, 1, 9s, 1), asks(1s, 2), releases(3s, 1), got(3s + pause, 2, 20s, 2), {9s, 3, 0, what::away, 2s}});
    };
    EXPECT_EQ(after(2900ms), "");
    EXPECT_EQ(after(3100ms), "worker 2 waits for a free lock. ");
}

TEST(ChaosChecker, OwnersFirstAfterARestart) {
    const auto after = [](time pause) {
        return found_in({asks(1s, 1), {2s, 0, 0, what::restarted, 1s}, got(2s + pause, 1, 20s, 1)});
    };
    EXPECT_EQ(after(4900ms), "");
    EXPECT_EQ(after(5100ms), "worker 1 waits for a free lock. ");
}

TEST(ChaosChecker, EachWorkerHasItsOwnTtl) {
    const auto killed = [](int who) {
        return found_in({asks(1s, 1), {2s, who, 0, what::killed}, got(30s, 1, 40s, 1)});
    };
    EXPECT_EQ(killed(9), "");
    EXPECT_EQ(killed(2), "worker 1 waits for a free lock. ");
}

TEST(ChaosChecker, StrandedToTheEnd) {
    EXPECT_EQ(found_in({got(1s, 1, 6s, 1), asks(1s, 2), releases(2s, 1), {5s, 2, 0, what::gave_up}}),
              "worker 2 waits for a free lock. ");
}

TEST(ChaosChecker, DeadOwner) {
    const auto after = [](time pause) {
        return found_in({got(1s, 1, 6s, 1), asks(1s, 2), {2s, 1, 0, what::killed}, got(6s + pause, 2, 20s, 2)});
    };
    EXPECT_EQ(after(1900ms), "");
    EXPECT_EQ(after(3100ms), "worker 2 waits for a free lock. ");
}

TEST(ChaosChecker, MostServersHaveToBeUp) {
    std::vector<event> history{asks(1s, 1), {2s, 1, 0, what::late, 1s}, {5s, 1, 0, what::gave_up}};
    EXPECT_EQ(found_in(history, 3), "worker 1 waits for a free lock. ");
    history.insert(history.begin() + 2, {3s, 2, 0, what::late, 1500ms});
    EXPECT_EQ(found_in(history, 3), "");
}

TEST(ChaosChecker, DeadVoterWhileOneServerIsDown) {
    const auto until = [](time granted) {
        return found_in({asks(1s, 1), {1s, 2, 0, what::killed}, {7s, 0, 0, what::late, 990ms}, got(granted, 1, 30s, 1)},
                        3);
    };
    EXPECT_EQ(until(6s), "") << "its vote on one of the other two blocks the majority";
    EXPECT_EQ(until(15s), "worker 1 waits for a free lock. ");
}

TEST(ChaosChecker, Leftover) {
    const auto at = [](time when) { return event{when, 1, 0, what::left, when + 1s}; };
    EXPECT_EQ(found_in({got(1s, 1, 6s, 1), releases(3s, 1), at(4900ms)}), "");
    EXPECT_EQ(found_in({got(1s, 1, 6s, 1), releases(3s, 1), at(5100ms)}), "a key is left behind. ");
    EXPECT_EQ(found_in({got(1s, 1, 6s, 1), {2s, 1, 0, what::killed}, at(6s)}), "") << "of a dead owner";
    EXPECT_EQ(found_in({got(1s, 1, 6s, 1), releases(3s, 1), {4s, 1, 0, what::left}}), "a key is left behind. ")
        << "for ever";
}

} // namespace
} // namespace chaos
