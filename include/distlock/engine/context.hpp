// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"
#include "distlock/engine/terms.hpp"
#include "distlock/engine/timers.hpp"

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::engine {

class claim;

/// Numbers the releases, so that one can wait for those begun so far while other threads begin more.
class open_releases {
public:
    std::uint64_t begin() {
        is_open_.push_back(true);
        return next() - 1;
    }
    /// Returns true if that was the oldest.
    bool end(std::uint64_t number) {
        const auto before = oldest_;
        is_open_[number - oldest_] = false;
        for (; !is_open_.empty() && !is_open_.front(); ++oldest_) {
            is_open_.pop_front();
        }
        return oldest_ != before;
    }
    std::uint64_t next() const noexcept { return oldest_ + is_open_.size(); }
    bool are_through(std::uint64_t all_below) const noexcept { return oldest_ >= all_below; }
    bool empty() const noexcept { return is_open_.empty(); }

private:
    std::deque<bool> is_open_;
    std::uint64_t oldest_ = 0;
};

/// What the claims of one connection share. It is all that they know of the world, so a simulation can stand in for it.
class context {
public:
    /// A lease that is over, but that a server with older data would still have.
    struct past_lease {
        std::shared_ptr<const terms> kind;
        std::string token;
        time_point keep_until;
        time_point left_until;
    };

    virtual void random_octets(std::span<std::byte> out) = 0;
    virtual std::chrono::system_clock::time_point time_of_day() = 0;
    /// Some of `releases` are through.
    virtual void released() = 0;
    /// True if this thread has taken a lease that keeps `wanted` out for as long as the thread waits.
    virtual bool is_held_by(detail::thread_number thread, const terms& wanted, time_point now) const = 0;

    void remember(past_lease released, time_point now) {
        constexpr std::size_t most = 10'000;
        while (!past.empty() && (past.size() >= most || past.front().left_until <= now)) {
            past.pop_front();
        }
        past.push_back(std::move(released));
    }

    timers* schedule = nullptr;
    std::string label;                        ///< of a lock that names no owner
    std::vector<std::unique_ptr<link>> links; ///< one, or the masters of a quorum
    milliseconds patience{0};                 ///< how long a try waits for the master whose vote would decide
    /// By token, until each is gone. Only force_release() makes a second one with the same token.
    std::unordered_multimap<std::string_view, std::shared_ptr<claim>> claims;
    std::size_t seats = 0; ///< of all these claims
    open_releases releases;
    /// Keys whose release has had to be repeated, so that a later attempt may have overtaken it.
    std::map<std::pair<const link*, std::string>, int> repeated_releases;
    std::deque<past_lease> past;

protected:
    ~context() = default;
};

} // namespace distlock::inline v0_2::engine
