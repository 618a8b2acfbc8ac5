// SPDX-License-Identifier: MIT
#include <distlock/hiredis.hpp>
#include <distlock/read_write_lock.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/watchdog.hpp>

#include "support/net.hpp"
#include "support/redis_server.hpp"
#include "support/server_test.hpp"
#include "support/signal_storm.hpp"
#include "support/stub_server.hpp"

#include <hiredis/hiredis.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <chrono>
#include <csignal>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock {
namespace {

using namespace std::chrono_literals;
using namespace std::string_literals;
using test::run;

using context = std::unique_ptr<redisContext, decltype(&redisFree)>;

class HiredisRef : public test::server_test {
protected:
    static context open(bool tcp = false) {
        return {tcp ? redisConnect("127.0.0.1", server().port()) : redisConnectUnix(server().socket_path().c_str()),
                &redisFree};
    }

    /// Sends PING with hiredis itself, to see whether the program can still use its context.
    static std::string ping(redisContext* on) {
        auto* const answer = static_cast<redisReply*>(redisCommand(on, "PING"));
        std::string text =
            answer == nullptr ? "no answer" : std::string(answer->str, static_cast<std::size_t>(answer->len));
        freeReplyObject(answer);
        return text;
    }

    /// Releases a token of the key "k", as a lock would.
    static std::error_code release(hiredis_ref& over, std::string_view token, lease_clock::duration patience = 1min) {
        const std::array<std::string_view, 5> argv{"EVAL", protocol::exclusive::release_script.text, "1", "k", token};
        std::error_code ec;
        over.execute(argv, lease_clock::now() + patience, ec);
        return ec;
    }
};

TEST_F(HiredisRef, WorksOverAnyContextOfTheProgram) {
    auto tcp = open(true);
    auto local = open(false);
    const context non_blocking{redisConnectUnixNonBlock(server().socket_path().c_str()), &redisFree};
    timeval limit{};
    limit.tv_sec = 3;
    const context timed{redisConnectUnixWithTimeout(server().socket_path().c_str(), limit), &redisFree};
    for (auto* const each : {tcp.get(), local.get(), non_blocking.get(), timed.get()}) {
        hiredis_ref conn{each};
        EXPECT_EQ(run(conn, {"ECHO", "a\0b\r\n %s"s}), reply::string("a\0b\r\n %s"s));
        redis_lock lock{conn, "k"};
        ASSERT_TRUE(lock.try_lock());
        EXPECT_EQ(text({"GET", "k"}), lock.token());
        EXPECT_EQ(lock.release(), release_outcome::released);
    }
}

TEST_F(HiredisRef, LeavesTheContextToTheProgram) {
    auto mine = open();
    {
        hiredis_ref conn{mine.get()};
        run(conn, {"PING"});
        EXPECT_EQ(ping(mine.get()), "PONG") << "in between";
        run(conn, {"PING"});
    }
    EXPECT_EQ(mine->err, 0);
    EXPECT_EQ(ping(mine.get()), "PONG") << "afterwards";
}

// The context is broken by the time the server could say that it does not know the script.
TEST_F(HiredisRef, ANewServerThatStallsCarriesOutTheReleaseLater) {
    test::redis_server stalls;
    const context mine{redisConnectUnix(stalls.socket_path().c_str()), &redisFree};
    {
        hiredis_ref conn{mine.get()};
        redis_lock lock{conn, "k", {.ttl = 10min}};
        lock.lock();
        stalls.suspend();
        lock.unlock();
    }
    stalls.resume();
    EXPECT_TRUE(test::eventually([&] { return stalls.connect_admin().pttl("k") == -2; }));
}

TEST_F(HiredisRef, AnAttemptThatTimesOutIsUndoneBehindIt) {
    test::redis_server stalls;
    const context mine{redisConnectUnix(stalls.socket_path().c_str()), &redisFree};
    hiredis_ref conn{mine.get()};
    redis_lock lock{conn, "k", {.ttl = 10min}};
    stalls.suspend();
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock_for(50ms, ec));
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_NE(mine->err, 0);
    stalls.resume();
    auto admin = stalls.connect_admin();
    EXPECT_TRUE(test::eventually([&] { return admin.calls("del") == 1; }));
    EXPECT_EQ(admin.pttl("k"), -2);
}

TEST_F(HiredisRef, ALockIsReleasedAfterAnotherCommandHasTimedOut) {
    auto mine = open();
    hiredis_ref conn{mine.get()};
    redis_lock lock{conn, "k", {.ttl = 10min}};
    lock.lock();
    suspend_server();
    std::error_code ec;
    run(conn, {"PING"}, ec, 30ms);
    server().resume();
    EXPECT_EQ(lock.release(ec), release_outcome::released);
    EXPECT_FALSE(ec);
    EXPECT_EQ(number({"DEL", "k"}), 0);
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_TRUE(lock.last_error().ends_with("no reply in time; reconnect the redisContext and call reset()"))
        << lock.last_error();
}

TEST_F(HiredisRef, ALockIsReleasedAfterItsScriptHasBrokenTheContext) {
    const auto too_large = "return string.rep('x', " + std::to_string(detail::largest_reply + 1) + ")";
    for (const auto& script : {"return redis.error_reply('READONLY account')"s, too_large}) {
        const auto mine = open();
        hiredis_ref conn{mine.get()};
        redis_lock lock{conn, "k", {.ttl = 10min}};
        lock.lock();
        std::error_code ec;
        lock.eval_if_held(script, {}, {}, ec);
        EXPECT_NE(mine->err, 0) << script;
        lock.unlock();
        ASSERT_TRUE(test::eventually([&] { return number({"EXISTS", "k"}) == 0; })) << script;
    }
}

// After an outage, TCP may need a while to deliver what was sent before. The program may close its context right after the release.
TEST_F(HiredisRef, TheFirstReleasesOverABrokenStreamWaitAsLongAsAnyCommand) {
    const auto mine = open();
    hiredis_ref conn{mine.get(), 200ms};
    suspend_server();
    conn.drop();
    const auto begun = lease_clock::now();
    EXPECT_EQ(release(conn, "token"), errc::unknown_outcome);
    EXPECT_GE(lease_clock::now() - begun, 200ms);
    server().resume();
}

// Its copies would leave no room in the socket for the releases of other locks.
TEST_F(HiredisRef, AReleaseIsNotRepeatedWhileItIsUnanswered) {
    const auto mine = open();
    hiredis_ref conn{mine.get()};
    suspend_server();
    for (const auto* const token : {"breaks the stream", "comes later"}) {
        EXPECT_EQ(release(conn, token, 20ms), errc::unknown_outcome);
        EXPECT_EQ(release(conn, token, 20ms), errc::unreachable);
    }
    server().resume();
    EXPECT_TRUE(test::eventually([&] { return !release(conn, "comes later"); })) << "now it may be repeated";
}

TEST_F(HiredisRef, ALateReplyIsNotTakenForThatOfARelease) {
    const auto mine = open();
    hiredis_ref conn{mine.get()};
    redis_lock lock{conn, "k", {.ttl = 10min}};
    lock.lock();
    ask({"SET", "k", "another owner"});
    ask({"CLIENT", "PAUSE", "300", "WRITE"});
    std::error_code ec;
    run(conn, {"EVAL", "return 1", "0"}, ec, 10ms);
    EXPECT_NE(lock.release(ec), release_outcome::released);
    EXPECT_EQ(number({"DEL", "k"}), 1);
}

// A server that cannot write a reply drops the commands that it has not read yet.
TEST_F(HiredisRef, ManyReleasesGetThroughAlthoughTheProgramClosesItsContextAtOnce) {
    {
        const auto mine = open();
        hiredis_ref conn{mine.get()};
        std::deque<read_write_lock<hiredis_ref>> readers;
        for (int n = 0; n < 40; ++n) {
            readers.emplace_back(conn, "k" + std::to_string(n), lock_options{.ttl = 10min}).lock_shared();
        }
        conn.drop();
    }
    expect_no_keys();
}

/// Returns what a peer receives of an attempt that times out, and of its undo. With `is_held_up`, TCP cannot deliver them until the client has left.
std::string delivered_of_an_attempt(bool is_held_up, bool closes_context) {
    const auto listener = test::listen_tcp(0);
    const int little = 1;
    ::setsockopt(listener.get(), SOL_SOCKET, SO_RCVBUF, &little, sizeof little);
    context mine{redisConnect("127.0.0.1", test::port_of(listener)), &redisFree};
    const int much = 1 << 17;
    ::setsockopt(mine->fd, SOL_SOCKET, SO_SNDBUF, &much, sizeof much);
    const auto peer = test::accept_from(listener);
    const std::string filler(is_held_up ? 16'384 : 0, '\n');
    EXPECT_EQ(::send(mine->fd, filler.data(), filler.size(), MSG_DONTWAIT), std::ssize(filler));
    std::optional<hiredis_ref> conn{std::in_place, mine.get(), 300ms};
    std::error_code ec;
    EXPECT_FALSE((redis_lock{*conn, "k"}.try_lock(ec)));
    closes_context ? mine.reset() : conn.reset();
    std::string all;
    auto reader = detail::socket::borrowed(peer.get());
    std::array<char, 4096> buffer{};
    int error = 0;
    while (const auto count = reader.receive(buffer, lease_clock::now() + 1min, error)) {
        all.append(buffer.data(), count);
    }
    EXPECT_NE(error, ETIMEDOUT);
    return all;
}

// After an outage the server would answer the attempt, get a reset from the closed socket, and never see the undo.
TEST_F(HiredisRef, AnAttemptThatHasNotArrivedIsDiscardedWithTheStream) {
    for (const bool closes_context : {false, true}) {
        EXPECT_EQ(delivered_of_an_attempt(true, closes_context).find("SET"), std::string::npos) << closes_context;
        EXPECT_TRUE(delivered_of_an_attempt(false, closes_context).ends_with(".asked{k}\r\n"))
            << "the whole undo, " << closes_context;
    }
}

TEST_F(HiredisRef, TheDestructorRepeatsARefusedReleaseOverTheBrokenStream) {
    const auto mine = open();
    hiredis_ref conn{mine.get()};
    {
        redis_lock lock{conn, "k", {.ttl = 10min}};
        lock.lock();
        ask({"REPLICAOF", "127.0.0.1", std::to_string(server().port())});
        lock.unlock();
        ask({"REPLICAOF", "NO", "ONE"});
        EXPECT_NE(mine->err, 0);
        EXPECT_EQ(number({"EXISTS", "k"}), 1);
    }
    expect_no_keys();
}

TEST_F(HiredisRef, TheDestructorRepeatsARefusedUndoOverTheBrokenStream) {
    const auto mine = open();
    hiredis_ref conn{mine.get()};
    {
        redis_lock lock{conn, "k", {.ttl = 10min}};
        ask({"ACL", "SETUSER", "default", "-eval"});
        const auto before = text({"INFO", "errorstats"});
        suspend_server();
        std::error_code ec;
        EXPECT_FALSE(lock.try_lock_for(50ms, ec));
        server().resume();
        EXPECT_TRUE(test::eventually([&] { return text({"INFO", "errorstats"}) != before; }));
        ask({"ACL", "SETUSER", "default", "+eval"});
        EXPECT_EQ(number({"EXISTS", "k"}), 1);
    }
    EXPECT_EQ(number({"DEL", "k"}), 0);
}

TEST_F(HiredisRef, ClearingTheErrorDoesNotGiveOurLateReplyToAnybody) {
    const auto mine = open();
    hiredis_ref conn{mine.get()};
    hiredis_ref another{mine.get()};
    suspend_server();
    std::error_code ec;
    run(conn, {"BLPOP", "list", "0"}, ec, 30ms);
    server().resume();
    mine->err = 0;
    run(another, {"PING"}, ec, 30ms);
    EXPECT_EQ(ec, errc::unreachable);
    ask({"RPUSH", "list", "late"});
    mine->err = 0;
    EXPECT_EQ(redisCommand(mine.get(), "PING"), nullptr);
    EXPECT_NE(mine->err, 0);
}

TEST_F(HiredisRef, AFullSocketDoesNotLoseTheReleasesThatItHasTaken) {
    const auto mine = open();
    hiredis_ref conn{mine.get()};
    const std::string large(9000, 'x');
    const auto before = commands("eval");
    suspend_server();
    conn.drop();
    std::uint64_t sent = 0;
    while (release(conn, large + std::to_string(sent), {}) == errc::unknown_outcome) {
        ++sent;
    }
    server().resume();
    EXPECT_GT(sent, 2U);
    EXPECT_TRUE(test::eventually([&] { return commands("eval") == before + sent; }));
}

TEST_F(HiredisRef, ABrokenStreamEndsWithItsContext) {
    const auto mine = open();
    hiredis_ref conn{mine.get()};
    const auto id = std::to_string(run(conn, {"CLIENT", "ID"}).as_integer());
    conn.drop();
    const int number = mine->fd;
    ASSERT_EQ(redisReconnect(mine.get()), REDIS_OK);
    EXPECT_TRUE(test::eventually([&] { return text({"CLIENT", "LIST", "ID", id}).empty(); }))
        << "a full server needs the place for the new one";
    ASSERT_EQ(mine->fd, number);
    EXPECT_EQ(release(conn, "stray"), errc::unreachable);
    conn.reset(mine.get());
    EXPECT_EQ(ping(mine.get()), "PONG");
}

TEST_F(HiredisRef, ABrokenStreamIsClosedByResetAndByTheDestructor) {
    const auto is_closed = [](const context& which) {
        char octet = 0;
        return ::recv(which->fd, &octet, 1, MSG_DONTWAIT) == 0;
    };
    const auto first = open();
    const auto second = open();
    {
        hiredis_ref conn{first.get()};
        conn.drop();
        EXPECT_FALSE(is_closed(first));
        conn.reset(second.get());
        EXPECT_TRUE(is_closed(first));
        conn.drop();
    }
    EXPECT_TRUE(is_closed(second));
}

TEST_F(HiredisRef, ChildLeavesTheParentsBrokenStreamAlone) {
    const auto mine = open();
    hiredis_ref conn{mine.get()};
    conn.drop();
    const auto child = ::fork();
    ASSERT_GE(child, 0);
    if (child == 0) {
        const bool is_sent = release(conn, "token") != errc::unreachable;
        conn.reset(mine.get());
        ::_exit(is_sent ? 1 : 0);
    }
    int status = -1;
    ASSERT_EQ(::waitpid(child, &status, 0), child);
    EXPECT_EQ(status, 0);
    EXPECT_NE(release(conn, "token"), errc::unreachable);
}

// The server would take the release for the rest of that command.
TEST_F(HiredisRef, SendsNothingBehindHalfACommand) {
    const std::string large(std::size_t{8} << 20, 'x');
    for (const bool is_broken_before : {false, true}) {
        const auto mine = open();
        hiredis_ref conn{mine.get(), 30ms};
        suspend_server();
        if (is_broken_before) {
            conn.drop();
        }
        EXPECT_TRUE(release(conn, large));
        server().resume();
        pollfd entry{.fd = mine->fd, .events = POLLOUT, .revents = 0};
        ASSERT_EQ(::poll(&entry, 1, 60'000), 1);
        EXPECT_EQ(release(conn, "next"), errc::unreachable);
    }
}

TEST_F(HiredisRef, RefusesWhatIsNoContext) {
    EXPECT_THROW(hiredis_ref{nullptr}, std::system_error);
    auto mine = open();
    EXPECT_THROW((hiredis_ref{mine.get(), 0ms}), std::system_error);
    EXPECT_THROW((hiredis_ref{mine.get(), -1ms}), std::system_error);
    hiredis_ref conn{mine.get()};
    EXPECT_THROW(conn.reset(nullptr), std::system_error);
}

TEST_F(HiredisRef, ALockRefusesAWatchdogOnItsOwnContext) {
    const auto ours = open();
    const auto other = open();
    hiredis_ref redis{ours.get()};
    watchdog<hiredis_ref> apart{other.get()};
    EXPECT_NO_THROW((redis_lock{redis, "k", {.watchdog = &apart}}));
    watchdog<hiredis_ref> beside{ours.get()};
    try {
        const redis_lock lock{redis, "k", {.watchdog = &beside}};
        ADD_FAILURE() << "the watchdog was accepted";
    } catch (const std::system_error& error) {
        EXPECT_EQ(error.code(), errc::invalid_argument);
        EXPECT_NE(std::string{error.what()}.find("give the watchdog one of its own"), std::string::npos);
    }
}

TEST_F(HiredisRef, AServerThatIsNoMasterEndsTheWaitAndTheProgramHasToReconnect) {
    const auto ours = open();
    hiredis_ref redis{ours.get()};
    redis_lock lock{redis, "k"};
    ask({"REPLICAOF", "127.0.0.1", std::to_string(server().port())});
    std::error_code ec;
    lock.lock(ec);
    ask({"REPLICAOF", "NO", "ONE"});
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_NE(lock.last_error().find("READONLY"), std::string::npos) << lock.last_error();
    EXPECT_NE(ours->err, 0);
}

TEST_F(HiredisRef, DoesNotUseADescriptorThatItsContextHasGivenUp) {
    const auto ours = open();
    const auto other = open();
    hiredis_ref redis{ours.get()};
    redis_lock lock{redis, "k"};
    std::swap(ours->fd, other->fd); // as after redisReconnect(), when the next connection gets the old number
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_NE(lock.last_error().find("call reset()"), std::string::npos) << lock.last_error();
    redis.reset(ours.get());
    EXPECT_TRUE(lock.try_lock());
}

TEST_F(HiredisRef, TheCheckForASharedWatchdogFollowsAReset) {
    const auto first = open();
    const auto second = open();
    hiredis_ref its{first.get()};
    watchdog renewing{its};
    its.reset(second.get());
    EXPECT_THROW((redis_lock{its, "k", {.watchdog = &renewing}}), std::system_error);
    hiredis_ref ours{first.get()};
    EXPECT_NO_THROW((redis_lock{ours, "k", {.watchdog = &renewing}}));
}

TEST_F(HiredisRef, LockDoesNotWaitForABrokenContext) {
    const auto ours = open();
    hiredis_ref redis{ours.get()};
    redis_lock lock{redis, "k", {.give_up_after = unlimited}};
    redis.drop();
    std::error_code ec;
    lock.lock(ec);
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_NE(lock.last_error().find("was closed"), std::string::npos) << lock.last_error();
}

TEST_F(HiredisRef, BrokenContextIsUnreachableAlthoughAReleaseIsOwed) {
    const auto ours = open();
    hiredis_ref redis{ours.get()};
    redis_lock lock{redis, "k", {.ttl = 1h}};
    lock.lock();
    redis.drop();
    lock.unlock();
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::unreachable);
    lock.lock(ec);
    EXPECT_EQ(ec, errc::unreachable);
    ASSERT_EQ(redisReconnect(ours.get()), REDIS_OK);
    redis.reset(ours.get());
    EXPECT_TRUE(lock.try_lock());
}

TEST_F(HiredisRef, BrokenContextIsUnreachableAndSaysWhy) {
    const context broken{redisConnectUnix("/nowhere/redis.sock"), &redisFree};
    hiredis_ref conn{broken.get()};
    std::error_code ec;
    run(conn, {"PING"}, ec);
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_NE(conn.last_error().find("No such file"), std::string_view::npos) << conn.last_error();
}

TEST_F(HiredisRef, AfterTroubleUntilReset) {
    auto mine = open();
    hiredis_ref conn{mine.get()};
    ask({"SET", "a", "value of a"});
    std::error_code ec;
    suspend_server();
    run(conn, {"GET", "a"}, ec, 30ms);
    EXPECT_EQ(ec, errc::unknown_outcome);
    server().resume();
    EXPECT_NE(mine->err, 0) << "the program is told that its context is no good";
    EXPECT_NE(std::string{mine->errstr}, "");
    EXPECT_EQ(ping(mine.get()), "no answer") << "not the late one";
    for (int n = 0; n < 3; ++n) {
        run(conn, {"GET", "a"}, ec);
        EXPECT_EQ(ec, errc::unreachable);
    }
    ASSERT_EQ(redisReconnect(mine.get()), REDIS_OK);
    conn.reset(mine.get());
    EXPECT_EQ(run(conn, {"GET", "a"}), reply::string("value of a"));
    auto other = open(true);
    conn.reset(other.get());
    EXPECT_EQ(run(conn, {"GET", "a"}), reply::string("value of a"));
    EXPECT_EQ(ping(mine.get()), "PONG") << "left behind in good order";
    ask({"DEL", "a"});
}

TEST_F(HiredisRef, DeadlinesHoldWhateverTheContextsTimeOuts) {
    const test::signal_storm storm{10ms};
    for (const bool with_time_out : {false, true}) {
        auto mine = open();
        if (with_time_out) {
            timeval limit{};
            limit.tv_usec = 1000;
            ASSERT_EQ(redisSetTimeout(mine.get(), limit), REDIS_OK);
        }
        hiredis_ref conn{mine.get(), 200ms};
        std::error_code ec;
        const auto start = lease_clock::now();
        run(conn, {"BLPOP", "nobody pushes", "0"}, ec);
        EXPECT_EQ(ec, errc::unknown_outcome);
        EXPECT_GE(lease_clock::now() - start, 200ms);
        EXPECT_LT(lease_clock::now() - start, 5s);
    }
}

TEST_F(HiredisRef, NoSigpipe) {
    ASSERT_NE(std::signal(SIGPIPE, SIG_DFL), SIG_ERR);
    test::redis_server doomed;
    const context mine{redisConnectUnix(doomed.socket_path().c_str()), &redisFree};
    hiredis_ref conn{mine.get()};
    run(conn, {"PING"});
    doomed.kill9();
    std::error_code ec;
    for (int n = 0; n < 20; ++n) {
        run(conn, {"PING"}, ec);
        EXPECT_TRUE(ec);
    }
    EXPECT_EQ(ec, errc::unreachable);
}

TEST_F(HiredisRef, UnlockLeavesNoReplyForTheProgramsNextCommand) {
    static_assert(connection<hiredis_ref> && !pipelined_connection<hiredis_ref>);
    auto mine = open(true);
    hiredis_ref conn{mine.get()};
    redis_lock lock{conn, "k"};
    for (int n = 0; n < 5; ++n) {
        lock.lock();
        EXPECT_EQ(ping(mine.get()), "PONG");
        lock.unlock();
        EXPECT_EQ(ping(mine.get()), "PONG");
        EXPECT_EQ(lock.last_release(), release_outcome::released);
    }
}

TEST_F(HiredisRef, ChildLeavesTheParentsStreamAlone) {
    auto mine = open();
    hiredis_ref conn{mine.get()};
    const auto id = run(conn, {"CLIENT", "ID"}).as_integer();
    const auto child = ::fork();
    ASSERT_GE(child, 0);
    if (child == 0) {
        std::error_code ec;
        run(conn, {"PING"}, ec);
        bool right = ec == errc::unreachable;
        conn.drop();
        const context own{redisConnectUnix(server().socket_path().c_str()), &redisFree};
        conn.reset(own.get());
        right = right && run(conn, {"ECHO", "child"}, ec) == reply::string("child");
        ::_exit(right ? 0 : 1);
    }
    int status = -1;
    ASSERT_EQ(::waitpid(child, &status, 0), child);
    EXPECT_TRUE(WIFEXITED(status) && WEXITSTATUS(status) == 0) << status;
    EXPECT_EQ(mine->err, 0);
    EXPECT_EQ(run(conn, {"CLIENT", "ID"}).as_integer(), id);
}

TEST_F(HiredisRef, LockIsTakenAgainAfterReset) {
    auto mine = open();
    hiredis_ref conn{mine.get()};
    redis_lock lock{conn, "k", {.give_up_after = 100ms}};
    ASSERT_TRUE(lock.try_lock());
    const auto id = run(conn, {"CLIENT", "ID"}).as_integer();
    ask({"CLIENT", "KILL", "ID", std::to_string(id)});
    std::error_code ec;
    EXPECT_EQ(lock.release(ec), release_outcome::unknown);
    EXPECT_TRUE(ec);
    auto other = open();
    conn.reset(other.get());
    EXPECT_EQ(lock.release(ec), release_outcome::released) << "it can be repeated";
    EXPECT_FALSE(ec);
    expect_no_keys();
}

// The late reply to the program's command would pass for ours.
TEST_F(HiredisRef, DoesNotUseAContextWhoseLastCommandHasTimedOut) {
    const auto mine = open();
    hiredis_ref conn{mine.get()};
    redisSetTimeout(mine.get(), {0, 1000});
    ASSERT_EQ(redisCommand(mine.get(), "BLPOP nothing 0"), nullptr);
    std::error_code ec;
    run(conn, {"PING"}, ec);
    EXPECT_EQ(ec, errc::unreachable);
}

TEST_F(HiredisRef, AFullServerBreaksTheContext) {
    // A real one says this unasked, so it would be a matter of luck whether our command is sent first.
    const test::stub_server full{
        [](const test::resp::argv&) { return test::stub_answer::last("-ERR max number of clients reached\r\n"); }};
    const context ours{redisConnectUnix(full.socket_path().c_str()), &redisFree};
    hiredis_ref redis{ours.get()};
    EXPECT_TRUE(run(redis, {"PING"}).is_error());
    EXPECT_NE(ours->err, 0);
}

TEST_F(HiredisRef, AFullServerIsNamedIfItHasSaidSoBeforeTheCall) {
    EXPECT_TRUE(ask({"CONFIG", "SET", "maxclients", "1"}).is_status("OK"));
    const auto ours = open();
    pollfd refusal{.fd = ours->fd, .events = POLLIN, .revents = 0};
    EXPECT_EQ(::poll(&refusal, 1, 60'000), 1);
    EXPECT_TRUE(ask({"CONFIG", "SET", "maxclients", "1000"}).is_status("OK"));
    hiredis_ref redis{ours.get()};
    std::error_code ec;
    run(redis, {"PING"}, ec);
    EXPECT_EQ(ec, errc::unreachable);
    EXPECT_EQ(redis.last_error(), "ERR max number of clients reached");
}

} // namespace
} // namespace distlock
