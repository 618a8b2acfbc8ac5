// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/transport/question.hpp"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <memory>
#include <utility>

namespace distlock::detail {

/// Releases that a master has carried out, but that its replica may not know. After a failover they are repeated to the next master.
///
/// There may be megabytes of them, and a command that is sent behind them has to wait. So only as many are under way as the network and the
/// server get through in a moment. As in TCP's slow start, that window grows for as long as the replies are quick.
template <threading_clock Clock>
class kept_releases {
public:
    using time_point = lease_clock::time_point;
    using question_type = question<Clock>;
    using handle = std::shared_ptr<question_type>;

    bool empty() const noexcept { return kept_.empty(); }
    /// True if some have to be repeated, or if only a login can tell whether they have to.
    bool are_pending() const noexcept { return is_repeating() || are_in_doubt_; }
    bool is_repeating() const noexcept { return !to_repeat_.empty(); }

    /// Keeps a release whose caller has been told the outcome.
    void keep(handle release) noexcept {
        release->sent_at = {};
        ++count_;
        if (std::exchange(release->was_kept, true)) { // these come back with the newest first
            kept_.push_front(std::move(release));
        } else {
            kept_.push_back(std::move(release));
        }
    }
    /// Takes back a repeated release that has to be sent once more.
    void repeat(handle release) noexcept { to_repeat_.push_back(std::move(release)); }

    /// Forgets releases that every server has heard of by now. Replicas are seconds behind at most, as a rule. But a master that is cut off from
    /// them goes on answering until the sentinels replace it: for 30 s by default (down-after-milliseconds in sentinel.conf).
    /// Only the time until `alive_at` counts, when the master was still working: the sentinels may take minutes to replace one that has failed.
    void forget(time_point alive_at) noexcept {
        constexpr std::chrono::minutes longest_lag{1};
        constexpr std::size_t most = 10'000;
        while (!kept_.empty() && (count_ > most || alive_at - kept_.first()->asked_at > longest_lag)) {
            --count_;
            kept_.take_first()->was_freed.store(true, std::memory_order_release);
        }
    }

    /// The `unanswered` repetitions go first over the next connection, and only one at first. The old releases of all clients may be what makes the
    /// new master so slow, and whole windows would keep it that way.
    void lose_stream(chain<question_type> unanswered) noexcept {
        are_in_doubt_ = !kept_.empty();
        room_ = 0;
        if (!unanswered.empty()) {
            first_window_ = 1;
            unanswered.append(std::move(to_repeat_));
            to_repeat_ = std::move(unanswered);
        }
    }
    /// Another server gets the newest first, because its replication has most likely missed those.
    void note_login(bool is_another_server) noexcept {
        are_in_doubt_ = false;
        if (is_another_server) {
            while (!kept_.empty()) {
                to_repeat_.push_front(kept_.take_first());
            }
            count_ = 0;
            repeating_since_ = Clock::now();
            first_window_ = usual_window;
        }
        room_ = first_window_;
    }

    /// True if other commands should wait for the rest: their caller may be the last one to send anything.
    bool go_first(time_point now) const noexcept { return is_repeating() && now - repeating_since_ < 2 * moment; }
    bool has_next() const noexcept { return is_repeating() && room_ > 0; }
    /// Returns the next one to repeat. Precondition: has_next().
    handle take_next() noexcept { return to_repeat_.take_first(); }

    /// Called for every command.
    /// @{
    void note_sent(const question_type& which) noexcept { room_ -= share_of(which); }
    void note_answered(const question_type& which, time_point now) noexcept {
        const auto share = share_of(which);
        const auto regained = std::min(share, usual_window - first_window_);
        first_window_ += regained;
        // A quick reply says nothing about a window that is not in full use.
        room_ += share + (is_repeating() && now - which.sent_at < moment ? share : regained);
    }
    /// @}

private:
    static constexpr std::chrono::milliseconds moment{250};
    static constexpr std::ptrdiff_t usual_window = 16'384;

    static std::ptrdiff_t share_of(const question_type& which) noexcept {
        return which.was_kept ? static_cast<std::ptrdiff_t>(which.sent_size) : 0;
    }

    chain<question_type> kept_; // the present master has carried them out
    std::size_t count_ = 0;
    bool are_in_doubt_ = false;      // there has been no login since their connection broke
    chain<question_type> to_repeat_; // it has not got them yet
    time_point repeating_since_{};
    std::ptrdiff_t first_window_ = usual_window; // of the next connection
    std::ptrdiff_t room_ = 0;                    // octets that are left in the window
};

} // namespace distlock::detail
