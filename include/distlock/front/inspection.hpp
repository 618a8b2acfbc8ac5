// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/token.hpp"
#include "distlock/engine/client.hpp"
#include "distlock/front/limits.hpp"
#include "distlock/front/result.hpp"
#include "distlock/lock_info.hpp"
#include "distlock/protocol/scripts.hpp"
#include "distlock/protocol/words.hpp"

#include <algorithm>
#include <chrono>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

namespace distlock::front {

/// Asks all servers of a connection who holds a key, until a majority agrees or all have answered.
class inspection : public std::enable_shared_from_this<inspection> {
public:
    inspection(engine::client& client, std::string_view key)
        : client_{client}
        , key_{std::string{key}, false} {}

    std::expected<std::optional<lock_info>, engine::failure> run() {
        auto held = client_.events.enter();
        client_.events.start();
        for (const auto& server : client_.links) {
            ask(*server, key_.sharers, 3, lease_clock::now());
        }
        const std::size_t majority = client_.links.size() / 2 + 1;
        waiters_.wait(client_.events, held, deadline_, [&] {
            return answers_.size() + failures_ == client_.links.size() || votes_for(favourite(true)) >= majority;
        });
        if (const auto* const free = favourite(true); votes_for(free) >= majority) {
            return *free;
        }
        if (const auto* const holder = favourite(false)) {
            return *holder;
        }
        return std::unexpected{failure_};
    }

private:
    using answer = std::optional<lock_info>;

    void ask(engine::link& server, std::string_view sharers, int tries, detail::time_point now) {
        protocol::words words;
        words.keys({key_.lock, sharers});
        server.send(
            {.key = key_.lock, .words = words.all(), .script = &protocol::holder, .deadline = deadline_},
            [self = shared_from_this(), &server, sharers, tries](const engine::answer& got, detail::time_point then) {
                if (const auto why = self->read(got)) {
                    const bool is_side_key = !sharers.empty() && protocol::refuses_side_keys(why->reason);
                    const bool is_silence = then > self->deadline_ - patience + engine::grace;
                    if (tries > 1 && (is_side_key || (why->next == engine::outlook::passes && !is_silence))) {
                        return self->ask(server, is_side_key ? "" : sharers, tries - 1, then);
                    }
                    self->failure_ = *why;
                    ++self->failures_;
                }
                self->waiters_.wake(self->client_.events);
            },
            now);
    }

    std::optional<engine::failure> read(const engine::answer& got) {
        if (!got || got->is_error()) {
            return got ? engine::failure::from_reply(got->text()) : got.error();
        }
        const auto& parts = got->elements();
        if (parts.size() != 2 || !(parts[0].is_string() || parts[0].is_nil()) || !parts[1].is_integer()) {
            return engine::failure{errc::protocol, "unexpected reply", engine::outlook::final};
        }
        auto& holder = answers_.emplace_back();
        if (parts[0].is_string()) {
            const std::chrono::milliseconds left{parts[1].as_integer()};
            holder = {parts[0].text(), std::string{detail::owner_of(parts[0].text())},
                      left >= left.zero() ? std::optional{left} : std::nullopt};
        }
        return std::nullopt;
    }

    std::size_t votes_for(const answer* one) const {
        const auto is_same = [one](const answer& other) {
            return *one && other ? (*one)->token == other->token : !*one && !other;
        };
        return one == nullptr ? 0 : static_cast<std::size_t>(std::count_if(answers_.begin(), answers_.end(), is_same));
    }

    const answer* favourite(bool may_be_free) const {
        const answer* best = nullptr;
        for (const answer& each : answers_) {
            best = (each || may_be_free) && votes_for(&each) > votes_for(best) ? &each : best;
        }
        return best;
    }

    static constexpr std::chrono::seconds patience{10};

    engine::client& client_;
    protocol::key_names key_;
    detail::time_point deadline_ = lease_clock::now() + patience;
    engine::waiters waiters_;
    std::vector<answer> answers_;
    std::size_t failures_ = 0;
    engine::failure failure_{errc::unknown_outcome, "no reply in time"};
};

inline result<std::optional<lock_info>> inspect(const engine::home& home, std::string_view key) {
    if (const auto complaint = complaint_about_key(key); !complaint.empty()) {
        return fail(errc::invalid_argument, key, home.plan.address, complaint);
    }
    auto got = std::make_shared<inspection>(home.here(), key)->run();
    if (!got) {
        auto why = fail(got.error().code, key, home.plan.address, got.error().reason);
        why.error().thrown = got.error().thrown;
        return why;
    }
    return std::move(*got);
}

} // namespace distlock::front
