// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/borrower.hpp"
#include "distlock/transport/cluster_map_search.hpp"
#include "distlock/transport/recent_releases.hpp"
#include "distlock/transport/slot_map.hpp"
#include "distlock/transport/stored_release.hpp"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::detail {

/// Releases that a cluster has refused or not answered, and that no thread waits for. Each is sent to its slot's master until one carries it out.
/// When a master is replaced, its recent releases are sent again in the same way. For one thread at a time, except for empty() and
/// is_catching_up(). (This is one long class because a release moves between its lists with every answer, and with every change of master.)
template <threading_clock Clock>
class cluster_releases {
public:
    using time_point = lease_clock::time_point;
    using node = cluster_node<Clock>;
    using handle = typename borrower<Clock>::handle;

    /// `masters` is the slot map. It may change between calls, and has to outlive this object.
    explicit cluster_releases(const std::vector<const node*>& masters)
        : masters_{masters} {}
    cluster_releases(const cluster_releases&) = delete;
    cluster_releases& operator=(const cluster_releases&) = delete;
    ~cluster_releases() = default;

    /// For the end: gives the releases to their masters' connections, whose destructors make a last attempt. That follows no redirection, and the map
    /// may be old. So they also go to where the lock was last seen. A second call only gives away those whose master has changed.
    /// Waits for a connection until `until`. After `enough`, nodes that have failed get no more.
    void give_away(time_point enough, time_point until) {
        const auto give = [enough, until](const release& which, const node& to, bool is_asking) {
            borrower<Clock> by{to.to};
            // Each release may try to log in again, and that can be slow.
            if (Clock::now() >= enough && by.has_failed()) {
                return;
            }
            if (is_asking) {
                by.ask_before_next();
            }
            std::error_code ec;
            by.entrust(which.what.argv(), until, ec);
        };
        for (auto& each : releases_) {
            const auto* const master = masters_[each.what.slot()];
            if (master != nullptr && std::exchange(each.given_to, master) != master) {
                give(each, *master, false);
            }
            if (const auto* const seen_at = std::exchange(each.seen_at, nullptr);
                seen_at != nullptr && seen_at != master) {
                give(each, *seen_at, true); // it may still be receiving the slot
            }
        }
    }

    bool empty() const noexcept { return is_empty_; }
    /// True if a repetition has just been sent for the first time. Then go_on() should be called again soon, for the next portion.
    bool is_catching_up() const noexcept {
        constexpr std::chrono::milliseconds lately{250};
        return !empty() && repeated_at_.load() > Clock::now() - lately;
    }

    /// `undoes`: see question. `seen_at`: the node that has got the lock's previous command, or null. `is_silent`: the caller has just waited for the
    /// slot's master in vain.
    void keep(std::span<const std::string_view> argv, std::uint16_t slot, handle undoes, const node* seen_at,
              bool is_silent) {
        releases_.push_back({.what = {argv, slot}, .undoes = std::move(undoes), .seen_at = seen_at});
        if (is_silent) {
            silent_at_[masters_[slot]] = Clock::now();
        }
        is_empty_ = false;
    }

    /// Called when a node has carried out a release that was sent at `asked_at`. If `source` has passed it on with ASK, it is kept for that node too,
    /// whose replica may not know that the key has moved.
    void note_done(stored_release what, const node& by, const node* source, time_point asked_at,
                   time_point first_done_at) {
        const bool is_overtaken = learned_at_ > asked_at; // that map may be from after a failover
        const auto keep_for = [&](const node& its, entry copy) {
            recent_.try_emplace(&its, its).first->second.add(std::move(copy), first_done_at, is_overtaken ? 0 : epoch_);
        };
        if (source != nullptr) {
            keep_for(*source, {what});
        }
        keep_for(by, {std::move(what), source != nullptr && !has_slots(by) ? source : nullptr});
        if (is_overtaken) {
            repeat_to_new_masters();
        }
    }
    /// The masters that have carried out a release lately, or still owe one.
    std::vector<const node*> masters() const {
        std::vector<const node*> found;
        for (const auto& [master, its] : recent_) {
            if (!its.empty()) {
                found.push_back(master);
            }
        }
        for (const auto& each : releases_) {
            if (const auto* const its = masters_[each.what.slot()];
                its != nullptr && std::ranges::count(found, its) == 0) {
                found.push_back(its);
            }
        }
        return found;
    }
    /// See recent_releases.
    /// @{
    bool has_recent(const node& by) const {
        const auto found = recent_.find(&by);
        return found != recent_.end() && !found->second.empty();
    }
    bool may_have_new_master() {
        bool may = false;
        for (auto& each : recent_) {
            if (each.second.may_be_replaced()) {
                // No map shows that a node without slots was replaced, but the source sends us to its successor.
                repeat(each.second, [](const entry& its) { return its.source != nullptr; });
                may = true;
            }
            if (each.second.has_new_epoch()) {
                repeat(each.second, [](const entry&) { return true; });
                may = true;
            }
        }
        return may;
    }
    /// @}

    void note_new_map(std::uint64_t epoch) {
        epoch_ = epoch;
        learned_at_ = Clock::now();
        repeat_to_new_masters();
    }

    /// How long a release should wait for this slot's master, if that has just left another one unanswered: half of the time since. So a row of
    /// releases waits only once, and a later one still reaches a master that is back. Returns nullopt if there is no such limit.
    std::optional<lease_clock::duration> patience_at(std::uint16_t slot) const {
        constexpr std::chrono::seconds lately{2}; // later, another master may have taken over
        const auto found = silent_at_.find(masters_[slot]);
        const auto since = found != silent_at_.end() ? Clock::now() - found->second : lately;
        return since < lately ? std::optional{since / 2} : std::nullopt;
    }

    /// Sends the releases and reads their replies, without waiting. A dead shard may have thousands, which get about a tenth of the time.
    /// `node_at` returns the node for an address. Sets `is_stale` if the slot map should be asked for again.
    template <class Find>
    void go_on(Find node_at, bool& is_stale) {
        constexpr std::size_t many = 100;
        const auto now = Clock::now();
        if (releases_.size() > many && now < rests_until_) {
            return;
        }
        std::vector<const node*> visited; // each only once, because for a dead one that is an attempt to connect
        std::map<const node*, std::size_t> repeated; // see fits_in_portion()
        auto next = releases_.begin();
        for (auto left = releases_.size(); left > 0; --left) {
            const auto at = next++;
            auto& each = *at;
            if (each.undoes && each.undoes->was_in_vain()) {
                releases_.erase(at);
                continue;
            }
            if (each.asked && std::ranges::find(visited, each.to) == visited.end()) {
                visited.push_back(each.to);
                each.by->go_on();
            }
            if (each.asked && each.done_at) {
                adapt_portion(each, portions_[each.master], now);
            }
            if (each.asked && each.asked->is_settled()) {
                if (conclude(each, now)) {
                    releases_.erase(at);
                    continue;
                }
                const auto failed = std::exchange(each.asked, {});
                if (const auto moving = slot_redirection_in(failed->answer.text(), each.to->address.host);
                    moving && moving->is_ask) {
                    send(each, node_at(moving->to), true);
                    continue;
                }
                if (each.done_at && concerns_only_its_keys(failed->answer)) {
                    // They take turns, so the portion does not limit their rate.
                    each.pause = std::chrono::milliseconds{500};
                    releases_.splice(releases_.end(), releases_, at);
                    continue;
                }
                is_stale = true; // the slot has moved, or its master is gone
            }
            if (const auto* const to = masters_[each.what.slot()];
                to != nullptr && fits_in_portion(each, portions_[to], repeated[to]) &&
                (to != each.master || (!each.asked && now - each.asked_at > each.pause))) {
                if (each.done_at && each.master == nullptr) {
                    repeated_at_ = now;
                }
                send(each, *to, false);
                each.master = to;
            } else if (to == nullptr && now - learned_at_ >= std::chrono::seconds{1}) {
                is_stale = true; // the slot may have a master by now, and no command may ask for it
            }
        }
        is_empty_ = releases_.empty();
        constexpr std::chrono::seconds longest_rest{1}; // the process may have been paused meanwhile
        const auto ended = Clock::now();
        rests_until_ = ended + std::min<lease_clock::duration>(9 * (ended - now), longest_rest);
    }

private:
    using entry = typename recent_releases<Clock>::entry;

    /// How many octets of repetitions may be under way to a node. On a slow link, a whole portion would make each renewal time out. So it shrinks with
    /// each late answer, and grows back with the others.
    class portion {
    public:
        std::size_t size() const noexcept { return size_; }
        /// Distance alone makes no answer late.
        bool is_late(lease_clock::duration waited) const noexcept {
            return waited > quickest_ + std::chrono::milliseconds{300};
        }
        void shrink_by(std::size_t octets) noexcept { size_ -= std::min(size_, octets); }
        void note_answer(std::size_t octets, lease_clock::duration took) noexcept {
            size_ = std::min(size_ + octets, largest);
            quickest_ = std::min(quickest_, took);
        }

    private:
        static constexpr std::size_t largest = 16'384;
        std::size_t size_ = largest;
        lease_clock::duration quickest_ = std::chrono::milliseconds{600};
    };

    struct release {
        stored_release what;
        handle undoes{};
        const node* seen_at = nullptr;       // see keep()
        std::optional<time_point> done_at{}; // by an earlier master
        time_point kept_at = Clock::now();
        time_point asked_at{};
        std::chrono::milliseconds pause{100}; // between two tries at the same master
        const node* to = nullptr;             // that was asked
        const node* master = nullptr;         // of the slot at that time
        const node* given_to = nullptr;       // see give_away()
        std::unique_ptr<borrower<Clock>> by{};
        handle asked{};
        bool was_late = false; // its answer
    };

    bool has_slots(const node& which) const { return std::ranges::find(masters_, &which) != masters_.end(); }

    void repeat_to_new_masters() {
        for (auto& each : recent_) {
            // A failover takes all slots. If the node still has some, it has moved the others itself, and their keys as they were. Or this map is
            // wrong, so its releases stay.
            if (!has_slots(*each.first)) {
                // A source that still has the slot would only send the release back.
                repeat(each.second, [this](const entry& its) { return masters_[its.what.slot()] != its.source; });
            }
        }
    }
    /// The newest releases go first, because replication has most likely missed those.
    template <class Predicate>
    void repeat(recent_releases<Clock>& all, Predicate is_due) {
        all.hand_out([&](entry& each, time_point done_at) {
            const auto* const to = masters_[each.what.slot()];
            if (to == nullptr || !is_due(each)) {
                return false;
            }
            portions_.erase(to);
            releases_.push_front({.what = std::move(each.what), .done_at = done_at});
            is_empty_ = false;
            return true;
        });
    }

    /// Called when a release has its reply, or will get none. Returns false if it has to be sent again.
    bool conclude(release& which, time_point now) {
        if (which.asked->failure) {
            // If a move is left open, the source may name a dead node for ever. It should not get a mere repetition again and again.
            return which.done_at && which.to != which.master && now - which.kept_at > std::chrono::minutes{1};
        }
        silent_at_.erase(which.to);
        if (const auto& answer = which.asked->answer; answer.is_error()) {
            return !protocol::may_release_later(answer.text(), now - which.kept_at);
        }
        note_done(std::move(which.what), *which.to, which.to != which.master ? which.master : nullptr, which.asked_at,
                  which.done_at.value_or(now));
        return true;
    }

    /// Such refusals can last for minutes. If those repetitions stayed in front, they would fill each portion and keep the others back.
    static bool concerns_only_its_keys(const reply& refusal) noexcept {
        return protocol::is_moving(refusal.text()) || protocol::lacks_a_right(refusal.text());
    }

    /// Renewals and attempts wait behind an earlier master's releases, so only a few of those are under way at a time. `used` counts them in octets.
    static bool fits_in_portion(const release& which, const portion& its, std::size_t& used) noexcept {
        return !which.done_at || std::exchange(used, used + share_of(which)) <= its.size();
    }
    static std::size_t share_of(const release& which) noexcept {
        constexpr std::size_t least = 256;
        // As a rule only the first brings the script's text. But each does if EVALSHA is forbidden.
        return which.what.size() + std::max(which.what.size_of_script() / 8, least);
    }
    /// Called for a repetition that is under way.
    static void adapt_portion(release& which, portion& its, time_point now) noexcept {
        if (which.was_late) {
            return;
        }
        if (which.asked->is_settled() && !which.asked->failure) {
            its.note_answer(share_of(which), now - which.asked_at);
        } else if (its.is_late(now - which.asked_at)) {
            which.was_late = true;
            its.shrink_by(share_of(which));
        }
    }

    static void send(release& which, const node& to, bool is_asking) {
        which.by = std::make_unique<borrower<Clock>>(to.to);
        if (is_asking) {
            which.by->ask_before_next();
        }
        which.asked = which.by->ask_to_release(which.what.argv());
        which.asked_at = Clock::now();
        which.was_late = false;
        which.to = &to;
    }

    const std::vector<const node*>& masters_; // by slot
    std::list<release> releases_;
    time_point learned_at_{};                                // when the map arrived
    std::uint64_t epoch_ = 0;                                // of the map
    std::map<const node*, portion> portions_;                // by the master that gets the repetitions
    std::map<const node*, recent_releases<Clock>> recent_;   // by the master that has carried them out
    std::map<const node*, time_point> silent_at_;            // see patience_at()
    time_point rests_until_{};                               // see go_on()
    std::atomic<time_point> repeated_at_{time_point::min()}; // see is_catching_up()
    std::atomic<bool> is_empty_{true};
};

} // namespace distlock::detail
