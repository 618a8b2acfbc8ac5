// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/engine/votes.hpp"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <vector>

namespace distlock::detail {

/// Which key each master has, and since when, as far as one waiter has heard. A rival's vote is gone after a round. A key that stays may be
/// one that the master was never told to release, and only all the other masters together may be able to outvote it. No I/O.
class old_keys {
public:
    using time_point = lease_clock::time_point;

    explicit old_keys(std::size_t masters)
        : all_(masters) {}

    /// Called with the votes on each acquire. A master that names no key may still have it: it only says that another waiter is next.
    void note(const votes& round, time_point now) noexcept {
        for (std::size_t i = 0; i < all_.size(); ++i) {
            const auto& its = round.all[i];
            if (its.is == vote::state::yes || (its.key() != 0 && its.key() != all_[i].key)) {
                all_[i] = {its.key(), now, false};
            } else if (its.key() != 0) {
                all_[i].has_stayed = true;
            }
        }
    }

    /// Before note(): true if a master names the same key as last time.
    bool are_met(const votes& round) const noexcept {
        return !std::ranges::equal(round.all, all_, [](const vote& its, const sighting& last) {
            return its.key() == 0 || its.key() != last.key;
        });
    }

    /// After note(): returns the oldest key from `before` that keeps us from a quorum, or 0. That takes a master that does not answer, and
    /// no owner with a quorum. The key `known` counts as old, and is preferred. `open` masters may still answer.
    std::int64_t obstacle(const votes& round, std::size_t open, time_point before, std::int64_t known) const noexcept {
        const auto answers = round.count(vote::state::yes) + round.count(vote::state::no) + open;
        std::size_t taken = 0;
        std::int64_t found = 0;
        for (std::size_t i = 0; i < all_.size(); ++i) {
            const auto key = round.all[i].key();
            if (key == 0 || (key != known && !all_[i].has_stayed)) {
                continue;
            }
            ++taken;
            if (const auto first = key == known ? time_point::min() : all_[i].since; first <= before) {
                found = key;
                before = first;
            }
        }
        return answers < round.size() && answers - taken < round.needed() && !round.is_held() ? found : 0;
    }

    /// When a master first named this key; time_point::max() if none has it.
    time_point since(std::int64_t key) const noexcept {
        const auto found = std::ranges::find(all_, key, &sighting::key);
        return found != all_.end() ? found->since : time_point::max();
    }

private:
    struct sighting {
        std::int64_t key = 0; ///< see vote::key()
        time_point since{};
        bool has_stayed = false; ///< it was named in more than one round
    };

    std::vector<sighting> all_; // one for each master
};

} // namespace distlock::detail
