// SPDX-License-Identifier: MIT
//
// The two rounds that give a redlock its fencing number, with every command delayed at random. The masters that confirm a number need not be those
// whose counters it comes from, and another client may have come and gone in between. The workloads seldom delay commands like that.
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/redlock.hpp"
#include "distlock/protocol/verdict.hpp"

#include "simulation/redis/server.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <random>
#include <string>
#include <string_view>
#include <vector>

namespace distlock::simulation {
namespace {

using namespace std::chrono_literals;

class fenced_rounds {
public:
    /// The first master's clock is ahead by `skew`.
    fenced_rounds(std::uint64_t seed, std::chrono::microseconds skew)
        : random_{seed} {
        masters_[0].redis.advance(skew.count());
    }

    /// Returns the numbers in the order in which they were granted.
    std::vector<std::uint64_t> run() {
        for (int step = 0; step < 300; ++step) {
            auto& who = clients_[random_() % clients_.size()];
            const auto which = random_() % masters_.size();
            if (random_() % 8 == 0) {
                for (auto& each : masters_) {
                    each.redis.advance(150'000); // all steps together take less than the ttl
                }
            } else if (who.is == stage::idle) {
                vote(who);
            } else if (!who.on_the_way[which].empty()) {
                deliver(who, which);
            }
        }
        return numbers_;
    }

private:
    enum class stage : std::uint8_t { idle, voting, confirming };
    static constexpr std::size_t size = 3;
    static constexpr std::size_t quorum = 2;

    struct master {
        server redis;
        session connection{redis};
    };
    struct client {
        stage is = stage::idle;
        std::string token;
        std::uint64_t number = 0;
        std::size_t yes = 0;
        std::size_t no = 0;
        std::array<std::deque<std::vector<std::string>>, size>
            on_the_way; // to each master; the last one belongs to this round
    };

    static void send(client& who, protocol::command& out, stage next) {
        out.send_whole_text();
        for (auto& each : who.on_the_way) {
            each.emplace_back(out.argv().begin(), out.argv().end());
        }
        who.is = next;
        who.yes = who.no = 0;
    }

    void vote(client& who) {
        who.token = std::to_string(++tokens_);
        who.number = 0;
        protocol::command out;
        lock_.acquire_in_turn(out, "k", who.token, 200ms, {who.token});
        send(who, out, stage::voting);
    }

    void deliver(client& who, std::size_t to) {
        auto& queue = who.on_the_way[to];
        const std::vector<std::string_view> argv{queue.front().begin(), queue.front().end()};
        const auto answer = masters_[to].redis.execute(masters_[to].connection, argv).value();
        queue.pop_front();
        if (!queue.empty()) {
            return;
        }
        const bool votes = who.is == stage::voting;
        const bool agrees =
            (votes ? lock_.acquired(answer) : protocol::redlock::compared(answer)) == protocol::verdict::yes;
        ++(agrees ? who.yes : who.no);
        if (votes && agrees) {
            who.number = std::max(who.number, lock_.fence(answer));
        }
        protocol::command out;
        if (votes && who.yes == quorum) {
            lock_.confirm(out, "k", who.token, 60s, who.number);
            send(who, out, stage::confirming);
        } else if (who.yes == quorum || who.no == quorum) {
            if (who.yes == quorum) {
                numbers_.push_back(who.number);
            }
            lock_.release(out, "k", who.token);
            send(who, out, stage::idle);
        }
    }

    std::mt19937_64 random_;
    const protocol::redlock lock_{"k", {.fenced = true}};
    std::array<master, size> masters_;
    std::array<client, 2> clients_;
    int tokens_ = 0;
    std::vector<std::uint64_t> numbers_;
};

// With a clock that is ahead, the numbers come from the counters instead of the time, and two clients may compute the same one.
TEST(FencedRounds, each_number_is_higher_than_the_one_before_however_late_commands_arrive) {
    for (const auto skew : {0h, 1h}) {
        std::size_t grants = 0;
        for (std::uint64_t seed = 1; seed <= 600; ++seed) {
            const auto numbers = fenced_rounds{seed, skew}.run();
            ASSERT_EQ(std::ranges::adjacent_find(numbers, std::greater_equal{}), numbers.end()) << "seed " << seed;
            grants += numbers.size();
        }
        EXPECT_GT(grants, 600U);
    }
}

} // namespace
} // namespace distlock::simulation
