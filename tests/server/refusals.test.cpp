// SPDX-License-Identifier: MIT
//
// A refusal by the server is never reported as busy, and the error contains the server's own words. Only refusals that
// pass by themselves are tried again.
#include <distlock/fair_lock.hpp>
#include <distlock/hiredis.hpp>
#include <distlock/inspect.hpp>
#include <distlock/multi_lock.hpp>
#include <distlock/protocol/server_errors.hpp>
#include <distlock/read_write_lock.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/watchdog.hpp>

#include "support/net.hpp"
#include "support/redis_server.hpp"
#include "support/server_test.hpp"
#include "support/stub_server.hpp"

#include <hiredis/hiredis.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <filesystem>
#include <memory>
#include <mutex>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <vector>

namespace distlock {
namespace {

using namespace std::chrono_literals;
using namespace std::string_literals;
using test::eventually;
using test::redis_server;
using test::stub_answer;

class Refusals : public test::server_test {
protected:
    using lock_type = redis_lock<hiredis_connection>;

    /// Makes the server the replica of a master that is down, so it keeps the keys that it has.
    void demote(test::admin& admin) const {
        admin.command({"REPLICAOF", "127.0.0.1", std::to_string(port_of(nobody))});
    }
    const test::unique_fd nobody = test::reserve_port();

    /// Returns the error of `wait`. Repeats the wait if the very last attempt or its login got no reply: on a busy
    /// machine that says nothing about the attempts before it.
    template <class Wait>
    static std::error_code result_of(Wait wait) {
        std::error_code ec = errc::unknown_outcome;
        for (int i = 0; i < 5 && (ec == errc::unknown_outcome || ec == errc::unreachable); ++i) {
            wait(ec);
        }
        return ec;
    }

    /// Expects that each way to lock reports the refusal in time, and that the lock is not held afterwards.
    static void expect_refused(lock_type& lock, std::string_view code) {
        std::error_code ec;
        EXPECT_FALSE(lock.try_lock(ec));
        EXPECT_EQ(ec, errc::refused) << ec.message();
        EXPECT_NE(lock.last_error().find(code), std::string::npos) << lock.last_error();
        const auto start = lease_clock::now();
        EXPECT_EQ(result_of([&](std::error_code& why) { EXPECT_FALSE(lock.try_lock_for(soon, why)); }), errc::refused);
        EXPECT_EQ(result_of([&](std::error_code& why) { lock.lock(why); }), errc::refused);
        EXPECT_LT(lease_clock::now() - start, 5s);
        std::string text;
        EXPECT_EQ(result_of([&](std::error_code& why) {
                      try {
                          lock.lock();
                          why.clear();
                      } catch (const std::system_error& error) {
                          why = error.code();
                          text = error.what();
                      }
                  }),
                  errc::refused);
        EXPECT_NE(text.find(code), std::string::npos) << text;
        EXPECT_FALSE(lock.owns_lock());
        EXPECT_TRUE(lock.token().empty());
    }

    /// How long to try. Even on a busy machine, the last of many attempts must still be answered.
    static constexpr auto soon = 300ms;

    /// Sends a command as another client, and does not wait for the reply.
    static std::unique_ptr<redisContext, decltype(&redisFree)> start(const redis_server& at,
                                                                     std::vector<const char*> words) {
        std::unique_ptr<redisContext, decltype(&redisFree)> started{redisConnectUnix(at.socket_path().c_str()),
                                                                    &redisFree};
        redisAppendCommandArgv(started.get(), static_cast<int>(words.size()), words.data(), nullptr);
        int done = 0;
        while (done == 0) {
            redisBufferWrite(started.get(), &done);
        }
        return started;
    }
};

TEST_F(Refusals, OutOfMemory) {
    hiredis_connection conn{server().url_unix()};
    lock_type held{conn, "held", {.ttl = 1min}};
    held.lock();
    held.unlock();
    held.lock();
    ask({"CONFIG", "SET", "maxmemory", "1"});
    lock_type lock{conn, "k", {.give_up_after = soon}};
    expect_refused(lock, "OOM");
    EXPECT_EQ(held.release(), release_outcome::released) << "a release takes no memory";
    ask({"CONFIG", "SET", "maxmemory", "0"});
    EXPECT_TRUE(lock.try_lock());
}

TEST_F(Refusals, AFencedLockIsAdoptedWithoutMemory) {
    hiredis_connection conn{server().url_unix()};
    lock_type giver{conn, "k", {.ttl = 1min, .fenced = true}};
    lock_type taker{conn, "k", {.ttl = 2min, .fenced = true}};
    giver.lock();
    ask({"CONFIG", "SET", "maxmemory", "1"});
    std::error_code ec;
    EXPECT_TRUE(taker.adopt(giver.detach(), ec)) << taker.last_error();
    ask({"CONFIG", "SET", "maxmemory", "0"});
}

TEST_F(Refusals, MinHoldNeedsNoRightToPexpire) {
    const redis_server strict;
    strict.connect_admin().command({"ACL", "SETUSER", "default", "-pexpire"});
    hiredis_connection conn{strict.url_unix()};
    lock_type lock{conn, "k", {.ttl = 1min, .min_hold = 30s}};
    lock.lock();
    std::error_code ec;
    EXPECT_EQ(lock.release(ec), release_outcome::released) << lock.last_error();
}

TEST_F(Refusals, ReadOnlyReplica) {
    redis_server demoted;
    hiredis_connection conn{demoted.url_unix()};
    lock_type held{conn, "held", {.ttl = 1min}};
    held.lock();
    auto admin = demoted.connect_admin();
    demote(admin);
    lock_type lock{conn, "k", {.give_up_after = soon}};
    expect_refused(lock, "READONLY");
    std::error_code ec;
    EXPECT_FALSE(held.extend(ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_TRUE(held.owns_lock()) << "a refused extend changes nothing";
    EXPECT_EQ(held.release(ec), release_outcome::unknown);
    EXPECT_EQ(ec, errc::refused);
    admin.command({"REPLICAOF", "NO", "ONE"});
    EXPECT_EQ(held.release(ec), release_outcome::released) << "it may be repeated";
    EXPECT_TRUE(lock.try_lock());
}

TEST_F(Refusals, AReplicaThatLacksTheKeyDoesNotConfirmARelease) {
    for (const auto* const key : {"k", "no}line"}) {
        for (const auto min_hold : {0s, 30s}) {
            redis_server demoted;
            hiredis_connection conn{demoted.url_unix()};
            lock_type held{conn, key, {.ttl = 1min, .min_hold = min_hold}};
            held.lock();
            auto admin = demoted.connect_admin();
            admin.command({"DEL", key});
            demote(admin);
            std::error_code ec;
            EXPECT_EQ(held.release(ec), release_outcome::unknown) << key;
            EXPECT_EQ(ec, errc::refused) << key;
        }
    }
}

TEST_F(Refusals, AReplicaThatStillShowsEarlierReadersIsNotBelieved) {
    const auto check = [this]<class Lock>(const char* key, std::chrono::seconds min_hold) {
        redis_server demoted;
        hiredis_connection conn{demoted.url_unix()};
        Lock held{conn, key, {.ttl = 1min, .min_hold = min_hold}};
        held.lock();
        auto admin = demoted.connect_admin();
        admin.command({"DEL", key});
        read_write_lock earlier{conn, key, {.ttl = 1min}};
        earlier.lock_shared();
        demote(admin);
        std::error_code ec;
        EXPECT_FALSE(held.extend(ec));
        EXPECT_EQ(ec, errc::refused);
        EXPECT_TRUE(held.owns_lock());
        EXPECT_EQ(held.release(ec), release_outcome::unknown);
        EXPECT_EQ(ec, errc::refused);
    };
    for (const auto min_hold : {0s, 30s}) {
        check.operator()<lock_type>("k", min_hold);
        check.operator()<read_write_lock<hiredis_connection>>("k", min_hold);
    }
}

TEST_F(Refusals, AReplicaThatLacksTheTokenDoesNotEndTheLeaseOfAScript) {
    const std::vector<std::vector<std::string>> changes{
        {"PING"}, {"SET", "k", "earlier"}, {"ZADD", "k", "1", "reader"}};
    for (const auto& change : changes) {
        redis_server demoted;
        hiredis_connection conn{demoted.url_unix()};
        lock_type held{conn, "k", {.ttl = 1min}};
        held.lock();
        auto admin = demoted.connect_admin();
        admin.command({"DEL", "k"});
        admin.command(change);
        const auto before = admin.command({"DUMP", "k"});
        demote(admin);
        std::error_code ec;
        const auto answer = held.eval_if_held("return 1", {}, {}, ec);
        EXPECT_NE(answer.text().find("READONLY"), std::string::npos) << change[0] << ": " << ec.message();
        EXPECT_TRUE(held.owns_lock()) << change[0];

        admin.command({"REPLICAOF", "NO", "ONE"});
        held.eval_if_held("return 1", {}, {}, ec);
        EXPECT_EQ(ec, errc::not_held) << change[0];
        EXPECT_EQ(admin.command({"DUMP", "k"}), before) << change[0];
    }
}

TEST_F(Refusals, ReplicaWithoutItsMaster) {
    redis_server demoted{{.args = {"--replica-serve-stale-data", "no"}}};
    auto admin = demoted.connect_admin();
    demote(admin);
    hiredis_connection conn{demoted.url_unix()};
    // The server refuses a write with READONLY first, so this has to be a read.
    std::error_code ec;
    std::string why;
    inspect(conn, "k", ec, &why);
    EXPECT_EQ(ec, errc::refused);
    EXPECT_TRUE(why.starts_with("MASTERDOWN")) << why;
}

TEST_F(Refusals, TooFewReplicas) {
    hiredis_connection conn{server().url_unix()};
    lock_type held{conn, "held", {.ttl = 1min}};
    held.lock();
    ask({"CONFIG", "SET", "min-replicas-to-write", "2"});
    lock_type lock{conn, "k", {.give_up_after = soon}};
    expect_refused(lock, "NOREPLICAS");
    std::error_code ec;
    // The release is refused as well, except by Redis 6.2, which checks only single commands and not those in a script.
    if (held.release(ec) != release_outcome::released) {
        EXPECT_EQ(ec, errc::refused);
        EXPECT_NE(held.last_error().find("NOREPLICAS"), std::string::npos) << held.last_error();
        ask({"CONFIG", "SET", "min-replicas-to-write", "0"});
        EXPECT_EQ(held.release(ec), release_outcome::released);
    }
    ask({"CONFIG", "SET", "min-replicas-to-write", "0"});
    EXPECT_TRUE(lock.try_lock());
}

// It may have been replaced, and the lease may be one that its successor has granted.
TEST_F(Refusals, AMasterWithoutItsReplicasDoesNotDenyAnAdoption) {
    hiredis_connection conn{server().url_unix()};
    const std::string token(32, 'a');
    ask({"CONFIG", "SET", "min-replicas-to-write", "1"});
    const bool binds_scripts = ask({"EVAL", "return redis.call('del', KEYS[1])", "1", "k"}).is_error();
    const auto expected = binds_scripts ? std::error_code{errc::refused} : std::error_code{}; // not up to Redis 6.2.6
    std::error_code ec;
    EXPECT_FALSE((lock_type{conn, "k"}.adopt(token, ec)));
    EXPECT_EQ(ec, expected);
    EXPECT_FALSE((multi_lock{conn, {"k", "l"}}.adopt(token, ec)));
    EXPECT_EQ(ec, expected);
    ask({"CONFIG", "SET", "min-replicas-to-write", "0"});
}

TEST_F(Refusals, SavingFails) {
    const test::temp_dir scratch;
    const auto gone = scratch.path() / "gone";
    std::filesystem::create_directory(gone);
    redis_server broken{{.args = {"--dir", gone.string(), "--save", "3600", "1"}}};
    std::filesystem::remove_all(gone);
    auto admin = broken.connect_admin();
    admin.command({"BGSAVE"});
    ASSERT_TRUE(eventually([&] { return admin.info("rdb_last_bgsave_status") == "err"; }));
    hiredis_connection conn{broken.url_unix()};
    lock_type lock{conn, "k", {.give_up_after = soon}};
    expect_refused(lock, "MISCONF");
}

TEST_F(Refusals, AWaiterOutlastsASaveThatFails) {
    const test::temp_dir scratch;
    const auto gone = scratch.path() / "gone";
    std::filesystem::create_directory(gone);
    redis_server broken{{.args = {"--dir", gone.string(), "--save", "3600", "1"}}};
    std::filesystem::remove_all(gone);
    auto admin = broken.connect_admin();
    admin.command({"SET", "k", "another owner"});
    hiredis_connection conn{broken.url_unix()};
    redis_lock standby{conn, "k", {.give_up_after = unlimited}};
    std::error_code trouble;
    std::atomic<bool> has_returned{false};
    const std::jthread waits{[&](const std::stop_token& stop) {
        standby.lock(stop, trouble);
        has_returned = true;
    }};
    ASSERT_TRUE(eventually([&] { return admin.info("blocked_clients") == "1"; }));
    admin.command({"BGSAVE"});
    const auto refused_often = [&] {
        const auto counts = admin.command({"INFO", "errorstats"}).text();
        const auto at = counts.find("MISCONF:count=");
        return at != counts.npos && std::stoi(counts.substr(counts.find('=', at) + 1)) > 5;
    };
    ASSERT_TRUE(eventually(refused_often));
    admin.command({"CONFIG", "SET", "save", ""});
    admin.command({"DEL", "k"});
    ASSERT_TRUE(eventually([&] { return has_returned.load(); }));
    EXPECT_FALSE(trouble) << standby.last_error();
}

TEST_F(Refusals, BusyWithAScript) {
    redis_server busy{{.args = {"--lua-time-limit", "20"}}};
    hiredis_connection conn{busy.url_unix()};
    lock_type lock{conn, "k", {.give_up_after = soon}};
    EXPECT_TRUE(lock.try_lock());
    EXPECT_EQ(lock.release(), release_outcome::released);
    const auto script = start(busy, {"EVAL", "while true do end", "0"});
    auto admin = busy.connect_admin();
    ASSERT_TRUE(eventually([&] { return admin.command({"PING"}).text().starts_with("BUSY"); }));
    expect_refused(lock, "BUSY");
    std::jthread killer{[&] {
        auto other = busy.connect_admin();
        other.command({"SCRIPT", "KILL"});
    }};
    EXPECT_TRUE(lock.try_lock_for(20s)) << "it passes by itself";
}

TEST_F(Refusals, LoadingItsData) {
    redis_server loading{{.args = {"--key-load-delay", "5000", "--rdbcompression", "no"}}};
    auto admin = loading.connect_admin();
    for (int n = 0; n < 300; ++n) { // the server answers clients after every 2 MiB that it loads
        admin.set("key " + std::to_string(n), std::string(100'000, 'v'));
    }
    hiredis_connection conn{loading.url_unix()};
    lock_type lock{conn, "k"};
    EXPECT_TRUE(lock.try_lock());
    EXPECT_EQ(lock.release(), release_outcome::released);
    const std::jthread restart{[&] { loading.restart(redis_server::data::keep); }};
    std::error_code ec;
    ASSERT_TRUE(eventually([&] { return test::run(conn, {"PING"}, ec).text().starts_with("LOADING"); }));
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_EQ(ec, errc::refused) << ec.message();
    EXPECT_NE(lock.last_error().find("LOADING"), std::string::npos) << lock.last_error();
    EXPECT_TRUE(lock.try_lock_for(20s)) << "it passes by itself";
}

TEST_F(Refusals, NoPermission) {
    ask({"ACL", "SETUSER", "guest", "on", ">pw", "~allowed:*", "+@all", "-@dangerous"});
    ask({"ACL", "SETUSER", "reader", "on", ">pw", "~*", "+@read"});
    {
        hiredis_connection guest{server().url_unix(), {.user = "guest", .password = "pw"}};
        lock_type other_key{guest, "other", {.give_up_after = soon}};
        expect_refused(other_key, "NOPERM");
        lock_type own_key{guest, "allowed:k"};
        EXPECT_TRUE(own_key.try_lock());
        EXPECT_EQ(own_key.release(), release_outcome::released);
        hiredis_connection reader{server().url_unix(), {.user = "reader", .password = "pw"}};
        lock_type lock{reader, "k", {.give_up_after = soon}};
        expect_refused(lock, "NOPERM");
    }
    ask({"ACL", "DELUSER", "guest", "reader"});
}

TEST_F(Refusals, NoRightToWriteTheSecondOfTwoLocks) {
    if (!has_script_flags()) {
        GTEST_SKIP() << "Redis 6.2 has no selectors";
    }
    ask({"ACL", "SETUSER", "half", "on", ">pw", "~*", "+@all", "-set", "(~a +set)"});
    {
        hiredis_connection half{server().url_unix(), {.user = "half", .password = "pw"}};
        multi_lock both{half, {"a", "b"}, {.ttl = 1h}};
        std::error_code ec;
        EXPECT_FALSE(both.try_lock(ec));
        EXPECT_EQ(ec, errc::refused) << both.last_error();
        EXPECT_LE(number({"PTTL", "a"}), 1);
    }
    ask({"DEL", "a"});
    ask({"ACL", "DELUSER", "half"});
}

// The first lock() reports it. Otherwise the lock would be granted, and nobody could release it.
TEST_F(Refusals, NoScripts) {
    ask({"ACL", "SETUSER", "plain", "on", ">pw", "~*", "+@all", "-eval", "-evalsha"});
    {
        hiredis_connection plain{server().url_unix(), {.user = "plain", .password = "pw"}};
        lock_type lock{plain, "orders:42"};
        std::string why;
        try {
            const std::lock_guard guard{lock};
        } catch (const std::system_error& error) {
            EXPECT_EQ(error.code(), errc::refused);
            why = error.what();
        }
        EXPECT_NE(why.find("\"orders:42\""), std::string::npos) << why;
        EXPECT_NE(why.find("NOPERM"), std::string::npos) << why;
        EXPECT_NE(why.find("'eval'"), std::string::npos) << why;
        expect_refused(lock, "NOPERM");
        EXPECT_EQ(number({"EXISTS", "orders:42"}), 0);
    }
    ask({"ACL", "DELUSER", "plain"});
}

TEST_F(Refusals, NoRightToDelete) {
    if (!has_script_flags()) {
        GTEST_SKIP() << "Redis 6.2 does not say so before the release";
    }
    ask({"ACL", "SETUSER", "plain", "on", ">pw", "~*", "+@all", "-del"});
    {
        hiredis_connection plain{server().url_unix(), {.user = "plain", .password = "pw"}};
        lock_type lock{plain, "k"};
        expect_refused(lock, "NOPERM this user may not run GET and DEL");
        lock_type fenced{plain, "k", {.fenced = true}};
        expect_refused(fenced, "NOPERM this user may not run GET and DEL");
        EXPECT_EQ(number({"EXISTS", "k"}), 0);
    }
    ask({"ACL", "DELUSER", "plain"});
}

TEST_F(Refusals, NoneIfOnlyOtherKeysCannotBeDeleted) {
    if (!has_script_flags()) {
        GTEST_SKIP() << "Redis 6.2 has no rights to write only";
    }
    ask({"ACL", "SETUSER", "plain", "on", ">pw", "~orders:*", "~{orders:*", "%W~*", "+@all"});
    {
        hiredis_connection plain{server().url_unix(), {.user = "plain", .password = "pw"}};
        lock_type lock{plain, "orders:42"};
        EXPECT_TRUE(lock.try_lock());
        EXPECT_EQ(lock.release(), release_outcome::released);
    }
    ask({"ACL", "DELUSER", "plain"});
}

TEST_F(Refusals, NoScriptsForAnybody) {
    redis_server without_eval{{.args = {"--rename-command", "EVAL", ""}}};
    redis_server forbids_eval;
    forbids_eval.connect_admin().command({"ACL", "SETUSER", "default", "-eval"});
    for (const auto* const each : {&without_eval, &forbids_eval}) {
        hiredis_connection redis{each->url_unix()};
        lock_type lock{redis, "k"};
        expect_refused(lock, each == &without_eval ? "EVAL" : "NOPERM");
        EXPECT_FALSE(each->connect_admin().exists("k"));
        EXPECT_TRUE(test::run(redis, {"PING"}).is_status("PONG")) << "only locks need scripts";
    }
}

TEST_F(Refusals, WithoutEvalshaScriptsAreSentAsAWhole) {
    ask({"ACL", "SETUSER", "plain", "on", ">pw", "~*", "+@all", "-evalsha"});
    {
        hiredis_connection redis{server().url_unix(), {.user = "plain", .password = "pw"}};
        lock_type lock{redis, "k", {.fenced = true}};
        lock.lock();
        EXPECT_TRUE(lock.extend());
        EXPECT_EQ(lock.release(), release_outcome::released);
    }
    ask({"ACL", "DELUSER", "plain"});
}

TEST_F(Refusals, WithoutEvalshaReleasesInARowNeedNobodyToReadTheirAnswers) {
    if (!has_script_flags()) {
        GTEST_SKIP() << "Redis 6.2 does not tell a script about rights";
    }
    const redis_server own;
    auto admin = own.connect_admin();
    admin.command({"ACL", "SETUSER", "default", "-evalsha"});
    hiredis_connection redis{own.url_unix()};
    lock_type first{redis, "a"};
    lock_type second{redis, "b"};
    first.lock();
    second.lock();
    admin.command({"CLIENT", "PAUSE", "100000", "WRITE"}); // so the first release is unanswered when the second is sent
    first.unlock();
    second.unlock();
    admin.command({"CLIENT", "UNPAUSE"});
    EXPECT_TRUE(eventually([&] { return !admin.exists("a") && !admin.exists("b"); }));
}

TEST_F(Refusals, NoScriptsIsAskedWhileWritesArePaused) {
    if (!has_script_flags()) {
        GTEST_SKIP() << "Redis 6.2 holds up all scripts then, and nobody can log in";
    }
    ask({"ACL", "SETUSER", "guest", "on", ">pw", "~*", "+@all"});
    {
        ask({"CLIENT", "PAUSE", "100000", "WRITE"});
        hiredis_connection redis{server().url_unix(), {.user = "guest", .password = "pw"}};
        lock_type lock{redis, "k"};
        std::error_code ec;
        EXPECT_FALSE(lock.try_lock_for(50ms, ec));
        EXPECT_EQ(ec, errc::unknown_outcome) << "it has logged in, and asked for the lock";
        ask({"CLIENT", "UNPAUSE"});
        EXPECT_TRUE(lock.try_lock_for(20s));
        EXPECT_EQ(lock.release(), release_outcome::released);
    }
    ask({"ACL", "DELUSER", "guest"});
}

TEST_F(Refusals, NoWait) {
    ask({"ACL", "SETUSER", "hasty", "on", ">pw", "~*", "+@all", "-wait"});
    {
        hiredis_connection hasty{server().url_unix(), {.user = "hasty", .password = "pw"}};
        for (const bool fenced : {false, true}) {
            lock_type lock{hasty, "k", {.fenced = fenced, .replicas = 1}};
            expect_refused(lock, "'wait'");
            EXPECT_EQ(number({"EXISTS", "k"}), 0);
        }
    }
    ask({"ACL", "DELUSER", "hasty"});
}

TEST_F(Refusals, NeitherClientNorInfoIsNeeded) {
    ask({"ACL", "SETUSER", "shy", "on", ">pw", "~*", "+@all", "-client", "-info"});
    {
        const hiredis_options as_shy{.user = "shy", .password = "pw"};
        hiredis_connection one{server().url_unix(), as_shy};
        hiredis_connection two{server().url_unix(), as_shy};
        watchdog<hiredis_connection> renews{server().url_unix(), as_shy};
        lock_type lock{one, "k", {.fenced = true, .watchdog = &renews}};
        lock_type other{two, "k", {.fenced = true}};
        lock.lock();
        EXPECT_TRUE(lock.extend());
        EXPECT_FALSE(other.try_lock());
        EXPECT_TRUE(inspect(two, "k"));
        EXPECT_EQ(lock.release(), release_outcome::released);
        EXPECT_TRUE(other.try_lock());
        EXPECT_EQ(other.release(), release_outcome::released);

        fair_lock first{one, "queue"};
        fair_lock second{two, "queue"};
        first.lock();
        std::jthread waiter{[&] {
            second.lock();
            EXPECT_EQ(second.release(), release_outcome::released);
        }};
        EXPECT_TRUE(eventually([&] { return number({"EXISTS", "queue:distlock.waiting{queue}"}) == 1; }));
        EXPECT_EQ(first.release(), release_outcome::released);
    }
    ask({"ACL", "DELUSER", "shy"});
}

TEST_F(Refusals, PasswordMissingOrWrong) {
    redis_server guarded{{.args = {"--requirepass", "s3cret"}}};
    {
        hiredis_connection conn{guarded.url_unix()};
        lock_type lock{conn, "k", {.give_up_after = soon}};
        expect_refused(lock, "NOAUTH");
    }
    hiredis_connection conn{guarded.url_unix(), {.password = "wr0ng"}};
    lock_type lock{conn, "k", {.give_up_after = soon}};
    expect_refused(lock, "WRONGPASS");
    EXPECT_EQ(lock.last_error().find("wr0ng"), std::string::npos);
    hiredis_connection right{guarded.url_unix(), {.password = "s3cret"}};
    lock_type works{right, "k"};
    EXPECT_TRUE(works.try_lock());
}

TEST_F(Refusals, PasswordChangedAfterAnUnlock) {
    redis_server guarded{{.args = {"--requirepass", "s3cret"}}};
    hiredis_connection conn{guarded.url_unix(), {.password = "s3cret"}};
    lock_type lock{conn, "k", {.give_up_after = soon}};
    ASSERT_TRUE(lock.try_lock());
    lock.unlock();
    std::error_code ec;
    conn.execute(std::vector<std::string_view>{"CONFIG", "SET", "requirepass", "new"}, lease_clock::now() + 10s, ec);
    ASSERT_FALSE(ec);
    conn.drop();
    expect_refused(lock, "WRONGPASS");
}

TEST_F(Refusals, KeyThatIsNoLock) {
    for (const auto& make : {std::vector<std::string>{"RPUSH", "k", "x"},
                             {"HSET", "k", "f", "v"},
                             {"ZADD", "k", "1", "m"},
                             {"SADD", "k", "m"},
                             {"XADD", "k", "*", "f", "v"}}) {
        ask(make);
        hiredis_connection conn{server().url_unix()};
        lock_type lock{conn, "k", {.give_up_after = soon}};
        std::error_code ec;
        EXPECT_FALSE(lock.try_lock_for(20s, ec));
        EXPECT_EQ(ec, errc::refused) << "waiting for it would be for ever";
        EXPECT_NE(lock.last_error().find("WRONGTYPE"), std::string::npos) << lock.last_error();
        lock.lock(ec);
        EXPECT_EQ(ec, errc::refused);
        inspect(conn, "k", ec);
        EXPECT_EQ(ec, errc::refused);
        EXPECT_EQ(number({"EXISTS", "k"}), 1) << "not ours to delete";
        ask({"DEL", "k"});

        ASSERT_TRUE(lock.try_lock());
        ask({"DEL", "k"});
        ask(make);
        EXPECT_FALSE(lock.extend(ec));
        EXPECT_EQ(lock.lost(), loss_reason::taken);
        EXPECT_EQ(lock.release(ec), release_outcome::taken);
        EXPECT_EQ(number({"EXISTS", "k"}), 1) << "not ours to delete";
        ask({"DEL", "k"});
    }
}

TEST_F(Refusals, ASortedSetOfChecksumsIsNotTakenForExpiredReaders) {
    ask({"ZADD", "k", "3", "0cc175b9c0f1b6a831c399e269772661", "1700000000", "bob"});
    ask({"EXPIRE", "k", "3600"});
    hiredis_connection conn{server().url_unix()};
    lock_type lock{conn, "k"};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock_for(20s, ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_FALSE(lock_type(conn, "k").try_lock(ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_FALSE(inspect(conn, "k", ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_EQ(number({"ZCARD", "k"}), 2);
    ask({"DEL", "k"});
}

// A rate limiter's set, which has random names and times in microseconds.
TEST_F(Refusals, ASortedSetWithFinerTimesIsNotTakenForReaders) {
    ask({"ZADD", "k", "1700000000000000", std::string(32, 'a')});
    ask({"EXPIRE", "k", "3600"});
    hiredis_connection conn{server().url_unix()};
    std::error_code ec;
    EXPECT_FALSE(read_write_lock(conn, "k").try_lock_shared(ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_FALSE(inspect(conn, "k", ec));
    EXPECT_EQ(ec, errc::refused);
    EXPECT_LE(number({"TTL", "k"}), 3600);
    ask({"DEL", "k"});
}

TEST_F(Refusals, AHolderIsFoundBehindHundredsOfReleasedOnesAndWithoutTheRightToTime) {
    const std::string token(32, 'a');
    ask({"ZADD", "k", "9000000000000", token});
    for (int i = 1000; i < 1250; ++i) {
        ask({"ZADD", "k", "9000000000001", "released." + token.substr(4) + std::to_string(i)});
    }
    ask({"EXPIRE", "k", "3600"});
    hiredis_connection conn{server().url_unix()};
    EXPECT_EQ(inspect(conn, "k").value_or(lock_info{}).token, token);
    ask({"ACL", "SETUSER", "timeless", "on", ">secret", "~*", "+@all", "-time"});
    hiredis_connection limited{server().url_unix(), {.user = "timeless", .password = "secret"}};
    EXPECT_EQ(inspect(limited, "k").value_or(lock_info{}).token, token);
    ask({"ACL", "DELUSER", "timeless"});
    ask({"ZREM", "k", token});
    EXPECT_EQ(inspect(conn, "k").value_or(lock_info{}).token, "released");
    ask({"DEL", "k"});
}

TEST_F(Refusals, TooManyClients) {
    redis_server full;
    auto admin = full.connect_admin();
    admin.command({"CONFIG", "SET", "maxclients", "1"});
    hiredis_connection conn{full.url_tcp(), {.connect_timeout = 200ms}};
    lock_type lock{conn, "k", {.give_up_after = soon}};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    // The server sends its error and closes the connection before any command arrives, so the error may get lost.
    EXPECT_TRUE(ec == errc::refused || ec == errc::unreachable) << ec.message();
    if (ec == errc::refused) {
        EXPECT_NE(lock.last_error().find("max number of clients"), std::string::npos) << lock.last_error();
    }
    lock.lock(ec);
    EXPECT_TRUE(ec == errc::refused || ec == errc::unreachable) << ec.message();
    admin.command({"CONFIG", "SET", "maxclients", "100"});
    EXPECT_TRUE(lock.try_lock_for(20s)) << "it passes by itself";
}

TEST_F(Refusals, ClusterThatIsDown) {
    redis_server lonely{{.cluster = true}};
    hiredis_connection conn{lonely.url_unix()};
    lock_type lock{conn, "k", {.give_up_after = soon}};
    expect_refused(lock, "CLUSTERDOWN");
    lonely.serve_slots();
    EXPECT_TRUE(lock.try_lock_for(20s));
    EXPECT_EQ(lock.release(), release_outcome::released);
}

TEST_F(Refusals, EachCodeOfTheTable) {
    for (const auto& row : protocol::server_errors) {
        if (row.what_to_do == protocol::remedy::whole_text) {
            continue;
        }
        SCOPED_TRACE(row.code);
        const auto words_of_server = std::string{row.code} + " the server's own words";
        std::size_t attempts = 0;
        std::size_t connections = 0;
        std::string text;
        EXPECT_EQ(result_of([&](std::error_code& ec) {
                      const test::stub_server refusing{[&](const test::resp::argv& words) {
                          return reply::error(words[0] == "SET" ? words_of_server : "ERR unknown command");
                      }};
                      hiredis_connection conn{refusing.url_unix()};
                      lock_type lock{conn, "k", {.give_up_after = soon}};
                      EXPECT_FALSE(
                          lock.try_lock_for(row.what_to_do == protocol::remedy::report ? test::patience : soon, ec));
                      text = lock.last_error();
                      const auto commands = refusing.commands();
                      attempts = static_cast<std::size_t>(
                          std::ranges::count_if(commands, [](const auto& words) { return words[0] == "SET"; }));
                      connections = refusing.connections();
                  }),
                  errc::refused);
        EXPECT_NE(text.find(words_of_server), std::string::npos) << text;
        if (row.what_to_do == protocol::remedy::report) {
            EXPECT_EQ(attempts, 1U);
        } else {
            EXPECT_GE(attempts, 2U);
            EXPECT_LE(attempts, 40U) << "a sick server is not stormed";
        }
        EXPECT_EQ(connections > 1, row.what_to_do == protocol::remedy::reconnect);
    }
}

} // namespace
} // namespace distlock
