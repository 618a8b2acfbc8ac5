// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/limits.hpp"
#include "distlock/engine/exchange.hpp"
#include "distlock/engine/renewer.hpp"
#include "distlock/lock_options.hpp"

#include <string>
#include <string_view>

namespace distlock::detail {

/// Returns why `watchdog` cannot renew a lock on this connection; empty if it can.
template <clock_source Clock, connection Conn>
std::string_view complaint_about_watchdog(const renewer& watchdog, const Conn& conn) noexcept {
    if (!watchdog.serves(exchange<Conn>::asks_several)) {
        return exchange<Conn>::asks_several
                   ? "the watchdog renews on one server only; this lock needs a watchdog over a quorum"
                   : "the watchdog renews on a quorum, and this lock is on one server";
    }
    if (watchdog.is_on_event_loop() && !is_event_loop<Clock>) {
        return "the watchdog of an asio_pool only renews the locks of that pool: use a distlock::watchdog";
    }
    if (watchdog.unshared() != nullptr && watchdog.unshared() == unshared_by(conn)) {
        return "two threads cannot share this connection: give the watchdog one of its own";
    }
    return {};
}

/// Returns what is wrong with the arguments of a lock's constructor; empty if they fit together.
template <clock_source Clock, connection Conn, class Protocol>
std::string complaint_about_arguments(const Conn& conn, const Protocol& protocol, const std::string& key,
                                      const lock_options& options) {
    // Each master would have its own line, and count the holders by itself.
    if (exchange<Conn>::asks_several && requires { &Protocol::ask; }) {
        return "this kind of lock is not safe on a quorum: use a redlock";
    }
    std::string complaint{complaint_about_key(key)};
    if (complaint.empty()) {
        complaint = complaint_about(options);
    }
    if (complaint.empty()) {
        complaint = protocol.complaint_about(key, options);
    }
    if (complaint.empty() && options.replicas > 0 && !exchange<Conn>::pipelined) {
        complaint = "replicas need a pipelined connection";
    }
    if (complaint.empty() && options.watchdog != nullptr) {
        complaint = complaint_about_watchdog<Clock>(*options.watchdog, conn);
    }
    return complaint;
}

} // namespace distlock::detail
