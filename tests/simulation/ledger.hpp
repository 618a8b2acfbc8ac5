// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/token.hpp"
#include "distlock/protocol/key_names.hpp"

#include "simulation/site.hpp"
#include "simulation/world.hpp"

#include <algorithm>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>

namespace distlock::simulation {

/// What has really happened on the servers, to be compared with what callers are told.
class ledger {
public:
    explicit ledger(world& all)
        : world_{all} {}

    reply execute(site& where, server& at, const packet& sent) {
        const bool has_rival = is_wanted_by_another(where.data_of(at), sent);
        reply answer = where.execute(at, sent);
        trace(where, at, sent, answer);
        require(!answer.text().starts_with("ERR"), "a script has failed");
        if (has_rival) {
            note_rival(sent);
        }
        if (sent.is_release() && answer.is_integer(protocol::is_ours)) {
            freed_[sent.token].emplace(where.number, sent.key);
        }
        if (sent.script == nullptr && sent.words[0] == "EVAL" && !answer.is_error()) {
            require(scripts_.insert(sent.words.back()).second, "a user's script has run twice");
            on_script(sent.words.back());
        }
        return answer;
    }

    /// A token's label is the name of its user.
    void note_rival(const packet& sent) { rivals_[std::string{detail::label_of(sent.token).owner}] = world_.now(); }
    bool has_met_rival(const std::string& user, instant since) {
        return rivals_.contains(user) && rivals_[user] >= since;
    }
    /// On how many keys and masters a release has found this token.
    std::size_t freed(const std::string& token) { return freed_[token].size(); }
    bool has_freed(const std::string& token, const site& where, const std::string& key) {
        return freed_[token].contains({where.number, key});
    }
    void forget_releases(const std::string& token) { freed_.erase(token); }

    void count_command(const site& where, const packet& sent) {
        constexpr int most_each_second = 400;
        auto& [second, count] = talk_[{where.number, std::string{detail::label_of(sent.token).owner}}];
        count = std::exchange(second, world_.now() / 1s) == world_.now() / 1s ? count + 1 : 1;
        require(count <= most_each_second, "a user's claims talk in a storm");
        ++commands;
    }

    /// A user's script has run. Its argument begins with the user's name.
    std::function<void(std::string_view)> on_script;
    std::uint64_t commands = 0;

private:
    static bool is_wanted_by_another(const database& data, const packet& sent) {
        const auto* const value = data.find_as<std::string>(sent.key);
        if (value != nullptr && *value != sent.token) {
            return true;
        }
        const auto* const line = data.find_as<database::sorted_set>(protocol::key_names{sent.key, false}.line);
        return line != nullptr && line->size() > line->count(sent.token);
    }

    void trace(site& where, const server& at, const packet& sent, const reply& answer) const {
        if (!world_.is_traced) {
            return;
        }
        constexpr std::array names{"take", "ask", "renew", "raise", "drop", "release", "holder"};
        const auto known = static_cast<std::size_t>(std::ranges::find(protocol::all_scripts, sent.script) -
                                                    protocol::all_scripts.begin());
        std::string text = (known < names.size() ? names.at(known) : sent.words[0]) + ' ' + sent.key + ' ';
        text.append(detail::label_of(sent.token).owner).append("/").append(sent.token.substr(0, 4));
        for (auto word = std::ranges::find(sent.words, sent.token) + 1; word != sent.words.end(); ++word) {
            text += ' ' + *word;
        }
        const auto shown = [](const reply& one) {
            return one.is_integer() ? std::to_string(one.as_integer()) : one.text();
        };
        text += " -> " + (answer.is_nil() ? "nil" : shown(answer));
        for (const reply& each : answer.elements()) {
            text += shown(each) + ' ';
        }
        world_.trace(&at == &where.master() ? "  master " : "  other server ", where.number, ": ", text);
    }

    world& world_;
    std::map<std::string, instant> rivals_;
    std::map<std::string, std::set<std::pair<std::size_t, std::string>>> freed_;
    std::set<std::string> scripts_;
    std::map<std::pair<std::size_t, std::string>, std::pair<std::int64_t, int>> talk_;
};

} // namespace distlock::simulation
