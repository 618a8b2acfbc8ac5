// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/library.hpp"
#include "distlock/clock.hpp"

#include <optional>
#include <typeinfo>
#include <utility>

namespace distlock::detail {

/// A timer for fibers and their jobs.
class fiber_alarm {
public:
    explicit fiber_alarm(const net::any_io_executor& where)
        : loop_{loop_behind(where)}
        , timer_{loop_ ? net::any_io_executor{*loop_} : where} {}

    /// Calls `ring` at that time, on any thread that runs the context. The context keeps running until then.
    template <class Ring>
    void set(lease_clock::time_point when, Ring ring) {
        timer_.expires_at(when);
        timer_.async_wait([ring = std::move(ring)](net_error ec) {
            if (!ec) {
                ring();
            }
        });
    }

    /// The same, but only if the context has other work until then: io_context::run() does not wait for it. Does nothing with other contexts.
    template <class Ring>
    void set_in_background([[maybe_unused]] lease_clock::time_point when, [[maybe_unused]] Ring ring) {
#if DISTLOCK_ASIO_COUNTS_WORK
        if (loop_) {
            // A pending wait counts as one piece of work. Take that off the count, and put it back before Asio takes it off after the handler.
            timer_.expires_at(when);
            timer_.async_wait([loop = *loop_, ring = std::move(ring)](net_error ec) {
                loop.on_work_started();
                if (!ec) {
                    ring();
                }
            });
            loop_->on_work_finished();
        }
#endif
    }

    void cancel() { timer_.cancel(); }

private:
    using loop = net::io_context::executor_type;

    /// Returns the io_context's own executor, if `where` is that or a strand of it. A timer on a strand would count as work twice.
    static std::optional<loop> loop_behind([[maybe_unused]] const net::any_io_executor& where) {
#if DISTLOCK_ASIO_COUNTS_WORK
        // An executor that tracks work has a type of its own.
        const net::any_io_executor plain = net::prefer(where, net::execution::outstanding_work.untracked);
        if (plain.target_type() == typeid(loop)) { // older versions of target() do not check the type
            return *plain.target<loop>();
        }
        return behind_strand<loop, net::strand<loop>, net::any_io_executor>(plain);
#else
        return std::nullopt;
#endif
    }
#if DISTLOCK_ASIO_COUNTS_WORK
    /// The same if `where` is a strand of one of these types.
    template <class Inner, class... Others>
    static std::optional<loop> behind_strand(const net::any_io_executor& where) {
        if (where.target_type() == typeid(net::strand<Inner>)) {
            return loop_behind(where.target<net::strand<Inner>>()->get_inner_executor());
        }
        if constexpr (sizeof...(Others) > 0) {
            return behind_strand<Others...>(where);
        }
        return std::nullopt;
    }
#endif

    std::optional<loop> loop_;
    net::basic_waitable_timer<lease_clock> timer_;
};

} // namespace distlock::detail
