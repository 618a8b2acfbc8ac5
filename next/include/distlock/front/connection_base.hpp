// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/engine/client.hpp"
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

namespace distlock::front {

/// The members that all our connections with a thread have. All threads may use them at once.
class connection_base {
public:
    /// As in lease_clock.
    using time_point = lease_clock::time_point;

    connection_base(const connection_base&) = delete;
    connection_base& operator=(const connection_base&) = delete;

    /// Sends a command once, and returns its reply (concept connection). All threads and renewals share the socket. So
    /// do not send a command that blocks, or one that changes the connection, such as MULTI, SELECT or SUBSCRIBE.
    reply execute(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec) {
        auto& client = home()->here();
        auto held = client.events.enter();
        auto got = argv.empty() ? std::unexpected{engine::failure{errc::invalid_argument, "the command is empty"}}
                                : client.call(held, *client.links.front(),
                                              {.key = key_of(argv), .words = argv, .deadline = deadline});
        if (!got) {
            ec = got.error().code;
            last_error_.get() = std::move(got.error().reason);
            return {};
        }
        ec.clear();
        return std::move(*got);
    }

    /// The reason for the last failure of execute(), in any thread.
    std::string last_error() const {
        const auto held = home()->here().events.enter();
        return last_error_.get();
    }

    /// Where the server is, without any password.
    std::string_view address() const noexcept { return home()->plan.address; }

    /// As renewer::flush(). The destructor of the connection, or of its last lock, does that for a second.
    bool flush(std::chrono::milliseconds timeout) const { return renewer_.flush(timeout); }

    /// For lock_options::watchdog: renews a lease that has a `ttl`.
    renewer* watchdog() const noexcept { return &renewer_; }

    /// For the library's own use.
    const std::shared_ptr<const engine::home>& home() const noexcept { return renewer_.home(); }

protected:
    explicit connection_base(engine::blueprint plan)
        : renewer_{std::make_shared<const engine::home>(std::move(plan))} {}
    ~connection_base() = default;

private:
    /// A script's first key follows its text and the number of keys.
    static std::string_view key_of(std::span<const std::string_view> argv) noexcept {
        const auto name = argv[0].substr(0, 4);
        const bool is_script = name == "EVAL" || name == "eval" || name == "FCAL" || name == "fcal";
        const std::size_t at = is_script ? 3 : 1;
        return argv.size() > at && (!is_script || argv[2] != "0") ? argv[at] : std::string_view{};
    }

    mutable renewer renewer_;
    detail::per_process<std::string> last_error_;
};

} // namespace distlock::front
