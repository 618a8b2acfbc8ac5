// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/client.hpp"
#include "distlock/front/inquiry.hpp"
#include "distlock/front/inspection.hpp"
#include "distlock/front/limits.hpp"
#include "distlock/front/result.hpp"
#include "distlock/lock_info.hpp"

#include <algorithm>
#include <cstddef>
#include <expected>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::front {

/// Goes through the string keys of all masters, in steps that are too small to hold a server up.
class key_scan {
public:
    key_scan(engine::client& client, std::string_view pattern)
        : client_{client}
        , spare_{(client.links.size() - 1) / 2} {
        // Over a transport of the user's, the reply to a long step could be too large.
        const std::vector<std::string> words{"SCAN", "0",      "MATCH", std::string{pattern},
                                             "TYPE", "string", "COUNT", client.events.has_thread() ? "1000" : "100"};
        for (const auto& server : client.links) {
            open_.push_back({server.get(), {}, words});
        }
    }

    bool is_over() const noexcept { return open_.empty(); }

    /// The next keys that could be locks. A key may come more than once.
    std::expected<std::vector<std::string>, engine::failure> next() {
        inquiry::run(client_, open_, spare_);
        const bool is_first = std::exchange(is_first_, false);
        std::vector<std::string> keys;
        for (query& each : std::exchange(open_, {})) {
            if (!each.got || each.got->elements().size() != 2) {
                if (spare_-- == 0) { // a majority of a quorum has one of each lock's keys
                    return std::unexpected{each.got ? engine::failure{errc::protocol, "unexpected reply"}
                                                    : each.got.error()};
                }
            } else if (is_first && is_one_shard_of_several(*each.server)) {
                return std::unexpected{engine::failure{
                    errc::refused, "this node has only a part of a cluster: begin the URL with redis+cluster://"}};
            } else if (!is_first || !spread(each)) {
                take(each, keys);
            }
        }
        std::sort(keys.begin(), keys.end());
        keys.erase(std::unique(keys.begin(), keys.end()), keys.end());
        return keys;
    }

private:
    bool is_one_shard_of_several(engine::link& server) {
        if (const auto held = client_.events.enter(); server.key_for_each_server() != std::vector{std::string{}}) {
            return false;
        }
        std::vector<query> map{{&server, {}, {"CLUSTER", "SLOTS"}}};
        inquiry::run(client_, map, 0);
        return map[0].got && map[0].got->elements().size() > 1;
    }

    /// A cluster only knows its masters once it has answered. Then the scan begins anew at each of them.
    bool spread(const query& answered) {
        const auto held = client_.events.enter();
        const auto keys = answered.server->key_for_each_server();
        for (std::size_t i = 0; i < keys.size() && keys.size() > 1; ++i) {
            open_.push_back({answered.server, keys[i], answered.words});
        }
        return keys.size() > 1;
    }

    void take(query& answered, std::vector<std::string>& keys) {
        for (const reply& each : answered.got->elements()[1].elements()) {
            if (complaint_about_key(each.text()).empty()) {
                keys.push_back(each.text());
            }
        }
        answered.words[1] = answered.got->elements()[0].text();
        if (answered.words[1] != "0") {
            open_.push_back({answered.server, answered.key, std::move(answered.words)});
        }
    }

    engine::client& client_;
    std::size_t spare_;
    std::vector<query> open_;
    bool is_first_ = true;
};

inline result<std::vector<lock_info>> list_locks(const engine::home& home, std::string_view pattern) {
    if (pattern.empty() || pattern.size() > longest_key) {
        return fail(errc::invalid_argument, pattern, home.plan.address,
                    "the pattern is empty, or longer than 4096 octets");
    }
    std::vector<lock_info> locks;
    for (key_scan scan{home.here(), pattern}; !scan.is_over();) {
        const auto keys = scan.next();
        if (!keys) {
            return fail(keys.error(), pattern, home);
        }
        for (auto& each : inspection::of(home.here(), *keys, true)) {
            // SCAN also names keys that this user may not read, and a key may have got another type since.
            const bool is_not_ours = !each && (protocol::has_code(each.error().reason, "WRONGTYPE") ||
                                               protocol::refuses_a_key(each.error().reason));
            if (!each && !is_not_ours) {
                return fail(each.error(), pattern, home);
            }
            if (each && *each) {
                locks.push_back(std::move(**each));
            }
        }
    }
    std::sort(locks.begin(), locks.end(),
              [](const lock_info& left, const lock_info& right) { return left.key < right.key; });
    locks.erase(std::unique(locks.begin(), locks.end(),
                            [](const lock_info& left, const lock_info& right) { return left.key == right.key; }),
                locks.end());
    return locks;
}

} // namespace distlock::inline v0_2::front
