// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/reply.hpp"

#include <concepts>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <system_error>

namespace distlock {

/// A transport: sends one command and returns its one reply by the deadline. Locks need no more.
///
///     reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec);
///
/// - Send the words of `argv` with their lengths: keys and tokens may contain any octet.
/// - Clear `ec` on success. If the exchange fails, set it to `errc::unreachable` when no byte of the command was written, so it was
///   NOT carried out, or to `errc::unknown_outcome` when it MAY have been. An error reply of the server is a reply, not an `ec`.
///   Keep the replies' types: `+OK` is a reply::status, not a reply::string.
/// - Return by `deadline`, whatever the server does. Also have a time-out of your own, of about a second: otherwise a connection that
///   has died silently holds up each call, even unlock(), for lock_options::give_up_after.
/// - After setting `ec`, reconnect before the next command (with AUTH and SELECT), so that a late reply is never taken for its answer.
///   Also have the server close the old connection (CLIENT KILL). Otherwise an attempt that was delayed there can arrive after its undoing, and keep a
///   free lock taken for its ttl.
/// - In a forked child, make a new connection. Otherwise parent and child get each other's replies, and two may own a lock.
/// - Only one thread at a time uses it.
/// - Report failures in `ec`. An exception (only those derived from std::exception are allowed) reaches the lock's caller, even from the overloads
///   with an `ec`. Without `entrust`, an attempt is then undone only when the lock is used again or destroyed. A repeated release may say `expired`.
///
/// Optional members:
/// - `std::string_view address() const`: where the server is, for error messages.
/// - `std::string_view last_error() const`: the reason for the last `ec`, for error messages. No secrets. Both may also return a std::string.
/// - `void drop()`: closes the stream; the next command reconnects. Without this member, locks stay with a server that has become a replica.
/// - `reply await(argv, deadline, ec)`: as `execute`, for a command that blocks at the server, but without a shorter time-out of
///   your own. Without this member a waiting lock has to ask again whenever `execute` gives up, and from then on asks more often.
/// - `reply await(argv, deadline, const std::stop_token&, ec)`: the same, but also returns when a stop is requested.
///   Without this member a lock that waits with a stop token asks every 100 ms.
/// - `void entrust(argv, deadline, ec)`: as `send` below, for the release of a lock, which may be carried out late and more than
///   once. The connection makes sure that the server gets the command, with the next command at the latest, even if `ec` says that
///   it could not be sent now. Without this member a release is lost if it is refused or the stream breaks, and the lock is not used again.
///   It is only used if the transport has `send` and `receive` too. Such a transport should also go on connecting where its last call has
///   stopped: a watchdog gives its `send` only half a second. And if its `await` takes a stop token, it should keep the stream for other commands
///   open at the deadline: a timed wait then leaves no time to reconnect.
/// - `duration spare_time() const`: for a transport that cannot reconnect, so that a time-out breaks it for good. A waiting lock allows `await`
///   to take this much longer than usual, and does not try again after an `ec`. Without a watchdog, extend() waits this long past the end of the lease.
/// - `const void* unshared() const`: identifies the stream, for example by `this`. Any thread may call it. A lock then refuses a watchdog that
///   uses the same stream.
/// - `C another() const`: returns one more connection to the same server, not yet connected. It may read only members that
///   never change, because a forked child calls it, and at the fork a thread of the parent may have been changing the others.
template <class C>
concept connection =
    requires(C& c, std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        { c.execute(argv, deadline, ec) } -> std::same_as<reply>;
    };

/// A transport that can send a command without waiting for its reply, so that unlock() need not wait.
///
/// `send` sets `ec` as `execute` does. `receive` returns the oldest outstanding reply; when it sets `ec`, all outstanding replies are
/// lost. If there is none, it sets `ec` at once. `execute` reads past outstanding replies and returns its own.
///
/// Some commands have to share a stream. A command that is sent while a reply is outstanding must go over the same stream as the
/// unanswered command, or fail. So the server carries out an unlock() before the next lock(), and a WAIT counts the write before it.
/// The command after an `errc::unknown_outcome` undoes what the unanswered command may still do, so it must go over the same stream,
/// or over a new one after the old one was closed. Commands that do not depend on each other in this way may use different streams.
///
/// Optional: `std::uint64_t sent() const` and `received() const`, running totals of commands sent and of replies
/// received or lost. Without them, each lock object needs a connection that nobody else uses while it exists, and lock() and the
/// destructor wait for the reply to the last unlock(). A wrapper around one of our connections should forward both, `await` and `entrust`: ours keep
/// outstanding replies, also after `execute` or an `ec`. Otherwise two lock objects that share the wrapper may miscount their `replicas`.
/// Wrappers that different threads use, a watchdog's included, each need `another()` connection, or they get each other's replies.
/// With sentinels or a cluster, prefer our connection to a wrapper. Over a wrapper, a watchdog only notices a failover at its next renewal, and a lock
/// that finds too few `replicas` does not look for another master.
/// Over a wrapper, the outcome of an unlock() is lost once a later reply is read, or after a thousand later unlock()s.
template <class C>
concept pipelined_connection = connection<C> && requires(C& c, std::span<const std::string_view> argv,
                                                         lease_clock::time_point deadline, std::error_code& ec) {
    c.send(argv, deadline, ec);
    { c.receive(deadline, ec) } -> std::same_as<reply>;
};

/// Whether a parallel_connection can send a command.
enum class readiness : std::uint8_t {
    now,   ///< a command can be sent
    later, ///< it is connecting
    no,    ///< it could not connect just now; last_error() may say why
};

/// A transport that a quorum can use (quorum.hpp). The quorum sends a command to several of them at once, and waits
/// for their replies together.
///
/// `ready(until)` goes on connecting if necessary, until `until` at the latest (usually now), and returns whether a command
/// can be sent at once. `try_receive` returns the reply that `receive` would return, or nothing if it has not arrived yet.
/// **It needs a time-out of its own**, after which it closes the stream and sets `ec`: a quorum never calls drop() for silence.
/// `wait_any` returns when ready() or try_receive() of one of them may have made progress, or at `until`, or earlier. Provide
/// `entrust` too (see above): without it, a master that cannot be reached when the lock is released keeps the key for the ttl.
template <class C>
concept parallel_connection = pipelined_connection<C> && requires(C& c, std::span<C* const> several,
                                                                  lease_clock::time_point until, std::error_code& ec) {
    { c.ready(until) } -> std::same_as<readiness>;
    { c.try_receive(ec) } -> std::same_as<std::optional<reply>>;
    C::wait_any(several, until);
    { c.sent() } -> std::convertible_to<std::uint64_t>;
    { c.received() } -> std::convertible_to<std::uint64_t>;
    c.drop();
};

/// What a connection used to know about its server. Our connections now keep this to themselves, and these members never change.
struct server_memory {
    /// The compare-and-delete command that the server supports.
    enum class release_form : std::uint8_t { untried, delex, delifeq, script };
    release_form release = release_form::untried; ///< which one it is
    bool has_run_script = false;                  ///< the server has a lock's script
    bool has_granted = false;                     ///< a lock was granted on this stream
};

namespace detail {

/// Members that our connections used to need. They remain so that older programs compile, and do nothing.
class earlier_members {
public:
    server_memory& memory() noexcept { return memory_; }
    bool is_entrusted() const noexcept { return false; }
    bool is_behind() const noexcept { return false; }
    bool take_redirection() noexcept { return false; }
    void send_entrusted(lease_clock::time_point /*deadline*/) noexcept {}
    template <class Heir>
    void leave_entrusted(Heir /*heir*/) noexcept {}

private:
    server_memory memory_;
};

} // namespace detail

} // namespace distlock
