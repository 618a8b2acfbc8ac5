// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/engine/blueprint.hpp"
#include "distlock/error.hpp"
#include "distlock/renewer.hpp"
#include "distlock/reply.hpp"

#include <chrono>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock::inline v0_2::front {

/// The members that all our connections with a thread have. All threads may use them at once.
class connection_base {
public:
    /// As in lease_clock.
    using time_point = lease_clock::time_point;

    connection_base(const connection_base&) = delete;
    connection_base& operator=(const connection_base&) = delete;

    /// Sends a command once, and returns its reply (concept connection). All threads and renewals share the socket. So
    /// do not send a command that blocks, or one that changes the connection, such as MULTI, SELECT or SUBSCRIBE.
    reply execute(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec);

    /// The reason for the last failure of execute(), in any thread.
    std::string last_error() const;

    /// Where the server is, without any password.
    std::string_view address() const noexcept { return plan().address; }

    /// As renewer::flush(). The destructor of the connection, or of its last lock, does that for a second.
    bool flush(std::chrono::milliseconds timeout) const { return renewer_.flush(timeout); }

    /// For lock_options::watchdog: renews a lease that has a `ttl`.
    renewer* watchdog() const noexcept { return &renewer_; }

    /// For the library's own use.
    /// @{
    const std::shared_ptr<const engine::home>& home() const noexcept { return renewer_.home(); }
    const engine::blueprint& plan() const noexcept { return engine::plan_of(*home()); }
    /// @}

protected:
    explicit connection_base(engine::blueprint from)
        : renewer_{engine::make_home(std::move(from))} {}
    ~connection_base() = default;

private:
    mutable renewer renewer_;
    detail::per_process<std::string> last_error_;
};

} // namespace distlock::inline v0_2::front
