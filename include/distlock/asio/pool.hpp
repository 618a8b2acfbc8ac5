// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/library.hpp"
#include "distlock/asio/relay.hpp"
#include "distlock/cluster.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/front/connection_definition.hpp"
#include "distlock/hiredis.hpp"
#include "distlock/quorum.hpp"
#include "distlock/sentinel.hpp"

#include <concepts>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::inline v0_2 {

namespace front {

/// An executor, or what has one, such as an io_context.
struct executor_argument {
    template <class Context>
        requires requires(Context& context) { context.get_executor(); }
    executor_argument(Context& context)
        : executor{context.get_executor()} {}
    template <std::convertible_to<net::any_io_executor> Executor>
    executor_argument(const Executor& given)
        : executor{given} {}

    net::any_io_executor executor;
};

/// A connection with an executor, which runs the observers and the handlers that name no other. Blocking locks and
/// inspect() can use it too. Its locks may outlive it; the last of them waits up to a second for the releases.
class asio_connection : public connection_base {
public:
    /// Can hold any executor.
    using executor_type = net::any_io_executor;

    executor_type get_executor() const noexcept { return relay_->executor(); }

    /// For the library's own use.
    const std::shared_ptr<relay>& its_relay() const noexcept { return relay_; }

protected:
    asio_connection(const executor_argument& where, const connection_base& like)
        : connection_base{like.plan()}
        , relay_{relay::make(home(), where.executor)} {}
    ~asio_connection() = default;

private:
    std::shared_ptr<relay> relay_;
};

} // namespace front

/// The connection for all locks of one io_context or executor. Make one for the program, and another in a forked child.
///
///     distlock::asio_pool redis{io, "redis://127.0.0.1:6379"};
///     distlock::asio_pool redis{io, {"redis://s1:26379", "redis://s2:26379"}, "mymaster"};
class asio_pool : public front::asio_connection {
public:
    /// Takes every URL that a hiredis_connection takes. No I/O.
    asio_pool(const front::executor_argument& where, std::string_view url, hiredis_options options = {})
        : asio_connection{where, hiredis_connection{url, std::move(options)}} {}
    /// Sentinels also need the master's name, and a list of nodes needs an asio_cluster_pool.
    asio_pool(const front::executor_argument&, detail::mistaken_url, hiredis_options = {}) = delete;

    /// For the master that sentinels name: see sentinel_connection.
    asio_pool(const front::executor_argument& where, const std::vector<std::string>& sentinels, std::string master,
              sentinel_options options = {})
        : asio_connection{where, sentinel_connection{sentinels, std::move(master), std::move(options)}} {}
    /// Each sentinel is one URL, with its port.
    asio_pool(const front::executor_argument&, detail::mistaken_urls, std::string, sentinel_options = {}) = delete;

protected:
    asio_pool(const front::executor_argument& where, const connection_base& like)
        : asio_connection{where, like} {}
};

/// An asio_pool for the cluster that has these nodes, among others: see cluster_connection.
///
///     distlock::asio_cluster_pool redis{io, {"redis://n1:6379", "redis://n2:6379"}};
class asio_cluster_pool : public asio_pool {
public:
    asio_cluster_pool(const front::executor_argument& where, const std::vector<std::string>& nodes,
                      hiredis_options options = {})
        : asio_pool{where, cluster_connection{nodes, std::move(options)}} {}
    /// Each node is one URL, with its port.
    asio_cluster_pool(const front::executor_argument&, detail::mistaken_urls, hiredis_options = {}) = delete;
};

/// Several independent masters, for an asio_redlock: see quorum.
///
///     distlock::asio_quorum masters{io, {"redis://a", "redis://b", "redis://c"}};
class asio_quorum : public front::asio_connection {
public:
    asio_quorum(const front::executor_argument& where, const std::vector<std::string>& urls,
                quorum_options options = {})
        : asio_connection{where, quorum<hiredis_connection>{urls, options}} {}
    /// Each master is one URL, with its port.
    asio_quorum(const front::executor_argument&, detail::mistaken_urls, quorum_options = {}) = delete;

    /// Leads to the same masters as `like`, with their options, over sockets of its own.
    asio_quorum(const front::executor_argument& where, const std::same_as<quorum<hiredis_connection>> auto& like)
        : asio_connection{where, like} {}
};

} // namespace distlock::inline v0_2
