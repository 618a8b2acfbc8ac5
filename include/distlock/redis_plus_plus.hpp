// SPDX-License-Identifier: MIT
#pragma once

/// For programs that use redis-plus-plus: locks over the `sw::redis::Redis` that is already there. Link redis-plus-plus and hiredis.

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/errand.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/error.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/hiredis_reader.hpp"

#include <sw/redis++/redis++.h>

#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock {

/// A connection that a `sw::redis::Redis` makes, with its server or Sentinel, login and TLS. It does not come from the pool of
/// redis-plus-plus: otherwise a thread that waits for a lock could keep the program, and even the lock's owner, from talking to the server.
///
///     sw::redis::Redis yours{"redis://127.0.0.1:6379?connect_timeout=1s&socket_timeout=2s"};
///     distlock::redis_plus_plus connection{yours};
///     distlock::redis_lock lock{connection, "orders:42"};
///
/// **Set both time-outs.** redis-plus-plus has no deadlines, so a call on a lock can end later than its own deadline, by
/// `connect_timeout` and `socket_timeout`. Both are unlimited by default: then a server that does not answer blocks the call for
/// ever. With a `socket_timeout` of 2 s or more, the server wakes waiting threads; with a shorter one they have to ask more often.
/// Each signal that the calling thread handles starts the `socket_timeout` anew, so block the signals of interval timers there.
/// A watchdog reports losses in time all the same: it sends its commands from an extra thread. So does extend() of a lock with a watchdog.
///
/// An attempt that has timed out, and that the network delivers later, still takes a free lock for its ttl. A hiredis_connection prevents that.
///
/// Connects at the first command, and reconnects after a problem. redis-plus-plus does not suppress SIGPIPE, so the
/// program has to ignore it. Use this object in one thread at a time; any number of them can share one Redis.
class redis_plus_plus {
public:
    /// No I/O. `redis` must outlive this object and must have a pool. A Redis that a transaction or a pipeline returned has none.
    explicit redis_plus_plus(sw::redis::Redis& redis) noexcept
        : redis_{redis} {}

    redis_plus_plus(const redis_plus_plus&) = delete;
    redis_plus_plus& operator=(const redis_plus_plus&) = delete;
    /// Waits for a command that a watchdog has given up, because that uses `redis`.
    ~redis_plus_plus() {
        if (process_.is_current()) {
            ends_by(lease_clock::time_point::max());
        }
    }

    /// See connection.hpp. The call can end later than the deadline, by the time-outs of redis-plus-plus.
    reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        if (!process_.is_current()) {
            drop(); // in a forked child this only closes the descriptor
            running_.reset();
            process_.renew();
        }
        auto done = !ends_by(deadline)        ? result{.why = "an earlier command has not ended"}
                    : detail::keeps_deadlines ? call_elsewhere(argv, deadline)
                                              : call(redis_, std::exchange(own_, std::nullopt), argv, deadline);
        own_ = std::move(done.own);
        ec = done.ec;
        if (ec) {
            reason_ = std::move(done.why);
        }
        return std::move(done.answer);
    }

    /// Closes the connection; the next command reconnects.
    void drop() noexcept { own_.reset(); }
    /// One more connection to the same server, not yet connected.
    redis_plus_plus another() const noexcept { return redis_plus_plus{redis_}; }

    /// See connection.hpp.
    const void* unshared() const noexcept { return this; }
    /// See connection.hpp.
    std::string_view address() const noexcept { return "a sw::redis::Redis"; }
    /// See connection.hpp.
    std::string_view last_error() const noexcept { return reason_; }

private:
    struct result {
        std::error_code ec = errc::unreachable;
        std::string why{};
        reply answer{};
        std::optional<sw::redis::Redis> own{}; // if it can be used again
    };

    /// Sends a command over `own`, or over a new connection of `redis`.
    static result call(sw::redis::Redis& redis, std::optional<sw::redis::Redis> own,
                       std::span<const std::string_view> argv, lease_clock::time_point deadline) {
        const auto answered = [&](reply answer) { return result{{}, {}, std::move(answer), std::move(own)}; };
        auto failure = errc::unreachable;
        try {
            if (!own) {
                own.emplace(redis.pipeline().redis());
            }
            if (lease_clock::now() >= deadline) {
                return {failure, "no time left to send the command", {}, std::move(own)};
            }
            failure = errc::unknown_outcome;
            auto answer = detail::hiredis_reader::converted(*own->command(argv.begin(), argv.end()));
            return answer ? answered(*std::move(answer)) : result{errc::protocol, "the reply has an unknown type"};
        } catch (const sw::redis::MovedError& refusal) { // its text lacks the code
            return answered(reply::error(std::string{"MOVED "} + refusal.what()));
        } catch (const sw::redis::AskError& refusal) {
            return answered(reply::error(std::string{"ASK "} + refusal.what()));
        } catch (const sw::redis::ReplyError& refusal) { // of the login or of the command
            return answered(reply::error(refusal.what()));
        } catch (const sw::redis::Error& trouble) {
            constexpr std::string_view one_word = "No Error Prefix: "; // see parse_error() in its errors.cpp
            const std::string text = trouble.what();
            return text.starts_with(one_word) ? answered(reply::error(text.substr(one_word.size())))
                                              : result{failure, text};
        }
    }

    /// The same on an extra thread, so that this returns at the deadline.
    result call_elsewhere(std::span<const std::string_view> argv, lease_clock::time_point deadline) {
        if (lease_clock::now() >= deadline) {
            return {.why = "no time left to send the command", .own = std::exchange(own_, std::nullopt)};
        }
        try {
            running_.emplace([&redis = redis_, own = std::exchange(own_, std::nullopt), deadline,
                              words = std::vector<std::string>{argv.begin(), argv.end()}]() mutable {
                try {
                    return call(redis, std::move(own), std::vector<std::string_view>{words.begin(), words.end()},
                                deadline);
                } catch (...) { // out of memory
                    return result{errc::unknown_outcome};
                }
            });
        } catch (const std::system_error&) { // no thread. A late notice is better than a lease that is lost for sure
            return call(redis_, std::nullopt, argv, deadline);
        }
        auto* const done = running_->wait_until(deadline);
        return done != nullptr ? std::move(*done) : result{errc::unknown_outcome, "no reply in time"};
    }

    /// Returns true if no command is running any more at `until`. Closes the connection of one that was given up.
    bool ends_by(lease_clock::time_point until) noexcept {
        if (auto* const done = running_ ? running_->wait_until(until) : nullptr) {
            done->own.reset();
            running_.reset();
        }
        return !running_;
    }

    sw::redis::Redis& redis_;
    std::optional<sw::redis::Redis> own_; // uses one connection, which it owns
    std::optional<detail::errand<result>> running_;
    detail::process_mark process_{};
    std::string reason_;
};

static_assert(connection<redis_plus_plus>);

} // namespace distlock
