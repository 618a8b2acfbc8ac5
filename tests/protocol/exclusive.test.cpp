// SPDX-License-Identifier: MIT
#include "distlock/protocol/exclusive.hpp"

#include "protocol/words.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace distlock::protocol {
namespace {

using namespace std::chrono_literals;

const std::vector<reply>& nonsense() {
    static const std::vector<reply> some{
        reply::status("ok"), reply::status("QUEUED"), reply::string("OK"),
        reply::integer(2),   reply::array({}),        reply::array({reply::integer(1)}),
        reply::string("1"),  reply::status("PONG"),   reply::integer(-2)};
    return some;
}

TEST(Exclusive, acquires_by_one_plain_set) {
    command c;
    exclusive{}.acquire(c, "k", "t", 1500ms);
    EXPECT_EQ(words(c), (strings{"SET", "k", "t", "NX", "PX", "1500"}));
}

TEST(Exclusive, only_ok_is_a_grant_and_only_nil_is_busy) {
    EXPECT_EQ(exclusive{}.acquired(reply::status("OK")), verdict::yes);
    EXPECT_EQ(exclusive{}.acquired(reply::nil()), verdict::busy);
    EXPECT_EQ(exclusive{}.acquired(reply::error("OOM command not allowed")), verdict::refused);
    EXPECT_EQ(exclusive{}.acquired(reply::error("OK")), verdict::refused);
    EXPECT_EQ(exclusive{}.acquired(reply::integer(1)), verdict::garbage);
    for (const auto& answer : nonsense()) {
        EXPECT_EQ(exclusive{}.acquired(answer), verdict::garbage) << static_cast<int>(answer.type()) << answer.text();
    }
}

TEST(Exclusive, releases_by_a_script) {
    command scripted;
    exclusive{}.release(scripted, "k", "t");
    EXPECT_TRUE(scripted.is_script());
    scripted.send_whole_text();
    EXPECT_EQ(words(scripted), (strings{"EVAL", std::string{exclusive::release_script.text}, "1", "k", "t"}));
}

TEST(Exclusive, reads_the_answers_of_scripts_that_compare_the_token) {
    EXPECT_EQ(exclusive::compared(reply::integer(1)), verdict::yes);
    EXPECT_EQ(exclusive::compared(reply::integer(0)), verdict::expired);
    EXPECT_EQ(exclusive::compared(reply::integer(-1)), verdict::taken);
    EXPECT_EQ(exclusive::compared(reply::error("WRONGTYPE Operation against")), verdict::taken);
    EXPECT_EQ(exclusive::compared(reply::error("NOSCRIPT No matching")), verdict::refused);
    EXPECT_EQ(exclusive::compared(reply::nil()), verdict::garbage);
    for (const auto& answer : nonsense()) {
        EXPECT_EQ(exclusive::compared(answer), verdict::garbage);
    }
}

TEST(Exclusive, extends_by_a_script_that_names_key_token_and_ttl) {
    command c;
    exclusive{}.extend(c, "k", "t", 2s);
    c.send_whole_text();
    EXPECT_EQ(words(c), (strings{"EVAL", std::string{exclusive::extend_script.text}, "1", "k", "t", "2000"}));
}

// Faults 8 and 26 of other lock libraries: an extension that can create the key revives an expired lock.
TEST(Exclusive, case_08_no_extend_can_create_a_key) {
    const auto text = exclusive::extend_script.text;
    EXPECT_NE(text.find("'pexpire'"), text.npos);
    static constexpr lua shared{not_ours_source}; // its SET never writes, as the simulation checks
    EXPECT_EQ(text.find("'set", shared.text().size()), text.npos);
}

// ---- fenced

const exclusive& fenced() {
    static const exclusive one{"k", {.fenced = true}};
    return one;
}

/// The command as it is sent to a server that does not know the script.
strings whole(command& c) {
    EXPECT_TRUE(c.is_script());
    if (c.is_script()) {
        c.send_whole_text();
    }
    return words(c);
}

TEST(Exclusive, acquires_with_a_fence_by_one_script_that_declares_the_counter) {
    command c;
    fenced().acquire(c, "k", "t", 1500ms);
    const auto sha1 = exclusive::acquire_fenced_script.sha1;
    EXPECT_EQ(words(c), (strings{"EVALSHA", {sha1.data(), sha1.size()}, "2", "k", "{k}:distlock.fence", "t", "1500"}));
    EXPECT_EQ(whole(c), (strings{"EVAL", std::string{exclusive::acquire_fenced_script.text}, "2", "k",
                                 "{k}:distlock.fence", "t", "1500"}));
    command tagged;
    const exclusive of_tagged{"a{b}c", {.fenced = true}};
    of_tagged.acquire(tagged, "a{b}c", "t", 1500ms);
    EXPECT_EQ(words(tagged)[4], "a{b}c:distlock.fence");
}

TEST(Exclusive, is_fenced_where_that_is_wanted) {
    EXPECT_FALSE(exclusive{}.fenced());
    EXPECT_FALSE((exclusive{"k", {}}.fenced()));
    EXPECT_TRUE(fenced().fenced());
}

TEST(Exclusive, only_a_number_above_zero_is_a_fenced_grant_and_only_nil_is_busy) {
    EXPECT_EQ(fenced().acquired(reply::integer(1)), verdict::yes);
    EXPECT_EQ(fenced().acquired(reply::integer(1'700'000'000'000'000)), verdict::yes);
    EXPECT_EQ(fenced().acquired(reply::nil()), verdict::busy);
    EXPECT_EQ(fenced().acquired(reply::error("ERR the fencing counter holds no usable number")), verdict::refused);
    EXPECT_EQ(fenced().acquired(reply::error("WRONGTYPE Operation against a key")), verdict::refused);
    for (const auto& answer :
         {reply::integer(0), reply::integer(-1), reply::status("OK"), reply::string("1"), reply::array({}),
          reply::array({reply::integer(1)}), reply::array({reply::integer(1), reply::integer(1)})}) {
        EXPECT_EQ(fenced().acquired(answer), verdict::garbage) << answer.text();
    }
}

TEST(Exclusive, the_number_of_a_grant_is_its_fence_and_an_unfenced_one_has_none) {
    EXPECT_EQ(fenced().fence(reply::integer(1'700'000'000'000'000)), 1'700'000'000'000'000U);
    EXPECT_EQ(exclusive{}.fence(reply::status("OK")), 0U);
}

TEST(Exclusive, complains_about_a_fenced_key_without_side_keys) {
    for (const auto* key : {"a}b", "{}", "}{", "a{}b{c}"}) {
        EXPECT_FALSE(exclusive::complaint_about(key, {.fenced = true}).empty()) << key;
        EXPECT_TRUE(exclusive::complaint_about(key, {}).empty()) << key;
    }
    for (const auto* key : {"k", "a{b", "a{b}c"}) {
        EXPECT_TRUE(exclusive::complaint_about(key, {.fenced = true}).empty()) << key;
    }
}

TEST(Exclusive, extends_with_a_fence_by_a_script_that_keeps_the_counter_too) {
    command c;
    fenced().extend(c, "k", "t", 2s);
    EXPECT_EQ(whole(c), (strings{"EVAL", std::string{exclusive::extend_script.text}, "2", "k", "{k}:distlock.fence",
                                 "t", "2000"}));
}

TEST(Exclusive, releases_a_fenced_lock_as_any_other) {
    command c;
    fenced().release(c, "k", "t");
    EXPECT_EQ(whole(c), (strings{"EVAL", std::string{exclusive::release_script.text}, "1", "k", "t"}));
}

// ---- min_hold

TEST(Exclusive, a_release_that_keeps_leaves_the_key_to_nobody) {
    for (const auto& which : {exclusive{}, fenced()}) {
        command c;
        which.release(c, "k", "t", 700ms);
        EXPECT_EQ(whole(c), (strings{"EVAL", std::string{exclusive::keep_script.text}, "1", "k", "t", "700"}));
    }
}

TEST(Exclusive, a_release_that_has_nothing_to_keep_deletes) {
    for (const auto keep : {0ms, -1ms}) {
        command c;
        exclusive{}.release(c, "k", "t", keep);
        EXPECT_EQ(whole(c), (strings{"EVAL", std::string{exclusive::release_script.text}, "1", "k", "t"}));
    }
}

// ---- adopting

TEST(Exclusive, adopts_by_one_script_with_and_without_a_fence) {
    const std::string text{exclusive::adopt_script.text};
    command plain;
    exclusive{}.adopt(plain, "k", "t", 2s);
    EXPECT_EQ(whole(plain), (strings{"EVAL", text, "2", "k", "k", "t", "2000", "0"}));
    command with_fence;
    fenced().adopt(with_fence, "k", "t", 2s);
    EXPECT_EQ(whole(with_fence), (strings{"EVAL", text, "2", "k", "{k}:distlock.fence", "t", "2000", "1"}));
}

reply pair(std::int64_t left, std::int64_t fence) {
    return reply::array({reply::integer(left), reply::integer(fence)});
}

TEST(Exclusive, an_adoption_has_the_remaining_time_and_the_fence_that_was_asked_for) {
    const auto plain = exclusive{}.adopted(pair(1500, 0));
    EXPECT_EQ(plain.what, verdict::yes);
    EXPECT_EQ(plain.remaining, 1500ms);
    EXPECT_EQ(plain.fence, 0U);
    const auto with_fence = fenced().adopted(pair(1500, 1'700'000'000'000'000));
    EXPECT_EQ(with_fence.what, verdict::yes);
    EXPECT_EQ(with_fence.remaining, 1500ms);
    EXPECT_EQ(with_fence.fence, 1'700'000'000'000'000U);
}

TEST(Exclusive, an_adoption_is_refused_gone_or_taken) {
    for (const auto* who : {&fenced(), static_cast<const exclusive*>(nullptr)}) {
        const exclusive it = who != nullptr ? *who : exclusive{};
        EXPECT_EQ(it.adopted(reply::integer(0)).what, verdict::expired);
        EXPECT_EQ(it.adopted(reply::integer(-1)).what, verdict::taken);
        EXPECT_EQ(it.adopted(reply::error("WRONGTYPE Operation against a key")).what, verdict::taken);
        EXPECT_EQ(it.adopted(reply::error("NOPERM this user")).what, verdict::refused);
        EXPECT_EQ(it.adopted(reply::error("ERR the fencing counter holds no usable number")).what, verdict::refused);
    }
}

TEST(Exclusive, no_other_answer_is_an_adoption) {
    for (const auto& answer :
         {reply::nil(), reply::integer(1), reply::integer(2), reply::status("OK"), reply::string("1"), reply::array({}),
          reply::array({reply::integer(5)}), pair(0, 0), pair(-1, 0), pair(-2, 0), pair(0, 7), pair(5, -7),
          reply::array({reply::integer(5), reply::string("0")}), reply::array({reply::string("5"), reply::integer(0)}),
          reply::array({reply::nil(), reply::nil()}),
          reply::array({reply::integer(5), reply::integer(0), reply::integer(0)})}) {
        EXPECT_EQ(exclusive{}.adopted(answer).what, verdict::garbage) << testing::PrintToString(answer.text());
        EXPECT_EQ(fenced().adopted(answer).what, verdict::garbage) << testing::PrintToString(answer.text());
    }
    EXPECT_EQ(exclusive{}.adopted(pair(5, 7)).what, verdict::garbage) << "a number that nobody asked for";
    EXPECT_EQ(fenced().adopted(pair(5, 0)).what, verdict::garbage) << "and none where one was";
}

TEST(Exclusive, the_smallest_time_and_fence_make_an_adoption) {
    EXPECT_EQ(fenced().adopted(pair(1, 1)).what, verdict::yes);
}

TEST(Exclusive, a_lease_that_may_be_a_readers_is_adopted_without_a_fence) {
    EXPECT_EQ(fenced().adopted(pair(5, 0), true).what, verdict::yes);
    EXPECT_EQ(fenced().adopted(pair(5, -1), true).what, verdict::garbage);
}

TEST(Exclusive, knows_the_values_that_only_a_min_hold_keeps) {
    EXPECT_TRUE(is_released("released"));
    EXPECT_TRUE(is_released("released.0123"));
    EXPECT_FALSE(is_released("released0123"));
}

} // namespace
} // namespace distlock::protocol
