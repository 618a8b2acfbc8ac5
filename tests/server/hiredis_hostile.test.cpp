// SPDX-License-Identifier: MIT
#include <distlock/hiredis.hpp>
#include <distlock/redis_lock.hpp>

#include "support/eventually.hpp"
#include "support/rss.hpp"
#include "support/server_test.hpp"
#include "support/stub_server.hpp"

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <memory>
#include <ostream>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

namespace distlock {
namespace {

using namespace std::chrono_literals;
using namespace std::string_literals;
using test::run;
using test::stub_answer;

/// Whether a connection sends this command by itself when it connects.
bool is_of_login(const test::resp::argv& words) {
    return words[0] == "CLIENT" || words[0] == "INFO" || (words[0] == "EVAL" && words[2] == "0");
}

/// Answers the n-th command with the n-th answer, and all further ones with the last. Login commands are refused and
/// not counted.
class hostile : public test::stub_server {
public:
    explicit hostile(std::vector<stub_answer> answers)
        : stub_server{[answers = std::move(answers), next = std::size_t{0}](const test::resp::argv& words) mutable {
            if (is_of_login(words)) {
                return stub_answer{"-ERR unknown command\r\n"};
            }
            const auto& answer = answers.at(next);
            next = std::min(next + 1, answers.size() - 1);
            return answer;
        }} {}
};

struct bad_answer {
    const char* name;
    stub_answer answer;
    /// The error that the transport reports.
    errc verdict;
};

void PrintTo(const bad_answer& shown, std::ostream* out) { *out << shown.name; }

std::vector<bad_answer> bad_answers() {
    return {
        {"Silence", stub_answer::silence(), errc::unknown_outcome},
        {"EndOfStream", stub_answer::last(""), errc::unknown_outcome},
        {"HalfAStatus", stub_answer::last("+O"), errc::unknown_outcome},
        {"HalfAString", stub_answer::last("$10\r\nabc"), errc::unknown_outcome},
        {"HalfAnArray", stub_answer::last("*2\r\n:1\r\n"), errc::unknown_outcome},
        {"OctetByOctet", stub_answer::dripping("+" + std::string(500, 'O'), 20ms), errc::unknown_outcome},
        {"HugeString", stub_answer::huge_string(), errc::protocol},
        {"HugeArray", stub_answer::huge_array(), errc::protocol},
        {"BigArray", "*1000000\r\n"s + ":1\r\n", errc::protocol},
        {"DeepNesting", stub_answer::nested(1000), errc::protocol},
        {"NestingOverTheLimit", stub_answer::nested(8), errc::protocol},
        {"EndlessLine", stub_answer::endless_line(), errc::protocol},
        {"Doubled", "+OK\r\n+OK\r\n", errc::protocol},
        {"OneOctetTooMany", "+OK\r\n+", errc::protocol},
        {"NoResp", "HTTP/1.1 400 Bad Request\r\n\r\n", errc::protocol},
        {"Null", "\0\0\0\0\r\n"s, errc::protocol},
        {"NegativeLength", "$-2\r\n", errc::protocol},
        {"NegativeCount", "*-2\r\n", errc::protocol},
        {"Resp3NullWithText", "_x\r\n", errc::protocol}, // hiredis 1.0 and later take a plain "_" for nil
        {"Resp3True", "#t\r\n", errc::protocol},
        {"Resp3Double", ",1.5\r\n", errc::protocol},
        {"Resp3Map", "%1\r\n+a\r\n:1\r\n", errc::protocol},
        {"Resp3Set", "~1\r\n+a\r\n", errc::protocol},
        {"Resp3Push", ">2\r\n+a\r\n+OK\r\n", errc::protocol},
        {"Resp3BigNumber", "(3492890328409238509324850943850943825024385\r\n", errc::protocol},
        {"Resp3Verbatim", "=6\r\ntxt:OK\r\n", errc::protocol},
        {"Resp3InAnArray", "*1\r\n#t\r\n", errc::protocol},
    };
}

class HostileServer : public ::testing::TestWithParam<bad_answer> {};

TEST_P(HostileServer, IsNotBelievedAndNotWaitedFor) {
    const auto& [name, answer, verdict] = GetParam();
    const hostile server{{answer, "+FINE\r\n"}};
    for (const auto& url : {server.url_unix(), server.url_tcp()}) {
        hiredis_connection conn{url, {.command_timeout = 150ms}};
        std::error_code ec;
        if (url == server.url_unix()) {
            const auto start = lease_clock::now();
            EXPECT_TRUE(run(conn, {"SET", "k", "v"}, ec).is_nil());
            EXPECT_EQ(ec, verdict) << ec.message() << ": " << conn.last_error();
            EXPECT_LT(lease_clock::now() - start, 5s);
            EXPECT_FALSE(conn.is_open());
            EXPECT_FALSE(conn.last_error().empty());
        }
        EXPECT_EQ(run(conn, {"SET", "k", "v"}, ec), reply::status("FINE")) << "the next stream is a new one";
        EXPECT_FALSE(ec);
    }
}

TEST_P(HostileServer, GrantsNothing) {
    const auto& [name, answer, verdict] = GetParam();
    // Only SET gets the bad answer. After a release, a second answer would look like the answer to the next SET.
    const test::stub_server server{[&nonsense = answer](const test::resp::argv& words) {
        return is_of_login(words) ? stub_answer{"-ERR unknown command\r\n"} : words[0] == "SET" ? nonsense : ":0\r\n";
    }};
    // The connection recognises nonsense at once, so its time-out may be long. It has to be long, because on a busy
    // machine nonsense that came after the time-out would count as the answer to the next command.
    const bool comes_at_once = verdict == errc::protocol;
    const auto longest = comes_at_once ? std::chrono::milliseconds{test::patience} : 60ms;
    hiredis_connection conn{server.url_unix(), {.command_timeout = longest}};
    redis_lock lock{conn, "k", {.ttl = 1min, .give_up_after = std::max(longest, 100ms)}};
    std::error_code ec;
    EXPECT_FALSE(lock.try_lock(ec));
    EXPECT_TRUE(ec) << "neither held nor busy";
    EXPECT_FALSE(lock.owns_lock());
    EXPECT_TRUE(lock.token().empty());
    const auto start = lease_clock::now();
    EXPECT_FALSE(lock.try_lock_for(std::max(longest, 150ms), ec));
    EXPECT_TRUE(ec);
    EXPECT_LT(lease_clock::now() - start, 5s);
    lock.lock(ec);
    EXPECT_TRUE(ec);
}

INSTANTIATE_TEST_SUITE_P(Answers, HostileServer, ::testing::ValuesIn(bad_answers()),
                         [](const auto& each) { return std::string{each.param.name}; });

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
constexpr bool memory_is_instrumented = true;
#elif defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer)
constexpr bool memory_is_instrumented = true;
#else
constexpr bool memory_is_instrumented = false;
#endif
#else
constexpr bool memory_is_instrumented = false;
#endif

TEST(HostileMemory, DoesNotGrow) {
    if (memory_is_instrumented) {
        GTEST_SKIP() << "a sanitizer keeps freed memory";
    }
    for (const auto& answer : {stub_answer::huge_string(), stub_answer::huge_array(), stub_answer::nested(100'000),
                               stub_answer::endless_line(), stub_answer{"$9223372036854775807\r\n"},
                               stub_answer{"*9223372036854775807\r\n"}, stub_answer{"*4294967295\r\n"}}) {
        const hostile server{{answer}};
        hiredis_connection conn{server.url_unix(), {.command_timeout = 50ms}};
        std::error_code ec;
        run(conn, {"GET", "k"}, ec);
        const auto before = test::rss_bytes();
        for (int n = 0; n < 10; ++n) {
            run(conn, {"GET", "k"}, ec);
            EXPECT_TRUE(ec);
        }
        const auto after = test::rss_bytes();
        EXPECT_LT(after, before + std::size_t{2} * 1024 * 1024) << "for " << answer.bytes.substr(0, 30);
    }
}

TEST(HostileReplies, OfUpTo64KiBAndThreeLevelsAreFine) {
    const auto text = "$65000\r\n" + std::string(65000, 'x') + "\r\n";
    const hostile generous{{text, stub_answer::nested(3), "*0\r\n", "*-1\r\n", "$-1\r\n", "$0\r\n\r\n", "+\r\n"}};
    hiredis_connection conn{generous.url_unix()};
    EXPECT_EQ(run(conn, {"GET", "k"}).text().size(), 65000U);
    EXPECT_TRUE(run(conn, {"GET", "k"}).is_array());
    EXPECT_EQ(run(conn, {"GET", "k"}), reply::array({}));
    EXPECT_TRUE(run(conn, {"GET", "k"}).is_nil());
    EXPECT_TRUE(run(conn, {"GET", "k"}).is_nil());
    EXPECT_EQ(run(conn, {"GET", "k"}), reply::string(""));
    EXPECT_EQ(run(conn, {"GET", "k"}), reply::status(""));
    EXPECT_EQ(generous.connections(), 1U);
}

TEST(HostileReplies, SecondReplyThatComesLaterEndsTheStream) {
    // The second reply is complete long after the first was read, and before the next command is sent.
    const hostile doubling{{stub_answer::dripping("+OK\r\n+OK\r\n", 2ms), ":7\r\n"}};
    hiredis_connection conn{doubling.url_unix()};
    std::error_code ec;
    const auto first = run(conn, {"SET", "k", "v"}, ec);
    EXPECT_TRUE(ec == errc::protocol || first == reply::status("OK")) << "together, or one after the other";
    std::this_thread::sleep_for(100ms); // the stub needs 10 ms to send the second reply
    EXPECT_EQ(run(conn, {"INCR", "n"}), reply::integer(7));
    EXPECT_EQ(doubling.connections(), 2U);
}

TEST(HostileReplies, ServerThatSpeaksFirstIsHungUpOn) {
    for (const std::string greeting : {"", "+HELLO\r\n"}) {
        const test::stub_server early{[](const test::resp::argv& words) {
                                          return stub_answer{is_of_login(words)  ? "-ERR unknown command\r\n"
                                                             : words[0] == "SET" ? "+OK\r\n"
                                                                                 : ":1\r\n"};
                                      },
                                      greeting};
        hiredis_connection conn{early.url_unix(), {.command_timeout = 200ms}};
        redis_lock lock{conn, "k", {.give_up_after = 100ms}};
        std::error_code ec;
        EXPECT_EQ(lock.try_lock(ec), greeting.empty()) << "an answer from before the question counts for nothing";
        EXPECT_EQ(!ec, greeting.empty());
    }
}

/// Answers that are well-formed but have the wrong meaning.
TEST(HostileReplies, WrongAnswersToALockAreNoGrantAndNoRelease) {
    for (const auto* const wrong : {":1\r\n", "$2\r\nOK\r\n", "+ok\r\n", "+OKAY\r\n", "+QUEUED\r\n", "*0\r\n",
                                    "*1\r\n+OK\r\n", "+\r\n", ":0\r\n"}) {
        const hostile lying{{wrong}};
        hiredis_connection conn{lying.url_unix()};
        redis_lock lock{conn, "k", {.give_up_after = 200ms}};
        std::error_code ec;
        EXPECT_FALSE(lock.try_lock(ec));
        EXPECT_EQ(ec, errc::protocol) << wrong;
        EXPECT_FALSE(lock.owns_lock());
    }
    for (const auto* const wrong : {"$-1\r\n", "+OK\r\n", ":2\r\n", "$1\r\n1\r\n", "*1\r\n:1\r\n"}) {
        const test::stub_server lying{[&](const test::resp::argv& words) {
            return is_of_login(words)  ? stub_answer{"-ERR unknown command\r\n"}
                   : words[0] == "SET" ? stub_answer{"+OK\r\n"}
                                       : stub_answer{wrong};
        }};
        hiredis_connection conn{lying.url_unix()};
        redis_lock lock{conn, "k", {.give_up_after = 200ms}};
        std::error_code ec;
        ASSERT_TRUE(lock.try_lock(ec)) << ec.message();
        EXPECT_FALSE(lock.extend(ec));
        EXPECT_EQ(ec, errc::protocol) << wrong;
        EXPECT_EQ(lock.release(ec), release_outcome::unknown) << wrong;
        EXPECT_EQ(ec, errc::protocol) << wrong;
        EXPECT_EQ(lock.last_release(), release_outcome::unknown);
    }
}

TEST(HostileServers, LoginThatIsNeverAnsweredEndsAtTheConnectTimeOut) {
    const hostile silent{{stub_answer::silence()}};
    hiredis_connection conn{silent.url_unix(), {.connect_timeout = 100ms, .password = "secret"}};
    std::error_code ec;
    const auto start = lease_clock::now();
    run(conn, {"SET", "k", "v"}, ec);
    EXPECT_EQ(ec, errc::unreachable) << "the command itself was not sent";
    EXPECT_GE(lease_clock::now() - start, 100ms);
    EXPECT_LT(lease_clock::now() - start, 5s);
    for (const auto& command : silent.commands()) {
        EXPECT_NE(command[0], "SET");
    }
}

TEST(HostileServers, LoginThatIsAnsweredWithNonsenseSendsNoCommand) {
    for (const auto* const nonsense : {":1\r\n", "+NO\r\n", "$-1\r\n", "junk\r\n"}) {
        const hostile odd{{nonsense}};
        hiredis_connection conn{odd.url_unix(), {.password = "secret"}};
        std::error_code ec;
        run(conn, {"SET", "k", "v"}, ec);
        EXPECT_TRUE(ec == errc::protocol || ec == errc::unreachable) << ec.message();
        EXPECT_EQ(conn.last_error().find("secret"), std::string_view::npos);
        for (const auto& command : odd.commands()) {
            EXPECT_NE(command[0], "SET");
        }
    }
}

TEST(HostileServers, PasswordThatTheServerEchoesIsNotShown) {
    const hostile echoing{{"-ERR unknown command 'AUTH', with args beginning with: 'locker' 's3cret'\r\n",
                           "-WRONGPASS 's3cret' is not it\r\n"}};
    hiredis_connection conn{echoing.url_unix(), {.user = "locker", .password = "s3cret"}};
    for (int n = 0; n < 2; ++n) {
        const auto answer = run(conn, {"PING"});
        EXPECT_TRUE(answer.is_error());
        EXPECT_EQ(answer.text().find("s3cret"), std::string::npos) << answer.text();
    }
}

} // namespace
} // namespace distlock
