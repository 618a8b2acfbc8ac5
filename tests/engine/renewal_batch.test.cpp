// SPDX-License-Identifier: MIT
#include "distlock/engine/renewal_batch.hpp"

#include "engine/scheduled_lease.hpp"
#include "engine/trusted_pipeline.hpp"
#include "engine/vocabulary.hpp"

#include <cstdint>
#include <map>
#include <new>
#include <stop_token>
#include <string>
#include <utility>
#include <vector>

namespace distlock::test::of_renewal_batch {
namespace {

using time_point = lease_clock::time_point;
using strings = std::vector<std::string>;
using confirmed_and_missed = std::pair<std::uint64_t, std::uint64_t>;

[[noreturn]] void run_out_of_memory() { throw std::bad_alloc{}; }

/// A batch of three leases that are due, with a second to renew them.
template <class Conn>
class batch_test : public lock_test {
protected:
    using batch_type = detail::renewal_batch<Conn, manual_clock>;
    static constexpr time_point begun = manual_clock::start();

    confirmed_and_missed send() {
        std::vector<typename batch_type::entry> all{{&a.renewal}, {&b.renewal}, {&c.renewal}};
        const auto result = batch.send(all, begun + 1s, hurry.get_token());
        return {result.confirmed, result.missed};
    }
    scripted_step& expect_renewal(const char* of) { return redis.expect(extend_to("10000", of)).answers(yes()); }
    static bool is_renewed(const scheduled_lease& one) { return one.held.valid(begun + 9s); }
    static void make_needless(scheduled_lease& one) { one.held.extend(begun, 1h); }

    scheduled_lease a{"a", begun - 4s, {.ttl = 10s}};
    scheduled_lease b{"b", begun - 4s, {.ttl = 10s}};
    scheduled_lease c{"c", begun - 4s, {.ttl = 10s}};
    std::stop_source hurry;
    Conn redis;
    batch_type batch{redis};
};

// ---- over a pipelined connection

using RenewalBatchPipelined = batch_test<scripted_pipeline>;

struct pipeline_without_memory : scripted_pipeline {
    static void drop() { run_out_of_memory(); }
};
using RenewalBatchWithoutMemory = batch_test<pipeline_without_memory>;

TEST_F(RenewalBatchWithoutMemory, does_not_throw_if_even_dropping_the_connection_fails) {
    expect_renewal("a").meanwhile(run_out_of_memory);
    expect_renewal("b");
    expect_renewal("c");
    EXPECT_EQ(send(), confirmed_and_missed(0, 3));
}

TEST_F(RenewalBatchPipelined, sends_all_before_it_reads_a_reply) {
    expect_renewal("a").after(1ms).meanwhile([this] { EXPECT_EQ(redis.sent(), 3U); });
    expect_renewal("b").answers(reply::error("OOM command not allowed"));
    expect_renewal("c");
    EXPECT_EQ(send(), confirmed_and_missed(2, 1));
    EXPECT_TRUE(is_renewed(a) && !is_renewed(b) && is_renewed(c));
    EXPECT_EQ(redis.calls().back().deadline, begun + 1s) << "it may need that long to connect";
}

// A user's client may lead to several shards.
TEST_F(RenewalBatchPipelined, keeps_half_of_the_time_for_a_while_after_all_of_it_was_in_vain) {
    struct slow_to_connect : scripted_pipeline {
        static void send(std::span<const std::string_view>, time_point deadline, std::error_code& error) {
            manual_clock::sleep_until(deadline);
            error = errc::unreachable;
        }
    } hanging;
    detail::renewal_batch<slow_to_connect, manual_clock> over{hanging};
    for (const auto expected : {900ms, 450ms, 450ms, 450ms, 450ms, 900ms}) {
        std::vector<decltype(over)::entry> all{{&a.renewal}};
        const auto before = manual_clock::now();
        over.send(all, before + 900ms, {});
        EXPECT_EQ(manual_clock::now() - before, expected);
    }
}

TEST_F(RenewalBatchPipelined, still_gives_the_whole_time_after_a_quick_refusal) {
    make_needless(b);
    make_needless(c);
    expect_renewal("a").fails(errc::unreachable);
    send();
    expect_renewal("a");
    send();
    EXPECT_EQ(redis.calls().back().deadline, begun + 1s);
}

using RenewalBatchToCluster = batch_test<trusted_pipeline>;

TEST_F(RenewalBatchToCluster, keeps_half_of_the_time_for_the_replies) {
    make_needless(b);
    make_needless(c);
    expect_renewal("a");
    send();
    EXPECT_EQ(redis.calls().back().deadline, begun + 500ms);
}

using RenewalBatchUncounted = batch_test<uncounted_pipeline>;

TEST_F(RenewalBatchUncounted, does_not_take_a_later_reply_for_a_lost_one) {
    expect_renewal("a");
    expect_renewal("b").fails(errc::unreachable);
    expect_renewal("c");
    EXPECT_EQ(send(), confirmed_and_missed(1, 2));
    EXPECT_FALSE(is_renewed(a));
    EXPECT_TRUE(is_renewed(c));
}

struct pipeline_without_drop : uncounted_pipeline {
    void drop() = delete;
};
using RenewalBatchWithoutDrop = batch_test<pipeline_without_drop>;

TEST_F(RenewalBatchWithoutDrop, skips_the_replies_that_an_exception_has_left) {
    make_needless(c);
    expect_renewal("a").meanwhile(run_out_of_memory);
    expect_renewal("b");
    send();
    expect_renewal("a").answers(taken());
    expect_renewal("b");
    send();
    EXPECT_FALSE(is_renewed(a));
    EXPECT_TRUE(is_renewed(b));
}

struct pipeline_to_one_server : scripted_pipeline {
    static constexpr bool has_one_server = true;
};
using RenewalBatchToOneServer = batch_test<pipeline_to_one_server>;

TEST_F(RenewalBatchToOneServer, tries_only_once_to_connect) {
    expect_renewal("a").fails(errc::unreachable);
    EXPECT_EQ(send(), confirmed_and_missed(0, 3));
    EXPECT_EQ(redis.calls().back().deadline, begun + 1s)
        << "a handshake that is left halfway runs out before the next round";
}

TEST_F(RenewalBatchToOneServer, sends_the_text_of_a_script_once_unless_evalsha_is_forbidden) {
    const auto forbidden = reply::error("NOPERM this user has no permissions to run the 'evalsha' command");
    const auto expect_text = [this](const char* of) {
        redis.expect({"EVAL", std::string{protocol::exclusive::extend_script.text}, "1", "k", of, "10000"})
            .answers(yes());
    };
    expect_renewal("a").answers(no_script());
    expect_renewal("b").answers(no_script());
    expect_renewal("c").answers(forbidden);
    expect_text("a");
    expect_renewal("b");
    expect_text("c");
    EXPECT_EQ(send(), confirmed_and_missed(3, 0));
}

TEST_F(RenewalBatchToOneServer, blames_no_lease_for_a_time_out) {
    make_needless(b);
    make_needless(c);
    expect_renewal("a").after(1h);
    EXPECT_EQ(send(), confirmed_and_missed(0, 1));
    EXPECT_FALSE(a.renewal.held_others_up);
}

TEST_F(RenewalBatchPipelined, skips_leases_that_need_no_renewal_and_counts_each_batch_by_itself) {
    make_needless(b);
    expect_renewal("a");
    expect_renewal("c");
    EXPECT_EQ(send(), confirmed_and_missed(2, 0));
    EXPECT_EQ(send(), confirmed_and_missed(0, 0));
}

TEST_F(RenewalBatchPipelined, repeats_with_the_text_only_what_was_answered_noscript) {
    expect_renewal("a").answers(no_script());
    expect_renewal("b");
    expect_renewal("c").answers(reply::string("NOSCRIPT but no error"));
    redis.expect({"EVAL", std::string{protocol::exclusive::extend_script.text}, "1", "k", "a", "10000"}).answers(yes());
    EXPECT_EQ(send(), confirmed_and_missed(2, 1));
    EXPECT_TRUE(is_renewed(a));
    EXPECT_FALSE(a.held.extension_pending());
}

TEST_F(RenewalBatchPipelined, a_renewal_that_could_not_be_sent_is_not_pending_and_is_tried_again_later) {
    expect_renewal("a").fails(errc::unreachable);
    expect_renewal("b");
    expect_renewal("c");
    EXPECT_EQ(send(), confirmed_and_missed(2, 1));
    EXPECT_FALSE(a.held.extension_pending());
    EXPECT_GT(a.renewal.lease.due(), begun);
}

TEST_F(RenewalBatchPipelined, blames_a_time_out_only_on_the_renewal_that_it_waited_for) {
    a.renewal.held_others_up = true;
    expect_renewal("a");
    expect_renewal("b").times_out();
    expect_renewal("c");
    EXPECT_EQ(send(), confirmed_and_missed(1, 2));
    EXPECT_EQ(manual_clock::elapsed(), 1s);
    EXPECT_FALSE(a.renewal.held_others_up);
    EXPECT_TRUE(b.renewal.held_others_up);
    EXPECT_FALSE(c.renewal.held_others_up);
    EXPECT_TRUE(b.held.extension_pending() && c.held.extension_pending());
}

struct pipeline_to_a_failed_node : scripted_pipeline {
    static bool has_failed_at(std::string_view key) { return key == "k"; }
};
using RenewalBatchToAFailedNode = batch_test<pipeline_to_a_failed_node>;

TEST_F(RenewalBatchToAFailedNode, leaves_its_leases_to_a_batch_of_their_own) {
    EXPECT_EQ(send(), confirmed_and_missed(0, 0));
    EXPECT_TRUE(a.renewal.held_others_up && b.renewal.held_others_up && c.renewal.held_others_up);
    EXPECT_LE(a.renewal.lease.due(), begun);
    expect_renewal("a");
    expect_renewal("b");
    expect_renewal("c");
    EXPECT_EQ(send(), confirmed_and_missed(3, 0));
}

TEST_F(RenewalBatchPipelined, waits_no_longer_once_it_is_hurried) {
    expect_renewal("a").meanwhile([this] { hurry.request_stop(); });
    expect_renewal("b").times_out();
    expect_renewal("c");
    EXPECT_EQ(send(), confirmed_and_missed(1, 2));
    EXPECT_EQ(manual_clock::elapsed(), 0s);
}

TEST_F(RenewalBatchPipelined, without_memory_drops_the_stream_and_only_unanswered_renewals_are_pending) {
    expect_renewal("a");
    expect_renewal("b").answers(no_script());
    expect_renewal("c").meanwhile(run_out_of_memory);
    EXPECT_EQ(send().first, 1U);
    EXPECT_EQ(redis.drops(), 1U);
    EXPECT_FALSE(a.held.extension_pending());
    EXPECT_FALSE(b.held.extension_pending());
    EXPECT_TRUE(c.held.extension_pending());
    EXPECT_GT(b.renewal.lease.due(), begun);
}

// ---- one after the other

struct blocking_server : scripted_connection {
    static bool has_moved(lease_clock::time_point) { run_out_of_memory(); }
    static bool settle_releases(time_point) { run_out_of_memory(); }
};
using RenewalBatchInTurn = batch_test<blocking_server>;

TEST_F(RenewalBatchInTurn, goes_on_after_a_failure) {
    make_needless(a);
    expect_renewal("b").after(10ms).fails(errc::unknown_outcome);
    expect_renewal("c");
    EXPECT_EQ(send(), confirmed_and_missed(1, 1));
    EXPECT_TRUE(b.held.extension_pending());
    EXPECT_TRUE(b.renewal.held_others_up);
    EXPECT_FALSE(c.held.extension_pending());
    EXPECT_FALSE(c.renewal.held_others_up);
}

TEST_F(RenewalBatchInTurn, a_dead_shard_or_a_lack_of_votes_does_not_cost_the_next_lease) {
    expect_renewal("a").fails(errc::unreachable);
    expect_renewal("b").after(100ms).fails(errc::unknown_outcome);
    expect_renewal("c");
    EXPECT_EQ(send(), confirmed_and_missed(1, 2));
}

TEST_F(RenewalBatchInTurn, leaves_a_renewal_that_would_probably_time_out_to_the_next_batch) {
    expect_renewal("a").after(300ms);
    expect_renewal("b").after(300ms);
    EXPECT_EQ(send(), confirmed_and_missed(2, 0));
    EXPECT_LE(c.renewal.lease.due(), begun);
}

TEST_F(RenewalBatchInTurn, tries_its_first_renewal_even_if_its_time_is_over) {
    make_needless(b);
    make_needless(c);
    manual_clock::advance(1001ms);
    expect_renewal("a").fails(errc::unreachable);
    EXPECT_EQ(send(), confirmed_and_missed(0, 1));
    EXPECT_EQ(redis.calls().size(), 1U);
}

TEST_F(RenewalBatchInTurn, begins_no_further_renewal_when_it_is_hurried) {
    expect_renewal("a").after(1ms).meanwhile([this] { hurry.request_stop(); });
    EXPECT_EQ(send(), confirmed_and_missed(1, 0));
}

using RenewalBatchOverFragileConnection = batch_test<fragile_connection>;

TEST_F(RenewalBatchOverFragileConnection, begins_no_renewal_that_would_probably_time_out) {
    expect_renewal("a").after(300ms);
    expect_renewal("b").after(300ms);
    EXPECT_EQ(send(), confirmed_and_missed(2, 1));
    EXPECT_FALSE(c.held.extension_pending());
}

// Otherwise each unlock would use up one of the others' tries.
TEST_F(RenewalBatchOverFragileConnection, leaves_the_rest_due_when_it_is_hurried) {
    expect_renewal("a").after(1ms).meanwhile([this] { hurry.request_stop(); });
    EXPECT_EQ(send(), confirmed_and_missed(1, 0));
}

TEST_F(RenewalBatchInTurn, without_memory_the_current_renewal_is_pending) {
    expect_renewal("a").meanwhile(run_out_of_memory);
    send();
    EXPECT_TRUE(a.held.extension_pending());
    EXPECT_FALSE(b.held.extension_pending());
}

TEST_F(RenewalBatchInTurn, without_memory_no_master_has_moved_and_no_release_is_settled) {
    EXPECT_FALSE(batch.has_moved({}));
    EXPECT_FALSE(batch.settle_releases(begun + 1s));
}

// ---- over a quorum

/// A quorum that decides on each token after its delay.
struct slow_quorum : scripted_connection {
    struct decision {
        lease_clock::duration delay{};
        std::error_code error{};
    };
    class borrower {
    public:
        static constexpr bool can_overlap = true;

        explicit borrower(slow_quorum& of)
            : of_{of} {
            ++of_.borrowers;
        }
        void begin(const protocol::command& command, time_point /*deadline*/) {
            decision_ = of_.decisions[of_.asked.emplace_back(command.argv()[4])];
            decided_at_ = manual_clock::now() + decision_.delay;
        }
        bool go_on() const { return manual_clock::now() >= decided_at_; }
        static void wait() { manual_clock::advance(1ms); }
        reply result(std::error_code& ec) const {
            ec = decision_.error;
            return ec ? reply{} : yes();
        }

    private:
        slow_quorum& of_;
        decision decision_;
        time_point decided_at_{};
    };

    std::map<std::string, decision> decisions;
    strings asked;
    int borrowers = 0;
};
using RenewalBatchOverQuorum = batch_test<slow_quorum>;

TEST_F(RenewalBatchOverQuorum, takes_as_long_as_its_slowest_renewal) {
    redis.decisions = {{"a", {20ms}}, {"b", {30ms}}, {"c", {25ms, errc::unknown_outcome}}};
    EXPECT_EQ(send(), confirmed_and_missed(2, 1));
    EXPECT_EQ(manual_clock::elapsed(), 30ms);
    EXPECT_TRUE(is_renewed(a) && is_renewed(b) && !is_renewed(c));
    EXPECT_TRUE(c.held.extension_pending());
    EXPECT_FALSE(c.renewal.held_others_up) << "all leases have the same masters";
}

TEST_F(RenewalBatchOverQuorum, skips_leases_that_need_no_renewal_and_uses_its_ballots_again) {
    make_needless(b);
    EXPECT_EQ(send(), confirmed_and_missed(2, 0));
    const int before = redis.borrowers;
    manual_clock::advance(1ms);
    EXPECT_EQ(send(), confirmed_and_missed(2, 0));
    EXPECT_EQ(redis.asked, (strings{"a", "c", "a", "c"}));
    EXPECT_EQ(redis.borrowers, before);
}

} // namespace
} // namespace distlock::test::of_renewal_batch
