// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/protocol/key_names.hpp"
#include "distlock/protocol/lua.hpp"
#include "distlock/protocol/scripts.hpp"

#include "simulation/redis/database.hpp"
#include "simulation/world.hpp"

#include <algorithm>
#include <array>
#include <memory>
#include <set>
#include <string>
#include <vector>

namespace distlock::simulation {

/// A command on its way.
struct packet {
    std::vector<std::string> words; ///< with EVAL and the text, if it is a script
    const protocol::script* script = nullptr;
    bool goes_by_sha1 = false;
    std::string key{};
    std::string token{};

    bool is_release() const noexcept { return script == &protocol::release || script == &protocol::drop; }
};

struct server;

/// A connection. Each direction keeps its order. What the client has sent still arrives after it has closed its end.
struct wire {
    server* to;
    action on_close{};
    std::function<void(std::string)> on_message{};
    std::string channel{};
    instant last_up{};
    instant last_down{};
    instant closed_at = instant::max(); ///< by the server
    bool is_silent = false;             ///< nothing reaches the client any more

    bool is_open() const noexcept { return closed_at == instant::max(); }
    void close(instant now) {
        if (is_open()) {
            closed_at = now;
            on_close();
        }
    }
};

struct server {
    gate door;
    database data{};
    std::set<const protocol::script*> scripts{};
    std::vector<std::shared_ptr<wire>> wires{};
    bool is_up = true;
    bool is_loading = false;
};

/// A master, and perhaps its replica.
class site {
public:
    site(world& all, std::size_t its_number, bool with_replica)
        : number{its_number}
        , has_replica{with_replica}
        , clock{all.random, 1'800'000'000s + all.random.between(1us, 200ms)}
        , world_{all}
        , servers_{{{gate{all}}, {gate{all}}}} {
        replica().data.is_replica = true;
        for (server& each : servers_) {
            each.data.count_subscribers = [&each](std::string_view channel) {
                return std::ranges::count_if(each.wires,
                                             [&](auto& one) { return one->is_open() && one->channel == channel; });
            };
            each.data.publish = [this, &each](std::string_view channel, std::string_view message) {
                for (const auto& one : each.wires) {
                    if (one->is_open() && one->channel == channel) {
                        one->on_message(std::string{message});
                    }
                }
                return is_in_a_cluster_ ? 0 : each.data.count_subscribers(channel);
            };
        }
    }

    server& master() { return servers_.at(master_); }
    server& replica() { return servers_.at(1 - master_); }

    /// The server's keys as they are now.
    database& data_of(server& one) {
        one.data.now_us = clock.reading(world_.now()) / 1us;
        return one.data;
    }

    /// Until when, in true time, a server keeps the lock for this token.
    instant lease_ends(server& one, const protocol::key_names& key, std::string_view token) {
        const database& data = data_of(one);
        const auto* const value = data.find_as<std::string>(key.lock);
        if (value == nullptr) {
            return {};
        }
        std::int64_t last = data.find(key.lock)->expires;
        if (*value != token) {
            const auto* const sharers = data.find_as<database::sorted_set>(key.sharers);
            if (*value != protocol::shared_value || sharers == nullptr || !sharers->contains(token)) {
                return {};
            }
            last = std::min(last, static_cast<std::int64_t>(sharers->find(token)->second));
        }
        require(last != database::for_ever, "a lock has no expiry");
        return clock.when(std::chrono::milliseconds{last + 1});
    }

    reply execute(server& at, const packet& sent) {
        if (sent.goes_by_sha1 && !at.scripts.contains(sent.script)) {
            return reply::error("NOSCRIPT No matching script. Please use EVAL.");
        }
        const auto is_side_key = [](const std::string& word) { return word.contains(":distlock.line"); };
        if (world_.now() < refuses_side_keys_until && std::ranges::any_of(sent.words, is_side_key)) {
            return reply::error("NOPERM this user has no permissions to access one of the keys used as arguments");
        }
        // The link follows the redirections of a slot that moves, so claims only see this.
        if (world_.now() < moves_slots_until && sent.script != nullptr && sent.words.at(2) != "1") {
            return reply::error("TRYAGAIN Multiple keys request during rehashing of slot");
        }
        at.scripts.insert(sent.script);
        reply answer = data_of(at).execute(std::vector<std::string_view>{sent.words.begin(), sent.words.end()});
        if (has_replica && &at == &master()) {
            const bool lags =
                world_.sky != weather::calm && world_.now() < world::faults_end && world_.random.happens(0.05);
            replicated_at =
                std::max(replicated_at, world_.now() + (lags ? world_.random.between(10ms, 2s) : world_.distance));
            world_.at(replicated_at, [this, keys = at.data.keys, then = run_id] {
                if (run_id == then && replica().data.is_replica) {
                    replica().data.keys = keys;
                }
            });
        }
        return answer;
    }

    void close_connections(server& at) {
        for (const auto& each : std::exchange(at.wires, {})) {
            each->close(world_.now());
        }
    }

    void restart(bool keeps_data, instant down, instant loading) {
        server& one = master();
        if (!one.is_up || one.is_loading) {
            return;
        }
        crash(one);
        if (!keeps_data) {
            one.data.keys.clear();
            forgetful_until = world_.now() + down + loading + 1s;
        }
        world_.after(down, [this, &one] {
            one.is_up = one.is_loading = true;
            ++run_id;
            replica().data.keys = one.data.keys;
        });
        world_.after(down + loading, [&one] { one.is_loading = false; });
    }

    /// The replica takes over with the data that it has. A master that has not crashed goes on granting for a while.
    void fail_over(bool has_crashed, instant until_demoted) {
        server& old = master();
        if (has_crashed) {
            crash(old);
        }
        master_ = 1 - master_;
        master().data.is_replica = false;
        ++run_id;
        forgetful_until = world_.now() + 1500ms;
        world_.after(until_demoted, [this, &old] {
            close_connections(old);
            old.is_up = old.data.is_replica = true;
            old.data.keys = master().data.keys;
        });
    }

    const std::size_t number;
    const bool has_replica;
    const drifting_clock clock;
    unsigned run_id = 1;
    instant replicated_at{};   ///< the replica has all writes so far by then
    instant forgetful_until{}; ///< owners may not know yet that the master has lost their keys
    instant refuses_side_keys_until{};
    instant moves_slots_until{};

private:
    void crash(server& one) {
        one.is_up = false;
        one.scripts.clear();
        close_connections(one);
    }

    world& world_;
    std::array<server, 2> servers_;
    std::size_t master_ = 0;
    bool is_in_a_cluster_ = world_.random.happens(0.3); // where PUBLISH may deliver and return 0
};

} // namespace distlock::simulation
