// SPDX-License-Identifier: MIT
#include "engine/vocabulary.hpp"

#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace distlock::test {
namespace {

using strings = std::vector<std::string>;

// `{{"a", "bc"}}` would be a list of one string between two unrelated pointers.
template <class... Code>
constexpr bool takes_lists = requires(pipelined_lock& lock, Code&... ec) {
    lock.eval_if_held("", {"a", "bc"}, {"a", "bc"}, ec...);
    lock.eval_if_held("", {}, {{"a"}, {"bc"}}, ec...);
};
template <class... Code>
constexpr bool takes_keys_in_double_braces =
    requires(pipelined_lock& lock, Code&... ec) { lock.eval_if_held("", {{"a", "bc"}}, {}, ec...); };
template <class... Code>
constexpr bool takes_arguments_in_double_braces =
    requires(pipelined_lock& lock, Code&... ec) { lock.eval_if_held("", {}, {{"a", "bc"}}, ec...); };
static_assert(takes_lists<> && takes_lists<std::error_code>);
static_assert(!takes_keys_in_double_braces<> && !takes_keys_in_double_braces<std::error_code>);
static_assert(!takes_arguments_in_double_braces<> && !takes_arguments_in_double_braces<std::error_code>);

class EvalIfHeld : public lock_test {
protected:
    EvalIfHeld() {
        redis.expect(set(capture(token)));
        lock.lock();
        notes.notes.clear();
    }
    void expect_release(reply answer = yes()) { redis.expect(del(same_as(token))).answers(std::move(answer)); }

    note_taker notes;
    scripted_connection redis;
    blocking_lock lock{redis, "k", {.ttl = 10s, .observe = &notes}};
};

TEST_F(EvalIfHeld, is_one_eval_with_lock_and_token_before_the_users_keys_and_arguments) {
    redis.expect({"EVAL", any(), "3", "k", "x", "y", "1", same_as(token), "5", "6"}).answers(reply::string("done"));
    EXPECT_EQ(lock.eval_if_held("return redis.call('get', KEYS[1])", {"x", "y"}, {"5", "6"}), reply::string("done"));
    EXPECT_TRUE(std::string_view{redis.calls().back().argv[1]}.ends_with(" return redis.call('get', KEYS[1])"));
    redis.expect({"EVAL", any(), "1", "k", "1", same_as(token)}).answers(reply::nil());
    EXPECT_TRUE(lock.eval_if_held("return false").is_nil());
    expect_release();
}

TEST_F(EvalIfHeld, returns_an_error_of_the_scripts_own_as_it_is) {
    for (const auto* error : {"ERR mine", "NOSCRIPT of a script's own", "WRONGTYPE Operation against a key",
                              "DISTLOCKNOTHELD of a script's own"}) {
        redis.expect_any("EVAL").answers(reply::error(error));
        EXPECT_EQ(lock.eval_if_held("return 1", {}, {}, ec), reply::error(error));
        EXPECT_FALSE(ec);
        EXPECT_TRUE(lock.owns_lock());
    }
    expect_release();
}

TEST_F(EvalIfHeld, the_servers_no_is_a_loss_and_not_held) {
    redis.expect_any("EVAL").answers(reply::error("DISTLOCKNOTHELD taken"));
    const auto stop = lock.stop_token();
    EXPECT_TRUE(lock.eval_if_held("return 1", {}, {}, ec).is_nil());
    EXPECT_EQ(ec, errc::not_held);
    EXPECT_EQ(lock.lost(), loss_reason::taken);
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_TRUE(stop.stop_requested());
    EXPECT_EQ(notes.notes, strings{"lost k 0ms 2"});
    expect_release(taken());
}

TEST_F(EvalIfHeld, may_have_run_if_a_proxy_has_got_no_answer) {
    redis.expect_any("EVAL").answers(reply::error("upstream failure"));
    EXPECT_TRUE(lock.eval_if_held("return 1", {}, {}, ec).is_nil());
    EXPECT_EQ(ec, errc::unknown_outcome);
    redis.expect_any("EVAL").answers(reply::string("upstream failure"));
    EXPECT_EQ(lock.eval_if_held("return 1"), reply::string("upstream failure")) << "only errors count";
    expect_release();
}

TEST_F(EvalIfHeld, the_servers_no_tells_gone_from_taken) {
    redis.expect_any("EVAL").answers(reply::error("DISTLOCKNOTHELD expired"));
    EXPECT_THROW(lock.eval_if_held("return 1"), std::system_error);
    EXPECT_EQ(lock.lost(), loss_reason::expired);
    expect_release(gone());
}

TEST_F(EvalIfHeld, sends_nothing_when_the_lease_is_over) {
    manual_clock::advance(9898ms);
    lock.eval_if_held("return 1", {}, {}, ec);
    EXPECT_EQ(ec, errc::not_held);
    EXPECT_EQ(ec, std::errc::operation_not_permitted);
    EXPECT_EQ(redis.calls().size(), 1U);
    expect_release(gone());
}

TEST_F(EvalIfHeld, sends_nothing_when_nothing_was_held) {
    expect_release();
    lock.unlock();
    lock.eval_if_held("return 1", {}, {}, ec);
    EXPECT_EQ(ec, errc::not_held);
    EXPECT_EQ(redis.calls().size(), 2U);
}

// A script may do anything, so only its author knows whether it may run twice.
TEST_F(EvalIfHeld, without_an_answer_is_not_repeated) {
    redis.expect_any("EVAL").fails(errc::unknown_outcome);
    lock.eval_if_held("return 1", {}, {}, ec);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_TRUE(lock.owns_lock()) << "no answer is no loss";
    redis.expect_any("EVAL").fails(errc::unreachable);
    lock.eval_if_held("return 1", {}, {}, ec);
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_NE(lock.last_error().find("scripted"), std::string::npos);
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(EvalIfHeld, clears_the_error_of_an_earlier_call) {
    redis.expect_any("EVAL").fails(errc::unreachable);
    lock.eval_if_held("return 1", {}, {}, ec);
    EXPECT_TRUE(ec);
    redis.expect_any("EVAL").answers(reply::integer(1));
    lock.eval_if_held("return 1", {}, {}, ec);
    EXPECT_FALSE(ec);
    redis.expect(del(same_as(token))).answers(yes());
}

TEST_F(EvalIfHeld, reads_the_answers_before_it_on_a_pipelined_connection) {
    scripted_pipeline pipeline;
    pipelined_lock a{pipeline, "k", {.ttl = 10s}};
    pipelined_lock b{pipeline, "k2", {.ttl = 10s}};
    pipeline.expect(set(capture(token2)));
    a.lock();
    pipeline.expect({"SET", "k2", capture(token3), "NX", "PX", "10000"});
    b.lock();
    pipeline.expect({"EVAL", any(), "1", "k2", same_as(token3)}).answers(yes());
    b.unlock();
    pipeline.expect({"EVAL", any(), "1", "k", "1", same_as(token2)}).answers(reply::integer(7));
    EXPECT_TRUE(a.eval_if_held("return 7").is_integer(7)) << "and not the unlock's 1";
    pipeline.expect(del(same_as(token2))).answers(yes());
    a.unlock();
    EXPECT_EQ(a.last_release(), release_outcome::released);
    expect_release();
}

} // namespace
} // namespace distlock::test
