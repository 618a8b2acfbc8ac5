// SPDX-License-Identifier: MIT
#pragma once

#include "support/manual_clock.hpp"

#include "distlock/connection.hpp"
#include "distlock/error.hpp"
#include "distlock/reply.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <deque>
#include <functional>
#include <initializer_list>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::test {

/// One argument that a script expects: a text, or one of the functions below.
class word {
public:
    word(const char* text) // NOLINT(google-explicit-constructor): argv is written as a list of texts
        : word{std::string{text}} {}
    word(std::string text) // NOLINT(google-explicit-constructor)
        : shown_{text}
        , matches_{[text = std::move(text)](std::string_view got) { return got == text; }} {}
    word(std::string shown, std::function<bool(std::string_view)> matches)
        : shown_{std::move(shown)}
        , matches_{std::move(matches)} {}

    bool matches(std::string_view got) const { return matches_(got); }
    const std::string& shown() const noexcept { return shown_; }
    bool is_rest() const noexcept { return rest_; }

    /// Matches this argument and all further ones, if there are any.
    static word rest() {
        word made{"...", [](std::string_view) { return true; }};
        made.rest_ = true;
        return made;
    }

private:
    std::string shown_;
    std::function<bool(std::string_view)> matches_;
    bool rest_ = false;
};

/// Any argument.
inline word any() {
    return {"<any>", [](std::string_view) { return true; }};
}
/// Any argument; it is stored in `into`, which must outlive the script.
inline word capture(std::string& into) {
    return {"<captured>", [&into](std::string_view got) {
                into = got;
                return true;
            }};
}
/// The argument that capture() has stored before.
inline word same_as(const std::string& captured) {
    return {"<as captured>", [&captured](std::string_view got) { return got == captured; }};
}

/// A command that a scripted connection has received.
struct scripted_call {
    std::vector<std::string> argv;
    lease_clock::time_point deadline;
    lease_clock::time_point at;
};

/// One expected command and its result. By default the server answers with the status OK.
class scripted_step {
public:
    explicit scripted_step(std::vector<word> pattern)
        : pattern_{std::move(pattern)} {}

    scripted_step& answers(reply value) {
        return answers([value = std::move(value)](const std::vector<std::string>&) { return value; });
    }
    scripted_step& answers(std::function<reply(const std::vector<std::string>&)> make) {
        make_ = std::move(make);
        return *this;
    }
    /// Fails with this error instead of a reply. send() reports errc::unreachable, and receive() reports all others.
    scripted_step& fails(std::error_code error) {
        error_ = error;
        return *this;
    }
    /// No reply comes before the deadline: the manual clock advances to it, and the outcome is unknown.
    scripted_step& times_out() {
        to_deadline_ = true;
        return fails(errc::unknown_outcome);
    }
    /// The reply takes `delay` on the manual clock.
    scripted_step& after(manual_clock::duration delay) {
        delay_ = delay;
        return *this;
    }
    /// Runs while the command is under way.
    scripted_step& meanwhile(std::function<void()> action) {
        action_ = std::move(action);
        return *this;
    }

private:
    friend class scripted_connection;
    friend class scripted_pipeline;

    bool matches(const std::vector<std::string>& argv) const {
        for (std::size_t i = 0; i < pattern_.size(); ++i) {
            if (pattern_[i].is_rest()) {
                return true;
            }
            if (i >= argv.size() || !pattern_[i].matches(argv[i])) {
                return false;
            }
        }
        return pattern_.size() == argv.size();
    }

    std::string shown() const {
        std::string out;
        for (const auto& each : pattern_) {
            out += (out.empty() ? "" : " ") + each.shown();
        }
        return out;
    }

    std::vector<word> pattern_;
    std::function<reply(const std::vector<std::string>&)> make_ = [](const auto&) { return reply::status("OK"); };
    std::error_code error_;
    bool to_deadline_ = false;
    manual_clock::duration delay_{0};
    std::function<void()> action_;
};

/// A connection (concept connection) that follows a script, so that a test reads as a transcript:
///
///     scripted_connection redis;
///     redis.expect({"SET", "k", capture(token), "NX", "PX", "30000"}).after(30ms);
///     redis.expect({"EVALSHA", any(), "1", "k", same_as(token)}).answers(reply::integer(1));
///
/// The test fails if a command differs from the script, if there is one too many, or if steps are left when the
/// connection is destroyed.
class scripted_connection {
public:
    scripted_connection() = default;
    scripted_connection(const scripted_connection&) = delete;
    scripted_connection& operator=(const scripted_connection&) = delete;
    ~scripted_connection() { expect_done(); }

    /// Adds the next step. The reference is valid as long as the connection exists.
    scripted_step& expect(std::initializer_list<word> argv) { return script_.emplace_back(argv); }
    scripted_step& expect(std::vector<word> argv) { return script_.emplace_back(std::move(argv)); }
    /// Adds a step for any command with this first word.
    scripted_step& expect_any(std::string first) { return expect({word{std::move(first)}, word::rest()}); }

    reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        ec.clear();
        auto* step = next(argv, deadline, ec);
        return step == nullptr ? reply{} : play(*step, calls_.back(), deadline, ec);
    }

    std::string_view address() const noexcept { return "script"; }
    std::string_view last_error() const noexcept { return last_error_; }
    void drop() { ++drops_; }

    const std::vector<scripted_call>& calls() const noexcept { return calls_; }
    std::size_t drops() const noexcept { return drops_; }
    std::size_t steps_left() const noexcept { return script_.size() - played_; }

    /// Fails the test if steps are left, and removes them.
    void expect_done() {
        if (steps_left() > 0) {
            ADD_FAILURE() << steps_left() << " scripted commands never came; the next is: " << script_[played_].shown();
        }
        played_ = script_.size();
    }

private:
    friend class scripted_pipeline;

    // Records the command. Returns null and errc::unreachable if the script has no step for it.
    scripted_step* next(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        calls_.push_back({{argv.begin(), argv.end()}, deadline, manual_clock::now()});
        const auto& got = calls_.back().argv;
        if (steps_left() == 0) {
            ADD_FAILURE() << "a command more than scripted: " << testing::PrintToString(got);
        } else if (!script_[played_].matches(got)) {
            ADD_FAILURE() << "expected: " << script_[played_].shown() << "\n     got: " << testing::PrintToString(got);
            ++played_;
        } else {
            return &script_[played_++];
        }
        ec = errc::unreachable;
        last_error_ = "not in the script";
        return nullptr;
    }

    reply play(scripted_step& step, const scripted_call& call, lease_clock::time_point deadline, std::error_code& ec) {
        // A copy, because the action may use this connection.
        const auto argv = call.argv;
        if (step.action_) {
            step.action_();
        }
        if (step.to_deadline_) {
            manual_clock::advance(std::max(deadline - manual_clock::now(), manual_clock::duration{0}));
        } else {
            manual_clock::advance(step.delay_);
        }
        ec = step.error_;
        if (ec) {
            last_error_ = "scripted";
            return {};
        }
        return step.make_(argv);
    }

    std::deque<scripted_step> script_;
    std::size_t played_ = 0;
    std::vector<scripted_call> calls_;
    std::size_t drops_ = 0;
    std::string last_error_;
};

/// The same with send and receive (concept pipelined_connection). Each send takes the next step; its delay, action and
/// error take effect when the reply is received.
class scripted_pipeline : public scripted_connection {
public:
    reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        while (!outstanding_.empty()) {
            receive(deadline, ec);
            if (ec) {
                return {};
            }
        }
        send(argv, deadline, ec);
        return ec ? reply{} : receive(deadline, ec);
    }

    void send(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        ec.clear();
        auto* step = next(argv, deadline, ec);
        if (step != nullptr && step->error_ == errc::unreachable) {
            play(*step, calls_.back(), deadline, ec);
        }
        if (ec) {
            lose_outstanding();
            return;
        }
        ++sent_;
        outstanding_.push_back({step, calls_.size() - 1});
    }

    reply receive(lease_clock::time_point deadline, std::error_code& ec) {
        ec.clear();
        if (outstanding_.empty()) {
            ec = errc::unknown_outcome; // lost with its stream, as on a real transport
            last_error_ = "there is no reply to wait for";
            return {};
        }
        const auto [step, call] = outstanding_.front();
        outstanding_.pop_front();
        ++received_;
        auto answer = play(*step, calls_[call], deadline, ec);
        if (ec) {
            lose_outstanding();
        }
        return answer;
    }

    void drop() {
        scripted_connection::drop();
        lose_outstanding();
    }

    std::uint64_t sent() const noexcept { return sent_; }
    std::uint64_t received() const noexcept { return received_; }

private:
    void lose_outstanding() {
        outstanding_.clear();
        received_ = sent_;
    }

    struct waiting {
        scripted_step* step;
        std::size_t call;
    };
    std::deque<waiting> outstanding_;
    std::uint64_t sent_ = 0;
    std::uint64_t received_ = 0;
};

/// Says that its master may be replaced, as a connection through sentinels does.
struct moving_connection : scripted_connection {
    static bool may_move() noexcept { return true; }
};

/// Does not count its commands, so a lock cannot tell which one a reply belongs to.
struct uncounted_pipeline : scripted_pipeline {
    void sent() = delete;
};

static_assert(connection<scripted_connection> && !pipelined_connection<scripted_connection>);
static_assert(pipelined_connection<scripted_pipeline>);

/// Says that a time-out breaks it for good, as a hiredis_ref does.
struct fragile_connection : scripted_connection {
    static lease_clock::duration spare_time() { return std::chrono::seconds{5}; }
};

} // namespace distlock::test
