// SPDX-License-Identifier: MIT
//
// A release frees the lock, whatever the server refuses and whatever the lock's side keys hold, and leaves alone what belongs to others.
// This needs a real server, because the simulated one has no users and no memory.
#include "distlock/protocol/holder.hpp"
#include "distlock/protocol/queued.hpp"

#include "simulation/redis/real_client.hpp"
#include "support/redis_server.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <string>
#include <string_view>
#include <vector>

namespace distlock::simulation {
namespace {

using namespace std::chrono_literals;
using protocol::command;
using protocol::queued;
using protocol::verdict;

class LineRefusals : public testing::Test {
protected:
    static constexpr std::string_view waiting = "k:distlock.waiting{k}";
    static constexpr std::string_view asked = "k:distlock.asked{k}";
    const std::string me = std::string(32, 'a');
    const std::string other = std::string(32, 'b');
    const queued lock{"k", {}};

    LineRefusals() { admin.execute({"SCRIPT", "LOAD", protocol::line_script.text}); }

    reply ask(const queued& as, const std::string& token, std::chrono::microseconds waited = 0us) {
        command out;
        as.ask(out, "k", token, 60s, waited, 1s);
        return admin.execute(out.argv());
    }
    verdict asks(const std::string& token) { return lock.acquired(ask(lock, token)); }

    static verdict release(real_client& by, const queued& as, const std::string& token) {
        command out;
        as.release(out, "k", token);
        out.send_whole_text();
        return queued::compared(by.execute(out.argv()));
    }
    verdict release() { return release(admin, lock, me); }

    real_client login(std::string_view keys) {
        admin.execute({"ACL", "SETUSER", "app", "reset", "on", "nopass", keys, "+@all"});
        real_client app{server.socket_path()};
        app.execute({"AUTH", "app", "any"});
        return app;
    }
    bool exists(std::string_view key) { return admin.execute({"EXISTS", key}).is_integer(1); }

    test::redis_server server;
    real_client admin{server.socket_path()};
};

TEST_F(LineRefusals, the_key_is_gone_after_the_release_even_if_somebody_has_just_given_up) {
    ASSERT_EQ(asks(me), verdict::yes);
    ASSERT_EQ(asks(other), verdict::busy);
    EXPECT_EQ(release(admin, lock, other), verdict::taken);
    EXPECT_EQ(release(), verdict::yes);
    EXPECT_FALSE(exists("k"));
    ASSERT_EQ(asks(me), verdict::yes);
    ASSERT_EQ(asks(other), verdict::busy);
    EXPECT_EQ(lock.acquired(ask(lock, other, -1us)), verdict::busy);
    EXPECT_EQ(release(), verdict::yes);
    EXPECT_FALSE(exists("k"));
}

TEST_F(LineRefusals, side_keys_may_hold_anything) {
    for (const auto side : {waiting, asked}) {
        ASSERT_EQ(asks(me), verdict::yes);
        ASSERT_EQ(asks(other), verdict::busy);
        admin.execute({"SET", side, "nonsense"});
        EXPECT_EQ(release(), verdict::yes);
        EXPECT_FALSE(exists("k")) << side;
        admin.execute({"DEL", waiting, asked});
    }
    ASSERT_EQ(asks(me), verdict::yes);
    admin.execute({"ZADD", waiting, "1", other});
    admin.execute({"HSET", asked, other, "nonsense"});
    EXPECT_EQ(release(), verdict::yes);
    EXPECT_FALSE(exists("k"));
    EXPECT_FALSE(exists(waiting)) << "who never asked is no waiting client";
}

TEST_F(LineRefusals, a_server_without_memory_frees_the_lock_and_calls_the_next) {
    ASSERT_EQ(asks(me), verdict::yes);
    ASSERT_EQ(asks(other), verdict::busy);
    admin.execute({"CONFIG", "SET", "maxmemory", "1"});
    EXPECT_EQ(release(), verdict::yes);
    EXPECT_EQ(admin.execute({"GET", "k"}).text(), other);
}

TEST_F(LineRefusals, a_forgotten_script_frees_the_lock) {
    ASSERT_EQ(asks(me), verdict::yes);
    admin.execute({"SCRIPT", "FLUSH"});
    EXPECT_EQ(release(), verdict::yes);
    EXPECT_FALSE(exists("k"));
}

TEST_F(LineRefusals, a_user_needs_no_right_but_to_keys_that_begin_with_the_locks_name) {
    ASSERT_EQ(asks(me), verdict::yes);
    ASSERT_EQ(asks(other), verdict::busy);
    auto app = login("~k*");
    EXPECT_EQ(release(app, lock, me), verdict::yes);
    EXPECT_EQ(admin.execute({"GET", "k"}).text(), other) << "called";
}

TEST_F(LineRefusals, a_user_without_right_to_side_keys_frees_the_lock) {
    ASSERT_EQ(asks(me), verdict::yes);
    auto app = login("~k");
    EXPECT_EQ(release(app, lock, me), verdict::yes);
    EXPECT_FALSE(exists("k"));
}

// It took the lock with a plain SET, which needs no other right.
TEST_F(LineRefusals, so_does_a_writer) {
    const queued writer{"k", {}, queued::alone};
    ASSERT_TRUE(admin.execute({"SET", "k", me, "PX", "60000"}).is_status("OK"));
    auto app = login("~k");
    EXPECT_EQ(release(app, writer, me), verdict::yes);
    EXPECT_FALSE(exists("k"));
}

// A cluster refuses them too while it moves their slot.
TEST_F(LineRefusals, a_reader_extends_and_releases_without_the_side_keys) {
    const queued reader{"k", {}, queued::readers};
    ASSERT_EQ(reader.acquired(ask(reader, me)), verdict::yes);
    auto app = login("~k");
    command extends;
    reader.extend(extends, "k", me, 60s);
    EXPECT_EQ(app.execute(extends.argv()), reply::integer(1));
    EXPECT_EQ(release(app, reader, me), verdict::yes);
    EXPECT_FALSE(exists("k"));
}

TEST_F(LineRefusals, a_client_without_the_right_to_set_a_ttl_leaves_no_key) {
    ASSERT_EQ(asks(me), verdict::yes);
    ASSERT_EQ(asks(other), verdict::busy);
    auto app = login("~k*");
    admin.execute({"ACL", "SETUSER", "app", "-pexpire"});
    EXPECT_EQ(release(app, lock, me), verdict::yes);
    EXPECT_FALSE(exists("k"));
    EXPECT_FALSE(exists(std::string{waiting} + "." + other));
}

TEST_F(LineRefusals, a_reader_is_released_by_a_server_that_has_forgotten_the_script) {
    const queued reader{"k", {}, queued::readers};
    ASSERT_EQ(reader.acquired(ask(reader, me)), verdict::yes);
    ASSERT_EQ(reader.acquired(ask(reader, other)), verdict::yes);
    admin.execute({"SCRIPT", "FLUSH"});
    EXPECT_EQ(release(admin, reader, me), verdict::yes);
    EXPECT_EQ(admin.execute({"ZCARD", "k"}).as_integer(), 1);
    EXPECT_EQ(release(admin, reader, me), verdict::expired);
}

TEST_F(LineRefusals, a_foreign_key_under_the_locks_name_stays_as_it_is) {
    for (const std::string_view command : {"SADD", "ZADD", "LPUSH"}) {
        admin.execute({"DEL", "k"});
        admin.execute({command, "k", "1", "mine"});
        const auto before = admin.execute({"DUMP", "k"});
        EXPECT_EQ(asks(me), verdict::refused) << command;
        EXPECT_EQ(release(), verdict::taken) << command;
        EXPECT_EQ(admin.execute({"DUMP", "k"}), before) << command;
        EXPECT_FALSE(exists(waiting)) << command;
    }
}

TEST_F(LineRefusals, so_does_a_sorted_set_whose_members_resemble_tokens) {
    for (const auto& member : {other, "user:" + other, other + "01234567"}) {
        admin.execute({"DEL", "k"});
        admin.execute({"ZADD", "k", "1", member});
        if (member != other) {
            admin.execute({"EXPIRE", "k", "600"});
        }
        EXPECT_EQ(asks(me), verdict::refused) << member;
        EXPECT_TRUE(admin.execute({"EVAL", protocol::holder::ask_script.text, "1", "k"}).is_error()) << member;
        EXPECT_EQ(admin.execute({"ZCARD", "k"}), reply::integer(1)) << member;
    }
}

TEST_F(LineRefusals, holders_mend_a_key_that_somebody_has_made_persistent) {
    const queued reader{"k", {}, queued::readers};
    ASSERT_EQ(reader.acquired(ask(reader, me)), verdict::yes);
    ASSERT_EQ(reader.acquired(ask(reader, other)), verdict::yes);
    admin.execute({"PERSIST", "k"});
    EXPECT_EQ(release(admin, reader, me), verdict::yes);
    EXPECT_GT(admin.execute({"PTTL", "k"}).as_integer(), 0);
    admin.execute({"PERSIST", "k"});
    EXPECT_EQ(release(admin, reader, other), verdict::yes);
    EXPECT_FALSE(exists("k"));
}

TEST_F(LineRefusals, a_foreign_key_does_not_keep_the_other_locks_from_being_released) {
    const queued both{std::vector<std::string>{"k", "l"}, {}};
    ASSERT_EQ(both.acquired(ask(both, me)), verdict::yes);
    admin.execute({"DEL", "k"});
    admin.execute({"LPUSH", "k", "mine"});
    EXPECT_EQ(release(admin, both, me), verdict::taken);
    EXPECT_TRUE(exists("k"));
    EXPECT_FALSE(exists("l"));
}

TEST_F(LineRefusals, a_lease_that_was_adopted_from_a_reader_is_released_as_a_readers) {
    ASSERT_EQ(lock.acquired(ask({"k", {}, queued::readers}, me)), verdict::yes);
    queued taker{"k", {}, queued::alone};
    command adopts;
    taker.adopt(adopts, "k", me, 60s);
    command releases;
    taker.release(releases, "k", me, 1s);
    releases.send_whole_text();
    EXPECT_EQ(admin.execute(releases.argv()), reply::integer(1));
    EXPECT_LT(admin.execute({"PTTL", "k"}).as_integer(), 2'000);
}

} // namespace
} // namespace distlock::simulation
