// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/token.hpp"
#include "distlock/engine/client.hpp"
#include "distlock/front/inquiry.hpp"
#include "distlock/front/limits.hpp"
#include "distlock/front/result.hpp"
#include "distlock/lock_info.hpp"
#include "distlock/protocol/key_names.hpp"
#include "distlock/protocol/scripts.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <expected>
#include <iterator>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::front {

inline std::unexpected<error> fail(const engine::failure& why, std::string_view key, const engine::home& home) {
    auto made = fail(why.code, key, home.plan.address, why.reason);
    made.error().thrown = why.thrown;
    return made;
}

/// Reads who holds keys, and who waits for them.
class inspection {
public:
    using finding = std::expected<std::optional<lock_info>, engine::failure>;

    /// With `only_locks`, a key counts as free unless its value is certainly a lock's.
    static std::vector<finding> of(engine::client& client, std::span<const std::string> keys, bool only_locks) {
        const std::size_t servers = client.links.size();
        std::vector<query> all;
        for (const auto& key : keys) {
            for (const auto& server : client.links) {
                all.push_back(first_page(*server, key, only_locks));
            }
        }
        do {
            inquiry::run(client, all, (servers - 1) / 2);
        } while (std::count_if(all.begin(), all.end(), &does_with_fewer_keys) > 0);
        std::vector<finding> found;
        for (std::size_t i = 0; i < keys.size(); ++i) {
            const auto chosen = vote(std::span{all}.subspan(i * servers, servers));
            found.push_back(!chosen              ? std::unexpected{chosen.error()}
                            : *chosen == nullptr ? finding{}
                                                 : read(client, **chosen));
        }
        return found;
    }

private:
    static query first_page(engine::link& server, const std::string& key, bool only_locks) {
        const protocol::key_names names{key, true};
        query made{&server, key, {"1", key}, &protocol::holder};
        if (!names.line.empty()) {
            made.words = {"5", key, names.sharers, names.line, names.places, names.counter};
        }
        made.words.insert(made.words.end(), {"-inf", "-inf", only_locks ? "1" : "0"});
        return made;
    }

    /// If side keys are refused for good, it is asked again without the counter, and then without any.
    static bool does_with_fewer_keys(query& one) {
        if (one.got || one.is_worth_repeating() || one.words[0] == "1" ||
            !protocol::refuses_side_keys(one.got.error().reason)) {
            return false;
        }
        const int kept = one.words[0] == "5" ? 4 : 1;
        one.words.erase(one.words.begin() + 1 + kept, one.words.end() - 3);
        one.words[0] = std::to_string(kept);
        one.got = query{}.got;
        return true;
    }

    static bool fits(const reply& got) noexcept {
        const auto& parts = got.elements();
        return parts.size() == 6 && parts[0].is_string() && parts[1].is_integer() &&
               parts[4].elements().size() % 2 == 0;
    }

    /// The answer of most servers that have the key. Null if a majority says that it is free.
    static std::expected<query*, engine::failure> vote(std::span<query> answers) {
        const auto is_free = [](const query& one) { return one.got && one.got->is_nil(); };
        const auto votes_for = [&](const query& one) {
            return std::count_if(answers.begin(), answers.end(), [&](const query& other) {
                return one.got && fits(*one.got) && other.got && fits(*other.got) &&
                       one.got->elements()[0] == other.got->elements()[0];
            });
        };
        if (2 * std::count_if(answers.begin(), answers.end(), is_free) > std::ssize(answers)) {
            return nullptr;
        }
        query& best = *std::max_element(answers.begin(), answers.end(), [&](const query& left, const query& right) {
            return votes_for(left) < votes_for(right);
        });
        if (votes_for(best) > 0) {
            return &best;
        }
        const auto failed = std::find_if(answers.begin(), answers.end(), [](const query& one) { return !one.got; });
        return std::unexpected{failed != answers.end() ? failed->got.error()
                                                       : engine::failure{errc::protocol, "unexpected reply"}};
    }

    static party party_of(const std::string& token, std::int64_t left) {
        const auto label = detail::label_of(token);
        return {token, std::string{label.owner}, label.since,
                left >= 0 ? std::optional{std::chrono::milliseconds{left}} : std::nullopt};
    }

    static finding read(engine::client& client, query& first) {
        const auto& head = first.got->elements();
        const party value = party_of(head[0].text(), head[1].as_integer());
        lock_info info{.token = value.token,
                       .owner = value.owner,
                       .remaining = value.remaining,
                       .key = first.key,
                       .fence = static_cast<std::uint64_t>(head[2].as_integer())};
        std::vector<query> page{std::move(first)};
        for (std::set<std::string> seen; page[0].got && fits(*page[0].got);) {
            const auto& parts = page[0].got->elements();
            const auto add = [&seen](std::vector<party>& to, const reply& token, std::int64_t left) {
                if (seen.insert(token.text()).second) {
                    to.push_back(party_of(token.text(), left));
                }
            };
            const auto& sharers = parts[4].elements();
            for (std::size_t i = 0; i < sharers.size(); i += 2) {
                add(info.holders, sharers[i], sharers[i + 1].as_integer());
            }
            for (const auto& each : parts[5].elements()) {
                add(info.waiters, each, -1);
            }
            const auto& next = parts[3].elements();
            if (next.size() != 2) {
                break;
            }
            page[0].words.end()[-3] = next[0].text();
            page[0].words.end()[-2] = next[1].text();
            page[0].got = query{}.got;
            inquiry::run(client, page, 0);
        }
        if (!page[0].got) {
            return std::unexpected{page[0].got.error()};
        }
        if (value.token == protocol::shared_value && page[0].words[0] == "1") {
            return std::unexpected{
                engine::failure{errc::refused, "readers or permits hold it, and this user may not read who"}};
        }
        if (value.token == protocol::shared_value) {
            settle_sharers(info);
        } else if (value.token != protocol::released_value) {
            info.holders = {value};
        }
        return info;
    }

    /// They come by the ends of their leases.
    static void settle_sharers(lock_info& info) {
        auto& all = info.holders;
        info.token = all.empty() ? std::string{protocol::released_value} : all.back().token;
        info.owner = all.empty() ? std::string{} : all.back().owner;
        std::sort(all.begin(), all.end(), [](const party& left, const party& right) {
            return left.since != right.since ? left.since < right.since : left.token < right.token;
        });
    }
};

inline result<std::optional<lock_info>> inspect(const engine::home& home, std::string_view key) {
    if (const auto complaint = complaint_about_key(key); !complaint.empty()) {
        return fail(errc::invalid_argument, key, home.plan.address, complaint);
    }
    const std::string one{key};
    auto found = std::move(inspection::of(home.here(), {&one, 1}, false).front());
    if (!found) {
        return fail(found.error(), key, home);
    }
    return std::move(*found);
}

} // namespace distlock::inline v0_2::front
