// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/token.hpp"
#include "distlock/engine/link.hpp"
#include "distlock/transport/session.hpp"

#include <array>
#include <chrono>
#include <cstddef>
#include <string>
#include <string_view>
#include <utility>

namespace distlock::inline v0_2::transport {

/// A socket that subscribes to a channel of its own, on which the server calls our waiters.
class inbox final : session::owner {
public:
    inbox(engine::loop& events, destination& to, engine::link& of, engine::link::listener& above)
        : link_{of}
        , above_{above}
        , session_{events, to, *this} {
        std::array<std::byte, 12> random{};
        lease_clock::random_octets(random);
        detail::append_hex(name_, random);
    }

    /// As link::inbox(). Subscribing again shows whether a quiet socket is alive, and unlike PING needs no more rights.
    std::string_view channel(time_point now) {
        if (!is_asking_ && now >= (is_open_ ? session_.heard_at() + std::chrono::seconds{1} : next_try_)) {
            is_asking_ = true;
            const std::array<std::string_view, 2> words{"SUBSCRIBE", name_};
            session_.send(
                {.key = {}, .words = words}, [this](const auto& got, time_point then) { hear(got, then); }, now);
        }
        return is_open_ ? name_ : std::string_view{};
    }

    /// Closes the socket, unless it is known to lead to the server with this run_id.
    void reset(std::string_view unless_at = {}) {
        if (unless_at.empty() || unless_at != session_.info().run_id) {
            session_.reset("the server has changed");
            next_try_ = {};
        }
    }

private:
    void hear(const engine::answer& got, time_point now) {
        is_asking_ = false;
        if (got && got->is_array()) {
            return set_open(session_.is_open(), now);
        }
        const bool is_refused =
            got && (!got->is_error() || protocol::remedy_for(got->text()) == protocol::remedy::report);
        next_try_ = now + milliseconds{is_refused ? 10'000 : 250};
        if (got) {
            session_.reset("SUBSCRIBE was refused");
        }
    }

    void disconnected(const ending& /*end*/, bool /*was_logged_in*/, time_point now) override { set_open(false, now); }

    bool takes(const reply& message, time_point now) override {
        const auto& parts = message.elements();
        if (parts.size() != 3 || parts[0].text() != "message") {
            return false;
        }
        above_.called(link_, parts[2].text(), now);
        return true;
    }

    void set_open(bool is_open, time_point now) {
        if (std::exchange(is_open_, is_open) != is_open) {
            above_.inbox_changed(link_, now);
        }
    }

    engine::link& link_;
    engine::link::listener& above_;
    session session_;
    std::string name_ = "distlock.";
    time_point next_try_;
    bool is_asking_ = false;
    bool is_open_ = false;
};

} // namespace distlock::inline v0_2::transport
