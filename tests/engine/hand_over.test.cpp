// SPDX-License-Identifier: MIT
#include "engine/vocabulary.hpp"

#include <memory>
#include <stdexcept>
#include <string>
#include <system_error>
#include <vector>

namespace distlock::test {
namespace {

using protocol::exclusive;

std::vector<word> adopt_script(word token, std::string ttl = "10000") {
    return {"EVALSHA", sha1_of(exclusive::adopt_script), "2", "k", "k", std::move(token), std::move(ttl), "0"};
}
reply adopted(std::int64_t left = 10'000, std::int64_t fence = 0) {
    return reply::array({reply::integer(left), reply::integer(fence)});
}

class HandOver : public lock_test {
protected:
    void acquire() {
        redis.expect(set(capture(token)));
        lock->lock();
        notes.notes.clear();
    }
    /// Sends an extension that gets no reply. The lock has to assume that the server may still carry it out.
    void leave_an_extension_pending() {
        redis.expect(extend_to("20000", same_as(token))).fails(errc::unknown_outcome);
        redis.expect(extend_to("20000", same_as(token))).fails(errc::unknown_outcome);
        EXPECT_FALSE(lock->extend(20s, ec));
        EXPECT_TRUE(lock->owns_lock());
    }
    static manual_clock::time_point at(manual_clock::duration time) { return manual_clock::start() + time; }

    note_taker notes;
    scripted_connection redis;
    std::unique_ptr<blocking_lock> lock =
        std::make_unique<blocking_lock>(redis, "k", lock_options{.ttl = 10s, .observe = &notes});
    const std::string given = std::string(32, 'a');
};

// ---- detach

TEST_F(HandOver, detach_returns_the_token_and_neither_asks_nor_releases) {
    acquire();
    EXPECT_EQ(lock->detach(), token);
    EXPECT_FALSE(lock->owns_lock());
    EXPECT_EQ(lock->token(), "");
    EXPECT_EQ(lock->lost(), loss_reason::none);
    EXPECT_EQ(lock->release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, std::errc::operation_not_permitted) << "the lock is not held";
    lock->unlock();
    lock.reset();
    EXPECT_EQ(redis.calls().size(), 1U);
    EXPECT_TRUE(notes.notes.empty());
}

TEST_F(HandOver, detach_of_nothing_is_empty_and_no_error) {
    EXPECT_EQ(lock->detach(ec), "");
    EXPECT_FALSE(ec);
    acquire();
    EXPECT_EQ(lock->detach(ec), token);
    EXPECT_EQ(lock->detach(ec), "") << "once";
    EXPECT_FALSE(ec);
}

TEST_F(HandOver, detach_of_what_has_run_out_is_empty_and_what_may_be_left_is_released) {
    acquire();
    manual_clock::advance(9898ms);
    EXPECT_EQ(lock->detach(ec), "");
    EXPECT_FALSE(ec);
    EXPECT_EQ(lock->lost(), loss_reason::expired);
    redis.expect(del(same_as(token))).answers(gone());
}

TEST_F(HandOver, after_detach_the_handle_can_be_used_anew) {
    acquire();
    const auto first = lock->detach();
    redis.expect(set(capture(token2)));
    EXPECT_TRUE(lock->try_lock());
    EXPECT_NE(first, token2);
    redis.expect(del(same_as(token2))).answers(yes());
}

TEST_F(HandOver, after_an_answered_extension_detach_asks_nothing) {
    acquire();
    redis.expect(extend_to("10000", same_as(token))).answers(yes());
    EXPECT_TRUE(lock->extend());
    redis.expect(extend_to("10000", same_as(token))).fails(errc::unreachable);
    EXPECT_FALSE(lock->extend(ec)) << "which was certainly not applied";
    EXPECT_EQ(lock->detach(), token);
}

// The script may have written something before it was stopped, but it writes nothing later.
TEST_F(HandOver, an_extension_that_lacked_a_right_is_not_unanswered) {
    acquire();
    redis.expect(extend_to("1000", same_as(token))).answers(reply::error("ERR ACL failure in script: no"));
    EXPECT_FALSE(lock->extend(1s, ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_LT(lock->remaining(), 1s);
    EXPECT_EQ(lock->detach(ec), token);
}

// An extension that is still under way could shorten the next owner's lease.
TEST_F(HandOver, with_an_extension_unanswered_detach_fails_and_the_lease_stays) {
    acquire();
    leave_an_extension_pending();
    EXPECT_EQ(lock->detach(ec), "");
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_NE(lock->last_error().find("extension"), std::string::npos) << lock->last_error();
    EXPECT_TRUE(lock->owns_lock());
    EXPECT_EQ(lock->token(), token);
    EXPECT_THROW((void)lock->detach(), std::system_error);
    redis.expect(del(same_as(token))).answers(yes());
    EXPECT_EQ(lock->release(), release_outcome::released);
}

// The next owner has the same token, so the script would pass its check.
TEST_F(HandOver, with_a_script_unanswered_detach_fails_until_the_next_lease) {
    const auto eval = [&]() -> auto& { return redis.expect_any("EVAL"); };
    for (const bool has_proxy : {false, true}) {
        acquire();
        if (has_proxy) {
            eval().answers(reply::error("upstream failure"));
        } else {
            eval().fails(errc::unknown_outcome);
        }
        lock->eval_if_held("return 1", {}, {}, ec);
        EXPECT_EQ(lock->detach(ec), "");
        EXPECT_EQ(ec, errc::unknown_outcome);
        EXPECT_NE(lock->last_error().find("script"), std::string::npos) << lock->last_error();
        redis.expect(del(same_as(token))).answers(yes());
        EXPECT_EQ(lock->release(ec), release_outcome::released);
    }
    acquire();
    eval().fails(errc::unreachable);
    lock->eval_if_held("return 1", {}, {}, ec);
    EXPECT_EQ(lock->detach(), token) << "that one was never sent";
}

TEST_F(HandOver, an_extension_is_unanswered_if_the_connection_throws) {
    acquire();
    redis.expect(extend_to("20000", same_as(token))).meanwhile([] { throw std::runtime_error{"timed out"}; });
    EXPECT_THROW(lock->extend(20s), std::runtime_error);
    EXPECT_EQ(lock->detach(ec), "");
    redis.expect(extend_to("60000", same_as(token))).answers(yes());
    EXPECT_TRUE(lock->extend(60s));
    EXPECT_LE(lock->remaining(), 20s) << "the first one may still arrive";
    redis.expect(del(same_as(token))).answers(yes());
    lock->release();
}

TEST_F(HandOver, a_script_is_unanswered_if_the_connection_throws) {
    acquire();
    redis.expect_any("EVAL").meanwhile([] { throw std::runtime_error{"timed out"}; });
    EXPECT_THROW(lock->eval_if_held("return 1"), std::runtime_error);
    EXPECT_EQ(lock->detach(ec), "");
    redis.expect(del(same_as(token))).answers(yes());
    lock->release();
}

TEST_F(HandOver, nonsense_in_answer_to_an_extension_is_no_answer_either) {
    acquire();
    redis.expect(extend_to("10000", same_as(token))).answers(reply::status("PONG"));
    EXPECT_FALSE(lock->extend(ec));
    EXPECT_EQ(lock->detach(ec), "");
    EXPECT_EQ(ec, errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(yes());
}

// ---- adopt

TEST_F(HandOver, adopt_takes_the_lease_for_our_ttl_in_one_round_trip) {
    manual_clock::advance(1s);
    redis.expect(adopt_script(given)).answers(adopted()).after(5ms);
    EXPECT_TRUE(lock->adopt(given));
    EXPECT_TRUE(lock->owns_lock());
    EXPECT_EQ(lock->token(), given);
    EXPECT_EQ(lock->valid_until(), at(1s + 10s - 102ms)) << "from before the send";
    redis.expect(extend_to("10000", given)).answers(yes());
    EXPECT_TRUE(lock->extend());
    redis.expect(del(given)).answers(yes());
    EXPECT_EQ(lock->release(), release_outcome::released);
}

TEST_F(HandOver, adopt_tells_the_observer_of_the_release_before_it) {
    scripted_pipeline pipeline;
    pipelined_lock worker{pipeline, "k", {.ttl = 10s, .observe = &notes}};
    for (const std::size_t told : {0U, 1U}) {
        const auto next = given + std::to_string(told);
        pipeline.expect(adopt_script(next)).answers(adopted());
        EXPECT_TRUE(worker.adopt(next));
        EXPECT_EQ(notes.notes.size(), told);
        pipeline.expect(del(next)).answers(yes());
        worker.unlock();
    }
}

TEST_F(HandOver, adopt_promises_no_more_than_its_own_ttl) {
    redis.expect(adopt_script(given)).answers(adopted(600'000));
    EXPECT_TRUE(lock->adopt(given));
    EXPECT_EQ(lock->valid_until(), at(10s - 102ms));
    redis.expect(del(given)).answers(yes());
}

TEST_F(HandOver, what_an_adopted_lease_leaves_behind_is_owed_for_as_long_as_the_server_has_it) {
    redis.expect(adopt_script(given)).answers(adopted(600'000));
    EXPECT_TRUE(lock->adopt(given));
    manual_clock::advance(10s);
    redis.expect(del(given)).fails(errc::unreachable);
    redis.expect(del(given)).fails(errc::unreachable);
    EXPECT_FALSE(lock->try_lock(ec));
    manual_clock::advance(1min);
    redis.expect(del(given)).answers(yes());
    redis.expect(set(capture(token)));
    EXPECT_TRUE(lock->try_lock(ec)) << "longer than our ttl after it was over";
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(HandOver, adopt_has_the_number_that_was_handed_over_with_the_lease) {
    blocking_lock fenced{redis, "k", {.ttl = 10s, .fenced = true}};
    redis.expect({"EVALSHA", sha1_of(exclusive::adopt_script), "2", "k", "{k}:distlock.fence", given, "10000", "1"})
        .answers(adopted(10'000, 1'700'000'000'000'000));
    EXPECT_TRUE(fenced.adopt(given));
    EXPECT_EQ(fenced.fence(), 1'700'000'000'000'000U);
    redis.expect(del(given)).answers(yes());
}

TEST_F(HandOver, an_adopt_whose_answer_is_lost_is_repeated_and_counts_from_the_repetition) {
    redis.expect(adopt_script(given)).fails(errc::unknown_outcome).after(3s);
    redis.expect(adopt_script(given)).answers(adopted());
    EXPECT_TRUE(lock->adopt(given));
    EXPECT_EQ(lock->valid_until(), at(3s + 10s - 102ms));
    redis.expect(del(given)).answers(yes());
}

TEST_F(HandOver, an_adopt_without_an_answer_is_an_error_and_may_be_called_again) {
    redis.expect(adopt_script(given)).fails(errc::unknown_outcome);
    redis.expect(adopt_script(given)).fails(errc::unknown_outcome);
    EXPECT_FALSE(lock->adopt(given, ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_FALSE(lock->owns_lock());
    EXPECT_EQ(lock->token(), "");
    redis.expect(adopt_script(given)).answers(adopted());
    EXPECT_TRUE(lock->adopt(given, ec));
    EXPECT_FALSE(ec);
    redis.expect(del(given)).answers(yes());
}

TEST_F(HandOver, an_adopt_that_may_have_been_carried_out_is_not_called_unsent) {
    redis.expect(adopt_script(given)).fails(errc::unknown_outcome);
    redis.expect(adopt_script(given)).fails(errc::unreachable);
    EXPECT_FALSE(lock->adopt(given, ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(HandOver, an_adopt_that_could_not_be_sent_is_not_tried_twice) {
    redis.expect(adopt_script(given)).fails(errc::unreachable);
    EXPECT_FALSE(lock->adopt(given, ec));
    EXPECT_EQ(ec, errc::unreachable);
    redis.expect(adopt_script(given)).fails(errc::unreachable);
    EXPECT_THROW(lock->adopt(given), std::system_error);
}

TEST_F(HandOver, adopt_of_a_lease_that_is_over_is_false_and_no_error) {
    for (const auto& answer : {gone(), taken(), reply::error("WRONGTYPE Operation against a key")}) {
        redis.expect(adopt_script(given)).answers(answer);
        EXPECT_FALSE(lock->adopt(given));
        EXPECT_FALSE(lock->owns_lock());
        EXPECT_EQ(lock->token(), "");
        EXPECT_EQ(lock->lost(), loss_reason::none) << "it was never ours";
    }
    lock.reset();
    EXPECT_EQ(redis.calls().size(), 3U) << "and nothing is released";
}

// The master may just have been replaced. The connection repeats the release at the next one.
TEST_F(HandOver, over_sentinels_a_lease_that_seems_to_be_over_is_released) {
    moving_connection through_sentinels;
    plain_lock<moving_connection> taker{through_sentinels, "k", {.ttl = 10s}};
    through_sentinels.expect(adopt_script(given)).answers(gone());
    through_sentinels.expect(del(given)).answers(gone());
    EXPECT_FALSE(taker.adopt(given));
    through_sentinels.expect_done();
}

TEST_F(HandOver, adopt_refused_says_so_in_the_servers_words) {
    redis.expect(adopt_script(given)).answers(reply::error("NOPERM this user has no permissions"));
    EXPECT_FALSE(lock->adopt(given, ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_NE(lock->last_error().find("NOPERM"), std::string::npos);
}

TEST_F(HandOver, an_adopt_that_may_have_run_is_not_called_refused) {
    redis.expect(adopt_script(given)).fails(errc::unknown_outcome);
    redis.expect(adopt_script(given)).answers(reply::error("BUSY Redis is busy"));
    EXPECT_FALSE(lock->adopt(given, ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
    redis.expect(adopt_script(given)).answers(reply::error("upstream failure"));
    EXPECT_FALSE(lock->adopt(given, ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(HandOver, nonsense_is_no_adoption_and_drops_the_stream) {
    redis.expect(adopt_script(given)).answers(yes());
    EXPECT_FALSE(lock->adopt(given, ec));
    EXPECT_EQ(ec, errc::protocol);
    EXPECT_EQ(redis.drops(), 1U);
    EXPECT_FALSE(lock->owns_lock());
}

TEST_F(HandOver, adopt_confirmed_too_late_is_no_lease) {
    redis.expect(adopt_script(given)).answers(adopted()).after(9898ms);
    EXPECT_FALSE(lock->adopt(given, ec));
    EXPECT_EQ(ec, errc::lease_too_short);
    EXPECT_FALSE(lock->owns_lock());
    EXPECT_EQ(lock->token(), "");
}

TEST_F(HandOver, a_text_that_is_no_token_is_refused_before_a_byte_is_sent) {
    EXPECT_FALSE(lock->adopt("", ec));
    EXPECT_EQ(ec, errc::invalid_argument);
    EXPECT_FALSE(lock->adopt(std::string(4097, 't'), ec));
    EXPECT_EQ(ec, errc::invalid_argument);
    EXPECT_FALSE(lock->adopt("released", ec)) << "nobody's: only a min_hold keeps the key";
    EXPECT_EQ(ec, errc::invalid_argument);
    EXPECT_THROW(lock->adopt(""), std::system_error);
    EXPECT_TRUE(redis.calls().empty());
}

TEST_F(HandOver, adopt_by_a_handle_that_owns_is_refused_and_the_hold_stays) {
    acquire();
    EXPECT_FALSE(lock->adopt(given, ec));
    EXPECT_EQ(ec, std::errc::resource_deadlock_would_occur);
    EXPECT_EQ(lock->token(), token);
    EXPECT_TRUE(lock->owns_lock());
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(HandOver, what_an_adopters_earlier_hold_has_left_is_still_released) {
    acquire();
    manual_clock::advance(10s);
    redis.expect(adopt_script(given)).answers(adopted());
    EXPECT_TRUE(lock->adopt(given)) << "its own hold was over";
    redis.expect(del(given)).answers(yes());
    redis.expect(del(same_as(token))).answers(taken());
    lock.reset();
    redis.expect_done();
}

// unlock() has nothing to release afterwards, and a multi_lock may still have some of its keys.
TEST_F(HandOver, so_it_is_at_once_if_the_other_lease_is_over) {
    acquire();
    manual_clock::advance(10s);
    redis.expect(adopt_script(given)).answers(gone());
    redis.expect(del(same_as(token))).answers(yes());
    EXPECT_FALSE(lock->adopt(given));
    redis.expect_done();
}

// Its release may still be on its way, and would end the new hold unnoticed.
TEST_F(HandOver, a_token_that_this_object_has_unlocked_is_not_adopted_again) {
    const auto refusal = reply::error("NOREPLICAS Not enough good replicas to write.");
    acquire();
    redis.expect(del(token)).answers(refusal);
    lock->unlock();
    for (const auto& answer : {refusal, yes()}) {
        redis.expect(del(token)).answers(answer);
        EXPECT_FALSE(lock->adopt(token, ec));
        EXPECT_FALSE(ec);
    }
    redis.expect_done();
}

TEST_F(HandOver, nor_is_a_lost_one_whose_release_was_tried) {
    acquire();
    manual_clock::advance(10s);
    redis.expect(adopt_script(given)).answers(gone());
    redis.expect(del(token)).fails(errc::unknown_outcome);
    EXPECT_FALSE(lock->adopt(given));
    redis.expect(del(token)).answers(yes());
    EXPECT_FALSE(lock->adopt(token));
    redis.expect_done();
}

// As for detach(): the extension could cut the new hold short, and the script could run during it.
TEST_F(HandOver, nor_is_a_lost_one_with_an_unanswered_command) {
    for (const bool is_script : {false, true}) {
        acquire();
        if (is_script) {
            redis.expect_any("EVAL").fails(errc::unknown_outcome);
            lock->eval_if_held("return 1", {}, {}, ec);
        } else {
            leave_an_extension_pending();
        }
        manual_clock::advance(10s);
        redis.expect(del(token)).answers(yes());
        EXPECT_FALSE(lock->adopt(token, ec));
        EXPECT_FALSE(ec);
        redis.expect_done();
    }
}

TEST_F(HandOver, a_lost_token_that_is_adopted_too_late_is_still_released) {
    acquire();
    redis.expect(extend_to("60000", same_as(token))).answers(yes());
    lock->extend(1min);
    manual_clock::advance(1min);
    redis.expect(adopt_script(token)).meanwhile([] { manual_clock::advance(10s); }).answers(adopted());
    EXPECT_FALSE(lock->adopt(token, ec));
    EXPECT_EQ(ec, errc::lease_too_short);
    redis.expect(del(token)).answers(yes());
    lock.reset();
    redis.expect_done();
}

TEST_F(HandOver, a_lost_token_that_could_not_be_adopted_again_is_still_released) {
    acquire();
    manual_clock::advance(10s);
    redis.expect(adopt_script(token)).fails(errc::unreachable);
    EXPECT_FALSE(lock->adopt(token, ec));
    redis.expect(del(token)).answers(yes());
    lock.reset();
    redis.expect_done();
}

TEST_F(HandOver, a_token_that_is_adopted_again_and_handed_on_is_not_released) {
    acquire();
    manual_clock::advance(10s);
    redis.expect(adopt_script(token)).answers(adopted());
    EXPECT_TRUE(lock->adopt(token)) << "its hold was over by our clock only";
    EXPECT_EQ(lock->detach(), token);
    lock.reset();
    EXPECT_EQ(redis.calls().size(), 2U);
}

TEST_F(HandOver, after_adopt_a_pending_extension_of_an_earlier_hold_bounds_nothing) {
    acquire();
    leave_an_extension_pending();
    redis.expect(del(same_as(token))).answers(yes());
    lock->release();
    redis.expect(adopt_script(given)).answers(adopted());
    EXPECT_TRUE(lock->adopt(given));
    redis.expect(extend_to("60000", given)).answers(yes());
    EXPECT_TRUE(lock->extend(1min));
    EXPECT_EQ(lock->valid_until(), at(1min - 602ms));
    EXPECT_EQ(lock->detach(), given) << "nothing is pending";
}

TEST_F(HandOver, no_token_is_in_a_message) {
    redis.expect(adopt_script(given)).answers(reply::error("ERR who is " + given));
    EXPECT_FALSE(lock->adopt(given, ec));
    EXPECT_EQ(lock->last_error().find(given), std::string::npos) << lock->last_error();
}

} // namespace
} // namespace distlock::test
