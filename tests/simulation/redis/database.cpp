// SPDX-License-Identifier: MIT
#include "simulation/redis/database.hpp"

#include <algorithm>
#include <array>
#include <cctype>
#include <charconv>
#include <cstddef>
#include <utility>
#include <vector>

namespace distlock::simulation {
namespace {

using sorted_set = database::sorted_set;
using hash = database::hash;

/// Thrown by a command before it has changed anything.
struct refusal {
    const char* text;
};

bool is_word(std::string_view word, std::string_view lower) {
    return std::ranges::equal(word, lower, [](unsigned char left, char right) { return std::tolower(left) == right; });
}

bool has_word(arguments words, std::string_view lower) {
    return std::ranges::any_of(words, [&](std::string_view each) { return is_word(each, lower); });
}

template <class Number = std::int64_t>
Number parse(std::string_view text) {
    Number number{};
    const auto [end, error] = std::from_chars(text.begin(), text.end(), number);
    if (error != std::errc{} || end != text.end()) {
        throw refusal{"ERR value is not an integer or out of range"};
    }
    return number;
}

reply count(auto number) { return reply::integer(static_cast<std::int64_t>(number)); }

/// An empty value if the key is missing.
template <class T>
const T& read(const database& data, std::string_view key) {
    static const T none;
    const T* const found = data.find_as<T>(key);
    if (found == nullptr && data.find(key) != nullptr) {
        throw refusal{"WRONGTYPE Operation against a key holding the wrong kind of value"};
    }
    return found == nullptr ? none : *found;
}

/// Returns the count that `how` returns. A collection only exists while it has members.
template <class T>
reply change(database& data, std::string_view key, auto how) {
    const bool is_new = read<T>(data, key).empty();
    auto& entry = data.keys[std::string{key}];
    if (is_new) {
        entry = {T{}};
    }
    const auto changed = how(std::get<T>(entry.value));
    if (std::get<T>(entry.value).empty()) {
        data.keys.erase(data.keys.find(key));
    }
    return count(changed);
}

std::vector<std::pair<double, std::string_view>> in_order(const sorted_set& members) {
    std::vector<std::pair<double, std::string_view>> all;
    for (const auto& [member, score] : members) {
        all.emplace_back(score, member);
    }
    std::ranges::sort(all);
    return all;
}

reply get(database& data, arguments argv) {
    return data.find(argv[1]) == nullptr ? reply::nil() : reply::string(read<std::string>(data, argv[1]));
}

reply set(database& data, arguments argv) {
    const arguments options = argv.subspan(3);
    std::int64_t expires = database::for_ever;
    if (has_word(options, "px") || has_word(options, "pxat")) {
        if (parse(argv.back()) <= 0) {
            throw refusal{"ERR invalid expire time in 'set' command"};
        }
        expires = parse(argv.back()) + (has_word(options, "px") ? data.now_ms() : 0);
    }
    if (has_word(options, data.find(argv[1]) == nullptr ? "xx" : "nx")) {
        return reply::nil();
    }
    data.keys[std::string{argv[1]}] = {std::string{argv[2]}, expires};
    return reply::status("OK");
}

reply expire_at(database& data, std::string_view key, std::int64_t when) {
    if (data.find(key) == nullptr) {
        return count(0);
    }
    data.keys.find(key)->second.expires = when > data.now_ms() ? when : 0;
    return count(1);
}
reply del(database& data, arguments argv) { return expire_at(data, argv[1], 0); }
reply pexpire(database& data, arguments argv) { return expire_at(data, argv[1], data.now_ms() + parse(argv[2])); }
reply pexpireat(database& data, arguments argv) { return expire_at(data, argv[1], parse(argv[2])); }
reply exists(database& data, arguments argv) { return count(data.find(argv[1]) != nullptr); }

reply pttl(database& data, arguments argv) {
    const auto* const found = data.find(argv[1]);
    return count(found == nullptr ? -2 : found->expires == database::for_ever ? -1 : found->expires - data.now_ms());
}

reply clock_time(database& data, arguments) {
    return reply::array({reply::string(std::to_string(data.now_us / 1'000'000)),
                         reply::string(std::to_string(data.now_us % 1'000'000))});
}

reply zadd(database& data, arguments argv) {
    const std::string_view option = argv.size() > 4 ? argv[2] : "";
    const auto score = parse<double>(argv[argv.size() - 2]);
    return change<sorted_set>(data, argv[1], [&](sorted_set& members) {
        const auto found = members.find(argv.back());
        if (found == members.end()) {
            return !is_word(option, "xx") && members.emplace(argv.back(), score).second;
        }
        if (!is_word(option, "nx") && !is_word(option, score > found->second ? "lt" : "gt")) {
            found->second = score;
        }
        return false;
    });
}

template <class T>
reply remove_member(database& data, arguments argv) {
    return change<T>(data, argv[1], [&](T& members) { return members.erase(std::string{argv[2]}); });
}

reply zremrangebyscore(database& data, arguments argv) {
    const auto is_within = [low = parse<double>(argv[2]), high = parse<double>(argv[3])](const auto& member) {
        return low <= member.second && member.second <= high;
    };
    return change<sorted_set>(data, argv[1], [&](sorted_set& members) { return std::erase_if(members, is_within); });
}

reply zcard(database& data, arguments argv) { return count(read<sorted_set>(data, argv[1]).size()); }

reply zscore(database& data, arguments argv) {
    const auto& members = read<sorted_set>(data, argv[1]);
    const auto found = members.find(argv[2]);
    return found == members.end() ? reply::nil() : reply::string(number_text(found->second));
}

reply zrank(database& data, arguments argv) {
    const auto all = in_order(read<sorted_set>(data, argv[1]));
    const auto found = std::ranges::find(all, argv[2], [](const auto& each) { return each.second; });
    return found == all.end() ? reply::nil() : count(found - all.begin());
}

reply zrange(database& data, arguments argv) {
    const auto all = in_order(read<sorted_set>(data, argv[1]));
    const auto index = [&](std::string_view text) { return parse(text) + (parse(text) < 0 ? std::ssize(all) : 0); };
    std::vector<reply> found;
    for (auto i = std::max<std::int64_t>(index(argv[2]), 0); i <= index(argv[3]) && i < std::ssize(all); ++i) {
        const auto& [score, member] = all[static_cast<std::size_t>(i)];
        found.push_back(reply::string(std::string{member}));
        if (has_word(argv.subspan(4), "withscores")) {
            found.push_back(reply::string(number_text(score)));
        }
    }
    return reply::array(std::move(found));
}

reply hset(database& data, arguments argv) {
    return change<hash>(data, argv[1],
                        [&](hash& fields) { return fields.insert_or_assign(std::string{argv[2]}, argv[3]).second; });
}

reply hget(database& data, arguments argv) {
    const auto& fields = read<hash>(data, argv[1]);
    const auto found = fields.find(argv[2]);
    return found == fields.end() ? reply::nil() : reply::string(found->second);
}

reply publish(database& data, arguments argv) { return count(data.publish(argv[1], argv[2])); }

reply pubsub_numsub(database& data, arguments argv) {
    return reply::array({reply::string(std::string{argv[2]}), count(data.count_subscribers(argv[2]))});
}

reply eval(database& data, arguments argv) {
    const auto keys = parse<std::size_t>(argv[2]);
    return evaluate(data, argv[1], argv.subspan(3, keys), argv.subspan(3 + keys));
}

struct known_command {
    std::string_view name;
    std::size_t fewest_words;
    std::size_t most_words;
    bool writes;
    reply (*run)(database&, arguments);
};

constexpr auto known_commands = std::to_array<known_command>({
    {"get", 2, 2, false, get},
    {"set", 3, 6, true, set},
    {"del", 2, 2, true, del},
    {"exists", 2, 2, false, exists},
    {"pttl", 2, 2, false, pttl},
    {"pexpire", 3, 3, true, pexpire},
    {"pexpireat", 3, 3, true, pexpireat},
    {"time", 1, 1, false, clock_time},
    {"zadd", 4, 5, true, zadd},
    {"zrem", 3, 3, true, remove_member<sorted_set>},
    {"zremrangebyscore", 4, 4, true, zremrangebyscore},
    {"zcard", 2, 2, false, zcard},
    {"zscore", 3, 3, false, zscore},
    {"zrank", 3, 3, false, zrank},
    {"zrange", 4, 5, false, zrange},
    {"hset", 4, 4, true, hset},
    {"hget", 3, 3, false, hget},
    {"hdel", 3, 3, true, remove_member<hash>},
    {"publish", 3, 3, false, publish},
    {"pubsub", 3, 3, false, pubsub_numsub},
    {"eval", 3, 100, false, eval},
});

} // namespace

std::string number_text(double number) {
    std::array<char, 40> text{};
    return {text.data(), std::to_chars(text.begin(), text.end(), number, std::chars_format::general, 17).ptr};
}

reply database::execute(arguments argv) try {
    for (const auto& each : known_commands) {
        if (is_word(argv[0], each.name) && each.fewest_words <= argv.size() && argv.size() <= each.most_words) {
            return each.writes && is_replica ? reply::error("READONLY You can't write against a read only replica.")
                                             : each.run(*this, argv);
        }
    }
    return reply::error("ERR the simulation lacks this form of " + std::string{argv[0]});
} catch (const refusal& why) {
    return reply::error(why.text);
}

} // namespace distlock::simulation
