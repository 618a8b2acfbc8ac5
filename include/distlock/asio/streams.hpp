// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/fiber_clock.hpp"
#include "distlock/asio/fibers.hpp"
#include "distlock/asio/library.hpp"
#include "distlock/clock.hpp"
#include "distlock/endpoint.hpp"
#include "distlock/transport/socket_stream.hpp"
#include "distlock/transport/stream.hpp"

#include <poll.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::detail {

/// The library's own stream over a socket. It is never allowed to wait; Asio waits until the socket is ready.
class asio_stream final : public stream {
    using descriptor = net::posix::stream_descriptor;

public:
    ~asio_stream() override { close(); }

    progress connect(const endpoint& to, time_point until, std::string& why) override {
        for (;;) {
            const auto made = plain_.connect(to, {}, why);
            if (made == progress::connected) {
                std::vector<pollfd> its;
                plain_.watch(its);
                watched_.emplace(fiber::current()->among().executor(), its.front().fd);
            }
            const auto now = fiber_clock::now();
            if (made != progress::pending || now >= until) {
                return made;
            }
            constexpr std::chrono::milliseconds moment{1};
            fiber::current()->sleep_until(std::min(until, now + moment));
        }
    }
    void close() noexcept override {
        if (watched_) {
            watched_->release(); // plain_ closes the socket
            watched_.reset();
        }
        plain_.close();
    }
    void interrupt() noexcept override { plain_.interrupt(); }
    void discard_undelivered(std::size_t count) noexcept override { plain_.discard_undelivered(count); }
    std::size_t avoid_address() noexcept override { return plain_.avoid_address(); }

    std::size_t send(std::string_view octets, time_point until, int& error) override {
        std::size_t sent = 0;
        do {
            sent += plain_.send(octets.substr(sent), {}, error);
        } while (error == ETIMEDOUT && wait(descriptor::wait_write, sender_, receiver_, until));
        return sent;
    }
    std::size_t receive(std::span<char> into, time_point until, int& error) override {
        std::size_t count = 0;
        do {
            count = plain_.receive(into, {}, error);
        } while (error == ETIMEDOUT && wait(descriptor::wait_read, receiver_, sender_, until));
        return count;
    }

private:
    /// Waits until the socket is ready. Returns false if `until` has passed. `other`: the fiber that may be waiting for
    /// the other direction.
    bool wait(descriptor::wait_type what, fiber*& mine, fiber* const& other, time_point until) {
        if (fiber_clock::now() >= until) {
            return false;
        }
        auto* const me = mine = fiber::current();
        const bool is_watched = !me->among().is_over();
        if (is_watched) {
            me->waits_for = &*watched_;
            watched_->async_wait(what, [me, keep = me->among().shared_from_this()](net_error ec) {
                if (ec != net::error::operation_aborted) {
                    me->call();
                }
            });
        }
        me->sleep_until(until);
        mine = nullptr;
        me->waits_for = nullptr;
        // Nothing may stay pending. But cancel() would also end the wait of the other fiber, and the two would wake each other for ever.
        if (is_watched && other == nullptr) {
            watched_->cancel();
        }
        return true;
    }

    socket_stream plain_;
    std::optional<descriptor> watched_;
    fiber* sender_ = nullptr;
    fiber* receiver_ = nullptr;
};

/// Creates these streams. For use on fibers.
class asio_streams final : public stream_source {
public:
    std::unique_ptr<stream> make() const override { return std::make_unique<asio_stream>(); }
    void wait_any(std::span<stream* const> /*which*/, time_point until) const override {
        constexpr std::chrono::milliseconds moment{1};
        fiber::current()->sleep_until(std::min(until, now() + moment));
    }
    time_point now() const override { return fiber_clock::now(); }
};

} // namespace distlock::detail
