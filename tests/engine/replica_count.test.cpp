// SPDX-License-Identifier: MIT
#include "engine/vocabulary.hpp"

#include <distlock/detail/crowds.hpp>

#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace distlock::test {
namespace {

/// A lock that counts only if a replica has it within 50 ms.
class ReplicaCount : public lock_test {
protected:
    static std::vector<word> wait() { return {"WAIT", "1", "50"}; }
    static lock_options on_a_replica() { return {.ttl = 10s, .replicas = 1, .replica_timeout = 50ms}; }
    static constexpr auto whole = "10000";
    static constexpr auto brief = "1300";
    std::vector<word> extension(const char* ttl = whole) {
        return {"EVAL", std::string{protocol::exclusive::extend_script.text}, "1", "k", same_as(token), ttl};
    }
    /// The length of a brief lease depends on the answer before it.
    std::vector<word> grant(std::string_view ttl) {
        const word same_kind{std::string{ttl},
                             [ttl](std::string_view got) { return (got == whole) == (ttl == whole); }};
        return set(capture(token), same_kind);
    }
    auto& expect_wait(const char* ttl) {
        redis.expect(extension(ttl)).answers(yes()).after(1ms);
        return redis.expect(wait());
    }
    auto& expect_grant_and_wait(const char* ttl = whole) {
        redis.expect(grant(ttl));
        return expect_wait(ttl);
    }

    scripted_pipeline redis;
    pipelined_lock lock{redis, "k", on_a_replica()};
};

TEST_F(ReplicaCount, is_asked_for_together_with_an_extension) {
    expect_grant_and_wait().answers(reply::integer(2));
    EXPECT_TRUE(lock.try_lock(ec));
    EXPECT_EQ(redis.calls()[2].at, redis.calls()[1].at);
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(ReplicaCount, that_is_too_small_gives_the_lock_back) {
    for (const auto& answer : {reply::nil(), reply::status("OK"), reply::integer(0)}) {
        expect_grant_and_wait().answers(answer);
        redis.expect(del(same_as(token))).answers(yes());
        EXPECT_FALSE(lock.try_lock(ec));
        EXPECT_EQ(ec, errc::not_replicated);
        EXPECT_EQ(lock.last_error(), "\"k\" at script: 0 of 1 replicas have the lock");
    }
}

TEST_F(ReplicaCount, is_not_blamed_if_the_key_is_gone) {
    // After a failover, the extension may reach a new master at which readers have the key.
    for (const auto& extended : {gone(), reply::error("WRONGTYPE Operation against a key")}) {
        redis.expect(set(capture(token)));
        redis.expect(extension()).answers(extended);
        redis.expect(wait()).answers(reply::integer(1));
        redis.expect(del(same_as(token))).answers(gone());
        EXPECT_FALSE(lock.try_lock(ec));
        EXPECT_EQ(ec, errc::not_replicated);
        EXPECT_EQ(lock.last_error(), "\"k\" at script: the key was gone before the replicas were asked");
    }
}

TEST_F(ReplicaCount, after_one_that_was_too_small_a_brief_lease_is_confirmed_before_the_whole_one) {
    expect_grant_and_wait().answers(reply::integer(0));
    redis.expect(del(any())).answers(yes());
    for (const int count : {0, 1}) {
        expect_grant_and_wait(brief).answers(reply::integer(1));
        expect_wait(whole).answers(reply::integer(count));
        redis.expect(del(any())).answers(yes());
    }
    expect_grant_and_wait().answers(reply::integer(1));
    redis.expect(del(any())).answers(yes());
    for (const bool is_granted : {false, false, true, true}) {
        EXPECT_EQ(lock.try_lock(ec), is_granted);
        lock.unlock();
    }
}

TEST_F(ReplicaCount, is_asked_for_only_once_if_the_ttl_is_too_short_for_two) {
    pipelined_lock hasty{redis, "k", {.ttl = 2599ms, .replicas = 1, .replica_timeout = 50ms}};
    for (const int count : {0, 1}) {
        redis.expect({"SET", "k", capture(token), "NX", "PX", "2599"});
        expect_wait("2599").answers(reply::integer(count));
        redis.expect(del(any())).answers(yes());
        EXPECT_EQ(hasty.try_lock(ec), count == 1);
    }
}

// Two clients find the lock busy while the other one waits for the replicas.
TEST_F(ReplicaCount, that_stays_too_small_ends_a_wait_even_if_the_lock_is_busy_in_between) {
    for (int turn = 0; turn < 3; ++turn) {
        if (turn > 0) {
            redis.expect(grant(brief)).answers(reply::nil()).after(6s);
            redis.expect(ask()).answers(held_for(60'000));
        }
        expect_grant_and_wait(turn == 0 ? whole : brief).answers(reply::integer(0));
        redis.expect(del(any())).answers(yes());
    }
    lock.lock(ec);
    EXPECT_EQ(ec, errc::not_replicated);
}

// The other threads of a process_lock go by this, and would otherwise report a busy lock.
TEST_F(ReplicaCount, that_stays_too_small_is_an_outage_until_the_lock_is_busy) {
    std::vector<bool> is_outage;
    const auto look = [&] { is_outage.push_back(lock.unanswered_since() != lease_clock::time_point::max()); };
    for (const auto* const ttl : {whole, brief}) {
        expect_grant_and_wait(ttl).answers(reply::integer(0)).meanwhile(look);
        redis.expect(del(any())).answers(yes());
    }
    redis.expect(grant(brief)).answers(reply::nil());
    redis.expect(ask()).answers(held_for(60'000)).meanwhile(look);
    expect_grant_and_wait(brief).answers(reply::integer(1));
    expect_wait(whole).answers(reply::integer(1));
    EXPECT_TRUE(lock.try_lock_for(1min));
    EXPECT_EQ(is_outage, (std::vector{false, true, false}));
    redis.expect(del(any())).answers(yes());
}

TEST_F(ReplicaCount, answers_that_come_too_late_end_a_wait_in_the_same_way) {
    pipelined_lock hasty{redis, "k", {.ttl = 90ms}};
    for (int turn = 0; turn < 3; ++turn) {
        if (turn > 0) {
            redis.expect(set(any(), "90")).answers(reply::nil()).after(6s);
            redis.expect(ask()).answers(held_for(60'000));
        }
        redis.expect(set(any(), "90")).after(100ms);
        redis.expect(del(any())).answers(yes()).after(80ms);
    }
    hasty.lock(ec);
    EXPECT_EQ(ec, errc::lease_too_short);
}

// If the server did not know the script, its text would follow only after WAIT, which would count an earlier write.
/// Sends WAIT aside, as our own connections do.
struct waiting_aside : scripted_pipeline {
    reply execute_and_wait(std::span<const std::string_view> change, std::span<const std::string_view> blocking,
                           lease_clock::duration /*longest*/, reply& answer, lease_clock::time_point deadline,
                           std::error_code& ec) {
        time_left = deadline - manual_clock::now();
        auto changed = execute(change, deadline, ec);
        answer = ec ? reply{} : execute(blocking, deadline, ec);
        return changed;
    }
    static std::string_view last_error() { return {}; }
    void doubt_master() { ++doubts; }

    lease_clock::duration time_left{};
    int doubts = 0;
};

class ReplicaCountAside : public ReplicaCount {
protected:
    auto& expect_grant_and_extension(const char* ttl = whole) {
        conn.expect(grant(ttl)).after(10ms);
        return conn.expect(extension(ttl));
    }

    waiting_aside conn;
    plain_lock<waiting_aside> aside{conn, "k", on_a_replica()};
};

TEST_F(ReplicaCountAside, follows_an_extension_of_the_grant_and_gets_its_time_after_the_deadline) {
    expect_grant_and_extension().answers(yes());
    conn.expect(wait()).answers(reply::integer(1));
    EXPECT_TRUE(aside.try_lock_for(1ms, ec));
    EXPECT_EQ(conn.time_left, 480ms);
    conn.expect(del(same_as(token))).answers(yes());
}

TEST_F(ReplicaCountAside, is_not_waited_for_beyond_the_ttl) {
    expect_grant_and_extension().answers(yes());
    conn.expect(wait()).answers(reply::integer(1));
    EXPECT_TRUE(aside.try_lock_for(1h, ec));
    EXPECT_EQ(conn.time_left, 10s);
    conn.expect(del(same_as(token))).answers(yes());
}

TEST_F(ReplicaCountAside, is_not_asked_for_if_the_lock_is_busy) {
    conn.expect(set(any())).answers(reply::nil());
    conn.expect(ask()).answers(held_for(60'000));
    EXPECT_FALSE(aside.try_lock(ec));
    EXPECT_FALSE(ec);
}

// A question for the replicas needs a write and a connection, and hundreds of threads may be waiting.
TEST_F(ReplicaCountAside, is_not_asked_for_between_two_turns) {
    const auto* const brief_at_this_distance = "1380";
    for (const auto* const ttl : {whole, brief_at_this_distance}) {
        expect_grant_and_extension(ttl).answers(yes());
        conn.expect(wait()).answers(reply::integer(0));
        conn.expect(del(same_as(token))).answers(yes());
        conn.expect(grant(brief)).answers(reply::nil()).after(6s);
        conn.expect(ask()).answers(held_for(60'000));
    }
    expect_grant_and_extension(brief_at_this_distance).answers(yes());
    conn.expect(wait()).answers(reply::integer(1));
    conn.expect(extension()).answers(yes());
    conn.expect(wait()).answers(reply::integer(1));
    aside.lock();
    conn.expect(del(same_as(token))).answers(yes());
}

TEST_F(ReplicaCountAside, does_not_count_at_a_server_without_the_grant_and_puts_the_master_in_doubt) {
    for (const auto& extended : {reply::integer(0), reply::integer(-1), reply::error("NOPERM no PEXPIRE")}) {
        expect_grant_and_extension().answers(extended);
        conn.expect(wait()).answers(reply::integer(1));
        conn.expect(del(same_as(token))).answers(yes());
        EXPECT_FALSE(aside.try_lock(ec));
        EXPECT_EQ(ec, extended.is_error() ? errc::refused : errc::not_replicated);
    }
    EXPECT_EQ(conn.doubts, 3);
}

TEST_F(ReplicaCountAside, without_a_reply_is_tried_once_more_with_a_new_grant) {
    for (int i = 0; i < 2; ++i) {
        expect_grant_and_extension().fails(errc::unknown_outcome);
        conn.expect(del(same_as(token))).answers(yes());
    }
    EXPECT_FALSE(aside.try_lock(ec));
    EXPECT_EQ(ec, errc::not_replicated);
    EXPECT_NE(aside.last_error().find("cannot ask for the replicas: no reply"), std::string::npos);
}

TEST_F(ReplicaCountAside, that_is_never_answered_ends_a_wait_even_if_the_lock_is_busy_in_between) {
    for (int turn = 0; turn < 3; ++turn) {
        if (turn > 0) {
            conn.expect(grant(whole)).answers(reply::nil()).after(6s);
            conn.expect(ask()).answers(held_for(60'000));
        }
        expect_grant_and_extension().fails(errc::unknown_outcome);
        conn.expect(del(any())).answers(yes());
    }
    aside.lock(ec);
    EXPECT_EQ(ec, errc::not_replicated);
}

TEST_F(ReplicaCount, fails_if_one_of_its_two_commands_does) {
    for (const auto why : {errc::unreachable, errc::unknown_outcome}) {
        redis.expect(set(capture(token)));
        redis.expect(extension()).fails(errc::unreachable);
        redis.expect(del(any())).answers(yes());
        expect_grant_and_wait().fails(why);
        redis.expect(del(any())).answers(yes());
        EXPECT_FALSE(lock.try_lock(ec));
        EXPECT_EQ(ec, errc::not_replicated);
    }
}

TEST_F(ReplicaCount, does_not_take_a_reply_that_was_left_on_the_connection_for_a_grant) {
    uncounted_pipeline conn;
    conn.expect({"PING"}).answers(reply::status("OK"));
    conn.send(std::vector<std::string_view>{"PING"}, manual_clock::now() + 1s, ec);
    plain_lock<uncounted_pipeline> next{conn, "k", on_a_replica()};
    conn.expect(set(any())).answers(reply::nil());
    conn.expect(ask()).answers(held_for(60'000));
    EXPECT_FALSE(next.try_lock(ec));
    EXPECT_FALSE(ec);
}

struct pipeline_with_shared_hints : scripted_pipeline {
    detail::crowds<lease_clock>& waiting() { return shared; }
    detail::crowds<lease_clock> shared;
};

TEST_F(ReplicaCount, that_is_too_small_warns_the_other_locks_on_the_connection_that_want_replicas) {
    pipeline_with_shared_hints shared;
    for (const auto* const ttl : {whole, brief}) {
        shared.expect(set(capture(token), ttl));
        shared.expect(extension(ttl)).answers(yes());
        shared.expect(wait()).answers(reply::integer(0));
        shared.expect(del(same_as(token))).answers(yes());
        EXPECT_FALSE((plain_lock<pipeline_with_shared_hints>{shared, "k", on_a_replica()}.try_lock(ec)));
        EXPECT_EQ(ec, errc::not_replicated);
    }
    shared.expect(set(capture(token), whole));
    shared.expect(del(same_as(token))).answers(yes());
    EXPECT_TRUE((plain_lock<pipeline_with_shared_hints>{shared, "k", {.ttl = 10s}}.try_lock(ec)));
}

} // namespace
} // namespace distlock::test
