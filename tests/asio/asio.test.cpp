// SPDX-License-Identifier: MIT
#include "support/cluster.hpp"
#include "support/in_a_fork.hpp"
#include "support/lock_test.hpp"
#include "support/sentinel.hpp"

#include <distlock/asio.hpp>

#include <gtest/gtest.h>

#ifdef DISTLOCK_BOOST_ASIO
#include <boost/asio/experimental/awaitable_operators.hpp>
namespace net = boost::asio;
using net_error = boost::system::error_code;
using net_exception = boost::system::system_error;
constexpr auto deferred = net::deferred;
#else
#include <asio/experimental/awaitable_operators.hpp>
#include <asio/experimental/deferred.hpp>
namespace net = asio;
using net_error = std::error_code;
using net_exception = std::system_error;
constexpr auto deferred = net::experimental::deferred;
#endif

#include <exception>
#include <functional>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

namespace distlock::test {
namespace {

using routine = net::awaitable<void>;
using words = std::vector<std::string>;
using namespace net::experimental::awaitable_operators;

void spawn(const net::any_io_executor& where, std::function<routine()> body) {
    net::co_spawn(where, std::move(body), [](const std::exception_ptr& error) {
        if (error) {
            std::rethrow_exception(error);
        }
    });
}

/// Returns when nothing keeps the context running.
void finish(net::io_context& io) {
    io.restart();
    io.run_for(6 * patience);
    EXPECT_TRUE(io.stopped());
}

void run(net::io_context& io, std::function<routine()> body) {
    spawn(io.get_executor(), std::move(body));
    finish(io);
}

bool run_until(net::io_context& io, const std::function<bool()>& condition) {
    return eventually([&] {
        io.restart();
        io.poll();
        return condition();
    });
}

routine pause(std::chrono::milliseconds time) {
    net::steady_timer timer{co_await net::this_coro::executor, time};
    co_await timer.async_wait(net::use_awaitable);
}

auto into(net_error& ec) { return net::redirect_error(net::use_awaitable, ec); }

class Asio : public lock_test {
protected:
    /// A handler that notes its name, and how its operation has ended.
    auto note(std::string name) {
        return [this, name = std::move(name)](net_error ec, auto...) {
            log.push_back(name + (!ec ? "" : ec == net::error::operation_aborted ? " aborted" : " failed"));
        };
    }
    auto note(std::string name, net::cancellation_signal& signal) {
        return net::bind_cancellation_slot(signal.slot(), note(std::move(name)));
    }
    /// Without running the context.
    bool is_granted(const asio_lock& lock) {
        return eventually([&] { return lock.valid_until() > lease_clock::now(); });
    }

    words log;
    net::io_context io;
    asio_pool ours{io, server.url_unix()};
    redis_lock<pool<>> other{theirs, "k"};
};

// ---- operations and tokens

TEST_F(Asio, HasAllOperationsForCoroutines) {
    run(io, [&]() -> routine {
        asio_lock lock{ours, "k", {.ttl = 20s, .fenced = true}};
        asio_lock second{ours, "k"};
        co_await lock.async_lock();
        EXPECT_TRUE(lock.owns_lock());
        EXPECT_GT(lock.fence(), 0U);
        EXPECT_FALSE(co_await second.async_try_lock());
        EXPECT_FALSE(co_await second.async_try_lock_for(30ms));
        EXPECT_TRUE(co_await lock.async_extend(100s));
        EXPECT_GT(redis.pttl("k"), 20'000);
        EXPECT_EQ(co_await lock.async_release(), release_outcome::released);
        EXPECT_FALSE(lock.owns_lock());
        EXPECT_FALSE(co_await lock.async_extend(100s));
        EXPECT_EQ(co_await lock.async_lost(), loss_reason::none);
        EXPECT_TRUE(co_await second.async_try_lock_for(patience));
    });
    EXPECT_TRUE(ours.flush(patience));
    EXPECT_FALSE(redis.exists("k"));
}

TEST_F(Asio, TakesCallbacksFuturesAndDeferredOperations) {
    asio_lock lock{ours, "k"};
    auto later = lock.async_lock(deferred);
    finish(io);
    EXPECT_FALSE(redis.exists("k"));
    std::move(later)(note("lock"));
    lock.async_extend(50s, note("extend"));
    finish(io);
    EXPECT_EQ(log, (words{"lock", "extend"}));
    EXPECT_TRUE(lock.owns_lock()); // and yet run() has returned

    auto released = lock.async_release(net::use_future);
    finish(io);
    EXPECT_EQ(released.get(), release_outcome::released);
    auto again = lock.async_release(net::use_future);
    finish(io);
    EXPECT_THROW(again.get(), net_exception);
#ifdef DISTLOCK_BOOST_ASIO
    lock.async_lock(net::any_completion_handler<void(net_error)>{note("erased")});
    finish(io);
    EXPECT_EQ(log.back(), "erased");
#endif
}

TEST_F(Asio, RunsAHandlerOnItsOwnExecutorAndKeepsThatRunning) {
    net::io_context elsewhere;
    asio_lock lock{ours, "k"};
    lock.async_lock(net::bind_executor(elsewhere, note("lock")));
    auto pools_loop = in_background([&] { finish(io); });
    finish(elsewhere);
    pools_loop.get();
    EXPECT_EQ(log, words{"lock"});
}

TEST_F(Asio, ReportsErrorsWithTheirText) {
    asio_pool nowhere{io, "unix://" + (server.dir() / "none").string()};
    run(io, [&]() -> routine {
        net_error ec;
        asio_lock unreachable{nowhere, "k"};
        EXPECT_FALSE(co_await unreachable.async_try_lock(into(ec)));
        EXPECT_EQ(std::error_code{ec}, errc::unreachable);
        EXPECT_TRUE(unreachable.last_error().contains("\"k\" at "));

        redis.command({"LPUSH", "list", "x"});
        asio_lock on_data{ours, "list"};
        std::string thrown;
        try {
            co_await while_held(on_data, pause(0ms));
        } catch (const std::exception& error) {
            thrown = error.what();
        }
        EXPECT_TRUE(thrown.contains("WRONGTYPE")) << thrown;

        asio_lock lock{ours, "k"};
        EXPECT_EQ(co_await lock.async_release(into(ec)), release_outcome::unknown);
        EXPECT_EQ(std::error_code{ec}, errc::not_held);
        co_await lock.async_try_lock_for(std::chrono::hours::max(), into(ec));
        EXPECT_EQ(std::error_code{ec}, errc::invalid_argument);
        co_await lock.async_lock();
        EXPECT_EQ(lock.last_error(), "");
        co_await lock.async_extend(0ms, into(ec));
        EXPECT_EQ(std::error_code{ec}, errc::invalid_argument);
        co_await lock.async_lock(into(ec));
        EXPECT_EQ(std::error_code{ec}, std::errc::resource_deadlock_would_occur);
        EXPECT_TRUE(lock.owns_lock());
    });
    EXPECT_TRUE(fails_with(errc::invalid_argument, [&] { return asio_lock{ours, ""}; }));
}

TEST_F(Asio, AReleaseWithoutAnAnswerFailsAndCanBeRepeated) {
    run(io, [&]() -> routine {
        asio_lock lock{ours, "k", {.give_up_after = 1500ms}};
        co_await lock.async_lock();
        server.suspend();
        net_error ec;
        EXPECT_EQ(co_await lock.async_release(into(ec)), release_outcome::unknown);
        EXPECT_TRUE(ec);
        server.resume();
        EXPECT_TRUE(ours.flush(patience));
        EXPECT_EQ(co_await lock.async_release(), release_outcome::released);
    });
}

TEST_F(Asio, ServesBlockingLocksAndInspectToo) {
    redis_lock lock{ours, "k", {.ttl = 5s, .owner = "me", .watchdog = ours.watchdog()}};
    lock.lock();
    EXPECT_EQ(inspect(ours, "k").value().owner, "me");
}

// ---- cancellation and order

TEST_F(Asio, CancellingEndsAWaitAndGivesUpItsPlace) {
    other.lock();
    asio_lock lock{ours, "k"};
    net::cancellation_signal signal;
    lock.async_lock(note("first", signal));
    ASSERT_TRUE(line_has(1));
    signal.emit(net::cancellation_type::terminal);
    EXPECT_TRUE(line_has(0));
    lock.async_lock(note("second"));
    other.unlock();
    finish(io);
    EXPECT_EQ(log, (words{"first aborted", "second"}));
    signal.emit(net::cancellation_type::terminal);
    EXPECT_TRUE(lock.owns_lock());
}

TEST_F(Asio, CancellingTakesBackAGrantThatNobodyHasHeardOf) {
    asio_lock lock{ours, "k", {.min_hold = 60s}};
    net::cancellation_signal signal;
    lock.async_lock(note("lock", signal));
    ASSERT_TRUE(is_granted(lock));
    EXPECT_FALSE(lock.owns_lock());
    signal.emit(net::cancellation_type::terminal);
    finish(io);
    EXPECT_EQ(log, words{"lock aborted"});
    EXPECT_TRUE(becomes_free("k"));
}

TEST_F(Asio, ATimerEndsAWaitWhileTheServerStandsStill) {
    server.suspend();
    run(io, [&]() -> routine {
        asio_lock lock{ours, "k", {.give_up_after = unlimited}};
        EXPECT_EQ((co_await (lock.async_lock() || pause(50ms))).index(), 1U);
    });
    server.resume();
    EXPECT_TRUE(gets(theirs, "k"));
}

TEST_F(Asio, UnlockComesAfterEarlierOperationsWhichThenReportNoLease) {
    other.lock();
    asio_lock lock{ours, "k"};
    net::cancellation_signal signal;
    lock.async_lock(note("lock"));
    lock.async_extend(50s, note("extend"));
    lock.unlock();
    lock.async_lock(note("again"));
    lock.async_release(note("release", signal));
    signal.emit(net::cancellation_type::terminal);
    other.unlock();
    finish(io);
    EXPECT_EQ(log, (words{"release aborted", "lock aborted", "extend aborted", "again aborted"}));
    EXPECT_TRUE(becomes_free("k"));
}

TEST_F(Asio, DestroyingTheLockEndsItsOperations) {
    other.lock();
    {
        asio_lock waits{ours, "k"};
        asio_lock holds{ours, "free"};
        holds.async_lock(note("hold"));
        holds.async_lost(note("lost"));
        ASSERT_TRUE(run_until(io, [&] { return holds.owns_lock(); }));
        waits.async_lock(note("lock"));
        waits.async_extend(1s, note("extend"));
        ASSERT_TRUE(line_has(1));
    }
    finish(io);
    EXPECT_EQ(log, (words{"hold", "lost aborted", "lock aborted", "extend aborted"}));
    EXPECT_TRUE(line_has(0));
    EXPECT_TRUE(becomes_free("free"));
}

// ---- the lease

TEST_F(Asio, AHandlerThatBlocksCostsNoLease) {
    run(io, [&]() -> routine {
        asio_lock lock{ours, "k", {.ttl = 1500ms, .watchdog = ours.watchdog()}};
        co_await lock.async_lock();
        EXPECT_FALSE(other.try_lock_for(2s));
        EXPECT_EQ(co_await lock.async_release(), release_outcome::released);
    });
}

TEST_F(Asio, TellsOfALostLeaseAndLocksAgain) {
    run(io, [&]() -> routine {
        asio_lock lock{ours, "k"};
        co_await lock.async_lock();
        redis.set("k", "another's", 60s);
        EXPECT_EQ(co_await lock.async_lost(), loss_reason::taken);
        EXPECT_FALSE(lock.owns_lock());
        redis.del("k");
        co_await lock.async_lock();
        EXPECT_TRUE(co_await lock.async_extend(60s));
        EXPECT_EQ(lock.lost(), loss_reason::none);

        asio_lock brief{ours, "brief", {.ttl = 500ms}};
        co_await brief.async_lock();
        EXPECT_EQ(co_await brief.async_lost(), loss_reason::expired);
    });
}

TEST_F(Asio, TheObserverHearsEverythingOnTheExecutor) {
    struct recorder final : observer {
        void add(const char* event) {
            EXPECT_EQ(std::this_thread::get_id(), thread);
            if (heard.empty() || heard.back() != event) {
                heard.emplace_back(event);
            }
        }
        void acquired(std::string_view, duration, std::uint64_t) override { add("acquired"); }
        void contended(std::string_view, duration, std::uint64_t) override { add("contended"); }
        void renewed(std::string_view, duration) override { add("renewed"); }
        void lost(std::string_view, loss_reason) override { add("lost"); }
        void released(std::string_view, release_outcome how, duration) override {
            add(how == release_outcome::taken ? "taken" : "released");
        }
        std::thread::id thread = std::this_thread::get_id();
        words heard;
    } events;
    other.lock();
    run(io, [&]() -> routine {
        asio_lock lock{ours, "k", {.observe = &events}};
        EXPECT_FALSE(co_await lock.async_try_lock());
        other.unlock();
        co_await lock.async_lock();
        while (events.heard.back() != "renewed") {
            co_await pause(10ms);
        }
        redis.set("k", "another's", 60s);
        co_await lock.async_lost();
    });
    EXPECT_EQ(events.heard, (words{"contended", "acquired", "renewed", "lost", "taken"}));
}

TEST_F(Asio, TheObserverHearsOfFailuresAndOutagesOnTheExecutor) {
    struct recorder final : observer {
        void failed(std::string_view key, std::error_code error, std::string_view text) override {
            EXPECT_EQ(std::this_thread::get_id(), thread);
            EXPECT_EQ(error, errc::unreachable) << text;
            heard.push_back("failed " + std::string{key});
        }
        void outage(std::string_view key, std::string_view reason) override {
            EXPECT_EQ(std::this_thread::get_id(), thread);
            EXPECT_FALSE(reason.empty());
            heard.push_back("outage " + std::string{key});
        }
        std::thread::id thread = std::this_thread::get_id();
        words heard;
    } events;
    server.kill9();
    asio_lock lock{ours, "k", {.give_up_after = unlimited, .observe = &events}};
    lock.async_try_lock(note("try"));
    finish(io);
    EXPECT_EQ(events.heard, words{"failed k"});

    lock.async_lock(note("lock"));
    EXPECT_TRUE(run_until(io, [&] { return events.heard.size() > 1; }));
    server.start();
    finish(io);
    EXPECT_EQ(events.heard, (words{"failed k", "outage k"}));
    EXPECT_EQ(log, (words{"try failed", "lock"}));
}

// ---- while_held

TEST_F(Asio, WhileHeldRenewsAndRefusesASecondCall) {
    asio_lock lock{ours, "k", {.ttl = 1500ms}};
    const auto work = [&]() -> routine {
        EXPECT_THROW(co_await while_held(lock, pause(0ms)), net_exception);
        co_await pause(2s);
    };
    run(io, [&]() -> routine { EXPECT_TRUE(co_await while_held(lock, work())); });
    EXPECT_FALSE(redis.exists("k"));
}

TEST_F(Asio, WhileHeldSaysFalseAfterALoss) {
    asio_lock lock{ours, "k"};
    const auto loses = [&](bool goes_on) -> routine {
        redis.del("k");
        if (goes_on) {
            co_await pause(1h);
        }
    };
    run(io, [&]() -> routine {
        EXPECT_FALSE(co_await while_held(lock, loses(true)));
        EXPECT_FALSE(co_await while_held(lock, loses(false))); // only the release finds out
        const auto unlocks = [&]() -> routine {
            lock.unlock();
            co_await pause(1ms);
        };
        EXPECT_FALSE(co_await while_held(lock, unlocks()));
    });
}

TEST_F(Asio, WhileHeldReleasesIfTheWorkThrowsOrTheCallerIsCancelled) {
    asio_lock lock{ours, "k"};
    const auto throws = []() -> routine {
        co_await pause(0ms);
        throw std::logic_error{"no"};
    };
    const auto is_inside = [&]() -> routine {
        while (!lock.owns_lock()) {
            co_await pause(1ms);
        }
    };
    run(io, [&]() -> routine {
        EXPECT_THROW(co_await while_held(lock, throws()), std::logic_error);
        EXPECT_TRUE(becomes_free("k"));
        EXPECT_EQ((co_await (while_held(lock, pause(1h)) || is_inside())).index(), 1U);
        EXPECT_TRUE(becomes_free("k"));
    });
}

TEST_F(Asio, WhileHeldOutlastsAnOutage) {
    ASSERT_TRUE(gets(ours, "k"));
    server.stop();
    asio_lock lock{ours, "k", {.give_up_after = 100ms}};
    spawn(io.get_executor(), [&]() -> routine {
        co_await pause(1s);
        server.start();
    });
    run(io, [&]() -> routine { EXPECT_TRUE(co_await while_held(lock, pause(0ms))); });
}

// ---- ends

TEST_F(Asio, AContextThatEndsReleasesWhatItsCoroutinesHold) {
    other.lock();
    const auto frames = std::make_shared<int>();
    {
        net::io_context ends;
        asio_pool pool{net::make_strand(ends), server.url_unix()};
        asio_lock outside{pool, "outside"};
        for (const char* const key : {"k", "sleeps", "watches"}) {
            spawn(pool.get_executor(), [&pool, key, frames]() -> routine {
                asio_lock lock{pool, key};
                co_await lock.async_lock();
                if (lock.key() == "watches") {
                    co_await lock.async_lost();
                }
                co_await pause(1h);
            });
        }
        spawn(ends.get_executor(), [&outside, frames]() -> routine { co_await while_held(outside, pause(1h)); });
        ASSERT_TRUE(run_until(ends, [&] {
            return outside.owns_lock() && redis.exists("sleeps") && redis.exists("watches") && waiting(redis) == 1;
        }));
    }
    EXPECT_EQ(frames.use_count(), 1);
    EXPECT_EQ(waiting(redis), 0);
    EXPECT_EQ(redis.command({"EXISTS", "sleeps", "watches", "outside"}).as_integer(), 0);
}

TEST_F(Asio, ThePoolAndItsLocksMayOutliveTheContext) {
    auto ends = std::make_unique<net::io_context>();
    asio_pool pool{net::make_strand(*ends), server.url_unix()};
    asio_lock lock{pool, "k"};
    lock.async_lock(note("lock"));
    lock.async_lost(note("lost"));
    ASSERT_TRUE(run_until(*ends, [&] { return lock.owns_lock(); }));
    ends.reset();
    lock.async_extend(1s, note("extend"));
    lock.unlock();
    EXPECT_TRUE(becomes_free("k"));
    EXPECT_EQ(log, words{"lock"});
}

#if !__has_feature(thread_sanitizer) // which allows no threads in such a child
TEST_F(Asio, AForkedChildMakesItsOwnPoolAndOwnsNothingOfItsParent) {
    auto lock = std::make_unique<asio_lock>(ours, "k");
    run(io, [&]() -> routine { co_await lock->async_lock(); });
    const auto child = [&] {
        int failed = lock->owns_lock() ? 1 : 0;
        lock.reset();
        net::io_context own;
        asio_pool pool{own, server.url_unix()};
        asio_lock same{pool, "k"};
        same.async_try_lock([&](net_error ec, bool got) { failed += ec || got ? 2 : 0; });
        own.run();
        return failed;
    };
    EXPECT_EQ(in_a_fork(child), 0);
    run(io, [&]() -> routine { EXPECT_EQ(co_await lock->async_release(), release_outcome::released); });
}
#endif

// ---- kinds of lock, threads and topologies

/// Every kind of lock that a pool has.
routine uses_all_locks(asio_pool& pool) {
    asio_read_write_lock reader{pool, "rw"};
    asio_read_write_lock second{pool, "rw"};
    co_await reader.async_lock_shared();
    EXPECT_FALSE(co_await second.async_try_lock());
    EXPECT_TRUE(co_await second.async_try_lock_shared());

    asio_semaphore one{pool, "permits", 2};
    asio_semaphore two{pool, "permits", 2};
    asio_semaphore three{pool, "permits", 2};
    co_await one.async_lock();
    co_await two.async_lock();
    EXPECT_FALSE(co_await three.async_try_lock());

    asio_multi_lock both{pool, {"a", "b"}};
    asio_cluster_lock single{pool, "b"};
    co_await both.async_lock();
    EXPECT_FALSE(co_await single.async_try_lock());
    both.unlock();
    EXPECT_TRUE(co_await while_held(single, pause(0ms)));
}

TEST_F(Asio, HasTheOtherLocksToo) {
    run(io, [&] { return uses_all_locks(ours); });
}

TEST_F(Asio, NobodyJoinsAnOwnerWhenSeveralThreadsRunTheContext) {
    section inside;
    for (int i = 0; i < 20; ++i) {
        spawn(net::make_strand(io), [&]() -> routine {
            asio_lock lock{ours, "k"};
            for (int round = 0; round < 10; ++round) {
                co_await (lock.async_lock() || pause(round * 1ms));
                lock.unlock();
                co_await lock.async_lock();
                inside.visit();
                lock.unlock();
            }
        });
    }
    on_threads(3, [&](int) { io.run(); });
    EXPECT_EQ(inside.visits(), 200);
    EXPECT_EQ(inside.most_at_once(), 1);
}

using AsioQuorum = quorum_test;

TEST_F(AsioQuorum, LocksWithoutOneOfItsMasters) {
    net::io_context io;
    asio_quorum masters{io, urls()};
    servers[0].kill9();
    run(io, [&]() -> routine {
        asio_redlock lock{masters, "k"};
        asio_redlock second{masters, "k"};
        co_await lock.async_lock();
        EXPECT_FALSE(co_await second.async_try_lock());
        EXPECT_EQ(co_await lock.async_release(), release_outcome::released);
        EXPECT_TRUE(co_await while_held(second, pause(0ms)));
    });
}

TEST(AsioSlow, WorksOverSentinels) {
    const redis_server master;
    const sentinel watches{master.port(), 1};
    net::io_context io;
    asio_pool pool{io, {watches.url()}, "mymaster"};
    run(io, [&] { return uses_all_locks(pool); });
    asio_pool by_url{io, "redis+sentinel://127.0.0.1:" + std::to_string(watches.port()) + "/mymaster"};
    run(io, [&] { return uses_all_locks(by_url); });
}

TEST(AsioSlow, WorksInACluster) {
    const cluster nodes;
    net::io_context io;
    asio_cluster_pool pool{io, nodes.urls()};
    run(io, [&] { return uses_all_locks(pool); });
    asio_pool by_url{io, "redis+cluster" + nodes.urls()[0].substr(std::string_view{"redis"}.size())};
    run(io, [&] { return uses_all_locks(by_url); });
}

using AsioAlone = Asio;

TEST_F(AsioAlone, VeryManyOperationsWaitAtOnce) {
#if defined(__OPTIMIZE__) && !__has_feature(address_sanitizer) && !__has_feature(thread_sanitizer)
    constexpr int count = 100'000;
#else
    constexpr int count = 5'000; // more would take minutes in such a build
#endif
    constexpr int keys = 100;
    std::vector<redis_lock<pool<>>> holders;
    for (int i = 0; i < keys; ++i) {
        holders.emplace_back(theirs, "k" + std::to_string(i)).lock();
    }
    int served = 0;
    for (int i = 0; i < count; ++i) {
        spawn(io.get_executor(), [&, i]() -> routine {
            asio_lock lock{ours, "k" + std::to_string(i % keys), {.give_up_after = unlimited}};
            co_await lock.async_lock();
            ++served;
        });
    }
    io.poll();
    ASSERT_TRUE(eventually([&] { return waiting(redis) == count; }, 12 * patience));
    holders.clear();
    io.run();
    EXPECT_EQ(served, count);
}

} // namespace
} // namespace distlock::test
