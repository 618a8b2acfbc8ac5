// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/sleeper.hpp"
#include "distlock/endpoint.hpp"
#include "distlock/transport/search_result.hpp"
#include "distlock/transport/session.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <mutex>
#include <optional>
#include <string>
#include <utility>

namespace distlock::detail {

/// Asks twice a second whether the sentinels name another master than the one that a connection leads to. After a planned failover the old one still
/// grants locks for 10 s: that is the time between +switch-master and +convert-to-slave in a sentinel's log.
///
/// The caller has to hold the connection's mutex in every call.
template <threading_clock Clock>
class master_check {
public:
    using time_point = lease_clock::time_point;
    using lock = std::unique_lock<calling_mutex<Clock>>;

    explicit master_check(const session& of) noexcept
        : session_{of} {}

    /// Called before note_login(). True if the master has changed since the last login, even if that one has come back meanwhile.
    bool has_failed_over() const noexcept {
        return !is_same_server(master_, session_.server()) || epoch_ != session_.epoch();
    }
    /// How often that was so, after the first login.
    std::uint64_t failovers() const noexcept { return failovers_; }

    /// Those of the last login.
    const endpoint& master() const noexcept { return master_; }
    std::optional<std::uint64_t> epoch() const noexcept { return epoch_; }

    /// The master and its epoch if a command could go there now without waiting for the sentinels; otherwise no master.
    search_result trusted() const {
        search_result found;
        if (!is_leaving_ && !is_in_doubt() && Clock::now() - used_at_ < interval) {
            found.master = master_;
            found.epoch = epoch_;
        }
        return found;
    }

    /// True if a check has found another master since the last login.
    bool is_leaving() const noexcept { return is_leaving_; }

    /// Called after each login. Forgets checks in progress, because they are older than the search that has led to this master.
    /// `searched_at`: when that search began.
    void note_login(time_point searched_at) {
        failovers_ += logins_ > 0 && has_failed_over() ? 1U : 0U;
        ++logins_;
        master_ = session_.server();
        epoch_ = session_.epoch();
        if (is_same_server(master_, left_for_)) { // so that was no false alarm
            left_for_ = {};
        }
        pending_.reset();
        asks_others_ = is_leaving_ = false;
        no_waiting_until_ = {};
        waited_in_vain_ = {};
        used_at_ = searched_at;
        doubted_since_ = time_point::min();
        check_at_ = searched_at + interval;
    }

    /// Called when the master lacks replicas. It may have been replaced, and the sentinel that names it may be cut off together with it. So the
    /// next check begins with another one.
    void doubt_master() noexcept { asks_others_ = true; }

    /// Makes the next check like one after a pause: it is due at once, and waits for a new answer.
    void forget_answer() noexcept { used_at_ = Clock::now() - interval; }

    /// True while the first check after a pause has no answer, for 100 ms at most.
    bool is_in_doubt() const noexcept { return Clock::now() < doubted_since_ + longest; }

    /// Asks the sentinels if that is due, for 100 ms at most. Unlocks `guard` meanwhile. Returns true if we have to connect again: to every caller,
    /// until the next login.
    /// After a pause, waits until one has answered or there is no hope: the old master would grant a lock to a second owner, take a release that
    /// the new one never hears of, and deny a valid lease. Silent sentinels get one second of such waits in ten, not counting the waits
    /// that `until` has ended.
    bool finds_another(lock& guard, time_point until) {
        until = session_.source().halfway_to(until); // the command needs time too
        auto enough = Clock::now() + longest;
        int pauses = 0;
        for (auto now = Clock::now(); !is_leaving_ && now < until; now = Clock::now()) {
            if (now - std::exchange(used_at_, now) >= interval) { // the pause may also fall between two steps
                begin_to_doubt(now);
                if (++pauses > 2) { // a slow `credentials` function can make each step look like one
                    break;
                }
            }
            // One thread checks for all. But after a pause the master may have changed long ago, so each thread checks, and waits for the answer.
            // An answer can make the next check due at once: it may be old, or may need a second opinion.
            const auto doubt_ends = std::clamp(now + longest_in_vain - waited_in_vain_, doubted_since_ + longest,
                                               doubted_since_ + longest_in_vain);
            const bool doubts = now < doubt_ends;
            enough = std::max(enough, doubt_ends);
            if (now >= enough || (!doubts && now < check_at_)) {
                break;
            }
            // A long wait goes in steps, because the first sentinel gets half of each, and it may hang.
            if (go_on(guard, std::min({until, enough, now + longest}), doubts)) {
                is_leaving_ = true;
            }
        }
        return is_leaving_;
    }

private:
    static constexpr std::chrono::milliseconds interval{500};
    static constexpr std::chrono::milliseconds longest{100};
    static constexpr std::chrono::seconds longest_in_vain{1};
    static constexpr std::chrono::seconds seldom{10};

    struct check {
        session::finder search;
        time_point begun_at;
        bool asks_others;
    };

    /// Called after a pause. Earlier waits do not show that the sentinels are silent if their callers left before the check was over, or if
    /// they are long ago.
    void begin_to_doubt(time_point now) noexcept {
        const bool was_cut_short = pending_ && waited_in_vain_ < longest_in_vain;
        if (was_cut_short || now >= next_chance_) {
            waited_in_vain_ = {};
            next_chance_ = now + seldom;
        }
        doubted_since_ = now;
        failed_at_ = time_point::max();
    }

    /// Called when a check has found no master. The first failure after a pause may only show that our idle connections have died, and a time-out
    /// may only be a stall. Returns true if it was neither.
    bool is_hopeless(time_point begun_at) noexcept {
        const auto now = Clock::now();
        const bool is_first = begun_at < failed_at_;
        failed_at_ = std::min(failed_at_, now);
        return !is_first && now - begun_at < longest;
    }

    /// Begins a check or continues it. If the answer has not come by `until`, later callers look for it without waiting.
    bool go_on(lock& guard, time_point until, bool doubts) {
        constexpr std::chrono::milliseconds moment{10};
        const auto now = Clock::now();
        // Not a member meanwhile, because another thread may begin a check of its own.
        auto mine = pending_ ? *std::exchange(pending_, std::nullopt) : check{session_.new_search(), now, asks_others_};
        check_at_ = now + interval;
        if (doubts || now >= no_waiting_until_) {
            no_waiting_until_ = now + seldom; // unless a sentinel answers
        } else {
            until = now;
        }
        const auto which = logins_;
        search_result found;
        {
            const unlocked meanwhile{guard};
            std::string why;
            bool is_refused = false;
            found = mine.search(mine.asks_others, until, why, is_refused);
        }
        if (which != logins_) {
            return false;
        }
        // Our own wait is no pause, but the time beyond `until` is: the process was stopped. A wait counts once, however many threads wait.
        const auto ended = std::max(used_at_, std::min(Clock::now(), until));
        const auto waited = ended - std::exchange(used_at_, ended);
        waited_in_vain_ = found.master ? lease_clock::duration{} : waited_in_vain_ + waited;
        if (found.is_pending) {
            pending_ = std::move(mine);
            check_at_ = now + moment;
            return false;
        }
        check_at_ = mine.begun_at + interval;
        if (mine.begun_at >= doubted_since_ &&
            (found.master || is_hopeless(mine.begun_at))) { // it began after the pause
            doubted_since_ = time_point::min();
        }
        asks_others_ = asks_others_ && !mine.asks_others; // a doubt that has come up meanwhile is for the next check
        if (!found.master) {
            return false;
        }
        no_waiting_until_ = {};
        if (is_same_server(*found.master, master_)) {
            // After a failover and back, it may have copied keys from a server that has missed our releases.
            return epoch_ && found.epoch > epoch_;
        }
        // The sentinel may be out of date if we have left the master for this server before, and came back.
        if (is_same_server(*found.master, left_for_) && !mine.asks_others) {
            asks_others_ = true;
            check_at_ = now;
            return false;
        }
        left_for_ = *found.master;
        return true;
    }

    const session& session_;
    endpoint master_; // a copy, because the thread that connects changes the session without the mutex
    std::optional<std::uint64_t> epoch_; // at the last login
    endpoint left_for_;                  // the other master that a check has found last
    bool asks_others_ = false; // the next check begins with another sentinel than the one that has answered last
    bool is_leaving_ = false;
    std::uint64_t logins_ = 0;
    std::uint64_t failovers_ = 0;
    time_point check_at_{};                        // when to ask again, or to look for the answer
    std::optional<check> pending_;                 // the sentinels have been asked, and have not answered yet
    time_point used_at_{};                         // when the connection was last used
    time_point doubted_since_ = time_point::min(); // the end of a pause, until a sentinel has answered
    time_point failed_at_{};                       // the first check since then that has failed
    time_point no_waiting_until_{};                // so that silent sentinels seldom hold up a command
    lease_clock::duration waited_in_vain_{};       // since their last answer
    time_point next_chance_{};                     // when that is forgotten
};

} // namespace distlock::detail
