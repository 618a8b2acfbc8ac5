// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/borrower.hpp"
#include "distlock/transport/connections.hpp"
#include "distlock/transport/slot_map.hpp"

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace distlock::detail {

/// A server of a cluster.
template <threading_clock Clock>
struct cluster_node {
    node_address address;
    std::shared_ptr<server_access<Clock>> to;
    const cluster_node* found_before = nullptr;
};

/// Asks a cluster's nodes for the slot map. Each gets a short head start, and the first map counts that is not older than the last one. So a silent
/// node costs no time-out. Questions stay open when the time is over, and the next run() goes on with them. For one thread at a time.
template <threading_clock Clock>
class map_search {
public:
    using time_point = lease_clock::time_point;
    using node = cluster_node<Clock>;

    struct result {
        std::vector<slot_range> ranges{};     ///< empty if there is no map
        std::uint64_t epoch = 0;              ///< of the map; 0 if its node has not told us
        std::vector<const node*> in_vain{};   ///< were asked, but have not given it
        std::string why = "no reply in time"; ///< there is no map
        std::optional<reply> refusal{};       ///< of a node that will never give it, as for a wrong password
    };

    /// Asks `sources` in their order, until one gives the map, all have failed, or `until`.
    result run(std::span<const node* const> sources, time_point until, const std::stop_token& stop) {
        using std::chrono::milliseconds;
        // Only the newest question is waited for. The others are looked at this often.
        constexpr milliseconds moment{10};
        const auto begun = Clock::now();
        constexpr lease_clock::duration shortest = milliseconds{25};
        auto head_start = std::clamp<lease_clock::duration>((until - begun) / 4, shortest, milliseconds{100});
        // The cluster may have changed since an old question was answered.
        std::erase_if(open_, [&](const inquiry& each) {
            return begun - each.asked_at > each.to.to->to.options().command_timeout;
        });
        result found;
        for (const auto& each : open_) {
            found.in_vain.push_back(&each.to);
        }
        for (bool is_over = false; !is_over && found.ranges.empty();) {
            if (open_.empty() || Clock::now() - open_.back().asked_at >= head_start) {
                if (!open_.empty()) { // all idle connections may have died, and there may be dozens
                    head_start = std::max(head_start / 2, shortest);
                }
                ask_next(sources, found);
            }
            if (open_.empty()) {
                break;
            }
            open_.back().by.wait_for(open_.back().asked, std::min(until, Clock::now() + moment));
            std::erase_if(open_, [&](inquiry& each) { return found.ranges.empty() && hear(each, found); });
            is_over = Clock::now() >= until || stop.stop_requested();
        }
        if (!found.ranges.empty()) {
            open_.clear();
        } else if (!open_.empty()) {
            found.why = std::string{open_.back().by.address()} + ": no reply in time";
        }
        return found;
    }

private:
    struct inquiry {
        explicit inquiry(const node& which)
            : to{which} {}
        inquiry(const inquiry&) = delete;
        inquiry& operator=(const inquiry&) = delete;
        ~inquiry() {
            by.give_up(asked);
            by.give_up(epochs);
        }

        const node& to;
        borrower<Clock> by{to.to};
        time_point asked_at = Clock::now();
        // First, so that a map never seems newer than it is. A user may lack the right to it; then every map counts.
        typename borrower<Clock>::handle epochs = by.ask(std::array<std::string_view, 2>{"CLUSTER", "NODES"});
        typename borrower<Clock>::handle asked = by.ask(std::array<std::string_view, 2>{"CLUSTER", "SLOTS"});
    };

    /// Asks the first node that has not been asked yet, if there is one.
    void ask_next(std::span<const node* const> sources, result& found) {
        const auto is_new = [&](const node* each) { return std::ranges::count(found.in_vain, each) == 0; };
        if (const auto next = std::ranges::find_if(sources, is_new); next != sources.end()) {
            found.in_vain.push_back(*next);
            open_.emplace_back(**next);
        }
    }

    /// Does not wait. Returns true if the node has answered or failed.
    bool hear(inquiry& one, result& found) {
        if (!one.by.wait_for(one.asked, {})) {
            return false;
        }
        std::error_code ec;
        const auto epochs = one.by.finish(one.epochs, {}, ec);
        auto answer = ec ? reply{} : one.by.finish(one.asked, {}, ec);
        // The map of a node that cannot date it for now must not count. Redis 7.2 answers only CLUSTER SLOTS while it is loading.
        if (epochs.is_error() && !protocol::temporary_code(epochs.text()).empty()) {
            answer = epochs;
        }
        const std::string address{one.by.address()};
        found.ranges = slot_ranges_in(answer, one.to.address.host);
        const auto epoch = highest_epoch_in(epochs.text());
        if (!found.ranges.empty() && !accepts(epoch, one.to)) {
            found.ranges.clear();
            found.why = address + ": its map is older than ours";
        } else if (!found.ranges.empty()) {
            found.epoch = epoch;
            std::erase(found.in_vain, &one.to);
            found.refusal.reset();
        } else if (answer.is_error()) {
            found.why = address + ": " + answer.text();
            if (protocol::remedy_for(answer.text()) == protocol::remedy::report) {
                found.refusal = reply::error(answer.text() + " (" + address + ')');
            }
        } else {
            found.why = address + ": " + std::string{ec ? one.by.last_error() : "knows no master that serves slots"};
        }
        return true;
    }

    /// A node with an older map may be cut off, and name a master that has been replaced. But epochs can also fall for good, as when a cluster is
    /// made anew. So its map counts if it gives it again after a command_timeout in which no node has given us a newer one.
    bool accepts(std::uint64_t epoch, const node& from) {
        const auto now = Clock::now();
        if (epoch != 0 && epoch < epoch_ &&
            now - behind_since_.try_emplace(&from, now).first->second < from.to->to.options().command_timeout) {
            return false;
        }
        epoch_ = epoch != 0 ? epoch : epoch_;
        behind_since_.clear();
        return true;
    }

    std::list<inquiry> open_;
    std::uint64_t epoch_ = 0; // of the last dated map that has counted
    std::map<const node*, time_point> behind_since_;
};

} // namespace distlock::detail
