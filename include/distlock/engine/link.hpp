// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/message.hpp"
#include "distlock/engine/timers.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/lua.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/reply.hpp"

#include <cstdint>
#include <exception>
#include <expected>
#include <functional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace distlock::inline v0_2::engine {

/// What will come of saying it again.
enum class outlook : std::uint8_t {
    passes,       ///< it may well get through: a lost connection, a time-out, a server that is loading
    down,         ///< not soon: the server refuses connections, or replicas are missing. A try gives up, a wait goes on
    final,        ///< nothing, until somebody changes a setting
    owners_first, ///< an attempt was not sent because of link::owners_only_until()
};

/// Why a command has had no proper answer.
struct failure {
    std::error_code code;
    std::string reason; ///< for people: no secrets, and neither the key nor the address
    outlook next = outlook::passes;
    bool may_have_run = false;
    std::exception_ptr thrown{}; ///< by a user's transport

    /// The failure that an error reply stands for.
    static failure from_reply(std::string_view text) {
        return {protocol::is_from_a_proxy(text) ? errc::unknown_outcome : errc::refused,
                std::string{detail::without_echo(text)}.append(protocol::advice_for(text)),
                protocol::remedy_for(text) == protocol::remedy::report ? outlook::final : outlook::passes,
                !protocol::has_changed_nothing(text)};
    }
};

/// The server's reply, which may be an error reply, or why there is none.
using answer = std::expected<reply, failure>;
using answer_handler = std::function<void(const answer&, time_point now)>;

struct command {
    /// Decides where it goes, if there is a choice. May be empty.
    std::string_view key;
    /// With a script, they begin with the number of keys.
    std::span<const std::string_view> words;
    /// Goes by its SHA1 once the server has had its text.
    const protocol::script* script = nullptr;
    /// It would take a lock for somebody new. That is not sent to a server that may have forgotten its owners, that is
    /// evicting keys, or at which the lock could not be released.
    bool is_attempt = false;
    /// Fails with errc::not_replicated unless WAIT, on the same socket, confirms this many replicas.
    int replicas = 0;
    milliseconds replica_timeout{0};
    /// When the caller stops waiting. Only a link that blocks the caller's thread needs to know.
    time_point deadline = never;
    /// Its reply may be larger than the user has allowed for those of execute().
    std::size_t largest_reply = 0;
};

/// All that the engine knows of a server. One server, sentinels, a cluster and a user's transport are four classes behind
/// this. A link sends the commands for one key in order, and answers each exactly once, never from inside one of these
/// members. It repeats nothing but a redirection: that is the claim's business. All of this runs under the loop's mutex.
class link {
public:
    /// Its members only set timers, so a link may call them at any point.
    class listener {
    public:
        /// A message has come to the inbox.
        virtual void called(link& from, std::string_view message, time_point now) = 0;
        /// The inbox has opened or closed, so calls may have been missed.
        virtual void inbox_changed(link& which, time_point now) = 0;
        /// A connection that worked has ended. Owners ask at once, in case the server is a new one.
        virtual void disconnected(link& which, time_point now) = 0;
        /// The server is another one than before, or may be. It may have forgotten leases and releases.
        virtual void replaced(link& which, time_point now) = 0;

    protected:
        ~listener() = default;
    };

    link() = default;
    link(const link&) = delete;
    link& operator=(const link&) = delete;
    /// Drops the handlers that have had no answer. Called after the loop has been stopped, and not under its mutex.
    virtual ~link() = default;

    /// Copies what it needs of `what`. The loop's next flush() writes it.
    virtual void send(const command& what, answer_handler then, time_point now) = 0;
    /// The channel on which waiters for `key` are called. Empty while there is none; asking opens it if that is possible.
    virtual std::string_view inbox(std::string_view key, time_point now) = 0;
    /// A server that has replaced the one we knew may have forgotten locks. Until this time only their owners speak to it.
    virtual time_point owners_only_until(std::string_view key) const = 0;
    /// The last sign of life: a connection was accepted, or octets came.
    virtual time_point heard_at(std::string_view key) const = 0;
    /// Since when it has been the server's turn to speak. `now` if this process is the one that is late.
    virtual time_point silent_since(std::string_view key, time_point /*now*/) const { return heard_at(key); }
    /// Equal for two links that are known to lead to the same data; empty if that is not known.
    virtual std::string_view identity() const { return {}; }
    /// For each master a `key` with which a command goes there. Valid once a command has been answered.
    virtual std::vector<std::string> key_for_each_server() const { return {std::string{}}; }
    /// For messages. May be empty.
    virtual std::string address() const = 0;
};

} // namespace distlock::inline v0_2::engine
