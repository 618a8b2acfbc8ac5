// SPDX-License-Identifier: MIT
#include "distlock/engine/hold.hpp"

#include <gtest/gtest.h>

#include <chrono>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;
using time_point = lease_clock::time_point;

constexpr time_point first_sent{1h};

struct granted : hold {
    granted() { grant(first_sent, first_sent + 5ms, 10s); }
};

void lose(hold& it, loss_reason why) {
    if (auto stop = it.lose(why)) {
        stop->request_stop();
    }
}

static_assert(drift_allowance(10s) == 102ms);
static_assert(drift_allowance(1ms) == 2ms + 10us);
static_assert(validity(first_sent, 10s) == first_sent + 9898ms);
static_assert(validity(first_sent, 1ms) < first_sent, "a lease can be over before it is asked for");
static_assert(validity(first_sent, std::chrono::hours{24 * 365}) > first_sent, "the longest ttl does not overflow");

TEST(Hold, is_nothing_before_a_grant) {
    const hold fresh;
    EXPECT_FALSE(fresh.active());
    EXPECT_FALSE(fresh.valid(first_sent));
    EXPECT_FALSE(fresh.overdue(first_sent));
    EXPECT_EQ(fresh.loss(), loss_reason::none);
}

TEST(Hold, is_valid_until_the_ttl_less_drift_after_the_send) {
    const granted it;
    EXPECT_EQ(it.valid_until(), first_sent + 9898ms);
    EXPECT_TRUE(it.valid(first_sent + 9898ms - 1ns));
    EXPECT_FALSE(it.valid(first_sent + 9898ms));
    EXPECT_FALSE(it.overdue(first_sent + 9898ms - 1ns));
    EXPECT_TRUE(it.overdue(first_sent + 9898ms));
    EXPECT_EQ(it.granted_at(), first_sent + 5ms);
}

TEST(Hold, an_extension_is_set_and_not_added) {
    granted it;
    it.extend(first_sent + 1s, 10s);
    EXPECT_EQ(it.valid_until(), validity(first_sent + 1s, 10s));
    it.extend(first_sent + 2s, 1s);
    EXPECT_EQ(it.valid_until(), validity(first_sent + 2s, 1s)) << "a shorter one counts as well";
}

TEST(Hold, an_unknown_extension_never_lengthens_and_may_shorten) {
    granted it;
    it.extension_unknown(first_sent + 1s, 20s);
    EXPECT_EQ(it.valid_until(), validity(first_sent, 10s));
    it.extension_unknown(first_sent + 2s, 1s);
    EXPECT_EQ(it.valid_until(), validity(first_sent + 2s, 1s));
    it.extension_unknown(first_sent + 2s, 30s);
    EXPECT_EQ(it.valid_until(), validity(first_sent + 2s, 1s));
}

TEST(Hold, after_an_unknown_extension_no_other_promises_more_than_it) {
    granted it;
    it.extension_unknown(first_sent + 1s, 3s);
    it.extend(first_sent + 2s, 30s);
    EXPECT_EQ(it.valid_until(), validity(first_sent + 2s, 3s)) << "the late one may come after this one";
    it.extend(first_sent + 3s, 1s);
    EXPECT_EQ(it.valid_until(), validity(first_sent + 3s, 1s));
    it.extend(first_sent + 3s, 30s);
    EXPECT_EQ(it.valid_until(), validity(first_sent + 3s, 3s)) << "for the rest of the hold";
    it.grant(first_sent + 9s, first_sent + 9s, 10s);
    it.extend(first_sent + 10s, 30s);
    EXPECT_EQ(it.valid_until(), validity(first_sent + 10s, 30s)) << "and not in the next hold";
}

TEST(Hold, promises_nothing_beyond_an_extension_that_is_under_way) {
    granted it;
    const auto before = it.begin_extension(first_sent + 1s, 2s);
    EXPECT_EQ(before, validity(first_sent, 10s));
    EXPECT_EQ(it.valid_until(), validity(first_sent + 1s, 2s));
    it.extension_failed(before, true);
    EXPECT_EQ(it.valid_until(), validity(first_sent, 10s)) << "it was not applied";
    it.begin_extension(first_sent + 1s, 20s);
    EXPECT_EQ(it.valid_until(), validity(first_sent, 10s)) << "nor is the longer one believed yet";
}

TEST(Hold, is_lost_once_and_stays_lost) {
    granted it;
    EXPECT_TRUE(it.lose(loss_reason::taken));
    EXPECT_FALSE(it.lose(loss_reason::expired));
    EXPECT_EQ(it.loss(), loss_reason::taken);
    EXPECT_FALSE(it.valid(first_sent));
    it.extend(first_sent + 1s, 10s);
    EXPECT_FALSE(it.valid(first_sent + 1s));
    EXPECT_TRUE(it.active()) << "there may be something to release";
    it.grant(first_sent + 20s, first_sent + 20s, 10s);
    EXPECT_TRUE(it.valid(first_sent + 20s));
    EXPECT_EQ(it.loss(), loss_reason::none);
}

TEST(Hold, knows_why_it_ran_out) {
    granted it;
    EXPECT_EQ(it.overdue_reason(), loss_reason::expired);
    const auto before = it.begin_extension(first_sent, 10s);
    EXPECT_EQ(it.overdue_reason(), loss_reason::unreachable) << "there is no answer so far";
    it.extension_failed(before, false);
    EXPECT_EQ(it.overdue_reason(), loss_reason::expired);
    it.extension_failed(it.valid_until(), true);
    EXPECT_EQ(it.overdue_reason(), loss_reason::unreachable);
    it.extend(first_sent, 10s);
    EXPECT_EQ(it.overdue_reason(), loss_reason::expired);
    it.extension_unknown(first_sent, 10s);
    EXPECT_EQ(it.overdue_reason(), loss_reason::unreachable);
    it.grant(first_sent, first_sent, 10s);
    EXPECT_EQ(it.overdue_reason(), loss_reason::expired);
}

TEST(Hold, is_overdue_only_while_nobody_has_been_told_and_nothing_was_given_back) {
    granted it;
    EXPECT_TRUE(it.overdue(first_sent + 1h));
    it.lose(loss_reason::expired);
    EXPECT_FALSE(it.overdue(first_sent + 1h));
    granted ended;
    ended.end();
    EXPECT_FALSE(ended.overdue(first_sent + 1h));
    EXPECT_FALSE(ended.valid(first_sent));
}

TEST(Hold, stops_the_tokens_of_the_hold_that_is_lost) {
    granted it;
    const auto before = it.stop_token();
    EXPECT_TRUE(before.stop_possible());
    EXPECT_FALSE(before.stop_requested());
    EXPECT_EQ(it.stop_token(), before);
    lose(it, loss_reason::taken);
    EXPECT_TRUE(before.stop_requested());
    EXPECT_TRUE(it.stop_token().stop_requested());
}

TEST(Hold, a_token_taken_after_the_loss_is_stopped_already) {
    granted it;
    it.lose(loss_reason::expired);
    EXPECT_TRUE(it.stop_token().stop_requested());
}

TEST(Hold, the_next_hold_has_tokens_of_its_own) {
    granted it;
    const auto first = it.stop_token();
    it.end();
    it.grant(first_sent + 1s, first_sent + 1s, 10s);
    const auto second = it.stop_token();
    lose(it, loss_reason::taken);
    EXPECT_FALSE(first.stop_requested());
    EXPECT_TRUE(second.stop_requested());
}

TEST(Hold, a_token_from_before_a_hold_is_for_that_hold) {
    hold it;
    const auto too_early = it.stop_token();
    EXPECT_EQ(it.stop_token(), too_early);
    it.grant(first_sent, first_sent, 10s);
    EXPECT_EQ(it.stop_token(), too_early);
    it.end();
    const auto in_between = it.stop_token();
    it.grant(first_sent + 1s, first_sent + 1s, 10s);
    lose(it, loss_reason::taken);
    EXPECT_TRUE(in_between.stop_requested());
    EXPECT_FALSE(too_early.stop_requested());
}

TEST(Hold, a_loss_still_shows_after_the_end_but_not_in_the_next_hold) {
    granted it;
    lose(it, loss_reason::taken);
    it.end();
    EXPECT_TRUE(it.stop_token().stop_requested());
    it.grant(first_sent + 1s, first_sent + 1s, 10s);
    EXPECT_FALSE(it.stop_token().stop_requested());
}

TEST(Hold, the_longest_ttl_begins_anew_with_each_hold) {
    hold it;
    it.adopt(first_sent, first_sent, 10s, 1min);
    EXPECT_EQ(it.longest_ttl(), 1min) << "what the giver has left on the server";
    it.end();
    it.adopt(first_sent, first_sent, 10s, std::chrono::milliseconds::max());
    EXPECT_EQ(it.longest_ttl(), longest_ttl) << "anybody may have set the key's ttl";
    it.end();
    it.grant(first_sent, first_sent, 10s);
    EXPECT_EQ(it.longest_ttl(), 10s);
}

TEST(HoldOverStreams, an_extension_is_pending_until_a_later_one_is_confirmed_over_the_same_stream) {
    const auto is_pending = [](std::initializer_list<std::uint64_t> unanswered, std::uint64_t confirmed) {
        detail::hold held;
        held.grant({}, {}, 10s);
        for (const auto stream : unanswered) {
            held.extension_unknown({}, 10s, stream);
        }
        held.extend({}, 10s, confirmed);
        return held.extension_pending();
    };
    EXPECT_FALSE(is_pending({1}, 1));
    EXPECT_FALSE(is_pending({2, 2}, 2));
    EXPECT_TRUE(is_pending({1}, 2));
    EXPECT_TRUE(is_pending({1, 2}, 2));
    EXPECT_TRUE(is_pending({0, 1}, 1)) << "the owner's extension may have gone over another connection";
    EXPECT_TRUE(is_pending({0}, 0));
}

} // namespace
} // namespace distlock::detail
