// SPDX-License-Identifier: MIT
#include <distlock/transport/question_queue.hpp>

#include "support/allocations.hpp"

#include <distlock/protocol/release_scripts.hpp>

#include <gtest/gtest.h>

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <memory>
#include <span>
#include <string>
#include <string_view>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;

/// A clock that stands still until it is set.
struct set_clock : lease_clock {
    static time_point now() noexcept { return time; }
    static inline time_point time{std::chrono::hours{1}};
};

class QuestionQueue : public ::testing::Test {
protected:
    explicit QuestionQueue(bool moves = false)
        : all{monitor, moves} {}

    using handle = std::shared_ptr<question<set_clock>>;

    handle ask(std::initializer_list<std::string_view> words, bool is_release = false) {
        auto made = std::make_shared<question<set_clock>>();
        made->write({words.begin(), words.size()}, 1s);
        made->is_release = is_release;
        all.add(made);
        return made;
    }
    handle release() { return ask({"EVAL", "text", "1", "k"}, true); }
    handle attempt() {
        auto made = ask({"SET", "k", "token"});
        made->takes_a_lock = true;
        return made;
    }
    /// Sends this many commands, and gives each one up.
    void abandon(int count, bool are_attempts = true) {
        for (int i = 0; i < count; ++i) {
            const auto asked = are_attempts ? attempt() : ask({"PING"});
            ASSERT_NE(send(), "") << i;
            all.note_abandoned(*asked);
        }
    }
    /// Sends everything that is queued, but at most `most` octets. Returns what was sent.
    std::string send(std::size_t most = std::string::npos) {
        const std::string gone{all.next_octets(1, false, {}).substr(0, most)};
        all.note_gone(gone.size());
        return gone;
    }
    bool hear(reply got, bool is_last_octet = true) {
        return all.take_answer(std::move(got), is_last_octet, set_clock::now());
    }
    /// The server shows that it is alive.
    void ping() {
        ask({"PING"});
        send();
        hear(reply::status("PONG"));
    }
    void break_stream(bool by_server = true) { all.lose_stream(errc::unknown_outcome, why, by_server); }
    /// Gives the same reply to all commands, until none is left to send. Returns how many there were.
    int answer_all(const reply& with) {
        int count = 0;
        for (send(); all.oldest() != nullptr; send()) {
            hear(with);
            ++count;
        }
        return count;
    }

    calling_mutex<set_clock> monitor;
    question_queue<set_clock> all;
    const std::shared_ptr<const std::string> why = std::make_shared<const std::string>("the end");
};

TEST_F(QuestionQueue, answers_belong_to_the_oldest_question) {
    const auto first = ask({"GET", "a"});
    const auto second = ask({"GET", "b"});
    EXPECT_EQ(send(), "*2\r\n$3\r\nGET\r\n$1\r\na\r\n*2\r\n$3\r\nGET\r\n$1\r\nb\r\n");
    EXPECT_TRUE(hear(reply::string("1"), false));
    EXPECT_EQ(first->answer, reply::string("1"));
    EXPECT_FALSE(second->is_settled());
    EXPECT_TRUE(hear(reply::string("2")));
    EXPECT_EQ(second->answer, reply::string("2"));
    EXPECT_TRUE(all.empty());
}

TEST_F(QuestionQueue, an_undo_that_is_still_being_sent_does_not_count_among_the_needless_octets) {
    attempt();
    const auto size = send().size();
    release();
    send(0);
    EXPECT_EQ(all.needless_octets(), size) << "the system would never have so many to discard";
}

TEST_F(QuestionQueue, after_a_hundred_abandoned_attempts_the_next_waits_until_all_are_answered) {
    for (int round = 0; round < 2; ++round) {
        abandon(100, false);
        abandon(50);
        hear(reply::status("PONG"));
        abandon(50);
        attempt();
        while (all.oldest() != nullptr) {
            EXPECT_EQ(send(), "");
            hear(reply::nil());
        }
        EXPECT_EQ(answer_all(reply::nil()), 1);
    }
}

TEST_F(QuestionQueue, attempts_that_are_held_back_end_with_the_connection_and_other_commands_do_not) {
    abandon(100);
    const auto held_back = attempt();
    const auto behind_it = ask({"PING"});
    break_stream();
    EXPECT_EQ(held_back->failure, errc::unreachable);
    EXPECT_FALSE(behind_it->is_settled());
    attempt();
    EXPECT_EQ(answer_all(reply::nil()), 2) << "the next connection is not behind";
}

// A cluster's node that pauses writes still gives the slot map, if that is the first command on a connection.
TEST_F(QuestionQueue, only_the_answer_to_an_attempt_or_a_release_shows_that_the_server_has_caught_up) {
    const auto takes_two_attempts_at_once = [&] {
        attempt();
        send();
        attempt();
        const bool does = !send().empty();
        answer_all(reply::nil());
        return does;
    };
    abandon(100);
    break_stream();
    ask({"CLUSTER", "SLOTS"});
    answer_all(reply::nil());
    EXPECT_FALSE(takes_two_attempts_at_once());
    EXPECT_TRUE(takes_two_attempts_at_once());
    abandon(100);
    break_stream();
    release();
    answer_all(reply::integer(1));
    EXPECT_TRUE(takes_two_attempts_at_once());
}

TEST_F(QuestionQueue, a_large_release_waits_for_the_login_once_it_has_ended_a_connection) {
    ask({"EVAL", "text", "1", std::string(70'000, 'k')}, true);
    send();
    break_stream();
    EXPECT_EQ(all.next_octets(2, true, {}).size(), 0U);
}

TEST_F(QuestionQueue, a_refused_release_goes_out_again_when_another_one_is_carried_out) {
    release();
    const auto octets = send();
    hear(reply::error("NOREPLICAS Not enough good replicas to write."));
    ask({"DEL", "other"}, true);
    send();
    hear(reply::integer(1));
    EXPECT_EQ(send(), octets);
}

TEST_F(QuestionQueue, a_large_release_is_given_up_if_it_ends_one_connection_after_another) {
    const auto large = ask({"EVAL", "text", "1", std::string(70'000, 'k')}, true);
    release();
    for (int i = 0; i < 5; ++i) { // time-outs do not count
        send();
        break_stream(false);
    }
    for (int i = 0; i < 3; ++i) {
        EXPECT_GT(send().size(), 70'000U) << i;
        break_stream();
    }
    EXPECT_TRUE(large->is_free());
    for (int i = 0; i < 5; ++i) {
        EXPECT_TRUE(send().ends_with("$1\r\nk\r\n")) << i;
        break_stream();
    }
}

TEST_F(QuestionQueue, a_large_release_outlasts_a_balancer_that_has_no_server) {
    ask({"EVAL", "text", "1", std::string(70'000, 'k')}, true);
    for (std::uint64_t stream = 1; stream < 9; ++stream) {
        all.note_gone(all.next_octets(stream, true, {}).size()); // no login is ever answered
        break_stream();
    }
    EXPECT_GT(send().size(), 70'000U);
}

// Nobody reads the replies after an unlock(), and no other command may follow.
TEST_F(QuestionQueue, one_command_takes_a_thousand_refused_releases_along) {
    for (int i = 0; i < 1000; ++i) {
        release();
    }
    answer_all(reply::error("NOREPLICAS Not enough good replicas to write."));
    set_clock::time += 101ms;
    ask({"PING"});
    EXPECT_TRUE(send().ends_with("PING\r\n"));
    EXPECT_FALSE(all.has_unsent());
}

TEST_F(QuestionQueue, many_refused_releases_take_turns_until_the_server_takes_one) {
    const auto refusal = reply::error("NOREPLICAS Not enough good replicas to write.");
    for (int i = 0; i < 1500; ++i) {
        release();
    }
    EXPECT_EQ(answer_all(refusal), 1500);
    for (const int expected : {1000, 50, 50}) {
        set_clock::time += 150ms;
        all.repeat_refused(set_clock::now());
        all.repeat_refused(set_clock::now());
        EXPECT_EQ(answer_all(refusal), expected);
    }
    set_clock::time += 150ms;
    all.repeat_refused(set_clock::now());
    EXPECT_EQ(answer_all(reply::integer(0)), 1500);
    EXPECT_FALSE(all.has_unsent());
}

TEST_F(QuestionQueue, refused_releases_take_turns_far_from_the_server_too) {
    for (int i = 0; i < 1500; ++i) {
        release();
    }
    send();
    set_clock::time += 150ms;
    EXPECT_EQ(answer_all(reply::error("NOREPLICAS Not enough good replicas to write.")), 1500 + 1000);
}

// As behind a proxy that has lost one of its servers.
TEST_F(QuestionQueue, writes_to_other_keys_repeat_many_refused_releases_only_seldom) {
    const auto refusal = reply::error("upstream failure");
    for (int i = 0; i < 640; ++i) {
        release();
        answer_all(refusal);
    }
    int repeated = 0;
    for (int tenths = 0; tenths < 40; ++tenths) {
        ask({"SET", "other", "token", "NX"})->takes_a_lock = true;
        send();
        while (!all.oldest()->takes_a_lock) {
            hear(refusal);
            ++repeated;
        }
        hear(reply::status("OK"));
        repeated += answer_all(refusal);
        set_clock::time += 101ms;
    }
    EXPECT_LE(repeated, 1000 + 34 * 40);
    all.repeat_refused(set_clock::now());
    EXPECT_EQ(answer_all(reply::integer(1)), 640) << "but all at once when the server takes one of them";
}

TEST_F(QuestionQueue, more_than_was_asked_for_is_no_answer) {
    EXPECT_FALSE(hear(reply::status("OK"))) << "nobody has asked";
    const auto asked = ask({"SET", "k", "v"});
    send();
    EXPECT_FALSE(hear(reply::status("OK"), false)) << "what follows makes this one doubtful";
    EXPECT_FALSE(asked->is_settled());
}

TEST_F(QuestionQueue, a_broken_stream_tells_what_was_sent_from_what_was_not) {
    const auto gone = ask({"GET", "a"});
    const auto half = ask({"GET", "b"});
    const auto unsent = ask({"GET", "c"});
    send(25);
    break_stream();
    for (const auto& each : {gone, half}) {
        EXPECT_EQ(each->failure, errc::unknown_outcome);
        EXPECT_EQ(*each->reason, "the end");
        EXPECT_TRUE(each->is_free());
    }
    EXPECT_FALSE(unsent->is_settled());
    EXPECT_FALSE(unsent->is_sent());
    EXPECT_EQ(unsent->stream, 0U);
    EXPECT_EQ(send(), "*2\r\n$3\r\nGET\r\n$1\r\nc\r\n") << "over the next stream";
}

TEST_F(QuestionQueue, without_a_connection_questions_end_and_releases_wait) {
    const auto asked = ask({"GET", "a"});
    const auto given_back = release();
    const auto begun = set_clock::now();
    all.refuse_unsent({}, errc::unreachable, why, begun - 1s);
    EXPECT_FALSE(asked->is_settled()) << "an attempt that began long before says nothing of now";
    all.refuse_unsent({}, errc::unreachable, why, begun);
    EXPECT_EQ(asked->failure, errc::unreachable);
    EXPECT_EQ(asked->stream, 0U);
    EXPECT_FALSE(given_back->is_settled());
    EXPECT_NE(send().find("EVAL"), std::string::npos);
}

// Otherwise each of thousands of releases in an outage would go through all the others.
TEST_F(QuestionQueue, a_failed_attempt_to_connect_passes_over_the_releases_that_an_earlier_one_has_seen) {
    const auto fail = [&] { all.refuse_unsent({}, errc::unreachable, why, set_clock::now()); };
    const std::array old{release(), release()};
    fail();
    old[0]->was_refused = old[1]->was_refused = false;
    const auto asked = ask({"GET", "a"});
    const auto newer = release();
    fail();
    EXPECT_FALSE(old[0]->was_refused || old[1]->was_refused);
    EXPECT_TRUE(newer->was_refused);
    EXPECT_EQ(asked->failure, errc::unreachable);

    send();
    const auto behind_those_sent = ask({"GET", "a"});
    fail();
    EXPECT_EQ(behind_those_sent->failure, errc::unreachable);
    const auto last = release();
    fail();
    all.lose_stream(errc::unknown_outcome, why, false);
    fail();
    EXPECT_TRUE(old[0]->was_refused) << "it is in front again";
}

TEST_F(QuestionQueue, a_command_in_front_of_a_refused_release_is_not_passed_over) {
    const auto asked = ask({"GET", "a"});
    asked->asked_at += 1s;
    release();
    all.refuse_unsent({}, errc::unreachable, why, set_clock::now());
    all.refuse_unsent({}, errc::unreachable, why, set_clock::now() + 1s);
    EXPECT_EQ(asked->failure, errc::unreachable);
}

TEST_F(QuestionQueue, a_release_goes_out_again_until_it_is_answered) {
    const auto given_back = release();
    const auto octets = send();
    break_stream();
    EXPECT_EQ(given_back->failure, errc::unknown_outcome) << "whoever waits is told";
    EXPECT_FALSE(given_back->is_free()) << "but it is still needed";
    EXPECT_FALSE(given_back->is_sent());
    EXPECT_EQ(send(), octets);
    EXPECT_TRUE(hear(reply::integer(1)));
    EXPECT_TRUE(given_back->is_free());
    EXPECT_TRUE(all.empty());
    EXPECT_EQ(given_back->failure, errc::unknown_outcome) << "what was told stays";
}

/// The questions to a master that sentinels name.
class QuestionQueueOfASet : public QuestionQueue {
protected:
    QuestionQueueOfASet()
        : QuestionQueue{true} {}
};

TEST_F(QuestionQueueOfASet, the_next_master_hears_of_the_latest_releases_too) {
    const auto old = release();
    send();
    EXPECT_TRUE(hear(reply::integer(1)));
    set_clock::time += 59s;
    const auto late = release();
    const auto octets = send();
    EXPECT_TRUE(hear(reply::integer(0)));
    EXPECT_EQ(late->answer, reply::integer(0)) << "whoever waits is told";
    EXPECT_FALSE(late->is_free()) << "but it is still needed";
    set_clock::time += 2s;
    ping();
    EXPECT_TRUE(old->is_free()) << "too old to be unknown to anybody";
    const auto asked = ask({"PING"});
    break_stream();
    all.note_login(true, false);
    EXPECT_EQ(send(), octets + "*1\r\n$4\r\nPING\r\n");
    EXPECT_TRUE(hear(reply::integer(1), false));
    EXPECT_EQ(late->answer, reply::integer(0)) << "what was told stays";
    EXPECT_TRUE(hear(reply::status("PONG")));
    EXPECT_TRUE(asked->is_settled());
}

TEST_F(QuestionQueue, gives_a_large_release_more_time_after_each_connection_that_has_not_answered_it) {
    const auto large = ask({"EVAL", std::string(150'000, 'x'), "0"}, true);
    const auto small = ask({"EVAL", std::string(60'000, 'x'), "0"}, true);
    for (const auto expected : {2s, 4s, 4s}) {
        send();
        send();
        break_stream();
        EXPECT_EQ(large->patience, expected);
    }
    EXPECT_EQ(small->patience, 1s);
}

TEST_F(QuestionQueue, sends_all_pieces_of_a_long_queue_of_releases_during_the_login) {
    const std::string key(40'000, 'k');
    handle last;
    for (int i = 0; i < 3; ++i) {
        last = ask({"EVAL", "text", "1", key}, true);
    }
    all.note_gone(all.next_octets(1, true, {}).size());
    EXPECT_FALSE(last->is_sent());
    all.next_octets(1, true, {});
    EXPECT_TRUE(last->is_sent());
}

TEST_F(QuestionQueue, sends_a_long_queue_in_pieces) {
    const std::string large(40'000, 'x');
    const auto size = ask({large})->octets.size();
    ask({large});
    const auto last = ask({large});
    EXPECT_EQ(send().size(), 2 * size);
    EXPECT_FALSE(last->is_sent());
    EXPECT_EQ(send().size(), size);
}

TEST_F(QuestionQueue, a_refused_release_goes_out_again_after_a_moment) {
    const auto given_back = release();
    const auto octets = send();
    EXPECT_TRUE(hear(reply::error("LOADING Redis is loading the dataset in memory")));
    EXPECT_TRUE(given_back->answer.is_error());
    EXPECT_FALSE(given_back->is_sent());
    ask({"PING"});
    EXPECT_EQ(send(), "*1\r\n$4\r\nPING\r\n") << "not at once";
    set_clock::time += 110ms;
    ask({"PING"});
    EXPECT_TRUE(send().starts_with(octets));
}

// A program may send nothing for a while after unlock(), and then only one more command.
TEST_F(QuestionQueue, a_refused_release_goes_out_again_at_once_if_the_refusal_is_old) {
    release();
    const auto octets = send();
    set_clock::time += 110ms;
    EXPECT_TRUE(hear(reply::error("READONLY You can't write against a read only replica.")));
    EXPECT_EQ(send(), octets);
    EXPECT_TRUE(hear(reply::error("READONLY You can't write against a read only replica.")));
    EXPECT_EQ(send(), "") << "but not again and again";
}

TEST_F(QuestionQueue, a_refused_release_goes_out_again_when_the_server_takes_another_write) {
    const auto refusal = reply::error("NOREPLICAS Not enough good replicas to write.");
    const auto try_a_lock = [&](const reply& answer) {
        ask({"SET", "other", "token", "NX"})->takes_a_lock = true;
        send();
        EXPECT_TRUE(hear(answer));
    };
    release();
    const auto octets = send();
    EXPECT_TRUE(hear(refusal));
    ping();
    try_a_lock(refusal);
    release();
    send();
    EXPECT_TRUE(hear(reply::integer(0))); // its key was gone, so it has written nothing
    EXPECT_EQ(send(), "");
    try_a_lock(reply::status("OK"));
    EXPECT_EQ(send(), octets);
    EXPECT_TRUE(hear(refusal));
    try_a_lock(reply::status("OK"));
    EXPECT_EQ(send(), "") << "not with each write: the refusal may be about its key";
}

TEST_F(QuestionQueue, a_release_without_the_right_to_run_scripts_is_given_up_after_a_minute) {
    const auto given_back = release();
    for (const auto waited : {0s, 59s}) {
        set_clock::time += waited;
        ask({"PING"});
        send();
        EXPECT_TRUE(hear(reply::error("NOPERM this user has no permissions to run the 'eval' command"), false));
        EXPECT_FALSE(given_back->is_free());
        EXPECT_TRUE(hear(reply::status("PONG")));
    }
    set_clock::time += 1s;
    ask({"PING"});
    send();
    EXPECT_TRUE(hear(reply::error("NOPERM this user has no permissions to run the 'eval' command"), false));
    EXPECT_TRUE(given_back->is_free());
}

// They take turns, so a busy program could add them faster than they are repeated.
TEST_F(QuestionQueue, releases_without_a_right_do_not_wait_for_their_turn_to_be_given_up) {
    const auto no_right = reply::error("NOPERM this user has no permissions to run the 'eval' command");
    const auto refused_with = [this](const reply& refusal, int count) {
        auto last = release();
        for (int i = 1; i < count; ++i) {
            last = release();
        }
        answer_all(refusal);
        return last;
    };
    const auto old = refused_with(no_right, 3000);
    const auto for_another_reason = refused_with(reply::error("NOREPLICAS Not enough good replicas to write."), 1);
    const auto refuse_one_after = [&](lease_clock::duration time, const reply& refusal) {
        set_clock::time += time;
        ask({"PING"}); // a thousand take their turn
        send();
        hear(refusal, false);
    };
    refuse_one_after(59s, no_right);
    EXPECT_FALSE(old->is_free());
    refuse_one_after(1s, reply::error("WRONGTYPE Operation against a key holding the wrong kind of value"));
    EXPECT_FALSE(old->is_free()) << "the right may be back";
    refuse_one_after(0s, no_right);
    EXPECT_TRUE(old->is_free());
    EXPECT_FALSE(for_another_reason->is_free());
}

TEST_F(QuestionQueue, what_a_login_was_refused_with_is_the_answer_to_what_waits) {
    const auto asked = ask({"GET", "a"});
    all.refuse_unsent(reply::error("WRONGPASS"), {}, nullptr, set_clock::now());
    EXPECT_EQ(asked->answer, reply::error("WRONGPASS"));
}

TEST_F(QuestionQueue, asking_has_a_reply_of_its_own) {
    const std::array<std::string_view, 2> words{"GET", "a"};
    const auto asked = std::make_shared<question<set_clock>>();
    asked->write(words, 1s, true);
    all.add(asked);
    EXPECT_EQ(send(), "*1\r\n$6\r\nASKING\r\n*2\r\n$3\r\nGET\r\n$1\r\na\r\n");
    EXPECT_TRUE(hear(reply::status("OK"), false));
    EXPECT_FALSE(asked->is_settled());
    EXPECT_TRUE(hear(reply::string("its value")));
    EXPECT_EQ(asked->answer, reply::string("its value"));
}

TEST_F(QuestionQueue, no_lock_is_taken_where_nobody_could_release_it) {
    const auto lock = ask({"SET", "k", "token", "NX"});
    lock->takes_a_lock = true;
    EXPECT_TRUE(all.next_octets(1, false, "NOPERM no scripts").empty());
    EXPECT_EQ(lock->answer, reply::error("NOPERM no scripts"));
}

TEST_F(QuestionQueue, nonsense_is_the_oldest_questions_and_the_others_have_no_answer) {
    const auto first = ask({"GET", "a"});
    const auto second = ask({"GET", "b"});
    send();
    all.lose_stream(errc::protocol, why, true);
    EXPECT_EQ(first->failure, errc::protocol);
    EXPECT_EQ(second->failure, errc::unknown_outcome);
}

TEST_F(QuestionQueue, any_other_error_is_that_of_all_questions) {
    ask({"GET", "a"});
    const auto second = ask({"GET", "b"});
    send();
    all.lose_stream(errc::unreachable, why, true);
    EXPECT_EQ(second->failure, errc::unreachable);
}

TEST_F(QuestionQueue, commands_that_the_server_has_not_seen_keep_their_order) {
    ask({"A"});
    ask({"B"});
    send(0);
    ask({"C"});
    EXPECT_FALSE(all.lose_stream(errc::unknown_outcome, why, true));
    EXPECT_EQ(send(), "*1\r\n$1\r\nA\r\n*1\r\n$1\r\nB\r\n*1\r\n$1\r\nC\r\n");
}

TEST_F(QuestionQueue, one_of_them_that_was_given_up_is_not_sent_over_the_next_connection) {
    const auto given_up = ask({"A"});
    ask({"B"});
    send(0);
    all.note_abandoned(*given_up);
    break_stream();
    EXPECT_EQ(given_up->failure, errc::unreachable);
    EXPECT_EQ(send(), "*1\r\n$1\r\nB\r\n");
}

TEST_F(QuestionQueue, a_failed_attempt_to_connect_counts_for_the_commands_of_its_first_50_ms) {
    const auto asked = ask({"PING"});
    all.refuse_unsent({}, errc::unreachable, why, set_clock::now() - 50ms);
    EXPECT_FALSE(asked->is_settled());
    all.refuse_unsent({}, errc::unreachable, why, set_clock::now() - 49ms);
    EXPECT_TRUE(asked->is_settled());
}

TEST_F(QuestionQueue, a_release_during_the_login_is_only_repeated_if_it_found_no_lock) {
    const auto given_back = release();
    all.note_gone(all.next_octets(1, true, {}).size());
    EXPECT_TRUE(hear(reply::integer(0)));
    EXPECT_FALSE(given_back->is_sent());
    all.note_gone(all.next_octets(2, true, {}).size());
    EXPECT_TRUE(hear(reply::integer(1)));
    EXPECT_TRUE(given_back->is_free());
}

// Its own lock may have taken the key again between the two.
TEST_F(QuestionQueue, a_release_that_has_found_no_key_reports_that_even_if_its_repetition_finds_an_owner) {
    for (const auto& [first, reported] : {std::pair{0, 0}, std::pair{-1, -1}}) {
        const auto given_back = release();
        all.note_gone(all.next_octets(1, true, {}).size());
        EXPECT_TRUE(hear(reply::integer(first)));
        send();
        EXPECT_TRUE(hear(reply::integer(-1)));
        EXPECT_TRUE(given_back->answer.is_integer(reported));
    }
}

TEST_F(QuestionQueue, an_error_is_final_for_other_commands_and_for_a_key_that_is_no_lock) {
    const auto asked = ask({"GET", "a"});
    const auto given_back = release();
    send();
    EXPECT_TRUE(hear(reply::error("LOADING not yet"), false));
    EXPECT_TRUE(asked->is_free());
    EXPECT_TRUE(hear(reply::error("WRONGTYPE a list")));
    EXPECT_TRUE(given_back->is_free());
}

TEST_F(QuestionQueue, a_refused_release_goes_over_the_next_stream_however_old_it_is) {
    release();
    set_clock::time += 1h;
    const auto octets = send();
    EXPECT_TRUE(hear(reply::error("LOADING not yet")));
    break_stream();
    EXPECT_EQ(send(), octets);
}

TEST_F(QuestionQueue, a_command_fails_alone_if_there_is_no_memory_to_send_it) {
    if (!test::allocations_are_ours) {
        GTEST_SKIP() << "the sanitizer has its own operator new";
    }
    const auto large = ask({"GET", std::string(100, 'k')});
    ask({"PING"});
    {
        const test::failing_allocation first{1};
        all.next_octets(1, false, {});
    }
    EXPECT_EQ(large->failure, errc::unreachable);
    EXPECT_EQ(send(), "*1\r\n$4\r\nPING\r\n");
}

TEST_F(QuestionQueue, a_question_that_is_used_again_keeps_nothing_of_its_last_command) {
    const auto asked = release();
    send();
    break_stream();
    send();
    hear(reply::integer(1));
    ASSERT_TRUE(asked->is_free());
    asked->is_wanted = false;
    asked->cuts = 2;
    asked->undoes = attempt();
    asked->write(std::array<std::string_view, 1>{"PING"}, 1s);
    EXPECT_TRUE(asked->is_wanted);
    EXPECT_FALSE(asked->undoes);
    EXPECT_EQ(asked->cuts, 0U);
    EXPECT_FALSE(asked->is_release);
    EXPECT_FALSE(asked->is_sent());
    EXPECT_FALSE(asked->is_settled());
    EXPECT_FALSE(asked->failure);
    EXPECT_FALSE(asked->reason);
    EXPECT_EQ(asked->stream, 0U);
}

TEST_F(QuestionQueueOfASet, only_releases_are_kept_and_for_a_minute_from_their_reply) {
    const auto asked = ask({"PING"});
    const auto given_back = release();
    send();
    set_clock::time += 500ms;
    hear(reply::status("PONG"), false);
    hear(reply::integer(1));
    EXPECT_TRUE(asked->is_free());
    EXPECT_FALSE(given_back->is_sent()) << "to the next master";
    set_clock::time += 1min;
    ping();
    EXPECT_FALSE(given_back->is_free());
    set_clock::time += 1ns;
    ping();
    EXPECT_TRUE(given_back->is_free());
}

TEST_F(QuestionQueueOfASet, forgets_no_release_until_there_is_a_master_again) {
    const auto given_back = release();
    send();
    hear(reply::integer(1));
    break_stream();
    EXPECT_TRUE(all.has_any_before({}));
    set_clock::time += 2min;
    all.note_login(false, false);
    EXPECT_FALSE(given_back->is_free());
    ping();
    EXPECT_TRUE(given_back->is_free());
}

TEST_F(QuestionQueueOfASet, keeps_a_release_for_as_long_as_the_master_is_silent) {
    const auto given_back = release();
    ask({"PING"});
    send();
    hear(reply::integer(1), false);
    set_clock::time += 2min;
    hear(reply::status("PONG")); // it has been there all that time
    ask({"PING"});
    EXPECT_FALSE(given_back->is_free());
}

TEST_F(QuestionQueueOfASet, a_master_that_has_left_old_releases_unanswered_gets_them_one_by_one) {
    ask({"DEL", "a"}, true);
    ask({"DEL", "b"}, true);
    answer_all(reply::integer(1));
    const std::string oldest = "*2\r\n$3\r\nDEL\r\n$1\r\na\r\n";
    const std::string newest = "*2\r\n$3\r\nDEL\r\n$1\r\nb\r\n";
    const auto sent_after_login = [&](bool is_another_server) {
        break_stream(false);
        all.note_login(is_another_server, false);
        return send();
    };
    EXPECT_EQ(sent_after_login(true), newest + oldest);
    EXPECT_EQ(sent_after_login(false), newest);
    EXPECT_EQ(sent_after_login(false), newest);
    EXPECT_EQ(sent_after_login(true), newest + oldest) << "the next master may be quick";
}

TEST_F(QuestionQueueOfASet, forgets_the_oldest_releases_first_after_a_failover_too) {
    const auto oldest = release();
    handle newest;
    for (int i = 0; i < 9'999; ++i) {
        newest = release();
    }
    answer_all(reply::integer(1));
    break_stream();
    all.note_login(true, false);
    answer_all(reply::integer(0));
    release();
    answer_all(reply::integer(1));
    ping();
    EXPECT_TRUE(oldest->is_free());
    EXPECT_FALSE(newest->is_free());
}

class AfterAFailover : public QuestionQueueOfASet {
protected:
    static constexpr int old_releases = 1000;

    AfterAFailover() {
        for (int i = 0; i < old_releases; ++i) {
            ask({"DEL", std::string(200, 'k')}, true);
        }
        answer_all(reply::integer(1));
        break_stream();
        all.note_login(true, false);
    }
    /// The new master answers a command every `each`, until `which` has its reply. Returns how many were ahead of it.
    int answers_before(const handle& which, lease_clock::duration each) {
        int count = -1;
        for (; !which->is_settled() && count <= old_releases; ++count) {
            while (!send().empty()) {
            }
            set_clock::time += each;
            hear(reply::integer(0));
        }
        return count;
    }
};

TEST_F(AfterAFailover, a_quick_master_gets_all_old_releases_before_the_next_command) {
    EXPECT_EQ(answers_before(ask({"PING"}), 400us), old_releases);
    EXPECT_TRUE(all.empty());
}

TEST_F(AfterAFailover, a_slow_master_gets_other_commands_in_between) {
    const auto first = answers_before(attempt(), 10ms);
    EXPECT_LT(first, 150);
    EXPECT_TRUE(all.has_unsent());
    EXPECT_TRUE(all.has_any_before({})) << "a watchdog has to come back for the rest";
    const auto second = answers_before(attempt(), 10ms);
    EXPECT_LT(second, 110) << "slow replies do not widen the window";
    EXPECT_EQ(first + second + answer_all(reply::integer(0)), old_releases);
    EXPECT_TRUE(all.empty());
}

TEST_F(AfterAFailover, old_releases_that_were_refused_go_in_portions_too) {
    for (const bool reconnects : {false, true}) {
        EXPECT_GT(answer_all(reply::error("NOREPLICAS Not enough good replicas to write.")), old_releases / 2);
        reconnects ? break_stream() : all.repeat_all_refused();
        all.note_login(false, false); // the window is small again, as on a slow network
        EXPECT_LT(answers_before(attempt(), 10ms), 300);
    }
    answer_all(reply::integer(0));
    EXPECT_FALSE(all.has_unsent());
}

TEST(KeptReleases, a_trickle_of_quick_replies_does_not_widen_the_window) {
    kept_releases<set_clock> kept;
    kept.note_login(true);
    question<set_clock> whole_window;
    whole_window.was_kept = true;
    whole_window.sent_size = 16'384;
    kept.note_sent(whole_window);
    kept.note_answered(whole_window, whole_window.sent_at);
    kept.repeat(std::make_shared<question<set_clock>>());
    EXPECT_TRUE(kept.has_next());
    kept.note_sent(whole_window);
    EXPECT_FALSE(kept.has_next());
}

TEST(KeptReleases, only_repetitions_use_up_the_window_and_a_broken_stream_closes_it) {
    kept_releases<set_clock> kept;
    kept.note_login(true);
    kept.repeat(std::make_shared<question<set_clock>>());
    question<set_clock> large;
    large.sent_size = 16'383;
    for (const bool was_kept : {false, true}) {
        large.was_kept = was_kept;
        kept.note_sent(large);
        EXPECT_TRUE(kept.has_next());
    }
    kept.lose_stream({});
    EXPECT_FALSE(kept.has_next());
}

TEST_F(QuestionQueue, abandoned_attempts_hold_back_no_other_kind_of_command) {
    abandon(100);
    ask({"PING"});
    EXPECT_NE(send(), "");
}

TEST_F(QuestionQueue, a_command_was_in_vain_only_if_its_own_reply_is_a_refusal) {
    const auto asked = attempt();
    answer_all(reply::error("OOM no"));
    EXPECT_TRUE(asked->was_in_vain());
    asked->write(std::array<std::string_view, 2>{"GET", "k"}, 1s);
    EXPECT_FALSE(asked->was_in_vain());
    all.add(asked);
    answer_all(reply::string("OOM no"));
    EXPECT_FALSE(asked->was_in_vain());
}

TEST_F(AfterAFailover, quick_replies_double_the_window) {
    const auto first_window = send().size();
    EXPECT_EQ(send(), "");
    while (all.oldest() != nullptr) {
        hear(reply::integer(0));
    }
    EXPECT_EQ(send().size() / 1000, 2 * first_window / 1000);
}

TEST_F(AfterAFailover, the_window_grows_back_after_a_silence_even_if_the_master_is_far_away) {
    const auto first_window = send().size();
    break_stream(false);
    all.note_login(false, false);
    int answers = 0;
    std::size_t window = 0;
    for (int round_trips = 0; round_trips < 10; ++round_trips) {
        window = send().size();
        set_clock::time += 300ms;
        for (; all.oldest() != nullptr; ++answers) {
            hear(reply::integer(0), all.oldest()->next == nullptr);
        }
    }
    EXPECT_EQ(window / 1000, first_window / 1000);
    EXPECT_EQ(answers + answer_all(reply::integer(0)), old_releases);
}

TEST_F(AfterAFailover, a_new_release_does_not_wait_for_the_old_ones) {
    const auto given_back = release();
    send();
    EXPECT_TRUE(given_back->is_sent());
    EXPECT_TRUE(all.has_unsent());
}

TEST_F(AfterAFailover, the_rest_of_the_old_releases_goes_over_the_next_connection) {
    const auto first = answers_before(attempt(), 10ms);
    break_stream();
    EXPECT_FALSE(all.empty());
    all.note_login(false, false);
    EXPECT_EQ(first + answer_all(reply::integer(0)), old_releases);
}

TEST_F(QuestionQueueOfASet, keeps_a_release_without_the_text_of_its_script) {
    const auto& script = protocol::line_script;
    const std::array<std::string_view, 4> words{"EVAL", script.text, "1", "k"};
    const auto given_back = std::make_shared<question<set_clock>>();
    given_back->write(words, 1s);
    const auto whole = given_back->octets;
    given_back->is_release = true;
    given_back->cut_out_script(&script);
    all.add(given_back);
    EXPECT_EQ(send(), whole);
    hear(reply::integer(1));
    EXPECT_LT(given_back->octets.capacity(), 100U);
    all.note_login(true, false);
    EXPECT_EQ(send(), whole);
}

TEST_F(QuestionQueueOfASet, keeps_the_latest_10000_releases) {
    const auto carry_out = [&](handle asked) {
        send();
        hear(reply::integer(1));
        return asked;
    };
    const auto first = carry_out(release());
    break_stream();
    all.note_login(true, false);
    carry_out(first); // it still counts as one
    const auto second = carry_out(release());
    for (int i = 1; i < 10'000; ++i) {
        carry_out(ask({"DEL"}, true));
    }
    set_clock::time += 1min;
    ping();
    EXPECT_TRUE(first->is_free());
    EXPECT_FALSE(second->is_free());
}

// Otherwise each question would destroy the next, and a long chain would overflow the stack.
TEST(QuestionChain, unlinks_its_questions_when_it_is_overwritten_or_destroyed) {
    const auto first = std::make_shared<question<set_clock>>();
    const auto second = std::make_shared<question<set_clock>>();
    {
        chain<question<set_clock>> some;
        some.push_back(first);
        some = {};
        ASSERT_TRUE(some.empty());
        some.push_back(first);
        some.push_back(second);
    }
    EXPECT_EQ(second.use_count(), 1);
}

TEST(QuestionChain, counts_those_that_it_takes_over_from_another) {
    chain<question<set_clock>> some;
    chain<question<set_clock>> others;
    for (auto* const to : {&some, &others, &others, &others}) {
        to->push_front(std::make_shared<question<set_clock>>());
    }
    some.append(std::move(others));
    EXPECT_EQ(some.size(), 4U);
    EXPECT_EQ(others.size(), 0U); // NOLINT(bugprone-use-after-move): the queue uses it again
}

TEST_F(QuestionQueueOfASet, knows_of_a_release_in_each_state) {
    ask({"PING"});
    EXPECT_FALSE(all.has_releases());
    release();
    EXPECT_TRUE(all.has_releases()) << "not sent";
    send();
    EXPECT_TRUE(all.has_releases()) << "sent";
    hear(reply::status("PONG"));
    hear(reply::error("NOREPLICAS"));
    EXPECT_TRUE(all.has_releases()) << "refused";
    all.repeat_all_refused();
    send();
    hear(reply::integer(1));
    EXPECT_TRUE(all.has_releases()) << "kept";
    all.note_login(true, false);
    EXPECT_TRUE(all.has_releases()) << "to be repeated";
}

} // namespace
} // namespace distlock::detail
