// SPDX-License-Identifier: MIT
#include "engine/vocabulary.hpp"

#include <string>
#include <system_error>
#include <vector>

namespace distlock::test {
namespace {

using protocol::exclusive;

constexpr std::int64_t a_fence = 1'700'000'000'000'000;

std::vector<word> fenced_set(word token) {
    return {"EVALSHA", sha1_of(exclusive::acquire_fenced_script), "2", "k", "{k}:distlock.fence", std::move(token),
            "10000"};
}

class Fencing : public lock_test {
protected:
    void acquire(std::int64_t fence) {
        redis.expect(fenced_set(capture(token))).answers(reply::integer(fence));
        lock.lock();
    }
    void expect_release() { redis.expect(del(same_as(token))).answers(yes()); }

    scripted_connection redis;
    blocking_lock lock{redis, "k", {.ttl = 10s, .fenced = true}};
};

TEST_F(Fencing, comes_with_the_grant_in_one_round_trip) {
    EXPECT_EQ(lock.fence(), 0U);
    acquire(a_fence);
    EXPECT_EQ(lock.fence(), static_cast<std::uint64_t>(a_fence));
    EXPECT_EQ(redis.calls().size(), 1U);
    EXPECT_EQ(lock.valid_until(), manual_clock::start() + 10s - 102ms);
    expect_release();
}

TEST_F(Fencing, the_script_goes_by_its_text_to_a_server_that_does_not_know_it) {
    redis.expect(fenced_set(any())).answers(no_script());
    redis
        .expect({"EVAL", std::string{exclusive::acquire_fenced_script.text}, "2", "k", "{k}:distlock.fence",
                 capture(token), "10000"})
        .answers(reply::integer(a_fence));
    EXPECT_TRUE(lock.try_lock());
    EXPECT_EQ(lock.fence(), static_cast<std::uint64_t>(a_fence));
    expect_release();
}

TEST_F(Fencing, behind_an_unlock_is_one_exchange_for_both) {
    scripted_pipeline pipeline;
    pipelined_lock piped{pipeline, "k", {.ttl = 10s, .fenced = true}};
    pipeline.expect(fenced_set(capture(token))).answers(reply::integer(a_fence));
    piped.lock();
    pipeline.expect(del(same_as(token))).answers(yes()).after(1ms);
    pipeline.expect(fenced_set(capture(token2))).answers(no_script());
    pipeline
        .expect({"EVAL", std::string{exclusive::acquire_fenced_script.text}, "2", "k", "{k}:distlock.fence",
                 same_as(token2), "10000"})
        .answers(reply::integer(a_fence + 1));
    piped.unlock();
    piped.lock();
    EXPECT_EQ(piped.fence(), static_cast<std::uint64_t>(a_fence + 1));
    EXPECT_EQ(piped.last_release(), release_outcome::released);
    pipeline.expect(del(same_as(token2))).answers(yes());
}

TEST_F(Fencing, stays_after_the_hold_and_is_another_in_the_next) {
    acquire(a_fence);
    expect_release();
    lock.unlock();
    EXPECT_EQ(lock.fence(), static_cast<std::uint64_t>(a_fence)) << "of the last hold";
    acquire(a_fence + 5);
    EXPECT_EQ(lock.fence(), static_cast<std::uint64_t>(a_fence + 5));
    expect_release();
}

TEST_F(Fencing, stays_after_a_loss) {
    acquire(a_fence);
    manual_clock::advance(1h);
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_EQ(lock.lost(), loss_reason::expired);
    EXPECT_EQ(lock.fence(), static_cast<std::uint64_t>(a_fence)) << "a late write has to show it";
    expect_release();
}

TEST_F(Fencing, stays_through_attempts_that_failed) {
    acquire(a_fence);
    expect_release();
    lock.unlock();
    redis.expect(fenced_set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(60'000));
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_FALSE(ec) << "busy";
    redis.expect(fenced_set(any())).answers(reply::error("ERR the fencing counter holds no usable number"));
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_NE(lock.last_error().find("the fencing counter holds no usable number"), std::string::npos);
    EXPECT_EQ(lock.fence(), static_cast<std::uint64_t>(a_fence));
}

TEST_F(Fencing, a_grant_that_came_too_late_was_no_hold_and_has_no_number) {
    redis.expect(fenced_set(capture(token))).answers(reply::integer(a_fence)).after(9898ms);
    expect_release();
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::lease_too_short);
    EXPECT_EQ(lock.fence(), 0U) << "it was never held";
}

TEST_F(Fencing, an_unfenced_grants_answer_is_none_and_the_other_way_round) {
    redis.expect(fenced_set(capture(token))).answers(reply::status("OK"));
    redis.expect(del(same_as(token))).answers(gone());
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::protocol);
    blocking_lock plain{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token2))).answers(reply::integer(a_fence));
    redis.expect(del(same_as(token2))).answers(gone());
    EXPECT_FALSE(plain.try_lock(ec));
    EXPECT_EQ(ec, errc::protocol);
}

TEST_F(Fencing, an_unanswered_grant_is_taken_back_and_asked_for_again_with_another_token) {
    redis.expect(fenced_set(capture(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(yes());
    redis.expect(fenced_set(capture(token2))).answers(reply::integer(a_fence));
    EXPECT_TRUE(lock.try_lock(ec));
    EXPECT_NE(token, token2);
    EXPECT_EQ(lock.fence(), static_cast<std::uint64_t>(a_fence));
    redis.expect(del(same_as(token2))).answers(yes());
}

TEST_F(Fencing, an_extension_keeps_the_counter_too_and_the_number_stays) {
    acquire(a_fence);
    redis
        .expect({"EVALSHA", sha1_of(exclusive::extend_script), "2", "k", "{k}:distlock.fence", same_as(token), "60000"})
        .answers(yes());
    EXPECT_TRUE(lock.extend(1min));
    EXPECT_EQ(lock.fence(), static_cast<std::uint64_t>(a_fence));
    expect_release();
}

TEST_F(Fencing, fails_where_no_number_was_asked_for) {
    blocking_lock plain{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token)));
    EXPECT_TRUE(plain.try_lock());
    try {
        plain.fence();
        FAIL() << "a guarded write would take it from everybody";
    } catch (const std::system_error& error) {
        EXPECT_EQ(error.code(), errc::invalid_argument);
        EXPECT_EQ(std::string{error.what()}.find("fence \"k\": lock_options::fenced is not set"), 0U) << error.what();
    }
    expect_release();
}

TEST_F(Fencing, a_key_without_side_keys_is_refused_before_any_io) {
    for (const auto* key : {"a}b", "{}x", "}{"}) {
        try {
            const blocking_lock refused{redis, key, {.fenced = true}};
            ADD_FAILURE() << key;
        } catch (const std::system_error& trouble) {
            EXPECT_EQ(trouble.code(), errc::invalid_argument);
            EXPECT_NE(std::string_view{trouble.what()}.find("hash tag"), std::string_view::npos) << trouble.what();
        }
        const blocking_lock unfenced{redis, key, {}};
    }
    EXPECT_TRUE(redis.calls().empty());
}

TEST_F(Fencing, the_counter_of_a_tagged_key_keeps_its_tag) {
    blocking_lock tagged{redis, "a{b}c", {.ttl = 10s, .fenced = true}};
    redis.expect({"EVALSHA", any(), "2", "a{b}c", "a{b}c:distlock.fence", any(), "10000"})
        .answers(reply::integer(a_fence));
    EXPECT_TRUE(tagged.try_lock());
    redis.expect({"EVALSHA", any(), "1", "a{b}c", any()}).answers(yes());
}

TEST_F(Fencing, the_last_attempt_has_time_to_send_a_script_that_the_server_does_not_know) {
    blocking_lock patient{redis, "k", {.ttl = 10s, .fenced = true}, {1h}};
    redis.expect(fenced_set(any())).answers(reply::nil()).after(60ms);
    redis.expect(ask()).answers(held_for(60'000));
    redis.expect(fenced_set(any())).answers(no_script()).after(61ms);
    auto by_its_text = fenced_set(any());
    by_its_text[0] = "EVAL";
    by_its_text[1] = any();
    redis.expect(by_its_text).answers(reply::nil()).after(61ms);
    redis.expect(ask()).answers(held_for(60'000));
    EXPECT_FALSE(patient.try_lock_for(1s, ec));
    EXPECT_FALSE(ec) << patient.last_error();
    const auto& calls = redis.calls();
    EXPECT_EQ(calls.at(3).deadline, calls.at(2).deadline + 60ms) << "one more round trip";
}

} // namespace
} // namespace distlock::test
