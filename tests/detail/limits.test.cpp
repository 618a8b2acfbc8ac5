// SPDX-License-Identifier: MIT
#include "distlock/detail/limits.hpp"

#include "distlock/renewer.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <limits>
#include <memory>
#include <string>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;
using namespace std::string_literals;
using time_point = lease_clock::time_point;
using seconds_d = std::chrono::duration<double>;

bool good_key(const std::string& key) { return complaint_about_key(key).empty(); }
bool good_ttl(std::chrono::milliseconds ttl) { return complaint_about_ttl(ttl).empty(); }

TEST(Limits, a_key_has_1_to_4096_octets_of_any_kind) {
    EXPECT_FALSE(good_key(""));
    EXPECT_TRUE(good_key("k"));
    EXPECT_TRUE(good_key(std::string(4096, 'k')));
    EXPECT_FALSE(good_key(std::string(4097, 'k')));
    for (const auto& key : {"\0"s, "a\r\nb"s, "%s%n"s, "}{"s, "\xff\xfe"s, " "s, "orders:42"s}) {
        EXPECT_TRUE(good_key(key)) << testing::PrintToString(key);
    }
}

TEST(Limits, names_of_side_keys_are_no_keys) {
    EXPECT_FALSE(good_key("a{b}c:distlock.fence"));
    EXPECT_FALSE(good_key("{abc}:distlock.grant"));
    EXPECT_FALSE(good_key(":distlock."));
    EXPECT_TRUE(good_key("distlock.fence"));
    EXPECT_TRUE(good_key("a:distlock.b:c"));
    EXPECT_TRUE(good_key("a:distlock"));
    EXPECT_TRUE(good_key("a:distlocks"));
}

// Faults 10, 11 and 67 of other lock libraries.
TEST(Limits, case_11_a_ttl_is_1_ms_to_365_days) {
    EXPECT_TRUE(good_ttl(1ms));
    EXPECT_TRUE(good_ttl(24h * 365));
    for (const auto ttl : {0ms, -1ms, std::chrono::milliseconds{24h * 365} + 1ms, std::chrono::milliseconds::max(),
                           std::chrono::milliseconds::min()}) {
        EXPECT_FALSE(good_ttl(ttl)) << ttl.count();
    }
}

TEST(Limits, options_are_good_as_they_are_made) {
    EXPECT_TRUE(complaint_about(lock_options{}).empty());
    EXPECT_FALSE(complaint_about({.ttl = 0ms}).empty());
    EXPECT_TRUE(complaint_about({.owner = std::string(256, 'o')}).empty());
    EXPECT_FALSE(complaint_about({.owner = std::string(257, 'o')}).empty());
    EXPECT_TRUE(complaint_about({.give_up_after = 0ms}).empty());
    EXPECT_FALSE(complaint_about({.give_up_after = -1ms}).empty());
    EXPECT_TRUE(complaint_about({.give_up_after = 24h * 365}).empty());
    EXPECT_TRUE(complaint_about({.give_up_after = unlimited}).empty());
}

TEST(Limits, min_hold_is_0_to_the_ttl) {
    EXPECT_TRUE(complaint_about({.ttl = 10s, .min_hold = 0ms}).empty());
    EXPECT_TRUE(complaint_about({.ttl = 10s, .min_hold = 10s}).empty());
    EXPECT_FALSE(complaint_about({.ttl = 10s, .min_hold = 10s + 1ms}).empty());
    EXPECT_FALSE(complaint_about({.ttl = 10s, .min_hold = -1ms}).empty());
    EXPECT_FALSE(complaint_about({.min_hold = std::chrono::milliseconds::max()}).empty());
}

TEST(Limits, max_hold_is_the_ttl_or_more) {
    EXPECT_TRUE(complaint_about({.ttl = 10s, .max_hold = 10s}).empty());
    EXPECT_TRUE(complaint_about({.ttl = 10s, .max_hold = unlimited}).empty());
    EXPECT_TRUE(complaint_about({.ttl = 24h * 365, .max_hold = unlimited}).empty());
    EXPECT_FALSE(complaint_about({.ttl = 10s, .max_hold = 10s - 1ms}).empty());
    EXPECT_FALSE(complaint_about({.max_hold = -1ms}).empty());
}

// hours::max() and seconds::max() overflow into negative milliseconds.
TEST(Limits, a_complaint_about_a_time_that_may_be_unlimited_says_how_to_write_that) {
    EXPECT_TRUE(complaint_about({.max_hold = -1h}).ends_with("distlock::unlimited"));
    EXPECT_TRUE(complaint_about({.give_up_after = -1s}).ends_with("distlock::unlimited"));
}

TEST(Limits, the_danger_zone_is_0_to_365_days) {
    EXPECT_TRUE(complaint_about({.danger_zone = 0ms}).empty());
    EXPECT_TRUE(complaint_about({.ttl = 10s, .danger_zone = 1h}).empty()) << "from the grant on, then";
    EXPECT_TRUE(complaint_about({.danger_zone = 24h * 365}).empty());
    EXPECT_FALSE(complaint_about({.danger_zone = 24h * 365 + 1ms}).empty());
    EXPECT_FALSE(complaint_about({.danger_zone = -1ms}).empty());
    EXPECT_FALSE(complaint_about({.danger_zone = std::chrono::milliseconds::max()}).empty());
}

// Other lock libraries have got this wrong.
TEST(Limits, case_24_a_watchdog_keeps_up_with_10_ms_and_more) {
    struct idle final : renewer {
        std::unique_ptr<renewal_registration> make_registration(const watched_lease&) override { return nullptr; }
    } watchdog;
    EXPECT_FALSE(complaint_about({.ttl = 9ms, .watchdog = &watchdog}).empty());
    EXPECT_TRUE(complaint_about({.ttl = 10ms, .watchdog = &watchdog}).empty());
    EXPECT_TRUE(complaint_about({.ttl = 9ms}).empty());
}

TEST(Limits, a_deadline_is_start_and_wait_rounded_up) {
    const time_point start{5s};
    EXPECT_EQ(deadline_after(start, 3ms), start + 3ms);
    EXPECT_EQ(deadline_after(start, 0s), start);
    EXPECT_EQ(deadline_after(start, -1h), start);
    EXPECT_EQ(deadline_after(start, seconds_d{0.25}), start + 250ms);
    EXPECT_EQ(deadline_after(start, seconds_d{1e-12}), start + 1ns);
}

TEST(Limits, a_wait_that_the_clock_cannot_count_is_no_deadline) {
    const time_point start{5s};
    EXPECT_FALSE(deadline_after(start, std::chrono::nanoseconds::max()));
    EXPECT_FALSE(deadline_after(start, std::chrono::hours::max()));
    EXPECT_FALSE(deadline_after(start, std::chrono::seconds::max()));
    EXPECT_FALSE(deadline_after(start, seconds_d{std::numeric_limits<double>::infinity()}));
    EXPECT_FALSE(deadline_after(start, seconds_d{std::numeric_limits<double>::quiet_NaN()}));
    EXPECT_EQ(deadline_after(start, std::chrono::hours::min()), start);
    EXPECT_EQ(deadline_after(start, 24h * 365 * 100), start + 24h * 365 * 100);
}

} // namespace
} // namespace distlock::detail
