// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/fiber_clock.hpp"
#include "distlock/asio/fibers.hpp"
#include "distlock/asio/streams.hpp"
#include "distlock/asio/waiting_room.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/engine/exchange.hpp"
#include "distlock/error.hpp"
#include "distlock/hiredis.hpp"
#include "distlock/sentinel.hpp"
#include "distlock/watchdog.hpp"

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::detail {

/// Makes an object that is used on fibers. It is also destroyed on a fiber, because its destructor may wait.
template <class T, class... Arguments>
std::shared_ptr<T> make_on(const std::shared_ptr<fibers>& where, Arguments&&... arguments) {
    return {new T{std::forward<Arguments>(arguments)...}, [kept = where](T* old) mutable {
                const auto on = std::move(kept); // a weak_ptr keeps this function alive, maybe beyond the context
                if (const auto* const me = fiber::current(); me != nullptr && &me->among() == on.get()) {
                    delete old;
                } else {
                    on->start([old] { delete old; });
                }
            }};
}

/// A connection to one server, or to the master that sentinels name.
class asio_connection : public basic_hiredis_connection<fiber_clock> {
    using base = basic_hiredis_connection<fiber_clock>;

public:
    asio_connection(std::string_view url, hiredis_options options)
        : base{url, std::move(options)} {}
    asio_connection(const std::vector<std::string>& sentinels, std::string master, sentinel_options options)
        : asio_connection{basic_sentinel_connection<fiber_clock>{sentinels, std::move(master), std::move(options)}} {}
    /// Connects to the same server as `like`.
    explicit asio_connection(const base& like)
        : base{like.how()} {}
};

/// What the locks of one event loop share: a connection, a watchdog and their waiters.
template <class Conn>
struct asio_server {
    template <class... Arguments>
    explicit asio_server(std::shared_ptr<fibers> its, Arguments&&... how)
        : on{std::move(its)}
        , conn{over_asio(std::forward<Arguments>(how))...} {
        fiber_clock::thread::home = on.get();
        dog.emplace(conn);
        fiber_clock::thread::home = nullptr;
    }

    const std::shared_ptr<fibers> on;
    waiting_room<fibers> waiting{*on};
    Conn conn;
    std::optional<watchdog<Conn, fiber_clock>> dog;

private:
    /// Adapts the arguments of the connection. At the end of the context, its destructor gets the time that these options may need.
    template <class Other>
    static Other over_asio(Other same) {
        return same;
    }
    hiredis_options over_asio(hiredis_options options) const {
        const auto complain = [](const char* text) { throw std::system_error{errc::invalid_argument, text}; };
        if (options.streams) {
            complain("an asio_pool has streams of its own");
        }
        options.streams = std::make_shared<const asio_streams>();
        if (options.tls) {
            options.tls = options.tls->over(options.streams);
            if (!options.tls) {
                complain("this kind of TLS has no over(), so it cannot run on an event loop");
            }
        }
        const auto time_out = std::min<lease_clock::duration>(options.command_timeout, longest_backlog);
        if (exchange<Conn>::is_cluster) { // a release only looks for the next master after it has timed out
            on->prolong_farewell(time_out + longest_cluster_farewell);
        } else if (options.tls) {
            on->prolong_farewell(time_out);
        }
        return options;
    }
    sentinel_options over_asio(sentinel_options options) const {
        on->prolong_farewell(longest_failover);
        return {over_asio(std::move(options.master)), over_asio(std::move(options.sentinels))};
    }
};

} // namespace distlock::detail
