// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/transport/hiredis_reader.hpp"
#include "distlock/transport/resp.hpp"
#include "distlock/transport/stream.hpp"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <expected>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::transport {

/// The commands and replies of one socket. A reply belongs to the oldest command that has none yet.
class pipeline {
public:
    struct open_command {
        engine::answer_handler then;
        std::uint64_t begin; ///< in the stream's output
        std::uint64_t end;
        milliseconds extra_time;
        std::size_t largest_reply;
        bool is_own; ///< the link's
    };

    pipeline(stream& over, std::size_t largest_reply)
        : stream_{over}
        , largest_reply_{largest_reply} {}

    void write(const engine::command& what, engine::answer_handler then, bool is_own) {
        const auto begin = stream_.queued();
        if (what.script == nullptr) {
            append_command(stream_.output(), what.words);
        } else {
            append_command(stream_.output(), head_for(*what.script), what.words);
        }
        const auto largest = std::max(is_own ? usual_largest_reply : largest_reply_, what.largest_reply);
        open_.push_back({std::move(then), begin, stream_.queued(), what.replica_timeout, largest, is_own});
    }

    bool empty() const noexcept { return open_.empty(); }
    const open_command& oldest() const noexcept { return open_.front(); }
    /// False if the server cannot have seen a command that it has not answered.
    bool awaits_a_reply() const noexcept { return !open_.empty() && oldest().begin < stream_.taken(); }

    void feed(std::string_view octets) { reader_.feed(octets); }

    /// The next reply, if it is whole; or what is wrong with it.
    std::expected<std::optional<reply>, std::string_view> next_reply() {
        auto next = reader_.next(open_.empty() ? usual_largest_reply : oldest().largest_reply);
        if (reader_.failed()) {
            return std::unexpected{reader_.failure()};
        }
        return next;
    }

    /// True if a part of a reply has come that nobody can have asked for.
    bool has_stray_octets() const noexcept { return reader_.unread() > 0 && !awaits_a_reply() && !is_subscribed_; }

    /// Takes out the command to which this is the reply. Precondition: awaits_a_reply().
    open_command pop(const reply& answer) {
        if (answer.is_error() && protocol::remedy_for(answer.text()) == protocol::remedy::whole_text) {
            scripts_.clear();
            sends_texts_ = sends_texts_ || protocol::refuses_evalsha(answer.text());
        } else if (answer.elements().size() == 3 && answer.elements()[0].text() == "subscribe") {
            is_subscribed_ = true;
        }
        open_command asked = std::move(open_.front());
        open_.pop_front();
        return asked;
    }

    /// After the stream has been closed. Only a command of which an octet was written may have run.
    void fail_all(const engine::failure& why, time_point now) {
        using engine::failure;
        const engine::answer unsent = std::unexpected{failure{errc::unreachable, why.reason}};
        const engine::answer sent =
            std::unexpected{failure{errc::unknown_outcome, why.reason, engine::outlook::passes, true}};
        const engine::answer garbled = std::unexpected{failure{errc::protocol, why.reason, why.next, true}};
        bool is_garbled = why.code == errc::protocol; // only the oldest has had that reply
        for (const auto& each : std::exchange(open_, {})) {
            each.then(each.begin >= stream_.written()    ? unsent
                      : std::exchange(is_garbled, false) ? garbled
                                                         : sent,
                      now);
        }
    }

private:
    /// A script's text goes first, so that no release depends on a second round trip.
    std::array<std::string_view, 2> head_for(const protocol::script& script) {
        if (std::find(scripts_.begin(), scripts_.end(), &script) != scripts_.end()) {
            return {"EVALSHA", script.sha1};
        }
        if (!sends_texts_) {
            scripts_.push_back(&script);
        }
        return {"EVAL", script.text};
    }

    stream& stream_;
    std::size_t largest_reply_;
    hiredis_reader reader_;
    std::deque<open_command> open_;
    std::vector<const protocol::script*> scripts_; // whose text the server has had
    bool sends_texts_ = false;
    bool is_subscribed_ = false;
};

} // namespace distlock::inline v0_2::transport
