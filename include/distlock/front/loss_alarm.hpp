// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/threads.hpp"
#include "distlock/engine/claim.hpp"
#include "distlock/front/notices.hpp"
#include "distlock/front/settings.hpp"

#include <memory>
#include <stop_token>
#include <utility>

namespace distlock::inline v0_2::front {

/// Brings what happens to a held lease to its stop token and its observer. It is used under the loop's mutex, and
/// leaves the user's code to other threads, or to the next call on the lock.
class loss_alarm {
public:
    /// What a caller takes out from under the mutex.
    struct due {
        std::stop_source lost{std::nostopstate};
        std::shared_ptr<notices> stops{};
        std::shared_ptr<notices> events{};

        /// So the token is stopped before owns_lock() first says false.
        void stop() noexcept { lost.request_stop(); }
        void deliver() const noexcept { each(&notices::deliver); }
        void finish() const noexcept { each(&notices::finish); }

    private:
        void each(void (notices::*what)() noexcept) const noexcept {
            for (notices* const one : {stops.get(), events.get()}) {
                if (one != nullptr) {
                    (one->*what)();
                }
            }
        }
    };

    std::stop_token token() {
        if (!source_.stop_possible()) {
            source_ = std::stop_source{};
            if (is_lost_) {
                source_.request_stop();
            }
        }
        return source_.get_token();
    }

    /// A token is good until a lease is lost.
    void begin_lease() noexcept {
        if (std::exchange(is_lost_, false)) {
            source_ = std::stop_source{std::nostopstate};
        }
    }

    void hear(const settings& lock, const engine::claim& from, engine::news what, detail::time_point now,
              detail::workers* threads) {
        if (what == engine::news::outage) {
            return made(events_).post(
                [observe = lock.observe, kind = lock.usual, reason = lock.reason_for_outage(from)] {
                    observe->outage(kind->keys.front().lock, reason);
                },
                threads);
        }
        is_lost_ = is_lost_ || what == engine::news::lost;
        auto source = what == engine::news::lost ? source_ : std::stop_source{std::nostopstate};
        if (source.stop_possible()) { // apart from the observer, who may be slow
            made(stops_).post([source] { std::stop_source{source}.request_stop(); }, threads);
        }
        if (lock.observe == nullptr || (what == engine::news::renewed && made(events_).backlog() > 16)) {
            return;
        }
        made(events_).post(
            [observe = lock.observe, kind = lock.usual, source, what, why = from.lost(),
             left = from.valid_until() - now] {
                const std::string_view key = kind->keys.front().lock;
                if (what == engine::news::lost) {
                    std::stop_source{source}.request_stop();
                    observe->lost(key, why);
                } else {
                    what == engine::news::renewed ? observe->renewed(key, left) : observe->endangered(key, left);
                }
            },
            threads);
    }

    due take() const noexcept { return {is_lost_ ? source_ : std::stop_source{std::nostopstate}, stops_, events_}; }

private:
    static notices& made(std::shared_ptr<notices>& which) {
        return *(which ? which : which = std::make_shared<notices>());
    }

    std::stop_source source_{std::nostopstate};
    std::shared_ptr<notices> stops_;
    std::shared_ptr<notices> events_;
    bool is_lost_ = false;
};

} // namespace distlock::inline v0_2::front
