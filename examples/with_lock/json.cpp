// SPDX-License-Identifier: MIT
#include "json.hpp"

#include "text.hpp"
#include "token.hpp"

#include <chrono>
#include <format>

namespace with_lock::json {
namespace {

std::string number(const std::optional<std::chrono::milliseconds>& time) {
    return time ? std::to_string(time->count()) : "null";
}

std::string object(const distlock::party& who) {
    return std::format(
        R"({{"owner":{},"token":{},"since":{},"lease_ms":{}}})", json_string(who.owner), json_string(shown_token(who)),
        who.since ? std::to_string(who.since->time_since_epoch().count()) : "null", number(who.remaining));
}

template <class Items, class Write>
std::string array(const Items& items, Write write) {
    std::string out;
    for (const auto& each : items) {
        out += (out.empty() ? "" : ",") + write(each);
    }
    return '[' + out + ']';
}

} // namespace

std::string of(std::span<const distlock::lock_info> locks) {
    return array(locks, [](const distlock::lock_info& lock) { return of(lock.key, lock); });
}

std::string of(std::string_view key, const std::optional<distlock::lock_info>& lock, std::string_view outcome) {
    const auto info = lock.value_or(distlock::lock_info{});
    const auto* const state = !lock ? "free" : info.holders.empty() ? "released" : "held";
    return std::format(R"({{"key":{},"state":"{}","lease_ms":{},"fence":{},"holders":{},"waiters":{}{}}})",
                       json_string(key), state, number(info.remaining),
                       info.fence > 0 ? std::to_string(info.fence) : "null", array(info.holders, object),
                       array(info.waiters, object), outcome.empty() ? "" : ",\"outcome\":" + json_string(outcome));
}

} // namespace with_lock::json
