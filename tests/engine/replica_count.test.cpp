// SPDX-License-Identifier: MIT
#include "engine/vocabulary.hpp"

#include <cstdint>
#include <string>
#include <vector>

namespace distlock::test {
namespace {

/// A lock that counts only if a replica has it within 50 ms.
class ReplicaCount : public lock_test {
protected:
    static std::vector<word> wait() { return {"WAIT", "1", "50"}; }
    static lock_options on_a_replica() { return {.ttl = 10s, .replicas = 1, .replica_timeout = 50ms}; }

    scripted_pipeline redis;
    pipelined_lock lock{redis, "k", on_a_replica()};
};

TEST_F(ReplicaCount, is_asked_for_together_with_the_lock) {
    redis.expect(set(capture(token))).after(1ms);
    redis.expect(wait()).answers(reply::integer(2));
    EXPECT_TRUE(lock.try_lock(ec));
    EXPECT_EQ(redis.calls()[1].at, redis.calls()[0].at);
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(ReplicaCount, that_is_too_small_gives_the_lock_back) {
    for (const auto& answer : {reply::integer(0), reply::nil()}) {
        redis.expect(set(capture(token)));
        redis.expect(wait()).answers(answer);
        redis.expect(del(same_as(token))).answers(yes());
        EXPECT_FALSE(lock.try_lock(ec));
        EXPECT_EQ(ec, errc::not_replicated);
        EXPECT_EQ(lock.last_error(), "\"k\" at script: 0 of 1 replicas have the lock");
    }
}

// Two clients find the lock busy while the other one waits for the replicas.
TEST_F(ReplicaCount, that_stays_too_small_ends_a_wait_even_if_the_lock_is_busy_in_between) {
    for (int i = 0; i < 3; ++i) {
        redis.expect(set(any())).answers(reply::nil()).after(6s);
        redis.expect(wait()).answers(reply::integer(0));
        if (i < 2) {
            redis.expect(ask()).answers(held_for(60'000));
        }
        redis.expect(set(any()));
        redis.expect(wait()).answers(reply::integer(0));
        redis.expect(del(any())).answers(yes());
    }
    lock.lock(ec);
    EXPECT_EQ(ec, errc::not_replicated);
}

TEST_F(ReplicaCount, grants_that_come_too_late_end_a_wait_in_the_same_way) {
    pipelined_lock brief{redis, "k", {.ttl = 90ms}};
    for (int i = 0; i < 3; ++i) {
        redis.expect_any("SET").answers(reply::nil()).after(6s);
        if (i < 2) {
            redis.expect(ask()).answers(held_for(90));
        }
        redis.expect_any("SET").after(100ms);
        redis.expect(del(any())).answers(yes());
    }
    brief.lock(ec);
    EXPECT_EQ(ec, errc::lease_too_short);
}

TEST_F(ReplicaCount, does_not_matter_for_a_busy_lock) {
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(wait()).answers(reply::integer(0));
    redis.expect(ask()).answers(held_for(60'000));
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_FALSE(ec);
}

// If the server did not know the script, its text would follow only after WAIT, which would count an earlier write.
TEST_F(ReplicaCount, follows_a_script_with_its_whole_text) {
    auto options = on_a_replica();
    options.fenced = true;
    pipelined_lock fenced{redis, "k", options};
    redis
        .expect({"EVAL", std::string{protocol::exclusive::acquire_fenced_script.text}, "2", "k", "{k}:distlock.fence",
                 capture(token), "10000"})
        .answers(reply::integer(1));
    redis.expect(wait()).answers(reply::integer(1));
    EXPECT_TRUE(fenced.try_lock(ec));
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(ReplicaCount, is_not_asked_for_if_the_attempt_was_not_sent) {
    redis.expect(set(any())).fails(errc::unreachable);
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unreachable);
}

/// Knows its streams and its master, but does not count replies, so each of them has to be read.
struct replicated_pipeline : scripted_pipeline {
    void sent() = delete;
    std::uint64_t last_stream() const { return stream; }
    void doubt_master() { ++doubts; }
    void keep_apart(lease_clock::duration longest) { blocks_for = longest; }

    std::uint64_t stream = 1;
    int doubts = 0;
    lease_clock::duration blocks_for{};
};

TEST_F(ReplicaCount, is_announced_to_the_transport_as_a_command_that_blocks) {
    replicated_pipeline conn;
    const plain_lock<replicated_pipeline> other{conn, "k", on_a_replica()};
    EXPECT_EQ(conn.blocks_for, 50ms);
}

TEST_F(ReplicaCount, from_another_stream_does_not_count_and_puts_the_master_in_doubt) {
    replicated_pipeline conn;
    plain_lock<replicated_pipeline> other{conn, "k", on_a_replica()};
    conn.expect(set(capture(token)));
    conn.expect(wait()).answers(reply::integer(1)).meanwhile([&] { ++conn.stream; });
    conn.expect(del(same_as(token))).answers(yes());
    EXPECT_FALSE(other.try_lock(ec));
    EXPECT_EQ(ec, errc::not_replicated);
    EXPECT_EQ(conn.doubts, 1);
}

TEST_F(ReplicaCount, for_a_busy_lock_is_not_taken_for_the_reply_to_the_next_attempt) {
    replicated_pipeline conn;
    plain_lock<replicated_pipeline> other{conn, "k", on_a_replica()};
    for (const bool asks_for_holder : {true, true, false}) {
        conn.expect(set(any())).answers(reply::nil());
        conn.expect(wait()).answers(reply::integer(0));
        if (asks_for_holder) {
            conn.expect(ask()).answers(held_for(60'000));
        }
    }
    conn.expect(set(capture(token)));
    conn.expect(wait()).answers(reply::integer(1));
    other.lock();
    conn.expect(del(same_as(token))).answers(yes());
}

TEST_F(ReplicaCount, after_an_error_reply_is_not_taken_for_the_next_grant) {
    replicated_pipeline conn;
    auto options = on_a_replica();
    options.fenced = true;
    plain_lock<replicated_pipeline> fenced{conn, "k", options};
    for (const auto& answer : {reply::error("NOREPLICAS"), reply::error("READONLY"), reply::integer(1'700'000)}) {
        conn.expect_any("EVAL").answers(answer);
        conn.expect(wait()).answers(reply::integer(1));
    }
    fenced.lock();
    EXPECT_EQ(fenced.fence(), 1'700'000U);
    conn.expect(del(any())).answers(yes());
}

} // namespace
} // namespace distlock::test
