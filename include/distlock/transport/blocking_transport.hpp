// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/connection.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/engine/blueprint.hpp"

#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock::inline v0_2 {

/// For connections over a client that the program already has.
struct adapter_options {
    /// As in hiredis_options.
    bool allow_eviction = false;
};

} // namespace distlock::inline v0_2

namespace distlock::inline v0_2::transport {

/// Something with a blocking execute(), as in the concept `connection`. One thread uses it at a time.
class blocking_transport {
public:
    virtual ~blocking_transport() = default;

    virtual reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline,
                          std::error_code& ec) = 0;
    virtual std::string last_error() const = 0;
    virtual void drop() {}
    /// True if no command will get through until the program does something about it.
    virtual bool is_broken() const { return false; }
    /// True once after the program has given it another connection. Called under the loop's mutex.
    virtual bool has_changed() noexcept { return false; }
};

/// A blueprint with one blocking_link, whose header defines this. `transport_for` is called once in each process.
engine::blueprint blocking_blueprint(std::function<std::shared_ptr<blocking_transport>()> transport_for,
                                     const std::string& address, bool has_thread, adapter_options options);

template <connection Conn>
class transport_over final : public blocking_transport {
public:
    explicit transport_over(std::shared_ptr<Conn> conn)
        : conn_{std::move(conn)} {}

    reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline,
                  std::error_code& ec) override {
        return conn_->execute(argv, deadline, ec);
    }
    std::string last_error() const override {
        if constexpr (requires { std::string{conn_->last_error()}; }) {
            return std::string{conn_->last_error()};
        } else {
            return {};
        }
    }
    void drop() override {
        if constexpr (requires { conn_->drop(); }) {
            conn_->drop();
        }
    }

private:
    std::shared_ptr<Conn> conn_;
};

/// A blueprint over a class of the user's. With a thread, a forked child works over `conn->another()`: the parent's
/// thread may have been in the middle of a call.
template <connection Conn>
engine::blueprint blueprint_over(std::shared_ptr<Conn> conn, bool has_thread) {
    std::string address;
    adapter_options options; // NOLINT(misc-const-correctness): some transports set it
    if constexpr (requires { std::string{conn->address()}; }) {
        address = conn->address();
    }
    if constexpr (requires { bool{conn->allow_eviction()}; }) {
        options.allow_eviction = conn->allow_eviction();
    }
    auto transport_for = [conn = std::move(conn), has_thread,
                          process = detail::process_mark{}] -> std::shared_ptr<blocking_transport> {
        if (!has_thread || process.is_current()) {
            return std::make_shared<transport_over<Conn>>(conn);
        }
        if constexpr (requires { new Conn(conn->another()); }) {
            return std::make_shared<transport_over<Conn>>(std::shared_ptr<Conn>{new Conn(conn->another())});
        } else {
            return nullptr;
        }
    };
    return blocking_blueprint(std::move(transport_for), address, has_thread, options);
}

/// The same for an object that outlives all that is made from the blueprint.
template <connection Conn>
engine::blueprint blueprint_over(Conn& conn, bool has_thread) {
    return blueprint_over(std::shared_ptr<Conn>{std::shared_ptr<void>{}, std::addressof(conn)}, has_thread);
}

} // namespace distlock::inline v0_2::transport
