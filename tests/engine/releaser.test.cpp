// SPDX-License-Identifier: MIT
#include "distlock/engine/releaser.hpp"

#include "engine/trusted_pipeline.hpp"
#include "engine/vocabulary.hpp"
#include "support/allocations.hpp"

#include <new>
#include <span>
#include <string>
#include <string_view>

namespace distlock::test {
namespace {

/// Tests the states of a release, and releases that are still due. The other files of this directory test, with whole
/// locks, what the replies mean.
class Releaser : public lock_test {
protected:
    using pipelined = detail::releaser<protocol::exclusive, scripted_pipeline, manual_clock>;

    static constexpr lease_clock::time_point deadline = manual_clock::start() + 1s;
    static constexpr lease_clock::time_point later = manual_clock::start() + 10s;

    void take(std::string mine) { it.take(mine, later, {}); }
    void owe(std::string mine, lease_clock::time_point until) {
        it.make_room();
        it.owe(mine, until);
        EXPECT_EQ(mine, "") << "taken over";
    }

    scripted_pipeline redis;
    detail::exchange<scripted_pipeline> way{redis};
    std::string key = "k";
    std::string text;
    protocol::exclusive exclusive;
    pipelined it{way, exclusive, key};
};

/// A releaser over another kind of connection. It has taken the token "t".
template <class Conn>
struct releaser_over {
    releaser_over() {
        std::string token = "t";
        releaser.take(token, manual_clock::now() + 10s, {});
    }

    Conn redis;
    detail::exchange<Conn> way{redis};
    std::string key = "k";
    protocol::exclusive exclusive;
    detail::releaser<protocol::exclusive, Conn, manual_clock> releaser{way, exclusive, key};
};

TEST_F(Releaser, takes_the_token_over) {
    std::string mine = "t";
    it.take(mine, later, {});
    EXPECT_EQ(mine, "");
    EXPECT_TRUE(it.unconfirmed());
    EXPECT_FALSE(it.posted());
    EXPECT_EQ(it.outcome(), release_outcome::unknown);
}

TEST_F(Releaser, an_older_token_does_not_come_back_with_the_next) {
    take("old");
    redis.expect(del("old")).answers(yes());
    it.send(deadline, ec, text);
    std::string mine = "new";
    it.take(mine, later, {});
    EXPECT_EQ(mine, "");
    redis.expect(del("new")).answers(gone());
    EXPECT_EQ(it.send(deadline, ec, text), release_outcome::expired);
}

TEST_F(Releaser, a_posted_release_may_have_got_past_a_proxy_that_reports_an_error) {
    take("t");
    redis.expect(del("t")).answers(reply::error("upstream failure"));
    ASSERT_TRUE(it.post(deadline));
    it.collect(deadline);
    redis.expect(del("t")).answers(gone());
    EXPECT_EQ(it.send(deadline, ec, text), release_outcome::released);
}

TEST_F(Releaser, settled_posted_unconfirmed) {
    EXPECT_FALSE(it.posted() || it.unconfirmed());
    take("t");
    redis.expect(del("t")).fails(errc::unknown_outcome);
    EXPECT_TRUE(it.post(deadline));
    EXPECT_TRUE(it.posted() && !it.unconfirmed());
    it.collect(deadline);
    EXPECT_TRUE(!it.posted() && it.unconfirmed());
    redis.expect(del("t")).answers(yes());
    EXPECT_EQ(it.send(deadline, ec, text), release_outcome::released);
    EXPECT_FALSE(it.posted() || it.unconfirmed());
}

TEST_F(Releaser, an_abandoned_release_is_a_debt_until_it_is_paid) {
    take("t");
    it.abandon(later);
    EXPECT_FALSE(it.unconfirmed());
    EXPECT_TRUE(it.owing());
    redis.expect(del("t")).fails(errc::unknown_outcome);
    EXPECT_FALSE(it.pay_debts(deadline, text));
    EXPECT_TRUE(it.owing());
    redis.expect(del("t")).answers(taken());
    EXPECT_TRUE(it.pay_debts(deadline, text));
    EXPECT_FALSE(it.owing());
}

TEST_F(Releaser, a_settled_release_is_no_debt) {
    it.abandon(later);
    EXPECT_FALSE(it.owing());
    take("t");
    redis.expect(del("t")).answers(yes());
    it.send(deadline, ec, text);
    it.abandon(later);
    EXPECT_FALSE(it.owing());
}

TEST_F(Releaser, every_debt_is_paid_and_what_is_over_costs_nothing) {
    owe("t1", later);
    owe("t2", manual_clock::now());
    owe("t3", later);
    redis.expect(del("t3")).answers(gone());
    redis.expect(del("t1")).answers(taken());
    EXPECT_TRUE(it.pay_debts(deadline, text));
    EXPECT_FALSE(it.owing());
}

TEST_F(Releaser, a_silent_server_may_still_run_what_is_over) {
    owe("t", deadline);
    redis.expect(del("t")).fails(errc::unknown_outcome);
    EXPECT_FALSE(it.pay_debts(deadline, text));
    manual_clock::advance(1h);
    redis.expect(del("t")).answers(yes());
    EXPECT_TRUE(it.pay_debts(manual_clock::now() + 1s, text));
    EXPECT_FALSE(it.owing());
}

TEST_F(Releaser, a_refusal_of_any_kind_keeps_the_debt) {
    owe("t", later);
    for (const auto* passing : {"LOADING Redis is loading", "READONLY You can't write", "BUSY Redis is busy",
                                "NOPERM this user has no permissions"}) {
        redis.expect(del("t")).answers(reply::error(passing));
        EXPECT_FALSE(it.pay_debts(deadline, text)) << passing;
        EXPECT_TRUE(it.owing());
    }
}

TEST_F(Releaser, nonsense_pays_no_debt) {
    owe("t", later);
    redis.expect(del("t")).answers(reply::status("PONG"));
    EXPECT_FALSE(it.pay_debts(deadline, text));
    EXPECT_TRUE(it.owing());
    EXPECT_EQ(redis.drops(), 1U);
}

TEST_F(Releaser, can_forget) {
    owe("t", later);
    take("t2");
    it.forget_everything();
    EXPECT_FALSE(it.owing() || it.posted() || it.unconfirmed());
}

TEST_F(Releaser, asks_twice_and_no_more_where_no_answer_comes) {
    take("t");
    redis.expect(del("t")).fails(errc::unknown_outcome);
    redis.expect(del("t")).fails(errc::unknown_outcome);
    EXPECT_EQ(it.send(deadline, ec, text), release_outcome::unknown);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_TRUE(it.unconfirmed());
}

TEST_F(Releaser, reports_the_transports_error_and_its_text) {
    take("t");
    redis.expect(del("t")).fails(errc::protocol);
    redis.expect(del("t")).fails(errc::protocol);
    it.send(deadline, ec, text);
    EXPECT_EQ(ec, errc::protocol);
    EXPECT_EQ(text, "scripted");
}

// ---- a key that is gone counts as released if an earlier try may have deleted it

TEST_F(Releaser, an_unanswered_try_still_counts_after_a_refused_one) {
    take("t");
    redis.expect(del("t")).fails(errc::unknown_outcome);
    redis.expect(del("t")).answers(reply::error("BUSY Redis is busy"));
    redis.expect(del("t")).answers(gone());
    for (int i = 0; i < 3; ++i) {
        it.post(deadline);
        it.collect(deadline);
    }
    EXPECT_EQ(it.outcome(), release_outcome::released);
}

TEST_F(Releaser, a_try_that_broke_off_while_it_was_sent_counts) {
    struct breaking : scripted_pipeline {
        void send(std::span<const std::string_view>, lease_clock::time_point, std::error_code& error) {
            error = errc::unknown_outcome;
        }
    };
    releaser_over<breaking> its;
    EXPECT_FALSE(its.releaser.post(deadline));
    its.redis.expect(del("t")).answers(gone());
    EXPECT_EQ(its.releaser.send(deadline, ec, text), release_outcome::released);
}

TEST_F(Releaser, an_entrusted_try_counts_even_if_it_was_not_sent_yet) {
    releaser_over<trusted_pipeline> its;
    EXPECT_TRUE(its.releaser.post(deadline));
    its.redis.expect(del("t")).answers(gone());
    EXPECT_EQ(its.releaser.send(deadline, ec, text), release_outcome::released);
}

TEST_F(Releaser, an_entrusted_try_counts_even_if_it_was_refused) {
    releaser_over<trusted_pipeline> its;
    its.redis.sends_at_once = true;
    its.redis.expect(del("t")).answers(reply::error("BUSY Redis is busy"));
    its.releaser.post(deadline);
    its.releaser.collect(deadline);
    its.redis.expect(del("t")).answers(gone());
    EXPECT_EQ(its.releaser.send(deadline, ec, text), release_outcome::released);
}

// ---- debts that outlive a call

struct takes_releases : scripted_connection {
    static constexpr bool can_hand_over = true;
    void hand_over(protocol::command& release) {
        std::error_code ignored;
        execute(release.argv(), {}, ignored);
    }
};

TEST_F(Releaser, hands_its_debts_over_to_a_transport_that_takes_them) {
    releaser_over<takes_releases> its;
    its.releaser.abandon(later);
    its.redis.expect(del("t"));
    its.releaser.entrust_debts(deadline);
    EXPECT_FALSE(its.releaser.owing());
}

TEST_F(Releaser, repeats_a_release_that_was_not_sent_only_if_that_was_known_at_once_and_time_is_left) {
    const auto calls_needed = [&](std::chrono::milliseconds takes, std::chrono::milliseconds left) {
        releaser_over<scripted_connection> its;
        its.redis.expect(del("t")).fails(errc::unreachable).after(takes);
        its.redis.expect(del("t")).answers(yes());
        int sends = 1;
        while (its.releaser.send(manual_clock::now() + left, ec, text) != release_outcome::released && sends < 3) {
            ++sends;
        }
        return sends;
    };
    EXPECT_EQ(calls_needed(99ms, 1s), 1);
    EXPECT_EQ(calls_needed(100ms, 1s), 2);
    EXPECT_EQ(calls_needed(49ms, 50ms), 1);
    EXPECT_EQ(calls_needed(50ms, 50ms), 2);
}

TEST_F(Releaser, leaves_a_release_that_was_not_sent_to_a_transport_that_goes_on_trying) {
    releaser_over<takes_releases> its;
    its.redis.expect(del("t")).fails(errc::unreachable);
    EXPECT_EQ(its.releaser.send(deadline, ec, text), release_outcome::unknown);
    EXPECT_EQ(ec, errc::unknown_outcome);
}

TEST_F(Releaser, a_repeated_release_brings_its_script_along_if_the_connection_cannot_repeat_it) {
    releaser_over<scripted_connection> its;
    std::string attempt = "t";
    its.releaser.make_room();
    its.releaser.owe(attempt, later);
    its.redis.expect(by_sha1(protocol::exclusive::release_script, "t")).fails(errc::unreachable);
    its.redis.expect(by_text(protocol::exclusive::release_script, "t")).answers(gone());
    EXPECT_FALSE(its.releaser.pay_debts(later, text));
    EXPECT_TRUE(its.releaser.pay_debts(later, text));
}

TEST_F(Releaser, only_the_first_try_to_pay_a_debt_is_entrusted) {
    releaser_over<trusted_pipeline> its;
    its.redis.sends_at_once = true;
    its.releaser.abandon(later);
    its.redis.expect(by_text(protocol::exclusive::release_script, "t")).fails(errc::unknown_outcome);
    EXPECT_FALSE(its.releaser.pay_debts(deadline, text));
    EXPECT_EQ(its.redis.entrusted.size(), 1U);
    its.redis.expect(by_sha1(protocol::exclusive::release_script, "t")).answers(gone());
    EXPECT_TRUE(its.releaser.pay_debts(deadline, text));
    EXPECT_EQ(its.redis.entrusted.size(), 1U);
}

TEST_F(Releaser, a_debt_is_not_entrusted_again_when_the_caller_gives_up) {
    releaser_over<trusted_pipeline> its;
    its.releaser.abandon(later);
    EXPECT_FALSE(its.releaser.pay_debts(deadline, text));
    its.releaser.entrust_debts(deadline);
    EXPECT_EQ(its.redis.entrusted.size(), 1U);
    EXPECT_FALSE(its.releaser.owing());
}

/// Has left the releases of "t" and then "u" to its connection.
struct releaser_that_gave_up : releaser_over<trusted_pipeline> {
    explicit releaser_that_gave_up(lease_clock::time_point until) {
        releaser.abandon(until);
        releaser.entrust_debts(until);
        std::string attempt = "u";
        releaser.make_room();
        releaser.owe(attempt, until);
        releaser.entrust_debts(until);
    }
};

// A release that finds another token writes nothing, so it gets through where the one that matters is refused.
TEST_F(Releaser, confirms_every_debt_that_it_has_left_to_the_connection_however_old) {
    releaser_that_gave_up its{later};
    manual_clock::advance(1h);
    const auto soon = manual_clock::now() + 1s;
    its.redis.expect(del("u")).answers(taken());
    its.redis.expect(del("t")).answers(reply::error("NOREPLICAS Not enough good replicas to write."));
    EXPECT_EQ(its.releaser.confirm_debts(soon, text), errc::refused);
    its.redis.expect(del("t")).fails(errc::unreachable);
    EXPECT_EQ(its.releaser.confirm_debts(soon, text), errc::unknown_outcome);
    its.redis.expect(del("t")).answers(yes());
    EXPECT_FALSE(its.releaser.confirm_debts(soon, text));
    EXPECT_FALSE(its.releaser.confirm_debts(soon, text));
}

TEST_F(Releaser, forgets_those_debts_after_a_grant_or_once_they_have_expired_on_a_server_that_answers) {
    releaser_that_gave_up granted{later};
    granted.releaser.key_was_free();
    EXPECT_FALSE(granted.releaser.has_sent("u"));
    releaser_that_gave_up busy{later};
    busy.releaser.forget_expired();
    EXPECT_TRUE(busy.releaser.has_sent("u"));
    manual_clock::advance(10s);
    busy.releaser.forget_expired();
    EXPECT_FALSE(busy.releaser.has_sent("u"));
}

/// As a cluster, whose execute() finds the next master if the old one is gone.
struct waiting_for_releases : scripted_pipeline {
    static constexpr bool is_our_cluster = true;
};

TEST_F(Releaser, an_attempt_is_not_posted_behind_a_release_that_the_transport_has_waited_for) {
    waiting_for_releases conn;
    plain_lock<waiting_for_releases> lock{conn, "k", {.ttl = 10s}};
    for (int i = 0; i < 2; ++i) {
        conn.expect(set(capture(token)));
        lock.lock();
        conn.expect(del(same_as(token))).answers(yes()).after(5ms);
        lock.unlock();
    }
    EXPECT_EQ(conn.calls()[2].at - conn.calls()[1].at, 5ms);
}

TEST_F(Releaser, without_memory_for_a_debt_the_release_stays_unconfirmed) {
    if (!allocations_are_ours) {
        GTEST_SKIP() << "the sanitizer has its own operator new";
    }
    take("t");
    const auto abandon = [this] {
        const failing_allocation first{1};
        it.abandon(later);
    };
    EXPECT_THROW(abandon(), std::bad_alloc);
    EXPECT_TRUE(it.unconfirmed());
}

} // namespace
} // namespace distlock::test
