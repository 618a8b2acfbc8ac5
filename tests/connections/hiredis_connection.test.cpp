// SPDX-License-Identifier: MIT
#include "helpers.hpp"

#include "support/fault_proxy.hpp"
#include "support/in_a_fork.hpp"
#include "support/signal_storm.hpp"

#include "distlock/quorum.hpp"

#include <atomic>
#include <functional>
#include <thread>
#include <vector>

namespace distlock::test {
namespace {

using Connection = own_server;

TEST_F(Connection, CarriesAnyOctetsAndEveryKindOfReply) {
    for (const auto& url : {server.url_tcp(), server.url_unix()}) {
        hiredis_connection redis{url};
        const std::string odd{"a\0\r\n\xff", 5};
        EXPECT_EQ(run(redis, {"ECHO", odd}), reply::string(odd));
        EXPECT_EQ(run(redis, {"PING"}), reply::status("PONG"));
        EXPECT_TRUE(run(redis, {"NONSENSE"}).is_error());
        const auto inner = reply::array({reply::nil(), reply::array({}), reply::array({reply::string("x")})});
        EXPECT_EQ(run(redis, {"EVAL", "return {-1, {false, {}, {'x'}}, 2}", "0"}),
                  reply::array({reply::integer(-1), inner, reply::integer(2)}));
    }
}

TEST_F(Connection, ConnectsAtTheFirstCommandAndClosesWithItsLastLock) {
    auto redis = std::make_unique<pool<>>(server.url_unix(), patient());
    {
        redis_lock lock{*redis, "k"};
        EXPECT_EQ(control.client_list().size(), 1U);
        redis.reset();
        EXPECT_TRUE(lock.try_lock());
        EXPECT_EQ(control.client_list().size(), 2U);
    }
    EXPECT_TRUE(eventually([&] { return control.client_list().size() == 1 && !control.exists("k"); }));
}

TEST_F(Connection, RefusesBadOptionsAtOnce) {
    const auto refuses = [&](const hiredis_options& options, std::string_view part) {
        return fails_with([&] { const pool redis{server.url_tcp(), options}; }, errc::invalid_argument, part);
    };
    EXPECT_TRUE(refuses({.connect_timeout = 0ms}, "time-out"));
    EXPECT_TRUE(refuses({.command_timeout = 25h}, "time-out"));
    EXPECT_TRUE(refuses({.database = -1}, "database"));
    EXPECT_TRUE(refuses({.connections = 0}, "no connections"));
    EXPECT_TRUE(refuses({.largest_reply = 0}, "largest_reply"));
}

TEST_F(Connection, CopiesHaveTheSameOptionsAndSocketsOfTheirOwn) {
    hiredis_connection first{server.url_unix() + "?db=1", {.database = 2}};
    auto second = first.another();
    pool third{first};
    auto fourth = third.another();
    run(first, {"SET", "k", "v"});
    EXPECT_EQ(run(second, {"GET", "k"}).text() + run(third, {"GET", "k"}).text() + run(fourth, {"GET", "k"}).text(),
              "vvv");
    EXPECT_EQ(control.client_list().size(), 5U);
    EXPECT_TRUE(control.info("db2").starts_with("keys=1"));
}

TEST_F(Connection, NamesAServerThatIsMissing) {
    server.kill9();
    pool redis{server.url_tcp()};
    EXPECT_EQ(error_of(redis), errc::unreachable);
    EXPECT_EQ(redis.last_error(), "Connection refused");
    EXPECT_TRUE(fails_with([&] { can_lock(redis); }, errc::unreachable, redis.address()));
    server.start();
    EXPECT_FALSE(error_of(redis));
}

TEST_F(Connection, GivesEachThreadItsOwnReply) {
    pool redis{server.url_tcp(), patient()};
    std::vector<std::jthread> threads;
    for (int i = 0; i < 8; ++i) {
        threads.emplace_back([&, i] {
            for (int n = 0; n < 200; ++n) {
                const auto text = std::to_string(i * 1000 + n);
                ASSERT_EQ(run(redis, {"ECHO", text}).text(), text);
            }
        });
    }
}

TEST_F(Connection, SendsMoreThanASocketTakesAtOnce) {
    auto options = patient();
    options.largest_reply = 9'000'000;
    pool redis{server.url_unix(), options};
    const std::string large(8'000'000, 'x');
    EXPECT_TRUE(run(redis, {"ECHO", large}).text() == large);
}

TEST_F(Connection, TheLimitForRepliesDoesNotApplyToTheLogin) {
    pool redis{server.url_unix(), {.largest_reply = 100}};
    EXPECT_FALSE(error_of(redis));
    EXPECT_EQ(error_of(redis, {"ECHO", std::string(100, 'x')}), errc::protocol);
    EXPECT_FALSE(error_of(redis));
}

TEST_F(Connection, ALateReplyNeverAnswersTheNextCommand) {
    fault_proxy proxy{server};
    pool redis{proxy.url_tcp(), patient()};
    proxy.on(at_command::word("ECHO"), fault::delay_reply(300ms));
    std::error_code ec;
    run(redis, {"ECHO", "late"}, ec, 20ms);
    EXPECT_EQ(ec, errc::unknown_outcome);
    EXPECT_EQ(run(redis, {"ECHO", "next"}).text(), "next");
}

TEST_F(Connection, ReplacesASilentSocketAndNeverRepeatsACommand) {
    fault_proxy proxy{server};
    pool redis{proxy.url_tcp() + "/3", {.connect_timeout = 20s, .command_timeout = 500ms}};
    proxy.on(at_command::word("INCR"), fault::lose_reply(fault::then::silence));
    const signal_storm signals;
    EXPECT_EQ(error_of(redis, {"INCR", "n"}), errc::unknown_outcome);
    EXPECT_EQ(run(redis, {"GET", "n"}).text(), "1");
    EXPECT_EQ(proxy.traffic().connections, 2U);
}

TEST_F(Connection, DoesNotBlameTheServerWhileItsOwnProcessIsStopped) {
    fault_proxy proxy{server};
    proxy.on(at_command::word("ECHO"), fault::hold_request());
    eventually(others_sleep);
    const auto child = ::fork();
    if (child == 0) {
        pool redis{proxy.url_unix()};
        ::_exit(error_of(redis) ? 1 : 0);
    }
    EXPECT_TRUE(proxy.wait_for([](const auto& seen) { return seen.count("ECHO") == 1; }));
    ::kill(child, SIGSTOP);
    proxy.deliver_held();
    std::this_thread::sleep_for(hiredis_options{}.command_timeout + 100ms);
    ::kill(child, SIGCONT);
    int status = -1;
    ::waitpid(child, &status, 0);
    EXPECT_EQ(status, 0);
}

TEST_F(Connection, AForkedChildHasSocketsOfItsOwn) {
    pool redis{server.url_unix(), patient()};
    const auto ours = run(redis, {"CLIENT", "ID"});
    EXPECT_EQ(in_a_fork([&] { return run(redis, {"CLIENT", "ID"}).as_integer() > ours.as_integer() ? 0 : 1; }), 0);
    EXPECT_EQ(run(redis, {"CLIENT", "ID"}), ours);
}

TEST_F(Connection, HasAnInboxForWaitersUnlessItMayHaveOneSocketOnly) {
    control.set("k", "theirs", 60s);
    const auto inboxes = [&] { return control.command({"PUBSUB", "CHANNELS", "distlock.*"}).elements().size(); };
    pool one{server.url_unix(), {.connections = 1}};
    EXPECT_FALSE(redis_lock(one, "k").try_lock_for(200ms));
    EXPECT_EQ(inboxes(), 0U);
    pool two{server.url_unix()};
    EXPECT_FALSE(redis_lock(two, "k").try_lock_for(200ms));
    EXPECT_TRUE(eventually([&] { return inboxes() == 1; }));
}

TEST_F(Connection, ReplacesAnInboxThatHasGoneSilent) {
    control.set("k", "theirs", 60s);
    fault_proxy proxy{server};
    proxy.on(at_command::word("SUBSCRIBE", 2), fault::lose_request(fault::then::silence));
    pool redis{proxy.url_unix(), {.command_timeout = 300ms}};
    const std::jthread waiter{[&](const std::stop_token& stop) {
        std::error_code ec;
        redis_lock{redis, "k"}.lock(stop, ec);
    }};
    EXPECT_TRUE(proxy.wait_for([](const auto& seen) { return seen.count("SUBSCRIBE") >= 3 && seen.connections >= 3; }));
}

TEST_F(Connection, AQuorumRefusesWhatCannotWork) {
    using masters = quorum<hiredis_connection>;
    const auto url = server.url_unix();
    hiredis_connection one{url};
    const std::vector twice{std::ref(one), std::ref(one)};
    EXPECT_TRUE(
        fails_with([] { const masters none{std::vector<std::string>{}}; }, errc::invalid_argument, "no masters"));
    EXPECT_TRUE(fails_with([&] { const masters same{{url, "redis://b", url}}; }, errc::invalid_argument, "the same"));
    EXPECT_TRUE(fails_with([&] { const masters same{twice}; }, errc::invalid_argument, "the same"));
    EXPECT_TRUE(fails_with([&] { const masters hasty({url}, {0ms}); }, errc::invalid_argument, "patience"));
    const masters four{{"redis://a", "redis://b", "redis://c", "redis://d"}};
    EXPECT_EQ(four.another().size(), 4U);
    EXPECT_EQ(four.needed(), 3U);
}

} // namespace
} // namespace distlock::test
