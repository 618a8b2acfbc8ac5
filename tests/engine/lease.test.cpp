// SPDX-License-Identifier: MIT
//
// A lease without an acquirer. The other files of this directory test its operations with whole locks.
#include "distlock/engine/lease.hpp"

#include "engine/fake_renewer.hpp"
#include "engine/vocabulary.hpp"
#include "support/in_a_fork.hpp"

#include "distlock/engine/extension.hpp"
#include "distlock/engine/handover.hpp"
#include "distlock/protocol/queued.hpp"

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::test::of_lease {
namespace {

using strings = std::vector<std::string>;

template <class Conn>
using lease_over = detail::lease<protocol::exclusive, Conn, manual_clock>;

/// Has an optional member of the real connections.
struct entrusting_pipeline : scripted_pipeline {
    void entrust(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        ++entrusted;
        send(argv, deadline, ec);
    }

    int entrusted = 0;
};

/// Runs an action once, in the next notice of a loss or a release.
struct reacting_observer : observer {
    void lost(std::string_view, loss_reason) override { react(); }
    void released(std::string_view, release_outcome, duration) override {
        ++releases;
        react();
    }
    void react() {
        if (const auto action = std::exchange(once, nullptr)) {
            action();
        }
    }
    std::function<void()> once;
    int releases = 0;
};

template <class Lease>
void grant(Lease& lease, const char* token = "t") {
    lease.owe_leftovers();
    lease.token() = token;
    lease.begin({manual_clock::now(), 0}, manual_clock::now());
}

class BareLease : public lock_test {
protected:
    BareLease() { lease.emplace(redis, "k", lock_options{.ttl = 10s, .watchdog = &watchdog, .observe = &owner}); }

    fake_renewer watchdog;
    reacting_observer owner;
    entrusting_pipeline redis;
    scripted_connection blocking;
    std::optional<lease_over<entrusting_pipeline>> lease;
};

/// Time passes between any two readings.
struct ticking_clock : manual_clock {
    static time_point now() {
        advance(1ms);
        return manual_clock::now();
    }
};

TEST_F(BareLease, a_loss_has_been_told_when_it_is_first_not_owned) {
    for (const auto ttl : {100ms, 101ms}) { // so that the lease ends after an odd and an even number of readings
        detail::lease<protocol::exclusive, scripted_connection, ticking_clock> its{blocking, "k", {.ttl = ttl}};
        grant(its);
        const auto over = its.stop_token();
        while (its.is_owned()) {
        }
        EXPECT_TRUE(over.stop_requested());
        blocking.expect(del("t")).answers(gone());
        its.release(ec);
    }
}

// ---- constructing

TEST_F(BareLease, a_renewer_of_the_programs_own_serves_one_server_and_a_quorum) {
    EXPECT_TRUE(watchdog.serves(false));
    EXPECT_TRUE(watchdog.serves(true));
}

TEST_F(BareLease, never_giving_up_does_not_overflow_a_deadline) {
    lease.emplace(redis, "k", lock_options{.give_up_after = unlimited});
    grant(*lease);
    redis.expect(del("t")).answers(yes());
    lease->release(ec);
    EXPECT_EQ(redis.calls().back().deadline, manual_clock::now() + detail::longest_ttl);
}

// ---- releasing

TEST_F(BareLease, a_release_is_left_to_the_connection_first_and_only_repeated_if_it_fails) {
    const auto check = [this](release_outcome outcome, std::error_code reported) {
        grant(*lease);
        redis.entrusted = 0;
        EXPECT_EQ(lease->release(ec), outcome);
        EXPECT_EQ(ec, reported);
        EXPECT_EQ(redis.entrusted, 1);
    };
    redis.expect(del("t")).answers(yes());
    check(release_outcome::released, {});

    redis.expect(del("t")).fails(errc::unknown_outcome);
    redis.expect(del("t")).answers(gone());
    check(release_outcome::released, {});

    redis.expect(del("t")).fails(errc::unreachable);
    redis.expect(del("t")).fails(errc::unreachable);
    check(release_outcome::unknown, errc::unknown_outcome); // the first may be sent after all

    redis.expect(del("t")).answers(reply::error("LOADING Redis is loading"));
    redis.expect(del("t")).answers(reply::error("LOADING Redis is loading"));
    check(release_outcome::unknown, errc::refused);

    redis.expect(del("t")).answers(yes()); // what is still owed, when the object is destroyed
    redis.expect(del("t")).answers(yes());
}

// adopt() relies on this: such a release would end the new hold unnoticed.
TEST_F(BareLease, knows_which_releases_may_be_on_their_way) {
    const auto& releases = lease->releases();
    grant(*lease, "unlocked");
    EXPECT_FALSE(releases.has_sent("unlocked"));
    redis.expect(del("unlocked")).answers(yes());
    lease->unlock();
    EXPECT_TRUE(releases.has_sent("unlocked"));
    lease->release(ec);

    for (const std::string name : {"tried", "left"}) {
        lease->owe_leftovers();
        lease->token() = name;
        lease->owe_token(manual_clock::now());
        EXPECT_FALSE(releases.has_sent(name));
        redis.expect(del(name)).fails(errc::unknown_outcome);
        if (name == "tried") {
            EXPECT_FALSE(lease->pay_debts(lease->io_deadline()));
        } else {
            lease->entrust_debts();
        }
        EXPECT_TRUE(releases.has_sent(name));
    }
}

TEST_F(BareLease, an_unlock_that_waits_for_its_reply_is_told_at_once_and_once) {
    lease_over<scripted_connection> waiting{blocking, "k", {.observe = &owner}};
    grant(waiting);
    blocking.expect(del("t")).answers(yes());
    waiting.unlock();
    EXPECT_EQ(owner.releases, 1);
    waiting.tell_released();
    EXPECT_EQ(owner.releases, 1);
}

TEST_F(BareLease, a_release_after_an_unlock_tells_its_outcome) {
    grant(*lease);
    redis.expect(del("t")).answers(yes());
    lease->unlock();
    EXPECT_EQ(owner.releases, 0);
    EXPECT_EQ(lease->release(ec), release_outcome::released);
    EXPECT_EQ(owner.releases, 1);
}

TEST_F(BareLease, min_hold_does_not_count_for_a_grant_that_was_never_used) {
    lease.emplace(redis, "k", lock_options{.min_hold = 5s});
    grant(*lease);
    redis.expect(del("t")).answers(yes());
    lease->unlock(1s, false);
}

TEST_F(BareLease, is_not_released_again_if_the_notice_of_its_loss_has_released_it) {
    grant(*lease);
    manual_clock::advance(10s);
    owner.once = [this] { lease->unlock(); };
    redis.expect(del("t")).answers(gone());
    EXPECT_EQ(lease->release(ec), release_outcome::expired);
}

TEST_F(BareLease, an_unlock_keeps_what_the_notice_of_the_loss_has_adopted) {
    grant(*lease);
    manual_clock::advance(10s);
    owner.once = [this] { detail::handover{*lease}.adopt("given", ec); };
    redis.expect_any("EVALSHA").answers(reply::array({reply::integer(10'000), reply::integer(0)}));
    lease->unlock();
    EXPECT_TRUE(lease->is_owned());
    redis.expect(del("given")).answers(yes());
    redis.expect(del("t")).answers(gone());
}

TEST_F(BareLease, the_destructor_leaves_the_watchdog_and_releases_what_its_last_notice_has_locked) {
    auto& dying = *lease;
    grant(dying);
    owner.once = [&] { grant(dying, "again"); };
    redis.expect(del("t")).answers(yes());
    redis.expect(del("again")).answers(yes());
    lease.reset();
    EXPECT_EQ(watchdog.log, (strings{"add", "remove", "forget"}));
}

TEST_F(BareLease, the_destructor_releases_what_the_notice_of_a_loss_has_locked) {
    auto& dying = *lease;
    grant(dying);
    manual_clock::advance(10s);
    owner.once = [&] { grant(dying, "again"); };
    redis.expect(del("t")).answers(gone());
    redis.expect(del("again")).answers(yes());
    lease.reset();
}

TEST_F(BareLease, a_whole_lock_still_works_in_its_last_notice_and_leaves_no_key) {
    struct mortal_policy : retry::sleep {
        std::shared_ptr<int> life;
    };
    const auto life = std::make_shared<int>();
    {
        redis_lock<scripted_connection, mortal_policy, manual_clock> dying{
            blocking, "k", {.ttl = 10s, .observe = &owner}, mortal_policy{retry::sleep{1ms}, life}};
        for (int i = 0; i < 2; ++i) {
            blocking.expect_any("SET");
            blocking.expect_any(i == 0 ? "EVALSHA" : "EVAL").answers(yes());
        }
        dying.lock();
        owner.once = [&] {
            ASSERT_EQ(life.use_count(), 2) << "a part of the lock is destroyed already";
            manual_clock::advance(1s);
            dying.lock();
        };
    }
    EXPECT_GT(blocking.calls().back().deadline, manual_clock::now());
    EXPECT_EQ(owner.releases, 1) << "another notice could lock once more";
}

TEST_F(BareLease, a_grant_whose_renewal_cannot_start_is_released_at_once) {
    watchdog.fails = true;
    redis.expect(del("t")).answers(yes());
    EXPECT_THROW(grant(*lease), std::system_error);
    EXPECT_EQ(redis.entrusted, 1);
}

// ---- adopting

TEST_F(BareLease, keeps_no_token_that_it_could_not_adopt) {
    redis.expect_any("EVALSHA").fails(errc::unreachable);
    EXPECT_FALSE(detail::handover{*lease}.adopt("given", ec));
    EXPECT_EQ(lease->last_error(), "\"k\" at script: scripted");
    EXPECT_EQ(lease->token(), "");
    watchdog.fails = true;
    redis.expect_any("EVALSHA").answers(reply::array({reply::integer(10'000), reply::integer(0)}));
    EXPECT_THROW(detail::handover{*lease}.adopt("given", ec), std::system_error);
    EXPECT_EQ(lease->token(), "");
}

// ---- forked children

TEST_F(BareLease, a_child_registers_anew_with_the_watchdog) {
    grant(*lease);
    const int status = in_a_fork([this] {
        lease->enter();
        grant(*lease, "child");
        return watchdog.log == strings{"add", "remove", "forget", "add"} ? 0 : 1;
    });
    EXPECT_EQ(status, 0);
    redis.expect(del("t")).answers(yes());
}

TEST_F(BareLease, a_child_does_not_have_its_parents_lease_renewed) {
    grant(*lease);
    EXPECT_EQ(in_a_fork([this] { return detail::extension{*lease, {}}.extend(10s, ec) || watchdog.watches() ? 1 : 0; }),
              0);
    redis.expect(del("t")).answers(yes());
}

TEST_F(BareLease, a_child_may_destroy_it_although_its_parent_was_in_a_callback) {
    for (const bool uses_it_first : {false, true}) {
        int status = -1;
        owner.once = [&] {
            status = in_a_fork([&] {
                if (uses_it_first) {
                    lease->enter();
                }
                lease.reset();
                return 0;
            });
        };
        lease->tell(&observer::lost, loss_reason::taken);
        EXPECT_EQ(status, 0) << uses_it_first;
    }
}

// ---- messages

TEST_F(BareLease, names_three_keys_at_most) {
    const auto message = [this](const strings& keys) {
        using several = detail::lease<protocol::queued, scripted_connection, manual_clock>;
        return several{blocking, protocol::queued{keys, {}}, keys.front(), {}}.last_error();
    };
    EXPECT_EQ(message({"a", "b", "c"}), R"("a", "b", "c" at script)");
    EXPECT_EQ(message({"a", "b", "c", "d", "e"}), R"("a", "b", "c" and 2 more at script)");
}

} // namespace
} // namespace distlock::test::of_lease
