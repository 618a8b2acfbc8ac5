// SPDX-License-Identifier: MIT
//
// Every test runs the event loop until it has no more work, so an operation that never completes makes the test hang.
// No function that can block may be called on the loop.
#include "asio/tripwire.hpp"

#include <distlock/asio.hpp>
#ifdef DISTLOCK_BOOST_ASIO
#include <boost/asio/experimental/awaitable_operators.hpp>
namespace asio = boost::asio;
#else
#include <asio/experimental/awaitable_operators.hpp>
#endif

#include "support/cluster.hpp"
#include "support/fault_proxy.hpp"
#include "support/in_a_fork.hpp"
#include "support/name_service.hpp"
#include "support/sentinel.hpp"
#include "support/server_test.hpp"
#ifdef DISTLOCK_TEST_TLS
#include "support/certificates.hpp"

#include <distlock/openssl.hpp>
#endif

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <csignal>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <exception>
#include <fstream>
#include <functional>
#include <iterator>
#include <memory>
#include <optional>
#include <random>
#include <stdexcept>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

namespace distlock {
namespace {

using namespace std::chrono_literals;
using namespace asio::experimental::awaitable_operators;
using task = asio::awaitable<void>;
const std::error_code aborted = detail::net_error{asio::error::operation_aborted};
using callback = std::function<void(std::error_code)>; // one type for all, so that each operation is compiled only once

// Each pair of braces would make one string of two unrelated things.
template <class Pool, class Second>
constexpr bool takes_in_braces = requires(asio::io_context& io, Second second) { Pool{io, {"redis://a", second}}; };
template <class Pool>
constexpr bool takes_a_list_of_hosts_and_ports =
    requires(asio::io_context& io) { Pool{io, {{"a", 6379}, {"b", 6379}}}; };
template <class Pool>
constexpr bool takes_sentinels_with_ports =
    requires(asio::io_context& io) { Pool{io, {{"a", 26379}, {"b", 26379}}, "master"}; };
static_assert(takes_in_braces<asio_cluster_pool, const char (&)[10]>);
static_assert(!takes_in_braces<asio_pool, const char (&)[10]>);
static_assert(!takes_in_braces<asio_pool, unsigned short>);
static_assert(!takes_a_list_of_hosts_and_ports<asio_cluster_pool>);
static_assert(!takes_sentinels_with_ports<asio_pool>);

class asio_test : public test::server_test {
protected:
    /// Runs the loop until nothing is left to be done.
    void run(int threads = 1) {
        io.restart();
        const auto work = [&] {
            const test::tripwire::loop watched{threads == 1}; // with several threads, Asio itself blocks
            io.run();
        };
        std::vector<std::jthread> others;
        for (int i = 1; i < threads; ++i) {
            others.emplace_back(work);
        }
        work();
        others.clear();
        EXPECT_TRUE(test::tripwire::met.empty()) << "the loop called " << *test::tripwire::met.begin();
        test::tripwire::met.clear();
    }
    void spawn(task what) {
        asio::co_spawn(asio::make_strand(io), std::move(what), [](const std::exception_ptr& error) {
            if (error) {
                std::rethrow_exception(error);
            }
        });
    }
    void run(const std::function<task()>& what) {
        spawn(what());
        run();
    }
    static task pause(std::chrono::microseconds time = 1ms) {
        asio::steady_timer timer{co_await asio::this_coro::executor, time};
        co_await timer.async_wait(asio::use_awaitable);
    }
    template <class Condition>
    static task until(Condition holds) {
        while (!holds()) {
            co_await pause();
        }
    }
    bool has(const std::string& key) { return number({"EXISTS", key}) == 1; }

    /// A handler that runs only in run_late().
    template <class Handler>
    auto late(Handler handler) {
        return asio::bind_executor(late_io.get_executor(), std::move(handler));
    }
    void run_late() {
        late_io.restart();
        late_io.run();
    }
    /// The same for an operation that cancel() cancels.
    auto cancellable(callback handler = [](std::error_code) {}) {
        return asio::bind_cancellation_slot(cancellation.slot(), late(std::move(handler)));
    }
    void cancel() { cancellation.emit(asio::cancellation_type::all); }

    asio::io_context io;
    asio::io_context late_io;
    asio::cancellation_signal cancellation;
    asio_pool redis{io, server().url_unix()};
};

// As one string, the two would span whatever lies between them in memory.
template <class Made, class First, class... More>
constexpr bool takes_two_literals = requires(First& first, More... more) { Made(first, {"a", "bc"}, more...); };
template <class Made>
constexpr bool takes_them_in_double_braces = requires(asio_pool& over) { Made(over, {{"a", "bc"}}); };
static_assert(takes_two_literals<asio_multi_lock, asio_pool>);
static_assert(!takes_them_in_double_braces<asio_multi_lock>);
static_assert(!takes_two_literals<asio_lock, asio_pool>);
static_assert(!takes_two_literals<asio_semaphore, asio_pool, int>);
static_assert(takes_two_literals<asio_cluster_pool, asio_pool::executor_type>);
static_assert(takes_two_literals<asio_pool, asio_pool::executor_type, std::string>);
static_assert(!takes_two_literals<asio_pool, asio_pool::executor_type>);

/// Like a handler that finds its executor in an object which may be gone when the operation ends.
struct asks_its_session {
    using executor_type = asio::any_io_executor;
    executor_type get_executor() const noexcept { return *session; }
    void operator()(std::error_code /*ec*/) const { *has_run = true; }

    const executor_type* session;
    bool* has_run;
};

TEST_F(asio_test, AsksAHandlerForItsExecutorOnlyAtTheStart) {
    asio::any_io_executor session = io.get_executor();
    bool has_run = false;
    asio_lock lock{redis, "k"};
    lock.async_lock(asks_its_session{&session, &has_run});
    session = late_io.get_executor();
    io.run();
    EXPECT_TRUE(has_run);
    run_late();
    io.restart();
    lock.async_release([](std::error_code, release_outcome) {});
    io.run();
}

TEST_F(asio_test, LocksWithCoroutines) {
    const auto begun = lease_clock::now();
    run([&]() -> task {
        const lock_options how{.ttl = 1min, .fenced = true, .watchdog = redis.watchdog()};
        asio_lock lock{redis, "k", how};
        asio_lock other{redis, "k", how};
        EXPECT_FALSE(lock.owns_lock());
        co_await lock.async_lock();
        EXPECT_TRUE(lock.owns_lock() && has("k"));
        EXPECT_GT(lock.fence(), 0U);
        EXPECT_GT(lock.valid_until(), lease_clock::now() + 50s);
        EXPECT_FALSE(co_await other.async_try_lock());
        EXPECT_FALSE(co_await other.async_try_lock_for(30ms));
        EXPECT_TRUE(co_await lock.async_extend(2min));
        EXPECT_GT(lock.valid_until(), lease_clock::now() + 110s);
        lock.unlock();
        EXPECT_FALSE(lock.owns_lock());
        EXPECT_TRUE(co_await other.async_try_lock()); // the server gets this after the release
        EXPECT_GT(other.fence(), lock.fence());
        EXPECT_EQ(co_await other.async_release(), release_outcome::released);
        EXPECT_FALSE(co_await other.async_extend(1min));
    });
    EXPECT_LT(lease_clock::now() - begun, 15s); // the loop does not run until the next renewal would be due
    expect_no_keys();
}

// GCC 12 would free the wrong address if the default options were in braces.
TEST_F(asio_test, CanBeConstructedFromAnAwaitedKey) {
    const auto read_key = []() -> asio::awaitable<std::string> {
        co_await pause();
        co_return "k";
    };
    run([&]() -> task {
        asio_lock lock{redis, co_await read_key()};
        EXPECT_TRUE(co_await lock.async_try_lock());
        EXPECT_TRUE(has("k"));
    });
}

TEST_F(asio_test, AllOperationsThatAreReadyRunInOneRoundOfTheLoop) {
    std::deque<asio_lock> locks;
    int open = 400;
    for (int i = 0; i < open; ++i) { // these need no I/O, because no lock is held
        locks.emplace_back(redis, std::to_string(i)).async_release([&](std::error_code, release_outcome) { --open; });
    }
    int rounds = 0;
    std::function<void()> other_work = [&] {
        ++rounds;
        if (open > 0) {
            asio::post(io, other_work);
        }
    };
    other_work();
    run();
    EXPECT_LT(rounds, 10);
}

// Each stack takes two memory mappings, of which Linux allows 65,530.
TEST_F(asio_test, WhatIsQueuedBehindAWaitingLockTakesNoStack) {
    const auto mappings = [] {
        std::ifstream all{"/proc/self/maps"};
        return std::count(std::istreambuf_iterator<char>{all}, {}, '\n');
    };
    constexpr int many = 1000;
    asio_lock owner{redis, "k"};
    std::deque<asio_lock> waiters;
    int open = 0;
    const auto counted = [&] {
        ++open;
        return [&](auto... /*results*/) { --open; };
    };
    run([&]() -> task {
        co_await owner.async_lock();
        const auto before = mappings();
        for (int i = 0; i < many; ++i) {
            auto& each = waiters.emplace_back(redis, "k");
            each.async_lock(counted());
            each.async_extend(1s, counted());
            each.async_lost(counted());
            each.unlock();
            each.async_release(counted());
        }
        co_await owner.async_extend(1min); // jobs begin in order, so the others have begun
        EXPECT_EQ(open, 4 * many);
        EXPECT_LT(mappings() - before, many);
        waiters.clear();
        owner.unlock();
    });
    EXPECT_EQ(open, 0);
    EXPECT_FALSE(has("k"));
}

TEST(asio_stack, RunsWithTheSignalMaskThatItsThreadHasNow) {
    struct subject {
        detail::stack stack{[](void* self) {
                                for (auto& its = *static_cast<subject*>(self);; its.stack.leave()) {
                                    ::pthread_sigmask(SIG_SETMASK, nullptr, &its.mask);
                                }
                            },
                            this};
        sigset_t mask{};
    } fiber;
    sigset_t one{};
    ::sigemptyset(&one);
    ::sigaddset(&one, SIGUSR2);
    for (const int how : {SIG_BLOCK, SIG_UNBLOCK}) {
        ::pthread_sigmask(how, &one, nullptr);
        fiber.stack.enter();
        EXPECT_EQ(::sigismember(&fiber.mask, SIGUSR2), how == SIG_BLOCK ? 1 : 0);
    }
}

TEST_F(asio_test, LocksWithCallbacksAndFutures) {
    {
        asio_lock lock{redis, "k"};
        std::error_code again;
        lock.async_lock(callback{[&](std::error_code ec) {
            EXPECT_TRUE(!ec && lock.owns_lock());
            lock.async_lock(callback{[&](std::error_code met) { again = met; }});
        }});
        run();
        EXPECT_EQ(again, std::errc::resource_deadlock_would_occur);
        EXPECT_NE(lock.last_error().find("\"k\" at unix:"), std::string::npos) << lock.last_error();
        EXPECT_TRUE(lock.owns_lock());
    }
    run(); // sends the destructor's release
    expect_no_keys();

    auto busy = asio::make_work_guard(io);
    std::thread loop{[this] { run(); }};
    {
        asio_lock lock{redis, "k"};
        lock.async_lock(asio::use_future).get();
        EXPECT_TRUE(lock.owns_lock());
        EXPECT_EQ(lock.async_release(asio::use_future).get(), release_outcome::released);
        EXPECT_THROW(lock.async_release(asio::use_future).get(), std::runtime_error);
    }
    busy.reset();
    loop.join();
}

// As use_future's may. A forked child does not have Asio's system threads, and would wait for ever.
TEST_F(asio_test, HandlerThatMayRunAnywhereRunsOnTheLoop) {
    asio_lock lock{redis, "k"};
    const auto where = std::make_shared<std::atomic<std::thread::id>>();
    lock.async_lock(asio::bind_executor(asio::system_executor{},
                                        callback{[where](std::error_code) { *where = std::this_thread::get_id(); }}));
    run();
    EXPECT_EQ(where->load(), std::this_thread::get_id());
    lock.unlock();
    run();
    expect_no_keys();
}

TEST_F(asio_test, HandlersOnAStrandRunInOrderOnSeveralThreads) {
    asio_lock lock{redis, "k"};
    const auto strand = asio::make_strand(io);
    constexpr int count = 5000;
    std::vector<int> order;
    for (int i = 0; i < count; ++i) { // without a lease, each ends at once
        lock.async_lost(asio::bind_executor(strand, [&order, i](std::error_code, loss_reason) { order.push_back(i); }));
    }
    run(4);
    EXPECT_EQ(std::ssize(order), count);
    EXPECT_TRUE(std::ranges::is_sorted(order));
}

// The sanitizers report it if the loop's thread still has a copy of the strand.
TEST_F(asio_test, HandlersOwnContextMayEndAsSoonAsItHasRun) {
    auto busy = asio::make_work_guard(io);
    std::thread loop{[this] { io.run(); }};
    int grants = 0;
    constexpr int rounds = 200;
    for (int i = 0; i < rounds; ++i) {
        const auto own = std::make_unique<asio::io_context>();
        asio_lock lock{redis, "k"};
        lock.async_lock(
            asio::bind_executor(asio::make_strand(*own), callback{[&](std::error_code ec) { grants += ec ? 0 : 1; }}));
        own->run();
    }
    busy.reset();
    loop.join();
    EXPECT_EQ(grants, rounds);
    expect_no_keys();
}

#if defined(BOOST_ASIO_ANY_COMPLETION_HANDLER_HPP) || defined(ASIO_ANY_COMPLETION_HANDLER_HPP)
TEST_F(asio_test, TakesAHandlerWhoseTypeIsErased) {
    asio_lock lock{redis, "k"};
    std::optional<std::error_code> met;
    lock.async_lock(asio::any_completion_handler<void(detail::net_error)>{late([&](std::error_code ec) { met = ec; })});
    run();
    EXPECT_FALSE(met);
    run_late();
    EXPECT_EQ(met, std::error_code{});
    lock.unlock();
    run();
    expect_no_keys();
}
#endif

TEST_F(asio_test, EndsAWaitWhenItIsCancelled) {
    asio_pool elsewhere{io, server().url_unix()}; // stands for another process
    run([&]() -> task {
        for (auto* const holders : {&redis, &elsewhere}) {
            asio_lock holder{*holders, "k"};
            co_await holder.async_lock();
            asio_lock lock{redis, "k"};
            EXPECT_EQ((co_await (lock.async_lock() || pause(20ms))).index(), 1U);

            std::error_code met;
            asio::cancellation_signal signal;
            lock.async_lock(
                asio::bind_cancellation_slot(signal.slot(), callback{[&](std::error_code ec) { met = ec; }}));
            co_await pause(20ms);
            EXPECT_FALSE(met);
            signal.emit(asio::cancellation_type::terminal);
            co_await until([&] { return met == aborted; });

            met.clear();
            {
                asio_lock gone{redis, "k"};
                gone.async_lock(callback{[&](std::error_code ec) { met = ec; }});
                co_await pause(20ms);
            }
            co_await until([&] { return met == aborted; });

            EXPECT_FALSE(lock.owns_lock());
            holder.unlock();
            EXPECT_TRUE(co_await lock.async_try_lock_for(5s)); // the cancelled waits have left no lock behind
        }
    });
    expect_no_keys();
}

/// Ends a wait for a lock after a given number of steps of an event loop.
class asio_ending_test : public asio_test {
protected:
    enum class end : std::uint8_t { of_the_wait, of_the_lock, of_the_loop };

    /// Returns false if the lock had been granted by then.
    bool is_interrupted(bool is_free, int steps, end which) {
        asio::io_context loop;
        asio_pool here{loop, server().url_unix()};
        asio_pool there{loop, server().url_unix()};
        asio_lock holder{there, "k"};
        std::optional<asio_lock> lock{std::in_place, here, "k"};
        std::optional<std::error_code> met;
        asio::cancellation_signal signal;
        const auto go_on_until = [&loop](auto condition) {
            while (!condition()) {
                loop.run_one();
            }
        };
        const auto note = [&](std::error_code ec) { met = ec; };
        const auto ask = [&] { lock->async_lock(asio::bind_cancellation_slot(signal.slot(), callback{note})); };
        if (is_free) {
            ask();
        } else {
            holder.async_lock(callback{[&](std::error_code) { ask(); }});
            go_on_until([&] { return holder.owns_lock(); });
            loop.run_for(5ms); // by then it usually waits in the queue
            holder.unlock();
        }
        int count = 0;
        go_on_until([&] { return met || count++ == steps; });
        const bool is_granted = met.has_value();
        if (which == end::of_the_loop) {
            return !is_granted;
        }
        if (which == end::of_the_lock) {
            lock.reset();
        } else {
            signal.emit(asio::cancellation_type::terminal);
            go_on_until([&] { return met.has_value(); });
            EXPECT_EQ(lock->owns_lock(), !*met);
            if (!*met) {
                lock->unlock();
            }
        }
        loop.restart();
        loop.run();
        EXPECT_TRUE(met);
        expect_no_keys();
        return !is_granted;
    }
};

TEST_F(asio_ending_test, LeavesNothingBehind) {
    for (const auto which : {end::of_the_wait, end::of_the_lock, end::of_the_loop}) {
        for (const bool is_free : {true, false}) {
            for (int steps = 0; !HasFailure() && is_interrupted(is_free, steps, which); ++steps) {
                SCOPED_TRACE(steps);
                expect_no_keys();
            }
        }
    }
}

/// Waits that end in every way and at any moment: granted, cancelled, timed out, or with their lock object gone.
TEST_F(asio_test, TakesWaitersInWhateverWayTheyEnd) {
    std::mt19937 random{20};
    const auto below = [&random](int limit) { return std::uniform_int_distribution{0, limit - 1}(random); };
    asio_pool elsewhere{io, server().url_unix()};
    std::array<int, 3> inside{};
    int patient = 0; // those who wait for as long as it takes
    int granted = 0;
    int ended = 0;
    const auto wait = [&](asio_pool& pool, std::size_t which, int how, std::chrono::microseconds time) -> task {
        std::optional<asio_lock> lock{std::in_place, pool, "k" + std::to_string(which)};
        bool is_ours = false;
        if (how == 0) {
            ++patient;
            co_await lock->async_lock();
            is_ours = true;
        } else if (how == 1) {
            try {
                is_ours = co_await lock->async_try_lock_for(std::chrono::ceil<std::chrono::milliseconds>(time));
            } catch (const std::system_error&) { // the machine is too busy for an answer in so short a time
            }
        } else if (how == 2) {
            is_ours = (co_await (lock->async_lock() || pause(time))).index() == 0;
        } else {
            lock->async_lock([](std::error_code) {});
            co_await pause(time);
            lock.reset();
        }
        if (is_ours) {
            ++granted;
            EXPECT_EQ(inside.at(which)++, 0);
            co_await pause(0us);
            --inside.at(which);
        }
        ++ended;
    };
    constexpr int waiters = 600;
    for (int i = 0; i < waiters; ++i) {
        spawn(wait(below(2) == 0 ? redis : elsewhere, static_cast<std::size_t>(below(3)), below(4),
                   std::chrono::microseconds{below(100'000)}));
    }
    run();
    EXPECT_EQ(ended, waiters);
    EXPECT_GT(patient, 0);
    EXPECT_GE(granted, patient);
    expect_no_keys();
}

TEST_F(asio_test, DoesNotWaitForWhoCannotHaveTheLock) {
    run([&]() -> task {
        asio_lock hopeless{redis, "k", {.replicas = 1}}; // there is none
        std::error_code met;
        bool is_over = false;
        hopeless.async_lock(callback{[&](std::error_code ec) {
            met = ec;
            is_over = true;
        }});
        asio_lock lock{redis, "k"};
        co_await lock.async_lock();
        EXPECT_FALSE(is_over);
    });
    expect_no_keys();
}

TEST_F(asio_test, DoesNotFailWithALockThatGivesTheReplicasLessTime) {
    run([&]() -> task {
        lock_options options;
        options.give_up_after = 100ms;
        options.replicas = 1; // there is none
        options.replica_timeout = 10ms;
        asio_lock hasty{redis, "k", options};
        hasty.async_lock(callback{[](std::error_code) {}});
        asio_lock second{redis, "k", options}; // in an outage, two of a queue ask the server
        second.async_lock(callback{[](std::error_code) {}});
        options.replica_timeout = 50ms;
        asio_lock lock{redis, "k", options};
        detail::net_error ec;
        co_await lock.async_lock(asio::redirect_error(asio::use_awaitable, ec));
        EXPECT_NE(lock.last_error().find("replicas"), std::string::npos) << lock.last_error();
        EXPECT_EQ(lock.last_error().find("in front of this one"), std::string::npos) << lock.last_error();
    });
}

TEST_F(asio_test, HoldsNothingAfterATimeOutThatCameFirst) {
    run([&]() -> task {
        asio_lock lock{redis, "k"};
        asio::steady_timer timer{co_await asio::this_coro::executor};
        constexpr int rounds = 300; // in some of which both finish at once
        for (int i = 0; i < rounds; ++i) {
            timer.expires_after(std::chrono::microseconds{i});
            const auto first = co_await (lock.async_lock() || timer.async_wait(asio::use_awaitable));
            EXPECT_EQ(lock.owns_lock(), first.index() == 0);
            lock.unlock();
        }
    });
    expect_no_keys();
}

TEST_F(asio_test, SaysNothingOfALockThatWasLetGoBeforeTheHandlerRan) {
    for (const bool is_destroyed : {true, false}) {
        std::optional<asio_lock> lock{std::in_place, redis, "k"};
        std::error_code met;
        lock->async_lock(late(callback{[&](std::error_code ec) { met = ec; }}));
        run();
        EXPECT_TRUE(has("k"));
        if (is_destroyed) {
            lock.reset();
        } else {
            lock->unlock();
        }
        run_late();
        EXPECT_EQ(met, aborted);
        run();
        expect_no_keys();
    }
}

TEST_F(asio_test, ALockWhoseGrantsAllComeTooLateHoldsUpNoOther) {
    test::fault_proxy far{server()};
    far.on(test::at_command::every(), test::fault::delay_reply(30ms));
    asio_pool over{io, far.url_unix()};
    asio_lock brief{over, "k", {.ttl = 20ms, .give_up_after = 1h}};
    asio_lock sound{over, "k", {.give_up_after = 1h}};
    run([&]() -> task {
        const auto first = co_await (brief.async_lock() || sound.async_lock() || pause(20s));
        EXPECT_EQ(first.index(), 1U);
        co_await sound.async_release();
    });
}

TEST_F(asio_test, SaysNothingOfAnExtensionOfALockThatWasDestroyedMeanwhile) {
    std::optional<asio_lock> lock{std::in_place, redis, "k"};
    lock->async_lock(callback{[](std::error_code ec) { EXPECT_FALSE(ec); }});
    run();
    std::error_code met;
    lock->async_extend(1min, late([&](std::error_code ec, bool /*extended*/) { met = ec; }));
    run();
    lock.reset();
    run_late();
    EXPECT_EQ(met, aborted);
    run();
}

TEST_F(asio_test, CanBeUsedAgainBeforeTheHandlerOfACancelledOperationHasRun) {
    asio_lock lock{redis, "k"};
    std::error_code first;
    std::error_code second = aborted;
    lock.async_lock(cancellable([&](std::error_code ec) { first = ec; }));
    run();
    cancel();
    lock.async_lock(callback{[&](std::error_code ec) { second = ec; }});
    run();
    run_late();
    run();
    EXPECT_EQ(first, aborted);
    EXPECT_FALSE(second) << second.message();
    EXPECT_TRUE(lock.owns_lock());
    EXPECT_TRUE(has("k"));
}

TEST_F(asio_test, CancelsAnOperationThatHasTakenOverTheSlotOfACancelledOne) {
    asio_lock owner{redis, "k"};
    asio_lock waiter{redis, "k"};
    std::vector<std::error_code> results;
    const auto wait = [&] {
        waiter.async_lock(
            asio::bind_cancellation_slot(cancellation.slot(), callback{[&](auto ec) { results.push_back(ec); }}));
    };
    run([&]() -> task {
        co_await owner.async_lock();
        wait();
        cancel();
        wait();
        co_await until([&] { return !results.empty(); });
        cancel();
        owner.unlock();
    });
    EXPECT_EQ(results, std::vector(2, aborted));
}

// A program may destroy the signal together with the lock, so the end of an operation must not touch it.
TEST_F(asio_test, LeavesItsSlotAloneAndIgnoresItOnceTheHandlerHasRun) {
    asio_lock lock{redis, "k"};
    lock.async_lock(cancellable([&](std::error_code) {
        EXPECT_TRUE(cancellation.slot().has_handler());
        cancel();
    }));
    run();
    run_late();
    run();
    EXPECT_TRUE(lock.owns_lock());
}

TEST_F(asio_test, KeepsANewerLockWhenAnOlderOperationIsCancelled) {
    asio_lock lock{redis, "k"};
    lock.async_lock(cancellable());
    run();
    lock.unlock();
    lock.async_lock(callback{[](std::error_code ec) { EXPECT_FALSE(ec); }});
    run();
    cancel();
    run();
    run_late();
    EXPECT_TRUE(lock.owns_lock());
    EXPECT_TRUE(has("k"));
}

TEST_F(asio_test, SaysWhyANewerOperationFailedEvenIfTheOlderOneWasCancelledSince) {
    asio_lock lock{redis, "k"};
    lock.async_lock(cancellable());
    std::error_code met;
    lock.async_lock(late(callback{[&](std::error_code ec) { met = ec; }}));
    run();
    cancel();
    run_late();
    EXPECT_EQ(met, std::errc::resource_deadlock_would_occur);
    run();
    expect_no_keys();
}

TEST_F(asio_test, KeepsANewerLockWhenTheOlderOneWasLost) {
    asio_lock lock{redis, "k"};
    lock.async_lock(cancellable());
    run();
    ask({"DEL", "k"});
    lock.async_extend(1min, [](std::error_code /*ec*/, bool is_extended) { EXPECT_FALSE(is_extended); });
    lock.async_lock(callback{[](std::error_code ec) { EXPECT_FALSE(ec); }});
    run();
    cancel();
    run();
    run_late();
    EXPECT_TRUE(lock.owns_lock());
    EXPECT_TRUE(has("k"));
}

TEST_F(asio_test, OwnsNothingBeforeTheHandlerHasRun) {
    asio_lock lock{redis, "k"};
    run([&]() -> task {
        co_await lock.async_lock();
        co_await lock.async_release();
    });
    lock.async_lock(late(callback{[](std::error_code ec) { EXPECT_FALSE(ec); }}));
    run();
    EXPECT_TRUE(has("k"));
    EXPECT_FALSE(lock.owns_lock());
    run_late();
    EXPECT_TRUE(lock.owns_lock());
    lock.async_release([](std::error_code ec, release_outcome /*what*/) { EXPECT_FALSE(ec); });
    EXPECT_FALSE(lock.owns_lock()) << "it is being released";
    run();
}

TEST_F(asio_test, DoesNotKeepALockForItsMinHoldIfTheProgramHasNotHeardOfIt) {
    for (const std::string how : {"cancelled", "unlocked", "released", "destroyed"}) {
        std::optional<asio_lock> lock{std::in_place, redis, "k", lock_options{.ttl = 1min, .min_hold = 1min}};
        std::error_code met;
        lock->async_lock(cancellable([&](std::error_code ec) { met = ec; }));
        run();
        EXPECT_TRUE(has("k"));
        if (how == "cancelled") {
            cancel();
        } else if (how == "unlocked") {
            lock->unlock();
        } else if (how == "released") {
            lock->async_release(
                [](std::error_code, release_outcome what) { EXPECT_EQ(what, release_outcome::released); });
        } else {
            lock.reset();
        }
        run();
        run_late();
        EXPECT_EQ(met, aborted) << how;
        expect_no_keys();
    }
}

TEST_F(asio_test, SaysNothingOfAnExtensionOfALockThatWasCancelledMeanwhile) {
    asio_lock lock{redis, "k"};
    std::error_code met;
    lock.async_lock(cancellable());
    lock.async_extend(1min, late([&](std::error_code ec, bool /*extended*/) { met = ec; }));
    run();
    cancel();
    run_late(); // before the lock is given back
    EXPECT_EQ(met, aborted);
    run();
    expect_no_keys();
}

TEST_F(asio_test, TheContextMayOutliveALockThatIsInUse) {
    auto own = std::make_unique<asio::io_context>();
    {
        asio_pool over{*own, server().url_unix()};
        asio_lock lock{over, "k"};
        asio::co_spawn(*own, while_held(lock, pause(1h)), [](const std::exception_ptr& /*error*/, bool /*held*/) {});
        while (!lock.owns_lock()) {
            own->run_one();
        }
    }
    own.reset(); // destroys the coroutine, which must not touch the lock
    expect_no_keys();
}

// A server drops the commands behind a WAIT if their connection is closed.
TEST_F(asio_test, TheEndOfAContextWaitsForReleasesBehindAWait) {
    auto own = std::make_unique<asio::io_context>();
    {
        asio_pool over{*own, server().url_unix(), {.connections = 1}};
        asio_lock lock{over, "k", {.ttl = 1h, .replicas = 1, .replica_timeout = 600ms}}; // there is none
        lock.async_lock(callback{[](std::error_code) {}});
        ASSERT_TRUE(test::eventually([&] {
            own->poll();
            return text({"INFO", "clients"}).find("blocked_clients:1") != std::string::npos;
        }));
    }
    own.reset();
    expect_no_keys();
}

class asio_shutdown_test : public asio_test {
protected:
    /// Takes a lock and calls `begin`. Destroys the context once the proxy has seen `word` that often. The key has to be released over the first
    /// connection, because there would be no time for a second one with TLS or sentinels.
    void expect_release(const hiredis_options& options, const char* word, std::size_t times,
                        const std::function<void(asio_lock&)>& begin) {
        auto own = std::make_unique<asio::io_context>();
        {
            asio_pool over{*own, proxy.url_unix(), options};
            asio_lock lock{over, "k", {.ttl = 1h}};
            lock.async_lock(callback{[](std::error_code) {}});
            own->run();
            own->restart();
            begin(lock);
            ASSERT_TRUE(test::eventually([&] {
                own->poll();
                return proxy.traffic().count(word) == times;
            }));
        }
        own.reset();
        EXPECT_TRUE(test::eventually([&] { return !has("k"); }));
        EXPECT_EQ(proxy.traffic().connections, 1U);
    }

    test::fault_proxy proxy{server()};
};

TEST_F(asio_shutdown_test, SendsAReleaseBehindAnUnansweredExtension) {
    expect_release({.command_timeout = 1min}, "EVALSHA", 1, [&](asio_lock& lock) {
        proxy.on(test::at_command::word("EVALSHA"), test::fault::delay_reply(1h));
        lock.async_extend(1h, [](std::error_code, bool) {});
    });
}

TEST_F(asio_shutdown_test, GivesAFarServerTimeToAnswer) {
    proxy.on(test::at_command::word("SET"), test::fault::delay_reply(300ms));
    proxy.on(test::at_command::release(), test::fault::delay_reply(300ms));
    expect_release({}, "SET", 2, [](asio_lock& lock) {
        lock.unlock();
        lock.async_lock(callback{[](std::error_code) {}});
    });
}

// With an observer, a lock's destructor waits for the answer to its release.
TEST_F(asio_shutdown_test, SendsAllReleasesBeforeItWaitsForAnAnswer) {
    struct : observer {
        void released(std::string_view /*key*/, release_outcome /*outcome*/, duration /*held*/) override {
            destroyed_at_first = std::min(destroyed_at_first, *destroyed);
        }
        const int* destroyed = nullptr;
        int destroyed_at_first = 1000;
    } watcher;
    int held = 0;
    int destroyed = 0;
    watcher.destroyed = &destroyed;
    std::optional<asio::io_context> own{std::in_place};
    {
        asio_pool over{*own, proxy.url_unix()};
        const auto hold = [](std::unique_ptr<asio_lock> lock, int& count, int& gone) -> task {
            const std::shared_ptr<void> at_end{nullptr, [&gone](void* /*nothing*/) { ++gone; }};
            co_await lock->async_lock();
            ++count;
            co_await pause(1h);
        };
        for (int i = 0; i < 5; ++i) {
            const lock_options how{.ttl = 1h, .observe = &watcher};
            asio::co_spawn(*own, hold(std::make_unique<asio_lock>(over, "k" + std::to_string(i), how), held, destroyed),
                           asio::detached);
        }
        while (held < 5) {
            own->run_one();
        }
    }
    proxy.on(test::at_command::release(), test::fault::delay_reply(1h));
    own.reset();
    EXPECT_EQ(watcher.destroyed_at_first, 5);
    expect_no_keys();
}

TEST_F(asio_test, CopiesACallbackThatIsToBeUsedAgain) {
    int calls = 0;
    asio_lock lock{redis, "k"};
    const callback done{[&](std::error_code) { ++calls; }};
    callback again = done;
    lock.async_lock(again);
    lock.async_lock(again);
    io.run();
    EXPECT_EQ(calls, 2);
    EXPECT_TRUE(again);
    lock.unlock();
}

TEST_F(asio_test, RunsWorkWhileItHoldsTheLock) {
    run([&]() -> task {
        asio_lock lock{redis, "work", {.ttl = 60s, .watchdog = redis.watchdog()}};
        bool has_lock = false;
        const auto work = [&](std::chrono::microseconds time, bool fails, bool releases) -> task {
            has_lock = lock.owns_lock();
            if (releases) {
                lock.unlock();
            }
            co_await pause(time);
            if (fails) {
                throw std::runtime_error{"the work has failed"};
            }
        };
        EXPECT_TRUE(co_await while_held(lock, work(1ms, false, false)));
        EXPECT_TRUE(has_lock);
        EXPECT_FALSE(lock.owns_lock());
        EXPECT_TRUE(co_await while_held(lock, work(5ms, false, true))) << "it may release the lock earlier";

        std::string why;
        try {
            co_await while_held(lock, work(1ms, true, false));
        } catch (const std::runtime_error& error) {
            why = error.what();
        }
        EXPECT_EQ(why, "the work has failed");
        EXPECT_FALSE(lock.owns_lock());

        lock_options how{.ttl = 300ms};
        asio_lock brief{redis, "brief", how};
        EXPECT_FALSE(co_await while_held(brief, work(1h, false, false))) << "the lease is lost, and the work cancelled";
        EXPECT_EQ(brief.lost(), loss_reason::expired);
    });
    expect_no_keys();
}

TEST_F(asio_test, RefusesFurtherWorkUntilTheFirstHasEnded) {
    run([&]() -> task {
        asio_lock lock{redis, "k"};
        bool may_end = false;
        bool has_ended = false;
        const auto slow_work = [&]() -> task {
            co_await asio::this_coro::reset_cancellation_state(asio::disable_cancellation{});
            co_await until([&] { return may_end; });
        };
        asio::co_spawn(io, while_held(lock, slow_work()),
                       [&](const std::exception_ptr& /*error*/, bool /*held*/) { has_ended = true; });
        co_await until([&] { return lock.owns_lock(); });
        co_await lock.async_extend(300ms);
        co_await lock.async_lost();
        try {
            co_await while_held(lock, pause(1ms));
            ADD_FAILURE() << "two leaders were at work";
        } catch (const std::exception& error) {
            EXPECT_NE(std::string{error.what()}.find("still using this lock object"), std::string::npos);
        }
        may_end = true;
        co_await until([&] { return has_ended; });

        const auto lock_again = [&]() -> task {
            lock.unlock();
            co_await lock.async_lock();
        };
        co_await while_held(lock, lock_again());
        EXPECT_FALSE(lock.owns_lock()) << "what the work itself has acquired is released";
    });
    expect_no_keys();
}

TEST_F(asio_test, CancelsWorkOnItsOwnStrand) {
    asio_lock lock{redis, "k", {.ttl = 300ms}};
    const auto strand = asio::make_strand(io);
    asio::steady_timer timer{strand, 1h};
    bool is_on_strand = false;
    const auto work = [&]() -> task {
        (co_await asio::this_coro::cancellation_state).slot().assign([&](asio::cancellation_type) {
            is_on_strand = strand.running_in_this_thread();
            timer.cancel();
        });
        co_await timer.async_wait(asio::bind_cancellation_slot(cancellation.slot(), asio::use_awaitable));
    };
    asio::co_spawn(strand, while_held(lock, work()),
                   [](const std::exception_ptr& /*error*/, bool held) { EXPECT_FALSE(held); });
    run();
    EXPECT_TRUE(is_on_strand);
}

TEST_F(asio_test, StartsNoWorkIfTheLeaseIsOverAlready) {
    asio_lock lock{redis, "k", {.ttl = 300ms}};
    bool has_begun = false;
    const auto work = [&]() -> task {
        has_begun = true;
        co_return;
    };
    asio::co_spawn(late_io, while_held(lock, work()),
                   [](const std::exception_ptr& /*error*/, bool held) { EXPECT_FALSE(held); });
    late_io.poll();
    run();
    lease_clock::sleep_until(lock.valid_until());
    late_io.poll();
    run();
    run_late();
    EXPECT_FALSE(has_begun);
}

TEST_F(asio_test, APoolsWatchdogIsOnlyForItsOwnLocks) {
    const lock_options how{.watchdog = redis.watchdog()};
    hiredis_connection blocking{server().url_unix()};
    EXPECT_THROW((redis_lock{blocking, "k", how}), std::system_error);
    asio_pool other{io, server().url_unix()};
    try {
        const asio_lock lock{other, "orders", how};
        ADD_FAILURE() << "the watchdog was accepted";
    } catch (const std::system_error& error) {
        EXPECT_NE(std::string{error.what()}.find("\"orders\": the watchdog"), std::string::npos) << error.what();
    }
}

// A thread would go on renewing what the program has released while the loop stands still, and the loop would have to wait for it.
TEST_F(asio_test, TheWatchdogOfAThreadIsRefused) {
    watchdog<hiredis_connection> thread{server().url_unix()};
    try {
        const asio_lock lock{redis, "orders", {.watchdog = &thread}};
        ADD_FAILURE() << "the watchdog was accepted";
    } catch (const std::system_error& error) {
        EXPECT_EQ(error.code(), errc::invalid_argument);
        EXPECT_NE(std::string{error.what()}.find("pool.watchdog()"), std::string::npos) << error.what();
    }
    run(); // if it was accepted, the lock has to end before the thread
}

TEST_F(asio_test, WorkIsCancelledOnTimeIfItBeginsByShorteningTheLease) {
    asio_pool patient{io, server().url_unix(), {.command_timeout = 10min}};
    asio_lock lock{patient, "k", {.ttl = 10min}};
    const auto work = [&]() -> task {
        server().suspend();
        lock.async_extend(100ms, [](auto /*error*/, bool /*extended*/) {});
        co_await pause(test::patience);
        ADD_FAILURE() << "the work goes on for as long as the extension has no answer";
    };
    run([&]() -> task {
        const bool is_done = co_await while_held(lock, work());
        EXPECT_FALSE(is_done);
        server().resume();
    });
}

TEST_F(asio_test, ACallerThatRepeatsARefusedWhileHeldDoesNotBlockTheLoop) {
    asio_lock lock{redis, "k"};
    const auto nothing = []() -> task { co_return; };
    bool has_loop_run = false;
    const auto work = [&]() -> task {
        asio::post(io, [&] { has_loop_run = true; });
        EXPECT_THROW(co_await while_held(lock, nothing()), std::runtime_error);
        EXPECT_TRUE(has_loop_run);
    };
    run([&]() -> task { co_await while_held(lock, work()); });
    EXPECT_TRUE(has_loop_run);
}

TEST_F(asio_test, WorkThatStoodStillUntilItsLeaseWasOverIsNoSuccess) {
    asio_lock lock{redis, "k", {.ttl = 300ms, .watchdog = redis.watchdog()}};
    const auto work = [&]() -> task {
        co_await pause();
        lease_clock::sleep_until(lock.valid_until());
    };
    bool was_held = true;
    asio::co_spawn(io, while_held(lock, work()),
                   [&](const std::exception_ptr& /*error*/, bool held) { was_held = held; });
    io.run();
    EXPECT_FALSE(was_held);
    EXPECT_EQ(lock.lost(), loss_reason::expired);
}

TEST_F(asio_test, AnOwnerThatLocksAgainDoesNotWaitBehindOthers) {
    asio_lock owner{redis, "k", {.ttl = 10s}};
    asio_lock other{redis, "k"};
    run([&]() -> task {
        co_await owner.async_lock();
        other.async_lock(callback{[&](std::error_code) { other.unlock(); }});
        detail::net_error ec;
        co_await owner.async_lock(asio::redirect_error(asio::use_awaitable, ec));
        EXPECT_EQ(std::error_code{ec}, std::errc::resource_deadlock_would_occur);
        owner.unlock();
    });
}

// Otherwise it would wait behind others that wait for this key.
TEST_F(asio_test, ReleasesWhatALostLeaseHasLeftBeforeItLocksAgain) {
    run([&]() -> task {
        asio_lock owner{redis, "k", {.ttl = 1min}};
        asio_lock rival{redis, "k"};
        co_await owner.async_lock(asio::use_awaitable);
        const auto token = text({"GET", "k"});
        bool rival_was_first = false;
        rival.async_lock(callback{[&](std::error_code) {
            rival_was_first = true;
            rival.unlock();
        }});
        co_await until([&] { return has("k:distlock.waiting{k}"); });
        ask({"SET", "k", "thief"});
        EXPECT_FALSE(co_await owner.async_extend(1min, asio::use_awaitable));
        ask({"SET", "k", token}); // as if a renewal had been answered too late
        const auto begun = lease_clock::now();
        EXPECT_TRUE(co_await owner.async_try_lock_for(20s, asio::use_awaitable));
        EXPECT_LT(lease_clock::now() - begun, 20s) << "at its deadline it would ask anyway";
        EXPECT_TRUE(rival_was_first);
    });
}

TEST_F(asio_test, TellsOfALossWhileTheExtensionThatShortenedTheLeaseIsUnanswered) {
    run([&]() -> task {
        asio_lock lock{redis, "k"};
        co_await lock.async_lock();
        bool is_answered = false;
        lock.async_lost([&](std::error_code /*ec*/, loss_reason why) {
            EXPECT_EQ(why, loss_reason::unreachable);
            EXPECT_FALSE(is_answered);
            ::kill(server().pid(), SIGCONT);
        });
        ::kill(server().pid(), SIGSTOP);
        lock.async_extend(20ms, [&](std::error_code /*ec*/, bool /*is_extended*/) { is_answered = true; });
        co_await until([&] { return is_answered; });
    });
}

TEST_F(asio_test, TellsOfALossThatANewAttemptNoticesFirst) {
    run([&]() -> task {
        asio_lock lock{redis, "k", {.ttl = 500ms}};
        co_await lock.async_lock();
        std::optional<loss_reason> told;
        lock.async_lost([&](std::error_code /*ec*/, loss_reason why) { told = why; });
        co_await pause();
        for (const auto end = lock.valid_until(); lease_clock::now() <= end;) { // holds up the event loop
        }
        co_await lock.async_lock();
        co_await until([&] { return told.has_value(); });
        EXPECT_EQ(told, loss_reason::expired);
    });
}

TEST_F(asio_test, TellsOfALostLease) {
    run([&]() -> task {
        lock_options how{.ttl = 300ms, .watchdog = redis.watchdog()};
        asio_lock renewed{redis, "renewed", how};
        co_await renewed.async_lock();
        const auto first = renewed.valid_until();
        co_await until([&] { return renewed.valid_until() > first + 300ms; });
        EXPECT_TRUE(renewed.owns_lock());
        ask({"DEL", "renewed"});
        const auto ended = co_await (pause(10s) || renewed.async_lost()); // the work stops when the lease is lost
        EXPECT_EQ(ended.index(), 1U);
        EXPECT_EQ(renewed.lost(), loss_reason::expired);
        EXPECT_FALSE(renewed.owns_lock());

        how.watchdog = nullptr;
        asio_lock plain{redis, "plain", how};
        co_await plain.async_lock();
        EXPECT_EQ(co_await plain.async_lost(), loss_reason::expired);

        co_await plain.async_lock();
        std::optional<std::error_code> met;
        plain.async_lost([&](std::error_code ec, loss_reason) { met = ec; });
        co_await pause();
        EXPECT_FALSE(met);
        plain.unlock();
        co_await until([&] { return met.has_value(); });
        EXPECT_EQ(*met, aborted);
    });
    expect_no_keys();
}

TEST_F(asio_test, RepeatsALostReleaseAndUndoesALostAttemptWithOrWithoutAWatchdog) {
    const auto silent = test::fault::then::silence;
    const std::vector<std::pair<asio::any_io_executor, bool>> cases{
        {io.get_executor(), true}, {asio::make_strand(io), true}, {io.get_executor(), false}};
    for (const auto& [where, is_watched] : cases) {
        test::fault_proxy proxy{server()};
        asio_pool far{where, proxy.url_unix(), {.command_timeout = 200ms}};
        asio_lock lock{far, "k", {.ttl = 10min, .watchdog = is_watched ? far.watchdog() : nullptr}};
        const auto is_freed = [&]() -> task {
            const auto is_free = [&] { return !has("k"); };
            const auto first = co_await (until(is_free) || pause(test::patience));
            EXPECT_EQ(first.index(), 0U);
            ask({"DEL", "k"});
        };
        proxy.on(test::at_command::word("EVAL", 2),
                 test::fault::lose_request(silent)); // the first is part of the login
        run([&]() -> task {
            co_await lock.async_lock();
            lock.unlock();
            co_await is_freed();
        });
        EXPECT_EQ(proxy.traffic().connections, 2U) << "the release was lost";
        run([&]() -> task {
            co_await lock.async_lock();
            co_await lock.async_release();
        });
        proxy.on(test::at_command::nth(1), test::fault::lose_reply(silent));
        run([&]() -> task {
            const auto is_taken = [&] { return has("k"); };
            co_await (lock.async_lock() || until(is_taken));
            co_await is_freed();
        });
    }
}

TEST_F(asio_test, AlarmsRingInTheBackgroundOfTrackingExecutorsAndNestedStrands) {
    const auto tracking = asio::require(io.get_executor(), asio::execution::outstanding_work.tracked);
    for (const auto& where : std::vector<asio::any_io_executor>{tracking, asio::make_strand(tracking),
                                                                asio::make_strand(asio::make_strand(io))}) {
        detail::fiber_alarm alarm{where};
        alarm.set_in_background(lease_clock::now(), [this] { io.stop(); });
        io.restart();
        io.run_for(test::patience);
        ASSERT_TRUE(io.stopped());
    }
}

TEST_F(asio_test, ALostReleaseDoesNotKeepTheLoopRunningButALeaseDoes) {
    asio_lock lock{redis, "k", {.ttl = 1min, .watchdog = redis.watchdog()}};
    asio_pool second{io, server().url_unix()};
    asio_lock other{second, "other", {.ttl = 1min, .watchdog = second.watchdog()}};
    const auto begun = lease_clock::now();
    run([&]() -> task {
        co_await lock.async_lock();
        co_await other.async_lock();
        ::kill(server().pid(), SIGSTOP);
        lock.unlock();
        co_await pause(150ms); // so that the tries of the two pools alternate
        other.unlock();
        co_await pause(700ms);
    });
    ::kill(server().pid(), SIGCONT);
    EXPECT_LT(lease_clock::now() - begun, 30s);

    asio_lock held{redis, "held", {.ttl = 3s, .watchdog = redis.watchdog()}};
    run([&]() -> task {
        co_await held.async_lock();
        co_await held.async_release();
        co_await held.async_lock();
        ask({"DEL", "held"});
    });
    EXPECT_EQ(held.lost(), loss_reason::expired) << "the loop runs until the next renewal finds the key gone";
}

TEST_F(asio_test, ReportsSuccessWithAnEmptyErrorCode) {
    asio_lock lock{redis, "k"};
    std::optional<detail::net_error> met;
    lock.async_lock([&](detail::net_error ec) { met = ec; });
    run();
    EXPECT_EQ(met, detail::net_error{});
    lock.unlock();
    run();
}

TEST_F(asio_test, SaysWhyThereIsNoServer) {
    asio_pool nowhere{io, "unix:///nowhere/s"};
    int failed = 0;
    const auto begun = lease_clock::now();
    const auto wait = [&]() -> task {
        const lock_options how{.give_up_after = 200ms};
        asio_lock lock{nowhere, "k", how};
        detail::net_error ec;
        co_await lock.async_lock(asio::redirect_error(asio::use_awaitable, ec));
        EXPECT_EQ(ec, errc::unreachable);
        EXPECT_EQ(lock.last_error().find("\"k\" at unix:/nowhere/s: No such file"), 0U) << lock.last_error();
        ++failed;
    };
    for (int i = 0; i < 100; ++i) {
        spawn(wait());
    }
    run();
    EXPECT_EQ(failed, 100);
    EXPECT_LT(lease_clock::now() - begun, 5s); // all fail together, not one after the other
    EXPECT_THROW((asio_lock{redis, ""}), std::system_error);
}

TEST_F(asio_test, ReleasesWhatAContextLeavesBehind) {
    for (const bool is_up : {true, false}) {
        std::optional<asio::io_context> other{std::in_place};
        std::optional<asio_pool> its{std::in_place, *other, server().url_unix()};
        const auto hold = [&its](std::string key) -> task {
            const lock_options how{.watchdog = its->watchdog()};
            asio_lock lock{*its, key, how};
            co_await lock.async_lock();
            co_await pause(1h);
        };
        for (int i = 0; i < 20; ++i) {
            asio::co_spawn(*other, hold("k" + std::to_string(i % 3)), asio::detached);
        }
        while (!(has("k0") && has("k1") && has("k2"))) {
            other->run_for(1ms);
        }
        if (!is_up) {
            suspend_server();
        }
        const auto begun = lease_clock::now();
        its.reset();
        other.reset();
        EXPECT_LT(lease_clock::now() - begun, 5s);
        server().resume();
        expect_no_keys();
    }
}

TEST_F(asio_test, DoesNotWaitForANameServer) {
    asio_pool named{io, "redis://localhost:" + std::to_string(server().port())};
    std::optional<test::silent_name_service> silence{std::in_place};
    run([&]() -> task {
        asio_lock lock{named, "k"};
        EXPECT_THROW(co_await lock.async_try_lock_for(20ms), std::runtime_error);
        EXPECT_NE(lock.last_error().find("looking up localhost"), std::string::npos) << lock.last_error();
        silence.reset();
        EXPECT_TRUE(co_await lock.async_try_lock_for(10s));
    });
    expect_no_keys();
}

TEST_F(asio_test, DoesNotWaitForAServerThatStandsStill) {
    run([&]() -> task {
        asio_lock first{redis, "k"};
        EXPECT_TRUE(co_await first.async_try_lock());
        first.unlock();
        suspend_server();
        const auto begun = lease_clock::now();
        {
            asio_lock held{redis, "k"};
            EXPECT_EQ((co_await (held.async_lock() || pause(20ms))).index(), 1U);
        }
        EXPECT_LT(lease_clock::now() - begun, 900ms); // less than the command time-out
        server().resume();
    });
    expect_no_keys();
}

TEST_F(asio_test, KeepsItsLocksWhenTheProcessForks) {
    std::optional<asio_lock> lock{std::in_place, redis, "k"};
    std::error_code met;
    lock->async_lock(callback{[&](std::error_code ec) { met = ec; }});
    run();
    EXPECT_TRUE(!met && lock->owns_lock());
    io.notify_fork(asio::io_context::fork_prepare);
    EXPECT_EQ(0, test::in_a_fork([&] {
                  io.notify_fork(asio::io_context::fork_child);
                  lock->async_lock(callback{[&](std::error_code ec) { met = ec; }});
                  io.restart();
                  io.run();
                  if (met != errc::invalid_argument || lock->owns_lock() ||
                      lock->last_error().find("forked") == std::string::npos) {
                      return 1;
                  }
                  lock.reset();
                  asio::io_context childs;
                  asio_pool its{childs, server().url_unix()};
                  asio_lock other{its, "k", {.give_up_after = 1s}};
                  std::optional<bool> got;
                  other.async_try_lock([&](std::error_code, bool is_ours) { got = is_ours; });
                  childs.run();
                  return got == false ? 0 : 2;
              }));
    io.notify_fork(asio::io_context::fork_parent);
    EXPECT_TRUE(lock->owns_lock() && has("k"));
    lock.reset();
    run();
    expect_no_keys();
}

// Until the child's context has heard of the fork, it shares one timer of the system with its parent.
TEST_F(asio_test, ForkedChildLeavesItsParentsTimersAlone) {
    suspend_server(); // so that nothing else wakes the loop
    asio::io_context loop;
    asio_pool here{loop, server().url_unix(), {.connect_timeout = 1min}};
    asio_lock lock{here, "k"};
    lock.async_lock(callback{[](std::error_code) {}});
    loop.poll();
    bool has_rung = false;
    asio::steady_timer timer{loop, 1ms};
    timer.async_wait([&](const detail::net_error&) { has_rung = true; });
    EXPECT_EQ(0, test::in_a_fork([&] {
                  timer.cancel();
                  loop.notify_fork(asio::io_context::fork_child);
                  return 0;
              }));
    while (!has_rung && loop.run_one_for(10s) > 0) {
    }
    EXPECT_TRUE(has_rung);
    server().resume();
}

TEST_F(asio_test, RefusedCallOfAForkedChildLeavesItsParentsTimersAlone) {
    asio_lock lock{redis, "k"};
    bool has_rung = false;
    asio::steady_timer timer{io, 1ms};
    timer.async_wait([&](const detail::net_error&) { has_rung = true; });
    EXPECT_EQ(0, test::in_a_fork([&] {
                  timer.cancel();
                  lock.async_lock(callback{[](std::error_code) {}});
                  return 0;
              }));
    while (!has_rung && io.run_one_for(10s) > 0) {
    }
    EXPECT_TRUE(has_rung);
}

TEST_F(asio_test, LeavesNothingToWaitForInAForkedChild) {
    asio_lock holder{redis, "k"};
    std::optional<asio_lock> waiting{std::in_place, redis, "k"};
    std::optional<asio_lock> queued{std::in_place, redis, "k"}; // behind that one, with a timer of its own
    bool has_ended = false;
    holder.async_lock([&](std::error_code) {
        waiting->async_lock([&](std::error_code) { has_ended = true; });
        queued->async_try_lock_for(1h, [](std::error_code, bool) {});
    });
    ASSERT_TRUE(test::eventually([&] {
        io.run_for(10ms);
        return has("k:distlock.waiting{k}");
    }));
    io.notify_fork(asio::io_context::fork_prepare);
    EXPECT_EQ(0, test::in_a_fork([&] {
                  io.notify_fork(asio::io_context::fork_child);
                  waiting.reset();
                  io.restart();
                  io.run_for(10s);
                  return has_ended && io.stopped() ? 0 : 1;
              }));
    io.notify_fork(asio::io_context::fork_parent);
    EXPECT_FALSE(has_ended);
    queued.reset();
    holder.unlock();
    run();
    EXPECT_TRUE(has_ended);
    waiting.reset();
    run();
    expect_no_keys();
}

TEST_F(asio_test, TellsAForkedChildOfNoGrantOfItsParent) {
    asio_lock lock{redis, "k"};
    std::optional<std::error_code> met;
    lock.async_lock(late(callback{[&](std::error_code ec) { met = ec; }}));
    run();
    EXPECT_EQ(0, test::in_a_fork([&] {
                  run_late();
                  return met == aborted ? 0 : 1;
              }));
    run_late();
    EXPECT_EQ(met, std::error_code{});
    lock.unlock();
    run();
    expect_no_keys();
}

// Otherwise the handler's thread would close the connection, in a context that no longer exists.
TEST_F(asio_test, HandlerThatOutlivesTheContextKeepsNothingOfIt) {
    auto part_of_the_pool = std::make_shared<int>();
    const std::weak_ptr<int> watched = part_of_the_pool;
    std::optional<std::error_code> met;
    {
        asio::io_context loop;
        asio_pool here{asio::make_strand(loop),
                       server().url_unix(),
                       {.credentials = [kept = std::move(part_of_the_pool)] { return credentials{}; }}};
        asio_lock lock{here, "k"};
        lock.async_lock(cancellable([&](std::error_code ec) { met = ec; }));
        loop.run();
        EXPECT_TRUE(has("k"));
    }
    EXPECT_TRUE(watched.expired());
    cancel();
    run_late();
    EXPECT_EQ(met, aborted);
    expect_no_keys();
}

TEST_F(asio_test, EndsGuardedWorkInAForkedChild) {
    asio_lock lock{redis, "k"};
    for (const bool lets_the_wait_begin : {false, true}) {
        bool works = false;
        std::optional<bool> is_done;
        const auto work = [&]() -> task {
            works = true;
            co_await pause(1h);
        };
        asio::cancellation_signal end;
        asio::co_spawn(
            io, while_held(lock, work()),
            asio::bind_cancellation_slot(end.slot(), [&](const std::exception_ptr&, bool is) { is_done = is; }));
        io.restart();
        while (!works) {
            io.run_one();
        }
        if (lets_the_wait_begin) { // for the loss of the lease
            io.poll();
        }
        io.notify_fork(asio::io_context::fork_prepare);
        EXPECT_EQ(0, test::in_a_fork([&] {
                      io.notify_fork(asio::io_context::fork_child);
                      io.run_for(5s);
                      return is_done == false ? 0 : 1;
                  }));
        io.notify_fork(asio::io_context::fork_parent);
        EXPECT_TRUE(lock.owns_lock() && !is_done);
        end.emit(asio::cancellation_type::terminal);
        run();
    }
    expect_no_keys();
}

// The caller may hold a mutex that the handler's destructor needs.
TEST_F(asio_test, DestroysNoHandlerInsideItsOwnCallWhileTheContextEnds) {
    std::optional<asio::io_context> other{std::in_place};
    int destroyed = 0;
    {
        asio_pool its{*other, server().url_unix()};
        const auto lock = std::make_shared<asio_lock>(its, "k");
        lock->async_lock([](std::error_code) {});
        other->run();
        const auto release = [lock, &destroyed](void* /*nothing*/) {
            const auto count = [&destroyed](void* /*nothing*/) { ++destroyed; };
            lock->async_release([at_end = std::shared_ptr<void>{nullptr, count}](std::error_code, release_outcome) {});
            EXPECT_EQ(destroyed, 0);
        };
        lock->async_lost([at_end = std::shared_ptr<void>{nullptr, release}](std::error_code, loss_reason) {});
        other->restart();
        other->poll();
    }
    other.reset();
    EXPECT_EQ(destroyed, 1);
    expect_no_keys();
}

TEST_F(asio_test, EndsAContextWithManyPoolsAsSoonAsWithOne) {
    std::optional<asio::io_context> other{std::in_place};
    std::deque<asio_pool> pools;
    std::deque<asio_lock> locks;
    for (int i = 0; i < 20; ++i) {
        pools.emplace_back(*other, server().url_unix());
        locks.emplace_back(pools.back(), "k" + std::to_string(i)).async_lock([](std::error_code) {});
    }
    other->run();
    ASSERT_EQ(lock_keys().size(), 20U);
    suspend_server();
    const auto begun = lease_clock::now();
    locks.clear();
    pools.clear();
    other.reset();
    EXPECT_LT(lease_clock::now() - begun, 1s); // 100 ms for all
    server().resume();
    expect_no_keys();
}

TEST_F(asio_test, EndsAContextWhoseWaiterIsBlockedAtAServerThatStandsStill) {
    ask({"SET", "k", "somebody's"});
    std::optional<asio::io_context> other{std::in_place};
    const auto held_by_the_handler = std::make_shared<int>();
    {
        asio_pool its{*other, server().url_unix()};
        const auto waiter = std::make_shared<asio_lock>(its, "k");
        waiter->async_lock([waiter, held_by_the_handler](std::error_code) { ADD_FAILURE() << "the handler was run"; });
        ASSERT_TRUE(test::eventually([&] {
            other->run_for(10ms);
            return info("blocked_clients") == 1;
        }));
    }
    suspend_server();
    other.reset();
    EXPECT_EQ(held_by_the_handler.use_count(), 1);
    server().resume();
    EXPECT_TRUE(test::eventually([&] { return info("blocked_clients") == 0; }));
    ask({"FLUSHALL"});
}

TEST_F(asio_test, SeesThatAKeyWasDeleted) {
    run([&]() -> task {
        asio_lock holder{redis, "k"};
        co_await holder.async_lock();
        asio::steady_timer later{io, 20ms};
        later.async_wait([this](std::error_code) { ask({"DEL", "k"}); });
        asio_lock next{redis, "k"};
        EXPECT_TRUE(co_await next.async_try_lock_for(10s));
    });
    expect_no_keys();
}

TEST_F(asio_test, HasTheOtherLocksToo) {
    run([&]() -> task {
        asio_read_write_lock reader{redis, "book"};
        asio_read_write_lock another{redis, "book"};
        asio_read_write_lock writer{redis, "book"};
        co_await reader.async_lock_shared();
        EXPECT_TRUE(co_await another.async_try_lock_shared());
        EXPECT_FALSE(co_await writer.async_try_lock_for(20ms));
        reader.unlock();
        another.unlock();
        co_await writer.async_lock();
        EXPECT_FALSE(co_await reader.async_try_lock_shared_for(20ms));

        asio_semaphore first{redis, "gpu", 2};
        asio_semaphore second{redis, "gpu", 2};
        asio_semaphore third{redis, "gpu", 2};
        co_await first.async_lock();
        co_await second.async_lock();
        EXPECT_FALSE(co_await third.async_try_lock());
        first.unlock();
        EXPECT_TRUE(co_await third.async_try_lock_for(10s));

        asio_multi_lock both{redis, {"a", "b"}};
        asio_lock one{redis, "b"};
        co_await both.async_lock();
        EXPECT_FALSE(co_await one.async_try_lock());
        both.unlock();
        co_await one.async_lock();
    });
    expect_no_keys();
}

/// Locks, and adds 1 to `turns`. Ten coroutines do this at once.
template <class Lock, class Pool>
task take_turn(Pool& redis, int& turns) {
    const lock_options how{.watchdog = redis.watchdog()};
    Lock lock{redis, "k", how};
    co_await lock.async_lock();
    const auto before = turns;
    co_await asio::post(asio::use_awaitable);
    EXPECT_TRUE(lock.owns_lock());
    turns = before + 1;
}

TEST_F(asio_test, WorksWithSentinelsAndClusters) {
    const test::sentinel watches{server().port(), 1};
    asio_pool found{io, {watches.url()}, "mymaster"};
    const test::cluster whole;
    asio_cluster_pool cluster{io, whole.urls()};
    int turns = 0;
    int cluster_turns = 0;
    for (int i = 0; i < 10; ++i) {
        spawn(take_turn<asio_lock>(found, turns));
        spawn(take_turn<asio_cluster_lock>(cluster, cluster_turns));
    }
    run();
    EXPECT_EQ(turns, 10);
    EXPECT_EQ(cluster_turns, 10);
}

TEST(asio_context, AContextThatEndsDuringAPlannedFailoverLeavesNoKeyAtTheNextMaster) {
    const test::redis_server master;
    const test::redis_server replica{{.args = {"--replicaof", "127.0.0.1", std::to_string(master.port())}}};
    const auto has_replica = [&] {
        return !master.connect_admin().command({"ROLE"}).elements().at(2).elements().empty();
    };
    ASSERT_TRUE(test::eventually(has_replica));
    const test::sentinel watches{master.port(), 1};
    {
        asio::io_context io;
        asio_pool found{io, {watches.url()}, "mymaster"};
        asio_lock lock{found, "k", {.ttl = 1min}};
        lock.async_lock([](std::error_code ec) { EXPECT_FALSE(ec); });
        io.run();
        ASSERT_TRUE(test::eventually([&] { return replica.connect_admin().pttl("k") > 0; }));
        ASSERT_TRUE(test::eventually(
            [&] { return !watches.connect_admin().command({"SENTINEL", "FAILOVER", "mymaster"}).is_error(); }));
        ASSERT_TRUE(test::eventually([&] { return !has_replica(); }));
    }
    EXPECT_TRUE(test::eventually([&] { return replica.connect_admin().pttl("k") == -2; }));
}

// Otherwise the coroutine's frame would close the sockets when their io_context is gone.
TEST(asio_context, ACoroutineThatWaitsOnAnotherContextDoesNotKeepTheConnection) {
    const test::redis_server there;
    auto asked = there.connect_admin();
    asked.command({"SET", "k", "another owner"});
    const auto shows = [&](const char* line) {
        return asked.command({"INFO", "clients"}).text().find(line) != std::string::npos;
    };
    asio::io_context of_the_coroutine;
    {
        asio::io_context io;
        asio_pool redis{io, there.url_unix()};
        asio_lock lock{redis, "k"};
        asio::co_spawn(of_the_coroutine, [&lock]() -> task { co_await lock.async_lock(); }, asio::detached);
        of_the_coroutine.poll();
        ASSERT_TRUE(test::eventually([&] {
            io.run_for(20ms);
            return shows("blocked_clients:1\r");
        }));
    }
    EXPECT_TRUE(test::eventually([&] { return shows("connected_clients:1\r"); }));
}

TEST(asio_context, RepeatsAReleaseAtTheNextMasterForAsLongAsAnExtendedLeaseLasts) {
    const test::redis_server master;
    const test::redis_server replica{
        {.args = {"--replicaof", "127.0.0.1", std::to_string(master.port()), "--replica-read-only", "no"}}};
    auto first = master.connect_admin();
    auto next = replica.connect_admin();
    ASSERT_TRUE(test::eventually([&] { return !first.command({"ROLE"}).elements().at(2).elements().empty(); }));
    const test::sentinel watches{master.port(), 1};
    asio::io_context io;
    const auto keeps_running = asio::make_work_guard(io);
    const auto run_until = [&io](auto holds) {
        return test::eventually([&] {
            io.run_for(20ms);
            return holds();
        });
    };
    asio_pool found{io, {watches.url()}, "mymaster"};
    asio_lock lock{found, "k", {.ttl = 2s}};
    bool is_extended = false;
    lock.async_lock([](std::error_code ec) { EXPECT_FALSE(ec); });
    lock.async_extend(10min, [&](std::error_code, bool is_ours) { is_extended = is_ours; });
    ASSERT_TRUE(run_until([&] { return is_extended && next.pttl("k") > 0; }));
    const auto token = first.command({"GET", "k"}).text();
    lock.unlock();
    ASSERT_TRUE(run_until([&] { return next.pttl("k") == -2; }));
    next.command({"SET", "k", token, "PX", "600000"}); // as if it had missed the release
    first.command({"SET", "over a ttl", "", "PX", "3000"});
    ASSERT_TRUE(run_until([&] { return first.pttl("over a ttl") == -2; }));
    ASSERT_TRUE(
        run_until([&] { return !watches.connect_admin().command({"SENTINEL", "FAILOVER", "mymaster"}).is_error(); }));
    EXPECT_TRUE(run_until([&] {
        try {
            return replica.connect_admin().pttl("k") == -2;
        } catch (const std::exception&) { // the sentinel closes all clients of the replica that it promotes
            return false;
        }
    }));
}

TEST(asio_context, AContextThatEndsAfterItsClusterMasterWasReplacedLeavesNoKeyAtTheNextOne) {
    test::cluster whole;
    const auto slot =
        static_cast<std::uint16_t>(whole.connect_admin(0).command({"CLUSTER", "KEYSLOT", "t"}).as_integer());
    const auto old = whole.master_of(slot);
    struct program {
        program(const test::cluster& to, std::string key)
            : redis{io, to.urls()}
            , lock{redis, std::move(key), {.ttl = 10min}} {
            lock.async_lock([](std::error_code ec) { EXPECT_FALSE(ec); });
            io.run();
        }
        asio::io_context io;
        asio_cluster_pool redis;
        asio_cluster_lock lock;
    };
    std::deque<program> programs; // several, because a busy machine may use up the half second of one
    for (const auto* const key : {"{t}a", "{t}b", "{t}c"}) {
        programs.emplace_back(whole, key);
    }
    auto next = whole.connect_admin(old + 3);
    const auto keys = [&] { return next.command({"KEYS", "{t}?"}).elements().size(); };
    ASSERT_TRUE(test::eventually([&] { return keys() == 3; }));
    whole.node(old).suspend();
    next.command({"CLUSTER", "FAILOVER", "TAKEOVER"});
    for (std::size_t each = 0; each < 6; ++each) {
        ASSERT_TRUE(each == old || test::eventually([&] { return whole.master_of(slot, each) == old + 3; }));
    }
    for (; !programs.empty(); programs.pop_front()) {
        for (std::size_t each = 0; each < 6; ++each) {
            if (each != old) { // the map only comes after the release has timed out
                whole.connect_admin(each).command({"CLIENT", "PAUSE", "1250"});
            }
        }
    }
    EXPECT_TRUE(test::eventually([&] { return keys() < 3; }));
}

TEST_F(asio_test, AReleaseAfterACancelledAttemptFailsUntilItsUndoIsThrough) {
    test::fault_proxy proxy{server()};
    asio_pool over_proxy{io, proxy.url_unix()};
    asio_lock lock{over_proxy, "k", {.ttl = 1h}};
    run([&]() -> task {
        co_await lock.async_lock();
        co_await lock.async_release();
    });
    proxy.on(test::at_command::nth(1), test::fault::lose_reply(test::fault::then::silence));
    run([&]() -> task {
        const auto is_taken = [&] {
            const bool is = has("k");
            if (is) {
                ask({"CONFIG", "SET", "min-replicas-to-write", "1"});
            }
            return is;
        };
        co_await (lock.async_lock() || until(is_taken));
        detail::net_error ec;
        const auto has_failed = [&] { return ec && std::error_code{ec} != errc::not_held; };
        co_await lock.async_release(asio::redirect_error(asio::use_awaitable, ec));
        EXPECT_TRUE(has_failed()) << ec.message();
        ask({"CONFIG", "SET", "min-replicas-to-write", "0"});
        while (has_failed()) {
            co_await lock.async_release(asio::redirect_error(asio::use_awaitable, ec));
        }
        EXPECT_FALSE(has("k"));
    });
}

TEST_F(asio_test, AMultiLockWhoseSlotIsBeingMovedHoldsUpNoPlainLock) {
    const test::cluster whole;
    const auto slot =
        static_cast<std::uint16_t>(whole.connect_admin(0).command({"CLUSTER", "KEYSLOT", "t"}).as_integer());
    const auto from = whole.master_of(slot);
    const auto to = (from + 1) % 3;
    whole.connect_admin(to).command({"CLUSTER", "SETSLOT", std::to_string(slot), "IMPORTING", whole.id(from)});
    whole.connect_admin(from).command({"CLUSTER", "SETSLOT", std::to_string(slot), "MIGRATING", whole.id(to)});
    asio_cluster_pool cluster{io, whole.urls()};
    basic_asio_lock<multi_lock<asio_cluster_pool::connection, asio_cluster_pool::clock>> both{
        cluster, {"{t}a", "{t}b"}, {.give_up_after = 1h}};
    asio_cluster_lock one{cluster, "{t}a", {.give_up_after = 1h}};
    run([&]() -> task {
        const auto first = co_await (both.async_lock() || one.async_lock() || pause(20s));
        EXPECT_EQ(first.index(), 1U);
        co_await one.async_release();
    });
}

#ifdef DISTLOCK_TEST_TLS
TEST(asio_context, AContextThatEndsWhileATlsServerStallsLeavesNoKey) {
    test::authority trusted;
    test::redis_server its{trusted.server()};
    std::atomic<bool> is_over{false};
    std::jthread stall;
    {
        asio::io_context io;
        asio_pool redis{io,
                        its.url_tcp(),
                        {.connect_timeout = 20s, .command_timeout = 20s, .tls = openssl{.ca_file = trusted.ca_file()}}};
        std::deque<asio_lock> locks;
        for (const auto* const key : {"a", "b", "c", "d"}) {
            locks.emplace_back(redis, key, lock_options{.ttl = 1h}).async_lock([](std::error_code ec) {
                EXPECT_FALSE(ec);
            });
        }
        io.run();
        its.suspend();
        stall = std::jthread{[&] {
            test::eventually([&] { return is_over.load(); }, 1s);
            its.resume();
        }};
    }
    is_over = true;
    stall.join();
    EXPECT_TRUE(test::eventually([&] { return its.connect_admin().command({"DBSIZE"}).is_integer(0); }));
}

TEST_F(asio_test, WorksWithTls) {
    int turns = 0;
    test::authority trusted;
    const test::redis_server its{trusted.server()};
    asio_pool redis_by_tls{io, its.url_tcp(), {.tls = openssl{.ca_file = trusted.ca_file()}}};
    for (int i = 0; i < 10; ++i) {
        spawn(take_turn<asio_lock>(redis_by_tls, turns));
    }
    run();
    EXPECT_EQ(turns, 10);
}
#endif

TEST_F(asio_test, LocksCanEndInOneThreadWhileAnotherFinishesTheirOperations) {
    std::atomic<int> turns{0};
    const auto work = [&](std::string key) -> task {
        for (int n = 0; n < 200; ++n) {
            asio_lock lock{redis, key};
            co_await lock.async_lock();
            co_await lock.async_release();
            ++turns;
        }
    };
    for (int i = 0; i < 50; ++i) {
        spawn(work("k" + std::to_string(i)));
    }
    run(3);
    EXPECT_EQ(turns, 10'000);
    expect_no_keys();
}

/// 1,000 coroutines contend for 10 locks over two pools, which stand for two processes, while the server is suspended
/// and later killed.
TEST_F(asio_test, NobodyOwnsALockTwice) {
    test::redis_server keeps{{.args = {"--appendonly", "yes", "--appendfsync", "no"}}};
    asio_pool here{io, keeps.url_unix()};
    asio_pool there{io, keeps.url_unix()};
    std::array<std::atomic<int>, 10> inside{};
    std::array<std::atomic<std::uint64_t>, 10> fences{};
    std::atomic<int> grants{0};
    const auto work = [&](asio_pool& pool, std::size_t which) -> task {
        for (int i = 0; i < 3; ++i) {
            const lock_options how{.fenced = true, .watchdog = pool.watchdog()};
            asio_lock lock{pool, "k" + std::to_string(which), how};
            co_await lock.async_lock();
            ++grants;
            EXPECT_GT(lock.fence(), fences.at(which).exchange(lock.fence()));
            EXPECT_EQ(inside.at(which)++, 0);
            co_await pause(0ms);
            EXPECT_TRUE(lock.owns_lock());
            --inside.at(which);
        }
    };
    for (std::size_t i = 0; i < 1000; ++i) {
        spawn(work(i % 4 == 0 ? there : here, i % inside.size()));
    }
    std::thread trouble{[&] {
        const auto after = [&](int count) { EXPECT_TRUE(test::eventually([&] { return grants > count; }, 1min)); };
        after(1000);
        keeps.suspend();
        std::this_thread::sleep_for(100ms);
        keeps.resume();
        after(2000);
        keeps.kill9();
        keeps.start();
    }};
    run(2);
    trouble.join();
    EXPECT_EQ(grants, 3000);
}

} // namespace
} // namespace distlock
