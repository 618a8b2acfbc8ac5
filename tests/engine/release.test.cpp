// SPDX-License-Identifier: MIT
#include "engine/vocabulary.hpp"

#include <string>
#include <system_error>
#include <vector>

namespace distlock::test {
namespace {

/// A blocking lock that holds "k" when a test begins.
class Release : public lock_test {
protected:
    Release() {
        redis.expect(set(capture(token)));
        lock.lock();
    }

    note_taker notes;
    scripted_connection redis;
    blocking_lock lock{redis, "k", {.ttl = 10s, .observe = &notes}};
};

TEST_F(Release, released) {
    redis.expect(del(same_as(token))).answers(yes()).after(3ms);
    EXPECT_EQ(lock.release(ec), release_outcome::released);
    EXPECT_FALSE(ec);
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_EQ(lock.token(), "");
    EXPECT_EQ(lock.remaining(), 0ns);
    EXPECT_EQ(lock.last_release(), release_outcome::released);
    EXPECT_EQ(lock.lost(), loss_reason::none);
}

TEST_F(Release, may_have_been_carried_out_if_a_proxy_says_that_the_server_has_not_answered) {
    redis.expect(del(same_as(token))).answers(reply::error("upstream failure"));
    redis.expect(del(same_as(token))).answers(gone());
    EXPECT_EQ(lock.release(ec), release_outcome::released) << "the first try has deleted the key";
    EXPECT_FALSE(ec);
}

TEST_F(Release, is_not_refused_if_a_proxy_says_so_twice) {
    redis.expect(del(same_as(token))).answers(reply::error("upstream failure"));
    redis.expect(del(same_as(token))).answers(reply::error("upstream failure"));
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_NE(lock.last_error().find("upstream failure"), std::string::npos);
    redis.expect(del(same_as(token))).answers(gone());
    EXPECT_EQ(lock.release(ec), release_outcome::released);
}

// Other lock libraries have got this wrong: the script is gone after a restart or a flush.
TEST_F(Release, case_63_sends_the_scripts_text_if_the_server_does_not_know_it) {
    redis.expect(by_sha1(protocol::exclusive::release_script, same_as(token))).answers(no_script());
    redis.expect(by_text(protocol::exclusive::release_script, same_as(token))).answers(yes());
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(Release, expired) {
    redis.expect(del(same_as(token))).answers(gone());
    EXPECT_EQ(lock.release(), release_outcome::expired);
    EXPECT_EQ(lock.last_release(), release_outcome::expired);
}

// Other lock libraries have got this wrong: a release deletes the key only if it holds our own token.
TEST_F(Release, case_01_taken) {
    redis.expect(del(same_as(token))).answers(taken());
    EXPECT_EQ(lock.release(), release_outcome::taken);
    EXPECT_EQ(lock.last_release(), release_outcome::taken);
}

TEST_F(Release, a_key_of_another_type_is_taken) {
    redis.expect(del(same_as(token))).answers(reply::error("WRONGTYPE Operation against a key"));
    EXPECT_EQ(lock.release(), release_outcome::taken);
}

// Other lock libraries have got this wrong: the token is kept until there is a definite answer.
TEST_F(Release, case_06_unknown_may_be_repeated_and_a_missing_key_is_then_done) {
    redis.expect(del(same_as(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).fails(errc::unknown_outcome);
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_EQ(lock.last_release(), release_outcome::unknown);
    redis.expect(del(same_as(token))).answers(gone());
    EXPECT_EQ(lock.release(ec), release_outcome::released);
    EXPECT_FALSE(ec);
    EXPECT_EQ(lock.last_release(), release_outcome::released);
    EXPECT_EQ(lock.release(ec), release_outcome::unknown) << "and is over then";
    EXPECT_EQ(ec, std::errc::operation_not_permitted);
}

// A program that ends takes errc::not_held for "nothing is left".
TEST_F(Release, is_repeated_even_if_an_attempt_has_failed_since) {
    for (int i = 0; i < 3; ++i) {
        redis.expect(del(same_as(token))).fails(errc::unreachable).after(1s);
    }
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(yes());
    lock.release(ec);
    EXPECT_EQ(ec, errc::not_held);
}

TEST_F(Release, a_lost_reply_is_asked_for_again_on_a_fresh_stream) {
    redis.expect(del(same_as(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(gone());
    EXPECT_EQ(lock.release(ec), release_outcome::released);
    EXPECT_FALSE(ec);
}

TEST_F(Release, what_got_lost_in_one_hold_says_nothing_about_the_next) {
    redis.expect(del(same_as(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(yes());
    EXPECT_EQ(lock.release(ec), release_outcome::released);
    redis.expect(set(capture(token2)));
    lock.lock();
    redis.expect(del(same_as(token2))).answers(gone());
    EXPECT_EQ(lock.release(ec), release_outcome::expired);
}

TEST_F(Release, its_outcome_is_not_told_of_a_later_lease_that_ends_by_locking_again) {
    redis.expect(del(same_as(token))).answers(taken());
    EXPECT_EQ(lock.release(), release_outcome::taken);
    redis.expect(set(capture(token2)));
    lock.lock();
    manual_clock::advance(9898ms);
    redis.expect(del(same_as(token2))).answers(yes());
    redis.expect(set(capture(token3)));
    lock.lock();
    EXPECT_EQ(lock.last_release(), release_outcome::unknown);
    redis.expect(del(same_as(token3))).answers(yes());
}

TEST_F(Release, after_a_lost_reply_another_owner_within_our_lease_means_that_ours_was_released) {
    redis.expect(del(same_as(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(taken());
    EXPECT_EQ(lock.release(ec), release_outcome::released);
}

TEST_F(Release, after_a_lost_reply_another_owner_after_our_lease_means_nothing) {
    redis.expect(del(same_as(token))).fails(errc::unknown_outcome).after(9898ms);
    redis.expect(del(same_as(token))).answers(taken());
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
}

TEST_F(Release, after_a_lost_reply_another_owner_means_nothing_if_the_lease_was_known_to_be_lost) {
    redis.expect(extend_to("10000", same_as(token))).answers(taken());
    ASSERT_FALSE(lock.extend());
    redis.expect(del(same_as(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(taken());
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
}

TEST_F(Release, unreachable_is_unknown_and_names_the_reason_and_can_be_repeated) {
    redis.expect(del(same_as(token))).fails(errc::unreachable).after(1s);
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, errc::unreachable);
    redis.expect(del(same_as(token))).answers(gone());
    EXPECT_EQ(lock.release(ec), release_outcome::expired) << "the first one was never sent";
}

TEST_F(Release, is_tried_again_if_the_transport_says_at_once_that_its_stream_was_closed) {
    redis.expect(del(same_as(token))).fails(errc::unreachable);
    redis.expect(del(same_as(token))).answers(gone());
    EXPECT_EQ(lock.release(ec), release_outcome::expired) << "the first one was never sent";
    EXPECT_FALSE(ec);
}

TEST_F(Release, a_second_try_without_a_reply_may_have_released_the_lock) {
    redis.expect(del(same_as(token))).fails(errc::unreachable);
    redis.expect(del(same_as(token))).fails(errc::unknown_outcome);
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(gone());
    EXPECT_EQ(lock.release(ec), release_outcome::released);
}

TEST_F(Release, refused_is_unknown_with_the_servers_words) {
    redis.expect(del(same_as(token))).answers(reply::error("NOPERM this user has no permissions"));
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, errc::refused);
    EXPECT_NE(lock.last_error().find("NOPERM"), std::string::npos);
    redis.expect(del(same_as(token))).answers(yes());
    EXPECT_EQ(lock.release(ec), release_outcome::released);
}

TEST_F(Release, a_second_try_does_not_take_a_lease_that_was_over_for_released) {
    manual_clock::advance(1h);
    redis.expect(del(same_as(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(gone());
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
}

// Other lock libraries have got this wrong: a demoted master was asked again and again.
TEST_F(Release, case_60_a_read_only_server_is_not_asked_again_on_the_same_stream) {
    redis.expect(del(same_as(token))).answers(reply::error("READONLY You can't write against a read only replica."));
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, errc::refused);
    EXPECT_EQ(redis.drops(), 1U);
    redis.expect(del(same_as(token))).answers(yes());
    EXPECT_EQ(lock.release(ec), release_outcome::released);
}

TEST_F(Release, garbage_is_unknown_drops_the_stream_and_may_have_been_carried_out) {
    redis.expect(del(same_as(token))).answers(reply::status("PONG"));
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, errc::protocol);
    EXPECT_EQ(redis.drops(), 1U);
    redis.expect(del(same_as(token))).answers(gone());
    EXPECT_EQ(lock.release(ec), release_outcome::released);
}

TEST_F(Release, with_nothing_held_is_not_permitted) {
    redis.expect(del(same_as(token))).answers(yes());
    lock.release();
    try {
        lock.release();
        ADD_FAILURE();
    } catch (const std::system_error& error) {
        EXPECT_EQ(error.code(), std::errc::operation_not_permitted);
    }
}

TEST_F(Release, throws_the_servers_refusal_and_no_trouble_on_the_way) {
    redis.expect(del(same_as(token))).answers(reply::error("NOPERM this user has no permissions"));
    EXPECT_THROW(lock.release(), std::system_error);
    redis.expect(del(same_as(token))).fails(errc::unreachable).after(1s);
    EXPECT_EQ(lock.release(), release_outcome::unknown);
    redis.expect(del(same_as(token))).answers(yes()); // from the destructor
}

// Faults 68 and 69 of other lock libraries. Unlocking after the lease has expired throws nothing, and still removes
// what is left.
TEST_F(Release, case_69_what_has_run_out_is_released_all_the_same) {
    manual_clock::advance(1h);
    redis.expect(del(same_as(token))).answers(gone());
    EXPECT_EQ(lock.release(), release_outcome::expired);
    EXPECT_EQ(lock.lost(), loss_reason::expired);
}

TEST_F(Release, unlock_waits_on_a_connection_that_cannot_pipeline) {
    redis.expect(del(same_as(token))).answers(yes());
    lock.unlock();
    redis.expect_done();
    EXPECT_EQ(lock.last_release(), release_outcome::released);
    lock.unlock();
    EXPECT_EQ(redis.calls().size(), 2U) << "a second one does nothing";
}

TEST_F(Release, what_unlock_could_not_release_is_owed) {
    redis.expect(del(same_as(token))).fails(errc::unreachable).after(1s);
    lock.unlock();
    EXPECT_EQ(lock.last_release(), release_outcome::unknown);
    redis.expect(del(same_as(token))).answers(yes());
    redis.expect(set(capture(token2)));
    lock.lock();
    EXPECT_NE(token, token2);
    redis.expect(del(same_as(token2))).answers(yes());
}

// extend() may have made the lease longer than the lock's own ttl. The release stays due for as long as the lease
// lasts.
TEST_F(Release, what_is_owed_of_an_extended_lease_is_owed_as_long_as_it_lasts) {
    redis.expect(extend_to("3600000", same_as(token))).answers(yes());
    ASSERT_TRUE(lock.extend(1h));
    redis.expect(del(same_as(token))).fails(errc::unreachable).after(1s);
    lock.unlock();
    redis.expect(del(same_as(token))).fails(errc::unreachable);
    redis.expect(del(same_as(token))).fails(errc::unreachable);
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unreachable);
    manual_clock::advance(11s);
    redis.expect(del(same_as(token))).answers(yes());
    redis.expect(set(capture(token2)));
    EXPECT_TRUE(lock.try_lock(ec));
    redis.expect_done();
    redis.expect(del(same_as(token2))).answers(yes());
}

// A release without a reply stays due until it has one. One that was refused stays due until the key has expired.
TEST_F(Release, a_refused_one_of_an_extended_lease_is_owed_as_long_as_it_lasts) {
    redis.expect(extend_to("3600000", same_as(token))).answers(yes());
    ASSERT_TRUE(lock.extend(1h));
    redis.expect(del(same_as(token))).answers(reply::error("NOPERM this user has no permissions"));
    lock.unlock();
    redis.expect(del(same_as(token))).answers(reply::error("NOPERM this user has no permissions"));
    EXPECT_FALSE(lock.try_lock(ec));
    manual_clock::advance(59min);
    redis.expect(del(same_as(token))).answers(yes());
    redis.expect(set(capture(token2)));
    EXPECT_TRUE(lock.try_lock(ec));
    redis.expect(del(same_as(token2))).answers(yes());
}

TEST_F(Release, the_outcome_of_an_earlier_hold_is_none_of_this_one) {
    redis.expect(del(same_as(token))).answers(yes());
    EXPECT_EQ(lock.release(), release_outcome::released);
    redis.expect(set(capture(token2)));
    lock.lock();
    redis.expect(del(same_as(token2))).fails(errc::unreachable).after(1s);
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    redis.expect(del(same_as(token2))).answers(yes()); // from the destructor
}

TEST_F(Release, after_a_silence_and_an_outage_a_missing_key_was_released_by_the_first_try) {
    redis.expect(del(same_as(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).fails(errc::unreachable);
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(gone());
    EXPECT_EQ(lock.release(ec), release_outcome::released);
}

TEST_F(Release, the_observer_hears_the_outcome_and_the_time_it_was_held) {
    manual_clock::advance(250ms);
    redis.expect(del(same_as(token))).answers(taken()).after(50ms);
    lock.release();
    EXPECT_EQ(notes.notes, (std::vector<std::string>{"acquired k 0ms 1", "released k 250ms 2"}));
}

TEST_F(Release, the_destructor_releases) {
    scripted_connection other;
    {
        blocking_lock scoped{other, "k", {.ttl = 10s}};
        other.expect(set(capture(token2)));
        scoped.lock();
        other.expect(del(same_as(token2))).answers(yes());
    }
    other.expect_done();
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(Release, the_destructor_of_a_lock_on_a_dead_server_tries_no_more_than_needed) {
    scripted_connection dead;
    {
        blocking_lock scoped{dead, "k", {.ttl = 10s}};
        dead.expect(set(capture(token2)));
        scoped.lock();
        dead.expect(del(same_as(token2))).fails(errc::unreachable);
        dead.expect(del(same_as(token2))).fails(errc::unreachable);
        dead.expect(del(same_as(token2))).fails(errc::unreachable); // as a debt
    }
    dead.expect_done();
    redis.expect(del(same_as(token))).answers(yes());
}

// The server may hang, and answer NOSCRIPT when nobody listens any more.
TEST_F(Release, the_destructor_repeats_a_failed_release_with_the_scripts_text) {
    scripted_connection other;
    {
        blocking_lock scoped{other, "k", {.ttl = 10s}};
        other.expect(set(capture(token2)));
        scoped.lock();
        other.expect(del(same_as(token2))).fails(errc::unknown_outcome);
        other.expect_any("EVAL").fails(errc::unreachable);
        scoped.unlock();
        other.expect_any("EVAL").answers(yes());
    }
    other.expect_done();
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(Release, the_destructor_tries_a_refused_release_twice_if_the_idle_stream_was_closed) {
    scripted_connection other;
    {
        blocking_lock scoped{other, "k", {.ttl = 10s}};
        other.expect(set(capture(token2)));
        scoped.lock();
        other.expect(del(same_as(token2))).answers(reply::error("NOREPLICAS not now"));
        scoped.unlock();
        other.expect_any("EVAL").fails(errc::unknown_outcome);
        other.expect_any("EVAL").fails(errc::unknown_outcome);
    }
    other.expect_done();
    redis.expect(del(same_as(token))).answers(yes());
}

// ---- deadlines

// As in an acquisition, the server gets a useful time to reply even if the caller does not want to wait.
TEST_F(Release, an_impatient_lock_still_gives_its_release_time_for_an_answer) {
    scripted_connection other;
    blocking_lock impatient{other, "k", {.ttl = 10s, .give_up_after = 0ms}};
    other.expect(set(any()));
    ASSERT_TRUE(impatient.try_lock());
    other.expect(del(any())).answers(yes());
    impatient.release();
    EXPECT_GE(other.calls().back().deadline, other.calls().back().at + 20ms);
    redis.expect(del(same_as(token))).answers(yes());
}

} // namespace
} // namespace distlock::test
