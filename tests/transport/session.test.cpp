// SPDX-License-Identifier: MIT
#include <distlock/transport/session.hpp>

#include "transport/fake_server.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <tuple>
#include <vector>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;

class Session : public ::testing::Test {
protected:
    /// The commands of the next login.
    static std::vector<test::resp::argv> login(session& to) {
        std::vector<test::resp::argv> all;
        auto octets = to.login();
        while (const auto next = test::resp::read_command(octets)) {
            all.push_back(next->words);
            octets.erase(0, next->length);
        }
        return all;
    }
    std::optional<reply> hear(session& from, const reply& answer) {
        failure.reset();
        return from.hear(answer, failure, why);
    }
    stream::progress connect(session& to) {
        test::fake_stream over{there};
        const auto until = test::waiting_clock::now() + 1s;
        to.start_over();
        return to.has_address() || to.search(until, why) ? to.connect(over, until, why) : stream::progress::failed;
    }

    const reply okay = reply::status("OK");
    const reply self = reply::string("id=3 addr=127.0.0.1:5 laddr=127.0.0.1:6379");
    test::fake_server there;
    std::optional<errc> failure;
    std::string why;
};

TEST_F(Session, knows_that_it_could_not_release_a_lock_at_a_server_without_lua) {
    session to{{}, {}, std::make_shared<test::fake_source>(there)};
    login(to);
    hear(to, self);
    hear(to, reply::error("ERR Could not find scripting engine 'lua'"));
    EXPECT_EQ(to.no_scripts(), "ERR Could not find scripting engine 'lua'");
}

TEST_F(Session, asks_for_its_rights_again_if_the_server_was_loading_or_had_no_master) {
    session to{{}, {}, std::make_shared<test::fake_source>(there)};
    for (const auto& rights : {reply::error("LOADING Redis is loading the dataset in memory"),
                               reply::error("MASTERDOWN Link with MASTER is down"), reply::integer(1)}) {
        ASSERT_EQ(login(to).back().front(), "EVAL");
        hear(to, self);
        EXPECT_FALSE(hear(to, rights));
        EXPECT_EQ(to.was_busy(), rights.is_error());
    }
}

TEST_F(Session, authenticates_and_selects_the_database_in_one_go) {
    endpoint server;
    server.user = "me";
    server.password = "secret";
    server.database = 3;
    session to{server, {}, nullptr};
    const auto asked = login(to);
    ASSERT_EQ(asked.size(), 4U);
    EXPECT_EQ(asked[0], (test::resp::argv{"AUTH", "me", "secret"}));
    EXPECT_EQ(asked[1], (test::resp::argv{"SELECT", "3"}));
    EXPECT_EQ(asked[2], (test::resp::argv{"CLIENT", "INFO"}));
    for (const auto& answer : {okay, okay, self}) {
        EXPECT_FALSE(hear(to, answer));
        EXPECT_FALSE(failure);
        EXPECT_FALSE(to.is_logged_in());
    }
    EXPECT_FALSE(hear(to, reply::integer(1)));
    EXPECT_TRUE(to.is_logged_in());
    EXPECT_EQ(to.self().id, "3");
    EXPECT_EQ(login(to).size(), 3U) << "it has the right to run scripts, and need not ask again";
}

TEST_F(Session, a_refusal_is_told_without_the_password) {
    endpoint server;
    server.password = "secret";
    session to{server, {}, nullptr};
    EXPECT_EQ(login(to)[0], (test::resp::argv{"AUTH", "secret"}));
    const auto refusal = hear(to, reply::error("WRONGPASS secret is wrong"));
    ASSERT_TRUE(refusal);
    EXPECT_TRUE(refusal->is_error());
    EXPECT_EQ(refusal->text().find("secret"), std::string::npos) << refusal->text();
    login(to);
    EXPECT_TRUE(hear(to, reply::error("ERR max number of clients reached"))) << "comes before any command";
}

TEST_F(Session, a_text_that_cannot_repeat_the_password_stays_as_it_is) {
    endpoint server;
    server.password = "client";
    session to{server, {}, nullptr};
    login(to);
    const auto full = reply::error("ERR max number of clients reached");
    EXPECT_EQ(hear(to, full), full);
    login(to);
    hear(to, reply::status("OK"));
    const auto denied = reply::error("DENIED no client from outside");
    EXPECT_EQ(hear(to, denied), denied);
}

TEST_F(Session, is_refused_if_the_database_cannot_be_selected) {
    endpoint server;
    server.database = 99;
    session to{server, {}, nullptr};
    login(to);
    EXPECT_EQ(hear(to, reply::error("ERR DB index is out of range")), reply::error("ERR DB index is out of range"));
}

TEST_F(Session, a_password_is_not_hidden_in_the_reply_to_select) {
    session to{{.password = "S", .database = 1}, {}, nullptr};
    login(to);
    hear(to, okay);
    const auto busy = reply::error("BUSY Redis is busy running a script.");
    EXPECT_EQ(hear(to, busy), busy) << "without its code, the error would count as permanent";
}

TEST_F(Session, ends_its_last_connection_if_that_was_left_behind) {
    session to{{}, {}, nullptr};
    login(to);
    hear(to, self);
    to.leave_behind(false);
    EXPECT_FALSE(to.self().is_known());
    const auto asked = login(to);
    EXPECT_EQ(asked[1], (test::resp::argv{"CLIENT", "KILL", "ID", "3", "ADDR", "127.0.0.1:5"}));
    hear(to, self);
    hear(to, reply::integer(1));
    EXPECT_EQ(login(to).size(), 2U) << "once is enough";
}

TEST_F(Session, allows_more_time_for_tls_after_a_handshake_that_was_too_slow) {
    session to{{}, {.tls = std::make_shared<test::fake_source>(there)}, nullptr};
    EXPECT_EQ(to.patience(1s), 2s);
    EXPECT_EQ(to.patience(), 1s);
    to.find_by([](bool, auto, std::string&, bool&) { return search_result{}; }, "mymaster");
    EXPECT_EQ(to.patience(1s), 1s) << "but sentinels replace a master that hangs";
}

TEST_F(Session, asks_for_a_successor_only_if_it_can_and_knows_the_epoch) {
    session to{{}, {}, nullptr};
    EXPECT_FALSE(to.look_for_successor({}, 1, {}));
    to.find_by([](bool, auto, std::string&, bool&) { return search_result{}; }, "mymaster",
               [](const endpoint&, std::uint64_t epoch, auto) { return epoch < 2; });
    EXPECT_TRUE(to.look_for_successor({}, 1, {}));
    EXPECT_FALSE(to.look_for_successor({}, 2, {}));
    EXPECT_FALSE(to.look_for_successor({}, std::nullopt, {}));
}

TEST_F(Session, with_sentinels_works_up_to_a_long_connect_timeout) {
    session to{{}, {.connect_timeout = 8s}, nullptr};
    to.find_by([](bool, auto, std::string&, bool&) { return search_result{}; }, "mymaster");
    EXPECT_EQ(to.patience(), 2s);
    EXPECT_EQ(to.patience(2s), 4s);
    EXPECT_EQ(to.patience(8s), 8s);
}

TEST_F(Session, ends_an_old_connection_even_if_the_next_one_breaks_during_its_login) {
    session to{{}, {}, nullptr};
    login(to);
    hear(to, self);
    to.leave_behind(false);
    login(to);
    hear(to, reply::string("id=4 addr=127.0.0.1:6 laddr=127.0.0.1:6379"));
    to.leave_behind(false);
    EXPECT_EQ(login(to)[1], (test::resp::argv{"CLIENT", "KILL", "ID", "3", "ADDR", "127.0.0.1:5"}));
}

TEST_F(Session, knows_why_it_could_release_no_lock) {
    session to{{}, {}, nullptr};
    for (int i = 0; i < 2; ++i) { // the right may come, so it asks each time
        ASSERT_EQ(login(to).size(), 2U);
        hear(to, self);
        EXPECT_FALSE(hear(to, reply::error("NOPERM no scripts")));
        EXPECT_TRUE(to.is_logged_in());
        EXPECT_EQ(to.no_scripts(), "NOPERM no scripts");
    }
}

TEST_F(Session, asks_another_master_for_the_right_to_run_scripts_too) {
    session to{{}, {}, nullptr};
    endpoint master;
    to.find_by([&](bool, auto, std::string&, bool&) { return std::optional{master}; }, "mymaster");
    const auto asks = [&] {
        to.start_over();
        connect(to);
        const bool does = login(to).back()[0] == "EVAL";
        hear(to, reply::array({reply::string("master")}));
        hear(to, self);
        if (does) {
            hear(to, reply::integer(1));
        }
        return does;
    };
    EXPECT_TRUE(asks());
    EXPECT_FALSE(asks());
    ++master.port;
    EXPECT_TRUE(asks());
    master.host = "other";
    EXPECT_TRUE(asks());
}

TEST_F(Session, a_server_that_is_no_master_is_looked_for_again) {
    session to{{}, {}, nullptr};
    std::vector<bool> was_wrong;
    to.find_by(
        [&](bool wrong, auto, std::string&, bool&) {
            was_wrong.push_back(wrong);
            return std::optional{endpoint{}};
        },
        "mymaster");
    EXPECT_TRUE(to.moves());
    EXPECT_EQ(connect(to), stream::progress::connected);
    EXPECT_EQ(login(to)[0], (test::resp::argv{"ROLE"}));
    EXPECT_FALSE(hear(to, reply::array({reply::string("slave")})));
    EXPECT_EQ(failure, errc::unreachable);
    EXPECT_NE(why.find("is not a master"), std::string::npos) << why;
    EXPECT_EQ(connect(to), stream::progress::connected);
    login(to);
    EXPECT_FALSE(hear(to, reply::array({reply::string("master")})));
    EXPECT_FALSE(failure);
    connect(to);
    EXPECT_EQ(was_wrong, (std::vector{false, true, false}));
}

TEST_F(Session, fails_without_credentials) {
    session to{{}, {.credentials = []() -> credentials { throw std::runtime_error{"the vault is locked"}; }}, nullptr};
    EXPECT_EQ(connect(to), stream::progress::failed);
    EXPECT_EQ(why, "no credentials: the vault is locked");
    session fresh{{}, {.credentials = [] { return credentials{"me", "new"}; }}, nullptr};
    EXPECT_EQ(connect(fresh), stream::progress::connected);
    EXPECT_EQ(login(fresh)[0], (test::resp::argv{"AUTH", "me", "new"}));
}

TEST_F(Session, a_login_that_is_answered_twice_is_noticed_at_the_next_answer) {
    session at{{}, {}, nullptr};
    EXPECT_NE(at.login().find("CLIENT"), std::string::npos);
    EXPECT_FALSE(hear(at, self));
    EXPECT_FALSE(failure);
    EXPECT_FALSE(at.is_logged_in());
    EXPECT_FALSE(hear(at, self));
    EXPECT_EQ(failure, errc::protocol) << "else each later answer would be taken for the one to the next command";
}

TEST_F(Session, tells_refusals_from_harmless_errors_and_from_nonsense) {
    enum step : std::size_t { auth, info, kill, scripts };
    const std::vector usual{okay, self, reply::integer(1)};
    for (const auto& [at, answer, verdict] : {
             std::tuple{auth, reply::integer(1), "nonsense"},
             {info, reply::error("ERR max number of clients reached"), "refusal"},
             {info, reply::error("DENIED Redis is running in protected mode"), "refusal"},
             {info, reply::error("NOAUTH Authentication required."), "refusal"},
             {info, reply::error("NOPERM no"), "harmless"},
             {info, reply::status("DENIED"), "nonsense"},
             {kill, reply::error("NOPERM no"), "harmless"},
             {kill, okay, "nonsense"},
             {scripts, reply::error("ERR Error compiling script"), "harmless"},
             {scripts, reply::string("NOPERM no"), "nonsense"},
         }) {
        SCOPED_TRACE(std::to_string(at) + ": " + test::resp::encode(answer));
        session to{{.password = "secret"}, {}, nullptr};
        login(to);
        hear(to, okay);
        hear(to, self);
        to.leave_behind(false);
        login(to);
        for (std::size_t i = 0; i < at; ++i) {
            hear(to, usual[i]);
        }
        const auto refusal = hear(to, answer);
        EXPECT_STREQ(refusal ? "refusal" : failure ? "nonsense" : "harmless", verdict);
        EXPECT_EQ(to.no_scripts(), "");
    }
}

TEST_F(Session, the_longest_login_has_six_commands) {
    session to{{.password = "secret", .database = 3}, {}, nullptr};
    to.find_by([](bool, auto, std::string&, bool&) { return std::optional{endpoint{}}; }, "mymaster");
    const auto log_in_until_identified = [&] {
        const auto count = login(to).size();
        for (const auto& answer : {okay, okay, reply::array({reply::string("master")}), self}) {
            hear(to, answer);
        }
        return count;
    };
    log_in_until_identified();
    to.leave_behind(false);
    EXPECT_EQ(log_in_until_identified(), 6U);
    hear(to, reply::integer(1));
    hear(to, reply::integer(1));
    EXPECT_TRUE(to.is_logged_in());
}

TEST_F(Session, a_login_forgets_what_the_last_one_found_out) {
    session to{{}, {}, nullptr};
    login(to);
    hear(to, self);
    hear(to, reply::error("NOPERM no scripts"));
    login(to);
    EXPECT_FALSE(to.self().is_known());
    EXPECT_EQ(to.no_scripts(), "");
}

TEST_F(Session, only_takes_the_end_of_a_unix_connection_for_proof_that_the_server_has_closed_it) {
    for (const auto& [path, seen_as, has_ended, kills] : {std::tuple{"", "127.0.0.1:50", true, true},
                                                          {"redis.sock", "redis.sock:0", false, true},
                                                          {"redis.sock", "redis.sock:0", true, false},
                                                          {"redis.sock", "[redis.sock:0]:0", true, false}, // Valkey 9
                                                          {"proxy.sock", "127.0.0.1:50", true, true}}) {
        session to{{.path = path}, {}, nullptr};
        login(to);
        hear(to, reply::string(std::string{"id=3 addr="} + seen_as + " laddr=a:1"));
        to.leave_behind(has_ended);
        EXPECT_FALSE(to.self().is_known());
        EXPECT_EQ(login(to)[1][1] == "KILL", kills) << seen_as << ' ' << has_ended;
    }
}

TEST_F(Session, a_copy_may_have_another_limit) {
    auto copy = session{{}, {}, nullptr}.with(3);
    EXPECT_EQ(copy.options().connections, 3U);
}

TEST_F(Session, gets_no_credentials_before_it_is_connected) {
    session to{{}, {.credentials = []() -> credentials { throw std::runtime_error{"too early"}; }}, nullptr};
    there.connecting = stream::progress::pending;
    EXPECT_EQ(connect(to), stream::progress::pending);
}

/// A session with a master that sentinels name.
class SessionWithSentinels : public Session {
protected:
    SessionWithSentinels() {
        to.find_by(
            [this](bool wrong, auto, std::string&, bool& is_refused) {
                was_wrong.push_back(wrong);
                if (they_refuse) {
                    is_refused = true;
                }
                return they_refuse ? std::nullopt : std::optional{endpoint{}};
            },
            "mymaster");
    }

    session to{{}, {}, nullptr};
    bool they_refuse = false;
    std::vector<bool> was_wrong; // for each search
};

TEST_F(SessionWithSentinels, searches_once_for_each_attempt_and_says_if_the_last_one_failed) {
    for (const auto step : {stream::progress::failed, stream::progress::connected}) {
        there.connecting = step;
        EXPECT_EQ(connect(to), step);
    }
    EXPECT_EQ(was_wrong, (std::vector{false, true}));
}

TEST_F(SessionWithSentinels, doubts_a_server_for_two_searches) {
    to.doubt_server();
    they_refuse = true;
    for (int i = 0; i < 3; ++i) {
        connect(to);
    }
    EXPECT_EQ(was_wrong, (std::vector{true, true, false}));
}

TEST_F(SessionWithSentinels, a_missing_right_to_ask_for_the_role_is_a_refusal) {
    connect(to);
    login(to);
    const auto refusal = reply::error("NOPERM this user has no permissions to run the 'role' command");
    EXPECT_EQ(hear(to, refusal), refusal);
    connect(to);
    EXPECT_EQ(was_wrong, (std::vector{false, true})) << "the real master may have other rules";
}

TEST_F(SessionWithSentinels, a_refused_search_has_no_effect_on_the_next) {
    for (const bool refuse : {true, false}) {
        they_refuse = refuse;
        connect(to);
        EXPECT_EQ(to.is_refused(), refuse);
    }
    EXPECT_EQ(was_wrong, (std::vector{false, false}));
}

TEST_F(SessionWithSentinels, does_not_use_a_server_that_does_not_say_its_role) {
    login(to);
    EXPECT_FALSE(hear(to, reply::error("BUSY no")));
    EXPECT_EQ(failure, errc::unreachable);
    EXPECT_EQ(why, "127.0.0.1:6379: BUSY no");
}

TEST(SessionRefusal, does_not_show_a_password_by_hiding_it_in_the_usual_text) {
    session to{{.password = "password"}, {}, nullptr};
    to.login();
    const auto usual = reply::error("WRONGPASS invalid username-password pair or user is disabled.");
    std::optional<errc> failure;
    std::string why;
    EXPECT_EQ(to.hear(usual, failure, why), usual);
}

} // namespace
} // namespace distlock::detail
