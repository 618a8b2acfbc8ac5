// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"
#include "distlock/engine/terms.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/transport/server_info.hpp"
#include "distlock/transport/timeout.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::transport {

/// Decides from what a link has seen whether its server may get attempts. It must not if it may just have forgotten
/// locks whose owners have to come back first, or if it is evicting keys. No I/O, and no clock.
class server_state {
public:
    explicit server_state(bool allows_eviction) noexcept
        : allows_eviction_{allows_eviction} {}

    /// The server has carried out a command.
    void served(time_point when) noexcept {
        has_served_ = true;
        seen_at_ = std::max(seen_at_, when);
    }
    /// A connection has failed. By itself, that is no sign of another server.
    void troubled(time_point now) noexcept { troubled_at_ = now; }
    /// There was no server at any of its addresses.
    void was_away(time_point now) noexcept {
        is_away_ = true;
        seen_at_ = now;
    }

    /// The next server that we meet has taken over another one's keys.
    void expect_another(time_point now) noexcept {
        expects_another_ = true;
        seen_at_ = now;
    }

    /// Notes an error, if it says that the server with this run_id (which may be unknown) is loading or a replica.
    void turned_away(std::string_view error, const std::string& run_id, time_point now) {
        const bool is_loading = protocol::has_code(error, "LOADING");
        if (!is_loading && !protocol::has_code(error, "READONLY")) {
            return;
        }
        seen_at_ = now;
        turned_away_since_ = std::min(turned_away_since_, now);
        // Meeting a replica on the way to its master is no outage, unless no master turns up.
        is_away_ = is_away_ || now - turned_away_since_ > seconds{1} || (run_id.empty() && (is_loading || has_served_));
        if (!run_id.empty() && (!is_loading || run_id != run_id_) && !was_unfit(run_id) && unfit_.size() < 16) {
            unfit_.push_back(run_id);
        }
    }

    /// This server takes commands now. Returns true if it is another one than before, or may be.
    bool meet(const server_info& info, time_point now) {
        const bool can_compare = !info.run_id.empty() && !run_id_.empty();
        const bool is_replaced = std::exchange(expects_another_, false) || was_unfit(info.run_id) ||
                                 (can_compare ? info.run_id != run_id_ : is_away_);
        if (is_replaced) {
            evicted_keys_.reset();
            evicts_until_ = {};
            unfit_.clear();
        }
        if (is_replaced && may_be_recent(info, now)) {
            hold_attempts_until(now + engine::owners_first_for);
        }
        run_id_ = info.run_id;
        is_away_ = false;
        turned_away_since_ = never;
        seen_at_ = now;
        read_memory(info, now);
        return is_replaced;
    }

    void hold_attempts_until(time_point end) noexcept { owners_only_until_ = std::max(owners_only_until_, end); }
    time_point owners_only_until() const noexcept { return owners_only_until_; }
    const std::string& run_id() const noexcept { return run_id_; }

    /// Takes the sections `memory` and `stats` of INFO.
    void read_memory(const server_info& info, time_point now) {
        const bool was_lately = evicted_keys_ && now - read_at_ <= lately;
        read_at_ = now;
        if (info.maxmemory_policy.empty() || !info.evicted_keys) {
            return;
        }
        policy_ = info.maxmemory_policy;
        can_evict_ = !allows_eviction_ && info.maxmemory > 0 && policy_ != "noeviction";
        // A count that has grown at some unknown time only matters if the server is still nearly full.
        if (*info.evicted_keys > evicted_keys_.value_or(0) &&
            (was_lately || info.used_memory >= info.maxmemory / 5 * 4)) {
            evicts_until_ = now + lately;
        }
        evicted_keys_ = info.evicted_keys;
    }

    /// True if a link that is in use should read INFO again.
    bool wants_info(time_point now) const noexcept {
        return !allows_eviction_ && !policy_.empty() && now - read_at_ >= seconds{can_evict_ ? 1 : 10};
    }
    /// True if an attempt has to wait for that.
    bool is_stale(time_point now) const noexcept { return can_evict_ && now - read_at_ >= seconds{2}; }

    /// Why an attempt must not be sent now.
    std::optional<engine::failure> objection(time_point now) const {
        if (can_evict_ && now < evicts_until_) {
            return engine::failure{errc::refused,
                                   "the server is evicting keys (" + policy_ +
                                       "), so it could forget a lock: set its maxmemory-policy to noeviction, or "
                                       "accept the risk with hiredis_options::allow_eviction",
                                   engine::outlook::final};
        }
        if (now < owners_only_until_) {
            return engine::failure{errc::unreachable, "the server is new, and the owners of locks come first",
                                   engine::outlook::owners_first};
        }
        return std::nullopt;
    }

private:
    using seconds = std::chrono::seconds;

    static constexpr seconds lately{5};

    bool was_unfit(const std::string& run_id) const { return std::count(unfit_.begin(), unfit_.end(), run_id) > 0; }

    /// If the server was started after we last looked, its uptime dates the change. Otherwise we only know whether we
    /// have been idle for long.
    bool may_be_recent(const server_info& info, time_point now) const {
        constexpr seconds rounding{1};
        if (const seconds uptime{info.uptime_in_seconds.value_or(0)};
            info.uptime_in_seconds && uptime <= now - seen_at_ + rounding) {
            return uptime < engine::owners_first_for + rounding;
        }
        return now - std::max(seen_at_, troubled_at_) < seconds{10};
    }

    bool allows_eviction_;

    std::string run_id_;
    std::vector<std::string> unfit_; // run_ids of the replicas and loading servers that we have met
    time_point seen_at_;             // when we last knew how things stood, with or without a server
    time_point troubled_at_;
    time_point turned_away_since_ = never;
    time_point owners_only_until_;
    bool has_served_ = false;
    bool is_away_ = false;
    bool expects_another_ = false;

    std::string policy_;
    std::optional<std::uint64_t> evicted_keys_;
    time_point read_at_;
    time_point evicts_until_;
    bool can_evict_ = false;
};

} // namespace distlock::inline v0_2::transport
