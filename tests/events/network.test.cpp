// SPDX-License-Identifier: MIT
//
// What happens between a lock and its server.
#include "support/fault_proxy.hpp"
#include "support/lock_test.hpp"

namespace distlock::test {
namespace {

class network_test : public lock_test {
protected:
    /// Takes a free lock, extends it, waits for a busy one, and releases them. Nothing may fail.
    void use_locks(pool<>& conn) {
        redis_lock lock{conn, "k", {.fenced = true}};
        ASSERT_TRUE(lock.try_lock());
        EXPECT_TRUE(lock.extend());
        EXPECT_EQ(lock.release(), release_outcome::released);

        redis_lock holder{theirs, "k"};
        ASSERT_TRUE(holder.try_lock());
        auto waiter = in_background([&] {
            redis_lock next{conn, "k"};
            return std::unique_lock{next, patience}.owns_lock();
        });
        EXPECT_TRUE(line_has(1));
        holder.unlock();
        EXPECT_TRUE(waiter.get());
        EXPECT_TRUE(becomes_free("k"));
    }

    /// Does that again and again: the fault hits the first command, then the second, and so on.
    void at_every_command(const fault& what, std::chrono::milliseconds delay, const hiredis_options& options = {}) {
        for (std::size_t n = 1; !HasFailure(); ++n) {
            SCOPED_TRACE("at command " + std::to_string(n));
            fault_proxy disturbed{server};
            disturbed.on(at_command::nth(n), what);
            pool conn{disturbed.url_unix(), options};
            const stopwatch time;
            use_locks(conn);
            EXPECT_LT(time.elapsed(), delay + slack);
            if (disturbed.traffic().commands.size() < n) {
                break;
            }
        }
    }

    /// Lets threads of two processes take turns, while `trouble` happens again and again.
    void under_load(const std::function<void()>& trouble) {
        section shared;
        std::atomic<bool> is_over = false;
        auto load = in_background([&] {
            on_threads(4, [&](int who) {
                redis_lock lock{who % 2 == 0 ? mine : theirs, "k"};
                while (!is_over) {
                    lock.lock();
                    shared.visit();
                    EXPECT_EQ(lock.release(), release_outcome::released);
                }
            });
        });
        for (int round = 0; round < 10; ++round) {
            if (!eventually([&, enough = shared.visits() + 10] { return shared.visits() >= enough; })) {
                ADD_FAILURE() << "the lock is stuck";
                break;
            }
            trouble();
        }
        is_over = true;
        load.get();
        EXPECT_EQ(shared.most_at_once(), 1);
        EXPECT_TRUE(becomes_free("k"));
    }

    fault_proxy proxy{server};
    pool<> far{proxy.url_unix()};
};

using TheConnectionIsClosed = network_test;

TEST_F(TheConnectionIsClosed, BeforeAnyCommand) { at_every_command(fault::lose_request(), 500ms); }
TEST_F(TheConnectionIsClosed, InTheMiddleOfAnyCommand) { at_every_command(fault::cut_in_request(), 500ms); }
TEST_F(TheConnectionIsClosed, BeforeAnyReply) { at_every_command(fault::lose_reply(), 500ms); }
TEST_F(TheConnectionIsClosed, AfterAnyReply) { at_every_command(fault::cut_after_reply(), 500ms); }

TEST_F(TheConnectionIsClosed, ByClientKillUnderLoad) {
    under_load([&] {
        redis.command({"CLIENT", "KILL", "TYPE", "normal"});
        redis.command({"CLIENT", "KILL", "TYPE", "pubsub"});
    });
}

TEST_F(TheConnectionIsClosed, WhileItIsIdle) {
    use_locks(far);
    proxy.cut_all();
    const stopwatch time;
    use_locks(far);
    EXPECT_LT(time.elapsed(), slack);
}

TEST_F(TheConnectionIsClosed, AndTheLeaseIsRenewedOverANewOne) {
    redis_lock lock{far, "k"};
    const std::lock_guard guard{lock};
    proxy.cut_all();
    EXPECT_TRUE(eventually([&, before = lock.valid_until()] { return lock.valid_until() > before; }));
    EXPECT_TRUE(lock.owns_lock());
}

using TheScriptsAreFlushed = network_test;

TEST_F(TheScriptsAreFlushed, UnderLoad) {
    under_load([&] { redis.command({"SCRIPT", "FLUSH"}); });
}

using TheConnectionGoesSilent = network_test;

TEST_F(TheConnectionGoesSilent, BeforeAnyCommand) {
    at_every_command(fault::lose_request(fault::then::silence), 1s,
                     {.connect_timeout = 300ms, .command_timeout = 300ms});
}

TEST_F(TheConnectionGoesSilent, BeforeAnyReply) {
    at_every_command(fault::lose_reply(fault::then::silence), 1s, {.connect_timeout = 300ms, .command_timeout = 300ms});
}

TEST_F(TheConnectionGoesSilent, AndTheLeaseIsRenewedOverANewOne) {
    redis_lock lock{far, "k"};
    const std::lock_guard guard{lock};
    proxy.set_mode(fault_proxy::mode::black_hole);
    proxy.set_mode(fault_proxy::mode::pass); // for new connections
    EXPECT_TRUE(eventually([&, before = lock.valid_until()] { return lock.valid_until() > before + 500ms; }));
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(TheConnectionGoesSilent, WhileItWaitsInLine) {
    redis_lock holder{theirs, "k"};
    holder.lock();
    auto waiter = in_background([&] { return gets(far, "k", 2 * patience); });
    ASSERT_TRUE(line_has(1));
    proxy.set_mode(fault_proxy::mode::black_hole);
    proxy.set_mode(fault_proxy::mode::pass);
    holder.unlock();
    EXPECT_TRUE(is_done(waiter, 3s + slack));
    EXPECT_TRUE(waiter.get());
}

class TheServerIsFarAway : public network_test {
protected:
    TheServerIsFarAway() { proxy.on(at_command::every(), fault::delay_request(150ms)); }
};

TEST_F(TheServerIsFarAway, AndLocksWork) { use_locks(far); }

TEST_F(TheServerIsFarAway, AndAShortTryStillGetsItsAnswer) {
    ASSERT_TRUE(gets(far, "warm-up"));
    EXPECT_TRUE(gets(far, "k", 10ms));
    redis_lock holder{theirs, "k"};
    holder.lock();
    EXPECT_FALSE(gets(far, "k", 10ms));
}

TEST_F(TheServerIsFarAway, AndItsWaitersGetTheirTurnsAmongNearOnes) {
    section shared;
    std::atomic<int> far_turns = 0;
    on_threads(4, [&](int who) {
        redis_lock lock{who < 2 ? far : theirs, "k"};
        for (const stopwatch time; far_turns < 6 && time.elapsed() < 2 * patience;) {
            const std::lock_guard guard{lock};
            shared.visit();
            far_turns += who < 2 && time.elapsed() < 2 * patience ? 1 : 0;
        }
    });
    EXPECT_GE(far_turns, 6);
    EXPECT_EQ(shared.most_at_once(), 1);
}

} // namespace
} // namespace distlock::test
