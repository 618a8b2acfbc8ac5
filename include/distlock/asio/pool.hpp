// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/fiber_clock.hpp"
#include "distlock/asio/fibers.hpp"
#include "distlock/asio/library.hpp"
#include "distlock/asio/server.hpp"
#include "distlock/cluster.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/engine/renewer.hpp"
#include "distlock/hiredis.hpp"
#include "distlock/sentinel.hpp"

#include <concepts>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock {

namespace detail {

/// For default arguments. GCC 12 destroys a temporary in braces at the wrong address if its statement also has a co_await.
template <class Options>
Options defaults() {
    return {};
}

} // namespace detail

/// The server for all locks of one event loop. Make one for the program. Everything runs on its executor, whose context one or
/// several threads can run. Like every Asio object it must be destroyed before its context. A forked child has to make its own.
///
/// `Conn`: see asio_pool and asio_cluster_pool.
template <class Conn>
class basic_asio_pool {
public:
    /// For other kinds of lock: `basic_asio_lock<semaphore<asio_cluster_pool::connection, asio_cluster_pool::clock>>`.
    /// @{
    using connection = Conn;
    using clock = detail::fiber_clock;
    /// @}
    /// Can hold any executor.
    using executor_type = detail::net::any_io_executor;

    /// Runs on an io_context or an executor, and leads to the server at this URL: see hiredis_connection. No I/O.
    template <class Where>
    basic_asio_pool(Where&& where, std::string_view url, hiredis_options options = detail::defaults<hiredis_options>())
        requires std::constructible_from<Conn, std::string_view, hiredis_options>
        : server_{make(where, url, std::move(options))} {}
    /// Sentinels also need the master's name, and a cluster needs an asio_cluster_pool.
    template <class Where>
    basic_asio_pool(Where&&, detail::mistaken_url, hiredis_options = {})
        requires std::constructible_from<Conn, std::string_view, hiredis_options>
    = delete;
    /// The same for the master that sentinels name: see sentinel_connection.
    template <class Where>
    basic_asio_pool(Where&& where, const std::vector<std::string>& sentinels, std::string master,
                    sentinel_options options = detail::defaults<sentinel_options>())
        : server_{make(where, sentinels, std::move(master), std::move(options))} {}
    /// Each sentinel is one URL, with its port.
    template <class Where>
    basic_asio_pool(Where&&, detail::mistaken_urls, std::string, sentinel_options = {}) = delete;
    /// The same for a cluster that has these nodes, among others: see cluster_connection.
    template <class Where>
    basic_asio_pool(Where&& where, const std::vector<std::string>& nodes,
                    hiredis_options options = detail::defaults<hiredis_options>())
        requires std::constructible_from<Conn, std::vector<std::string>, hiredis_options>
        : server_{make(where, nodes, std::move(options))} {}
    /// Each node is one URL, with its port.
    template <class Where>
    basic_asio_pool(Where&&, detail::mistaken_urls, hiredis_options = {})
        requires std::constructible_from<Conn, std::vector<std::string>, hiredis_options>
    = delete;

    /// Returns the watchdog for lock_options::watchdog. It renews leases while they are held, on the same executor.
    renewer* watchdog() const noexcept { return &*server_->dog; }

    /// Returns the executor on which everything runs.
    executor_type get_executor() const noexcept { return server_->on->executor(); }

private:
    template <class>
    friend class basic_asio_lock;

    template <class Where, class... How>
    static auto make(Where& where, How... how) {
        executor_type executor;
        if constexpr (requires { where.get_executor(); }) {
            executor = where.get_executor();
        } else {
            executor = where;
        }
        const auto on = detail::fibers::on(executor);
        return detail::make_on<detail::asio_server<Conn>>(on, on, std::move(how)...);
    }

    std::shared_ptr<detail::asio_server<Conn>> server_;
};

/// A pool for one server, or for the master that sentinels name:
///
///     distlock::asio_pool redis{io, "redis://127.0.0.1:6379"};
///     distlock::asio_pool redis{io, {"redis://s1:26379", "redis://s2:26379"}, "mymaster"};
using asio_pool = basic_asio_pool<detail::asio_connection>;
/// A pool for a cluster. Its locks are asio_cluster_lock.
///
///     distlock::asio_cluster_pool redis{io, {"redis://n1:6379", "redis://n2:6379"}};
using asio_cluster_pool = basic_asio_pool<basic_cluster_connection<detail::fiber_clock>>;

} // namespace distlock
