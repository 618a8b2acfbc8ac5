// SPDX-License-Identifier: MIT
#include "engine/vocabulary.hpp"

#include <string>
#include <vector>

namespace distlock::test {
namespace {

class MinHold : public lock_test {
protected:
    void acquire(manual_clock::duration takes = 0ms) {
        redis.expect(set(capture(token))).after(takes);
        lock.lock();
    }

    note_taker notes;
    scripted_connection redis;
    blocking_lock lock{redis, "k", {.ttl = 10s, .min_hold = 2s, .observe = &notes}};
};

TEST_F(MinHold, an_early_release_leaves_the_key_for_the_rest_counted_from_the_grant) {
    acquire(100ms);
    manual_clock::advance(500ms);
    redis.expect(keep_for("1500", same_as(token))).answers(yes());
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_EQ(notes.notes.back(), "released k 500ms 0");
}

TEST_F(MinHold, the_rest_is_rounded_up) {
    acquire();
    manual_clock::advance(2s - 1ns);
    redis.expect(keep_for("1", same_as(token))).answers(yes());
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(MinHold, a_release_after_that_deletes) {
    acquire();
    manual_clock::advance(2s);
    redis.expect(del(same_as(token))).answers(yes());
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(MinHold, an_early_release_tells_gone_from_taken) {
    acquire();
    redis.expect(keep_for("2000", same_as(token))).answers(gone());
    EXPECT_EQ(lock.release(), release_outcome::expired);
    acquire();
    redis.expect(keep_for("2000", same_as(token))).answers(taken());
    EXPECT_EQ(lock.release(), release_outcome::taken);
}

TEST_F(MinHold, a_release_repeated_later_keeps_less_and_in_the_end_deletes) {
    acquire();
    redis.expect(keep_for("2000", same_as(token))).fails(errc::unknown_outcome).after(400ms);
    redis.expect(keep_for("1600", same_as(token))).fails(errc::unknown_outcome).after(400ms);
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, errc::unknown_outcome);
    redis.expect(keep_for("1200", same_as(token))).answers(reply::error("LOADING Redis is loading"));
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, errc::refused);
    manual_clock::advance(2s);
    redis.expect(del(same_as(token))).answers(gone());
    EXPECT_EQ(lock.release(ec), release_outcome::released) << "the first may have come through";
}

TEST_F(MinHold, binds_the_same_handle_also_after_a_short_extension) {
    acquire();
    redis.expect(extend_to("2000", same_as(token))).answers(yes());
    EXPECT_TRUE(lock.extend(100ms));
    manual_clock::advance(200ms);
    EXPECT_FALSE(lock.owns_lock());
    redis.expect(keep_for("1800", same_as(token))).answers(yes());
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(1800));
    EXPECT_FALSE(lock.try_lock());
}

TEST_F(MinHold, an_owed_release_keeps_the_key_too) {
    acquire();
    redis.expect(keep_for("2000", same_as(token))).fails(errc::unreachable).after(200ms);
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    manual_clock::advance(300ms);
    redis.expect(keep_for("1500", same_as(token))).answers(yes());
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(1500));
    EXPECT_FALSE(lock.try_lock(ec)) << "that is what min_hold is for";
    EXPECT_FALSE(ec);
}

TEST_F(MinHold, an_attempt_that_was_not_granted_owes_its_token_without_delay) {
    redis.expect(set(capture(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(yes());
    redis.expect(set(capture(token2)));
    EXPECT_TRUE(lock.try_lock(ec));
    redis.expect(keep_for("2000", same_as(token2))).answers(yes());
}

TEST_F(MinHold, an_adopted_lease_is_held_from_its_adoption) {
    const std::string given(32, 'a');
    manual_clock::advance(1h);
    redis.expect_any("EVALSHA").answers(reply::array({reply::integer(10'000), reply::integer(0)}));
    EXPECT_TRUE(lock.adopt(given));
    redis.expect(keep_for("2000", given)).answers(yes());
}

TEST_F(MinHold, a_fenced_lock_leaves_its_counter_alone) {
    blocking_lock fenced{redis, "k", {.ttl = 10s, .fenced = true, .min_hold = 2s}};
    redis.expect({"EVALSHA", any(), "2", "k", "{k}:distlock.fence", capture(token), "10000"})
        .answers(reply::integer(5));
    fenced.lock();
    redis.expect(keep_for("2000", same_as(token))).answers(yes());
}

// ---- without waiting

class MinHoldPipelined : public lock_test {
protected:
    void acquire() {
        redis.expect(set(capture(token)));
        lock.lock();
    }

    scripted_pipeline redis;
    pipelined_lock lock{redis, "k", {.ttl = 10s, .min_hold = 2s}};
};

TEST_F(MinHoldPipelined, an_early_unlock_sends_the_text_and_does_not_wait) {
    acquire();
    manual_clock::advance(1s);
    auto keeps = by_text(protocol::exclusive::keep_script, same_as(token));
    keeps.emplace_back("1000");
    redis.expect(std::move(keeps)).answers(yes());
    lock.unlock();
    EXPECT_EQ(redis.sent(), redis.received() + 1);
    EXPECT_EQ(lock.last_release(), release_outcome::released);
}

TEST_F(MinHoldPipelined, a_later_unlock_deletes) {
    acquire();
    manual_clock::advance(2s);
    redis.expect(del(same_as(token))).answers(yes());
    lock.unlock();
    EXPECT_EQ(lock.last_release(), release_outcome::released);
}

TEST_F(MinHoldPipelined, the_next_attempt_meets_its_own_key) {
    acquire();
    redis.expect(keep_for("2000", same_as(token))).answers(yes());
    lock.unlock();
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(2000));
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_FALSE(ec);
    EXPECT_EQ(lock.last_release(), release_outcome::released);
}

TEST_F(MinHoldPipelined, an_unlock_whose_answer_is_lost_still_keeps_the_key_when_it_is_done_again) {
    acquire();
    redis.expect(keep_for("2000", same_as(token))).fails(errc::unknown_outcome);
    lock.unlock();
    manual_clock::advance(500ms);
    EXPECT_EQ(lock.last_release(), release_outcome::unknown);
    redis.expect(keep_for("1500", same_as(token))).answers(yes());
    EXPECT_EQ(lock.release(ec), release_outcome::released);
}

} // namespace
} // namespace distlock::test
