// SPDX-License-Identifier: MIT
#pragma once

#include "support/manual_clock.hpp"

#include "distlock/connection.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/redlock.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::test {

/// One master of a quorum (concept parallel_connection) on the manual clock. It stays silent unless answers are planned.
class fake_master {
public:
    using time_point = lease_clock::time_point;
    using duration = lease_clock::duration;
    using words = std::span<const std::string_view>;

    /// Plans the next reply, which arrives `delay` after its command. With nullopt the reply is lost at that time.
    fake_master& answers(std::optional<reply> answer, duration delay = {}) {
        planned_.push_back({std::move(answer), delay});
        return *this;
    }
    void connects_in(duration time) { connected_at_ = manual_clock::now() + time; }

    bool expects_to_reconnect() const { return has_closed; }
    bool rests() const { return is_resting; }
    bool may_move() const noexcept { return has_sentinels; }
    bool has_moved(time_point /*until*/) {
        ++looks;
        return is_down;
    }
    std::uint64_t failovers() const { return successors; }
    readiness ready(time_point /*until*/) const {
        ++calls_of_ready;
        return is_down ? readiness::no : manual_clock::now() < connected_at_ ? readiness::later : readiness::now;
    }
    void send(words argv, time_point deadline, std::error_code& ec) {
        time_to_send = deadline - manual_clock::now();
        ec = ready(deadline) == readiness::now ? send_error : errc::unreachable;
        if (!ec) {
            commands.emplace_back(argv.begin(), argv.end());
            unanswered_.push_back(manual_clock::now());
        }
    }
    std::optional<reply> try_receive(std::error_code& ec) {
        ec.clear();
        if (manual_clock::now() < next_reply_at()) {
            return std::nullopt;
        }
        auto answer = std::move(planned_.front().answer);
        planned_.pop_front();
        unanswered_.pop_front();
        if (!answer) {
            ec = errc::unknown_outcome;
        }
        return answer.value_or(reply{}); // as our connections do
    }
    /// Advances the clock until one of them has a reply or a new connection, at most to `until`.
    static void wait_any(std::span<fake_master* const> several, time_point until) {
        for (const auto* const each : several) {
            until = std::min(until, each->ready({}) == readiness::later ? each->connected_at_ : each->next_reply_at());
        }
        waited_for = several.size();
        manual_clock::sleep_until(until);
    }
    reply receive(time_point /*deadline*/, std::error_code& /*ec*/) {
        ADD_FAILURE() << "a quorum must not wait for a single master";
        return {};
    }
    reply execute(words /*argv*/, time_point deadline, std::error_code& ec) { return receive(deadline, ec); }
    std::uint64_t sent() const noexcept { return commands.size(); }
    std::uint64_t received() const noexcept { return commands.size() - unanswered_.size(); }
    std::string_view last_error() const noexcept { return trouble; }
    void drop() { ++drops; }

    bool is_down = false;
    bool is_resting = false;
    bool has_closed = false; ///< its last connection
    bool has_sentinels = false;
    int looks = 0; ///< for the next master
    std::uint64_t successors = 0;
    std::error_code send_error;
    std::string trouble = "broken";

    std::vector<std::vector<std::string>> commands;
    duration time_to_send{}; ///< what the last send() was given
    mutable int calls_of_ready = 0;
    int drops = 0;
    static inline std::size_t waited_for = 0; ///< how many masters the last wait_any() was given

private:
    time_point next_reply_at() const {
        return unanswered_.empty() || planned_.empty() ? time_point::max()
                                                       : unanswered_.front() + planned_.front().delay;
    }

    struct planned {
        std::optional<reply> answer;
        duration delay;
    };
    std::deque<planned> planned_;
    std::deque<time_point> unanswered_; // when they were sent
    time_point connected_at_{};
};
static_assert(parallel_connection<fake_master>);

/// The same with entrust(), whose calls it counts.
struct entrusting_master : fake_master {
    void entrust(words argv, time_point deadline, std::error_code& ec) {
        ++entrusted;
        send(argv, deadline, ec);
    }
    static void wait_any(std::span<entrusting_master* const> several, time_point until) {
        fake_master::wait_any(std::vector<fake_master*>(several.begin(), several.end()), until);
    }

    int entrusted = 0;
};

/// One whose last attempt to connect has failed.
struct absent_master : fake_master {
    static bool has_failed() { return true; }
    static void wait_any(std::span<absent_master* const> several, time_point until) {
        fake_master::wait_any(std::vector<fake_master*>(several.begin(), several.end()), until);
    }
};

/// A test with its own clock, the kinds of commands that a quorum treats differently, and the usual replies.
class masters_test : public testing::Test {
protected:
    masters_test() {
        manual_clock::reset();
        protocol::redlock{}.acquire(acquire, "k", "token", std::chrono::seconds{10});
        protocol::redlock{}.extend(extension, "k", "token", std::chrono::seconds{10});
        protocol::redlock{}.release(release, "k", "token");
    }

    static constexpr std::chrono::milliseconds patience{100};
    const reply ok = reply::status("OK"), busy = reply::nil();
    const reply done = reply::integer(1), no_key = reply::integer(0), not_ours = reply::integer(-1);
    const reply restored = reply::integer(2);
    protocol::command acquire, extension, release;
};

} // namespace distlock::test
