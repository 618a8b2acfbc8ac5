// SPDX-License-Identifier: MIT
#include "distlock/engine/renewal.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;
using std::chrono::milliseconds;
using time_point = lease_clock::time_point;
using strings = std::vector<std::string>;
using result = renewal::result;

constexpr time_point requested{1h};
constexpr time_point never = time_point::max();

struct note_taker : observer {
    void renewed(std::string_view key, duration remaining) override { note("renewed", key, remaining / 1ms); }
    void endangered(std::string_view key, duration remaining) override { note("endangered", key, remaining / 1ms); }
    void lost(std::string_view key, loss_reason why) override { note("lost", key, static_cast<int>(why)); }
    void note(const char* what, std::string_view key, std::int64_t number) {
        notes.push_back(std::string{what} + ' ' + std::string{key} + ' ' + std::to_string(number));
    }
    strings notes;
};

/// A lease of 30 s, asked for at `requested` and granted 5 ms later. The test makes the calls that a watchdog would make.
struct lease {
    explicit lease(lock_options chosen = {})
        : options{std::move(chosen)} {
        held.grant(requested, requested + 5ms, options.ttl);
        it.begin();
    }

    /// Sends a renewal at `now`. Returns the ttl that it asks for, or an empty string if none was sent.
    std::string send(time_point now) {
        protocol::command command;
        if (!it.write(command, now)) {
            EXPECT_TRUE(command.argv().empty());
            return {};
        }
        const strings words{command.argv().begin(), command.argv().end()};
        const auto& sha1 = protocol::exclusive::extend_script.sha1;
        EXPECT_EQ(words.size(), 6U);
        EXPECT_EQ(strings(words.begin(), words.end() - 1), (strings{"EVALSHA", std::string{sha1}, "1", "k", "token"}));
        return words.back();
    }
    result send_and_answer(time_point now, const reply& answer) {
        EXPECT_NE(send(now), "");
        return it.answered(answer, now + 1ms);
    }
    void send_in_vain(time_point now, std::error_code why) {
        EXPECT_NE(send(now), "");
        it.failed(why, now + 1ms);
    }
    strings tell(time_point now) {
        it.deliver(it.take_news(now));
        return std::exchange(observer.notes, {});
    }

    lock_options options;
    protocol::exclusive protocol;
    std::string key = "k";
    std::string token = "token";
    hold held;
    note_taker observer;
    notices told{key, &observer};
    renewal it{{protocol, key, token, held, told, options}};
};

reply yes() { return reply::integer(1); }
reply gone() { return reply::integer(0); }
reply taken() { return reply::integer(-1); }

// ---- the schedule

TEST(Renewal, is_due_a_third_of_the_ttl_after_the_grant_was_asked_for) {
    lease one;
    EXPECT_EQ(one.it.due(), requested + 10s);
    EXPECT_EQ(one.it.tolerance(), 1s);
    EXPECT_EQ(one.it.alarm(), validity(requested, 30s)) << "there is nothing to tell before";
    EXPECT_EQ(one.tell(requested + 10s), strings{});
}

TEST(Renewal, is_due_a_third_of_the_ttl_after_the_last_one_was_sent) {
    lease one;
    EXPECT_EQ(one.send(requested + 11s), "30000");
    EXPECT_EQ(one.it.answered(yes(), requested + 13s), result::renewed);
    EXPECT_EQ(one.it.due(), requested + 21s) << "sent, not answered";
    EXPECT_EQ(one.held.valid_until(), validity(requested + 11s, 30s));
    EXPECT_EQ(one.send_and_answer(requested + 21s, yes()), result::renewed);
    EXPECT_EQ(one.it.due(), requested + 31s);
}

TEST(Renewal, is_of_the_token_that_its_owner_has_now) {
    lease one;
    one.token = "other";
    protocol::command command;
    EXPECT_TRUE(one.it.write(command, requested + 10s));
    EXPECT_EQ(command.argv()[4], "other");
}

TEST(Renewal, begins_anew_with_the_next_hold) {
    lease one;
    one.send_and_answer(requested + 10s, taken());
    EXPECT_EQ(one.tell(requested + 11s), strings{"lost k 2"});
    one.held.end();
    one.held.grant(requested + 1min, requested + 1min, 30s);
    one.it.begin();
    EXPECT_EQ(one.it.due(), requested + 1min + 10s);
    EXPECT_EQ(one.tell(requested + 1min), strings{});
    EXPECT_EQ(one.send_and_answer(requested + 1min + 10s, yes()), result::renewed);
}

TEST(Renewal, after_its_owner_extended_it_is_due_two_thirds_of_the_ttl_before_the_end) {
    lease one;
    one.held.extend(requested + 1s, 1min);
    one.it.begin();
    EXPECT_EQ(one.it.due(), validity(requested + 1s, 1min) + drift_allowance(30s) - 20s);
    one.held.extend(requested + 2s, 1s);
    one.it.begin();
    EXPECT_LE(one.it.due(), requested + 2s) << "at once";
}

TEST(Renewal, a_lease_as_long_as_it_can_be_needs_none_and_still_has_its_alarm) {
    lease one;
    EXPECT_EQ(one.send(requested), "") << "it would add nothing";
    EXPECT_EQ(one.it.due(), never);
    EXPECT_EQ(one.it.alarm(), validity(requested, 30s));
}

// ---- telling

TEST(Renewal, tells_of_a_renewal_once) {
    lease one;
    one.send_and_answer(requested + 10s, yes());
    EXPECT_EQ(one.it.alarm(), time_point::min()) << "now";
    EXPECT_EQ(one.tell(requested + 10s + 2ms), (strings{"renewed k " + std::to_string(30'000 - 302 - 2)}));
    EXPECT_EQ(one.it.alarm(), validity(requested + 10s, 30s));
    EXPECT_EQ(one.tell(requested + 10s + 2ms), strings{});
}

TEST(Renewal, has_nothing_to_tell_of_a_renewal_where_nobody_listens) {
    lease one;
    notices deaf{one.key, nullptr};
    renewal it{{one.protocol, one.key, one.token, one.held, deaf, one.options}};
    it.begin();
    protocol::command command;
    EXPECT_TRUE(it.write(command, requested + 10s));
    it.answered(yes(), requested + 10s);
    EXPECT_FALSE(it.take_news(requested + 10s).any());
    EXPECT_EQ(it.alarm(), validity(requested + 10s, 30s));
}

TEST(Renewal, of_the_last_hold_is_not_told_in_the_next) {
    lease one;
    one.send_and_answer(requested + 10s, yes());
    one.held.end();
    one.held.grant(requested + 11s, requested + 11s, 30s);
    one.it.begin();
    EXPECT_EQ(one.tell(requested + 11s), strings{});
}

// ---- trouble

// Faults 23 and 27 of other lock libraries.
TEST(Renewal, case_23_that_fails_is_tried_again_soon_until_the_lease_is_over) {
    lease one;
    for (auto now = requested + 10s; now < validity(requested, 30s); now = one.it.due()) {
        one.send_in_vain(now, errc::unreachable);
        ASSERT_GE(one.it.due(), now + 1ms + (validity(requested, 30s) - now > 4001ms ? 1s : 250ms));
        EXPECT_LE(one.it.due(), now + 1ms + 1s);
        EXPECT_EQ(one.held.valid_until(), validity(requested, 30s));
        EXPECT_EQ(one.it.alarm(), validity(requested, 30s)) << "no loss yet";
    }
    EXPECT_EQ(one.tell(validity(requested, 30s) - 1ns), strings{});
    EXPECT_EQ(one.tell(validity(requested, 30s)), strings{"lost k 3"}) << "unreachable";
    EXPECT_EQ(one.it.due(), never);
    EXPECT_EQ(one.it.alarm(), never);
}

TEST(Renewal, the_next_try_comes_neither_in_a_storm_nor_late) {
    for (const auto& [ttl, pause] :
         {std::pair<milliseconds, milliseconds>{10ms, 1ms}, {300ms, 10ms}, {30s, 1s}, {24h, 1s}}) {
        lease one{{.ttl = ttl}};
        const auto now = one.it.due();
        one.send_in_vain(now, errc::unreachable);
        EXPECT_EQ(one.it.due(), now + 1ms + pause) << ttl.count();
    }
}

TEST(Renewal, is_tried_more_often_just_before_the_lease_ends) {
    lease one;
    const auto end = validity(requested, 30s);
    for (const auto& [left, pause] : {std::pair{4000ms, 1000ms}, {2000ms, 500ms}, {700ms, 250ms}}) {
        one.send(end - left - 1ms);
        one.it.failed(errc::unreachable, end - left);
        EXPECT_EQ(one.it.due(), end - left + pause);
    }
}

TEST(Renewal, without_an_answer_never_promises_more_than_it_asked_for) {
    lease one;
    one.send_in_vain(requested + 10s, errc::unknown_outcome);
    EXPECT_EQ(one.held.valid_until(), validity(requested, 30s)) << "not confirmed";
    EXPECT_TRUE(one.held.extension_pending());
    EXPECT_EQ(one.send_and_answer(one.it.due(), yes()), result::renewed);
    EXPECT_EQ(one.held.valid_until(), validity(requested + 11s + 1ms, 30s));
    EXPECT_EQ(one.it.due(), requested + 11s + 1ms + 10s);
}

TEST(Renewal, comes_as_often_as_an_unanswered_short_extension_asks_for) {
    lease one;
    one.held.extension_unknown(requested + 1s, 3s);
    EXPECT_EQ(one.send_and_answer(requested + 2s, yes()), result::renewed);
    EXPECT_EQ(one.held.valid_until(), validity(requested + 2s, 3s)) << "it may still cut the lease short";
    EXPECT_EQ(one.it.due(), requested + 2s + 1s);
}

TEST(Renewal, goes_on_until_max_hold_after_an_unanswered_short_extension) {
    lease one{{.ttl = 30s, .max_hold = 31s}};
    one.held.extension_unknown(requested + 1s, 3s);
    EXPECT_EQ(one.send_and_answer(requested + 2s, yes()), result::renewed);
    EXPECT_EQ(one.it.due(), requested + 3s);
}

TEST(Renewal, that_was_not_sent_leaves_nothing_pending) {
    lease one;
    one.send_in_vain(requested + 10s, errc::unreachable);
    EXPECT_FALSE(one.held.extension_pending());
    EXPECT_EQ(one.held.overdue_reason(), loss_reason::unreachable);
}

TEST(Renewal, that_would_shorten_the_lease_is_not_sent) {
    lease one{{.ttl = 30s, .max_hold = 40s}};
    one.held.extend(requested + 1s, 45s); // the owner's own extend(), which max_hold does not limit
    one.it.begin();
    EXPECT_EQ(one.send(requested + 30s), "") << "10 s from now are less than what is there";
    EXPECT_EQ(one.held.valid_until(), validity(requested + 1s, 45s));
}

TEST(Renewal, refused_leaves_the_lease_as_it_was_and_is_tried_again) {
    lease one;
    EXPECT_EQ(one.send_and_answer(requested + 10s, reply::error("LOADING Redis is loading")), result::missed);
    EXPECT_EQ(one.held.valid_until(), validity(requested, 30s));
    EXPECT_FALSE(one.held.extension_pending());
    EXPECT_EQ(one.it.due(), requested + 10s + 1ms + 1s);
    EXPECT_EQ(one.tell(validity(requested, 30s)), strings{"lost k 3"});
}

TEST(Renewal, may_still_be_applied_after_an_error_that_may_be_a_proxys) {
    lease one;
    EXPECT_EQ(one.send_and_answer(requested + 10s, reply::error("upstream failure")), result::missed);
    EXPECT_TRUE(one.held.extension_pending());
}

TEST(Renewal, nonsense_is_no_answer) {
    for (const auto& answer : {reply::status("OK"), reply::nil(), reply::integer(2), reply::array({})}) {
        lease one;
        EXPECT_EQ(one.send_and_answer(requested + 10s, answer), result::nonsense);
        EXPECT_TRUE(one.held.extension_pending());
        EXPECT_EQ(one.held.valid_until(), validity(requested, 30s));
        EXPECT_EQ(one.it.due(), requested + 10s + 1ms + 1s);
        EXPECT_EQ(one.it.alarm(), validity(requested, 30s));
    }
}

// ---- loss

// Other lock libraries have got this wrong: only the answer "not mine" ends a lease before its time.
TEST(Renewal, a_definite_answer_is_the_end) {
    for (const auto& [answer, note] : {std::pair{gone(), "lost k 1"}, std::pair{taken(), "lost k 2"},
                                       std::pair{reply::error("WRONGTYPE Operation against a key"), "lost k 2"}}) {
        lease one;
        const auto stop = one.held.stop_token();
        EXPECT_EQ(one.send_and_answer(requested + 10s, answer), result::missed);
        EXPECT_EQ(one.it.alarm(), time_point::min());
        EXPECT_FALSE(stop.stop_requested()) << "that runs code of the user's: not here";
        EXPECT_EQ(one.tell(requested + 10s + 1ms), strings{note});
        EXPECT_TRUE(stop.stop_requested());
        EXPECT_FALSE(one.held.valid(requested + 10s + 1ms));
        EXPECT_EQ(one.it.due(), never) << "renewal never acquires";
        EXPECT_EQ(one.it.alarm(), never);
        EXPECT_EQ(one.tell(requested + 20s), strings{}) << "once";
    }
}

TEST(Renewal, a_confirmation_after_the_deadline_revives_nothing) {
    lease one;
    EXPECT_EQ(one.send(requested + 29s), "30000");
    EXPECT_EQ(one.it.answered(yes(), validity(requested, 30s)), result::missed);
    EXPECT_FALSE(one.held.valid(validity(requested, 30s)));
    EXPECT_EQ(one.tell(validity(requested, 30s)), strings{"lost k 1"});
    EXPECT_EQ(one.it.due(), never);
    lease in_time;
    EXPECT_EQ(in_time.send(requested + 29s), "30000");
    EXPECT_EQ(in_time.it.answered(yes(), validity(requested, 30s) - 1ns), result::renewed);
    EXPECT_TRUE(in_time.held.valid(validity(requested, 30s)));
}

TEST(Renewal, an_unanswered_one_does_not_keep_the_lease) {
    lease one;
    EXPECT_EQ(one.send(requested + 29s), "30000");
    EXPECT_EQ(one.it.alarm(), validity(requested, 30s));
    EXPECT_EQ(one.tell(validity(requested, 30s)), strings{"lost k 3"});
}

TEST(Renewal, what_its_owner_noticed_first_is_not_told_again) {
    lease one;
    one.held.lose(loss_reason::taken);
    EXPECT_EQ(one.it.alarm(), time_point::min()) << "to leave";
    EXPECT_EQ(one.tell(requested + 1s), strings{});
    EXPECT_EQ(one.held.loss(), loss_reason::taken);
    EXPECT_EQ(one.it.due(), never);
    EXPECT_EQ(one.it.alarm(), never);
}

// ---- max_hold

TEST(Renewal, max_hold_ends_renewals_and_not_the_lease_before_its_time) {
    lease one{{.ttl = 30s, .max_hold = 45s}};
    EXPECT_EQ(one.send_and_answer(requested + 10s, yes()), result::renewed);
    EXPECT_EQ(one.tell(requested + 11s).size(), 1U);
    EXPECT_EQ(one.send(requested + 20s), "25005") << "45 s after the grant and no longer";
    EXPECT_EQ(one.it.answered(yes(), requested + 21s), result::renewed);
    const auto end = validity(requested + 20s, 25005ms);
    EXPECT_EQ(one.held.valid_until(), end);
    EXPECT_EQ(one.tell(requested + 21s).size(), 1U);
    EXPECT_EQ(one.send(requested + 30s), "15005") << "the allowance for drift shrinks with the ttl";
    EXPECT_EQ(one.it.answered(yes(), requested + 31s), result::renewed);
    EXPECT_LE(one.held.valid_until(), requested + 5ms + 45s);
    EXPECT_EQ(one.tell(requested + 31s).size(), 1U);
    EXPECT_EQ(one.send(requested + 45s + 5ms), "") << "over";
    EXPECT_EQ(one.it.due(), never);
    EXPECT_EQ(one.tell(one.held.valid_until()), strings{"lost k 1"});
}

TEST(Renewal, max_hold_counts_from_the_grant_and_not_from_an_extension) {
    lease one{{.ttl = 30s, .max_hold = 30s}};
    one.held.extend(requested + 10s, 30s);
    one.it.begin();
    EXPECT_EQ(one.send(requested + 20s), "");
    EXPECT_EQ(one.it.due(), never);
}

TEST(Renewal, the_longest_ttl_without_a_bound_overflows_nothing) {
    lease one{{.ttl = longest_ttl}};
    EXPECT_EQ(one.it.due(), requested + lease_clock::duration{longest_ttl} / 3);
    EXPECT_EQ(one.send(one.it.due()), std::to_string(longest_ttl.count()));
    lease bounded{{.ttl = 30s, .max_hold = unlimited - 1ms}};
    EXPECT_EQ(bounded.send(requested + 10s), "30000");
}

TEST(Renewal, that_reaches_the_end_of_max_hold_is_the_last_one) {
    lease one{{.ttl = 30s, .max_hold = 45s, .danger_zone = 10s}};
    EXPECT_EQ(one.send_and_answer(requested + 10s, yes()), result::renewed);
    EXPECT_NE(one.it.due(), lease_clock::time_point::max());
    EXPECT_EQ(one.send_and_answer(requested + 20s, yes()), result::renewed);
    EXPECT_EQ(one.it.due(), lease_clock::time_point::max())
        << "another one would win the drift allowance, and warn again";
}

TEST(Renewal, that_leaves_a_millisecond_of_max_hold_is_not_the_last_one) {
    lease one{{.ttl = 30s, .max_hold = 40s}}; // from the grant, 5 ms after `requested`
    one.send_and_answer(requested + 10s + 4ms, yes());
    EXPECT_NE(one.it.due(), never);
}

// The next master may not know of the extension, or may have given the lock to somebody else.
TEST(Renewal, that_is_hurried_asks_for_all_that_is_left_of_a_longer_lease) {
    lease one;
    one.held.extend(requested, 100s);
    one.it.begin();
    one.it.hurry(requested + 10s);
    EXPECT_EQ(one.send(requested + 10s), "89898");
    EXPECT_EQ(one.it.answered(yes(), requested + 11s), result::renewed);
    EXPECT_LT(validity(requested, 100s) - one.held.valid_until(), 1ms);
    EXPECT_EQ(one.it.due(), requested + 10s + 89898ms - 20s - 598980us) << "less 1 % of the time beyond the ttl";
    EXPECT_EQ(one.send(one.it.due()), "30000");
}

TEST(Renewal, comes_in_time_after_a_very_long_lease_was_hurried) {
    lease one;
    one.held.extend(requested, 1h);
    one.it.begin();
    one.it.hurry(requested + 10s);
    one.send_and_answer(requested + 10s, yes());
    EXPECT_GT(one.held.valid_until() - one.it.due(), 19s);
}

TEST(Renewal, can_be_hurried_after_the_last_one_but_not_beyond_max_hold) {
    lease one{{.ttl = 30s, .max_hold = 35s}};
    one.it.hurry(requested + 8s);
    EXPECT_EQ(one.it.due(), requested + 8s);
    one.send_and_answer(requested + 8s, yes());
    EXPECT_EQ(one.it.due(), never);
    one.it.hurry(requested + 9s);
    EXPECT_EQ(one.it.due(), requested + 9s);
    EXPECT_EQ(one.send(requested + 9s), "26005");
    one.it.answered(yes(), requested + 9s);
    EXPECT_EQ(one.it.due(), never);
}

TEST(Renewal, is_only_hurried_until_it_is_confirmed) {
    lease one;
    one.it.hurry(requested + 1s);
    one.send_and_answer(requested + 1s, yes());
    one.held.extend(requested + 2s, 100s);
    protocol::command needless;
    EXPECT_FALSE(one.it.write(needless, requested + 11s));
}

TEST(Renewal, is_retried_sooner_while_it_only_counts_for_a_short_time) {
    lease one;
    one.held.extension_unknown(requested, 3s);
    one.send(requested + 1s);
    one.it.failed(errc::unreachable, requested + 2s);
    EXPECT_EQ(one.it.due(), requested + 2100ms);
}

// ---- danger zone

TEST(Renewal, warns_once_when_the_danger_zone_begins) {
    lease one{{.ttl = 30s, .danger_zone = 5s}};
    const auto end = validity(requested, 30s);
    EXPECT_EQ(one.it.alarm(), end - 5s);
    one.send_in_vain(requested + 20s, errc::unreachable);
    EXPECT_EQ(one.tell(end - 5s - 1ns), strings{});
    EXPECT_EQ(one.tell(end - 5s), strings{"endangered k 5000"});
    EXPECT_EQ(one.it.alarm(), end);
    EXPECT_EQ(one.tell(end - 4s), strings{});
    EXPECT_EQ(one.tell(end), strings{"lost k 3"});
}

TEST(Renewal, warns_again_after_each_renewal) {
    lease one{{.ttl = 30s, .danger_zone = 5s}};
    EXPECT_EQ(one.tell(validity(requested, 30s) - 5s).size(), 1U);
    EXPECT_EQ(one.send_and_answer(requested + 26s, yes()), result::renewed);
    EXPECT_EQ(one.tell(requested + 26s + 1ms), strings{"renewed k 29697"});
    EXPECT_EQ(one.it.alarm(), validity(requested + 26s, 30s) - 5s);
    EXPECT_EQ(one.tell(validity(requested + 26s, 30s) - 1s), strings{"endangered k 1000"});
}

TEST(Renewal, warns_in_each_hold) {
    lease one{{.ttl = 30s, .danger_zone = 5s}};
    EXPECT_EQ(one.tell(validity(requested, 30s) - 5s), strings{"endangered k 5000"});
    one.held.end();
    one.held.grant(requested + 1min, requested + 1min, 30s);
    one.it.begin();
    EXPECT_EQ(one.tell(validity(requested + 1min, 30s) - 5s), strings{"endangered k 5000"});
}

TEST(Renewal, warns_again_only_if_the_owners_extension_has_left_the_danger_zone) {
    lease one{{.ttl = 30s, .danger_zone = 5s}};
    const auto warned = validity(requested, 30s) - 5s;
    EXPECT_EQ(one.tell(warned).size(), 1U);
    one.it.begin(); // after an extension that has failed
    EXPECT_EQ(one.tell(warned + 1ms), strings{});
    one.held.extend(warned, 6s);
    one.it.begin();
    EXPECT_EQ(one.tell(warned + 1s).size(), 1U);
}

TEST(Renewal, warns_once_while_an_unanswered_extension_keeps_the_lease_in_the_danger_zone) {
    lease one{{.ttl = 30s, .danger_zone = 10s}};
    one.held.extension_unknown(requested, 5s);
    one.it.begin();
    EXPECT_EQ(one.tell(requested).size(), 1U);
    EXPECT_EQ(one.send_and_answer(requested + 1s, yes()), result::renewed);
    EXPECT_EQ(one.tell(requested + 2s), strings{"renewed k 3948"});
}

TEST(Renewal, does_not_warn_where_nobody_asked) {
    lease one;
    EXPECT_EQ(one.tell(validity(requested, 30s) - 1ns), strings{});
}

TEST(Renewal, a_danger_zone_longer_than_the_lease_warns_at_once_and_once) {
    lease one{{.ttl = 30s, .danger_zone = 1h}};
    EXPECT_LE(one.it.alarm(), requested);
    EXPECT_EQ(one.tell(requested + 1s).size(), 1U);
    EXPECT_EQ(one.it.alarm(), validity(requested, 30s));
    one.send_and_answer(requested + 10s, yes());
    EXPECT_EQ(one.tell(requested + 11s), strings{"renewed k 28698"});
    EXPECT_EQ(one.it.alarm(), validity(requested + 10s, 30s));
}

TEST(Renewal, a_lease_that_is_over_is_lost_and_not_in_danger) {
    lease one{{.ttl = 30s, .danger_zone = 5s}};
    EXPECT_EQ(one.tell(requested + 1h), strings{"lost k 1"});
}

} // namespace
} // namespace distlock::detail
