// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/lock_options.hpp"

#include <chrono>
#include <cstddef>
#include <optional>
#include <string_view>

/// Checks of the user's input. Each returns an error text, which is empty if the input is valid.
namespace distlock::detail {

inline constexpr std::size_t longest_key = 4096;
inline constexpr std::size_t longest_owner = 256;
inline constexpr std::chrono::milliseconds shortest_ttl{1};
inline constexpr std::chrono::milliseconds longest_ttl = std::chrono::hours{24 * 365};

/// Side keys of locks end in ":distlock." and a word, some with a hash tag behind it (protocol/side_key.hpp), so a lock's own key must
/// not end like that.
inline constexpr std::string_view side_key_mark = "distlock.";

constexpr std::string_view complaint_about_key(std::string_view key) noexcept {
    if (key.empty()) {
        return "the key is empty";
    }
    if (key.size() > longest_key) {
        return "the key is longer than 4096 octets";
    }
    const auto name = key.ends_with('}') ? key.substr(0, key.rfind('{')) : key;
    const auto colon = name.rfind(':');
    if (colon != name.npos && name.substr(colon + 1).starts_with(side_key_mark)) {
        return "a key ending in \":distlock.\" and a word is reserved for side keys of locks";
    }
    return {};
}

constexpr std::string_view complaint_about_ttl(std::chrono::milliseconds ttl) noexcept {
    return ttl < shortest_ttl || ttl > longest_ttl ? "the ttl is not between 1 ms and 365 days" : std::string_view{};
}

/// A watchdog cannot renew shorter leases in time: a third of the ttl has to be enough for a round trip and a thread that wakes late.
inline constexpr std::chrono::milliseconds shortest_watched_ttl{10};

inline std::string_view complaint_about(const lock_options& options) noexcept {
    if (options.watchdog != nullptr && options.ttl < shortest_watched_ttl) {
        return "the ttl is below 10 ms, which no watchdog can keep up with";
    }
    if (constexpr std::chrono::milliseconds too_short{2}; options.ttl <= too_short) { // see drift_allowance()
        return "the ttl is below 3 ms, so the lease would be over before it is granted";
    }
    if (options.ttl > longest_ttl) {
        return "the ttl is longer than 365 days";
    }
    if (options.min_hold < std::chrono::milliseconds::zero() || options.min_hold > options.ttl) {
        return "min_hold is not between 0 and the ttl";
    }
    if (options.max_hold < options.ttl) {
        return "max_hold is shorter than the ttl; for no limit, use distlock::unlimited";
    }
    if (options.danger_zone < std::chrono::milliseconds::zero() || options.danger_zone > longest_ttl) {
        return "danger_zone is not between 0 and 365 days";
    }
    if (options.owner.size() > longest_owner) {
        return "the owner label is longer than 256 octets";
    }
    if (options.replicas < 0 ||
        (options.replicas > 0 &&
         (options.replica_timeout <= std::chrono::milliseconds::zero() || options.replica_timeout >= options.ttl))) {
        return "replicas is negative, or replica_timeout (by default 100 ms) is not between 0 and the ttl";
    }
    if (options.give_up_after < std::chrono::milliseconds::zero()) {
        return "give_up_after is negative; for no limit, use distlock::unlimited";
    }
    return {};
}

/// Returns `start + wait`, or nullopt if the clock cannot represent that. (So a duration's max() is an error; it neither means "for
/// ever" nor overflows into the past.) A negative wait counts as zero.
template <class Rep, class Period>
std::optional<lease_clock::time_point> deadline_after(lease_clock::time_point start,
                                                      std::chrono::duration<Rep, Period> wait) noexcept {
    using exact = std::chrono::duration<long double, lease_clock::period>;
    const exact left = lease_clock::time_point::max() - start;
    const exact wanted = wait;
    if (!(wanted < left)) { // also refuses NaN
        return std::nullopt;
    }
    return wanted <= exact::zero() ? start : start + std::chrono::ceil<lease_clock::duration>(wait);
}

} // namespace distlock::detail
