// SPDX-License-Identifier: MIT
#pragma once

#include "support/manual_clock.hpp"
#include "support/scripted_connection.hpp"

#include "distlock/protocol/exclusive.hpp"
#include "distlock/protocol/holder.hpp"
#include "distlock/redis_lock.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

/// Commands and replies for the scripted conversations of lock tests. Every command is for the key "k" unless it names
/// another.
namespace distlock::test {

using namespace std::chrono_literals;

/// The lock engine with the simplest protocol, which has no queue.
template <class Conn, class Retry = retry::sleep, class Clock = manual_clock>
class plain_lock : public detail::basic_lock<detail::acquirer<protocol::exclusive, Conn, Retry, Clock>> {
public:
    plain_lock(Conn& conn, std::string key, lock_options options = {}, Retry retry = {})
        : detail::basic_lock<detail::acquirer<protocol::exclusive, Conn, Retry, Clock>>{
              conn, std::move(key), std::move(options), std::move(retry)} {}
};
using blocking_lock = plain_lock<scripted_connection>;
using pipelined_lock = plain_lock<scripted_pipeline>;

inline std::string sha1_of(const protocol::script& code) { return std::string{code.sha1}; }

inline std::vector<word> set(word token, word ttl = "10000") {
    return {"SET", "k", std::move(token), "NX", "PX", std::move(ttl)};
}
inline std::vector<word> by_sha1(const protocol::script& code, word token) {
    return {"EVALSHA", sha1_of(code), "1", "k", std::move(token)};
}
inline std::vector<word> by_text(const protocol::script& code, word token) {
    return {"EVAL", std::string{code.text}, "1", "k", std::move(token)};
}
/// EVALSHA with its hash or EVAL with its text. Which of them matters only where nobody reads the reply.
inline std::vector<word> by_any(const protocol::script& code, word token) {
    const auto by_text = std::make_shared<bool>();
    return {{"<EVAL or EVALSHA>",
             [by_text](std::string_view got) {
                 *by_text = got == "EVAL";
                 return *by_text || got == "EVALSHA";
             }},
            {"<" + sha1_of(code) + ">",
             [by_text, &code](std::string_view got) { return got == (*by_text ? code.text : code.sha1); }},
            "1",
            "k",
            std::move(token)};
}
inline std::vector<word> del(word token) { return by_any(protocol::exclusive::release_script, std::move(token)); }
inline std::vector<word> ask() {
    auto words = by_any(protocol::holder::ask_script, any());
    words.pop_back(); // it has no token
    return words;
}
inline std::vector<word> keep_for(std::string ms, word token) {
    auto words = by_any(protocol::exclusive::keep_script, std::move(token));
    words.emplace_back(std::move(ms));
    return words;
}
inline std::vector<word> extend_to(std::string ttl, word token) {
    auto words = by_sha1(protocol::exclusive::extend_script, std::move(token));
    words.emplace_back(std::move(ttl));
    return words;
}

inline reply yes() { return reply::integer(1); }
inline reply gone() { return reply::integer(0); }
inline reply taken() { return reply::integer(-1); }
inline reply no_script() { return reply::error("NOSCRIPT No matching script. Please use EVAL."); }
inline reply held_for(std::int64_t ms) { return reply::array({reply::string("somebody"), reply::integer(ms)}); }

/// An attempt that is answered busy, and then the request for the holder.
template <class Conn>
void expect_busy_and_asks(Conn& conn) {
    conn.expect(set(any())).answers(reply::nil());
    conn.expect(ask()).answers(held_for(60'000));
}

/// Records its notices as text.
struct note_taker : observer {
    void acquired(std::string_view key, duration waited, std::uint64_t attempts) override {
        note("acquired ", key, waited, attempts);
    }
    void contended(std::string_view key, duration waited, std::uint64_t attempts) override {
        note("contended ", key, waited, attempts);
    }
    void renewed(std::string_view key, duration remaining) override { note("renewed ", key, remaining, 0); }
    void lost(std::string_view key, loss_reason why) override {
        note("lost ", key, {}, static_cast<std::uint64_t>(why));
    }
    void released(std::string_view key, release_outcome outcome, duration held) override {
        note("released ", key, held, static_cast<std::uint64_t>(outcome));
    }

    std::vector<std::string> notes;

private:
    void note(std::string text, std::string_view key, duration time, std::uint64_t number) {
        text.append(key).append(" ");
        text += std::to_string(std::chrono::duration_cast<std::chrono::milliseconds>(time).count()) + "ms ";
        notes.push_back(text + std::to_string(number));
    }
};

/// A test with its own clock, an error code, and room for the tokens of its attempts.
class lock_test : public testing::Test {
protected:
    lock_test() { manual_clock::reset(); }

    std::error_code ec = errc::refused; // from an earlier call: each call has to clear it
    std::string token, token2, token3, token4;
};

} // namespace distlock::test
