// SPDX-License-Identifier: MIT
#pragma once

/// For programs that use redis-plus-plus: locks over the `sw::redis::Redis` that is already there. Link redis-plus-plus and hiredis.

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/error.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/hiredis_reader.hpp"

#include <sw/redis++/redis++.h>

#include <exception>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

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
/// Each signal that the calling thread handles starts the `socket_timeout` anew (redisNetRead() in hiredis's net.c), so block the
/// signals of interval timers there.
///
/// **A loss is reported as late as that**, while a watchdog over this class or the owner's extend() waits for the server. Work that only watches the
/// stop token then goes on beside the next owner. So give the watchdog a hiredis_connection, and leave the renewals to it.
///
/// An attempt that has timed out, and that the network delivers later, still takes a free lock for its ttl. A hiredis_connection prevents that.
///
/// It only notices that the server has closed an idle connection when it sends the next command. inspect() and eval_if_held() do not repeat
/// theirs, so they fail once with errc::unknown_outcome.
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
    ~redis_plus_plus() = default;

    /// See connection.hpp. The call can end later than the deadline, by the time-outs of redis-plus-plus.
    reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        if (!process_.is_current()) {
            drop(); // in a forked child this only closes the descriptor
            process_.renew();
        }
        ec = errc::unreachable;
        try {
            if (!own_) {
                own_.emplace(redis_.pipeline().redis());
            }
            if (lease_clock::now() >= deadline) {
                reason_ = "no time left to send the command";
                return {};
            }
            ec = errc::unknown_outcome;
            const auto raw = own_->command(argv.begin(), argv.end());
            if (auto answer = detail::hiredis_reader::converted(*raw)) {
                ec.clear();
                return std::move(*answer);
            }
            ec = errc::protocol;
            reason_ = "the reply has an unknown type";
        } catch (const sw::redis::MovedError& answer) { // its text lacks the code
            return refusal("MOVED ", answer, ec);
        } catch (const sw::redis::AskError& answer) {
            return refusal("ASK ", answer, ec);
        } catch (const sw::redis::ReplyError& answer) {
            return refusal("", answer, ec);
        } catch (const sw::redis::Error& trouble) {
            constexpr std::string_view one_word = "No Error Prefix: "; // see parse_error() in its errors.cpp
            reason_ = trouble.what();
            if (reason_.starts_with(one_word)) {
                ec.clear();
                return reply::error(reason_.substr(one_word.size()));
            }
        } catch (...) { // out of memory: the reply may still come
            drop();
            throw;
        }
        drop();
        return {};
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
    /// The server's error reply, to the login or to the command.
    static reply refusal(std::string code, const std::exception& answer, std::error_code& ec) {
        ec.clear();
        return reply::error(std::move(code) + answer.what());
    }

    sw::redis::Redis& redis_;
    std::optional<sw::redis::Redis> own_; // uses one connection, which it owns
    detail::process_mark process_{};
    std::string reason_;
};

static_assert(connection<redis_plus_plus>);

} // namespace distlock
