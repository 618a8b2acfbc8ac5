// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/crowds.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/detail/per_process.hpp"
#include "distlock/detail/rate_limit.hpp"
#include "distlock/transport/conversation.hpp"
#include "distlock/transport/session.hpp"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <stop_token>
#include <utility>
#include <vector>

namespace distlock::detail {

/// The connections of one process to a server. All threads share one. The others are for commands that would hold the shared one up, and are
/// used by one thread at a time.
template <threading_clock Clock>
class connections {
public:
    using time_point = lease_clock::time_point;
    using handle = typename conversation<Clock>::handle;

    explicit connections(const session& to)
        : common{to}
        , to_{to} {}

    conversation<Clock> common;
    crowds<Clock> waiting; ///< threads that wait for locks

    /// Takes one of the other connections. Returns nullptr if all are in use until `until`, or until a stop is requested.
    std::unique_ptr<conversation<Clock>> take(time_point until, const std::stop_token& stop) {
        constexpr std::chrono::milliseconds deafness{50};
        // What has broken the shared connection has probably broken the idle ones too, or they still lead to the old master.
        if (const auto streams = common.streams(); common_streams_.exchange(streams) != streams) {
            close_idle();
        }
        const std::lock_guard guard{monitor_};
        while (idle_.empty() && made_ + 1 >= to_.options().connections) {
            const auto now = Clock::now();
            if (now >= until || stop.stop_requested()) {
                return nullptr;
            }
            monitor_.wait_until(stop.stop_possible() ? std::min(until, now + deafness) : until);
        }
        if (idle_.empty()) {
            idle_.reserve(made_ + 1); // so that give_back() cannot fail
            auto made =
                std::make_unique<conversation<Clock>>(to_.for_waiting([this] { return common.trusted_master(); }));
            ++made_;
            return made;
        }
        // The last one that can connect, even if it is closed: older ones may have died silently.
        const auto best =
            std::find_if(idle_.rbegin(), idle_.rend(), [](const auto& each) { return !each->has_failed(); });
        if (best != idle_.rend()) {
            std::rotate(idle_.rbegin(), best, best + 1);
        }
        auto last = std::move(idle_.back());
        idle_.pop_back();
        return last;
    }
    /// Also takes back a connection that has been dropped: it connects again when it is next used.
    void give_back(std::unique_ptr<conversation<Clock>> one) noexcept {
        const std::lock_guard guard{monitor_};
        idle_.push_back(std::move(one));
        monitor_.notify_all();
    }

    /// Returns false if the caller has to do without this connection for now. A TLS handshake takes milliseconds from the server's main thread, so a
    /// hundred waiters that connect at once would make everybody's answers late.
    bool admit_to_connect(conversation<Clock>& one) {
        if (!to_.options().tls || !one.is_closed()) {
            return true;
        }
        const std::lock_guard guard{monitor_};
        const auto now = Clock::now();
        if (now < handshakes_.next()) {
            return false;
        }
        handshakes_.note_event(now);
        return true;
    }

    /// Returns false if the shared connection has no room for this command, which blocks it. The server runs such commands one after the other, so
    /// hundreds of them would hold up all releases and renewals for longer than a lease lasts.
    bool admit_to_common(const handle& blocking) {
        common.go_on(); // nobody may be waiting for their replies any more
        const std::lock_guard guard{monitor_};
        std::erase_if(blocking_, [](const handle& each) { return each->is_settled() || each.use_count() == 1; });
        auto together = blocking->blocks_for;
        for (const auto& each : blocking_) {
            together += each->blocks_for;
        }
        const bool has_room = blocking_.empty() || together <= longest_blocking;
        if (has_room) {
            blocking_.push_back(blocking);
        }
        return has_room;
    }

    /// Closes those that nobody uses. They connect again when they are next needed.
    void close_idle() {
        const std::lock_guard guard{monitor_};
        for (const auto& each : idle_) {
            each->drop(conversation<Clock>::any_stream);
        }
    }

    void leave_to_parent() noexcept { common.leave_to_parent(); }

private:
    const session& to_;
    typename Clock::monitor monitor_;
    std::vector<std::unique_ptr<conversation<Clock>>> idle_;
    std::vector<handle> blocking_; // see admit_to_common()
    rate_limit handshakes_{std::chrono::milliseconds{20}, 8};
    std::size_t made_ = 0;
    std::atomic<std::uint64_t> common_streams_{0}; // at the last call of take()
};

/// A server, and the connections that this process has to it. Locks share both, so they are destroyed with the last of them.
template <threading_clock Clock>
struct server_access {
    explicit server_access(session how)
        : to{std::move(how)} {}

    connections<Clock>& here() { return by_process.get(); }

    const session to; ///< how to reach it; never connected itself
    per_process<connections<Clock>> by_process{[this] { return std::make_unique<connections<Clock>>(to); }};
};

} // namespace distlock::detail
