// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/errand.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/engine/exchange.hpp"
#include "distlock/engine/hold.hpp"
#include "distlock/engine/lease.hpp"
#include "distlock/error.hpp"
#include "distlock/observer.hpp"
#include "distlock/outcome.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/protocol/verdict.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <chrono>
#include <concepts>
#include <stop_token>
#include <system_error>
#include <utility>

namespace distlock::detail {

/// The owner's own extend(). Tells the hold what is known at each step, so that it never counts on more time than the server may give.
template <class Protocol, connection Conn, clock_source Clock>
class extension {
    using lease_type = lease<Protocol, Conn, Clock>;
    using time_point = lease_clock::time_point;
    using milliseconds = std::chrono::milliseconds;

public:
    /// After a stop, the wait for the answer ends soon.
    extension(lease<Protocol, Conn, Clock>& of, std::stop_token stop) noexcept
        : lease_{of}
        , stop_{std::move(stop)} {}

    bool extend(milliseconds ttl, std::error_code& ec) {
        ec.clear();
        const bool is_extended = ask(ttl, ec);
        if (is_extended) { // the watchdog is at work again, in case the observer is slow
            lease_.tell(&observer::renewed, lease_.remaining());
        }
        return is_extended;
    }

private:
    bool ask(milliseconds ttl, std::error_code& ec) {
        const typename lease_type::renewal_pause unwatched{lease_};
        for (bool again = false; lease_.is_still_owned(); again = true) {
            const auto sent = Clock::now();
            protocol::command command;
            // A shortening without an answer has cut the lease as we know it, but maybe not the key.
            const bool shortens = validity(sent, ttl) < hold_.valid_until() ||
                                  (ttl >= hold_.longest_promise() && ttl < hold_.longest_ttl());
            write(command, std::max(ttl, std::chrono::ceil<milliseconds>(lease_.min_hold_ends() - sent)), shortens);
            auto before = hold_.begin_extension(sent, ttl);
            // The watchdog is paused, so we have to be back when a shortened lease ends, and tell the loss.
            auto deadline = std::min(before, std::max(hold_.valid_until(), sent + shortest_exchange));
            if (lease_.options().watchdog == nullptr) {
                deadline += server_.spare_time(); // a broken transport could not release the extended key
            }
            reply answer;
            try {
                const deadline_keeper on_time{std::same_as<Clock, lease_clock> && lease_.options().watchdog != nullptr};
                const typename exchange<Conn>::stoppable until_stop{server_, stop_};
                answer = server_.call(command, std::max(deadline, sent), ec);
            } catch (...) { // maybe after the command was sent
                hold_.extension_unknown(sent, ttl);
                throw;
            }
            if (!ec) {
                if (shortens && server_.is_outstanding()) { // whatever the other masters have said
                    hold_.extension_unknown(sent, ttl);
                    before = hold_.valid_until();
                }
                return answered(answer, sent, ttl, before, again, ec);
            }
            const bool was_sent = ec != errc::unreachable;
            was_sent ? hold_.extension_unknown(sent, ttl) : hold_.extension_failed(before, true);
            lease_.fail(again && !was_sent ? errc::unknown_outcome : ec, server_.last_error(), ec);
            if (again || !was_sent || stop_.stop_requested()) {
                return false;
            }
        }
        return false;
    }

    void write(protocol::command& out, milliseconds ttl, [[maybe_unused]] bool shortens) const {
        if constexpr (requires { &Protocol::shorten; }) {
            if (shortens) {
                return lease_.protocol().shorten(out, lease_.key(), lease_.token(), ttl);
            }
        }
        lease_.protocol().extend(out, lease_.key(), lease_.token(), ttl);
    }

    bool answered(const reply& answer, time_point sent, milliseconds ttl, time_point before, bool again,
                  std::error_code& ec) {
        switch (Protocol::compared(answer)) {
        case protocol::verdict::yes:
            hold_.extend(sent, ttl);
            return lease_.is_still_owned();
        case protocol::verdict::expired:
            lease_.lose(loss_reason::expired);
            return false;
        case protocol::verdict::taken:
            lease_.lose(loss_reason::taken);
            return false;
        case protocol::verdict::refused:
            // A script that was stopped may have shortened the lease, as begin_extension() has assumed. But it cannot do so later.
            if (protocol::has_changed_nothing(answer.text())) {
                hold_.extension_failed(before, false);
            } else if (!protocol::forbids_a_step(answer.text())) {
                hold_.extension_unknown(sent, ttl);
            }
            lease_.fail_with(answer, again, ec);
            return false;
        default:
            server_.drop();
            hold_.extension_unknown(sent, ttl);
            lease_.fail(errc::protocol, "unexpected reply to extend", ec);
            return false;
        }
    }

    lease_type& lease_;
    std::stop_token stop_;
    hold& hold_ = lease_.its_hold();
    exchange<Conn>& server_ = lease_.server();
};

} // namespace distlock::detail
