// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/engine/lease.hpp"
#include "distlock/error.hpp"
#include "distlock/outcome.hpp"
#include "distlock/protocol/guarded_script.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/reply.hpp"

#include <string_view>
#include <system_error>
#include <vector>

namespace distlock::detail {

/// Runs the user's script if the server finds that the lease is still ours. If it is not, the lease is lost.
template <class Protocol, connection Conn, clock_source Clock>
reply eval_if_held(lease<Protocol, Conn, Clock>& of, std::string_view script, const std::vector<std::string_view>& keys,
                   const std::vector<std::string_view>& args, std::error_code& ec) {
    ec.clear();
    if (!of.is_still_owned()) {
        of.fail(errc::not_held, "there is no valid lease", ec);
        return {};
    }
    const protocol::guarded_script guarded{script, of.protocol().locks(of.key()), of.token(), keys, args};
    reply answer;
    try {
        answer = of.server().call(guarded.argv(), of.io_deadline(), ec);
    } catch (...) { // maybe after the command was sent
        of.its_hold().script_unknown();
        throw;
    }
    if (ec) {
        if (ec != errc::unreachable) {
            of.its_hold().script_unknown();
        }
        of.fail(ec, of.server().last_error(), ec);
        return {};
    }
    if (protocol::is_from_a_proxy(answer)) {
        of.its_hold().script_unknown();
        of.fail(errc::unknown_outcome, answer.text(), ec);
        return {};
    }
    if (const auto why = protocol::guarded_script::refusal(answer); why != loss_reason::none) {
        of.stop_renewing();
        of.lose(why);
        of.fail(errc::not_held, "the lease is over", ec);
        return {};
    }
    return answer;
}

} // namespace distlock::detail
