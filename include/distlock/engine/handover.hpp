// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/engine/exchange.hpp"
#include "distlock/engine/hold.hpp"
#include "distlock/engine/lease.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/verdict.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <string>
#include <system_error>
#include <utility>

namespace distlock::detail {

/// Ends a hold without a release, and begins one without a grant: a lease moves from one lock object to another by its token.
template <class Protocol, connection Conn, clock_source Clock>
class handover {
    using lease_type = lease<Protocol, Conn, Clock>;

public:
    explicit handover(lease<Protocol, Conn, Clock>& of) noexcept
        : lease_{of} {}

    std::string detach(std::error_code& ec) {
        ec.clear();
        const typename lease_type::renewal_pause unwatched{lease_};
        if (!lease_.is_still_owned()) {
            return {};
        }
        if (hold_.extension_pending()) {
            lease_.fail(errc::unknown_outcome, "an extension is unanswered and could cut the next owner's lease short",
                        ec);
            return {};
        }
        if (hold_.script_pending()) {
            lease_.fail(errc::unknown_outcome, "a script is unanswered and could run during the next owner's lease",
                        ec);
            return {};
        }
        hold_.end();
        return std::exchange(token_, {});
    }

    /// As detach(), but nobody takes the lease over, so it does not matter what is unanswered.
    void leave_to_expire() {
        lease_.stop_renewing();
        if (lease_.is_still_owned()) {
            hold_.end();
        }
    }

    bool adopt(std::string given, std::error_code& ec) {
        ec.clear();
        lease_.owe_leftovers();
        // The key may still be there. But its release may be on its way too, or a command that keeps detach() from passing a lease on.
        const bool is_pending = hold_.extension_pending() || hold_.script_pending();
        if (lease_.releases().has_sent(given) || (is_pending && lease_.releases().owes(given))) {
            lease_.pay_debts(lease_.io_deadline());
            return false;
        }
        token_ = std::move(given);
        const bool adopted = take_over(ec);
        if (ec) { // the caller may never use this lock again
            lease_.entrust_debts();
        }
        if (!adopted) {
            token_.clear(); // we did not take the lease over, so we must not release it
        }
        return adopted;
    }

private:
    bool take_over(std::error_code& ec) {
        protocol::command command;
        lease_.protocol().adopt(command, lease_.key(), token_, lease_.options().ttl);
        auto sent = Clock::now();
        auto answer = server_.call(command, lease_.io_deadline(), ec);
        const bool again = ec && ec != errc::unreachable;
        if (again) {
            sent = Clock::now();
            answer = server_.call(command, lease_.io_deadline(), ec); // adopting is idempotent
            ec = ec == errc::unreachable ? errc::unknown_outcome : ec;
        }
        if (ec) {
            lease_.fail(ec, server_.last_error(), ec);
            return false;
        }
        auto adopted = lease_.protocol().adopted(answer);
        if constexpr (requires { &Protocol::confirm_adopted; }) {
            // The number is the highest of several counters. The next owner's is only higher if a quorum knows this one.
            if (adopted.what == protocol::verdict::yes && lease_.protocol().fenced()) {
                protocol::command confirmation;
                lease_.protocol().confirm_adopted(confirmation, lease_.key(), token_, lease_.options().ttl,
                                                  adopted.fence);
                answer = server_.call(confirmation, lease_.io_deadline(), ec);
                if (ec) {
                    lease_.fail(errc::unknown_outcome, server_.last_error(), ec);
                    return false;
                }
                adopted.what = Protocol::compared(answer);
            }
        }
        switch (adopted.what) {
        case protocol::verdict::yes:
            break;
        case protocol::verdict::refused:
            lease_.fail_with(answer, again, ec);
            return false;
        case protocol::verdict::garbage:
            server_.drop();
            lease_.fail(errc::protocol, "unexpected reply to adopt", ec);
            return false;
        default:
            // The lease is over. But it may have left some of several keys, or a key on a minority of the masters. Or this master has
            // just been replaced, and the next one has the key: the connection repeats the release there.
            if (exchange<Conn>::asks_several || server_.may_move() ||
                lease_.protocol().locks(lease_.key()).size() > 1) {
                lease_.owe_token(Clock::now());
            }
            lease_.pay_debts(lease_.io_deadline()); // also what our own last lease has left
            return false;
        }
        const auto valid_until = validity(sent, lease_.options().ttl);
        if constexpr (exchange<Conn>::asks_several) {
            restore_on_all_masters(valid_until);
        }
        if (Clock::now() >= valid_until) {
            lease_.fail(errc::lease_too_short, complaint_about_late_grant, ec);
            return false;
        }
        lease_.releases().forgive(token_);
        if (lease_.is_shared()) { // our own last lease may be there too
            lease_.pay_debts(lease_.io_deadline());
        }
        lease_.begin_adopted({sent, adopted.fence}, Clock::now(), adopted.remaining);
        return true;
    }

    /// Only an extension brings the lease back to a master that has lost it, and the lease may be passed on again before a renewal is due.
    /// It never shortens a key, so the adoption counts whatever becomes of it.
    void restore_on_all_masters(lease_clock::time_point valid_until) {
        protocol::command extension;
        lease_.protocol().extend(extension, lease_.key(), token_, lease_.options().ttl);
        std::error_code ignored;
        const auto now = Clock::now();
        server_.call(extension, std::min(lease_.io_deadline(), now + (valid_until - now) / 2), ignored);
    }

    lease_type& lease_;
    hold& hold_ = lease_.its_hold();
    std::string& token_ = lease_.token();
    exchange<Conn>& server_ = lease_.server();
};

} // namespace distlock::detail
