// SPDX-License-Identifier: MIT
#pragma once

#include <string>
#include <string_view>
#include <utility>

namespace distlock::inline v0_2::protocol {

constexpr bool has_hash_tag(std::string_view key) noexcept {
    const auto open = key.find('{');
    const auto close = open == key.npos ? key.npos : key.find('}', open);
    return close != key.npos && close > open + 1;
}

/// False for a key with a `}` but no hash tag (`a}b`, `{}x`): no other name is certain to be in the same slot.
constexpr bool has_side_keys(std::string_view key) noexcept { return has_hash_tag(key) || !key.contains('}'); }

/// A lock's key and its side keys. They are in the same slot of a cluster, and no two locks share one. The counter's
/// name is that of version 0.1. The others begin with the key where they can, so that a right to `orders:*` covers them.
///
/// | lock    | counter                    | line, and so on           |
/// | ------- | -------------------------- | ------------------------- |
/// | `abc`   | `{abc}:distlock.fence`     | `abc:distlock.line{abc}`  |
/// | `a{b}c` | `a{b}c:distlock.fence`     | `a{b}c:distlock.line`     |
/// | `{abc}` | `{abc}:distlock.tag.fence` | `{abc}:distlock.tag.line` |
/// | `a{b`   | `{a{b}:distlock.fence`     | `{a{b}:distlock.line`     |
/// | `a}b`   | none                       | none                      |
struct key_names {
    key_names(std::string key, bool is_fenced)
        : lock{std::move(key)} {
        if (has_side_keys(lock)) {
            sharers = behind_the_key("sharers");
            line = behind_the_key("line");
            places = behind_the_key("places");
            counter = is_fenced ? behind_a_tag("fence") : std::string{};
        }
    }

    std::string lock;    ///< a string: the owner's token, `released` during a min_hold, or `distlock.shared`
    std::string sharers; ///< a sorted set: the tokens of readers and permits, by the ends of their leases
    std::string line;    ///< a sorted set: the tokens of waiters, by their tickets
    std::string places;  ///< a hash: what a release has to know of each waiter
    std::string counter; ///< a string: the last fencing number. Empty without fencing

private:
    std::string behind_a_tag(std::string_view purpose) const {
        const bool is_tag = lock.starts_with('{') && lock.find('}') == lock.size() - 1;
        std::string name = has_hash_tag(lock) ? lock : '{' + lock + '}';
        name.append(is_tag ? ":distlock.tag." : ":distlock.").append(purpose);
        return name;
    }

    std::string behind_the_key(std::string_view purpose) const {
        if (lock.contains('{')) {
            return behind_a_tag(purpose);
        }
        std::string name;
        name.reserve(2 * lock.size() + purpose.size() + 12);
        name.append(lock).append(":distlock.").append(purpose).append("{").append(lock).append("}");
        return name;
    }
};

} // namespace distlock::inline v0_2::protocol
