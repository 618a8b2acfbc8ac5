// SPDX-License-Identifier: MIT
#include <distlock/asio/waiting_room.hpp>

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <utility>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;

/// Runs jobs one after the other, in virtual time. Alarms only ring in pass().
struct job_queue {
    using alarm = std::shared_ptr<std::function<void()>>;

    lease_clock::time_point time{1h};
    std::deque<std::function<void()>> jobs{};
    std::multimap<lease_clock::time_point, alarm::weak_type> alarms{};

    lease_clock::time_point now() const noexcept { return time; }
    alarm call_at(lease_clock::time_point when, std::function<void()> what) {
        auto made = std::make_shared<std::function<void()>>(std::move(what));
        alarms.emplace(when, made);
        return made;
    }
    /// Lets time pass, as a job does that waits.
    void pass(lease_clock::duration how_long) {
        const auto until = time + how_long;
        while (!alarms.empty() && alarms.begin()->first <= until) {
            const auto next = alarms.extract(alarms.begin());
            time = std::max(time, next.key());
            if (const auto what = next.mapped().lock()) {
                (*what)();
            }
            run();
        }
        time = std::max(time, until);
    }
    void start(std::function<void()> job, bool before_others = false) {
        jobs.insert(before_others ? jobs.begin() : jobs.end(), std::move(job));
    }
    void run() {
        while (!jobs.empty()) {
            const auto job = std::move(jobs.front());
            jobs.pop_front();
            job();
        }
    }
};

class WaitingRoom : public testing::Test {
protected:
    using room = waiting_room<job_queue>;

    /// Lets somebody wait whose name is noted in `asked` when it asks the server, or behind a '!' when it fails with another. `meets`: what it
    /// does then.
    void
    enter(const std::string& name, std::optional<lease_clock::duration> patience, std::function<void()> meets = [] {}) {
        const auto ask = [this, name, meets = std::move(meets)](const room::waiter& me, const failure* others) {
            asked += others != nullptr ? '!' + name : name;
            limit = me.limit;
            meets();
            return std::exchange(result, {});
        };
        const auto wanted = patience ? wait_limit::after(loop.now(), *patience) : wait_limit{};
        all.enter(std::shared_ptr<room::waiter>{new room::waiter{ask, "k", gives_up_after, wanted, keys}},
                  std::exchange(stop, {}));
    }
    /// How much longer the one that has just begun to ask would try without an answer.
    lease_clock::duration time_left() const {
        return limit.in_vain_since.value_or(loop.now()) + gives_up_after - loop.now();
    }

    job_queue loop;
    room all{loop};
    std::string asked;
    wait_limit limit; // of the last one that has asked
    const char* keys = "k";
    failure result;       // of the next one that asks
    std::stop_token stop; // of the next one that enters
    std::chrono::milliseconds gives_up_after = 10s;
};

TEST_F(WaitingRoom, is_left_in_order) {
    enter("a", 1s, [&] {
        enter("b", 1s);
        enter("c", std::nullopt);
        enter("d", 2s);
    });
    loop.run();
    EXPECT_EQ(asked, "abcd");
}

// Otherwise a steady stream of short waits would keep out those who wait for as long as it takes.
TEST_F(WaitingRoom, after_one_whose_time_was_over_it_is_the_turn_of_who_has_most_time) {
    enter("a", 100ms, [&] {
        enter("b", 110ms);
        enter("c", std::nullopt);
        enter("d", std::nullopt);
        enter("e", 120ms);
        loop.time += 100ms;
    });
    loop.run();
    EXPECT_EQ(asked, "acbde");
}

// A search for the one with most time after each of them would take quadratic time.
TEST_F(WaitingRoom, waiters_that_are_cancelled_together_leave_in_order) {
    std::stop_source cancel;
    stop = cancel.get_token();
    enter("a", std::nullopt, [&] {
        stop = cancel.get_token();
        enter("b", 100ms);
        enter("c", std::nullopt);
        cancel.request_stop();
        result.ec = errc::cancelled;
    });
    loop.run();
    EXPECT_EQ(asked, "abc");
}

// In a backlog of waits that are cancelled after some time, the oldest is always cancelled before its answer arrives.
TEST_F(WaitingRoom, after_two_in_a_row_that_were_cancelled_the_newest_is_next_and_then_the_oldest) {
    const std::stop_source never; // every operation can be cancelled
    const auto order_if_cancelled = [&](std::string_view which) {
        const auto arrive = [&](char name, const std::function<void()>& meanwhile) {
            std::stop_source cancel;
            stop = (which.find(name) != which.npos ? cancel : never).get_token();
            enter({name}, std::nullopt, [cancel, meanwhile]() mutable {
                meanwhile();
                cancel.request_stop();
            });
        };
        arrive('a', [&] {
            for (const char name : {'b', 'c', 'd', 'e', 'f'}) {
                arrive(name, [] {});
            }
        });
        loop.run();
        return std::exchange(asked, {});
    };
    EXPECT_EQ(order_if_cancelled("ab"), "abfcde");
    EXPECT_EQ(order_if_cancelled("abf"), "abfcde") << "although the newest was cancelled too";
    EXPECT_EQ(order_if_cancelled("ac"), "abcdef");
}

TEST_F(WaitingRoom, waiters_whose_times_are_all_over_leave_in_order_after_one_search) {
    enter("a", 100ms, [&] {
        enter("b", 110ms);
        enter("c", 120ms);
        enter("d", 130ms);
        loop.time += 1s;
    });
    loop.run();
    EXPECT_EQ(asked, "adbc");
}

TEST_F(WaitingRoom, those_that_have_enough_time_keep_their_order) {
    enter("a", 100ms, [&] {
        enter("b", 20s);
        enter("c", 21s);
        enter("d", std::nullopt);
        loop.time += 100ms;
    });
    loop.run();
    EXPECT_EQ(asked, "abcd");
}

TEST_F(WaitingRoom, only_untimed_waits_give_up_together_and_not_with_one_that_was_cancelled) {
    const auto after_a_failure = [&](bool is_cancelled) {
        std::stop_source cancel;
        stop = cancel.get_token();
        enter("a", std::nullopt, [&] {
            enter("b", 1min);
            enter("c", std::nullopt);
            loop.time += 10s;
            result.ec = is_cancelled ? errc::unknown_outcome : errc::not_replicated;
            if (is_cancelled) {
                cancel.request_stop();
            }
        });
        loop.run();
        return std::exchange(asked, {});
    };
    EXPECT_EQ(after_a_failure(false), "a!cb");
    EXPECT_EQ(after_a_failure(true), "abc");
    gives_up_after = std::chrono::milliseconds::max();
    EXPECT_EQ(after_a_failure(false), "abc");
}

TEST_F(WaitingRoom, a_waiter_for_other_keys_keeps_its_turn_and_asks_for_itself) {
    for (const auto& refusal : {failure{errc::refused, "READONLY"},
                                {errc::unknown_outcome, "\"k\" at here: NOPERM"},
                                {errc::unknown_outcome, "ERR ACL failure in script"}}) {
        keys = "k";
        enter("a", std::nullopt, [&] {
            keys = "k and z";
            enter("b", std::nullopt, [&] { EXPECT_EQ(time_left(), 0s) << "one more refusal is enough"; });
            loop.time += 10s;
            result = refusal;
        });
        loop.run();
        EXPECT_EQ(std::exchange(asked, {}), "ab") << refusal.why;
    }
}

TEST_F(WaitingRoom, a_waiter_that_came_during_an_outage_does_not_begin_to_count_anew) {
    enter("a", std::nullopt, [&] {
        loop.time += 1s;
        enter("b", std::nullopt, [&] { EXPECT_EQ(time_left(), 1s); });
        enter("c", std::nullopt, [&] { EXPECT_EQ(time_left(), 10s) << "b has had an answer"; });
        loop.time += 9s;
        result.ec = errc::unreachable;
    });
    loop.run();
    EXPECT_EQ(asked, "abc");
}

// It may have to wait behind another queue before it asks.
TEST_F(WaitingRoom, without_an_outage_the_next_waiter_counts_from_its_own_first_question) {
    enter("a", std::nullopt, [&] {
        enter("b", std::nullopt, [&] { EXPECT_FALSE(limit.in_vain_since); });
        loop.time += 1min;
    });
    loop.run();
    EXPECT_EQ(asked, "ab");
}

TEST_F(WaitingRoom, an_outage_counts_although_the_one_that_met_it_was_cancelled) {
    for (const auto& [silence, left] : {std::pair{1000ms, 10000ms}, {9500ms, 2000ms}, {60000ms, 500ms}}) {
        std::stop_source cancel;
        stop = cancel.get_token();
        enter("a", std::nullopt, [&, silence = silence, left = left] {
            enter("b", std::nullopt, [this, left] { EXPECT_EQ(time_left(), left); });
            loop.time += 1min;
            *limit.answered_at = loop.now() - silence;
            cancel.request_stop();
            result.ec = errc::unknown_outcome;
        });
        loop.run();
    }
    EXPECT_EQ(asked, "ababab");
}

TEST_F(WaitingRoom, in_an_outage_one_waiter_asks_beside_a_timed_one_and_the_others_give_up_with_it) {
    enter("a", 1min, [&] {
        enter("b", std::nullopt, [&] {
            EXPECT_EQ(time_left(), 500ms);
            loop.pass(500ms);
            result.ec = errc::unreachable;
        });
        enter("c", std::nullopt);
        enter("d", 2min);
        loop.pass(10s - 1ms);
        EXPECT_EQ(asked, "a");
        loop.pass(1ms);
        EXPECT_EQ(asked, "ab!c");
        enter("e", std::nullopt);
        loop.pass(10s);
        EXPECT_EQ(asked, "ab!ce") << "and it is not d's turn yet";
    });
    loop.run();
    EXPECT_EQ(asked, "ab!ced");
}

TEST_F(WaitingRoom, waiters_for_other_keys_that_are_refused_beside_a_timed_one_follow_each_other_at_once) {
    enter("a", 1min, [&] {
        for (const auto* const name : {"b", "c", "d"}) {
            keys = name;
            enter(name, std::nullopt, [&] {
                loop.pass(time_left());
                result.ec = errc::refused;
            });
        }
        const auto begun = loop.now();
        loop.pass(10s);
        EXPECT_EQ(asked, "abcd");
        EXPECT_EQ(loop.now() - begun, 10500ms);
    });
}

TEST_F(WaitingRoom, nobody_asks_out_of_turn_while_the_server_answers) {
    for (const auto patience : {0ms, 100ms, 10000ms, std::chrono::milliseconds::max()}) {
        gives_up_after = patience;
        enter("a", std::nullopt, [&] {
            *limit.answered_at = loop.now();
            enter("b", std::nullopt);
            for (int second = 0; second < 60; ++second) {
                loop.pass(1400ms);
                *limit.answered_at = loop.now();
            }
            asked += '.';
        });
        loop.run();
        EXPECT_EQ(std::exchange(asked, {}), "a.b") << patience.count();
    }
}

} // namespace
} // namespace distlock::detail
