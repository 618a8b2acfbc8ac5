// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/detail/limits.hpp"
#include "distlock/outcome.hpp"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <utility>

namespace distlock::detail {

/// The part of a ttl that is not relied on: 1 % for clocks that run at different rates, and 2 ms for the granularity of the server's
/// expiry. (The Redlock page's allowance, https://redis.io/docs/latest/develop/use/patterns/distributed-locks/)
inline constexpr std::chrono::milliseconds::rep drift_percent = 1;
constexpr lease_clock::duration drift_allowance(std::chrono::milliseconds ttl) noexcept {
    return lease_clock::duration{ttl} * drift_percent / 100 + std::chrono::milliseconds{2};
}

/// Returns until when the owner may rely on a lease of `ttl` that it requested at `sent`.
constexpr lease_clock::time_point validity(lease_clock::time_point sent, std::chrono::milliseconds ttl) noexcept {
    return sent + lease_clock::duration{ttl} - drift_allowance(ttl);
}

/// The reverse: returns the ttl that the owner may rely on for `valid`, rounded down.
constexpr std::chrono::milliseconds ttl_for(lease_clock::duration valid) noexcept {
    const auto with_drift = valid + drift_allowance({});
    return std::chrono::floor<std::chrono::milliseconds>(with_drift +
                                                         with_drift / (100 - drift_percent) * drift_percent);
}

/// Computes, without I/O, until when the lease is valid and whether it was lost, from the local clock and the server's replies.
///
/// Only the owner's thread begins and ends a hold, and only while nobody renews it. In between, a watchdog may extend the hold or mark it
/// as lost while the owner reads it.
class hold {
public:
    using time_point = lease_clock::time_point;
    using milliseconds = std::chrono::milliseconds;

    /// Begins a hold. The lease of `ttl` was requested at `sent` and granted at `now`.
    void grant(time_point sent, time_point now, milliseconds ttl) noexcept {
        granted_at_ = now;
        valid_until_ = validity(sent, ttl);
        shortest_pending_ = milliseconds::max();
        script_pending_ = false;
        longest_ttl_ = ttl;
        is_unanswered_ = false;
        loss_ = loss_reason::none;
        const std::lock_guard guard{stop_mutex_}; // an observer that hears of the last loss may ask for the token
        if (!std::exchange(stop_is_for_next_, false)) {
            stop_ = std::stop_source{std::nostopstate};
        }
        active_ = true;
    }

    /// The same for an adopted lease, which lasts for `remaining` on the server.
    void adopt(time_point sent, time_point now, milliseconds ttl, milliseconds remaining) noexcept {
        grant(sent, now, ttl);
        longest_ttl_ = std::max(ttl, std::min(remaining, detail::longest_ttl)); // so that no time point overflows
    }

    /// Called before an extension to `ttl` is sent at `sent`. Until its result is known, the lease counts as valid only for as long as
    /// both the old and the new ttl allow. Returns the old valid_until(), for extension_failed().
    time_point begin_extension(time_point sent, milliseconds ttl) noexcept {
        longest_ttl_ = std::max(longest_ttl_, ttl);
        const auto before = valid_until();
        valid_until_ = std::min(before, validity(sent, ttl));
        is_unanswered_ = true;
        return before;
    }

    /// The extension to `ttl` that was sent at `sent` is confirmed.
    void extend(time_point sent, milliseconds ttl, std::uint64_t stream = 0) noexcept {
        if (stream != 0 && stream == pending_on_) {
            shortest_pending_ = milliseconds::max();
        }
        valid_until_ = validity(sent, std::min(ttl, shortest_pending_));
        is_unanswered_ = false;
    }

    /// There was no reply to the extension to `ttl` that was sent at `sent`. The server may apply it now or at any later time, so from
    /// now on a confirmed extension counts for `ttl` at most. That ends when one is confirmed over the same stream: the server has run
    /// what came before. `stream` is the number of the watchdog's stream before it sent the one, and after the other was confirmed; or 0.
    void extension_unknown(time_point sent, milliseconds ttl, std::uint64_t stream = 0) noexcept {
        pending_on_ = !extension_pending() || pending_on_ == stream ? stream : 0;
        shortest_pending_ = std::min(shortest_pending_, ttl);
        valid_until_ = std::min(valid_until(), validity(sent, ttl));
        is_unanswered_ = true;
    }

    /// The extension was certainly not applied. Restores `valid_until`, which begin_extension() returned.
    void extension_failed(time_point valid_until, bool unreachable) noexcept {
        valid_until_ = valid_until;
        is_unanswered_ = unreachable;
    }

    /// True if an unanswered extension may still be applied. It would shorten the lease that its token has by then.
    bool extension_pending() const noexcept { return shortest_pending_ != milliseconds::max(); }
    /// The longest ttl for which a confirmed extension counts; see extension_unknown().
    milliseconds longest_promise() const noexcept { return shortest_pending_; }

    /// There was no reply to a guarded script. It may still run, for as long as the key has this hold's token.
    void script_unknown() noexcept { script_pending_ = true; }
    bool script_pending() const noexcept { return script_pending_; }

    /// Ends the hold without a loss.
    void end() noexcept { active_ = false; }
    /// The same in a forked child, where only the first call counts. A thread of the parent may have had the mutex during the fork, and the
    /// callbacks of its tokens must not run here.
    void leave_to_parent() noexcept {
        if (!process_.is_current()) {
            process_.renew();
            end();
            std::construct_at(&stop_mutex_);
            stop_is_for_next_ = false;
        }
    }

    /// Marks the hold as lost. Only the first call returns a stop source. The caller has to request a stop on it, which runs the user's
    /// callbacks.
    std::optional<std::stop_source> lose(loss_reason why) {
        auto none = loss_reason::none;
        if (!loss_.compare_exchange_strong(none, why)) {
            return std::nullopt;
        }
        const std::lock_guard guard{stop_mutex_};
        return stop_;
    }

    /// True if the lease has expired locally and nobody has noticed yet. The caller then has to call lose(overdue_reason()) and notify
    /// the owner.
    bool overdue(time_point now) const noexcept {
        return active_ && loss_ == loss_reason::none && now >= valid_until();
    }
    loss_reason overdue_reason() const noexcept {
        return is_unanswered_ ? loss_reason::unreachable : loss_reason::expired;
    }

    /// True while the lease is granted and neither released nor lost nor expired.
    bool valid(time_point now) const noexcept { return active_ && loss_ == loss_reason::none && now < valid_until(); }
    /// True from the grant until end(), also when the lease is lost: there may be something to release.
    bool active() const noexcept { return active_; }
    time_point granted_at() const noexcept { return granted_at_; }
    time_point valid_until() const noexcept { return valid_until_; }
    /// The longest ttl that was sent to the server in this hold. The key may stay for that long.
    milliseconds longest_ttl() const noexcept { return longest_ttl_; }
    loss_reason loss() const noexcept { return loss_; }

    /// A token that is stopped when this hold is lost. Between two holds it is for the next one, unless the last was lost. Allocates once for
    /// each hold.
    std::stop_token stop_token() {
        const std::lock_guard guard{stop_mutex_};
        const bool is_for_next = !active_ && loss_ == loss_reason::none;
        if (!stop_.stop_possible() || (is_for_next && !stop_is_for_next_)) {
            stop_ = std::stop_source{};
            stop_is_for_next_ = is_for_next;
            if (loss_ != loss_reason::none) {
                stop_.request_stop(); // nobody can have a callback on it yet
            }
        }
        return stop_.get_token();
    }

private:
    time_point granted_at_{};
    milliseconds shortest_pending_ = milliseconds::max();
    std::uint64_t pending_on_ = 0; // the stream of all unanswered extensions; 0 if it is unknown, or there are several
    milliseconds longest_ttl_{0};
    bool script_pending_ = false;
    // Atomic, because the owner may read them while a watchdog renews the lease, or while the owner's event loop releases it.
    std::atomic<bool> active_{false};
    std::atomic<time_point> valid_until_{time_point{}};
    std::atomic<loss_reason> loss_{loss_reason::none};
    // The last extension is under way or did not get through; see overdue_reason().
    std::atomic<bool> is_unanswered_{false};
    std::mutex stop_mutex_;
    std::stop_source stop_{std::nostopstate};
    bool stop_is_for_next_ = false;
    process_mark process_{};
};

} // namespace distlock::detail
