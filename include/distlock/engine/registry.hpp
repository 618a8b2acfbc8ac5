// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/claim.hpp"
#include "distlock/engine/claim_phases.hpp"
#include "distlock/engine/claim_speech.hpp"
#include "distlock/engine/context.hpp"
#include "distlock/engine/link.hpp"
#include "distlock/protocol/call.hpp"

#include <algorithm>
#include <string_view>

namespace distlock::inline v0_2::engine {

/// Brings the links' news to the claims that it concerns.
class registry : public context, public link::listener {
public:
    void called(link& from, std::string_view message, time_point now) override {
        if (const auto call = protocol::call_in(message)) {
            for (auto [found, end] = claims.equal_range(call->token); found != end; ++found) {
                found->second->called(from, call->seat, time_point{duration{call->stamp}}, call->fence, now);
            }
        }
    }

    void inbox_changed(link& which, time_point now) override {
        for (const auto& [token, each] : claims) {
            each->inbox_changed(which, now);
        }
    }

    void disconnected(link& which, time_point now) override {
        for (const auto& [token, each] : claims) {
            each->speak_again(which, false, now);
        }
        // Even an idle connection has to find out whether the next server lacks its releases. Repeating one does that.
        const auto last = std::max_element(past.begin(), past.end(), [](const auto& left, const auto& right) {
            return left.left_until < right.left_until;
        });
        if (last != past.end() && last->left_until > now && !claims.contains(last->token)) {
            claim::release(*this, *last, &which, false, now);
        }
    }

    void replaced(link& which, time_point now) override {
        for (const auto& [token, each] : claims) {
            each->speak_again(which, true, now);
        }
        for (const auto& each : past) {
            if (each.left_until > now && !claims.contains(each.token)) {
                claim::release(*this, each, &which, true, now);
            }
        }
    }

    bool is_held_by(detail::thread_number thread, const terms& wanted, time_point now) const override {
        const auto is_wanted = [&](const protocol::key_names& key) {
            return std::binary_search(wanted.keys.begin(), wanted.keys.end(), key,
                                      [](const auto& left, const auto& right) { return left.lock < right.lock; });
        };
        return std::any_of(claims.begin(), claims.end(), [&](const auto& entry) {
            const terms& held = entry.second->kind();
            return entry.second->asked().thread == thread && held.is_renewed && std::min(held.room, wanted.room) == 1 &&
                   entry.second->is_owned(now) && std::any_of(held.keys.begin(), held.keys.end(), is_wanted);
        });
    }

protected:
    ~registry() = default;
};

} // namespace distlock::inline v0_2::engine
