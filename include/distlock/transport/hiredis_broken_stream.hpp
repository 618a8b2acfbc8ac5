// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/release_scripts.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/protocol/takes_a_lock.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/hiredis_reader.hpp"
#include "distlock/transport/resp.hpp"
#include "distlock/transport/socket.hpp"

#include <algorithm>
#include <array>
#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace distlock::detail {

/// The stream of a borrowed context after a failure. It takes releases and nothing else, so that no key has to wait for the program to
/// reconnect. It never looks at the context, which the program may free or reconnect as soon as it sees the error.
class hiredis_broken_stream {
public:
    using time_point = lease_clock::time_point;

    /// `reader` has read the stream so far, and must outlive this object.
    hiredis_broken_stream(int descriptor, hiredis_reader& reader, lease_clock::duration command_timeout) noexcept
        : socket_{socket::borrowed(descriptor)}
        , reader_{reader}
        , command_timeout_{command_timeout} {
        if (!is_open()) { // this system could not tell us if the descriptor is reused
            socket_.interrupt();
        }
    }
    hiredis_broken_stream(const hiredis_broken_stream&) = delete;
    hiredis_broken_stream& operator=(const hiredis_broken_stream&) = delete;
    /// Shuts the stream down, unless the program has closed it.
    ~hiredis_broken_stream() {
        if (is_open()) {
            if (since_attempt_ > 0) {
                socket_.discard_undelivered(since_attempt_);
            }
            socket_.interrupt();
        }
    }

    /// Notes the command that has broken the stream. All its `size` octets were sent, and its reply may still come.
    void begin_with(std::span<const std::string_view> argv, std::size_t size) {
        unanswered_ = 1;
        since_attempt_ = protocol::takes_a_lock(argv) ? size : 0;
        tokens_.emplace_back(protocol::released_token(argv));
    }

    /// Sends a release, and returns its reply if that says how it has ended. Sets errc::unreachable for any other command, and for a release
    /// that was not sent or was refused.
    reply execute(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec) {
        ec = errc::unreachable;
        const auto token = protocol::released_token(argv);
        if (token.empty() || is_cut_off_ || !is_open()) {
            return {};
        }
        read_replies({});
        if (unanswered_ == 0) {
            tokens_.clear();
        } else if (std::ranges::count(tokens_, token) > 0) { // copies would fill the socket while the server hangs
            return {};
        }
        // Many locks may be released in a row while the server hangs. So only the first few get the usual time: an undo, and a release.
        constexpr std::size_t few = 3; // with the command that has failed
        const auto until =
            std::min(deadline, lease_clock::now() + (unanswered_ < few ? command_timeout_ : longest_farewell));
        if (!send(argv, until)) {
            return {};
        }
        tokens_.emplace_back(token);
        // The program may close the stream next. A server that cannot write a reply then drops the commands that it has not read yet.
        const auto answer = read_replies(until);
        // After an outage, TCP would deliver the attempt to the server. Its reply would reset a closed stream before the undo has arrived.
        if (since_attempt_ > 0) {
            socket_.discard_on_close(since_attempt_);
        }
        if (answer && answer->is_integer()) {
            ec.clear();
            return *answer;
        }
        const bool is_refused = answer && answer->is_error() && !protocol::is_from_a_proxy(*answer);
        ec = is_refused ? errc::unreachable : errc::unknown_outcome;
        return {};
    }

private:
    bool is_open() const noexcept { return process_.is_current() && socket_.is_still_the_same(); }

    /// A failure leaves the stream open, or the server would drop the earlier releases too.
    bool send(std::span<const std::string_view> argv, time_point until) {
        std::string octets;
        append_command(octets, argv);
        int error = 0;
        const auto gone = socket_.send(octets, until, error);
        if (error != 0) {
            is_cut_off_ = gone > 0;
            return false;
        }
        ++unanswered_;
        since_attempt_ += since_attempt_ > 0 ? gone : 0;
        return true;
    }

    /// Skips the replies to earlier commands, and returns that to the last one if it comes by `until`.
    std::optional<reply> read_replies(time_point until) {
        std::array<char, 4096> buffer; // not initialised: receive() fills what is used
        int error = 0;
        for (bool has_time = true; unanswered_ > 0 && has_time;) {
            const auto count = socket_.receive(buffer, until, error);
            reader_.feed({buffer.data(), count});
            while (auto answer = reader_.next()) {
                if (--unanswered_ == 0) {
                    return answer;
                }
            }
            has_time = count > 0 && lease_clock::now() < until;
        }
        return std::nullopt;
    }

    socket socket_;
    hiredis_reader& reader_;
    lease_clock::duration command_timeout_;
    process_mark process_{};
    std::size_t unanswered_ = 0;
    std::vector<std::string> tokens_; // of the releases since all commands were last answered
    std::size_t since_attempt_ = 0;   // octets from the attempt to lock that has broken the stream, or 0
    bool is_cut_off_ = false;         // it ends in half a command, which nothing may follow
};

} // namespace distlock::detail
