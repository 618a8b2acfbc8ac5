// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/time.hpp"
#include "distlock/engine/claim.hpp"
#include "distlock/engine/patience.hpp"
#include "distlock/front/lockable.hpp"
#include "distlock/front/settings.hpp"
#include "distlock/retry.hpp"

#include <algorithm>
#include <bit>
#include <chrono>
#include <condition_variable>
#include <expected>
#include <mutex>
#include <optional>
#include <span>
#include <stop_token>
#include <string>
#include <thread>

namespace distlock::inline v0_2::front {

/// Blocks until `wake`, or until a stop is requested.
inline void sleep_until(detail::time_point wake, const std::stop_token& stop) {
    if (!stop.stop_possible()) {
        return lease_clock::sleep_until(wake);
    }
    std::mutex mutex;
    std::condition_variable_any never_called;
    std::unique_lock held{mutex};
    for (auto now = lease_clock::now(); now < wake && !stop.stop_requested(); now = lease_clock::now()) {
        never_called.wait_for(held, stop, detail::sleep_for(wake, now), [] { return false; });
    }
}

/// The pauses between the single attempts of a lock with a retry policy.
class poll {
public:
    poll(const settings& lock, const wish& wanted, detail::time_point began)
        : lock_{lock}
        , wanted_{wanted}
        , began_{began} {}

    /// Looking at the holder takes a second command, so only attempts 1, 2, 4, 8 and so on do.
    bool looks_at_holder() const noexcept { return std::has_single_bit(busy_answers_ + 1); }

    /// After "busy". Returns whether to try again.
    std::expected<bool, engine::failure> pause(const std::optional<engine::claim::holder>& seen) {
        const auto now = lease_clock::now();
        failing_since_ = detail::never;
        if (seen) {
            const bool is_endless = seen->left < seen->left.zero();
            is_contended_ = is_contended_ || (!holder_.empty() && holder_ != seen->mark);
            holder_ = seen->mark;
            holder_ends_ = is_endless ? detail::never : detail::after(now, seen->left);
            endless_since_ = is_endless ? std::min(endless_since_, now) : detail::never;
        }
        if (!wanted_.waits || now >= wanted_.deadline) {
            return false;
        }
        if (seen && wanted_.has_no_limit() && has_lasted(endless_since_, now)) {
            return std::unexpected{engine::endless_key()};
        }
        retry::attempt last{
            .number = ++busy_answers_, .elapsed = now - began_, .holder_remaining = {}, .contended = is_contended_};
        lease_clock::random_octets(std::as_writable_bytes(std::span{&last.random, 1}));
        if (holder_ends_ != detail::never) {
            last.holder_remaining = std::max(holder_ends_, now) - now;
        }
        const retry::pause next = lock_.retry(last);
        if (next.length < next.length.zero()) {
            return std::unexpected{
                engine::failure{errc::invalid_argument, "the retry policy has returned a negative pause"}};
        }
        if (next.yields) {
            std::this_thread::yield();
        } else if (next.length > next.length.zero()) {
            sleep_until(now + std::min(next.length, wanted_.deadline - now), wanted_.stop);
        }
        return true;
    }

    /// After an attempt that has failed. Returns whether to try again.
    bool pause(const engine::failure& why, detail::time_point asked_at) {
        const auto now = lease_clock::now();
        failing_since_ = std::min(failing_since_, asked_at);
        if (why.next == engine::outlook::final || !wanted_.waits || now >= wanted_.deadline ||
            (!wanted_.is_for_long && has_lasted(failing_since_, now))) {
            return false;
        }
        sleep_until(std::min(now + std::chrono::milliseconds{100}, wanted_.deadline), wanted_.stop);
        return true;
    }

    /// True once, when a wait without a limit has lasted for give_up_after.
    bool suspects_deadlock() {
        return wanted_.has_no_limit() && has_lasted(began_, lease_clock::now()) && !std::exchange(has_suspected_, true);
    }

private:
    bool has_lasted(detail::time_point since, detail::time_point now) const noexcept {
        return detail::after(since, lock_.give_up_after) <= now;
    }

    const settings& lock_;
    const wish& wanted_;
    detail::time_point began_;
    detail::time_point failing_since_ = detail::never;
    detail::time_point endless_since_ = detail::never;
    detail::time_point holder_ends_ = detail::never;
    std::string holder_;
    std::uint64_t busy_answers_ = 0;
    bool is_contended_ = false;
    bool has_suspected_ = false;
};

} // namespace distlock::inline v0_2::front
