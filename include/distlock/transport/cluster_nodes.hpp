// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/detail/scope_exit.hpp"
#include "distlock/detail/sleeper.hpp"
#include "distlock/endpoint.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/borrower.hpp"
#include "distlock/transport/cluster_map_search.hpp"
#include "distlock/transport/cluster_releases.hpp"
#include "distlock/transport/connections.hpp"
#include "distlock/transport/conversation.hpp"
#include "distlock/transport/session.hpp"
#include "distlock/transport/slot.hpp"
#include "distlock/transport/slot_map.hpp"
#include "distlock/transport/stored_release.hpp"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::detail {

/// What a process knows of a cluster: its nodes, which master serves which slot, and releases that no master has answered yet. All threads share
/// it.
template <threading_clock Clock>
class cluster_nodes {
public:
    using time_point = lease_clock::time_point;

    using node = cluster_node<Clock>;

    /// `seeds` are the nodes that are asked first for the others. `reach` returns how to connect to a node.
    cluster_nodes(const std::vector<node_address>& seeds, std::function<session(const node_address&)> reach)
        : reach_{std::move(reach)} {
        for (const auto& each : seeds) {
            longest_search_ = at(each).to->to.options().command_timeout; // the same for all
        }
    }
    cluster_nodes(const cluster_nodes&) = delete;
    cluster_nodes& operator=(const cluster_nodes&) = delete;
    /// Asks for the slot map once more if there were releases, because a master that has just been replaced may have got them. Such a master may not
    /// know that yet, so only the other nodes are asked. A URL may be a second name of that master, so nodes that no map has listed are
    /// only asked if there are no others.
    ~cluster_nodes() {
        try {
            const auto begun = Clock::now();
            const auto enough = begun + longest_cluster_farewell;
            std::unique_lock guard{monitor_};
            releases_.give_away(enough, {}); // first, because a redirection may know better than the next map
            const auto doubted = releases_.masters();
            auto others = sources_;
            std::erase_if(others, [&](const node* each) { return std::ranges::count(doubted, each) > 0; });
            const auto is_unlisted = [this](const node* each) { return !ever_listed_.contains(each); };
            if (!std::ranges::all_of(others, is_unlisted)) {
                std::erase_if(others, is_unlisted);
            }
            if (!doubted.empty()) {
                search(guard, others, 0, begun + longest_cluster_farewell / 2, {});
                releases_.give_away(enough, enough);
            }
        } catch (...) { // out of memory, or thrown by a stream that the user has written
        }
    }

    crowds<Clock> waiting; ///< threads that wait for locks

    const node& at(const node_address& where) {
        const std::lock_guard guard{monitor_};
        return find_or_add(where);
    }
    /// Returns the addresses of all nodes found so far. Needs no mutex, so a forked child may ask its parent's object.
    std::vector<node_address> known() const {
        std::vector<node_address> found;
        for (const node* each = newest_; each != nullptr; each = each->found_before) {
            found.push_back(each->address);
        }
        std::ranges::reverse(found);
        return found;
    }
    /// Called in a forked child: the seeds may be gone by now.
    void inherit(const cluster_nodes& parents) {
        for (const auto& each : parents.known()) {
            at(each);
        }
    }
    /// Called in a forked child for its parent's object.
    void leave_to_parent() const {
        for (const node* each = newest_; each != nullptr; each = each->found_before) {
            each->to->here(); // see conversation::leave_to_parent()
        }
    }
    /// Closes the shared connection to each node.
    void drop() {
        const std::lock_guard guard{monitor_};
        for (const auto& [address, each] : all_) {
            each.to->here().common.drop(conversation<Clock>::any_stream);
        }
        is_stale_ = doubts_all_ = true;
    }

    /// Called when the slot map may be wrong: master_of() then asks for a new one.
    void suspect() {
        const std::lock_guard guard{monitor_};
        is_stale_ = doubts_all_ = true;
    }
    /// The same because a slot has moved. That is less urgent: the nodes redirect us meanwhile. But the last releases have no time for that, so the
    /// slot gets its new master at once, unless the map has changed since `by` was asked.
    void note_move(const node& by, const slot_redirection& said) {
        const std::lock_guard guard{monitor_};
        if (masters_[said.slot] == &by) {
            masters_[said.slot] = &find_or_add(said.to);
        }
        is_stale_ = true;
    }
    /// The same because a node has failed. All others are asked for the map before it.
    void suspect(const node& which) {
        const std::lock_guard guard{monitor_};
        is_stale_ = true;
        cleared_by_[&which] = searches_ + (is_searching_ ? 2 : 1); // one that has begun may be too early
        ask_last(which);
    }

    /// After this time master_of() gives up, if it has an old map to go by. The next call goes on where it has stopped.
    lease_clock::duration longest_search() const noexcept { return longest_search_; }

    /// The time since the latest search for the map began.
    lease_clock::duration time_since_search() const noexcept { return Clock::now() - searched_at_.load(); }

    bool has_map() {
        const std::lock_guard guard{monitor_};
        return !ever_listed_.empty();
    }
    /// True if a search would recognise a map that is older than the present one.
    bool has_dated_map() const noexcept { return has_dated_map_; }
    /// Returns the slot's master by the present map; nullptr if that has none.
    const node* last_master_of(std::uint16_t slot) {
        const std::lock_guard guard{monitor_};
        return masters_[slot];
    }
    /// Returns the slot's master. Asks for the slot map first if it may be wrong; if no node answers, the old one stays. Returns nullptr if no
    /// node serves the slot, and sets `why`. If a node refused to give the map for good, as for a wrong password, `refusal` is its reply.
    ///
    /// A map can take megabytes, so one thread searches for all. The others go by the old map. They wait for the search if that map names no master, or
    /// one that has failed. With `is_for_a_command`, a search that only other nodes have caused leaves the caller most of its time.
    const node* master_of(std::uint16_t slot, time_point deadline, const std::stop_token& stop, std::string& why,
                          std::optional<reply>& refusal, bool is_for_a_command = false) {
        constexpr std::chrono::milliseconds moment{50}; // between looks at `stop`
        refusal.reset();
        std::unique_lock guard{monitor_};
        // If the only node fails, nobody can name its successor. So look for a replica now and then.
        is_stale_ = is_stale_ || (knows_one_node_ && time_since_search() >= std::chrono::seconds{5});
        if (masters_[slot] != nullptr) {
            const auto is_trusted = [&] { return searches_ >= cleared_by_[masters_[slot]]; };
            if (is_searching_ ? is_trusted() : !is_stale_) {
                return masters_[slot];
            }
            const auto now = Clock::now();
            const int share = is_for_a_command && !doubts_all_ && is_trusted() ? 4 : 1;
            deadline = now + std::min((std::max(deadline, now) - now) / share, longest_search_);
        }
        const auto searches = searches_;
        while (is_searching_ && searches_ == searches && Clock::now() < deadline && !stop.stop_requested()) {
            monitor_.wait_until(std::min(deadline, Clock::now() + moment));
        }
        const bool is_our_turn = !is_searching_ && (masters_[slot] != nullptr ? is_stale_ : searches_ == searches);
        if (is_our_turn) {
            search(guard, sources_, slot, deadline, stop);
        }
        if (failure_ && (is_our_turn || masters_[slot] == nullptr)) {
            const bool is_news = is_our_turn || searches_ != searches; // an earlier search may be long ago
            why = "cannot get the slot map: " + (is_news ? failure_->why : "no reply in time");
            refusal = is_news ? failure_->refusal : std::nullopt;
        } else if (masters_[slot] == nullptr) {
            why = "no node serves slot " + std::to_string(slot);
        }
        return masters_[slot];
    }

    /// See cluster_releases.
    /// @{
    bool has_releases() const noexcept { return !releases_.empty(); }
    bool is_catching_up() const noexcept { return releases_.is_catching_up(); }
    void keep(std::span<const std::string_view> argv, std::uint16_t slot, typename borrower<Clock>::handle undoes,
              const node* seen_at, bool is_silent) {
        const std::lock_guard guard{monitor_};
        releases_.keep(argv, slot, std::move(undoes), seen_at, is_silent);
    }
    void note_done(stored_release what, const node& by, time_point asked_at, const node* source = nullptr) {
        const std::lock_guard guard{monitor_};
        releases_.note_done(std::move(what), by, source, asked_at, Clock::now());
    }
    bool has_recent_releases(const node& by) {
        const std::lock_guard guard{monitor_};
        return releases_.has_recent(by);
    }
    /// Without commands we would never hear of a failover. Returns true if master_of() should be asked.
    bool check_masters() {
        const std::lock_guard guard{monitor_};
        const bool is_in_doubt = releases_.may_have_new_master();
        is_stale_ = is_stale_ || is_in_doubt;
        return is_in_doubt;
    }
    std::optional<lease_clock::duration> patience_at(std::uint16_t slot) {
        if (!has_releases()) {
            return std::nullopt;
        }
        const std::lock_guard guard{monitor_};
        return releases_.patience_at(slot);
    }
    void see_to_releases() {
        if (has_releases()) {
            const std::lock_guard guard{monitor_};
            const auto node_at = [this](const node_address& where) -> const node& { return find_or_add(where); };
            releases_.go_on(node_at, is_stale_);
        }
    }
    /// @}

private:
    /// Asks these nodes for the slot map, because of `slot`. Lets go of the monitor meanwhile.
    void search(std::unique_lock<typename Clock::monitor>& guard, const std::vector<const node*>& among,
                std::uint16_t slot, time_point deadline, const std::stop_token& stop) {
        const scope_exit at_the_end{[this] {
            is_searching_ = false;
            monitor_.notify_all();
        }};
        is_searching_ = true;
        is_stale_ = false;
        const auto begun = Clock::now();
        searched_at_ = begun;
        auto found = [&, sources = among] {
            const unlocked meanwhile{guard};
            return search_.run(sources, deadline, stop);
        }();
        for (const auto* const each : found.in_vain) {
            ask_last(*each);
        }
        if (found.ranges.empty()) {
            is_stale_ = is_stale_ || !found.refusal; // with a wrong password, each search would only delay the error
            failure_ = std::move(found);
            const auto now = Clock::now();
            if (now - begun < longest_search_ && (now >= deadline || stop.stop_requested())) {
                return; // it was only cut short, so a thread that waits goes on with it
            }
        } else {
            const auto* const before = masters_[slot];
            learn(found.ranges);
            releases_.note_new_map(found.epoch);
            has_dated_map_ = found.epoch != 0;
            failure_.reset();
            if (before == nullptr || masters_[slot] == before) {
                // That node may be cut off, and out of date. So may most others: a failover only needs most masters. So all take turns.
                std::rotate(sources_.begin(), sources_.begin() + 1, sources_.end() - departed_);
            }
        }
        ++searches_;
    }

    /// The caller holds the monitor.
    void ask_last(const node& which) {
        std::erase(sources_, &which);
        sources_.push_back(&which);
    }

    /// The caller holds the monitor.
    const node& find_or_add(const node_address& where) {
        auto& found = all_[where.text()];
        if (!found.to) {
            sources_.reserve(all_.size());
            found = {where, std::make_shared<server_access<Clock>>(reach_(where).to_a_cluster_node()), newest_};
            newest_ = &found;
            sources_.push_back(&found);
        }
        return found;
    }

    /// Takes a new slot map. The caller holds the monitor.
    void learn(const std::vector<slot_range>& ranges) {
        std::vector<const node*> masters(slots_of_a_cluster);
        std::set<const node*> listed;
        for (const auto& each : ranges) {
            std::fill(masters.begin() + each.first, masters.begin() + each.last + 1, &find_or_add(each.master));
            listed.insert(masters[each.first]);
        }
        for (const auto& each : ranges) { // if all masters fail, only these can name the next ones
            for (const auto& replica : each.replicas) {
                listed.insert(&find_or_add(replica));
            }
        }
        knows_one_node_ = listed.size() == 1 && all_.size() <= 2; // a URL may give it a second address
        ever_listed_.insert(listed.begin(), listed.end());
        auto departed = sources_;
        std::erase_if(departed,
                      [&](const node* each) { return listed.contains(each) || !ever_listed_.contains(each); });
        departed_ = std::ssize(departed);
        masters_ = std::move(masters);
        doubts_all_ = false;
        for (const auto* const each : departed) {
            ask_last(*each); // they may outnumber the others, and their addresses may be silent
            // No command would close its connections. Those in use stay: it may be getting a slot again (ASK).
            each->to->here().close_idle();
            each->to->here().common.close_if_unused();
        }
    }

    const std::function<session(const node_address&)> reach_;
    typename Clock::monitor monitor_;
    std::map<std::string, node> all_;   // by host:port; nodes that left the cluster stay, as they are few
    std::vector<const node*> sources_;  // all nodes, in the order in which they are asked for the slot map
    std::set<const node*> ever_listed_; // by a slot map
    std::ptrdiff_t departed_ = 0;       // how many of those the latest one does not list
    std::atomic<const node*> newest_{nullptr};
    lease_clock::duration longest_search_{};
    std::vector<const node*> masters_ = std::vector<const node*>(slots_of_a_cluster); // by slot
    std::atomic<bool> has_dated_map_{false};
    bool is_stale_ = true;
    std::atomic<time_point> searched_at_{};
    bool knows_one_node_ = false;
    bool doubts_all_ = false; // not only the slots of nodes that have failed
    // A node that has failed is in doubt until so many searches have ended.
    std::map<const node*, std::uint64_t> cleared_by_;
    bool is_searching_ = false;
    map_search<Clock> search_;                                                 // used by the thread that is searching
    std::uint64_t searches_ = 0;                                               // how many have ended
    std::optional<typename map_search<Clock>::result> failure_{std::in_place}; // of the last one
    cluster_releases<Clock> releases_{masters_};
};

} // namespace distlock::detail
