// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/protocol/side_key.hpp"
#include "distlock/transport/borrower.hpp"
#include "distlock/transport/cluster_map_search.hpp"
#include "distlock/transport/question.hpp"
#include "distlock/transport/slot.hpp"
#include "distlock/transport/slot_map.hpp"
#include "distlock/transport/stored_release.hpp"

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <string>
#include <string_view>
#include <utility>

namespace distlock::detail {

/// The releases that one master of a cluster has carried out lately, and the check whether it is still the master. Replication is asynchronous, so its
/// successor may still have those locks. For one thread at a time.
template <threading_clock Clock>
class recent_releases {
public:
    using time_point = lease_clock::time_point;

    struct entry {
        stored_release what;
        /// If this master had no slots, and was receiving its first one: the node that the slot came from.
        const cluster_node<Clock>* source = nullptr;
    };

    explicit recent_releases(const cluster_node<Clock>& master)
        : over_{master.to} {}

    bool empty() const noexcept { return all_.empty(); }

    /// Called when the master has carried out a release. `first_done_at` is earlier than now if its predecessor had done so too. `epoch` is the
    /// cluster's highest from before the release; 0 if unknown.
    void add(entry release, time_point first_done_at, std::uint64_t epoch) {
        constexpr std::size_t most = 1000;
        epoch_before_ = all_.empty() ? epoch : std::min(epoch_before_, epoch);
        all_.emplace(first_done_at, std::move(release));
        if (all_.size() > most) {
            all_.erase(all_.begin());
        }
        note_alive(Clock::now());
    }

    /// Calls `take(release, first_done_at)` for each release, the oldest first, and forgets those for which it returns true.
    template <class Take>
    void hand_out(Take take) {
        for (auto at = all_.begin(); at != all_.end();) {
            at = take(at->second, at->first) ? all_.erase(at) : std::next(at);
        }
    }

    /// Returns true if the master has failed the last check, or has not answered it for long. Begins the next one if that is due. Never waits.
    bool may_be_replaced() {
        const auto now = Clock::now();
        bool has_failed = false;
        if (check_) {
            over_.go_on();
            if (!check_->is_settled()) {
                return now - checked_at_ >= between_checks;
            }
            const auto check = std::exchange(check_, {});
            has_failed = !is_from_the_master(*check);
            // Only for one check, because the user may get the right back.
            may_delete_ = !may_delete_ || !protocol::lacks_a_right(check->answer.text());
            // After MOVED too, or we would check for ever on a slot that it has given away.
            if (!has_failed || protocol::has_code(check->answer.text(), "MOVED")) {
                note_alive(checked_at_);
            }
        }
        if (!all_.empty() && now - std::max(alive_at_, checked_at_) >= between_checks) {
            begin_check();
            checked_at_ = now;
        }
        return has_failed;
    }

    /// Returns true if the master has told a config epoch that is newer than the releases. Each failover raises it, so this shows a master that was
    /// replaced and has taken over again. Asks again if that is due. Never waits.
    ///
    /// Call it after may_be_replaced(). A master that pauses writes would answer ahead of that check, and then seem to be well.
    bool has_new_epoch() {
        bool is_new = false;
        if (info_) {
            over_.go_on();
            if (!info_->is_settled()) {
                return false;
            }
            const auto told = own_epoch_in(std::exchange(info_, {})->answer.text());
            is_new = !all_.empty() && told > epoch_before_ && std::exchange(last_new_epoch_, told) != told;
        }
        if (const auto now = Clock::now(); !all_.empty() && now - info_asked_at_ >= between_checks) {
            info_ = over_.ask(std::array<std::string_view, 2>{"CLUSTER", "INFO"});
            info_asked_at_ = now;
        }
        return is_new;
    }

private:
    static constexpr std::chrono::milliseconds between_checks{400};

    /// After a silence the master may have been replaced. Then the slot map and its epoch need some time to show that, so nothing more is forgotten
    /// meanwhile.
    void note_alive(time_point at) noexcept {
        constexpr std::chrono::seconds a_while{5};
        if (at - alive_at_ > a_while) {
            forget_replicated();
            back_at_ = at;
        }
        alive_at_ = std::max(alive_at_, at);
        if (alive_at_ - back_at_ >= a_while) {
            forget_replicated();
        }
    }
    /// Forgets what the replicas have by now. A master that is cut off from them goes on for the cluster-node-timeout: 15 s by default (redis.conf).
    void forget_replicated() noexcept {
        constexpr std::chrono::minutes longest_lag{1};
        while (!all_.empty() && alive_at_ - all_.begin()->first > longest_lag) {
            all_.erase(all_.begin());
        }
    }

    /// Deletes a key that never exists. With cluster-allow-reads-when-down, a master that is cut off refuses only writes
    /// (getNodeByQuery() in Redis's cluster.c).
    void begin_check() {
        std::array<std::string, 2> words;
        bool is_asking = false;
        for (auto each = all_.rbegin(); each != all_.rend() && words[0] != "DEL"; ++each) {
            const auto release = each->second.what.argv();
            is_asking = each->second.source != nullptr;
            if (const auto keys = keys_of(release); !keys.empty() && may_delete_ && has_side_keys(keys.front())) {
                words = {"DEL", own_side_key(keys.front(), "check")};
            } else if (!keys.empty()) { // we know no other name in its slot, or may not use it
                words = {"PTTL", std::string{keys.front()}};
            }
        }
        if (!words[0].empty()) {
            if (is_asking) { // or it would answer MOVED, as it does when it has been replaced
                over_.ask_before_next();
            }
            check_ = over_.ask_to_release(std::array<std::string_view, 2>{words[0], words[1]});
        }
    }

    /// (ASK: it is moving the slot. Without the right to the check we learn nothing better.)
    static bool is_from_the_master(const question<Clock>& check) noexcept {
        return !check.failure && (!check.answer.is_error() || protocol::has_code(check.answer.text(), "ASK") ||
                                  protocol::lacks_a_right(check.answer.text()));
    }

    borrower<Clock> over_;
    std::multimap<time_point, entry> all_; // by when they were first carried out
    time_point alive_at_{};
    time_point back_at_{}; // after the last silence
    time_point checked_at_{};
    bool may_delete_ = true; // see begin_check()
    typename borrower<Clock>::handle check_;
    typename borrower<Clock>::handle info_;
    time_point info_asked_at_{};
    std::uint64_t epoch_before_ = 0;   // the lowest that add() has got for them
    std::uint64_t last_new_epoch_ = 0; // that has_new_epoch() has reported
};

} // namespace distlock::detail
