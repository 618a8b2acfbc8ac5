// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/endpoint.hpp"
#include "distlock/transport/connections.hpp"
#include "distlock/transport/inquiry.hpp"
#include "distlock/transport/session.hpp"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace distlock::detail {

/// The connections to the sentinels of one master, and what they have said so far. Any thread may use them.
template <threading_clock Clock>
struct sentinel_set {
    using time_point = lease_clock::time_point;

    sentinel_set(std::string master, lease_clock::duration time_for_newer)
        : name{std::move(master)}
        , wait_for_newer{time_for_newer} {}

    /// Makes later searches begin with this sentinel, and doubt answers that are older than its own.
    search_result believe(search_result found, std::size_t from) {
        first = from;
        doubted_since = time_point::max();
        epoch = found.epoch.value_or(epoch);
        return found;
    }

    const std::string name;
    const lease_clock::duration wait_for_newer; ///< short enough for a search to last that long
    std::deque<server_access<Clock>> all;
    std::atomic<std::size_t> first{0};   ///< the one to ask first: as a rule, the last to name a master
    std::atomic<std::uint64_t> epoch{0}; ///< the latest that such an answer has had
    /// When a majority first gave older answers after that.
    std::atomic<time_point> doubted_since{time_point::max()};
};

/// A session::finder. Asks the sentinels for the master, each once, and begins with the one that last gave the right answer. After half of the
/// caller's time it turns to the next one. But the question stays open, also for later calls, because the sentinel may only be far away.
///
/// An answer from an earlier epoch than the last one may come from a sentinel that is cut off. But the sentinels may also have been set up anew,
/// and begin at 0. So it counts if all of them give such answers. If only a majority does, the others get time to know better: ten seconds
/// since that first happened, and half of the connect_timeout in this search.
template <threading_clock Clock>
class master_search {
public:
    using time_point = lease_clock::time_point;

    explicit master_search(std::shared_ptr<sentinel_set<Clock>> among) noexcept
        : among_{std::move(among)} {}

    search_result operator()(bool was_wrong, time_point until, std::string& why, bool& is_refused) {
        if (asked_.empty()) {
            first_ = among_->first + (was_wrong ? 1 : 0);
            doubts_last_ = was_wrong;
        }
        bool is_late = false;
        do { // the last turn does not wait: it reads answers that have come while we waited for another sentinel
            is_late = Clock::now() >= until;
            if (auto found = take_turns(until); found.master) {
                return found;
            }
        } while (!have_all_failed() && !is_late);
        // If this search is given up, the next begins with another one. Silent ones would otherwise use up the time of each.
        among_->first = (first_ + 1) % among_->all.size();
        why = "cannot find the master: ";
        for (const auto& each : asked_) {
            why.append(each == asked_.front() ? "" : "; ").append(each->why());
        }
        is_refused = std::ranges::all_of(asked_, &inquiry<Clock>::is_refused);
        return have_all_failed() ? search_result{} : search_result::pending();
    }

private:
    bool have_all_failed() const { return std::ranges::all_of(asked_, &inquiry<Clock>::is_over); }

    search_result take_turns(time_point until) {
        constexpr std::chrono::milliseconds moment{2}; // too short to be halved
        constexpr lease_clock::duration longest_turn = std::chrono::milliseconds{500};
        const auto count = among_->all.size();
        search_result older;
        std::size_t older_from = 0;
        std::size_t older_answers = 0;
        for (std::size_t i = 0; i < count; ++i) {
            const auto which = (first_ + i) % count;
            const auto now = Clock::now();
            auto halfway = until > now + moment ? now + (until - now) / 2 : until;
            if (i == asked_.size()) {
                halfway = older.master ? now : halfway; // we may need all answers, so ask the rest together
                // After a wrong answer, each gets its time however short the caller's is, and the one that was wrong comes last. Otherwise near
                // ones that are wrong would always answer first.
                if (doubts_last_ && !older.master && !have_all_failed() &&
                    (i + 1 == count || now - asked_at_ < std::min(among_->wait_for_newer, longest_turn))) {
                    break;
                }
                asked_at_ = now;
                asked_.push_back(std::make_shared<inquiry<Clock>>(among_->all[which], among_->name, halfway));
            }
            auto found = asked_[i]->wait(halfway);
            if (found.master && (!found.epoch || *found.epoch >= among_->epoch)) {
                return among_->believe(std::move(found), which);
            }
            older_answers += found.master ? 1U : 0U;
            if (found.epoch > older.epoch) {
                older = std::move(found);
                older_from = which;
                older_counts_at_ = std::min(older_counts_at_, Clock::now() + among_->wait_for_newer);
            }
        }
        const bool counts = older_answers == count || (older_answers > count / 2 && have_others_had_their_time());
        return counts ? among_->believe(std::move(older), older_from) : search_result{};
    }

    /// Called when a majority has given older answers. To follow them by mistake gives a lock two owners, so a stall must not be enough.
    bool have_others_had_their_time() {
        constexpr std::chrono::seconds longest_stall{10};
        const auto now = Clock::now();
        auto since = time_point::max();
        return !among_->doubted_since.compare_exchange_strong(since, now) && now - since >= longest_stall &&
               (have_all_failed() || now >= older_counts_at_);
    }

    std::shared_ptr<sentinel_set<Clock>> among_;
    std::vector<std::shared_ptr<inquiry<Clock>>>
        asked_; // shared, because std::function needs a type that can be copied
    std::size_t first_ = 0;
    bool doubts_last_ = false;
    time_point asked_at_{}; // the latest of them
    time_point older_counts_at_ = time_point::max();
};

/// A session::successor_search. Asks all sentinels, because only the one that leads a failover knows of it at first. One that gives no answer is
/// asked once more: a packet may have been late, or our idle connection to it may have died silently.
///
/// Sentinels that were set up anew, or pointed to another master, show no later epoch. Then it is enough that none of them names ours. One that
/// names another is not enough: it may be out of date, or know our master by another name.
template <threading_clock Clock>
bool look_for_successor(sentinel_set<Clock>& among, const endpoint& master, std::uint64_t epoch,
                        lease_clock::time_point until) {
    if (among.epoch > epoch) {
        return true;
    }
    constexpr std::chrono::milliseconds turn{2};
    const auto ask = [&](std::size_t which) {
        return std::make_unique<inquiry<Clock>>(among.all[which], among.name, Clock::now() + turn);
    };
    std::vector<std::unique_ptr<inquiry<Clock>>> asked;
    for (std::size_t i = 0; i < among.all.size(); ++i) {
        asked.push_back(ask(i));
    }
    std::vector<bool> is_asked_again(asked.size());
    bool is_ours_named = false;
    bool is_another_named = false;
    while (!std::ranges::all_of(asked, &inquiry<Clock>::is_over) && Clock::now() < until) {
        for (std::size_t i = 0; i < asked.size(); ++i) {
            const auto found = asked[i]->wait(Clock::now() + turn);
            if (found.epoch > std::max(epoch, among.epoch.load())) {
                among.believe(found, i);
            }
            if (found.epoch > epoch || asked[i]->is_promoting()) {
                return true;
            }
            if (found.master) {
                (is_same_server(*found.master, master) ? is_ours_named : is_another_named) = true;
            }
            if (asked[i]->is_over() && !asked[i]->has_answer() && !is_asked_again[i]) {
                is_asked_again[i] = true;
                asked[i].reset(); // first, so that its commands are not carried over to the next connection
                asked[i] = ask(i);
            }
        }
    }
    return is_another_named && !is_ours_named;
}

} // namespace distlock::detail
