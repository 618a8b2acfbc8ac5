// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/endpoint.hpp"
#include "distlock/engine/link.hpp"
#include "distlock/engine/loop.hpp"
#include "distlock/transport/destination.hpp"
#include "distlock/transport/hiredis_options.hpp"
#include "distlock/transport/inbox.hpp"
#include "distlock/transport/release_rights.hpp"
#include "distlock/transport/replicated_writes.hpp"
#include "distlock/transport/server_state.hpp"
#include "distlock/transport/session.hpp"

#include <algorithm>
#include <array>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

namespace distlock::inline v0_2::transport {

/// The link to one server: a socket for the commands of all threads, one for calls, and one for commands that wait for
/// replicas. Each is opened when it is first needed. It has to live until its loop has been stopped.
class server_link final : public engine::link, session::owner {
public:
    server_link(engine::loop& events, listener& above, endpoint server, hiredis_options options, std::string alias = {})
        : above_{above}
        , to_{events, std::move(server), std::move(options), std::move(alias)}
        , state_{to_.options.allow_eviction}
        , commands_{events, to_, *this}
        , inbox_{events, to_, *this, above}
        , replicated_{events, to_} {}

    void send(const engine::command& what, engine::answer_handler then, time_point now) override {
        if (what.replicas > 0) {
            return replicated_.send(what, std::move(then), now);
        }
        if (what.is_attempt && rights_.is_in_doubt(now)) {
            sample_key_ = what.key;
        }
        if (state_.wants_info(now) && commands_.is_open()) {
            ask_about_memory(now);
        }
        commands_.send(what, std::move(then), now);
    }

    std::string_view inbox(std::string_view /*key*/, time_point now) override {
        return to_.options.connections > 1 ? inbox_.channel(now) : std::string_view{};
    }
    time_point owners_only_until(std::string_view /*key*/) const override { return state_.owners_only_until(); }
    time_point heard_at(std::string_view /*key*/) const override {
        return std::max(commands_.heard_at(), replicated_.heard_at());
    }
    time_point silent_since(std::string_view /*key*/, time_point now) const override {
        return std::max(commands_.silent_since(now), replicated_.heard_at());
    }
    std::string_view identity() const override { return identity_; }
    std::string address() const override { return to_.server().address(); }

    /// For a link above this one, whose own address does not tell which server has not answered.
    engine::answer with_address(engine::answer got) const {
        if (!got && got.error().code != errc::refused) {
            got.error().reason.insert(0, address() + ": ");
        }
        return got;
    }

    /// For a master that moves. The commands that are under way fail, and later ones go to `other`.
    void point_to(endpoint other) {
        to_.point_to(std::move(other));
        hang_up();
    }

    /// Closes all sockets. The commands that are under way fail.
    void hang_up() {
        commands_.reset("the server has changed");
        inbox_.reset();
        replicated_.reset();
    }

    /// For a server that has taken over another one's keys, which this link cannot see by itself.
    /// Its owners come first from when it takes commands.
    void take_over(time_point now) {
        commands_.is_open() ? hold_attempts_until(now + engine::owners_first_for) : state_.expect_another(now);
    }
    void hold_attempts_until(time_point end) { state_.hold_attempts_until(end); }

    /// For a slot that this node is importing. ASKING only holds for the very next command on its socket, so it is
    /// treated like that one in all else.
    void send_asking(const engine::command& what, engine::answer_handler then, time_point now) {
        static constexpr std::array<std::string_view, 1> words{"ASKING"};
        const engine::answer_handler ignore = [](const engine::answer&, time_point) {};
        engine::command asking = what;
        asking.words = words;
        asking.script = nullptr;
        what.replicas > 0 ? replicated_.queue(asking, ignore) : send(asking, ignore, now);
        send(what, std::move(then), now);
    }

private:
    /// Where INFO is forbidden, the script also shows whether the server is still loading.
    void logging_in(time_point now) override {
        if (!sample_key_.empty()) {
            ask_about_rights(now);
        }
    }

    void logged_in(time_point now) override {
        const bool is_replaced = state_.meet(commands_.info(), now);
        identity_ = state_.run_id().empty() ? "" : state_.run_id() + '/' + std::to_string(to_.server().database);
        if (is_replaced) {
            inbox_.reset(state_.run_id());
            replicated_.reset();
            above_.replaced(*this, now);
        }
    }

    void disconnected(const ending& end, bool was_logged_in, time_point now) override {
        if (const auto when = commands_.served_at()) {
            state_.served(*when);
        }
        state_.troubled(now);
        state_.turned_away(end.why.reason, commands_.info().run_id, now);
        if (was_logged_in && (end.is_timeout || end.why.code == errc::refused)) {
            inbox_.reset(); // it is probably as dead, or at the same wrong server
        }
        if (was_logged_in) {
            above_.disconnected(*this, now);
        }
    }

    void found_nobody(time_point now) override { state_.was_away(now); }

    bool delays(const engine::command& /*attempt*/, time_point now) override {
        if (rights_.is_in_doubt(now)) {
            ask_about_rights(now);
        }
        if (state_.is_stale(now)) {
            ask_about_memory(now);
        }
        return rights_.is_in_doubt(now) || state_.is_stale(now);
    }

    std::optional<engine::failure> objection(time_point now) const override {
        return rights_.refusal() ? rights_.refusal() : state_.objection(now);
    }

    void ask_about_rights(time_point now) {
        const auto hear = [this](const engine::answer& got, time_point then) {
            asks_about_rights_ = false;
            if (got) {
                rights_.hear(*got, then);
                commands_.resume(then);
            }
        };
        if (!std::exchange(asks_about_rights_, true)) {
            commands_.ask({"EVAL", release_rights::script, "0", sample_key_}, hear, now);
        }
    }

    /// Redis 6.2 takes one section at a time.
    void ask_about_memory(time_point now) {
        const auto hear_first = [this](const engine::answer& got, time_point) { memory_->read(got.value_or(reply{})); };
        const auto hear_second = [this](const engine::answer& got, time_point then) {
            auto info = *std::exchange(memory_, std::nullopt);
            if (got) {
                info.read(*got);
                state_.read_memory(info, then);
                commands_.resume(then);
            }
        };
        if (!memory_) {
            memory_ = server_info{};
            commands_.ask({"INFO", "memory"}, hear_first, now);
            commands_.ask({"INFO", "stats"}, hear_second, now);
        }
    }

    listener& above_;
    destination to_;
    server_state state_;
    release_rights rights_;
    session commands_;
    transport::inbox inbox_;
    replicated_writes replicated_;
    std::string identity_;
    std::string sample_key_;            // with which we ask about our rights
    std::optional<server_info> memory_; // while we are asking about it
    bool asks_about_rights_ = false;
};

} // namespace distlock::inline v0_2::transport
