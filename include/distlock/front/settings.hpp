// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/token.hpp"
#include "distlock/engine/client.hpp"
#include "distlock/engine/terms.hpp"
#include "distlock/front/arguments.hpp"
#include "distlock/front/limits.hpp"
#include "distlock/front/result.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/renewer.hpp"

#include <algorithm>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::front {

/// A lock object's arguments, checked. They never change.
struct settings {
    /// Throws errc::invalid_argument. `conn` is the address of the lock's connection object.
    settings(const std::shared_ptr<const engine::home>& of_connection, const void* conn, recipe kind,
             const lock_options& options)
        : home{of_connection->plan.has_thread || options.watchdog == nullptr ? of_connection : options.watchdog->home()}
        , retry{std::move(kind.retry)}
        , max_hold{options.max_hold}
        , give_up_after{options.give_up_after}
        , observe{options.observe}
        , has_readers{kind.has_readers} {
        auto complaint = complaint_about(kind, options, home->plan);
        if (options.watchdog != nullptr && options.watchdog->unshared() == conn) {
            complaint = "two threads cannot share this connection: give the watchdog one of its own";
        }
        if (!complaint.empty()) {
            raise("lock",
                  fail(errc::invalid_argument, kind.keys.empty() ? "" : kind.keys[0], home->plan.address, complaint)
                      .error());
        }
        const bool is_renewed = home->plan.has_thread && (!options.ttl || options.watchdog != nullptr);
        const auto ttl = options.ttl.value_or(usual_ttl);
        usual = std::make_shared<const engine::terms>(engine::terms{.keys = names_of(kind.keys, options.fenced),
                                                                    .owner = options.owner,
                                                                    .room = kind.permits,
                                                                    .ttl = ttl,
                                                                    .min_hold = options.min_hold,
                                                                    .max_hold = is_renewed ? max_hold : ttl,
                                                                    .danger_zone = options.danger_zone,
                                                                    .replicas = options.replicas,
                                                                    .replica_timeout = options.replica_timeout,
                                                                    .is_renewed = is_renewed,
                                                                    .speaks_while_held = home->plan.has_thread,
                                                                    .is_fenced = options.fenced,
                                                                    .is_observed = observe != nullptr});
        if (has_readers) {
            auto changed = std::make_shared<engine::terms>(*usual);
            changed->room = engine::terms::room_for_readers;
            changed->is_fenced = false;
            changed->keys.front().counter.clear();
            for_readers = std::move(changed);
        }
    }

    /// The terms for a reader, or for a lease that is renewed whatever the options say.
    std::shared_ptr<const engine::terms> terms_for(bool shares, bool renews) const {
        const auto& plain = shares ? for_readers : usual;
        if (!renews || plain->is_renewed) {
            return plain;
        }
        auto changed = std::make_shared<engine::terms>(*plain);
        changed->is_renewed = true;
        changed->max_hold = max_hold;
        return changed;
    }

    std::string_view key() const noexcept { return usual->keys.front().lock; }

    std::unexpected<error> refusal(std::error_code code, std::string_view reason) const {
        return fail(code, key(), home->plan.address, reason);
    }
    /// A server may repeat the token in its error.
    std::unexpected<error> refusal(const engine::failure& why, std::string_view token) const {
        auto made = refusal(why.code, detail::redacted(why.reason, detail::secret_of(token)));
        made.error().thrown = why.thrown;
        return made;
    }

    static std::string reason_for_outage(const engine::claim& of) {
        return detail::redacted(engine::trouble(of.all()).reason, detail::secret_of(of.token()));
    }

    /// A lock over a transport without a thread does all its work on its watchdog's, if it names one.
    std::shared_ptr<const engine::home> home;
    std::shared_ptr<const engine::terms> usual;
    std::shared_ptr<const engine::terms> for_readers;
    polling retry;
    std::chrono::milliseconds max_hold;
    std::chrono::milliseconds give_up_after;
    observer* observe;
    bool has_readers;

private:
    static std::vector<protocol::key_names> names_of(std::span<const std::string_view> keys, bool is_fenced) {
        std::vector sorted(keys.begin(), keys.end());
        std::sort(sorted.begin(), sorted.end());
        sorted.erase(std::unique(sorted.begin(), sorted.end()), sorted.end());
        std::vector<protocol::key_names> names;
        names.reserve(sorted.size());
        for (const auto each : sorted) {
            names.emplace_back(std::string{each}, is_fenced);
        }
        return names;
    }
};

} // namespace distlock::inline v0_2::front
