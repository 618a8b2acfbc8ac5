// SPDX-License-Identifier: MIT
#include "distlock/recursive_lock.hpp"

#include "distlock/process_lock.hpp"
#include "support/vocabulary.hpp"

#include <chrono>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <system_error>
#include <thread>
#include <type_traits>

namespace distlock::test {
namespace {

using recursive = recursive_lock<pipelined_lock>;

static_assert(!std::is_copy_constructible_v<recursive> && !std::is_move_constructible_v<recursive>);
static_assert(std::is_same_v<decltype(recursive_lock{std::declval<pipelined_lock&>()}), recursive>);

// It has only those members that the wrapped lock has.
template <class Lock>
constexpr bool takes_a_ttl = requires(Lock& it) { it.extend(std::chrono::seconds{1}); };
template <class Lock>
constexpr bool has_last_release = requires(Lock& it) { it.last_release(); };
template <class Lock>
constexpr bool has_last_error = requires(Lock& it) { it.last_error(); };
using for_threads = recursive_lock<process_lock<pipelined_lock>>;
static_assert(takes_a_ttl<recursive> && has_last_release<recursive> && has_last_error<recursive>);
static_assert(!takes_a_ttl<for_threads> && !has_last_release<for_threads> && !has_last_error<for_threads>);

class RecursiveLock : public lock_test {
protected:
    void expect_one_hold() {
        redis.expect(set(capture(token)));
        redis.expect(del(same_as(token))).answers(yes());
    }

    scripted_pipeline redis;
    pipelined_lock lock{redis, "k", {.ttl = 10s}};
    recursive_lock<pipelined_lock> it{lock};
};

TEST_F(RecursiveLock, only_the_first_lock_and_the_last_unlock_talk_to_the_server) {
    redis.expect(set(capture(token)));
    it.lock();
    EXPECT_EQ(it.depth(), 1U);
    it.lock(ec);
    EXPECT_TRUE(it.try_lock());
    EXPECT_TRUE(it.try_lock_for(1s));
    EXPECT_TRUE(it.try_lock_until(manual_clock::now() + 1s));
    EXPECT_EQ(it.depth(), 5U);
    for (int i = 0; i < 4; ++i) {
        it.unlock();
        EXPECT_TRUE(it.owns_lock());
    }
    EXPECT_EQ(redis.calls().size(), 1U);
    EXPECT_EQ(it.depth(), 1U);
    redis.expect(del(same_as(token))).answers(yes());
    it.unlock();
    EXPECT_EQ(it.depth(), 0U);
    EXPECT_FALSE(it.owns_lock());
    EXPECT_EQ(it.last_release(), release_outcome::released);
}

TEST_F(RecursiveLock, works_with_the_guards_of_std) {
    expect_one_hold();
    const std::lock_guard outer{it};
    const std::unique_lock inner{it, std::try_to_lock};
    EXPECT_TRUE(inner.owns_lock());
    const std::unique_lock timed{it, 1s};
    EXPECT_EQ(it.depth(), 3U);
}

TEST_F(RecursiveLock, may_have_a_lock_of_its_own) {
    expect_one_hold();
    recursive own{redis, "k", {.ttl = 10s}};
    const std::scoped_lock guard{own};
    EXPECT_EQ(own.key(), "k");
    recursive polled{redis, "k", {}, retry::sleep{7ms}};
    EXPECT_FALSE(polled.owns_lock());
}

TEST_F(RecursiveLock, busy_is_false_and_counts_nothing) {
    expect_busy_and_asks(redis);
    EXPECT_FALSE(it.try_lock());
    EXPECT_EQ(it.depth(), 0U);
    it.unlock();
    expect_one_hold();
    EXPECT_TRUE(it.try_lock(ec));
    EXPECT_EQ(it.depth(), 1U);
    it.unlock();
}

TEST_F(RecursiveLock, a_failure_counts_nothing_at_either_door) {
    redis.expect(set(any())).answers(reply::error("NOPERM no"));
    EXPECT_THROW(it.lock(), std::system_error);
    EXPECT_EQ(it.depth(), 0U);
    redis.expect(set(any())).answers(reply::error("NOPERM no"));
    it.lock(ec);
    EXPECT_EQ(ec, errc::refused);
    EXPECT_EQ(it.depth(), 0U);
    std::stop_source stop;
    stop.request_stop();
    it.lock(stop.get_token(), ec);
    EXPECT_EQ(ec, errc::cancelled);
    EXPECT_EQ(it.depth(), 0U);
}

TEST_F(RecursiveLock, does_not_begin_an_inner_section_of_a_lost_lease) {
    redis.expect(set(capture(token)));
    it.lock();
    manual_clock::advance(10s);
    EXPECT_FALSE(it.try_lock(ec)) << "and not for lack of a free lock:";
    EXPECT_EQ(ec, errc::not_held);
    it.lock(ec);
    EXPECT_EQ(ec, errc::not_held);
    EXPECT_EQ(it.last_error(), "\"k\": its lease was lost");
    try {
        it.lock();
        FAIL() << "entered again what is lost";
    } catch (const std::system_error& trouble) {
        EXPECT_EQ(trouble.code(), errc::not_held);
        EXPECT_NE(std::string{trouble.what()}.find("\"k\""), std::string::npos) << trouble.what();
    }
    EXPECT_EQ(it.depth(), 1U);
    EXPECT_EQ(it.lost(), loss_reason::expired);
    redis.expect(del(same_as(token))).answers(gone());
    it.unlock();
    EXPECT_EQ(it.depth(), 0U);
    redis.expect(set(capture(token2)));
    redis.expect(del(same_as(token2))).answers(yes());
    EXPECT_TRUE(it.try_lock()) << "a new hold";
    EXPECT_EQ(it.last_error().find("was lost"), std::string::npos);
    EXPECT_TRUE(it.owns_lock());
    it.unlock();
}

TEST_F(RecursiveLock, what_is_lost_unwinds_as_if_nothing_had_happened) {
    redis.expect(set(capture(token)));
    it.lock();
    it.lock();
    manual_clock::advance(10s);
    it.unlock();
    EXPECT_EQ(redis.calls().size(), 1U);
    redis.expect(del(same_as(token))).answers(gone());
    it.unlock();
    EXPECT_EQ(it.last_release(), release_outcome::expired);
}

TEST_F(RecursiveLock, release_has_an_outcome_at_the_last_level_only) {
    redis.expect(set(capture(token)));
    it.lock();
    it.lock();
    EXPECT_EQ(it.release(), std::nullopt);
    redis.expect(del(same_as(token))).answers(yes());
    EXPECT_EQ(it.release(), release_outcome::released);
    EXPECT_EQ(it.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, std::errc::operation_not_permitted) << "the lock is not held";
}

TEST_F(RecursiveLock, does_not_release_what_another_one_has_locked) {
    expect_one_hold();
    it.lock();
    recursive other{lock};
    EXPECT_EQ(other.release(), std::nullopt);
    EXPECT_EQ(other.release(ec), std::nullopt);
    EXPECT_TRUE(it.owns_lock());
}

// The process_lock ignores that thread, so the owner still has to unlock it.
TEST_F(RecursiveLock, over_a_process_lock_it_keeps_its_levels_if_another_thread_unlocks) {
    process_lock shared{lock};
    for_threads mine{shared};
    expect_one_hold();
    mine.lock();
    std::jthread{[&] {
        mine.unlock();
        mine.release(ec);
    }}.join();
    EXPECT_EQ(ec, std::errc::operation_not_permitted);
    EXPECT_EQ(mine.depth(), 1U);
    mine.unlock();
    EXPECT_FALSE(lock.owns_lock());
}

TEST_F(RecursiveLock, so_does_one_over_such_a_recursive_lock) {
    process_lock shared{lock};
    for_threads inner{shared};
    recursive_lock<for_threads> mine{inner};
    expect_one_hold();
    mine.lock();
    std::jthread{[&] { mine.unlock(); }}.join();
    EXPECT_EQ(mine.depth(), 1U);
    mine.unlock();
    EXPECT_FALSE(lock.owns_lock());
}

TEST_F(RecursiveLock, an_unknown_release_may_be_asked_for_again) {
    redis.expect(set(capture(token)));
    it.lock();
    redis.expect(del(same_as(token))).fails(errc::unreachable).after(1s);
    EXPECT_EQ(it.release(ec), release_outcome::unknown);
    EXPECT_EQ(it.depth(), 0U);
    redis.expect(del(same_as(token))).answers(yes());
    EXPECT_EQ(it.release(ec), release_outcome::released);
}

TEST_F(RecursiveLock, has_one_lease_and_one_fencing_number_however_deep) {
    pipelined_lock fenced{redis, "k", {.ttl = 10s, .fenced = true}};
    recursive_lock deep{fenced};
    redis.expect_any("EVALSHA").answers(reply::integer(77));
    deep.lock();
    const std::string held{deep.token()};
    deep.lock();
    EXPECT_EQ(deep.fence(), 77U);
    EXPECT_EQ(deep.token(), held);
    EXPECT_FALSE(deep.stop_token().stop_requested());
    redis.expect_any("EVALSHA").answers(yes());
    manual_clock::advance(1s);
    EXPECT_TRUE(deep.extend());
    EXPECT_EQ(deep.valid_until(), manual_clock::now() + 10s - 102ms);
    EXPECT_EQ(deep.remaining(), 10s - 102ms);
    EXPECT_EQ(deep.fence(), 77U);
    redis.expect_any("EVAL").answers(yes());
    deep.unlock();
    deep.unlock();
}

TEST_F(RecursiveLock, gives_the_lock_back_at_its_end_however_deep) {
    expect_one_hold();
    {
        recursive_lock deep{lock};
        deep.lock();
        deep.lock();
    }
    EXPECT_EQ(redis.steps_left(), 0U);
    EXPECT_FALSE(lock.owns_lock());
}

} // namespace
} // namespace distlock::test
