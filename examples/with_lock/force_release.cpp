// SPDX-License-Identifier: MIT
#include "force_release.hpp"

#include "complain.hpp"
#include "exit_code.hpp"
#include "json.hpp"
#include "report.hpp"
#include "server.hpp"
#include "token.hpp"

#include <distlock/inspect.hpp>

#include <algorithm>
#include <iostream>
#include <optional>
#include <string>

namespace with_lock {
namespace {

struct verdict {
    int code;
    const char* outcome; // for JSON
    std::string words;
};

/// Why it is not safe to go on; null if it is.
const char* objection_to(const distlock::lock_info& lock, const options& chosen) {
    if (lock.holders.empty()) {
        return "nobody holds it, and a --min-hold cannot be cut short";
    }
    if (!chosen.token.empty()) {
        return nullptr;
    }
    if (lock.holders.size() > 1) {
        return "it has several holders. Choose one with --token TOKEN";
    }
    if (!lock.remaining || !has_label(lock.holders.front())) {
        return "the key may be somebody's data, because it never expires or has no label of distlock. If it is a lock, "
               "add --token TOKEN";
    }
    return nullptr;
}

verdict free_holder(distlock::hiredis_connection& redis, const std::optional<distlock::lock_info>& lock,
                    const options& chosen) {
    if (!lock) {
        return {exit_code::free, "free", "the lock is free already"};
    }
    if (const char* const objection = objection_to(*lock, chosen)) {
        return {exit_code::not_forced, "refused", objection};
    }
    const auto holder = std::ranges::find_if(lock->holders, [&](const distlock::party& who) {
        return chosen.token.empty() || chosen.token == who.token || chosen.token == shown_token(who);
    });
    if (holder == lock->holders.end()) {
        return {exit_code::changed_hands, "changed", "the lock has changed hands, or this token has never held it"};
    }
    if (!distlock::force_release(redis, chosen.key, holder->token)) {
        return {exit_code::changed_hands, "changed", "the lock has changed hands meanwhile, or was released"};
    }
    return {exit_code::freed, "freed",
            "freed from " + report::name_of(*holder) + ", which may still be at work: end it if you can"};
}

} // namespace

int force_release(const options& chosen) {
    auto redis = connection_for(chosen);
    const auto lock = distlock::inspect(redis, chosen.key);
    if (!chosen.json && !(std::cout << report::of(lock)).flush()) {
        return exit_code::trouble; // nobody has seen the holder. main() says why
    }
    const auto [code, outcome, words] = free_holder(redis, lock, chosen);
    if (chosen.json) {
        std::cout << json::of(chosen.key, lock, outcome) << '\n';
    } else if (code == exit_code::freed) {
        std::cout << words << '\n';
    }
    if (code != exit_code::freed) {
        complain("nothing was freed: " + words);
    }
    return code;
}

} // namespace with_lock
