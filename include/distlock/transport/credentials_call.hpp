// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/errand.hpp"
#include "distlock/endpoint.hpp"

#include <chrono>
#include <exception>
#include <functional>
#include <optional>
#include <string>
#include <system_error>
#include <utility>

namespace distlock::detail {

/// Calls hiredis_options::credentials for one connection. The function may hang, typically in the same outage that costs the leases. So a
/// watchdog leaves it to another thread.
class credentials_call {
public:
    using function = std::function<credentials()>;
    struct result {
        std::optional<credentials> got{};
        std::string why_not{};
        lease_clock::time_point at{};
    };

    credentials_call() = default;
    /// A copy belongs to another connection, and makes its own calls.
    credentials_call(const credentials_call& /*other*/) noexcept {}
    credentials_call& operator=(const credentials_call&) = delete;
    /// Waits for a call that is running, because the program may destroy what the function refers to next.
    ~credentials_call() { wait(); }

    /// Waits until no call is running. But not for this thread's own: that may have called exit(), which destroys a global connection.
    void wait() const noexcept {
        if (running_ && of_this_thread != this) {
            running_->wait_until(lease_clock::time_point::max());
        }
    }

    /// Calls `what`, which must outlive this object, or goes on waiting for it. Returns nullopt if it is still running at `until`.
    std::optional<result> go_on(const function& what, lease_clock::time_point until) {
        constexpr std::chrono::seconds fresh{2}; // a watchdog comes back within a second
        if (const auto* const old = running_ ? running_->wait_until({}) : nullptr;
            old != nullptr && lease_clock::now() - old->at > fresh) {
            running_.reset();
        }
        if (!running_ && keeps_deadlines) {
            try {
                running_.emplace([this, &what] {
                    of_this_thread = this;
                    return call(what);
                });
            } catch (const std::system_error&) {
                // There is no thread for it. A notice that may be late is better than a lease that is lost for sure.
            }
        }
        if (!running_) {
            return call(what);
        }
        auto* const done = running_->wait_until(until);
        if (done == nullptr) {
            return std::nullopt;
        }
        auto taken = std::move(*done);
        running_.reset();
        return taken;
    }

private:
    static result call(const function& what) {
        result made;
        try {
            made.got = what();
        } catch (const std::exception& error) {
            made.why_not = error.what();
        } catch (...) {
            made.why_not = "the function has thrown";
        }
        made.at = lease_clock::now();
        return made;
    }

    static inline thread_local const credentials_call* of_this_thread = nullptr; // on an errand's thread
    std::optional<errand<result>> running_;
};

} // namespace distlock::detail
