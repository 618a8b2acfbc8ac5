// SPDX-License-Identifier: MIT
#pragma once

#include "simulation/world/chance.hpp"
#include "simulation/world/link.hpp"
#include "simulation/world/site.hpp"
#include "simulation/world/world.hpp"

#include "distlock/hiredis.hpp"
#include "distlock/transport/stream.hpp"

#include <memory>
#include <span>
#include <string>
#include <string_view>

namespace distlock::simulation {

/// The network as the real transports see it: octets, which may come in pieces.
class octet_stream final : public stream {
public:
    octet_stream(site& to, std::shared_ptr<chance> dice)
        : to_{to}
        , dice_{std::move(dice)} {}
    ~octet_stream() override { close(); }

    progress connect(const endpoint& to, time_point until, std::string& why) override;
    void close() noexcept override;
    void interrupt() noexcept override;
    std::size_t send(std::string_view octets, time_point until, int& error) override;
    std::size_t receive(std::span<char> into, time_point until, int& error) override;
    /// True if there is something to receive, or if connect() has a result.
    bool has_news() const;

private:
    client& user();

    site& to_;
    std::shared_ptr<chance> dice_;
    std::shared_ptr<link> link_;
    bool connected_ = false;
    std::string unread_;
};

/// Makes streams to one server.
class simulated_streams final : public stream_source {
public:
    static inline char simulated = 0;

    simulated_streams(client& whose, site& to);

    std::unique_ptr<stream> make() const override { return std::make_unique<octet_stream>(to_, dice_); }
    void wait_any(std::span<stream* const> which, time_point until) const override;
    const void* kind_of_streams() const noexcept override { return &simulated; }
    time_point now() const override { return virtual_clock::now(); }

private:
    site& to_;
    std::shared_ptr<chance> dice_;
};

/// The options with which a real connection runs in virtual time.
hiredis_options in_virtual_time(client& whose, site& to);

} // namespace distlock::simulation
