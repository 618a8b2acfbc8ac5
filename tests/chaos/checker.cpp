// SPDX-License-Identifier: MIT
#include "chaos/checker.hpp"

#include <algorithm>
#include <iterator>
#include <map>
#include <set>
#include <tuple>
#include <utility>

namespace chaos {
namespace {

using namespace std::chrono_literals;

/// How long a client may have to wait for a lock that should be free.
constexpr time promise = 2s;
/// How long clients may need to get back to a server after trouble.
constexpr time recovery = 1s;
/// After a restart, waiters keep quiet for this long.
constexpr time owners_first = 2s;
/// What a waiter that is away costs those behind it.
constexpr time missed_turn = 1s;
/// How long it keeps its place in line, with some margin.
constexpr time place_lasts = 4s;
/// A waiter that was alive this shortly before its turn gets its whole lease.
constexpr time readiness = 50ms;
/// A server that answers later than this counts as away. A shorter delay is put down to a slow machine.
constexpr time away = 100ms;
/// An operation takes at most this many steps. Each may be delayed as much as the slowest reply at that time.
constexpr int steps = 10;

struct interval {
    time from;
    time to;
};

struct ownership {
    event begin; // its `got`
    time end;
};

struct wait {
    int who;
    interval when;
};

struct absence {
    int who;
    interval when;
    time read;       // when the last server has read what the client sent before
    interval traces; // when the servers may still hold a key for that client
};

/// The longest part of `all` that does not overlap any of the others.
interval longest_between(const interval& all, std::vector<interval> others) {
    others.push_back({all.to, all.to});
    std::ranges::sort(others, {}, &interval::from);
    interval longest{all.from, all.from};
    auto from = all.from;
    for (const auto& each : others) {
        const auto to = std::min(each.from, all.to);
        if (to - from > longest.to - longest.from) {
            longest = {from, to};
        }
        from = std::max(from, each.to);
    }
    return longest;
}

/// The history as intervals.
class story {
public:
    story(const std::vector<event>& history, const setting& with) {
        std::ranges::copy_if(history, std::back_inserter(late_), [](const event& e) { return e.what == what::late; });
        for (const auto& each : history) {
            note(each, with);
        }
        for (const auto& [who, since] : asking_) {
            waits.push_back({who.first, {since, history.back().at}});
        }
        // A client may have been stopped on its way back from the call, until its lease was over.
        std::erase_if(owners, [](const ownership& each) { return each.end <= each.begin.at; });
        note_outages((with.servers - 1) / 2);
    }

    std::vector<ownership> owners;
    std::vector<wait> waits;
    std::vector<absence> absences;
    std::vector<interval> outages; // too few servers are up, or have only just come back

    /// How much longer everything may take because the machine was slow during `then`.
    time slowness(const interval& then) const {
        time worst{0};
        for (const auto& each : late_) {
            if (each.until < then.to && each.at > then.from) {
                worst = std::max(worst, std::min(each.at - each.until, away));
            }
        }
        return steps * worst;
    }

private:
    using thread = std::pair<int, int>;

    void note(const event& now, const setting& with) {
        const thread who{now.who, now.thread};
        switch (now.what) {
        case what::asks:
            asking_[who] = now.at;
            break;
        case what::got:
            owning_[who] = owners.size();
            owners.push_back({now, now.until});
            [[fallthrough]];
        case what::gave_up:
            waits.push_back({now.who, {asking_[who], now.at}});
            asking_.erase(who);
            break;
        case what::holds:
            owners[owning_[who]].end = now.until;
            break;
        case what::releases:
            owners[owning_[who]].end = std::min(owners[owning_[who]].end, now.at);
            break;
        case what::away: {
            const auto read = read_at(now.until);
            const auto back = now.at + recovery;
            absences.push_back(
                {now.who, {now.until, back}, read, {now.until, std::min(read + with.ttl_of(now.who), back)}});
            break;
        }
        case what::killed: {
            dead_.insert(now.who);
            const auto read = read_at(now.at);
            absences.push_back({now.who, {now.at, now.at}, read, {now.at, read + with.ttl_of(now.who)}});
            for (auto it = asking_.lower_bound({now.who, 0}); it != asking_.end() && it->first.first == now.who;) {
                waits.push_back({now.who, {it->second, now.at}});
                it = asking_.erase(it);
            }
            break;
        }
        case what::late:
            if (now.at - now.until >= away) {
                downtimes_.push_back({now.who, {now.until, now.at + recovery}});
            }
            break;
        case what::forgot: // nobody speaks up for the lease of a dead owner
            for (const auto& [whose, place] : owning_) {
                if (dead_.contains(whose.first)) {
                    owners[place].end = std::min(owners[place].end, now.until);
                }
            }
            [[fallthrough]];
        case what::restarted:
            downtimes_.push_back({now.who, {now.until, now.at + owners_first + recovery}});
            break;
        case what::left:
            break;
        }
    }

    /// Returns the time by which the servers have read everything that was sent up to `sent`.
    time read_at(time sent) const {
        auto read = sent;
        for (const auto& each : late_) {
            if (each.until <= read && read < each.at) {
                read = each.at;
            }
        }
        return read;
    }

    void note_outages(int bearable) {
        std::vector<std::tuple<time, int, int>> changes;
        for (const auto& [server, when] : downtimes_) {
            changes.insert(changes.end(), {{when.from, server, 1}, {when.to, server, -1}});
        }
        std::ranges::sort(changes);
        std::map<int, int> reasons; // for each server that is down
        time before{};
        for (const auto& [at, server, change] : changes) {
            if (std::ssize(reasons) > bearable) {
                outages.push_back({before, at});
            }
            before = at;
            reasons[server] += change;
            if (reasons[server] == 0) {
                reasons.erase(server);
            }
        }
    }

    std::vector<std::pair<int, interval>> downtimes_;
    std::vector<event> late_;
    std::set<int> dead_;
    std::map<thread, time> asking_;
    std::map<thread, std::size_t> owning_;
};

void check_owners(const story& told, const setting& with, std::vector<violation>& found) {
    std::vector<ownership> inside;
    const event* before = nullptr; // the last owner that had the lock alone
    const auto is_alone = [&](const ownership& each) { return each.begin.fence != 0 || with.together == 1; };
    for (const auto& next : told.owners) {
        std::erase_if(inside, [&](const ownership& each) { return each.end <= next.begin.at; });
        inside.push_back(next);
        if (inside.size() > 1 && std::ranges::any_of(inside, is_alone)) {
            found.push_back({"two own the lock", inside.front().begin.at, next.begin.at});
        } else if (std::ssize(inside) > with.together) {
            found.push_back({"too many share the lock", inside.front().begin.at, next.begin.at});
        }
        if (!is_alone(next) || !with.is_fenced) {
            continue;
        }
        if (before != nullptr) {

            const bool is_same_lease = with.passes_leases_on && next.begin.who == before->who;
            if (next.begin.fence < before->fence || (next.begin.fence == before->fence && !is_same_lease)) {
                found.push_back({"the number does not grow", before->at, next.begin.at});
            }
        }
        before = &next.begin;
    }
}

/// Checks a time in which nobody owned the lock. `owner` was the last one before it.
void check_gap(const story& told, const setting& with, const interval& gap, int owner, std::vector<violation>& found) {
    if (gap.to - gap.from <= promise) {
        return;
    }
    auto excuses = told.outages;
    const auto on_its_way = readiness + 10ms + told.slowness({gap.from - 1s, gap.from});
    interval missed_turns{gap.from, gap.from};
    for (const auto& each : told.absences) {
        // A command that arrived while another client held the lock cannot have acquired it, unless there are several
        // servers or owners.
        if (each.who == owner || each.read >= gap.from - on_its_way || with.servers > 1 || with.together > 1) {
            excuses.push_back(each.traces);
        }
        if (each.when.from < gap.from && gap.from < std::min(each.when.to, each.read + place_lasts)) {
            missed_turns.to += with.threads * missed_turn;
        }
    }
    excuses.push_back(missed_turns);
    for (const auto& wait : told.waits) {
        const interval both{std::max(gap.from, wait.when.from), std::min(gap.to, wait.when.to)};
        if (both.to - both.from <= promise) {
            continue;
        }
        auto all = excuses;
        for (const auto& each : told.absences) {
            if (each.who == wait.who) {
                all.push_back(each.when);
            }
        }
        const auto quiet = longest_between(both, std::move(all));
        if (quiet.to - quiet.from > promise + told.slowness(quiet)) {
            found.push_back({"worker " + std::to_string(wait.who) + " waits for a free lock", gap.from, quiet.to});
            return;
        }
    }
}

void check_leftovers(const story& told, const std::vector<event>& history, std::vector<violation>& found) {
    time allowed{0};
    for (const auto& each : told.absences) {
        allowed = std::max(allowed, each.traces.to + recovery);
    }
    for (const auto& each : history) {
        if (each.what != what::late && each.what != what::left) {
            allowed = std::max(allowed, each.at + promise);
        } else if (each.what == what::left &&
                   (each.until == time{0} || each.at > allowed + told.slowness({allowed, each.at}))) {
            found.push_back({"a key is left behind", each.at, each.at});
            return;
        }
    }
}

} // namespace

std::vector<violation> check(const std::vector<event>& history, const setting& with) {
    std::vector<violation> found;
    if (history.empty()) {
        return found;
    }
    const story told{history, with};
    check_owners(told, with, found);
    interval gap{history.front().at, {}};
    int owner = -1;
    for (const auto& next : told.owners) {
        gap.to = next.begin.at;
        check_gap(told, with, gap, owner, found);
        if (next.end > gap.from) {
            gap.from = next.end;
            owner = next.begin.who;
        }
    }
    gap.to = history.back().at;
    check_gap(told, with, gap, owner, found);
    check_leftovers(told, history, found);
    return found;
}

} // namespace chaos
