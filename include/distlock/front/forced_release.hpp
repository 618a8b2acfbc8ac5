// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/message.hpp"
#include "distlock/detail/scope_exit.hpp"
#include "distlock/engine/client.hpp"
#include "distlock/front/inspection.hpp"
#include "distlock/front/limits.hpp"
#include "distlock/front/result.hpp"

#include <chrono>
#include <memory>
#include <string>
#include <string_view>

namespace distlock::inline v0_2::front {

/// Releases another's token as its owner would, so the next waiter is called.
class forced_release final : engine::claimant {
public:
    static result<bool> run(const engine::home& home, std::string_view key, std::string_view token) {
        auto complaint = complaint_about_key(key);
        complaint = complaint.empty() ? complaint_about_token(token) : complaint;
        if (!complaint.empty()) {
            return fail(errc::invalid_argument, key, home.plan.address, complaint);
        }
        engine::client& client = home.here();
        forced_release waits{client};
        auto held = client.events.enter();
        client.events.start();
        const auto now = lease_clock::now();
        const auto deadline = now + std::chrono::seconds{10};
        // With room for several, the release finds the token of a sharer as well as that of an owner.
        auto kind =
            std::make_shared<const engine::terms>(engine::terms{.keys = {{std::string{key}, false}}, .room = 2});
        engine::claim::release(client, {std::move(kind), std::string{token}, {}, deadline}, nullptr, true, now, &waits);
        const engine::claim& release = *waits.current;
        const detail::scope_exit afterwards{[&] { waits.current->forget_claimant(); }};
        waits.waiters_.wait(client.events, held, deadline,
                            [&] { return release.is_released() || release.all().is_hopeless(); });
        if (release.all().any([](const engine::seat& one) { return one.said == engine::verdict::ours; }) &&
            release.is_released()) {
            return true;
        }
        if (release.outcome() != release_outcome::unknown) {
            return false;
        }
        auto why = engine::trouble(release.all());
        why.reason = detail::redacted(why.reason, detail::secret_of(token));
        return fail(why, key, home);
    }

private:
    explicit forced_release(engine::client& client) noexcept
        : client_{client} {}

    void hear(engine::claim& /*from*/, engine::news /*what*/, detail::time_point /*now*/) override {
        waiters_.wake(client_.events);
    }

    engine::client& client_;
    engine::waiters waiters_;
};

} // namespace distlock::inline v0_2::front
