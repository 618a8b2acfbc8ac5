// SPDX-License-Identifier: MIT
//
// Which calls a lock makes to its watchdog, and when.
#include "engine/fake_renewer.hpp"
#include "engine/vocabulary.hpp"

#include <functional>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::test {
namespace {

using strings = std::vector<std::string>;

/// Calls `seen` during a notice, so that a test can check the state at that moment.
struct witness : note_taker {
    void acquired(std::string_view, duration, std::uint64_t) override { seen(); }
    void lost(std::string_view key, loss_reason why) override {
        note_taker::lost(key, why);
        seen();
    }
    void renewed(std::string_view key, duration remaining) override {
        note_taker::renewed(key, remaining);
        seen_renewed();
    }
    std::function<void()> seen = [] {};
    std::function<void()> seen_renewed = [] {};
};

class Watched : public lock_test {
protected:
    void acquire() {
        redis.expect(set(capture(token)));
        lock.lock();
        watchdog.log.clear();
    }
    /// Locks, and waits long enough that a renewal would lengthen the lease. Otherwise none is sent.
    void acquire_and_wait() {
        acquire();
        manual_clock::advance(4s);
    }
    void expect_release(reply answer = yes()) {
        redis.expect(del(same_as(token))).answers(std::move(answer)).meanwhile([this] {
            EXPECT_FALSE(watchdog.watches()) << "a renewal beside a release";
        });
    }
    static manual_clock::time_point at(manual_clock::duration time) { return manual_clock::start() + time; }

    fake_renewer watchdog;
    witness notes;
    scripted_connection redis;
    blocking_lock lock{redis, "k", {.ttl = 10s, .watchdog = &watchdog, .observe = &notes}};
};

// ---- acquiring

// Other lock libraries have got this wrong: an unlock ran before the renewal was registered.
TEST_F(Watched, case_21_is_registered_after_the_grant_and_before_its_owner_knows_of_it) {
    bool registered = false;
    notes.seen = [&] { registered = watchdog.watches(); };
    redis.expect(set(capture(token))).meanwhile([&] { EXPECT_FALSE(watchdog.watches()); });
    lock.lock();
    EXPECT_TRUE(registered);
    EXPECT_EQ(watchdog.log, strings{"add"});
    expect_release();
}

TEST_F(Watched, is_not_registered_without_a_grant) {
    expect_busy_and_asks(redis);
    EXPECT_FALSE(lock.try_lock(ec));
    redis.expect(set(any())).answers(reply::error("NOAUTH Authentication required."));
    EXPECT_FALSE(lock.try_lock(ec));
    redis.expect(set(any())).fails(errc::unreachable);
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(watchdog.log, strings{});
}

TEST_F(Watched, is_not_registered_for_a_grant_that_came_too_late) {
    redis.expect(set(capture(token))).after(9898ms);
    expect_release();
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::lease_too_short);
    EXPECT_EQ(watchdog.log, strings{});
}

TEST_F(Watched, a_watchdog_that_cannot_take_it_makes_the_lock_fail_and_the_token_is_given_back) {
    watchdog.fails = true;
    redis.expect(set(capture(token)));
    EXPECT_THROW(lock.lock(), std::system_error);
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_EQ(lock.token(), "");
    EXPECT_EQ(lock.lost(), loss_reason::none);
    watchdog.fails = false;
    redis.expect(del(same_as(token))).answers(yes()); // this token would block the next attempt
    redis.expect(set(capture(token2)));
    EXPECT_TRUE(lock.try_lock(ec));
    EXPECT_EQ(watchdog.log, (strings{"add fails", "add"}));
    redis.expect(del(same_as(token2))).answers(yes());
}

TEST_F(Watched, the_destructor_gives_that_token_back_at_the_latest) {
    {
        fake_renewer broken;
        broken.fails = true;
        blocking_lock other{redis, "k", {.ttl = 10s, .watchdog = &broken}};
        redis.expect(set(capture(token)));
        EXPECT_THROW((void)other.try_lock(ec), std::system_error) << "by either door";
        redis.expect(del(same_as(token))).answers(yes());
    }
    redis.expect_done();
}

// ---- releasing

TEST_F(Watched, is_removed_before_a_release_is_sent) {
    acquire();
    expect_release();
    EXPECT_EQ(lock.release(), release_outcome::released);
    EXPECT_EQ(watchdog.log, strings{"remove"});
}

TEST_F(Watched, is_removed_before_an_unlock_is_sent) {
    acquire();
    expect_release();
    lock.unlock();
    EXPECT_EQ(watchdog.log, strings{"remove"});
}

TEST_F(Watched, is_removed_before_an_unlock_is_sent_that_does_not_wait) {
    scripted_pipeline pipeline;
    pipelined_lock piped{pipeline, "k", {.ttl = 10s, .watchdog = &watchdog}};
    pipeline.expect(set(capture(token)));
    piped.lock();
    const word while_not_watched{"<token>",
                                 [this](std::string_view got) { return got == token && !watchdog.watches(); }};
    pipeline.expect(del(while_not_watched)).answers(yes());
    piped.unlock();
    EXPECT_EQ(pipeline.sent(), 2U);
}

TEST_F(Watched, is_forgotten_when_the_lock_goes_after_it_was_removed_and_released) {
    {
        blocking_lock other{redis, "k", {.ttl = 10s, .watchdog = &watchdog}};
        redis.expect(set(capture(token)));
        other.lock();
        redis.expect(del(same_as(token))).answers(yes()).meanwhile([this] { watchdog.log.emplace_back("release"); });
    }
    EXPECT_EQ(watchdog.log, (strings{"add", "remove", "release", "forget"}));
}

TEST_F(Watched, is_forgotten_by_a_lock_that_was_never_held) {
    {
        const blocking_lock other{redis, "k", {.ttl = 10s, .watchdog = &watchdog}};
    }
    EXPECT_EQ(watchdog.log, strings{"forget"});
}

TEST_F(Watched, is_watched_again_before_the_observer_hears_of_an_extension) {
    acquire();
    bool registered = false;
    notes.seen_renewed = [&] { registered = watchdog.watches(); };
    redis.expect(extend_to("10000", same_as(token))).answers(yes());
    EXPECT_TRUE(lock.extend());
    EXPECT_TRUE(registered);
    expect_release();
}

TEST_F(Watched, the_next_hold_is_renewed_with_its_own_token) {
    acquire();
    expect_release();
    lock.unlock();
    redis.expect(set(capture(token)));
    lock.lock();
    manual_clock::advance(4s);
    EXPECT_EQ(watchdog.renew(yes()),
              (strings{"EVALSHA", sha1_of(protocol::exclusive::extend_script), "1", "k", token, "10000"}));
    expect_release();
}

TEST_F(Watched, a_hold_that_ran_out_is_removed_before_the_next_attempt) {
    acquire();
    manual_clock::advance(10s);
    EXPECT_FALSE(lock.owns_lock());
    redis.expect(del(same_as(token))).answers(gone()).meanwhile([this] { EXPECT_FALSE(watchdog.watches()); });
    redis.expect(set(capture(token2))).meanwhile([this] { EXPECT_FALSE(watchdog.watches()); });
    lock.lock();
    EXPECT_TRUE(watchdog.watches());
    redis.expect(del(same_as(token2))).answers(yes());
}

// ---- extending by hand

TEST_F(Watched, is_paused_while_its_owner_extends) {
    acquire();
    redis.expect(extend_to("60000", same_as(token))).answers(yes()).meanwhile([this] {
        EXPECT_FALSE(watchdog.watches()) << "two extensions at once have no order";
    });
    EXPECT_TRUE(lock.extend(1min));
    EXPECT_EQ(watchdog.log, (strings{"remove", "add"}));
    EXPECT_EQ(watchdog.watched->due(), at(1min - 602ms + 102ms - 6666666666ns)) << "a third of the ttl before the end";
    expect_release();
}

TEST_F(Watched, goes_on_after_an_extension_that_failed) {
    acquire();
    redis.expect(extend_to("10000", same_as(token))).answers(reply::error("LOADING Redis is loading"));
    EXPECT_FALSE(lock.extend(ec));
    EXPECT_TRUE(watchdog.watches());
    redis.expect(extend_to("10000", same_as(token))).fails(errc::unreachable);
    EXPECT_FALSE(lock.extend(ec));
    EXPECT_TRUE(watchdog.watches());
    redis.expect(extend_to("10000", same_as(token))).fails(errc::unknown_outcome);
    redis.expect(extend_to("10000", same_as(token))).fails(errc::unknown_outcome);
    EXPECT_FALSE(lock.extend(ec));
    EXPECT_TRUE(watchdog.watches());
    expect_release();
}

TEST_F(Watched, does_not_go_on_after_an_extension_that_said_lost) {
    acquire();
    redis.expect(extend_to("10000", same_as(token))).answers(taken());
    EXPECT_FALSE(lock.extend(ec));
    EXPECT_EQ(watchdog.log, strings{"remove"});
    expect_release(taken());
}

TEST_F(Watched, tells_the_loss_of_a_lease_that_ended_while_its_owner_extended_it) {
    acquire();
    const auto stop = lock.stop_token();
    redis.expect(extend_to("10000", same_as(token))).fails(errc::unknown_outcome);
    redis.expect(extend_to("10000", same_as(token))).fails(errc::unknown_outcome).meanwhile([] {
        manual_clock::advance(11s);
    });
    EXPECT_FALSE(lock.extend(ec));
    ASSERT_TRUE(watchdog.watches());
    watchdog.tell();
    EXPECT_TRUE(stop.stop_requested());
    EXPECT_EQ(notes.notes, strings{"lost k 0ms 3"});
    expect_release();
}

TEST_F(Watched, being_told_of_the_loss_by_extend_its_owner_may_lock_again) {
    acquire();
    bool again = false;
    notes.seen = [&] {
        if (lock.lost() != loss_reason::none && !std::exchange(again, true)) {
            lock.lock();
        }
    };
    redis.expect(extend_to("10000", same_as(token))).answers(taken());
    redis.expect(del(same_as(token))).answers(taken());
    redis.expect(set(any()));
    lock.extend(ec);
    EXPECT_TRUE(lock.owns_lock());
    EXPECT_TRUE(watchdog.watches()) << "once";
    redis.expect(del(any())).answers(yes());
}

TEST_F(Watched, being_told_of_the_loss_by_unlock_its_owner_may_lock_again_and_keeps_that) {
    acquire();
    manual_clock::advance(11s);
    bool again = false;
    notes.seen = [&] {
        if (!std::exchange(again, true)) {
            lock.lock();
        }
    };
    redis.expect(del(same_as(token))).answers(gone());
    redis.expect(set(any()));
    lock.unlock();
    EXPECT_TRUE(lock.owns_lock());
    redis.expect(del(any())).answers(yes());
}

TEST_F(Watched, does_not_begin_for_an_extension_of_nothing) {
    EXPECT_FALSE(lock.extend(ec));
    EXPECT_EQ(watchdog.log, strings{});
}

// ---- results of renewals

TEST_F(Watched, a_renewal_lengthens_the_lease) {
    acquire_and_wait();
    EXPECT_EQ(watchdog.renew(yes()).back(), "10000");
    EXPECT_EQ(lock.valid_until(), at(14s - 102ms));
    watchdog.tell();
    EXPECT_EQ(notes.notes, strings{"renewed k 9898ms 0"});
    manual_clock::advance(9s);
    EXPECT_TRUE(lock.owns_lock());
    expect_release();
}

TEST_F(Watched, a_definite_no_stops_the_owner_and_what_is_left_is_released_all_the_same) {
    acquire_and_wait();
    const auto stop = lock.stop_token();
    watchdog.renew(taken());
    watchdog.tell();
    EXPECT_TRUE(stop.stop_requested());
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_EQ(lock.lost(), loss_reason::taken);
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_EQ(notes.notes, strings{"lost k 0ms 2"}) << "told once";
    expect_release(taken());
    EXPECT_EQ(lock.release(), release_outcome::taken);
}

TEST_F(Watched, its_owner_and_its_watchdog_tell_one_loss_once) {
    acquire_and_wait();
    watchdog.renew_in_vain(errc::unreachable);
    manual_clock::advance(10s);
    EXPECT_EQ(lock.lost(), loss_reason::unreachable);
    watchdog.tell();
    EXPECT_EQ(notes.notes, strings{"lost k 0ms 3"});
    EXPECT_EQ(watchdog.watched->due(), manual_clock::time_point::max());
    EXPECT_EQ(watchdog.watched->alarm(), manual_clock::time_point::max());
    expect_release();
}

TEST_F(Watched, being_told_of_the_loss_its_owner_may_end_the_hold) {
    acquire_and_wait();
    notes.seen = [&] {
        if (lock.lost() != loss_reason::none) {
            EXPECT_EQ(lock.release(ec), release_outcome::taken);
        }
    };
    expect_release(taken());
    watchdog.renew(taken());
    watchdog.tell();
    EXPECT_EQ(lock.token(), "");
    redis.expect_done();
}

TEST_F(Watched, an_unanswered_renewal_bounds_what_extend_promises) {
    acquire_and_wait();
    watchdog.renew_in_vain(errc::unknown_outcome);
    EXPECT_EQ(lock.valid_until(), at(10s - 102ms));
    redis.expect(extend_to("60000", same_as(token))).answers(yes());
    EXPECT_TRUE(lock.extend(1min));
    EXPECT_EQ(lock.valid_until(), at(4s + 10s - 102ms)) << "the late renewal may come after it";
    expect_release();
}

// ---- handing over

TEST_F(Watched, is_removed_by_detach_and_stays_so) {
    acquire();
    EXPECT_EQ(lock.detach(), token);
    EXPECT_EQ(watchdog.log, strings{"remove"});
}

TEST_F(Watched, stays_registered_when_detach_fails_because_a_renewal_is_unanswered) {
    acquire_and_wait();
    watchdog.renew_in_vain(errc::unknown_outcome);
    EXPECT_EQ(lock.detach(ec), "");
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_TRUE(watchdog.watches());
    expect_release();
}

TEST_F(Watched, can_be_detached_after_a_renewal_that_lacked_a_right) {
    acquire_and_wait();
    watchdog.renew(reply::error("ERR The user executing the script can't run this command or subcommand"));
    EXPECT_EQ(lock.detach(ec), token);
}

TEST_F(Watched, is_registered_by_adopt_when_the_answer_is_there) {
    redis.expect({"EVALSHA", sha1_of(protocol::exclusive::adopt_script), "2", "k", "k", "t", "10000", "0"})
        .answers(reply::array({reply::integer(10'000), reply::integer(0)}))
        .meanwhile([this] { EXPECT_FALSE(watchdog.watches()); });
    EXPECT_TRUE(lock.adopt("t"));
    EXPECT_EQ(watchdog.log, strings{"add"});
    manual_clock::advance(4s);
    EXPECT_EQ(watchdog.renew(yes())[4], "t");
    token = "t";
    expect_release();
}

TEST_F(Watched, an_adopt_that_failed_registers_nothing) {
    redis.expect_any("EVALSHA").answers(gone());
    EXPECT_FALSE(lock.adopt("t", ec));
    EXPECT_EQ(watchdog.log, strings{});
}

TEST_F(Watched, a_watchdog_that_cannot_take_an_adopted_lease_leaves_it_to_its_giver) {
    watchdog.fails = true;
    redis.expect_any("EVALSHA").answers(reply::array({reply::integer(10'000), reply::integer(0)}));
    EXPECT_THROW(lock.adopt("t"), std::system_error);
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_EQ(lock.token(), "");
    watchdog.fails = false;
    redis.expect_any("EVALSHA").answers(reply::array({reply::integer(10'000), reply::integer(0)}));
    EXPECT_TRUE(lock.adopt("t")) << "it may be called again";
    token = "t";
    expect_release();
}

// ---- eval_if_held

TEST_F(Watched, is_removed_when_eval_if_held_finds_the_lease_lost) {
    acquire();
    redis.expect_any("EVAL").answers(reply::error("DISTLOCKNOTHELD expired"));
    lock.eval_if_held("return 1", {}, {}, ec);
    EXPECT_EQ(ec, errc::not_held);
    EXPECT_EQ(watchdog.log, strings{"remove"});
    expect_release(gone());
}

TEST_F(Watched, stays_through_eval_if_held) {
    acquire();
    redis.expect_any("EVAL").answers(reply::integer(5)).meanwhile([this] { EXPECT_TRUE(watchdog.watches()); });
    EXPECT_TRUE(lock.eval_if_held("return 5").is_integer(5));
    EXPECT_EQ(watchdog.log, strings{});
    expect_release();
}

TEST_F(Watched, the_watchdog_looks_after_what_an_unanswered_command_may_have_left) {
    expect_busy_and_asks(redis);
    EXPECT_FALSE(lock.try_lock());
    for (const int unanswered : {0, 1}) {
        acquire_and_wait();
        watchdog.renew_in_vain(unanswered == 1 ? errc::unknown_outcome : errc::unreachable);
        expect_release();
        lock.unlock();
        EXPECT_EQ(watchdog.undos, unanswered);
    }
}

// It does not watch a lost lease any more, but one that has lost one of several keys still has the others.
TEST_F(Watched, the_watchdog_looks_after_the_release_of_a_lost_lease) {
    acquire();
    manual_clock::advance(10s);
    expect_release();
    lock.unlock();
    EXPECT_EQ(watchdog.undos, 1);
}

struct connection_to_a_cluster : scripted_connection {
    static constexpr bool is_our_cluster = true;
};
struct connection_over_sentinels : scripted_connection {
    static bool may_move() { return true; }
};

TEST_F(Watched, the_watchdog_looks_after_an_answered_undo_only_where_another_master_may_need_it) {
    const auto undos_over = [&]<class Conn>(Conn conn) {
        watchdog.undos = 0;
        conn.expect(set(capture(token))).after(10s); // too late to count
        conn.expect(del(same_as(token))).answers(yes());
        EXPECT_FALSE((plain_lock<Conn>{conn, "k", {.ttl = 10s, .watchdog = &watchdog}}.try_lock(ec)));
        return watchdog.undos;
    };
    EXPECT_EQ(undos_over(scripted_connection{}), 0);
    EXPECT_EQ(undos_over(connection_to_a_cluster{}), 1);
    EXPECT_EQ(undos_over(connection_over_sentinels{}), 1);
}

} // namespace
} // namespace distlock::test
