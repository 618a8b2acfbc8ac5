// SPDX-License-Identifier: MIT
//
// Random commands and the locks' scripts go to the simulated server and to a real one, whose clock stands still between
// them. Replies and keys have to be the same.
#include "distlock/protocol/guarded_script.hpp"
#include "distlock/protocol/key_names.hpp"
#include "distlock/protocol/scripts.hpp"

#include "simulation/chance.hpp"
#include "simulation/redis/database.hpp"
#include "support/redis_server.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <string>
#include <vector>

namespace distlock::simulation {
namespace {

using command = std::vector<std::string>;

/// Of an error only the code counts, because the rest differs between versions of the server.
std::string shown(const reply& got) {
    std::string text = std::to_string(static_cast<int>(got.type())) + ':' + std::to_string(got.as_integer()) + ':';
    text += got.is_error() ? (got.text().contains("WRONGTYPE")  ? "WRONGTYPE"
                              : got.text().contains("READONLY") ? "READONLY"
                                                                : "ERR")
                           : got.text();
    for (const reply& each : got.elements()) {
        text += '[' + shown(each) + ']';
    }
    return text;
}

class SimulatedRedis : public testing::Test {
protected:
    SimulatedRedis() {
        subscriber.command({"SUBSCRIBE", "heard"});
        simulated.count_subscribers = [](std::string_view channel) { return channel == "heard" ? 1 : 0; };
        simulated.publish = [this](std::string_view channel, auto) { return simulated.count_subscribers(channel); };
        advance(std::chrono::system_clock::now().time_since_epoch() / std::chrono::seconds{1} * 1'000'000);
    }

    void advance(std::int64_t us) {
        simulated.now_us += us;
        server.stop_clock(std::chrono::microseconds{simulated.now_us});
    }

    void compare(const command& words) {
        const std::vector<std::string_view> argv{words.begin(), words.end()};
        ASSERT_EQ(shown(simulated.execute(argv)), shown(real.command(words))) << testing::PrintToString(words);
    }

    void compare_keys() {
        for (const auto& each : {key.lock, key.sharers, key.line, key.places, key.counter}) {
            compare({"PTTL", each});
            compare({"GET", each});
            compare({"ZRANGE", each, "0", "-1", "WITHSCORES"});
        }
        for (const char* const token : {"a1|@1", "b2|@1", "c3|@1", "foreign"}) {
            compare({"HGET", key.places, token});
        }
    }

    std::string pick(std::initializer_list<const char*> words) { return random.one_of(words); }

    command any_command() {
        const std::string name = pick({"x", "y", "z"});
        const std::string member = pick({"a", "b", "c"});
        const std::string number = pick({"-2", "-1", "0", "1", "2", "50", "2000"});
        const std::string soon = std::to_string(simulated.now_ms() + random.one_of({1, 40, 900}));
        return random.one_of<command>({{"GET", name},
                                       {"SET", name, member},
                                       {"SET", name, member, pick({"NX", "XX"}), "PX", number},
                                       {"SET", name, member, "PXAT", soon},
                                       {pick({"DEL", "EXISTS", "PTTL", "ZCARD"}), name},
                                       {"PEXPIRE", name, number},
                                       {"PEXPIREAT", name, soon},
                                       {"TIME"},
                                       {"ZADD", name, number, member},
                                       {"ZADD", name, pick({"NX", "XX", "GT", "LT"}), number, member},
                                       {pick({"ZREM", "ZSCORE", "ZRANK", "HGET", "HDEL"}), name, member},
                                       {"ZREMRANGEBYSCORE", name, "-inf", number},
                                       {"ZRANGE", name, pick({"-9", "-1", "0", "1"}), number, "WITHSCORES"},
                                       {"HSET", name, member, number},
                                       {"PUBLISH", pick({"heard", "unheard"}), member},
                                       {"PUBSUB", "NUMSUB", pick({"heard", "unheard"})}});
    }

    command any_script() {
        const auto eval = [](const protocol::script& script, const command& keys, const command& rest) {
            command words{"EVAL", std::string{script.text}, std::to_string(keys.size())};
            words.append_range(keys);
            words.append_range(rest);
            return words;
        };
        const command all{key.lock, key.sharers, key.line, key.places, key.counter};
        const std::string token = pick({"a1|@1", "b2|@1", "c3|@1", "foreign"});
        const std::string ttl = pick({"20", "500", "5000"});
        const command ask =
            eval(protocol::ask, all,
                 {token, ttl, pick({"1", "1", "2"}), pick({"0", "3000", "3000"}), pick({"0", "-70", "1"}), "0.1",
                  pick({"", "heard", "heard", "unheard"}), pick({"0", "0", "1"})});
        const protocol::guarded_script guarded{"return 7", {&key, 1}, random.happens(0.5), token, {}, {}};
        return random.one_of<command>({ask, ask, ask, eval(protocol::take, {key.lock, key.counter}, {token, ttl}),
                                       eval(protocol::raise, {key.lock, key.counter}, {token, ttl, "5"}),
                                       eval(protocol::renew, {key.lock, key.sharers}, {token, ttl}),
                                       eval(protocol::renew, {key.lock, key.sharers}, {token, ttl, "cut"}),
                                       eval(protocol::drop, {key.lock}, {token}), eval(protocol::release, all, {token}),
                                       eval(protocol::release, all, {token, "30"}),
                                       command{guarded.all().begin(), guarded.all().end()}});
    }

    test::redis_server server{{.movable_clock = true}};
    test::admin real = server.connect_admin();
    test::admin subscriber = server.connect_admin();
    database simulated;
    protocol::key_names key{"lock", true};
    chance random{1};
};

TEST_F(SimulatedRedis, AnswersCommandsAsARealOne) {
    for (int i = 0; i < 5000 && !HasFailure(); ++i) {
        advance(random.one_of({0, 300, 1000, 50'000}));
        compare(any_command());
    }
}

TEST_F(SimulatedRedis, RunsScriptsAsARealOne) {
    for (int i = 0; i < 1500 && !HasFailure(); ++i) {
        advance(random.one_of({0, 300, 1000, 20'000, 400'000}));
        compare(any_script());
        compare_keys();
    }
}

TEST_F(SimulatedRedis, RefusesWritesAsARealReplica) {
    const test::redis_server master{{.args = {"--requirepass", "so-that-no-data-comes"}}};
    compare({"SET", key.lock, "a1|@1"});
    real.command({"REPLICAOF", "127.0.0.1", std::to_string(master.port())});
    simulated.is_replica = true;
    for (int i = 0; i < 200 && !HasFailure(); ++i) {
        compare(any_script());
    }
}

} // namespace
} // namespace distlock::simulation
