// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"

#include <stop_token>
#include <string_view>
#include <type_traits>

namespace distlock::detail {

/// One of our transports, which knows the threads that wait for locks (detail/crowds.hpp). A user's waiting() may mean something else.
template <class Transport>
concept knows_its_waiters = requires(Transport& its) { its.waiting().latest_answer; };

/// What a lock shares with the other locks on its connection: a queue for each key, and hints about the server. No I/O.
///
/// This is the version for a user's transport, where each lock is on its own.
template <class Transport>
class other_locks {
public:
    using time_point = lease_clock::time_point;

    explicit other_locks(const Transport& /*over*/) noexcept {}

    /// Returns a place among the threads that wait for the key.
    static auto stand_behind(std::string_view /*key*/, time_point /*since*/, time_point /*until*/,
                             const std::stop_token& /*stop*/, bool /*takes_over*/, bool /*reads*/) noexcept {
        struct always_first {
            static bool wait(time_point) noexcept { return true; }
            static void invite_readers() noexcept {}
        };
        return always_first{};
    }

    /// How long the server took to answer the latest attempt; zero if unknown.
    lease_clock::duration latest_answer() const noexcept { return latest_answer_; }
    void note_answer(lease_clock::duration took) noexcept { latest_answer_ = took; }

    /// Whether too few replicas confirmed the latest grant by the key's server; false if unknown.
    static bool lacked_replicas(std::string_view /*key*/) noexcept { return false; }
    static void note_lack_of_replicas(std::string_view /*key*/, bool /*is*/) noexcept {}

    /// Whether the last lock that asked for the key had to wait; false if unknown.
    static bool was_contended(std::string_view /*key*/) noexcept { return false; }
    static void note_contended(std::string_view /*key*/, bool /*is*/) noexcept {}

    /// When a waiter for the key has last wasted its turn; long ago if unknown.
    static time_point wasted_turn_at(std::string_view /*key*/) noexcept { return {}; }
    static void note_wasted_turn(std::string_view /*key*/, time_point /*now*/) noexcept {}

private:
    lease_clock::duration latest_answer_{};
};

/// The version for our transports. It calls waiting() each time, because a forked child gets a new one.
template <knows_its_waiters Transport>
class other_locks<Transport> {
public:
    using time_point = lease_clock::time_point;

    explicit other_locks(Transport& over) noexcept
        : over_{over} {}
    other_locks(const other_locks&) = delete;
    other_locks& operator=(const other_locks&) = delete;
    ~other_locks() = default;

    auto stand_behind(std::string_view key, time_point since, time_point until, const std::stop_token& stop,
                      bool takes_over, bool reads) {
        auto& all = over_.waiting();
        return typename std::remove_reference_t<decltype(all)>::place{all, key, since, until, stop, takes_over, reads};
    }

    lease_clock::duration latest_answer() { return over_.waiting().latest_answer; }
    void note_answer(lease_clock::duration took) { over_.waiting().latest_answer = took; }

    bool lacked_replicas(std::string_view key) { return at_server_of(key).lacked_replicas; }
    void note_lack_of_replicas(std::string_view key, bool is) { at_server_of(key).lacked_replicas = is; }

    bool was_contended(std::string_view key) { return over_.waiting().was_contended(key); }
    void note_contended(std::string_view key, bool is) { over_.waiting().note_contended(key, is); }

    time_point wasted_turn_at(std::string_view key) { return over_.waiting().wasted_turn_at(key); }
    void note_wasted_turn(std::string_view key, time_point now) { over_.waiting().note_wasted_turn(key, now); }

private:
    auto& at_server_of([[maybe_unused]] std::string_view key) {
        if constexpr (requires { over_.waiting_at_server_of(key); }) {
            return over_.waiting_at_server_of(key);
        } else {
            return over_.waiting();
        }
    }

    Transport& over_;
};

} // namespace distlock::detail
