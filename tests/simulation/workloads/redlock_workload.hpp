// SPDX-License-Identifier: MIT
#pragma once

#include "simulation/world/chance.hpp"
#include "simulation/world/ledger.hpp"
#include "simulation/world/site.hpp"
#include "simulation/world/world.hpp"

#include "distlock/error.hpp"
#include "distlock/outcome.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <deque>
#include <iterator>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

/// A quorum of independent masters. No single server knows who owns the lock, so the checks use what the clients say: at most
/// one owns it, fencing numbers only grow, a lock that was not granted is taken back everywhere, and a free lock does not stay
/// free while somebody waits. One master may lose its data, and then stays away for longer than the ttl. Masters that lose keys
/// and do not stay away (evictions, failovers, clocks that step) break exclusion, as README says. Then only a client with a
/// majority of unbroken grants is the sole owner, and the numbers tell the others apart.
namespace distlock::simulation {

/// The masters, each with a ledger of what really happened to each token there.
struct masters_of_a_quorum {
    masters_of_a_quorum(world& where, int number, std::string_view key, std::int64_t clocks_apart_us)
        : all_keep_or_stay_away{where.drawn().evictions + where.drawn().failovers + where.drawn().steps == 0} {
        for (int i = 0; i < number; ++i) {
            auto& book = books.emplace_back(where, std::string{key}, where.drawn().ttl);
            book.may_rejoin = true;
            sites.push_back(&own_sites.emplace_back(where, book, i + 1, i * clocks_apart_us));
        }
    }

    /// True if most masters still hold this token by a grant that no fault has broken since.
    bool is_unbroken(std::string_view token) const {
        const auto kept = std::ranges::count_if(books, [&](const ledger& each) {
            const auto fate = each.of(token);
            return fate.granted && fate.ended == ledger::end::none && fate.epoch == each.epoch();
        });
        return kept > std::ssize(books) / 2;
    }
    /// When a client first asked for the lock under this token at any master.
    std::int64_t asked_at(std::string_view token) const {
        auto first = INT64_MAX;
        for (const auto& each : books) {
            const auto fate = each.of(token);
            first = fate.asked_at < 0 ? first : std::min(first, fate.asked_at);
        }
        return first;
    }
    std::uint64_t highest_number_before(std::int64_t when) const {
        std::uint64_t highest = 0;
        for (const auto& each : numbers) {
            highest = each.told_at < when ? std::max(highest, each.number) : highest;
        }
        return highest;
    }

    struct told {
        std::int64_t told_at;
        std::uint64_t number;
    };

    bool all_keep_or_stay_away;
    std::deque<ledger> books;
    std::deque<site> own_sites;
    std::vector<site*> sites;
    std::vector<told> numbers;
    std::int64_t free_since = 0; // according to the clients
};

/// Whether leases are handed over in this run. One that cannot be adopted stays until it expires, and so does a lost release whose connection is not
/// used any more. Runs that check liveness would take that for a mistake.
inline bool hands_over(const parameters& drawn) { return drawn.peace_at >= drawn.length && !drawn.is_calm(); }

template <class Lock>
class redlock_life {
public:
    /// `other` has connections of its own, so its commands can overtake those of `lock`.
    redlock_life(client& me, masters_of_a_quorum& to, Lock& lock, Lock& other, bool fenced)
        : me_{me}
        , to_{to}
        , lock_{&lock}
        , other_{&other}
        , fenced_{fenced} {}

    void live() {
        me_.held_token = [this] { return lock_->owns_lock() ? lock_->token() : std::string_view{}; };
        me_.lease_left = [this] { return lock_->remaining(); };
        while (!me_.where().closing()) {
            if (acquire() && hold()) {
                give_back();
            }
            rest(me_.where().drawn().longest_rest);
        }
        me_.held_token = nullptr;
    }

private:
    void rest(std::int64_t longest) {
        const auto wake = me_.clock() + std::chrono::nanoseconds{me_.dice().between(100'000, longest)};
        virtual_clock::sleep_until(wake, {});
    }

    bool acquire() {
        const auto begun = me_.where().now();
        const auto paused = me_.paused_for();
        std::error_code ec;
        bool got = false;
        switch (me_.dice().between(0, 2)) {
        case 0:
            got = lock_->try_lock(ec);
            break;
        case 1: {
            const std::chrono::nanoseconds wait{me_.dice().scale(parameters::ms, me_.where().drawn().longest_wait)};
            me_.waits_since = begun;
            got = lock_->try_lock_for(wait, ec);
            break;
        }
        default:
            me_.waits_since = begun;
            lock_->lock(ec);
            got = !ec;
        }
        me_.waits_since.reset();
        if (me_.where().tells()) {
            me_.where().tell(me_.name(), got  ? "has it, token " + std::string{lock_->token().substr(0, 8)} +
                                                    ", number " + (fenced_ ? std::to_string(lock_->fence()) : "0")
                                         : ec ? "failed: " + lock_->last_error()
                                              : "found it busy");
        }
        const bool owns = got && me_.ask([&] { return lock_->owns_lock(); });
        if (got && !owns && paused == me_.paused_for()) {
            me_.where().violated(me_.name() + " was given a lease with nothing left");
        }
        if (owns && fenced_) {
            // (If two clients may own the lock, the one that asked first may get its reply last.)
            const auto before =
                to_.highest_number_before(to_.all_keep_or_stay_away ? INT64_MAX : to_.asked_at(lock_->token()));
            if (lock_->fence() <= before) {
                me_.where().violated("the number " + std::to_string(lock_->fence()) + " is not above " +
                                     std::to_string(before));
            }
            to_.numbers.push_back({me_.where().now(), lock_->fence()});
        }
        if (!got && !ec) {
            check_nothing_left(begun);
        }
        return got;
    }

    /// In runs without faults, a call that found the lock busy leaves no token at any master once the messages under way have
    /// arrived.
    void check_nothing_left(std::int64_t begun) {
        const auto& drawn = me_.where().drawn();
        if (!drawn.is_calm()) {
            return;
        }
        virtual_clock::sleep_until(me_.clock() + std::chrono::nanoseconds{12 * drawn.longest_trip}, {});
        for (std::size_t i = 0; i < to_.sites.size(); ++i) {
            auto* const up = to_.sites[i]->serving();
            const auto fate = to_.books[i].of(up == nullptr ? std::string_view{} : to_.books[i].live(*up));
            if (fate.owner == me_.number() && fate.asked_at >= begun) {
                me_.where().violated(me_.name() + " found it busy and left its token at master " + std::to_string(i));
            }
        }
    }

    /// Returns false if there is nothing left to release.
    bool hold() {
        const auto& drawn = me_.where().drawn();
        rest(drawn.longest_hold);
        for (auto rounds = drawn.extends ? me_.dice().between(0, 4) : 0; rounds > 0; --rounds) {
            extend();
            if (hands_over(drawn) && me_.dice().happens(0.5)) {
                if (!hand_over()) {
                    return false;
                }
                rest(drawn.ttl / 2); // long enough for delayed commands
            }
            rest(std::min(drawn.longest_hold, drawn.ttl / 3));
        }
        return true;
    }

    void extend() {
        const auto longest = me_.where().drawn().ttl / parameters::ms;
        const std::chrono::milliseconds other_ttl{me_.dice().between(longest / 8 + 1, longest / 2 + 1)};
        const bool was_lost = me_.ask([&] { return lock_->lost() != loss_reason::none; });
        std::error_code ec;
        if ((me_.dice().happens(0.5) ? lock_->extend(other_ttl, ec) : lock_->extend(ec)) && was_lost) {
            me_.where().violated(me_.name() + " extended what it had lost");
        }
    }

    /// Returns false if the other lock object was given the token, and could not adopt it.
    bool hand_over() {
        std::error_code ec;
        const auto token = lock_->detach(ec);
        if (token.empty()) {
            return true;
        }
        me_.where().tell(me_.name(), "hands over " + token.substr(0, 8));
        std::swap(lock_, other_);
        const auto number = fenced_ ? other_->fence() : 0;
        if (!lock_->adopt(token, ec)) {
            return false;
        }
        if (fenced_ && to_.all_keep_or_stay_away && lock_->fence() < number) {
            me_.where().violated(me_.name() + " took over a lease, and got a lower number");
        }
        return true;
    }

    void give_back() {
        if (me_.dice().happens(0.5)) {
            std::error_code ec;
            lock_->release(ec);
        } else {
            lock_->unlock();
        }
        if (!me_.is_killed() && me_.ask([&] { return lock_->owns_lock(); })) {
            me_.where().violated(me_.name() + " owns what it gave back");
        }
    }

    client& me_;
    masters_of_a_quorum& to_;
    Lock* lock_;
    Lock* other_;
    bool fenced_;
};

/// Checks that no master cuts a key shorter than its owner counts on. Two owners would need a second fault at the same time, so check_quorum()
/// alone hardly ever finds that.
class expiries {
public:
    expiries(const world& where, masters_of_a_quorum& to)
        : where_{where}
        , to_{to}
        , seen_(to.sites.size()) {}

    void check() {
        for (std::size_t i = 0; to_.all_keep_or_stay_away && i < seen_.size(); ++i) {
            const auto* const up = to_.sites[i]->serving();
            const auto token = up == nullptr ? std::string_view{} : to_.books[i].live(*up);
            const auto expires_ms = token.empty() ? 0 : up->peek(to_.books[i].key())->expires;
            if (token == seen_[i].token && expires_ms < seen_[i].expires_ms &&
                std::chrono::milliseconds{expires_ms + 1 - up->now_us() / 1000} < counted_on(token)) {
                where_.violated("master " + std::to_string(i) + " cuts the owner's lease short");
            }
            seen_[i].token = token;
            seen_[i].expires_ms = expires_ms;
        }
    }

private:
    struct key {
        std::string token;
        std::int64_t expires_ms = 0;
    };

    lease_clock::duration counted_on(std::string_view token) const {
        for (const auto& each : where_.clients()) {
            if (each->held_token && each->ask(each->held_token) == token) {
                return each->ask(each->lease_left);
            }
        }
        return {};
    }

    const world& where_;
    masters_of_a_quorum& to_;
    std::vector<key> seen_; // by master
};

/// At most one client claims to own the lock. In runs without faults, a waiting client soon gets it. (Contenders may split the
/// votes several times.)
inline void check_quorum(world& where, masters_of_a_quorum& to) {
    const auto& drawn = where.drawn();
    const client* owner = nullptr;
    for (const auto& each : where.clients()) {
        const auto token = each->held_token ? each->ask(each->held_token) : std::string_view{};
        if (token.empty() || !(to.all_keep_or_stay_away || to.is_unbroken(token))) {
            continue;
        }
        if (owner != nullptr) {
            where.violated(owner->name() + " and " + each->name() + " own the lock");
        }
        owner = each.get();
        to.free_since = where.now();
    }
    if (owner != nullptr || !drawn.is_calm()) {
        return;
    }
    for (const auto& each : where.clients()) {
        if (each->waits_since && where.now() - std::max(to.free_since, *each->waits_since) > 3 * parameters::s / 2) {
            where.violated(each->name() + " waits for a lock that is free");
        }
    }
}

} // namespace distlock::simulation
