// SPDX-License-Identifier: MIT
#pragma once

#include "support/resp.hpp"

#include <distlock/clock.hpp>
#include <distlock/endpoint.hpp>
#include <distlock/reply.hpp>
#include <distlock/transport/stream.hpp>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdlib>
#include <functional>
#include <map>
#include <memory>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

/// A server in the same thread, in virtual time: for tests of what waits for it.
namespace distlock::test {

/// A clock that only moves when somebody waits for the server.
struct waiting_clock : lease_clock {
    static time_point now() noexcept { return time; }
    static void sleep_until(time_point wake, const std::stop_token& stop) noexcept {
        time = stop.stop_requested() ? time : std::max(time, wake);
    }
    static inline time_point time{std::chrono::hours{1}};
};

/// Returns how long `action` takes on the waiting_clock.
inline lease_clock::duration time_taken_by(const std::function<void()>& action) {
    const auto begun = waiting_clock::now();
    action();
    return waiting_clock::now() - begun;
}

/// Runs what another thread does at this point, if the test has set such a step. Each step runs once.
inline void run_step(std::function<void()>& step) {
    if (step) {
        std::exchange(step, nullptr)();
    }
}

/// A waiting_clock that also moves when somebody waits for another thread. For tests that play all threads in one.
struct one_thread_clock : waiting_clock {
    static inline std::function<void()> while_sleeping{}; // see run_step()

    class monitor {
    public:
        void lock() noexcept {
            if (std::exchange(is_locked_, true)) {
                std::abort(); // a deadlock
            }
        }
        void unlock() noexcept { is_locked_ = false; }
        void notify_all() noexcept { is_notified_ = true; }
        void wait_until(time_point wake) {
            is_notified_ = false;
            unlock();
            run_step(while_sleeping);
            lock();
            if (!is_notified_) {
                time = std::max(time, wake);
            }
        }

    private:
        bool is_locked_ = false;
        bool is_notified_ = false;
    };
};

/// A server that answers as soon as it is asked. An empty answer stands for silence.
struct fake_server {
    std::function<std::string(const resp::argv&)> answer = [](const resp::argv&) { return "+OK\r\n"; };
    std::string rights = ":1\r\n";     // the answer to the question whether we may run scripts
    std::string is_a_node = "+OK\r\n"; // the answer to the ASKING of a login
    bool is_down = false;
    bool pauses_writes = false;
    bool is_silent = false;          // its answers are held back
    bool is_closing = false;         // ends the streams behind its answers
    int error = 0;                   // what the next receive() fails with
    std::vector<resp::argv> heard{}; // without what a connection asks by itself
    int streams = 0;
    lease_clock::duration delay{};        // of its answers
    std::map<int, std::string> answers{}; // by stream, not received yet

    stream::progress connecting = stream::progress::connected; // `failed` takes no time, unlike with `is_down`
    lease_clock::time_point connects_at{};                     // not before
    bool says_what_it_waits_for = true;
    bool rejects_handshakes = false; // if connecting fails
    std::size_t other_addresses = 0;
    int send_error = 0;                                  // what every send() fails with
    std::map<std::string, std::string> client_answers{}; // by subcommand of CLIENT, instead of carrying it out
    std::map<std::string, int> client_commands{};        // how often it has heard each subcommand

    std::size_t most_per_send = std::string_view::npos; // then the call times out
    std::size_t most_per_receive = std::string_view::npos;

    // See run_step().
    std::function<void()> while_connecting{};
    std::function<void()> while_sending{};
    std::function<void()> while_receiving{};
    std::function<void()> while_watching{};

    // Calls of the streams' members.
    int connects = 0;
    int receives = 0;
    int interrupts = 0;
    std::size_t discarded = 0; // octets
    int avoided_addresses = 0;
    int closes = 0;
    std::size_t watched = 0; // number of streams in the last wait_any()

    bool has_heard(const resp::argv& words) const { return std::ranges::count(heard, words) > 0; }

    void hear(int stream, const resp::argv& words) {
        if (words[0] == "CLIENT") {
            ++client_commands[words[1]];
        }
        if (words[0] == "EVAL" && words[1].starts_with("#!lua")) {
            answers[stream] += rights;
        } else if (words == resp::argv{"EVAL", "return 1", "0"}) {
            answers[stream] += pauses_writes ? "" : ":1\r\n";
        } else if (words[0] != "CLIENT") {
            heard.push_back(words);
            answers[stream] += answer(words);
        } else if (client_answers.contains(words[1])) {
            answers[stream] += client_answers[words[1]];
        } else if (words[1] == "INFO" || words[1] == "LIST") {
            const auto who = words[1] == "INFO" ? std::to_string(stream) : words[3];
            answers[stream] += resp::encode(reply::string("id=" + who + " addr=a:" + who + " laddr=b:1 flags=b db=0"));
        } else {
            if (words[1] == "UNBLOCK") {
                answers[std::stoi(words[2])] += "*-1\r\n";
            }
            answers[stream] += ":1\r\n";
        }
    }
};

class fake_stream final : public stream {
public:
    explicit fake_stream(fake_server& to)
        : to_{to} {}

    progress connect(const endpoint& /*to*/, time_point until, std::string& why) override {
        ++to_.connects;
        run_step(to_.while_connecting);
        if (to_.connecting == progress::failed) {
            why = "refused";
            return progress::failed;
        }
        if (to_.connecting == progress::pending) {
            why = to_.says_what_it_waits_for ? "still connecting" : "";
            waiting_clock::time = std::max(waiting_clock::time, until);
            return progress::pending;
        }
        if (waiting_clock::time < to_.connects_at) {
            waiting_clock::time = std::clamp(until, waiting_clock::time, to_.connects_at);
            return progress::pending;
        }
        if (to_.is_down) {
            why = "nobody is there";
            waiting_clock::time = std::max(waiting_clock::time, until);
            return progress::failed;
        }
        number_ = ++to_.streams;
        return progress::connected;
    }
    bool was_handshake_rejected() const noexcept override { return to_.rejects_handshakes; }
    void interrupt() noexcept override { ++to_.interrupts; }
    void discard_undelivered(std::size_t count) noexcept override { to_.discarded += count; }
    std::size_t avoid_address() noexcept override {
        ++to_.avoided_addresses;
        return to_.other_addresses;
    }
    void close() noexcept override {
        ++to_.closes;
        sent_.clear();
        number_ = 0;
    }
    std::size_t send(std::string_view octets, time_point until, int& error) override {
        run_step(to_.while_sending);
        if (to_.send_error != 0) {
            error = to_.send_error;
            if (error == ETIMEDOUT) {
                waiting_clock::time = std::max(waiting_clock::time, until);
            }
            return 0;
        }
        if (octets.size() > to_.most_per_send) {
            octets = octets.substr(0, to_.most_per_send);
            error = ETIMEDOUT;
            waiting_clock::time = std::max(waiting_clock::time, until);
        }
        arrives_at_ = waiting_clock::now() + to_.delay;
        sent_ += octets;
        while (const auto next = resp::read_command(sent_)) {
            sent_.erase(0, next->length);
            if (next->words[0] == "ASKING" && sent_.starts_with("*2\r\n$6\r\nCLIENT")) {
                to_.answers[number_] += to_.is_a_node;
            } else {
                to_.hear(number_, next->words);
            }
        }
        return octets.size();
    }
    std::size_t receive(std::span<char> into, time_point until, int& error) override {
        ++to_.receives;
        run_step(to_.while_receiving);
        auto& answers = to_.answers[number_];
        waiting_clock::time = std::max(waiting_clock::time, std::min(until, arrives_at_));
        const auto count = to_.is_silent || waiting_clock::time < arrives_at_
                               ? 0
                               : std::min({answers.size(), into.size(), to_.most_per_receive});
        std::copy_n(answers.begin(), count, into.begin());
        answers.erase(0, count);
        if (count == 0 && !to_.is_closing) {
            waiting_clock::time = std::max(waiting_clock::time, until);
            error = to_.error != 0 ? std::exchange(to_.error, 0) : ETIMEDOUT;
        }
        return count;
    }

private:
    fake_server& to_;
    int number_ = 0;
    std::string sent_;
    time_point arrives_at_{};
};

class fake_source final : public stream_source {
public:
    explicit fake_source(fake_server& to)
        : to_{to} {}
    std::unique_ptr<stream> make() const override { return std::make_unique<fake_stream>(to_); }
    void wait_any(std::span<stream* const> which, time_point until) const override {
        run_step(to_.while_watching);
        to_.watched = which.size();
        waiting_clock::time = std::max(waiting_clock::time, until);
    }
    time_point now() const override { return waiting_clock::now(); }

private:
    fake_server& to_;
};

} // namespace distlock::test
