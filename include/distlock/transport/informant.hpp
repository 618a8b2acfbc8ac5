// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"
#include "distlock/transport/destination.hpp"
#include "distlock/transport/session.hpp"

#include <chrono>
#include <initializer_list>
#include <string>
#include <string_view>
#include <utility>

namespace distlock::inline v0_2::transport {

/// How often a link asks where the masters are while that is urgent.
inline constexpr milliseconds urgent_pace{250};
/// How long it goes on asking after its last command. A failover may undo a release, and takes over 30 s by default.
inline constexpr std::chrono::seconds watchful_for{60};

/// A socket to a server that knows where the masters are: a sentinel, or any node of a cluster.
class informant final : session::owner {
public:
    using words = std::initializer_list<std::string_view>;

    informant(engine::loop& events, endpoint server, hiredis_options options, std::string alias = {})
        : to_{events, std::move(server), for_long_replies(std::move(options)), std::move(alias)}
        , session_{events, to_, *this} {}

    /// `then` gets the answer to `question`, in which an error reply is a failure that names this server. The command
    /// for the epoch goes first, so the answer is at least as new as epoch_reply() says. Precondition: !is_asked().
    void ask(words for_epoch, words question, engine::answer_handler then, time_point now) {
        then_ = std::move(then);
        session_.send(
            {.key = {}, .words = for_epoch},
            [this](const engine::answer& got, time_point) { epoch_reply_ = got.value_or(reply{}); }, now);
        session_.send(
            {.key = {}, .words = question}, [this](const engine::answer& got, time_point at) { hear(got, at); }, now);
    }

    bool is_asked() const noexcept { return then_ != nullptr; }
    const reply& epoch_reply() const noexcept { return epoch_reply_; }
    const endpoint& server() const noexcept { return to_.server(); }
    time_point heard_at() const noexcept { return session_.heard_at(); }
    time_point silent_since(time_point now) const { return is_asked() ? session_.silent_since(now) : heard_at(); }
    void hang_up() { session_.reset("another server is asked"); }

    /// Keeps the one of two failures that leaves more hope. Of two equal ones, what a server has said tells more.
    static void keep_better(engine::failure& kept, const engine::failure& other) {
        const auto weight = [](const engine::failure& of) {
            return std::pair{of.next == engine::outlook::passes, of.code != errc::unreachable};
        };
        if (!kept.code || weight(other) > weight(kept)) {
            kept = other;
        }
    }

private:
    /// The user's limit is meant for the user's commands, and the map of a large cluster has megabytes.
    static hiredis_options for_long_replies(hiredis_options options) {
        options.largest_reply = 16U << 20U;
        return options;
    }

    bool needs_a_master() const override { return false; }

    void hear(const engine::answer& got, time_point now) {
        const auto then = std::exchange(then_, nullptr);
        if (got && !got->is_error()) {
            return then(got, now);
        }
        // It stands for the failure of commands that have not been sent.
        engine::failure why = got ? engine::failure::from_reply(got->text()) : got.error();
        why.code = why.code == errc::unknown_outcome ? errc::unreachable : why.code;
        why.may_have_run = false;
        why.reason.insert(0, server().address() + ": ");
        then(std::unexpected{std::move(why)}, now);
    }

    destination to_;
    session session_;
    engine::answer_handler then_;
    reply epoch_reply_;
};

} // namespace distlock::inline v0_2::transport
