// SPDX-License-Identifier: MIT
#include "report.hpp"

#include "text.hpp"
#include "token.hpp"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <format>
#include <vector>

namespace with_lock::report {
namespace {

using row = std::vector<std::string>;

/// The first row is the heading, and no other has more cells.
std::string table(const std::vector<row>& rows) {
    constexpr std::size_t widest = 60; // a longer cell only shifts its own row
    std::vector<std::size_t> widths(rows.front().size());
    for (const auto& cells : rows) {
        for (std::size_t i = 0; i < cells.size(); ++i) {
            const auto width = width_of(cells[i]);
            widths[i] = std::max(widths[i], width <= widest ? width : 0);
        }
    }
    std::string out;
    for (const auto& cells : rows) {
        for (std::size_t i = 0; i + 1 < cells.size(); ++i) {
            out += std::format("{:{}}  ", cells[i], widths[i]);
        }
        out += cells.back() + '\n';
    }
    return out;
}

std::string age_of(const distlock::party& who) {
    const auto now = std::chrono::floor<std::chrono::seconds>(std::chrono::system_clock::now());
    return who.since ? roughly(now - *who.since) : "?";
}

std::string start_of(const distlock::party& who) { return who.since ? std::format("{:%FT%TZ}", *who.since) : "?"; }

std::string lease(const std::optional<std::chrono::milliseconds>& left) { return left ? roughly(*left) : "endless"; }

std::string holders_of(const distlock::lock_info& lock) {
    return lock.holders.size() == 1 ? name_of(lock.holders.front()) : std::format("{} holders", lock.holders.size());
}

std::string headline(const distlock::lock_info& lock) {
    if (lock.holders.empty()) {
        return lock.remaining ? "released, but kept by --min-hold for " + roughly(*lock.remaining) + " more\n"
                              : "released, without an end\n";
    }
    return "held by " + holders_of(lock) +
           (lock.remaining ? ", for " + roughly(*lock.remaining) + " more unless renewed\n" : ", without an end\n");
}

} // namespace

std::string name_of(const distlock::party& who) {
    return who.owner.empty() ? "an owner without a name" : escaped(who.owner);
}

std::string of(std::span<const distlock::lock_info> locks) {
    std::vector<row> rows{{"KEY", "HELD BY", "FOR", "LEASE", "WAITING"}};
    for (const auto& lock : locks) {
        const bool is_held = !lock.holders.empty();
        const auto waiting = lock.waiters.size();
        rows.push_back({escaped(lock.key), is_held ? holders_of(lock) : "(min-hold)",
                        is_held ? age_of(lock.holders.front()) : "-", lease(lock.remaining),
                        waiting == 0 ? "0"
                                     : std::format("{}, {}for {}", waiting, waiting > 1 ? "the first " : "",
                                                   age_of(lock.waiters.front()))});
    }
    return table(rows);
}

std::string of(const std::optional<distlock::lock_info>& lock) {
    if (!lock) {
        return "free\n";
    }
    std::vector<row> rows{{"ROLE", "WHO", "SINCE", "FOR", "LEASE", "TOKEN"}};
    for (const auto& who : lock->holders) {
        rows.push_back({"holder", name_of(who), start_of(who), age_of(who), lease(who.remaining),
                        has_label(who) ? shown_token(who) : '\'' + shown_token(who) + '\''});
    }
    for (std::size_t place = 0; const auto& who : lock->waiters) {
        rows.push_back({std::format("waiter {}", ++place), name_of(who), start_of(who), age_of(who)});
    }
    return headline(*lock) + (rows.size() > 1 ? table(rows) : "") +
           (lock->fence > 0 ? std::format("fencing number {}\n", lock->fence) : "");
}

} // namespace with_lock::report
