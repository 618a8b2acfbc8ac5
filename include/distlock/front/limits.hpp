// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/client.hpp"
#include "distlock/engine/terms.hpp"
#include "distlock/front/arguments.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/protocol/key_names.hpp"
#include "distlock/protocol/scripts.hpp"

#include <chrono>
#include <cstddef>
#include <string_view>

/// Checks of the user's input. Each returns what is wrong, or nothing.
namespace distlock::inline v0_2::front {

inline constexpr std::size_t longest_key = 4096;
inline constexpr std::chrono::milliseconds usual_ttl = std::chrono::seconds{30};
inline constexpr std::chrono::milliseconds longest_ttl = std::chrono::hours{24 * 365};

constexpr std::string_view complaint_about_key(std::string_view key) noexcept {
    if (key.empty()) {
        return "the key is empty";
    }
    if (key.size() > longest_key) {
        return "the key is longer than 4096 octets";
    }
    const auto name = key.ends_with('}') ? key.substr(0, key.rfind('{')) : key;
    const auto colon = name.rfind(':');
    if (colon != name.npos && name.substr(colon + 1).starts_with("distlock.")) {
        return "a key ending in \":distlock.\" and a word is reserved for side keys of locks";
    }
    return {};
}

constexpr std::string_view complaint_about_token(std::string_view token) noexcept {
    const bool is_no_holder = token.starts_with(protocol::released_value) || token == protocol::shared_value;
    return token.empty() || token.size() > longest_key || is_no_holder ? "this is not a token" : "";
}

constexpr std::string_view complaint_about_extension(std::chrono::milliseconds ttl) noexcept {
    return ttl <= ttl.zero() || ttl > longest_ttl ? "the ttl is not between 1 ms and 365 days" : "";
}

/// A third of the ttl has to be enough for a round trip and a thread that wakes late.
inline constexpr std::chrono::milliseconds shortest_renewed_ttl{10};

inline std::string_view complaint_about(const lock_options& options) noexcept {
    using std::chrono::milliseconds;
    const auto ttl = options.ttl.value_or(usual_ttl);
    const auto is_within_a_year = [](milliseconds time) { return time >= time.zero() && time <= longest_ttl; };
    if (options.watchdog != nullptr && ttl < shortest_renewed_ttl) {
        return "the ttl is below 10 ms, which no watchdog can keep up with";
    }
    if (ttl < milliseconds{3}) { // see engine::validity()
        return "the ttl is below 3 ms, so the lease would be over before it is granted";
    }
    if (ttl > longest_ttl) {
        return "the ttl is longer than 365 days";
    }
    if (!is_within_a_year(options.min_hold)) {
        return "min_hold is not between 0 and 365 days";
    }
    if (options.max_hold < ttl) {
        return "max_hold is shorter than the ttl; for no limit, use distlock::unlimited";
    }
    if (!is_within_a_year(options.danger_zone)) {
        return "danger_zone is not between 0 and 365 days";
    }
    if (options.owner.size() > 256) {
        return "the owner label is longer than 256 octets";
    }
    if (options.replicas < 0 ||
        (options.replicas > 0 && (options.replica_timeout <= milliseconds{0} || options.replica_timeout >= ttl))) {
        return "replicas is negative, or replica_timeout (by default 100 ms) is not between 0 and the ttl";
    }
    if (options.give_up_after < milliseconds{0}) {
        return "give_up_after is negative; for no limit, use distlock::unlimited";
    }
    return {};
}

inline std::string_view complaint_about(const recipe& kind, const lock_options& options,
                                        const engine::blueprint& connection) noexcept {
    if (kind.keys.empty()) {
        return "there is no key";
    }
    if (kind.keys.size() > 10'000) {
        return "there are more than 10,000 keys";
    }
    for (const auto key : kind.keys) {
        if (const auto complaint = complaint_about_key(key); !complaint.empty()) {
            return complaint;
        }
        if (!protocol::has_side_keys(key) && (options.fenced || kind.has_readers || kind.permits > 1)) {
            return "the key has a '}' but no hash tag, which fencing, readers and permits cannot use: remove the '}', "
                   "or let it close a hash tag";
        }
    }
    if (kind.permits < 1 || kind.permits > 1'000'000'000) {
        return "there has to be a permit, and not over a billion";
    }
    if (kind.permits > 1 && options.fenced) {
        return "several may hold it at once, so their fencing numbers would protect nothing";
    }
    if (!kind.is_retry_valid) {
        return "the retry policy has a negative duration";
    }
    if (connection.is_quorum != kind.is_redlock) {
        return "this kind of lock is not safe on a quorum: use a redlock";
    }
    if (options.replicas > 0 && !connection.can_wait_for_replicas) {
        return "replicas need a hiredis_connection, a sentinel_connection or a cluster_connection";
    }
    return complaint_about(options);
}

} // namespace distlock::inline v0_2::front
