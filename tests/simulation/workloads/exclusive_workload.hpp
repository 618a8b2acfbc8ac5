// SPDX-License-Identifier: MIT
#pragma once

#include "simulation/world/ledger.hpp"
#include "simulation/world/site.hpp"
#include "simulation/world/wire.hpp"
#include "simulation/world/world.hpp"

#include "distlock/error.hpp"
#include "distlock/outcome.hpp"
#include "distlock/retry.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <system_error>
#include <utility>

/// The simulation of the exclusive lock: what its clients do, and what the lock may report to them.
///
/// To add a lock, write a file like this one, with clients' lives (code that uses the lock and checks every answer) and the invariants over
/// all clients, and a file run_<lock>.cpp that registers it.
namespace distlock::simulation {

/// How long a wait may outlast its deadline: one attempt and its clean-up, with more time if replies may be late.
inline std::chrono::nanoseconds two_exchanges(const parameters& drawn) {
    return std::chrono::milliseconds{drawn.is_calm() ? 101 : 1201};
}

/// How much later a call may end because of `replicas` (failures.md). That includes eight round trips, and after a lost packet a lock may
/// take one to be 0.3 s.
inline std::chrono::nanoseconds for_replicas(const parameters& drawn) {
    return std::chrono::seconds{!drawn.waits_for_replica ? 0 : drawn.is_calm() ? 1 : 3};
}

/// Returns the lock's fencing number, or 0 if it has none.
template <class Lock>
std::uint64_t number_of(const Lock& lock) {
    try {
        return lock.fence();
    } catch (const std::system_error&) {
        return 0;
    }
}

/// The life of one client: it locks, holds, extends, releases and rests in a loop, and varies how it does each step.
template <class Lock>
class exclusive_life {
public:
    exclusive_life(client& me, site& to, Lock& lock)
        : me_{me}
        , site_{to}
        , books_{to.books()}
        , lock_{&lock}
        , late_{for_replicas(me.where().drawn())} {}
    virtual ~exclusive_life() = default;
    exclusive_life(const exclusive_life&) = delete;
    exclusive_life& operator=(const exclusive_life&) = delete;

    void live() {
        me_.held_token = [this] { return lock_->owns_lock() ? lock_->token() : std::string_view{}; };
        me_.where().tell(me_.name(), "lives");
        while (!me_.where().closing()) {
            if (acquire() && hold()) {
                give_back();
            }
            after_hold();
            rest(me_.where().drawn().longest_rest);
            between_holds();
        }
        me_.held_token = nullptr;
    }

protected:
    using milliseconds = std::chrono::milliseconds;

    // Locks with more features override these.

    /// Returns false if there is nothing left to release.
    virtual bool hold() {
        extend_at_times();
        return true;
    }
    virtual void after_hold() {}
    virtual void between_holds() {}
    /// A stop token that may end a wait early.
    virtual std::stop_token patience() { return {}; }
    /// True if the client may be held up by something that paused_for() does not show.
    virtual bool may_be_held_up() const { return false; }

    std::string token() const { return std::string{lock_->token()}; }
    void say(const std::string& what) const { me_.where().tell(me_.name(), what); }

    void rest(std::int64_t longest) {
        const auto wake = me_.clock() + std::chrono::nanoseconds{me_.dice().between(100'000, longest)};
        virtual_clock::sleep_until(wake, {});
    }

    bool acquire() {
        const auto begun = me_.clock();
        const auto paused = me_.paused_for();
        call_begun_ = me_.where().now();
        std::error_code ec;
        bool got = false;
        std::chrono::nanoseconds bound = std::chrono::seconds{3600};
        const auto exchanges = two_exchanges(me_.where().drawn()) + late_;
        switch (me_.dice().between(0, 3)) {
        case 0:
            got = lock_->try_lock(ec);
            if (!got && !ec && books_.free_since().value_or(call_begun_) < call_begun_ && !books_.has_a_queue) {
                me_.where().violated(me_.name() + " found it busy, although it was free all the time");
            }
            break;
        case 1:
        case 2: {
            const std::chrono::nanoseconds wait{me_.dice().scale(parameters::ms, me_.where().drawn().longest_wait)};
            me_.waits_since = call_begun_;
            got = lock_->try_lock_for(wait, patience(), ec);
            bound = wait + exchanges;
            break;
        }
        default:
            me_.waits_since = call_begun_;
            lock_->lock(patience(), ec);
            got = !ec;
            if (ec == errc::refused || ec == errc::unreachable || ec == errc::unknown_outcome) {
                say("lock() gives up");
            }
        }
        me_.waits_since.reset();
        const auto took = me_.clock() - begun - std::chrono::nanoseconds{me_.paused_for() - paused};
        if (took > bound && !may_be_held_up()) {
            me_.where().violated(me_.name() + " waited " + std::to_string(took.count() / 1000) + " us, " +
                                 std::to_string((took - bound).count() / 1000) + " too long");
        }
        if (me_.where().tells()) {
            say(got ? "has it, token " + token().substr(0, 8) : ec ? "failed: " + ec.message() : "found it busy");
        }
        check_acquired(got, ec, paused != me_.paused_for());
        return got;
    }

    void check_acquired(bool got, std::error_code ec, bool was_paused) {
        if (got && ec) {
            me_.where().violated("granted with an error");
        }
        if (got) {
            const auto fate = books_.of(lock_->token());
            if (!fate.granted || fate.owner != me_.number()) {
                me_.where().violated(me_.name() + " was told of a grant that never was");
            }
            const bool has_some_left = me_.ask([&] { return lock_->owns_lock(); });
            if (!has_some_left && !was_paused && !may_be_held_up()) {
                me_.where().violated(me_.name() + " was given a lease with nothing left");
            }
            return;
        }
        // If the lock was busy, or the command was refused or not sent, none of our tokens may remain on the server.
        // After an unknown outcome, one may.
        if (!ec || ec == errc::refused || ec == errc::unreachable) {
            check_nothing_left("gave up");
        }
    }

    void check_nothing_left(const char* when) {
        if (auto* const up = site_.serving()) {
            const auto fate = books_.of(books_.live(*up));
            // (An earlier hold's release may still have an unknown outcome. That was reported then, and is not this call's fault.)
            const bool of_this_call = fate.owner == me_.number() && fate.sent_at >= call_begun_;
            // (After its clock has stepped back, the server keeps a key for longer than the ttl, but a clean-up is tried only for one ttl.)
            const auto& drawn = me_.where().drawn();
            const bool outlived = drawn.steps > 0 && me_.where().now() - fate.asked_at > drawn.ttl;
            // (A client that may not leave the queue, or cannot because the server has forgotten the script, is called once more. That
            // reserves the lock for a second at most.)
            const bool may_stay = books_.has_a_queue && drawn.refusals + drawn.crashes + drawn.script_flushes > 0;
            if (of_this_call && !fate.late && !outlived && !may_stay && fate.epoch == books_.epoch()) {
                me_.where().violated(me_.name() + ' ' + when + " and left its token behind");
            }
        }
    }

    void extend_at_times() {
        const auto& drawn = me_.where().drawn();
        rest(drawn.longest_hold);
        if (!drawn.extends) {
            return;
        }
        for (auto rounds = me_.dice().between(0, 6); rounds > 0; --rounds) {
            std::error_code ec;
            const milliseconds ttl{std::max<std::int64_t>(1, drawn.ttl / parameters::ms / me_.dice().between(1, 6))};
            const auto token_before = token();
            const bool was_lost = me_.ask([&] { return lock_->lost() != loss_reason::none; });
            const bool kept = lock_->extend(ttl, ec);
            say(kept ? "extended" : ec ? "could not extend: " + ec.message() : "extended in vain");
            if (kept && (was_lost || !books_.of(token_before).granted)) {
                me_.where().violated(me_.name() + " extended what it had lost");
            }
            rest(std::min(drawn.longest_hold, drawn.ttl / 6));
        }
        rest(drawn.longest_hold);
    }

    void give_back() {
        const std::string held = token();
        switch (me_.dice().between(0, 3)) {
        case 0: {
            std::error_code ec;
            const auto outcome = lock_->release(ec);
            say("released, outcome " + std::to_string(static_cast<int>(outcome)));
            check_released(held, outcome);
            break;
        }
        case 1:
            lock_->unlock();
            check_released(held, lock_->last_release());
            break;
        default:
            say("unlocks");
            lock_->unlock();
        }
        // (unlock() swallows all exceptions, also the one that kills the client. A client that is notified of a loss may have locked
        // again.)
        if (!me_.is_killed() && me_.ask([&] { return lock_->owns_lock() && lock_->token() == held; })) {
            me_.where().violated(me_.name() + " owns what it gave back");
        }
    }

    void check_released(const std::string& held, release_outcome outcome) {
        const auto fate = books_.of(held);
        if (fate.epoch != books_.epoch() || fate.owner != me_.number() || me_.is_killed()) {
            return; // the server itself has lost or revived keys since
        }
        using end = ledger::end;
        const bool gone = fate.ended != end::none;
        const bool true_word = outcome == release_outcome::unknown    ? true
                               : outcome == release_outcome::released ? gone
                                                                      : gone && fate.ended != end::released;
        if (!true_word) {
            me_.where().violated(me_.name() + " was told of a release that is not what happened: " +
                                 std::to_string(static_cast<int>(outcome)) + ", but " +
                                 std::to_string(static_cast<int>(fate.ended)));
        }
    }

    client& me_;
    site& site_;
    ledger& books_;
    Lock* lock_;
    std::int64_t call_begun_ = 0;
    std::chrono::nanoseconds late_; // added to the time by which a wait may outlast its deadline
};

/// A client that claims to own the lock owns it on the server too, so at most one does. The exception is what a client cannot know: that
/// the server has lost or forgotten the lock (the ledger's epoch).
inline void check_exclusion(world& where, site& to) {
    auto& books = to.books();
    std::string_view owner;
    for (const auto& each : where.clients()) {
        if (!each->held_token) {
            continue;
        }
        const auto token = each->ask(each->held_token);
        if (token.empty() || books.of(token).epoch != books.epoch()) {
            continue;
        }
        if (!owner.empty()) {
            where.violated(each->name() + " is not the only one who owns the lock");
        }
        owner = token;
    }
    if (auto* const up = owner.empty() ? nullptr : to.serving(); up != nullptr && books.live(*up) != owner) {
        where.violated("a client says to own the lock, and the server does not");
    }
}

/// Checks in runs without faults that a lock does not stay free while somebody waits for it, apart from a policy's longest pause and the
/// messages. (With faults, check_nothing_left covers the other half: a lock that no call reports as ours is really free.)
inline void check_progress(world& where, site& to, std::int64_t longest_pause) {
    const auto& drawn = where.drawn();
    const auto free_since = to.books().free_since();
    if (!free_since || !drawn.is_calm()) {
        return;
    }
    for (const auto& each : where.clients()) {
        if (each->waits_since &&
            where.now() - std::max(*free_since, *each->waits_since) > longest_pause + 12 * drawn.longest_trip) {
            where.violated(each->name() + " waits for a lock that is free");
        }
    }
}

} // namespace distlock::simulation
