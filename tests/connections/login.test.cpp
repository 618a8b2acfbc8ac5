// SPDX-License-Identifier: MIT
#include "helpers.hpp"

#include <atomic>
#include <future>
#include <stdexcept>
#include <thread>
#include <vector>

namespace distlock::test {
namespace {

class Login : public own_server {
protected:
    void set_user(std::vector<std::string> rules) {
        rules.insert(rules.begin(), {"ACL", "SETUSER", "ann", "on"});
        ASSERT_TRUE(control.command(rules).is_status("OK"));
    }
    std::string url(const std::string& login) const { return "unix://" + login + '@' + server.socket_path().string(); }
};

TEST_F(Login, ComesFromTheUrlOrTheOptions) {
    set_user({">secret", "+@all", "~*"});
    pool by_url{url("ann:secret")};
    pool by_options{url("bob:other"), {.user = "ann", .password = "secret"}};
    EXPECT_EQ(run(by_url, {"ACL", "WHOAMI"}).text(), "ann");
    EXPECT_EQ(run(by_options, {"ACL", "WHOAMI"}).text(), "ann");
}

TEST_F(Login, ThatHasNeverWorkedEndsAWait) {
    control.command({"CONFIG", "SET", "requirepass", "secret"});
    const auto refusal = [](const std::string& to, std::string_view part) {
        pool redis{to};
        return fails_with([&] { redis_lock(redis, "k", {.give_up_after = unlimited}).lock(); }, errc::refused, part);
    };
    EXPECT_TRUE(refusal(server.url_unix(), "NOAUTH"));
    EXPECT_TRUE(refusal(url(":wrong"), "WRONGPASS"));
    EXPECT_TRUE(refusal(url(":secret") + "?db=999", "DB index"));
    EXPECT_EQ(control.calls("set"), 0U);
}

TEST_F(Login, ThatHasWorkedIsWaitedFor) {
    set_user({">secret", "+@all", "~*"});
    pool redis{url("ann:secret")};
    ASSERT_FALSE(error_of(redis));
    set_user({"<secret"});
    control.kill_clients();
    auto waiter = std::async(std::launch::async, [&] { return redis_lock{redis, "k"}.try_lock_for(20s); });
    EXPECT_TRUE(eventually([&] { return control.calls("auth") > 3; }));
    set_user({">secret"});
    EXPECT_TRUE(waiter.get());
}

TEST_F(Login, AsksForCredentialsEachTime) {
    std::atomic<int> number{1};
    pool redis{server.url_unix(), {.credentials = [&] { return credentials{"ann", std::to_string(number)}; }}};
    for (; number < 4; ++number) {
        set_user({"resetpass", ">" + std::to_string(number), "+@all", "~*"});
        control.kill_clients();
        EXPECT_TRUE(can_lock(redis));
    }
}

TEST_F(Login, SaysWhyThereAreNoCredentials) {
    pool redis{server.url_unix(),
               {.credentials = [] -> credentials { throw std::runtime_error{"the vault is shut"}; }}};
    EXPECT_TRUE(fails_with([&] { can_lock(redis); }, errc::unreachable, "no credentials: the vault is shut"));
}

TEST_F(Login, SlowCredentialsHoldUpTheDestructorButNoCall) {
    std::promise<void> go;
    std::atomic<bool> has_begun{false};
    std::atomic<bool> has_returned{false};
    hiredis_options options{.connect_timeout = 200ms};
    options.credentials = [&, allowed = go.get_future().share()] {
        has_begun = true;
        allowed.wait();
        std::this_thread::sleep_for(100ms);
        has_returned = true;
        return credentials{};
    };
    {
        pool redis{server.url_unix(), options};
        EXPECT_EQ(error_of(redis), errc::unreachable);
        EXPECT_TRUE(eventually([&] { return has_begun.load(); }));
        go.set_value();
    }
    EXPECT_TRUE(has_returned);
}

TEST_F(Login, NoLockIsGrantedThatCouldNotBeReleased) {
    const bool checks_steps = control.command({"EVAL", "return redis.acl_check_cmd and 1", "0"}).is_integer(1);
    for (const std::string missing : {"eval", "get", "del"}) {
        if (missing != "eval" && !checks_steps) { // Redis 6.2
            continue;
        }
        set_user({">secret", "~*", "+@all", "-" + missing});
        pool redis{url("ann:secret")};
        EXPECT_FALSE(error_of(redis));
        EXPECT_TRUE(fails_with([&] { can_lock(redis); }, errc::refused, "no lock could be released")) << missing;
        EXPECT_FALSE(control.exists("k"));
        set_user({"+" + missing});
        EXPECT_TRUE(can_lock(redis)) << missing;
    }
}

TEST_F(Login, NeedsNeitherInfoNorEvalsha) {
    set_user({">secret", "~*", "+@all", "-info", "-evalsha"});
    pool redis{url("ann:secret")};
    for (int i = 0; i < 3; ++i) {
        EXPECT_TRUE(can_lock(redis));
    }
}

TEST_F(Login, AFullServerIsNamed) {
    control.command({"CONFIG", "SET", "maxclients", "1"});
    for (const auto& to : {server.url_unix(), server.url_tcp()}) {
        pool redis{to};
        EXPECT_EQ(error_of(redis), errc::refused);
        EXPECT_TRUE(redis.last_error().contains("maxclients")) << redis.last_error();
    }
}

} // namespace
} // namespace distlock::test
