// SPDX-License-Identifier: MIT
//
// Locks that several owners may hold at once, or that take several keys. The tests for all kinds of locks are in
// contract.test.cpp.
#include "support/server_test.hpp"

#include <distlock/error.hpp>
#include <distlock/hiredis.hpp>
#include <distlock/inspect.hpp>
#include <distlock/multi_lock.hpp>
#include <distlock/process_lock.hpp>
#include <distlock/read_write_lock.hpp>
#include <distlock/recursive_lock.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/retry.hpp>
#include <distlock/semaphore.hpp>
#include <distlock/watchdog.hpp>

#include <gtest/gtest.h>

#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <shared_mutex>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <vector>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

class SharedLocks : public server_test {
protected:
    void SetUp() override { ask({"FLUSHALL"}); }
    bool blocked(std::int64_t number) {
        return eventually([&] { return info("blocked_clients") == number; });
    }

    hiredis_connection redis{server().url_unix()};
    const lock_options ten_seconds{.ttl = 10s};
};

using ReadWriteLock = SharedLocks;

TEST_F(ReadWriteLock, has_many_readers_or_one_writer) {
    read_write_lock first{redis, "k", ten_seconds};
    read_write_lock second{redis, "k", ten_seconds};
    read_write_lock writer{redis, "k", ten_seconds};
    redis_lock other{redis, "k", ten_seconds};
    {
        const std::shared_lock reads{first};
        const std::shared_lock reads_too{second, 10s};
        EXPECT_TRUE(reads_too.owns_lock());
        EXPECT_FALSE(writer.try_lock());
        EXPECT_FALSE(other.try_lock());
        EXPECT_FALSE(other.try_lock_for(20ms));
    }
    const std::unique_lock writes{writer};
    EXPECT_FALSE(first.try_lock_shared());
    EXPECT_FALSE(first.try_lock_shared_for(20ms));
    EXPECT_FALSE(other.try_lock());
}

TEST_F(ReadWriteLock, a_single_try_of_a_reader_obeys_a_stop) {
    read_write_lock reader{redis, "k", ten_seconds};
    std::stop_source stop;
    stop.request_stop();
    std::error_code ec;
    EXPECT_FALSE(reader.try_lock_shared(stop.get_token(), ec));
    EXPECT_EQ(ec, errc::cancelled);
    EXPECT_THROW(static_cast<void>(reader.try_lock_shared(stop.get_token())), std::system_error);
}

TEST_F(ReadWriteLock, a_waiting_writer_keeps_new_readers_out_and_is_next) {
    read_write_lock reader{redis, "k", ten_seconds};
    reader.lock_shared();
    std::atomic<bool> has_written{false};
    const std::jthread writer{[&] {
        read_write_lock lock{redis, "k", ten_seconds};
        const std::lock_guard writes{lock};
        has_written = true;
    }};
    ASSERT_TRUE(blocked(1));
    read_write_lock late{redis, "k", ten_seconds};
    EXPECT_FALSE(late.try_lock_shared());
    const std::jthread reads_later{[&] {
        const std::shared_lock reads{late};
        EXPECT_TRUE(has_written);
    }};
    EXPECT_FALSE(has_written);
    reader.unlock_shared();
}

TEST_F(ReadWriteLock, keeps_writers_alone_and_serves_everybody_when_threads_share_a_connection) {
    constexpr int all = 16; // a writer counts as that many
    std::atomic<int> inside{0};
    {
        std::vector<std::jthread> threads;
        for (int i = 0; i < all; ++i) {
            threads.emplace_back([&, i] {
                read_write_lock lock{redis, "k", ten_seconds};
                for (int turn = i; turn < i + 20; ++turn) {
                    const int room = turn % 10 == 0 ? all : 1;
                    room == all ? lock.lock() : lock.lock_shared();
                    EXPECT_LE(inside += room, all);
                    std::this_thread::yield();
                    inside -= room;
                    room == all ? lock.unlock() : lock.unlock_shared();
                }
            });
        }
    }
    expect_no_keys();
}

TEST_F(ReadWriteLock, one_lease_of_several_ends_without_the_others) {
    read_write_lock brief{redis, "k", {.ttl = 50ms}};
    read_write_lock longer{redis, "k", ten_seconds};
    brief.lock_shared();
    longer.lock_shared();
    EXPECT_TRUE(eventually([&] { return !brief.owns_lock(); }));
    EXPECT_TRUE(longer.extend());
    EXPECT_FALSE(brief.extend());
    EXPECT_EQ(brief.lost(), loss_reason::expired);
    EXPECT_EQ(longer.release(), release_outcome::released);
    read_write_lock writer{redis, "k", ten_seconds};
    EXPECT_TRUE(writer.try_lock_for(10s));
}

TEST_F(ReadWriteLock, what_a_reader_holds_can_be_asked_handed_over_and_guarded) {
    read_write_lock reader{redis, "k", {.ttl = 10s, .fenced = true, .owner = "me"}};
    reader.lock_shared();
    EXPECT_EQ(reader.fence(), 0U) << "several have the lock";
    const auto found = inspect(redis, "k");
    ASSERT_TRUE(found);
    EXPECT_EQ(found->token, reader.token());
    EXPECT_EQ(found->owner, "me");
    EXPECT_EQ(reader.eval_if_held("return 7"), reply::integer(7));
    read_write_lock heir{redis, "k", {.ttl = 10s, .fenced = true}};
    EXPECT_TRUE(heir.adopt(reader.detach()));
    EXPECT_TRUE(heir.extend());
    redis_lock polls{redis, "k", ten_seconds, retry::sleep{1ms}};
    EXPECT_FALSE(polls.try_lock_for(20ms)) << "busy, and not a key of another type";
    ask({"DEL", "k"});
    std::error_code ec;
    heir.eval_if_held("return 7", {}, {}, ec);
    EXPECT_EQ(ec, errc::not_held);
}

TEST_F(ReadWriteLock, a_guard_that_lacks_a_right_says_so_and_keeps_the_lease) {
    read_write_lock reader{redis, "k", ten_seconds};
    reader.lock_shared();
    for (const auto* const right : {"-get", "-zscore"}) {
        ask({"ACL", "SETUSER", "default", right});
        std::error_code ec;
        EXPECT_TRUE(reader.eval_if_held("return 7", {}, {}, ec).is_error()) << right;
        ask({"ACL", "SETUSER", "default", "+@all"});
        EXPECT_TRUE(reader.owns_lock()) << right;
    }
}

/// A reader's unlock() is refused, over a connection that does not repeat releases.
class RefusedReader : public SharedLocks {
protected:
    struct without_entrust : private hiredis_connection::borrower {
        using base = hiredis_connection::borrower;
        using base::base, base::execute, base::send, base::receive, base::sent, base::received;
    };

    void lock_and_unlock(read_write_lock<without_entrust>& reader) {
        reader.lock_shared();
        ask({"CONFIG", "SET", "min-replicas-to-write", "1"});
        reader.unlock_shared();
        std::error_code ec; // over the same stream, so that it comes behind the release
        redis.execute(std::array<std::string_view, 4>{"CONFIG", "SET", "min-replicas-to-write", "0"},
                      lease_clock::now() + 1min, ec);
    }

    without_entrust own{redis};
};

TEST_F(RefusedReader, is_released_when_it_reads_again) {
    read_write_lock reader{own, "k", ten_seconds};
    lock_and_unlock(reader);
    reader.lock_shared();
    EXPECT_EQ(ask({"ZCARD", "k"}), reply::integer(1));
}

TEST_F(RefusedReader, is_released_when_it_adopts_another_lease) {
    read_write_lock giver{redis, "k", ten_seconds};
    giver.lock_shared();
    read_write_lock reader{own, "k", ten_seconds};
    lock_and_unlock(reader);
    EXPECT_TRUE(reader.adopt(giver.detach()));
    EXPECT_EQ(ask({"ZCARD", "k"}), reply::integer(1));
}

TEST_F(RefusedReader, is_released_when_it_writes_even_with_a_min_hold) {
    read_write_lock reader{own, "k", {.ttl = 1h, .min_hold = 300ms}};
    lock_and_unlock(reader);
    EXPECT_TRUE(reader.try_lock_for(5s));
}

TEST_F(RefusedReader, is_still_released_if_the_server_refuses_its_first_try_as_a_writer_too) {
    read_write_lock reader{own, "k", {.ttl = 1h}};
    reader.lock_shared();
    ask({"CONFIG", "SET", "min-replicas-to-write", "1"});
    reader.unlock_shared();
    std::error_code ec;
    EXPECT_FALSE(reader.try_lock(ec));
    ask({"CONFIG", "SET", "min-replicas-to-write", "0"});
    EXPECT_TRUE(reader.try_lock_for(5s));
}

TEST_F(RefusedReader, takes_its_time_off_the_key_when_it_is_released_as_a_writer) {
    read_write_lock other{redis, "k", ten_seconds};
    other.lock_shared();
    read_write_lock reader{own, "k", {.ttl = 1h}};
    lock_and_unlock(reader);
    EXPECT_FALSE(reader.try_lock());
    EXPECT_EQ(number({"ZCARD", "k"}), 1);
    EXPECT_LE(number({"PTTL", "k"}), 10'000);
}

// A waiter that is told to ask at once, and finds the lock busy, concludes that it was too slow.
TEST_F(ReadWriteLock, a_waiter_that_is_not_given_the_lock_is_not_told_to_ask_at_once) {
    const std::string waiter(32, 'a');
    const auto bell = "k:distlock.waiting{k}." + waiter;
    read_write_lock reader{redis, "k", {.ttl = 1min, .min_hold = 1min}};
    reader.lock_shared();
    ask({"ZADD", "k:distlock.waiting{k}", "1", waiter});
    ask({"HSET", "k:distlock.asked{k}", waiter, "99999999999999 1 50"});
    const auto pause_after =
        [&](const std::vector<std::string>& release) { // in one step, because the bell soon expires
            ask({"MULTI"});
            ask(release);
            ask({"LPOP", bell});
            return ask({"EXEC"}).elements().at(1).text();
        };
    EXPECT_EQ(pause_after({"EVAL", std::string{protocol::hand_over_script.text}, "1", "k", "a writer that gives up",
                           "k:distlock.waiting{k}", "k:distlock.asked{k}"}),
              "1");
    EXPECT_EQ(pause_after({"EVAL", std::string{protocol::line_script.text}, "1", "k", "release",
                           std::string{reader.token()}, "60000", "k:distlock.waiting{k}", "k:distlock.asked{k}"}),
              "1");
}

// To search such a member for a token would keep the server busy for seconds. Its processor time shows that, however busy the machine is.
TEST_F(ReadWriteLock, is_refused_on_another_programs_sorted_set_however_large_its_members_are) {
    ask({"EVAL", "return redis.call('zadd', 'k', 1, ('a'):rep(8000000))", "0"});
    const auto cost_of = [this](auto step) {
        const auto used = [this] {
            constexpr std::string_view field = "used_cpu_user:";
            const auto info = ask({"INFO", "cpu"}).text();
            return std::stod(info.substr(info.find(field) + field.size()));
        };
        const auto before = used();
        step();
        return used() - before;
    };
    constexpr auto* part = "return ('a'):rep(8000000 / 32):find(('%x'):rep(32) .. '|')";
    const auto search = 32 * cost_of([&] { ask({"EVAL", part, "0"}); });
    hiredis_connection patient{server().url_unix(), {.command_timeout = 1min}};
    read_write_lock reader{patient, "k", {.ttl = 1h, .give_up_after = 1min}};
    std::error_code ec;
    EXPECT_LT(cost_of([&] { EXPECT_FALSE(reader.try_lock_shared(ec)); }), search / 4);
    EXPECT_EQ(ec, errc::refused);
    EXPECT_LT(cost_of([&] { inspect(patient, "k", ec); }), search / 4);
    EXPECT_EQ(ec, errc::refused);
}

TEST_F(ReadWriteLock, who_has_left_with_a_min_hold_is_not_taken_for_a_holder) {
    read_write_lock stays{redis, "k", {.ttl = 5s, .owner = "stays"}};
    read_write_lock leaves{redis, "k", {.owner = "leaves", .min_hold = 20s}};
    stays.lock_shared();
    leaves.lock_shared();
    leaves.release();
    EXPECT_EQ(inspect(redis, "k")->owner, "stays");
    stays.release();
    EXPECT_EQ(inspect(redis, "k")->token, "released");
}

TEST_F(SharedLocks, leave_no_key_for_ever_where_its_time_cannot_be_set) {
    ask({"ACL", "SETUSER", "guest", "on", ">pw", "~*", "+@all", "-pexpireat"});
    {
        hiredis_connection guest{server().url_unix(), {.user = "guest", .password = "pw"}};
        read_write_lock lock{guest, "k", ten_seconds};
        std::error_code ec;
        lock.lock_shared(ec);
        EXPECT_EQ(ec, errc::refused);
        EXPECT_EQ(number({"EXISTS", "k"}), 0);
    }
    ask({"ACL", "DELUSER", "guest"});
}

/// A user who has all rights at first.
class SharedLocksOfAGuest : public SharedLocks {
protected:
    SharedLocksOfAGuest() { change_rights("+@all"); }
    void change_rights(const std::string& rule) { ask({"ACL", "SETUSER", "visitor", "on", ">pw", "~*", rule}); }

    hiredis_connection guest{server().url_unix(), {.user = "visitor", .password = "pw"}};
    read_write_lock<hiredis_connection> reader{guest, "k", ten_seconds};
    std::error_code ec;
};

TEST_F(SharedLocksOfAGuest, a_refused_extension_shortens_no_lease) {
    read_write_lock other{redis, "k", {.ttl = 1h}};
    other.lock_shared();
    reader.lock_shared();
    const auto ends = ask({"ZSCORE", "k", std::string{reader.token()}}).text();
    for (const std::string right : {"pexpireat", "zadd"}) {
        change_rights("-" + right);
        EXPECT_FALSE(reader.extend(5s, ec));
        EXPECT_EQ(ec, errc::refused);
        EXPECT_GT(number({"PTTL", "k"}), 3'000'000) << right;
        EXPECT_EQ(ask({"ZSCORE", "k", std::string{reader.token()}}).text(), ends) << right;
        change_rights("+" + right);
    }
}

TEST_F(SharedLocksOfAGuest, a_called_reader_that_has_lost_a_right_leaves_no_key_for_ever) {
    const std::string token(32, 'a');
    ask({"SET", "k", token, "PX", "60000"}); // as the release of a writer hands the lock over
    change_rights("-zrange");
    protocol::command question;
    question.call(protocol::line_script, {"k", "waiting", "asked"});
    question.add("ask").add(token).add(10'000).add(1'000'000'000).add(-1).add(50).send_whole_text();
    EXPECT_TRUE(guest.execute(question.argv(), lease_clock::now() + 1min, ec).is_error());
    EXPECT_NE(number({"PTTL", "k"}), -1);
}

TEST_F(SharedLocksOfAGuest, an_extension_or_a_release_without_zrange_is_refused) {
    reader.lock_shared();
    change_rights("-zrange");
    EXPECT_FALSE(reader.extend(ec));
    EXPECT_EQ(reader.lost(), loss_reason::none);
    EXPECT_EQ(reader.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, errc::refused);
    change_rights("+zrange");
    reader.release();
    EXPECT_EQ(number({"EXISTS", "k"}), 0);
}

TEST_F(SharedLocksOfAGuest, a_release_without_pttl_keeps_no_key_beyond_the_min_hold) {
    const lock_options lasting{.ttl = 1min, .min_hold = 30s};
    redis_lock one{guest, "a", lasting};
    multi_lock both{guest, {"b", "c"}, lasting};
    one.lock();
    both.lock();
    change_rights("-pttl");
    EXPECT_EQ(one.release(ec), release_outcome::released);
    EXPECT_EQ(both.release(ec), release_outcome::released);
    for (const std::string key : {"a", "b", "c"}) {
        EXPECT_LE(number({"PTTL", key}), 30'000) << key;
    }
}

TEST_F(SharedLocksOfAGuest, a_writer_with_a_min_hold_is_released_without_time) {
    read_write_lock lasting{guest, "k", {.ttl = 1min, .min_hold = 30s}};
    change_rights("-time");
    lasting.lock();
    EXPECT_EQ(lasting.release(ec), release_outcome::released);
    EXPECT_GT(number({"PTTL", "k"}), 0);
    EXPECT_LE(number({"PTTL", "k"}), 30'000);
}

TEST_F(SharedLocksOfAGuest, a_writer_is_extended_and_adopted_without_time) {
    read_write_lock first{guest, "k", ten_seconds};
    read_write_lock second{guest, "k", {.ttl = 2h}};
    change_rights("-time");
    first.lock();
    EXPECT_TRUE(first.extend(1h, ec)) << first.last_error();
    EXPECT_GT(number({"PTTL", "k"}), 10'000);
    EXPECT_TRUE(second.adopt(first.detach(), ec)) << second.last_error();
    EXPECT_GT(number({"PTTL", "k"}), 3'600'000);
    second.release(ec);
    EXPECT_EQ(number({"EXISTS", "k"}), 0) << second.last_error();
}

TEST_F(SharedLocksOfAGuest, a_reader_hears_that_its_release_needs_time) {
    read_write_lock lasting{guest, "k", {.ttl = 1min, .min_hold = 30s}};
    lasting.lock_shared();
    change_rights("-time");
    lasting.release(ec);
    EXPECT_EQ(ec, errc::refused);
    EXPECT_TRUE(protocol::forbids_a_step(lasting.last_error())) << lasting.last_error();
    change_rights("+time");
}

TEST_F(SharedLocksOfAGuest, a_release_without_pexpire_leaves_the_line_as_it_is) {
    multi_lock both{guest, {"a", "b"}, ten_seconds};
    both.lock();
    ask({"ZADD", "a:distlock.waiting{a}", "1", "dead"});
    ask({"HSET", "a:distlock.asked{a}", "dead", "99999999999999 1 50"});
    change_rights("-pexpire");
    both.release();
    EXPECT_EQ(number({"EXISTS", "a:distlock.waiting{a}.dead"}), 0) << "it would stay for ever";
    EXPECT_EQ(number({"ZCARD", "a:distlock.waiting{a}"}), 1);
}

TEST_F(SharedLocksOfAGuest, a_release_without_zrange_frees_the_keys_behind_one_that_readers_have_by_now) {
    multi_lock both{guest, {"k", "l"}, ten_seconds};
    both.lock();
    ask({"DEL", "k"});
    reader.lock_shared();
    change_rights("-zrange");
    both.release(ec);
    EXPECT_EQ(number({"EXISTS", "l"}), 0);
    change_rights("+zrange");
}

TEST_F(SharedLocks, keep_to_their_min_hold_on_a_server_that_has_forgotten_the_script) {
    const lock_options lasting{.ttl = 1min, .min_hold = 30s};
    const auto leave = [&](auto lock) {
        lock->lock();
        ask({"SCRIPT", "FLUSH"});
        EXPECT_EQ(lock->release(), release_outcome::released);
    };
    leave(std::make_unique<read_write_lock<hiredis_connection>>(redis, "written", lasting));
    leave(std::make_unique<semaphore<hiredis_connection>>(redis, "permit", 1, lasting));
    leave(std::make_unique<semaphore<hiredis_connection>>(redis, "permits", 2, lasting));
    leave(std::make_unique<multi_lock<hiredis_connection>>(redis, std::vector<std::string>{"a", "b"}, lasting));
    for (const std::string key : {"written", "permit", "permits", "a", "b"}) {
        EXPECT_GT(number({"PTTL", key}), 25'000) << key;
    }
    semaphore second{redis, "permits", 2, lasting};
    EXPECT_TRUE(second.try_lock());
    EXPECT_FALSE((semaphore{redis, "permits", 2, lasting}.try_lock())) << "the first permit is still taken";
}

TEST_F(ReadWriteLock, a_handle_that_holds_the_lock_does_not_take_it_again) {
    read_write_lock lock{redis, "k", ten_seconds};
    lock.lock_shared();
    std::error_code ec;
    lock.lock(ec);
    EXPECT_EQ(ec, std::errc::resource_deadlock_would_occur);
    EXPECT_TRUE(lock.owns_lock());
    lock.unlock_shared();
    lock.lock();
    lock.lock_shared(ec);
    EXPECT_EQ(ec, std::errc::resource_deadlock_would_occur);
}

TEST_F(ReadWriteLock, a_stop_ends_a_readers_wait) {
    read_write_lock writer{redis, "k", ten_seconds};
    writer.lock();
    std::stop_source stop;
    std::jthread reads{[&] {
        read_write_lock lock{redis, "k", ten_seconds};
        std::error_code ec;
        lock.lock_shared(stop.get_token(), ec);
        EXPECT_EQ(ec, errc::cancelled);
    }};
    ASSERT_TRUE(blocked(1));
    stop.request_stop();
    reads.join();
}

using Semaphore = SharedLocks;

TEST_F(Semaphore, has_as_many_permits_as_each_client_says) {
    semaphore first{redis, "k", 2, ten_seconds};
    semaphore second{redis, "k", 2, ten_seconds};
    semaphore third{redis, "k", 2, ten_seconds};
    semaphore of_three{redis, "k", 3, ten_seconds};
    EXPECT_TRUE(first.try_lock());
    EXPECT_TRUE(second.try_lock());
    EXPECT_FALSE(third.try_lock());
    EXPECT_TRUE(of_three.try_lock());
    first.unlock();
    EXPECT_FALSE(third.try_lock()) << "two others have one";
    second.unlock();
    EXPECT_TRUE(third.try_lock());
}

TEST_F(Semaphore, a_try_gets_a_permit_that_is_left_after_it_has_let_the_line_in) {
    const std::string waiter(32, 'a');
    ask({"ZADD", "k:distlock.waiting{k}", "1", waiter});
    ask({"HSET", "k:distlock.asked{k}", waiter, "99999999999999 2 60000"});
    semaphore second{redis, "k", 2, ten_seconds};
    semaphore third{redis, "k", 2, ten_seconds};
    EXPECT_TRUE(second.try_lock());
    EXPECT_TRUE(ask({"ZSCORE", "k", waiter}).is_string());
    EXPECT_FALSE(third.try_lock());
}

TEST_F(Semaphore, is_never_exceeded_and_serves_everybody) {
    constexpr int permits = 3;
    std::atomic<int> inside{0};
    {
        std::vector<std::jthread> threads;
        for (int i = 0; i < 8; ++i) {
            threads.emplace_back([&] {
                semaphore permit{redis, "k", permits, ten_seconds};
                for (int turn = 0; turn < 20; ++turn) {
                    const std::lock_guard guard{permit};
                    EXPECT_LE(++inside, permits);
                    std::this_thread::yield();
                    --inside;
                }
            });
        }
    }
    EXPECT_TRUE(eventually([&] { return ask({"EXISTS", "k"}).is_integer(0); }));
}

TEST_F(Semaphore, a_watchdog_renews_each_permit) {
    watchdog<hiredis_connection> dog{server().url_unix()};
    semaphore first{redis, "k", 2, {.ttl = 600ms, .watchdog = &dog}};
    semaphore second{redis, "k", 2, {.ttl = 600ms, .watchdog = &dog}};
    first.lock();
    second.lock();
    ask({"SET", "a while", "", "PX", "1300"});
    EXPECT_TRUE(eventually([&] { return ask({"EXISTS", "a while"}).is_integer(0); }));
    EXPECT_EQ(first.release(), release_outcome::released);
    EXPECT_EQ(second.release(), release_outcome::released);
}

TEST_F(Semaphore, refuses_what_makes_no_sense) {
    const auto refused = [&](std::string key, std::int64_t permits, lock_options options) {
        try {
            const semaphore bad{redis, std::move(key), permits, std::move(options)};
        } catch (const std::system_error& error) {
            return error.code() == errc::invalid_argument;
        }
        return false;
    };
    EXPECT_TRUE(refused("k", 0, {}));
    EXPECT_TRUE(refused("k", -1, {}));
    EXPECT_TRUE(refused("k", 2'000'000'000, {}));
    EXPECT_TRUE(refused("k", 2, {.fenced = true}));
    EXPECT_TRUE(refused("a}b", 2, {}));
    EXPECT_FALSE(refused("k", 1, {.fenced = true}));
}

using MultiLock = SharedLocks;

TEST_F(MultiLock, takes_all_or_none) {
    multi_lock both{redis, {"b", "a", "b"}, ten_seconds};
    redis_lock a{redis, "a", ten_seconds};
    redis_lock b{redis, "b", ten_seconds};
    b.lock();
    EXPECT_FALSE(both.try_lock());
    EXPECT_TRUE(a.try_lock()) << "nothing was taken";
    a.unlock();
    EXPECT_FALSE(both.try_lock_for(20ms));
    EXPECT_TRUE(a.try_lock()) << "nothing was kept";
    a.unlock();
    b.unlock();
    EXPECT_TRUE(both.try_lock());
    EXPECT_FALSE(a.try_lock());
    EXPECT_FALSE(b.try_lock());
    EXPECT_EQ(both.release(), release_outcome::released);
    EXPECT_TRUE(a.try_lock());
    EXPECT_TRUE(b.try_lock());
}

TEST_F(MultiLock, keeps_nothing_if_a_later_key_is_no_lock) {
    multi_lock both{redis, {"a", "b"}, ten_seconds};
    ask({"SET", "a", "theirs"});
    ASSERT_FALSE(both.try_lock_for(200ms)); // so the next call goes straight to the line
    ask({"DEL", "a"});
    ask({"RPUSH", "b", "data"});
    EXPECT_THROW(both.lock(), std::system_error);
    EXPECT_EQ(number({"EXISTS", "a"}), 0);
}

TEST_F(MultiLock, a_ring_of_them_never_deadlocks) {
    constexpr int keys = 5;
    std::array<std::atomic<int>, keys> uses{}; // two owners at once would lose an increment
    {
        std::vector<std::jthread> threads;
        for (int i = 0; i < keys; ++i) {
            threads.emplace_back([&, i] {
                const int next = (i + 1) % keys;
                multi_lock both{redis, {std::to_string(next), std::to_string(i)}, ten_seconds};
                for (int turn = 0; turn < 20; ++turn) {
                    const std::lock_guard guard{both};
                    for (const int key : {i, next}) {
                        auto& count = uses[static_cast<std::size_t>(key)];
                        count = count + 1;
                    }
                }
            });
        }
    }
    for (const int count : uses) {
        EXPECT_EQ(count, 40);
    }
}

TEST_F(MultiLock, that_cannot_adopt_because_one_key_is_gone_releases_the_others) {
    multi_lock both{redis, {"a", "b"}};
    both.lock();
    auto token = both.detach();
    ask({"DEL", "b"});
    EXPECT_FALSE(both.adopt(std::move(token)));
    EXPECT_TRUE(ask({"EXISTS", "a"}).is_integer(0));
}

TEST_F(MultiLock, its_fencing_number_is_above_those_of_each_key) {
    const lock_options fenced{.ttl = 10s, .fenced = true};
    redis_lock b{redis, "b", fenced};
    ask({"SET", "{b}:distlock.fence", "8000000000000000"}); // far ahead of the clock
    multi_lock both{redis, {"a", "b"}, fenced};
    both.lock();
    EXPECT_GT(both.fence(), 8'000'000'000'000'000U);
    const auto last = both.fence();
    multi_lock heir{redis, {"a", "b"}, fenced};
    EXPECT_TRUE(heir.adopt(both.detach()));
    EXPECT_EQ(heir.fence(), last);
    heir.unlock();
    redis_lock a{redis, "a", fenced};
    a.lock();
    EXPECT_GT(a.fence(), last);
}

TEST_F(MultiLock, is_lost_with_any_of_its_keys) {
    multi_lock both{redis, {"a", "b"}, ten_seconds};
    both.lock();
    ask({"DEL", "b"});
    std::error_code ec;
    both.eval_if_held("return 1", {}, {}, ec);
    EXPECT_EQ(ec, errc::not_held);
    EXPECT_FALSE(both.owns_lock());
    both.unlock();
    EXPECT_TRUE(eventually([&] { return ask({"EXISTS", "a"}).is_integer(0); }));
}

TEST_F(MultiLock, names_its_keys_in_an_error) {
    ask({"LPUSH", "b", "no lock"});
    std::error_code ec;
    multi_lock two{redis, {"a", "b"}, ten_seconds};
    two.lock(ec);
    EXPECT_EQ(ec, errc::refused);
    EXPECT_TRUE(two.last_error().starts_with("\"a\", \"b\" at ")) << two.last_error();
    multi_lock five{redis, {"a", "b", "c", "d", "e"}, ten_seconds};
    five.lock(ec);
    EXPECT_TRUE(five.last_error().starts_with("\"a\", \"b\", \"c\" and 2 more at ")) << five.last_error();
    ask({"DEL", "b"});
}

TEST_F(MultiLock, needs_a_key_and_takes_a_hundred) {
    EXPECT_THROW((multi_lock{redis, {}}), std::system_error);
    EXPECT_THROW((multi_lock{redis, {"a", ""}}), std::system_error);
    EXPECT_THROW((multi_lock{redis, {"a", "b}"}}), std::system_error);
    std::vector<std::string> keys;
    for (int i = 0; i < 100; ++i) {
        keys.push_back("k" + std::to_string(i));
    }
    multi_lock all{redis, keys, ten_seconds};
    all.lock();
    EXPECT_EQ(ask({"EXISTS", "k0", "k50", "k99"}), reply::integer(3));
    EXPECT_TRUE(all.extend());
    EXPECT_EQ(all.release(), release_outcome::released);
}

/// Threads that share one object take turns with it.
template <class Lock>
void share(Lock& lock) {
    int counter = 0;
    {
        std::vector<std::jthread> threads;
        for (int i = 0; i < 4; ++i) {
            threads.emplace_back([&] {
                for (int turn = 0; turn < 25; ++turn) {
                    const std::lock_guard guard{lock};
                    ++counter;
                }
            });
        }
    }
    EXPECT_EQ(counter, 100);
}

TEST_F(SharedLocks, can_be_shared_by_the_threads_of_a_process) {
    read_write_lock writer{redis, "k", ten_seconds};
    semaphore permit{redis, "permits", 2, ten_seconds};
    multi_lock several{redis, {"k", "other"}, ten_seconds};
    process_lock for_writers{writer};
    process_lock for_permits{permit};
    process_lock for_several{several};
    share(for_writers);
    share(for_permits);
    share(for_several);
}

TEST_F(SharedLocks, can_be_taken_again_by_their_owner) {
    multi_lock several{redis, {"k", "other"}, ten_seconds};
    recursive_lock again{several};
    const std::lock_guard outer{again};
    {
        const std::lock_guard inner{again};
    }
    EXPECT_FALSE((redis_lock{redis, "k"}.try_lock())) << "the inner guard has not released it";
}

} // namespace
} // namespace distlock::test
