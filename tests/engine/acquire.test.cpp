// SPDX-License-Identifier: MIT
#include "engine/trusted_pipeline.hpp"
#include "engine/vocabulary.hpp"

#include <chrono>
#include <functional>
#include <limits>
#include <new>
#include <optional>
#include <stdexcept>
#include <stop_token>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::test {
namespace {

using seconds_d = std::chrono::duration<double>;

class Acquire : public lock_test {
protected:
    // The release that a blocking lock sends when it is destroyed while it holds `held`.
    void expect_release(const std::string& held) { redis.expect(del(same_as(held))).answers(yes()); }

    scripted_connection redis;
};

TEST_F(Acquire, is_one_set_and_validity_counts_from_before_the_send) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    manual_clock::advance(1s);
    redis.expect(set(capture(token))).after(300ms);
    lock.lock();
    EXPECT_TRUE(lock.owns_lock());
    EXPECT_EQ(lock.valid_until(), manual_clock::start() + 1s + 10s - 102ms);
    EXPECT_EQ(lock.remaining(), 10s - 102ms - 300ms);
    EXPECT_EQ(lock.token(), token);
    EXPECT_EQ(token.size(), 32U);
    expect_release(token);
}

// Other lock libraries have got this wrong: validity was counted from the first attempt.
TEST_F(Acquire, case_09_validity_counts_from_the_attempt_that_won) {
    blocking_lock lock{redis, "k", {.ttl = 10s}, {4s}};
    redis.expect(set(capture(token))).answers(reply::nil());
    redis.expect(ask()).answers(held_for(5000));
    redis.expect(set(capture(token2))).answers(reply::nil());
    redis.expect(ask()).answers(held_for(1000));
    redis.expect(set(capture(token3))).after(50ms);
    lock.lock();
    EXPECT_EQ(lock.valid_until(), manual_clock::start() + 8s + 10s - 102ms);
    EXPECT_NE(token, token2);
    EXPECT_NE(token2, token3);
    EXPECT_EQ(lock.token(), token3);
    expect_release(token3);
}

TEST_F(Acquire, the_token_carries_the_owners_label) {
    blocking_lock lock{redis, "k", {.ttl = 10s, .owner = "web 3"}};
    redis.expect(set(capture(token)));
    ASSERT_TRUE(lock.try_lock());
    EXPECT_EQ(token.substr(32), "|web 3");
    EXPECT_EQ(detail::owner_of(lock.token()), "web 3");
    expect_release(token);
}

TEST_F(Acquire, try_lock_is_false_for_busy_and_waits_for_nothing) {
    note_taker notes;
    blocking_lock lock{redis, "k", {.ttl = 10s, .observe = &notes}};
    redis.expect(set(any())).answers(reply::nil()).after(5ms);
    redis.expect(ask()).answers(held_for(60'000)).after(1ms);
    EXPECT_FALSE(lock.try_lock());
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_EQ(lock.token(), "");
    EXPECT_EQ(notes.notes, (std::vector<std::string>{"contended k 6ms 1"}));
}

TEST_F(Acquire, tells_the_observer_how_long_and_how_often) {
    note_taker notes;
    blocking_lock lock{redis, "k", {.ttl = 10s, .observe = &notes}, {40ms}};
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(5000));
    redis.expect(set(capture(token))).after(2ms);
    lock.lock();
    EXPECT_EQ(notes.notes, (std::vector<std::string>{"acquired k 42ms 2"}));
    expect_release(token);
    lock.release();
    EXPECT_EQ(notes.notes.back(), "released k 0ms 0");
}

TEST_F(Acquire, a_late_grant_is_given_back_and_not_believed) {
    blocking_lock lock{redis, "k", {.ttl = 1s}};
    redis.expect(set(capture(token), "1000")).after(988ms);
    redis.expect(del(same_as(token))).answers(yes());
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::lease_too_short);
    EXPECT_FALSE(lock.owns_lock());
}

TEST_F(Acquire, a_grant_with_a_moment_left_is_believed) {
    blocking_lock lock{redis, "k", {.ttl = 1s}};
    redis.expect(set(capture(token), "1000")).after(988ms - 1ns);
    EXPECT_TRUE(lock.try_lock(ec));
    EXPECT_EQ(lock.remaining(), 1ns);
    redis.expect(del(same_as(token))).answers(yes());
}

// ---- bounds of a wait

TEST_F(Acquire, try_lock_for_makes_its_last_attempt_at_the_deadline) {
    blocking_lock lock{redis, "k", {.ttl = 10s}, {400ms}};
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(60'000));
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(60'000));
    redis.expect(set(any())).answers(reply::nil());
    expect_busy_and_asks(redis);
    EXPECT_FALSE(lock.try_lock_for(1s, ec));
    EXPECT_FALSE(ec);
    EXPECT_EQ(redis.calls().back().at, manual_clock::start() + 1s);
}

TEST_F(Acquire, a_wait_that_is_not_positive_asks_once) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    const std::chrono::nanoseconds waits[]{0ns, -1ns, std::chrono::nanoseconds::min()};
    for (const auto wait : waits) {
        expect_busy_and_asks(redis);
        EXPECT_FALSE(lock.try_lock_for(wait, ec));
        EXPECT_FALSE(ec);
    }
    expect_busy_and_asks(redis);
    EXPECT_FALSE(lock.try_lock_until(manual_clock::start() - 1h, ec));
    expect_busy_and_asks(redis);
    EXPECT_FALSE(lock.try_lock_until(std::chrono::system_clock::now() - 1h, ec));
    EXPECT_EQ(manual_clock::elapsed(), 0ns);
}

TEST_F(Acquire, try_lock_until_a_time_of_the_lease_clock_waits_until_then) {
    blocking_lock lock{redis, "k", {.ttl = 10s}, {1h}};
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(60'000));
    expect_busy_and_asks(redis);
    EXPECT_FALSE(lock.try_lock_until(manual_clock::start() + 3s, ec));
    EXPECT_EQ(manual_clock::elapsed(), 3s);
}

TEST_F(Acquire, waits_that_overflow_are_refused_before_a_byte_is_sent) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    EXPECT_FALSE(lock.try_lock_for(std::chrono::hours::max(), ec));
    EXPECT_EQ(ec, errc::invalid_argument);
    EXPECT_FALSE(lock.try_lock_for(std::chrono::nanoseconds::max(), ec));
    EXPECT_EQ(ec, errc::invalid_argument);
    EXPECT_FALSE(lock.try_lock_for(seconds_d{std::numeric_limits<double>::quiet_NaN()}, ec));
    EXPECT_EQ(ec, errc::invalid_argument);
    EXPECT_FALSE(lock.try_lock_until(std::chrono::sys_time<std::chrono::hours>::max(), ec));
    EXPECT_EQ(ec, errc::invalid_argument);
    EXPECT_THROW(static_cast<void>(lock.try_lock_for(std::chrono::hours::max())), std::system_error);
    try {
        static_cast<void>(lock.try_lock_until(std::chrono::sys_time<std::chrono::hours>::max()));
        ADD_FAILURE() << "no exception";
    } catch (const std::system_error& error) {
        EXPECT_TRUE(std::string_view{error.what()}.starts_with("try_lock_until ")) << error.what();
    }
    EXPECT_TRUE(redis.calls().empty());
}

TEST_F(Acquire, bad_keys_and_options_are_refused_before_a_byte_is_sent) {
    const auto refuses = [this](std::string key, lock_options options) {
        try {
            const blocking_lock lock{redis, std::move(key), std::move(options)};
            return false;
        } catch (const std::system_error& error) {
            return error.code() == errc::invalid_argument;
        }
    };
    EXPECT_TRUE(refuses("", {}));
    EXPECT_TRUE(refuses(std::string(4097, 'k'), {}));
    EXPECT_TRUE(refuses("a:distlock.fence", {}));
    EXPECT_TRUE(refuses("k", {.ttl = 0ms}));
    EXPECT_TRUE(refuses("k", {.ttl = -1ms}));
    EXPECT_TRUE(refuses("k", {.ttl = 366 * 24h}));
    EXPECT_TRUE(refuses("k", {.owner = std::string(257, 'o')}));
    EXPECT_TRUE(refuses("k", {.give_up_after = -1ms}));
    EXPECT_FALSE(refuses("k", {}));
}

TEST_F(Acquire, a_negative_pause_is_refused) {
    EXPECT_THROW((blocking_lock{redis, "k", {.ttl = 10s}, {-1ms}}), std::system_error);
    auto policy = [](const retry::attempt&) { return -1ns; };
    plain_lock<scripted_connection, decltype(policy)> lock{redis, "k", {.ttl = 10s}, policy};
    expect_busy_and_asks(redis);
    lock.lock(ec);
    EXPECT_EQ(ec, errc::invalid_argument);
    EXPECT_TRUE(manual_clock::sleeps().empty());
}

TEST_F(Acquire, what_a_policy_throws_reaches_the_caller_and_leaves_nothing_behind) {
    auto policy = [](const retry::attempt&) -> retry::pause { throw std::runtime_error{"no more"}; };
    plain_lock<scripted_connection, decltype(policy)> lock{redis, "k", {.ttl = 10s}, policy};
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(60'000));
    EXPECT_THROW(lock.lock(ec), std::runtime_error);
    EXPECT_FALSE(lock.owns_lock());
}

TEST_F(Acquire, an_attempt_that_ends_with_an_exception_is_undone) {
    trusted_pipeline trusted;
    plain_lock<trusted_pipeline> lock{trusted, "k", {.ttl = 10s}};
    trusted.expect(set(capture(token))).meanwhile([] { throw std::bad_alloc{}; });
    EXPECT_THROW(lock.lock(ec), std::bad_alloc);
    EXPECT_EQ(trusted.entrusted, std::vector{token}) << "the lock may never be used again";
}

TEST_F(Acquire, an_undo_that_ends_with_an_exception_is_left_to_the_connection) {
    trusted_pipeline trusted;
    trusted.sends_at_once = true;
    plain_lock<trusted_pipeline> lock{trusted, "k", {.ttl = 10s}};
    trusted.expect(set(capture(token))).fails(errc::unknown_outcome);
    trusted.expect(del(any())).meanwhile([&] {
        trusted.sends_at_once = false;
        trusted.entrusted.clear();
        throw std::bad_alloc{};
    });
    EXPECT_THROW(lock.lock(ec), std::bad_alloc);
    EXPECT_EQ(trusted.entrusted, std::vector{token});
}

TEST_F(Acquire, lock_on_an_owner_is_a_deadlock_that_is_told_at_once) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token)));
    lock.lock();
    lock.lock(ec);
    EXPECT_EQ(ec, std::errc::resource_deadlock_would_occur);
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, std::errc::resource_deadlock_would_occur);
    EXPECT_FALSE(lock.try_lock_for(1s, ec));
    EXPECT_EQ(ec, std::errc::resource_deadlock_would_occur);
    EXPECT_NE(lock.last_error().find("each thread needs its own"), std::string::npos) << "the only cure for readers";
    EXPECT_THROW(lock.lock(), std::system_error);
    EXPECT_TRUE(lock.owns_lock());
    EXPECT_EQ(lock.token(), token);
    expect_release(token);
}

// Other lock libraries have got this wrong: what was left of an expired hold kept the same lock object from locking again.
TEST_F(Acquire, case_80_a_hold_that_ran_out_is_cleaned_up_before_the_next) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token)));
    lock.lock();
    manual_clock::advance(9898ms);
    redis.expect(del(same_as(token))).answers(yes());
    redis.expect(set(capture(token2)));
    lock.lock();
    EXPECT_NE(token, token2);
    EXPECT_EQ(lock.lost(), loss_reason::none) << "this hold is not lost";
    expect_release(token2);
}

TEST_F(Acquire, the_last_attempt_is_made_at_the_deadline) {
    blocking_lock lock{redis, "k", {.ttl = 10s}, {2s}};
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(60'000));
    redis.expect(set(capture(token)));
    EXPECT_TRUE(lock.try_lock_for(1s));
    EXPECT_EQ(manual_clock::elapsed(), 1s);
    expect_release(token);
}

TEST_F(Acquire, where_answers_take_long_the_last_attempt_is_answered_at_the_deadline) {
    blocking_lock lock{redis, "k", {.ttl = 10s}, {2s}};
    for (int i = 0; i < 2; ++i) {
        redis.expect(set(any())).answers(reply::nil()).after(100ms);
        redis.expect(ask()).answers(held_for(60'000));
    }
    EXPECT_FALSE(lock.try_lock_for(1s, ec));
    EXPECT_FALSE(ec);
    EXPECT_EQ(manual_clock::elapsed(), 1s);
}

TEST_F(Acquire, after_trouble_the_last_attempt_is_made_all_the_same) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(any())).answers(reply::nil()).after(100ms);
    redis.expect(ask()).answers(held_for(60'000));
    redis.expect(set(any())).fails(errc::unreachable).after(99ms);
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(60'000));
    EXPECT_FALSE(lock.try_lock_for(200ms, ec)) << "an outage may not be called busy, but this one is over";
    EXPECT_FALSE(ec);
}

TEST_F(Acquire, a_spinning_policy_does_not_sleep_and_a_yielding_one_yields) {
    plain_lock<scripted_connection, retry::spin> spins{redis, "k", {.ttl = 10s}};
    expect_busy_and_asks(redis);
    redis.expect(set(capture(token)));
    spins.lock();
    expect_release(token);
    spins.release();
    EXPECT_TRUE(manual_clock::sleeps().empty());
    plain_lock<scripted_connection, retry::yield> yields{redis, "k", {.ttl = 10s}};
    expect_busy_and_asks(redis);
    redis.expect(set(capture(token)));
    yields.lock();
    EXPECT_EQ(manual_clock::yields(), 1U);
    expect_release(token);
}

// ---- stop tokens

TEST_F(Acquire, a_stop_before_the_first_attempt_sends_nothing) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    std::stop_source stop;
    stop.request_stop();
    lock.lock(stop.get_token(), ec);
    EXPECT_EQ(ec, errc::cancelled);
    EXPECT_EQ(ec, std::errc::operation_canceled);
    EXPECT_FALSE(lock.try_lock_for(1s, stop.get_token(), ec));
    EXPECT_EQ(ec, errc::cancelled);
}

TEST_F(Acquire, a_stop_ends_a_pause) {
    blocking_lock lock{redis, "k", {.ttl = 10s}, {1h}};
    std::stop_source stop;
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(60'000));
    manual_clock::at(2s, [&stop] { stop.request_stop(); });
    lock.lock(stop.get_token(), ec);
    EXPECT_EQ(ec, errc::cancelled);
    EXPECT_EQ(manual_clock::elapsed(), 2s);
}

TEST_F(Acquire, a_grant_that_comes_with_the_stop_is_a_grant) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    std::stop_source stop;
    redis.expect(set(capture(token))).meanwhile([&stop] { stop.request_stop(); });
    lock.lock(stop.get_token(), ec);
    EXPECT_FALSE(ec);
    EXPECT_TRUE(lock.owns_lock());
    expect_release(token);
}

// Other lock libraries have got this wrong: the server may still run the command of a cancelled acquisition.
TEST_F(Acquire, case_16_a_stop_during_an_exchange_without_an_answer_cleans_up_first) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    std::stop_source stop;
    redis.expect(set(capture(token))).meanwhile([&stop] { stop.request_stop(); }).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(yes());
    lock.lock(stop.get_token(), ec);
    EXPECT_EQ(ec, errc::cancelled);
}

TEST_F(Acquire, a_stop_does_not_break_off_a_clean_up) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    std::stop_source stop;
    redis.expect(set(capture(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).fails(errc::unreachable);
    redis.expect(del(same_as(token))).answers(yes());
    manual_clock::at(1ms, [&stop] { stop.request_stop(); });
    lock.lock(stop.get_token(), ec);
    EXPECT_EQ(ec, errc::cancelled);
}

// errc::cancelled promises that nothing is left on the server.
TEST_F(Acquire, cancelled_without_a_confirmed_clean_up_is_unknown) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    std::stop_source stop;
    redis.expect(set(capture(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).fails(errc::unreachable);
    redis.expect(del(same_as(token))).fails(errc::unreachable);
    manual_clock::at(1ms, [&stop] { stop.request_stop(); });
    lock.lock(stop.get_token(), ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(yes()); // from the destructor
}

TEST_F(Acquire, a_stop_does_not_wait_for_a_clean_up_that_the_connection_sees_to) {
    trusted_pipeline conn;
    plain_lock<trusted_pipeline, retry::sleep> lock{conn, "k", {.ttl = 10s}};
    std::stop_source stop;
    conn.expect(set(capture(token))).meanwhile([&stop] { stop.request_stop(); }).times_out();
    lock.lock(stop.get_token(), ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(conn.entrusted, std::vector<std::string>{token});
}

TEST_F(Acquire, without_a_stop_the_clean_up_comes_first_and_no_pause_is_needed) {
    trusted_pipeline conn;
    conn.sends_at_once = true;
    plain_lock<trusted_pipeline, retry::sleep> lock{conn, "k", {.ttl = 10s}};
    conn.expect(set(capture(token))).fails(errc::unknown_outcome);
    conn.expect(del(same_as(token))).answers(gone());
    conn.expect(set(any()));
    lock.lock(ec);
    EXPECT_TRUE(lock.owns_lock());
    EXPECT_TRUE(manual_clock::sleeps().empty());
    conn.sends_at_once = false; // for the destructor
}

// ---- trouble

/// Several servers, of which some have granted what the others have not.
struct divided_servers : scripted_connection {
    reply ask(protocol::command& command, lease_clock::time_point deadline, std::error_code& ec) {
        return execute(command.argv(), deadline, ec);
    }
    bool left_parts() const noexcept { return true; }
};

TEST_F(Acquire, what_most_servers_refuse_for_good_is_not_tried_again_though_some_have_granted_it) {
    divided_servers conn;
    plain_lock<divided_servers> lock{conn, "k", {.ttl = 10s}};
    conn.expect(set(capture(token))).answers(reply::error("NOPERM this user has no permissions"));
    conn.expect(del(same_as(token))).answers(yes());
    lock.lock(ec);
    EXPECT_EQ(ec, errc::refused);
}

TEST_F(Acquire, asked_once_a_second_silence_is_unknown) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(gone());
    redis.expect(set(capture(token2))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token2))).answers(yes());
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Acquire, a_waiter_pauses_from_the_second_silence_on) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    for (int i = 0; i < 2; ++i) {
        redis.expect(set(capture(token))).fails(errc::unknown_outcome);
        redis.expect(del(same_as(token))).answers(gone());
    }
    redis.expect(set(capture(token2)));
    lock.lock();
    EXPECT_EQ(manual_clock::sleeps().size(), 1U);
    expect_release(token2);
}

TEST_F(Acquire, a_clean_up_that_takes_until_the_deadline_is_followed_by_no_attempt) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).fails(errc::unknown_outcome).after(900ms);
    redis.expect(del(same_as(token))).answers(yes()).after(100ms);
    EXPECT_FALSE(lock.try_lock_for(1s, ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Acquire, a_late_grant_that_could_not_be_given_back_is_not_called_given_back) {
    blocking_lock lock{redis, "k", {.ttl = 1s}};
    redis.expect(set(capture(token), "1000")).after(988ms);
    redis.expect(del(same_as(token))).fails(errc::unreachable);
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
    expect_release(token);
}

TEST_F(Acquire, a_waiter_tries_again_after_a_late_grant) {
    blocking_lock lock{redis, "k", {.ttl = 1s}};
    redis.expect(set(capture(token), "1000")).after(988ms);
    redis.expect(del(same_as(token))).answers(yes());
    redis.expect(set(capture(token2), "1000"));
    lock.lock();
    EXPECT_EQ(lock.token(), token2);
    expect_release(token2);
}

TEST_F(Acquire, nonsense_stays_a_protocol_error_when_its_clean_up_fails) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).answers(reply::status("QUEUED"));
    redis.expect(del(same_as(token))).fails(errc::unreachable);
    lock.lock(ec);
    EXPECT_EQ(ec, errc::protocol);
    expect_release(token);
}

// Faults 13, 14, 15 and 85 of other lock libraries. If the outcome of a SET is unknown, its token is released and never
// used again.
TEST_F(Acquire, case_13_a_wait_goes_on_after_a_lost_reply_with_another_token) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).fails(errc::unknown_outcome).after(1s);
    redis.expect(del(same_as(token))).answers(yes());
    redis.expect(set(capture(token2)));
    ASSERT_TRUE(lock.try_lock_for(5s, ec));
    EXPECT_NE(token, token2);
    EXPECT_EQ(lock.valid_until(), manual_clock::start() + 1s + 10s - 102ms);
    redis.expect(del(same_as(token2))).answers(yes());
}

TEST_F(Acquire, case_85_a_lost_reply_is_no_busy) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(yes());
    redis.expect(set(capture(token2)));
    ASSERT_TRUE(lock.try_lock(ec));
    EXPECT_NE(token, token2);
    EXPECT_EQ(lock.token(), token2);
    redis.expect(del(same_as(token2))).answers(yes());
}

TEST_F(Acquire, a_clean_up_that_is_not_confirmed_is_unknown_and_paid_before_the_next_attempt) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).fails(errc::unknown_outcome);
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
    redis.expect(del(same_as(token))).fails(errc::unreachable);
    redis.expect(del(same_as(token))).fails(errc::unreachable);
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unreachable) << "never false in an outage, and this call has sent nothing";
    redis.expect(del(same_as(token))).times_out();
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(yes());
    expect_busy_and_asks(redis);
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_FALSE(ec);
}

TEST_F(Acquire, a_debt_is_paid_by_the_destructor) {
    {
        blocking_lock lock{redis, "k", {.ttl = 10s}};
        redis.expect(set(capture(token))).fails(errc::unknown_outcome);
        redis.expect(del(same_as(token))).fails(errc::unknown_outcome);
        EXPECT_FALSE(lock.try_lock(ec));
        redis.expect(del(same_as(token))).answers(yes());
    }
    redis.expect_done();
    EXPECT_EQ(redis.calls().back().deadline - manual_clock::now(), 1s) << "a time-out would break the connection";
}

TEST_F(Acquire, a_debt_to_a_silent_server_is_paid_after_the_ttl_too) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).fails(errc::unknown_outcome);
    EXPECT_FALSE(lock.try_lock(ec));
    manual_clock::advance(10s);
    redis.expect(del(same_as(token))).answers(yes());
    expect_busy_and_asks(redis);
    EXPECT_FALSE(lock.try_lock(ec));
}

TEST_F(Acquire, a_clean_up_answered_by_nonsense_is_not_confirmed) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).answers(reply::status("PONG"));
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(redis.drops(), 1U);
    redis.expect(del(same_as(token))).answers(yes()); // from the destructor
}

TEST_F(Acquire, an_unreachable_server_is_told_apart_and_nothing_is_cleaned_up) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(any())).fails(errc::unreachable);
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unreachable);
}

// Otherwise the key would stay taken for its ttl, although the server can be reached.
TEST_F(Acquire, lock_finishes_its_last_undo_before_it_gives_up) {
    blocking_lock lock{redis, "k", {.ttl = 10s, .give_up_after = 4s}};
    redis.expect(set(capture(token))).fails(errc::unknown_outcome).after(3500ms);
    expect_release(token);
    redis.expect(set(capture(token2))).fails(errc::unknown_outcome).after(1s);
    redis.expect(del(same_as(token2))).fails(errc::unknown_outcome).after(100ms);
    redis.expect(del(same_as(token2))).answers(yes());
    lock.lock(ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(redis.steps_left(), 0U) << "the destructor may come much later";
}

TEST_F(Acquire, also_if_that_was_the_first_attempt_to_reach_the_server) {
    blocking_lock lock{redis, "k", {.ttl = 10s, .give_up_after = 4s}};
    redis.expect(set(any())).fails(errc::unreachable).after(3500ms);
    redis.expect(set(capture(token2))).fails(errc::unknown_outcome).after(1s);
    redis.expect(del(same_as(token2))).fails(errc::unknown_outcome).after(100ms);
    expect_release(token2);
    lock.lock(ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(redis.steps_left(), 0U);
}

TEST_F(Acquire, lock_gives_up_on_steadily_lost_answers_whose_undos_need_a_second_try) {
    blocking_lock lock{redis, "k", {.ttl = 10s, .give_up_after = 4s}, {1ms}};
    for (int i = 1; i <= 4; ++i) {
        redis.expect(set(any())).answers(reply::nil());
        if (i != 3) {
            redis.expect(ask()).answers(held_for(1000));
        }
        redis.expect(set(any())).fails(errc::unknown_outcome).after(1500ms);
        redis.expect(del(any())).fails(errc::unknown_outcome);
        redis.expect(del(any())).answers(yes());
    }
    for (int i = 0; i < 2; ++i) { // one is always repeated at once
        redis.expect(set(any())).fails(errc::unknown_outcome);
        redis.expect(del(any())).answers(yes());
    }
    lock.lock(ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Acquire, lock_goes_on_through_an_outage_and_gives_up_in_time) {
    blocking_lock lock{redis, "k", {.ttl = 10s, .give_up_after = 2s}};
    // Each refused attempt adds the next one to the script.
    std::function<void()> again = [&] {
        redis.expect(set(any())).fails(errc::unreachable).after(100ms).meanwhile([&] {
            if (manual_clock::elapsed() + 100ms < 2s) {
                again();
            }
        });
    };
    again();
    lock.lock(ec);
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_GE(manual_clock::elapsed(), 2s);
    EXPECT_LE(manual_clock::elapsed(), 2s + 500ms + 100ms);
    EXPECT_GT(redis.calls().size(), 3U);
}

// Faults 71 and 20 of other lock libraries.
TEST_F(Acquire, case_71_try_lock_for_is_never_false_in_an_outage) {
    blocking_lock lock{redis, "k", {.ttl = 10s}, {1s}};
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(60'000));
    redis.expect(set(any())).fails(errc::unreachable).after(2s);
    EXPECT_FALSE(lock.try_lock_for(3s, ec));
    EXPECT_EQ(ec, errc::unreachable);
}

TEST_F(Acquire, case_20_a_server_that_hangs_cannot_hold_a_wait) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).times_out();
    redis.expect(del(same_as(token))).times_out();
    EXPECT_FALSE(lock.try_lock_for(1s, ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_LE(manual_clock::elapsed(), 1s + 100ms);
    redis.expect(del(same_as(token))).times_out(); // from the destructor
}

TEST_F(Acquire, waits_for_sentinels_to_replace_a_master_that_cannot_save) {
    moving_connection through_sentinels;
    plain_lock<moving_connection> lock{through_sentinels, "k", {.ttl = 10s}};
    through_sentinels.expect(set(any())).answers(reply::error("MISCONF Redis is configured to save RDB snapshots"));
    through_sentinels.expect(set(capture(token)));
    through_sentinels.expect(del(same_as(token))).answers(yes());
    lock.lock(ec);
    EXPECT_TRUE(lock.owns_lock());
}

TEST_F(Acquire, a_server_that_cannot_save_is_an_outage_only_for_a_call_that_has_found_the_lock_busy) {
    const auto cannot_save = reply::error("MISCONF Redis is configured to save RDB snapshots");
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(any())).answers(reply::nil());
    redis.expect_any("EVALSHA").answers(reply::nil()); // who holds it
    redis.expect(set(any())).answers(cannot_save);
    redis.expect(set(any())).answers(cannot_save).after(10s);
    lock.lock(ec);
    EXPECT_EQ(ec, errc::refused);
    EXPECT_EQ(redis.calls().size(), 4U);

    redis.expect(set(any())).answers(cannot_save);
    lock.lock(ec);
    EXPECT_EQ(ec, errc::refused);
}

struct refusal {
    const char* text;
    bool passes;
    bool drops;
};

class Refused : public Acquire, public testing::WithParamInterface<refusal> {};

TEST_P(Refused, is_told_with_the_servers_words_or_waited_for) {
    const auto [text, passes, drops] = GetParam();
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(any())).answers(reply::error(text));
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_NE(lock.last_error().find(text), std::string::npos) << lock.last_error();
    EXPECT_EQ(redis.drops(), drops ? 1U : 0U);

    redis.expect(set(any())).answers(reply::error(text));
    if (passes) {
        redis.expect(set(capture(token)));
        redis.expect(del(same_as(token))).answers(yes());
    }
    lock.lock(ec);
    EXPECT_EQ(static_cast<bool>(ec), !passes);
    EXPECT_EQ(lock.owns_lock(), passes);
    EXPECT_EQ(manual_clock::sleeps().size(), passes ? 1U : 0U);
}

INSTANTIATE_TEST_SUITE_P(
    EveryError, Refused,
    testing::Values(refusal{"LOADING Redis is loading the dataset in memory", true, true},
                    refusal{"MASTERDOWN Link with MASTER is down", true, true},
                    refusal{"CLUSTERDOWN The cluster is down", true, false},
                    refusal{"BUSY Redis is busy running a script", true, false},
                    refusal{"TRYAGAIN Multiple keys request during rehashing of slot", true, false},
                    refusal{"NOREPLICAS Not enough good replicas to write.", true, false},
                    refusal{"ERR max number of clients reached", true, false},
                    refusal{"READONLY You can't write against a read only replica.", true, true},
                    refusal{"UNBLOCKED force unblock", true, true},
                    refusal{"MISCONF Redis is configured to save RDB snapshots", false, false},
                    refusal{"OOM command not allowed when used memory > 'maxmemory'.", false, false},
                    refusal{"MOVED 3999 127.0.0.1:6381", false, false},
                    refusal{"ASK 3999 127.0.0.1:6381", false, false},
                    refusal{"NOAUTH Authentication required.", false, false},
                    refusal{"WRONGPASS invalid username-password pair", false, false},
                    refusal{"NOPERM this user has no permissions", false, false},
                    refusal{"CROSSSLOT Keys in request don't hash to the same slot", false, false},
                    refusal{"DENIED Redis is running in protected mode", false, false},
                    refusal{"ERR syntax error", false, false}, refusal{"NOSCRIPT No matching script", false, false}),
    [](const auto& instance) {
        const std::string text = instance.param.text;
        auto name = text.substr(0, text.find(' '));
        return name == "ERR" ? "ERR_" + text.substr(4, 3) : name;
    });

TEST_F(Acquire, a_redirection_names_the_cure) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(any())).answers(reply::error("MOVED 3999 127.0.0.1:6381"));
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_TRUE(lock.last_error().ends_with(
        "MOVED 3999 127.0.0.1:6381 (a cluster needs a cluster_connection, or redis+cluster:// for a distlock::mutex)"))
        << lock.last_error();
}

TEST_F(Acquire, a_server_without_scripts_may_be_a_sentinel) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    const auto message_after = [&](const char* error) {
        redis.expect(set(any())).answers(reply::error(error));
        EXPECT_FALSE(lock.try_lock(ec));
        return lock.last_error();
    };
    EXPECT_TRUE(message_after("ERR unknown command 'EVAL'").ends_with("or redis+sentinel:// for a distlock::mutex)"));
    EXPECT_TRUE(message_after("ERR unknown command `EVAL`").ends_with("or redis+sentinel:// for a distlock::mutex)"));
    EXPECT_TRUE(message_after("NOPERM no 'eval' for you").ends_with("for you"));
}

TEST_F(Acquire, a_key_of_another_type_is_an_error_and_not_an_endless_wait) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    const auto wrong_type = [this] {
        redis.expect(set(any())).answers(reply::nil());
        redis.expect(ask()).answers(reply::error("WRONGTYPE Operation against a key holding the wrong kind of value"));
    };
    wrong_type();
    lock.lock(ec);
    EXPECT_EQ(ec, errc::refused);
    EXPECT_NE(lock.last_error().find("WRONGTYPE"), std::string::npos);
    wrong_type();
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::refused) << "nor a false";
}

TEST_F(Acquire, trouble_with_asking_for_the_holder_costs_only_the_knowledge) {
    std::vector<bool> known;
    auto policy = [&known](const retry::attempt& now) {
        known.push_back(now.holder_remaining.has_value());
        return 10ms;
    };
    plain_lock<scripted_connection, decltype(policy)> lock{redis, "k", {.ttl = 10s}, policy};
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(reply::error("NOPERM this user has no permissions to run the 'get' command"));
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(reply::status("PONG"));
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(700));
    redis.expect(set(capture(token)));
    lock.lock();
    EXPECT_EQ(known, (std::vector{false, false, false, true}));
    expect_release(token);
}

TEST_F(Acquire, the_question_for_the_holder_goes_by_its_text_where_the_script_is_not_known) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(no_script());
    redis.expect({"EVAL", std::string{protocol::holder::ask_script.text}, "1", "k"}).answers(held_for(9));
    redis.expect(set(capture(token)));
    lock.lock();
    expect_release(token);
}

TEST_F(Acquire, garbage_is_a_protocol_error_the_stream_is_dropped_and_the_token_taken_back) {
    for (const auto& nonsense :
         {reply::integer(1), reply::string("OK"), reply::status("ok"), reply::array({}), reply::status("QUEUED")}) {
        scripted_connection hostile;
        blocking_lock lock{hostile, "k", {.ttl = 10s}};
        hostile.expect(set(capture(token))).answers(nonsense);
        hostile.expect(del(same_as(token))).answers(gone());
        lock.lock(ec);
        EXPECT_EQ(ec, errc::protocol);
        EXPECT_EQ(hostile.drops(), 1U);
        EXPECT_FALSE(lock.owns_lock());
    }
}

TEST_F(Acquire, garbage_that_the_transport_has_seen_is_the_same) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).fails(errc::protocol);
    redis.expect(del(same_as(token))).answers(gone());
    lock.lock(ec);
    EXPECT_EQ(ec, errc::protocol);
}

TEST_F(Acquire, an_error_of_the_transports_own_may_mean_that_it_was_carried_out) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).fails(std::make_error_code(std::errc::connection_reset));
    redis.expect(del(same_as(token))).answers(yes());
    redis.expect(set(capture(token2)));
    ASSERT_TRUE(lock.try_lock(ec));
    redis.expect(del(same_as(token2))).answers(yes());
}

TEST_F(Acquire, an_error_of_the_transports_own_is_reported_as_an_unknown_outcome) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).fails(std::make_error_code(std::errc::connection_reset)).after(1s);
    expect_release(token);
    EXPECT_FALSE(lock.try_lock_for(1s, ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Acquire, the_token_of_an_attempt_that_throws_is_released_later) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).meanwhile([] { throw std::bad_alloc{}; });
    EXPECT_THROW(lock.lock(ec), std::bad_alloc);
    expect_release(token); // from the destructor
}

TEST_F(Acquire, unanswered_since_lasts_until_the_server_answers_or_the_call_returns) {
    constexpr auto never = lease_clock::time_point::max();
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    std::vector<lease_clock::time_point> seen;
    const auto look = [&] { seen.push_back(lock.unanswered_since()); };
    redis.expect(set(any())).fails(errc::unreachable).after(100ms);
    redis.expect(set(any())).answers(reply::nil()).meanwhile(look);
    redis.expect(ask()).answers(held_for(60'000)).meanwhile(look);
    redis.expect(set(any())).fails(errc::unreachable).after(1s);
    EXPECT_FALSE(lock.try_lock_for(1s, ec));
    look();
    EXPECT_EQ(seen, (std::vector{manual_clock::start(), never, never}));

    EXPECT_EQ(lock.unanswered_since(detail::of_failed_call{}), redis.calls().back().at);
    redis.expect(set(any())).answers(reply::nil());
    redis.expect(ask()).answers(held_for(60'000));
    EXPECT_FALSE(lock.try_lock());
    EXPECT_EQ(lock.unanswered_since(detail::of_failed_call{}), never);
}

TEST_F(Acquire, a_stopped_call_only_counts_as_failed_if_an_answer_was_well_overdue) {
    for (const auto silence : {99ms, 100ms}) {
        blocking_lock lock{redis, "k", {.ttl = 10s}};
        std::stop_source stop;
        const auto asked = manual_clock::now();
        redis.expect(set(any())).fails(errc::unreachable).after(silence).meanwhile([&] { stop.request_stop(); });
        lock.lock(stop.get_token(), ec);
        EXPECT_EQ(lock.unanswered_since(detail::of_failed_call{}),
                  silence == 99ms ? lease_clock::time_point::max() : asked);
    }
}

TEST_F(Acquire, a_call_that_is_stopped_after_a_failed_attempt_counts_as_failed_at_once) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    std::stop_source stop;
    redis.expect(set(any())).fails(errc::unreachable);
    redis.expect(set(any())).fails(errc::unreachable).meanwhile([&] { stop.request_stop(); });
    lock.lock(stop.get_token(), ec);
    EXPECT_EQ(ec, errc::cancelled);
    EXPECT_LT(manual_clock::elapsed(), 100ms);
    EXPECT_EQ(lock.unanswered_since(detail::of_failed_call{}), manual_clock::start());
}

TEST_F(Acquire, the_answer_of_a_very_distant_server_is_not_overdue_before_it_can_arrive) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(any())).answers(reply::nil()).after(450ms);
    redis.expect(ask()).answers(held_for(60'000));
    redis.expect(set(capture(token))).meanwhile([&] {
        EXPECT_EQ(lock.unanswered_since(), redis.calls().back().at + 600ms);
    });
    lock.lock();
    expect_release(token);
}

TEST_F(Acquire, unanswered_since_also_counts_the_release_of_an_earlier_attempt) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).fails(errc::unreachable);
    EXPECT_FALSE(lock.try_lock(ec));
    std::vector<lease_clock::time_point> seen;
    redis.expect(del(same_as(token))).answers(gone()).after(1s).meanwhile([&] {
        seen.push_back(lock.unanswered_since());
    });
    redis.expect(set(any())).answers(reply::nil()).meanwhile([&] { seen.push_back(lock.unanswered_since()); });
    redis.expect(ask()).answers(held_for(60'000));
    EXPECT_FALSE(lock.try_lock());
    EXPECT_EQ(seen, (std::vector{manual_clock::start(), manual_clock::start() + 1s}));
}

TEST_F(Acquire, an_old_token_is_released_again_if_the_stream_was_closed_while_it_was_idle) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    for (const auto report : {errc::unknown_outcome, errc::unreachable}) {
        redis.expect(set(capture(token))).fails(errc::unknown_outcome);
        redis.expect(del(same_as(token))).fails(errc::unreachable);
        EXPECT_FALSE(lock.try_lock(ec));
        redis.expect(del(same_as(token))).fails(report);
        redis.expect(del(same_as(token))).answers(gone());
        redis.expect(set(capture(token)));
        EXPECT_TRUE(lock.try_lock(ec)) << ec.message();
        expect_release(token);
        lock.unlock();
    }
}

TEST_F(Acquire, an_attempt_is_undone_after_the_error_of_a_proxy) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    for (const auto* const text :
         {"upstream failure", "ERR Connection timed out", "ERR Broken pipe", "ERR unknown", "ERR Host is down"}) {
        redis.expect(set(capture(token))).answers(reply::error(text));
        redis.expect(del(same_as(token))).answers(yes());
        EXPECT_FALSE(lock.try_lock(ec));
        EXPECT_EQ(ec, errc::refused);
    }
}

TEST_F(Acquire, a_wait_goes_on_after_the_error_of_a_proxy) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token))).answers(reply::error("upstream failure"));
    redis.expect(del(same_as(token))).answers(yes());
    redis.expect(set(capture(token))).answers(reply::status("OK"));
    lock.lock(ec);
    EXPECT_FALSE(ec);
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(Acquire, a_timed_wait_is_not_false_before_its_deadline) {
    blocking_lock lock{redis, "k", {.ttl = 10s}, {1h}};
    redis.expect(set(any())).answers(reply::nil()).after(150ms);
    redis.expect(ask()).answers(held_for(60'000));
    redis.expect(set(any())).answers(reply::nil()).after(100ms);
    redis.expect(ask()).answers(held_for(60'000));
    EXPECT_FALSE(lock.try_lock_for(1s));
    EXPECT_EQ(manual_clock::elapsed(), 1s);
}

TEST_F(Acquire, after_the_deadline_the_question_for_the_holder_takes_one_round_trip_at_most) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(any())).answers(reply::nil()).after(50ms);
    redis.expect({"EVAL", any(), "1", "k"}).answers(held_for(60'000));
    EXPECT_FALSE(lock.try_lock_for(30ms));
}

TEST_F(Acquire, a_long_pause_does_not_count_towards_giving_up) {
    blocking_lock lock{redis, "k", {.ttl = 10s, .give_up_after = 2s}, {1h}};
    expect_busy_and_asks(redis);
    redis.expect(set(any())).fails(errc::unreachable);
    redis.expect(set(capture(token)));
    lock.lock();
    expect_release(token);
}

// The server may delete an expired key a millisecond late.
TEST_F(Acquire, the_policy_gets_the_holders_remaining_time_with_a_margin_if_there_is_one) {
    using times = std::vector<std::optional<retry::nanoseconds>>;
    times told;
    auto policy = [&told](const retry::attempt& now) {
        told.push_back(now.holder_remaining);
        return 10ms;
    };
    plain_lock<scripted_connection, decltype(policy)> lock{redis, "k", {.ttl = 10s}, policy};
    for (const auto& holder : {held_for(700), held_for(-1), reply::array({reply::nil(), reply::integer(-2)}),
                               held_for(std::chrono::milliseconds::max().count())}) {
        redis.expect(set(any())).answers(reply::nil());
        redis.expect(ask()).answers(holder);
        redis.expect(set(capture(token)));
        lock.lock();
        expect_release(token);
        lock.unlock();
    }
    EXPECT_EQ(told, (times{702ms, std::nullopt, std::nullopt, std::nullopt}));
}

// ---- releases that are still due

TEST_F(Acquire, one_attempt_is_made_even_if_an_earlier_release_takes_until_the_deadline) {
    blocking_lock lock{redis, "k", {.ttl = 10s}};
    redis.expect(set(capture(token)));
    lock.lock();
    manual_clock::advance(10s);
    redis.expect(del(same_as(token))).answers(gone()).after(1s);
    redis.expect(set(capture(token2)));
    EXPECT_TRUE(lock.try_lock_for(1s, ec));
    expect_release(token2);
}

TEST_F(Acquire, a_repeated_clean_up_is_followed_by_an_attempt_only_if_there_is_time) {
    for (const bool in_time : {true, false}) {
        trusted_pipeline conn;
        plain_lock<trusted_pipeline> lock{conn, "k", {.ttl = 10s}};
        conn.expect(set(capture(token))).fails(errc::unknown_outcome);
        conn.expect(del(same_as(token))).fails(errc::unreachable);
        conn.expect(del(same_as(token))).answers(yes()).after(in_time ? 0s : 1s);
        if (in_time) {
            conn.expect(set(any()));
        }
        EXPECT_EQ(lock.try_lock_for(1s, ec), in_time);
        EXPECT_EQ(!ec, in_time);
    }
}

TEST_F(Acquire, the_holder_is_not_asked_for_while_a_release_is_due) {
    divided_servers conn;
    plain_lock<divided_servers> lock{conn, "k", {.ttl = 10s}};
    conn.expect(set(capture(token))).answers(reply::nil());
    conn.expect(del(same_as(token))).fails(errc::unreachable);
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
    conn.expect(del(same_as(token))).answers(yes()); // from the destructor
}

TEST_F(Acquire, an_unlock_is_repeated_if_the_next_attempt_finds_its_stream_broken) {
    scripted_pipeline conn;
    pipelined_lock lock{conn, "k", {.ttl = 10s}};
    conn.expect(set(capture(token)));
    lock.lock();
    conn.expect(del(same_as(token)));
    lock.unlock();
    conn.expect(set(any())).fails(errc::unreachable);
    EXPECT_FALSE(lock.try_lock(ec));
    conn.expect(del(same_as(token))).answers(yes()); // from the destructor
}

/// A lock over a connection that takes over releases.
class AcquireEntrusting : public lock_test {
protected:
    void lock_and_unlock(const reply& to_release) {
        redis.sends_at_once = true;
        redis.expect(set(capture(token)));
        lock.lock();
        redis.expect(del(same_as(token))).answers(to_release);
        lock.unlock();
    }

    std::stop_source stop;
    trusted_pipeline redis;
    plain_lock<trusted_pipeline> lock{redis, "k", {.ttl = 10s}};
};

TEST_F(AcquireEntrusting, a_server_that_cannot_save_is_an_outage_once_it_has_refused_our_release) {
    const auto cannot_save = reply::error("MISCONF Redis is configured to save RDB snapshots");
    redis.sends_at_once = true;
    plain_lock<trusted_pipeline> leader{redis, "k", {.ttl = 10s, .give_up_after = unlimited}};
    redis.expect(set(capture(token)));
    leader.lock();
    redis.expect(del(same_as(token))).answers(cannot_save);
    leader.unlock();
    redis.expect(set(any())).answers(cannot_save);
    redis.expect(del(same_as(token))).answers(cannot_save).after(11s);
    redis.expect(set(any())).answers(cannot_save); // the old key has expired by now
    redis.expect(set(capture(token2)));
    leader.lock(ec);
    EXPECT_TRUE(leader.owns_lock()) << ec.message();
    redis.expect(del(same_as(token2))).answers(yes());
}

TEST_F(AcquireEntrusting, a_call_that_is_stopped_from_the_start_still_releases_an_expired_hold) {
    redis.expect(set(capture(token)));
    lock.lock();
    manual_clock::advance(10s);
    stop.request_stop();
    redis.sends_at_once = true;
    redis.expect(del(same_as(token))).answers(gone());
    lock.lock(stop.get_token(), ec);
    EXPECT_EQ(ec, errc::cancelled);
}

TEST_F(AcquireEntrusting, after_a_stop_a_failed_clean_up_is_left_to_the_connection) {
    redis.sends_at_once = true;
    redis.expect(set(capture(token))).fails(errc::unknown_outcome);
    redis.expect(del(same_as(token))).fails(errc::unreachable).meanwhile([&] {
        stop.request_stop();
        redis.sends_at_once = false;
    });
    lock.lock(stop.get_token(), ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(redis.entrusted, std::vector{token});
}

TEST_F(AcquireEntrusting, a_stop_waits_for_the_clean_up_if_the_server_answers) {
    redis.sends_at_once = true;
    redis.expect(set(capture(token))).after(9'950ms).meanwhile([&] { stop.request_stop(); }); // too late to count
    redis.expect(del(same_as(token))).answers(yes());
    EXPECT_FALSE(lock.try_lock_for(1h, stop.get_token(), ec));
    EXPECT_EQ(ec, errc::cancelled);
    EXPECT_EQ(redis.received(), redis.sent());
}

TEST_F(AcquireEntrusting, the_next_attempt_reads_the_reply_to_an_unlock) {
    lock_and_unlock(taken());
    expect_busy_and_asks(redis);
    EXPECT_FALSE(lock.try_lock());
    EXPECT_EQ(lock.last_release(), release_outcome::taken);
}

TEST_F(AcquireEntrusting, an_attempt_that_is_not_sent_leaves_the_unlock_to_the_connection) {
    lock_and_unlock(yes());
    for (int i = 0; i < 2; ++i) {
        redis.expect(set(any())).fails(errc::unreachable);
        EXPECT_FALSE(lock.try_lock(ec));
        EXPECT_EQ(ec, errc::unreachable);
    }
}

} // namespace
} // namespace distlock::test
