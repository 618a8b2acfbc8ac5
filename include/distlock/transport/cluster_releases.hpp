// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/transport/borrower.hpp"
#include "distlock/transport/cluster_map_search.hpp"
#include "distlock/transport/slot_map.hpp"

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
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::detail {

/// Releases that a cluster has refused or not answered, and that no thread waits for. Each is sent to its slot's master until one carries it out.
/// For one thread at a time, except for empty().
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
    /// Gives the releases to their masters' connections, whose destructors make a last attempt.
    ~cluster_releases() {
        try {
            for (const auto& each : releases_) {
                if (const auto* const to = masters_[each.slot]) {
                    const std::vector<std::string_view> argv{each.argv.begin(), each.argv.end()};
                    std::error_code ec;
                    borrower<Clock>{to->to}.entrust(argv, {}, ec);
                }
            }
        } catch (...) { // out of memory, or thrown by a stream that the user has written
        }
    }

    bool empty() const noexcept { return is_empty_; }

    /// `undoes`: see question. `is_silent`: the caller has just waited for the slot's master in vain.
    void keep(std::span<const std::string_view> argv, std::uint16_t slot, handle undoes, bool is_silent) {
        releases_.push_back({{argv.begin(), argv.end()}, slot, std::move(undoes), Clock::now()});
        if (is_silent) {
            silent_at_[masters_[slot]] = Clock::now();
        }
        is_empty_ = false;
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
    /// `node_at` returns the node for an address. Sets `is_stale` if the slot map, which dates from `learned_at`, should be asked for again.
    template <class Find>
    void go_on(Find node_at, time_point learned_at, bool& is_stale) {
        constexpr std::chrono::milliseconds calm{100};
        constexpr std::size_t many = 100;
        const auto now = Clock::now();
        if (releases_.size() > many && now < rests_until_) {
            return;
        }
        std::vector<const node*> visited; // each only once, because for a dead one that is an attempt to connect
        std::erase_if(releases_, [&](release& each) {
            if (each.undoes && each.undoes->was_in_vain()) {
                return true;
            }
            if (each.asked && std::ranges::find(visited, each.to) == visited.end()) {
                visited.push_back(each.to);
                each.by->go_on();
            }
            if (each.asked && each.asked->is_settled()) {
                const auto& answer = each.asked->answer;
                if (!each.asked->ec) {
                    silent_at_.erase(each.to);
                }
                if (!each.asked->ec &&
                    !(answer.is_error() && protocol::may_release_later(answer.text(), now - each.kept_at))) {
                    return true;
                }
                if (const auto moving = slot_redirection_in(answer.text(), each.to->address.host);
                    moving && moving->is_ask) {
                    send(each, node_at(moving->to), true);
                    return false;
                }
                is_stale = true; // the slot has moved, or its master is gone
                each.asked.reset();
            }
            if (const auto* const to = masters_[each.slot];
                to != nullptr && (to != each.master || (!each.asked && now - each.asked_at > calm))) {
                send(each, *to, false);
                each.master = to;
            } else if (to == nullptr && now - learned_at >= std::chrono::seconds{1}) {
                is_stale = true; // the slot may have a master by now, and no command may ask for it
            }
            return false;
        });
        is_empty_ = releases_.empty();
        constexpr std::chrono::seconds longest_rest{1}; // the process may have been paused meanwhile
        const auto ended = Clock::now();
        rests_until_ = ended + std::min<lease_clock::duration>(9 * (ended - now), longest_rest);
    }

private:
    struct release {
        std::vector<std::string> argv;
        std::uint16_t slot;
        handle undoes;
        time_point kept_at;
        time_point asked_at{};
        const node* to = nullptr;     // that was asked
        const node* master = nullptr; // of the slot at that time
        std::unique_ptr<borrower<Clock>> by{};
        handle asked{};
    };

    static void send(release& which, const node& to, bool is_asking) {
        which.by = std::make_unique<borrower<Clock>>(to.to);
        if (is_asking) {
            which.by->ask_before_next();
        }
        const std::vector<std::string_view> argv{which.argv.begin(), which.argv.end()};
        which.asked = which.by->ask_to_release(argv);
        which.asked_at = Clock::now();
        which.to = &to;
    }

    const std::vector<const node*>& masters_; // by slot
    std::list<release> releases_;
    std::map<const node*, time_point> silent_at_; // see patience_at()
    time_point rests_until_{};                    // see go_on()
    std::atomic<bool> is_empty_{true};
};

} // namespace distlock::detail
