// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/endpoint.hpp"
#include "distlock/transport/connector.hpp"
#include "distlock/transport/socket.hpp"
#include "distlock/transport/stream.hpp"

#include <poll.h>

#include <cstddef>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock {

namespace detail {

/// A stream over TCP or a Unix socket. The members that read errno are not inlined, for the same reason as those of kept_errno.
class socket_stream final : public stream {
public:
    socket_stream() = default;
    /// Uses a socket that is already connected.
    explicit socket_stream(socket connected) noexcept
        : socket_{std::move(connected)} {}

    [[gnu::noinline]] progress connect(const endpoint& to, time_point until, std::string& why) override {
        const auto made = connector_.go_on(to, until, why);
        if (made == progress::connected) {
            socket_ = connector_.take();
        }
        return made;
    }
    void close() noexcept override {
        socket_.close();
        connector_.give_up();
    }
    void interrupt() noexcept override { socket_.interrupt(); }
    void discard_undelivered(std::size_t count) noexcept override { socket_.discard_undelivered(count); }
    std::size_t avoid_address() noexcept override {
        if (socket_.is_open() || connector_.is_waiting()) { // otherwise all have refused
            connector_.move_on();
        }
        return socket_.is_open() ? connector_.passed_over() : 0;
    }
    [[gnu::noinline]] std::size_t send(std::string_view octets, time_point until, int& error) override {
        return socket_.send(octets, until, error);
    }
    [[gnu::noinline]] std::size_t receive(std::span<char> into, time_point until, int& error) override {
        return socket_.receive(into, until, error);
    }

    /// Appends what poll(2) has to watch for this stream.
    void watch(std::vector<pollfd>& entries) const {
        if (socket_.is_open()) {
            entries.push_back({socket_.descriptor(), POLLIN, 0});
        } else {
            connector_.watch(entries);
        }
    }

private:
    connector connector_;
    socket socket_;
};

} // namespace detail

/// Streams over TCP and Unix sockets.
class socket_streams final : public stream_source {
public:
    /// The default for connections whose options name no source.
    static std::shared_ptr<const stream_source> shared() { return std::make_shared<const socket_streams>(); }

    std::unique_ptr<stream> make() const override { return std::make_unique<detail::socket_stream>(); }
    void wait_any(std::span<stream* const> which, time_point until) const override {
        std::vector<pollfd> entries;
        entries.reserve(which.size());
        for (const auto* each : which) {
            static_cast<const detail::socket_stream*>(each)->watch(entries);
        }
        detail::wait_for(entries, until);
    }
    const void* kind_of_streams() const noexcept override { return &sockets; }
    time_point now() const override { return lease_clock::now(); }

private:
    static inline char sockets = 0; // not const, so that no linker merges it with another
};

} // namespace distlock
