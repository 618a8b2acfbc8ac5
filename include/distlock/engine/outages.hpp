// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/error.hpp"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <mutex>
#include <stop_token>
#include <string>
#include <system_error>
#include <utility>

namespace distlock::detail {

/// Asks a lock's unanswered_since() about the call that has just failed.
struct of_failed_call {};

/// Of the threads that share a lock object, only one asks the server. This class tells the others when that one gets no answers, so that they do not
/// take an outage for a busy lock. Any thread may call any member.
template <threading_clock Clock>
class outages {
public:
    using time_point = lease_clock::time_point;

    /// `name`: the key and the server, for errors whose reason is not known yet.
    explicit outages(std::string name)
        : name_{std::move(name)} {}

    /// Notes the result of a call that began at `asked`. `was_patient`: it had no deadline.
    void note(time_point asked, bool was_patient, std::error_code ec, std::string why) {
        if (!ec) {
            failing_since_ = time_point::max();
        } else {
            const std::lock_guard guard{monitor_};
            failing_since_ = std::min(asked, failing_since_.load());
            failed_at_ = Clock::now(); // last, because it tells covers_wait() that this failure is noted
            why_ = std::move(why);
            was_refused_ = ec == errc::refused;
            if (was_patient) {
                error_ = ec;
                ++count_;
            }
        }
    }

    /// The same for a call of `lock` that was cut short by a stop. It counts as failed if it had been asking in vain, and
    /// otherwise as answered, unless it was too short to tell.
    template <class Lock>
    void note_stopped(const Lock& lock, time_point asked, std::string why) {
        if (const auto since = unnoted_failure(lock); since != time_point::max()) {
            const std::lock_guard guard{monitor_};
            // Short calls that had an answer are not noted, so a gap has to end an outage.
            failing_since_ = is_soon_after_failure(since) ? std::min(since, failing_since_.load()) : since;
            failed_at_ = Clock::now();
            why_ = std::move(why);
            was_refused_ = false;
        } else if (Clock::now() - asked >= certain_outage) {
            failing_since_ = time_point::max();
        }
    }

    /// How often a call without a deadline has given up, and the error of the last one.
    /// @{
    std::uint64_t count() const noexcept { return count_; }
    std::error_code error() {
        const std::lock_guard guard{monitor_};
        return error_;
    }
    /// @}

    /// True if a call has given up since count() was `before`, and the server has not answered after that.
    bool has_given_up_since(std::uint64_t before) const noexcept {
        return count_ != before && failing_since_.load() != time_point::max();
    }

    /// Returns the error for a wait that an outage has covered. The reason of a call that is still under way is not known.
    errc cause() {
        const std::lock_guard guard{monitor_};
        const bool is_refused = was_refused_ && failing_since_.load() != time_point::max();
        return is_refused && is_soon_after_failure(Clock::now()) ? errc::refused : errc::unreachable;
    }

    /// Names the key, the server and, if the last call has failed, the reason.
    std::string describe() {
        const std::lock_guard guard{monitor_};
        return (failing_since_.load() != time_point::max() ? why_ : name_) +
               ": the thread that asks the server for the lock gets no useful answer";
    }

    /// Called by a thread that came at `begun`, and gives up before it is its turn. Returns true if `lock` has had no useful answer for three quarters
    /// of that time and at least 20 ms, or for a second. If the caller did not wait, only the second counts, because a distant server may just be slow.
    ///
    /// An answer may be on its way. So this blocks for as long as any other wait does for its last answer.
    template <class Lock>
    bool covers_wait(const Lock& lock, time_point begun, bool has_waited, const std::stop_token& stop) const {
        if constexpr (requires { lock.unanswered_since(); }) {
            constexpr lease_clock::duration shortest_outage = std::chrono::milliseconds{20};
            constexpr std::chrono::milliseconds moment{5};
            const auto ended = Clock::now();
            // Not the whole wait, because threads that come together do not ask together.
            const auto long_ago = std::clamp(begun + (ended - begun) / 4, ended - certain_outage,
                                             ended - (has_waited ? shortest_outage : certain_outage));
            const auto lately = has_waited ? std::max(long_ago, ended - shortest_exchange) : long_ago;
            bool has_returned = false; // a call or a question; then only a failure that is noted counts
            for (auto now = ended; !stop.stop_requested(); now = Clock::now()) {
                auto unanswered = lock.unanswered_since();
                // Waits that begin together end together, so we often come between the end of that call and note().
                unanswered = std::min(unanswered, unnoted_failure(lock));
                has_returned = has_returned || unanswered == time_point::max();
                const bool have_calls_failed = failing_since_.load() <= long_ago;
                // The next call counts from when its answer is due. A try does not wait for that answer, so it has to bridge the gap.
                const bool goes_on = !has_waited && unanswered <= now && is_soon_after_failure(unanswered);
                if (have_calls_failed && (failed_at_.load() > lately || goes_on)) {
                    return true;
                }
                // After failed calls, the next one's answer shows whether the outage is over. Just after them, wait for it even if it is not due,
                // or has come and is not noted yet.
                const bool needs_answer = have_calls_failed && has_waited;
                const bool has_just_failed = needs_answer && is_soon_after_failure(ended);
                const bool is_overdue = unanswered <= (needs_answer ? now : long_ago);
                if (!is_overdue && !has_just_failed) {
                    return false;
                }
                if (now - ended >= shortest_exchange || now - unanswered >= certain_outage) {
                    return !has_returned;
                }
                Clock::sleep_until(now + moment, stop);
            }
        }
        return false;
    }

private:
    static constexpr lease_clock::duration certain_outage = std::chrono::seconds{1};

    /// True if the last failed call is too recent at that time to assume that its outage is over.
    bool is_soon_after_failure(time_point when) const noexcept { return when - failed_at_.load() < certain_outage; }

    /// Since when the last call of `lock` had asked in vain, if it has failed and is not noted yet; otherwise time_point::max().
    template <class Lock>
    time_point unnoted_failure(const Lock& lock) const {
        if constexpr (requires { lock.unanswered_since(of_failed_call{}); }) {
            if (const auto since = lock.unanswered_since(of_failed_call{}); since > failed_at_.load()) {
                return since;
            }
        }
        return time_point::max();
    }

    const std::string name_;
    std::atomic<std::uint64_t> count_{0};
    // All calls between these two times have failed.
    std::atomic<time_point> failing_since_{time_point::max()};
    std::atomic<time_point> failed_at_{time_point{}};
    typename Clock::monitor monitor_; // for the members below
    std::error_code error_;
    bool was_refused_ = false; // the last failed call
    std::string why_;
};

} // namespace distlock::detail
