// SPDX-License-Identifier: MIT
//
// The watchdog's loop in virtual time. All times count from the start of the test.
#include "distlock/engine/renewal_rounds.hpp"

#include "engine/lockstep_clock.hpp"
#include "engine/scheduled_lease.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <deque>
#include <functional>
#include <map>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::test::of_renewal_rounds {
namespace {

using namespace std::chrono_literals;
using detail::removal;
using std::chrono::milliseconds;
using time_point = lease_clock::time_point;
using strings = std::vector<std::string>;
using times = std::vector<milliseconds::rep>;

constexpr milliseconds hangs = 1h;

milliseconds::rep elapsed_ms() { return manual_clock::elapsed() / 1ms; }
std::string with_time(const std::string& what) { return what + " at " + std::to_string(elapsed_ms()); }
void run_until(milliseconds time) { lockstep_clock::sleep_until(manual_clock::start() + time); }

/// Confirms each renewal after the delay of its token, and records when it is called.
struct timed_server {
    reply execute(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec) {
        const std::string token{argv[4]};
        renewals.push_back(with_time(token));
        limits.push_back((deadline - lockstep_clock::now()) / 1ms);
        const auto answered = lockstep_clock::now() + delays[token];
        const std::stop_callback<void (*)()> on_stop{hears_stops ? *stop : std::stop_token{},
                                                     lockstep_clock::wake_the_other};
        lockstep_clock::sleep_until(std::min(answered, deadline));
        if (lockstep_clock::now() < answered) {
            ec = failure;
            return {};
        }
        return reply::integer(1);
    }
    void obey(const std::stop_token* which) { stop = which; }

    bool may_move() const { return has_sentinels; }
    bool has_moved(time_point until) {
        look_limits.push_back((until - lockstep_clock::now()) / 1ms);
        EXPECT_FALSE(lockstep_clock::is_locked);
        looks.push_back(elapsed_ms());
        return std::exchange(has_new_master, false);
    }
    bool settle_releases(time_point until) {
        EXPECT_FALSE(lockstep_clock::is_locked);
        settlings.push_back(elapsed_ms());
        settling_limits.push_back((until - lockstep_clock::now()) / 1ms);
        return settles;
    }

    std::map<std::string, milliseconds> delays;
    errc failure = errc::unknown_outcome; // if the delay is too long
    bool hears_stops = true;
    bool has_sentinels = false;
    bool has_new_master = false;
    bool settles = true;

    strings renewals;
    times limits; // how long each renewal was allowed to take
    times looks, look_limits, settlings, settling_limits;
    const std::stop_token* stop = nullptr;
};

struct timed_observer : observer {
    void renewed(std::string_view, duration) override { note("renewed"); }
    void endangered(std::string_view, duration) override { note("endangered"); }
    void lost(std::string_view, loss_reason) override { note("lost"); }
    void note(const char* what) {
        EXPECT_FALSE(lockstep_clock::is_locked);
        notes.push_back(with_time(what));
        meanwhile();
    }
    strings notes;
    std::function<void()> meanwhile = [] {};
};

struct one_timed_server : timed_server {
    static constexpr bool has_one_server = true;
};

template <class Server, class Clock = lockstep_clock>
struct rounds_over {
    rounds_over() {
        manual_clock::reset();
        lockstep_clock::start([this] { rounds.run(); });
    }
    ~rounds_over() { stop(); }

    void stop() {
        rounds.stop();
        lockstep_clock::join();
    }
    /// Adds a lease that is granted now. With the default ttl it is due in 10 s.
    scheduled_renewal& add(std::string token, lock_options options = {}) {
        auto& made = leases.emplace_back(std::move(token), lockstep_clock::now(), std::move(options)).renewal;
        rounds.add(made);
        return made;
    }
    void remove(scheduled_renewal& one) { rounds.remove(one, true, removal::release); }
    void forget(scheduled_renewal& one) { rounds.remove(one, true, removal::destruction); }

    Server server;
    timed_observer owner;
    std::deque<scheduled_lease> leases;
    renewal_rounds<Server, Clock> rounds{server};
};
using running_rounds = rounds_over<timed_server>;

class RenewalRounds : public testing::Test, public running_rounds {};
class RenewalRoundsToOneServer : public testing::Test, public rounds_over<one_timed_server> {};

// ---- the schedule

TEST_F(RenewalRounds, renew_a_lease_after_each_third_of_its_ttl_until_it_is_removed) {
    auto& a = add("a", {.observe = &owner});
    run_until(25s);
    remove(a);
    run_until(1h);
    EXPECT_EQ(server.renewals, (strings{"a at 10000", "a at 20000"}));
    EXPECT_EQ(owner.notes, (strings{"renewed at 10000", "renewed at 20000"}));
    const auto count = rounds.counters();
    EXPECT_EQ(count.rounds, 2U);
    EXPECT_EQ(count.renewals, 2U);
    EXPECT_EQ(count.losses, 0U);
    EXPECT_EQ(count.longest_delay, 0ns);
}

TEST_F(RenewalRounds, are_woken_only_for_a_lease_that_is_due_before_all_others) {
    add("a");
    run_until(0s);
    const int before = lockstep_clock::notifications;
    add("b");
    EXPECT_EQ(lockstep_clock::notifications, before);
    add("c", {.ttl = 3s});
    run_until(1s);
    EXPECT_EQ(server.renewals, strings{"c at 1000"});
}

TEST_F(RenewalRounds, renew_a_lease_a_little_early_but_only_together_with_one_that_is_due) {
    server.delays["b"] = 5ms;
    add("a", {.ttl = 3s});
    run_until(100ms); // a thirtieth of the ttl
    add("b", {.ttl = 3s});
    run_until(101ms);
    add("c", {.ttl = 3s});
    run_until(1500ms);
    EXPECT_EQ(server.renewals, (strings{"a at 1000", "b at 1000", "c at 1101"}));
}

TEST_F(RenewalRounds, never_renew_more_than_a_second_early) {
    add("a", {.ttl = 300s});
    add("b", {.ttl = 303s});
    add("c", {.ttl = 303s + 3ms});
    run_until(150s);
    EXPECT_EQ(server.renewals, (strings{"a at 100000", "b at 100000", "c at 101001"}));
}

TEST_F(RenewalRounds, send_256_renewals_at_most_in_one_round) {
    for (int i = 0; i < 256; ++i) {
        add("a");
    }
    run_until(10s);
    EXPECT_EQ(rounds.counters().rounds, 1U);
    add("b");
    run_until(20s);
    EXPECT_EQ(rounds.counters().rounds, 1U + 2U);
    EXPECT_EQ(rounds.counters().renewals, 256U + 257U);
}

TEST_F(RenewalRounds, count_how_late_a_renewal_was) {
    server.delays["a"] = 300ms;
    add("a", {.ttl = 3s});
    run_until(200ms);
    add("b", {.ttl = 3s});
    run_until(1500ms);
    EXPECT_EQ(rounds.counters().longest_delay, 100ms);
}

// ---- a server that hangs

TEST_F(RenewalRounds, tell_of_danger_and_loss_on_time_while_the_server_hangs) {
    server.delays["a"] = hangs;
    add("a", {.ttl = 3s, .danger_zone = 1s, .observe = &owner});
    run_until(1h);
    EXPECT_EQ(owner.notes, (strings{"endangered at 1968", "lost at 2968"}));
    EXPECT_EQ(rounds.counters().losses, 1U);
    EXPECT_EQ(rounds.counters().registered, 0U);
}

TEST_F(RenewalRounds, wait_for_a_reply_for_half_of_what_is_left_of_the_lease) {
    add("a", {.ttl = 3s});
    run_until(1s);
    EXPECT_EQ(server.limits, times{1968 / 2});
}

TEST_F(RenewalRoundsToOneServer, wait_for_a_reply_for_all_that_is_left_of_the_lease) {
    server.delays["a"] = 500ms;
    add("a", {.ttl = 1200ms});
    run_until(950ms);
    EXPECT_EQ(rounds.counters().renewals, 1U);
}

TEST_F(RenewalRounds, wait_longer_while_the_server_is_slow) {
    server.delays["a"] = 1200ms;
    add("a");
    run_until(15s);
    server.delays["a"] = 0ms;
    run_until(35s);
    EXPECT_EQ(server.limits, (times{1000, 2000, 2400, 1000}));
}

TEST_F(RenewalRounds, end_a_long_wait_for_a_new_lease_that_is_due_much_earlier) {
    server.delays["a"] = hangs;
    add("a");
    run_until(15s); // the third try, which has four seconds
    add("b", {.ttl = 1500ms});
    run_until(16s);
    EXPECT_EQ(std::ranges::count(server.renewals, "b at 15500"), 1);
}

TEST_F(RenewalRounds, a_stream_of_short_leases_does_not_end_every_renewal_of_a_long_one) {
    server.delays["a"] = 70ms;
    add("a", {.observe = &owner});
    for (auto time = 10'010ms; time < 12s; time += 20ms) {
        run_until(time);
        remove(add("b", {.ttl = 800ms}));
    }
    EXPECT_EQ(owner.notes.size(), 1U);
}

TEST_F(RenewalRounds, a_lease_that_comes_overdue_but_has_time_does_not_end_the_renewals_of_others) {
    server.delays["a"] = 70ms;
    add("a", {.observe = &owner});
    run_until(10'010ms);
    rounds.add(leases.emplace_back("b", lockstep_clock::now() - 20s, lock_options{}).renewal);
    run_until(12s);
    EXPECT_EQ(owner.notes, strings{"renewed at 10070"});
}

TEST_F(RenewalRounds, a_lease_that_has_delayed_others_gets_its_turn_even_if_they_are_always_due) {
    server.delays = {{"a", hangs}, {"b", 100ms}};
    add("a", {.observe = &owner});
    for (auto time = 1500ms; time < 7s; time += 90ms) {
        run_until(time);
        add("b");
    }
    run_until(11'100ms);
    server.delays["a"] = 0ms;
    run_until(15'500ms);
    EXPECT_EQ(owner.notes.size(), 1U);
}

TEST_F(RenewalRounds, tell_on_time_of_the_loss_of_a_short_lease_that_begins_during_a_wait) {
    server.delays = {{"a", hangs}, {"b", hangs}};
    add("a");
    run_until(10100ms);
    add("b", {.ttl = 200ms, .observe = &owner});
    run_until(11500ms);
    EXPECT_EQ(owner.notes, strings{"lost at 10296"});
}

TEST_F(RenewalRounds, a_new_lease_does_not_cut_short_a_wait_that_has_not_begun) {
    server.delays["a"] = hangs;
    add("a");
    run_until(14s);
    server.delays["a"] = 0ms;
    run_until(15100ms); // the third try had four seconds, and needed none
    add("b", {.ttl = 3s});
    run_until(16100ms);
    EXPECT_EQ(server.limits.back(), 1968 / 2);
}

// Otherwise, after the server has become slower, a stream of unlocks would end every batch before its answers.
TEST_F(RenewalRounds, each_removal_that_ends_a_batch_makes_the_next_one_more_patient) {
    server.delays["a"] = hangs;
    for (const auto waits : {50, 100, 200, 400, 800, 1000, 1000}) {
        auto& a = add("a");
        run_until(milliseconds{elapsed_ms()} + 10s);
        const auto before = elapsed_ms();
        remove(a);
        EXPECT_EQ(elapsed_ms() - before, waits);
    }
}

// Otherwise each unlock would soon wait a second for a login to a server that hangs.
TEST_F(RenewalRounds, a_batch_that_was_never_sent_does_not_make_the_next_removal_more_patient) {
    server.delays["a"] = hangs;
    server.failure = errc::unreachable;
    for (int i = 0; i < 3; ++i) {
        auto& a = add("a");
        run_until(milliseconds{elapsed_ms()} + 10s);
        const auto before = elapsed_ms();
        remove(a);
        EXPECT_EQ(elapsed_ms() - before, 50);
    }
}

TEST_F(RenewalRounds, a_warning_waits_for_an_answer_that_takes_as_long_as_usual) {
    server.delays["a"] = 150ms;
    add("a");
    run_until(19s);
    add("b", {.ttl = 3s, .max_hold = 3s, .danger_zone = 1900ms, .observe = &owner});
    run_until(20500ms);
    EXPECT_EQ(rounds.counters().misses, 0U);
    EXPECT_EQ(owner.notes, (std::vector<std::string>{"endangered at 20150", "renewed at 20150"}));
}

// That one may have had to reconnect.
TEST_F(RenewalRoundsToOneServer, one_slow_answer_does_not_delay_a_warning) {
    server.delays["a"] = 150ms;
    add("a", {.ttl = 6s, .danger_zone = 3500ms, .observe = &owner});
    run_until(3s);
    server.delays["a"] = 400ms;
    run_until(5s);
    ASSERT_EQ(owner.notes.back(), "renewed at 4400");
    server.delays["a"] = hangs;
    run_until(7s);
    EXPECT_EQ(owner.notes.back(), "endangered at 6438");
}

TEST_F(RenewalRoundsToOneServer, a_stream_of_warnings_does_not_end_every_batch) {
    server.delays["a"] = 300ms;
    add("a");
    for (auto time = 9s + 0ms; time < 11500ms; time += 100ms) {
        run_until(time);
        add("b", {.ttl = 3s, .max_hold = 2s, .danger_zone = 1900ms, .observe = &owner});
    }
    run_until(11500ms);
    EXPECT_TRUE(leases.front().held.valid(manual_clock::start() + 35s));
}

TEST_F(RenewalRounds, do_not_warn_if_the_reply_comes_before_the_danger_zone) {
    server.delays["a"] = 200ms;
    add("a", {.ttl = 3s, .danger_zone = 1700ms, .observe = &owner});
    run_until(1900ms);
    EXPECT_EQ(owner.notes, strings{"renewed at 1200"});
}

TEST_F(RenewalRounds, settle_the_undoing_of_an_attempt_for_a_ttl) {
    const scheduled_lease failed{"a", manual_clock::start() - 1h, {.ttl = 1200ms}};
    rounds.look_after_undo(failed.renewal.lease);
    run_until(1min);
    EXPECT_EQ(server.settlings, (times{500, 1000, 1500}));
}

TEST_F(RenewalRounds, settle_the_releases_of_locks_that_they_do_not_renew) {
    rounds.look_after_releases(1200ms);
    run_until(1min);
    EXPECT_EQ(server.settlings, (times{500, 1000, 1500}));
}

TEST_F(RenewalRounds, do_not_wait_for_a_reply_beyond_the_notice_of_another_lease) {
    server.delays["a"] = hangs;
    add("a");
    run_until(5s);
    add("b", {.danger_zone = 24s, .observe = &owner});
    run_until(11s);
    EXPECT_EQ(owner.notes, strings{"endangered at 10698"});
}

TEST_F(RenewalRounds, renew_a_lease_that_has_delayed_others_after_them) {
    server.delays["a"] = hangs;
    add("a");
    run_until(11s);
    add("b", {.ttl = 3s});
    run_until(12s);
    EXPECT_EQ(server.renewals, (strings{"a at 10000", "b at 12000", "a at 12000"}));
}

// The connections to three nodes have died silently, and new ones work.
TEST_F(RenewalRounds, try_a_failed_renewal_again_before_one_that_became_due_later) {
    server.delays = {{"a", hangs}, {"b", hangs}, {"c", hangs}};
    auto& a = add("a", {.ttl = 4s}); // due at 1333 ms
    run_until(500ms);
    add("b", {.ttl = 4s});
    run_until(1250ms);
    add("c", {.ttl = 4s});
    run_until(2400ms);
    server.delays["a"] = 0ms;
    run_until(4100ms);
    EXPECT_GT(a.lease.valid_until(), lockstep_clock::now()) << testing::PrintToString(server.renewals);
}

TEST(RenewalRoundsLimit, is_a_second_unless_a_lease_in_trouble_would_delay_a_healthy_one) {
    struct row {
        bool is_in_trouble, next_is_in_trouble;
        milliseconds next_is_due_in, limit;
    };
    for (const auto& each : {row{false, false, 600ms, 1s}, row{true, true, 600ms, 1s}, row{true, false, 600ms, 600ms},
                             row{true, false, 150ms, 250ms}}) {
        running_rounds dog;
        dog.add("a").held_others_up = each.is_in_trouble;
        run_until(9s + each.next_is_due_in);
        dog.add("b", {.ttl = 3s}).held_others_up = each.next_is_in_trouble;
        run_until(10s);
        EXPECT_EQ(dog.server.limits, times{each.limit.count()});
    }
}

TEST_F(RenewalRounds, a_lease_in_trouble_does_not_delay_the_notice_of_a_loss) {
    server.delays["a"] = hangs;
    add("a").held_others_up = true;
    run_until(9100ms);
    add("b", {.ttl = 1s, .max_hold = 1s, .observe = &owner});
    run_until(11s);
    EXPECT_EQ(owner.notes, (strings{"renewed at 9433", "lost at 10090"}));
}

// Far from the server it could never be renewed otherwise.
TEST_F(RenewalRounds, give_a_lease_in_trouble_twice_the_time_of_a_usual_answer) {
    server.delays = {{"a", 300ms}, {"b", 300ms}};
    add("a").held_others_up = true;
    run_until(6100ms);
    add("b", {.ttl = 6s}); // due at 8.1 s and 10.1 s
    run_until(10s);
    EXPECT_EQ(server.renewals.back(), "a at 10000");
    EXPECT_EQ(server.limits.back(), 600);
}

TEST_F(RenewalRounds, find_a_healthy_lease_behind_any_number_in_trouble) {
    for (int i = 0; i < 1000; ++i) {
        add(std::to_string(i)).held_others_up = true;
    }
    run_until(9600ms);
    add("b", {.ttl = 3s});
    run_until(10s);
    ASSERT_FALSE(server.limits.empty());
    EXPECT_EQ(server.limits.front(), 600);
}

TEST_F(RenewalRounds, stop_without_waiting_for_a_reply) {
    server.delays["a"] = hangs;
    add("a");
    run_until(10s);
    stop();
    EXPECT_EQ(elapsed_ms(), 10'000);
}

// ---- removing

TEST(RenewalRoundsRemoval, waits_for_a_renewal_for_50_ms_or_twice_as_long_as_the_last_answer_took) {
    struct row {
        milliseconds last, current, waits;
    };
    for (const auto& each : {row{0ms, 30ms, 30ms}, row{0ms, hangs, 50ms}, row{40ms, hangs, 80ms}}) {
        running_rounds dog;
        dog.server.delays["a"] = each.last;
        auto& a = dog.add("a");
        run_until(15s);
        dog.server.delays["a"] = each.current;
        run_until(20s);
        dog.remove(a);
        EXPECT_EQ(elapsed_ms(), 20'000 + each.waits.count());
    }
}

// A renewal that is given up would keep detach() from working, and limit what extend() can promise.
TEST(RenewalRoundsRemoval, a_pause_waits_for_a_renewal_for_a_second_but_leaves_the_owner_two_thirds_of_its_lease) {
    struct row {
        milliseconds ttl, answer, waits;
    };
    for (const auto& each : {row{30s, 300ms, 300ms}, row{30s, hangs, 1s}, row{1500ms, hangs, 327ms}}) {
        rounds_over<one_timed_server> dog;
        dog.server.delays["a"] = each.answer;
        auto& a = dog.add("a", {.ttl = each.ttl});
        run_until(each.ttl / 3);
        dog.rounds.remove(a, true, removal::pause);
        EXPECT_EQ(elapsed_ms(), (each.ttl / 3 + each.waits).count());
    }
}

TEST_F(RenewalRounds, a_removal_does_not_wait_for_a_whole_batch_that_is_renewed_in_turn) {
    server.hears_stops = false;
    server.delays["a"] = 40ms;
    auto& first = add("a");
    for (int i = 0; i < 20; ++i) {
        add("a");
    }
    run_until(20'010ms);
    remove(first);
    EXPECT_EQ(elapsed_ms(), 20'120);
    run_until(25s);
    EXPECT_EQ(rounds.counters().renewals, 2 * 21U);
    EXPECT_EQ(rounds.counters().misses, 0U);
}

TEST_F(RenewalRounds, a_time_out_does_not_make_a_removal_more_patient) {
    server.delays["a"] = hangs;
    auto& a = add("a");
    run_until(12s); // the second try
    remove(a);
    EXPECT_EQ(elapsed_ms(), 12'050);
}

TEST_F(RenewalRounds, a_removal_waits_for_the_end_of_a_renewal_that_cannot_be_interrupted) {
    server.hears_stops = false;
    server.delays["a"] = 700ms;
    auto& a = add("a");
    run_until(10s);
    remove(a);
    EXPECT_EQ(elapsed_ms(), 10'700);
}

TEST_F(RenewalRounds, a_removal_that_does_not_wait_ends_the_renewals_too) {
    server.delays["a"] = 30ms;
    auto& a = add("a");
    run_until(10s);
    rounds.remove(a, false, removal::release);
    EXPECT_EQ(elapsed_ms(), 10'000);
    run_until(1min);
    EXPECT_EQ(server.renewals, strings{"a at 10000"});
}

TEST_F(RenewalRounds, the_rest_of_an_interrupted_batch_is_tried_again_with_the_full_time) {
    server.delays["a"] = hangs;
    auto& a = add("a");
    add("b");
    run_until(10s);
    remove(a);
    run_until(15s);
    EXPECT_EQ(server.renewals, (strings{"a at 10000", "b at 11050"}));
    EXPECT_EQ(server.limits, (times{1000, 1000}));
}

TEST_F(RenewalRounds, only_forgetting_a_lease_waits_for_its_callback_and_that_hurries_no_renewal) {
    owner.meanwhile = [] {
        run_until(11s);
        lockstep_clock::wake_the_other(); // a spurious wake-up
        run_until(12s);
    };
    auto& a = add("a", {.observe = &owner});
    add("b", {.ttl = 1min});
    run_until(10s);
    remove(a);
    EXPECT_EQ(elapsed_ms(), 10'000);
    forget(a);
    EXPECT_EQ(elapsed_ms(), 12'000);
    run_until(20s);
    EXPECT_EQ(server.limits, (times{1000, 1000}));
}

struct event_loop_clock : lockstep_clock {
    [[maybe_unused]] static constexpr bool is_event_loop = true;
    inline static bool keeps_running = false; // the last wait keeps the loop from ending

    struct monitor : lockstep_clock::monitor {
        static void wait_until(time_point wake, bool in_background = false) {
            keeps_running = !in_background;
            lockstep_clock::monitor::wait_until(wake);
        }
    };
};
class RenewalRoundsOnAnEventLoop : public testing::Test, public rounds_over<timed_server, event_loop_clock> {};

TEST_F(RenewalRoundsOnAnEventLoop, keep_it_running_for_leases_but_not_for_releases) {
    auto& a = add("a");
    run_until(1s);
    EXPECT_TRUE(event_loop_clock::keeps_running);
    remove(a);
    run_until(1600ms);
    EXPECT_FALSE(event_loop_clock::keeps_running);
    EXPECT_EQ(server.settling_limits, times{5});

    add("b");
    run_until(1700ms);
    EXPECT_TRUE(event_loop_clock::keeps_running) << "at once, although it is due after the next look at the releases";
    run_until(2100ms);
    EXPECT_EQ(server.settling_limits, (times{5, 250}));
}

TEST(RenewalRoundsRemoval, of_the_last_lease_wakes_an_event_loop_so_that_it_can_end) {
    timed_server server;
    scheduled_lease a{"a", manual_clock::start(), {}};
    scheduled_lease b{"b", manual_clock::start(), {}};
    renewal_rounds<timed_server, event_loop_clock> rounds{server};
    rounds.add(a.renewal);
    rounds.add(b.renewal);
    const int before = lockstep_clock::notifications;
    rounds.remove(a.renewal, true, removal::destruction);
    EXPECT_EQ(lockstep_clock::notifications, before);
    rounds.remove(b.renewal, true, removal::destruction);
    EXPECT_EQ(lockstep_clock::notifications, before + 1);
}

// ---- sentinels

TEST_F(RenewalRounds, look_for_a_new_master_twice_a_second_while_there_are_leases) {
    server.has_sentinels = true;
    auto& a = add("a");
    run_until(1200ms);
    remove(a);
    run_until(1min);
    EXPECT_EQ(server.looks, (times{0, 500, 1000}));
    EXPECT_EQ(server.renewals, strings{});
    EXPECT_EQ(lockstep_clock::last_timer, time_point::max());
}

TEST_F(RenewalRounds, wait_for_the_sentinels_only_briefly_and_until_a_lease_needs_attention) {
    server.has_sentinels = true;
    add("a", {.ttl = 1800ms});
    run_until(550ms);
    EXPECT_EQ(server.look_limits, (times{200, 100}));
}

TEST_F(RenewalRounds, sleep_until_the_next_renewal_without_sentinels) {
    add("a");
    run_until(1s);
    EXPECT_EQ(lockstep_clock::last_timer, manual_clock::start() + 10s);
    EXPECT_EQ(server.looks, times{});
}

TEST_F(RenewalRounds, stop_without_looking_for_a_new_master) {
    server.has_sentinels = true;
    add("a");
    stop();
    EXPECT_EQ(server.looks, times{});
}

TEST_F(RenewalRounds, renew_all_leases_at_once_on_a_new_master_and_again_two_seconds_later) {
    server.has_sentinels = true;
    add("a");
    add("b", {.ttl = 1h});
    run_until(700ms);
    server.has_new_master = true;
    run_until(1200ms);
    add("granted by the old master", {.ttl = 2h});
    run_until(6s);
    EXPECT_EQ(server.renewals,
              (strings{"a at 1000", "b at 1000", "a at 3000", "b at 3000", "granted by the old master at 3000"}));
}

struct timed_quorum : timed_server {
    reply ask(protocol::command& command, time_point deadline, std::error_code& ec) {
        return execute(command.argv(), deadline, ec);
    }
    static bool left_parts() { return false; }
};
class RenewalRoundsToAQuorum : public testing::Test, public rounds_over<timed_quorum> {};

// A round ends before a far master is connected, so it would never join.
TEST_F(RenewalRoundsToAQuorum, keep_connecting_for_as_long_as_there_is_a_lease) {
    auto& a = add("a", {.ttl = 3s});
    run_until(10'200ms);
    EXPECT_EQ(server.settlings.size(), 20U);
    remove(a);
    run_until(1min);
    EXPECT_LT(server.settlings.back(), 14'000);
}

// ---- releases that may not have reached the server

// A release may fail long after it has begun, so one look is not enough.
TEST_F(RenewalRounds, settle_releases_twice_a_second_until_their_leases_end) {
    auto& a = add("a", {.ttl = 1800ms});
    auto& b = add("b", {.ttl = 1s});
    run_until(100ms);
    remove(a);
    run_until(200ms);
    remove(b);
    run_until(5s);
    forget(a); // it is not registered, so nothing was released
    run_until(1min);
    EXPECT_EQ(server.settlings, (times{600, 1100, 1600, 2100}));
}

TEST_F(RenewalRounds, try_to_settle_a_release_ten_times_a_second_for_a_ttl_and_then_twice_a_second) {
    server.settles = false;
    auto& a = add("a", {.ttl = 900ms});
    run_until(89ms);
    remove(a);
    run_until(2s);
    server.settles = true;
    run_until(1min);
    EXPECT_EQ(server.settlings, (times{589, 689, 789, 889, 989, 1489, 1989, 2489}));
}

TEST_F(RenewalRounds, look_after_the_release_of_an_adopted_lease_for_as_long_as_it_may_last) {
    auto& a = add("a", {.ttl = 900ms});
    leases.front().held.adopt(manual_clock::now(), manual_clock::now(), 900ms, 3s);
    remove(a);
    run_until(5s);
    EXPECT_EQ(server.settlings.back(), 3000);
}

TEST_F(RenewalRounds, settle_for_a_tenth_of_the_released_ttl_and_250_ms_at_most) {
    remove(add("a", {.ttl = 450ms}));
    run_until(1s);
    remove(add("b"));
    run_until(1900ms);
    EXPECT_EQ(server.settling_limits, (times{45, 250}));
}

TEST_F(RenewalRounds, settle_only_until_the_next_renewal_is_due) {
    add("a", {.ttl = 1800ms});
    remove(add("b"));
    run_until(900ms);
    EXPECT_EQ(server.settling_limits, times{100});
}

} // namespace
} // namespace distlock::test::of_renewal_rounds
