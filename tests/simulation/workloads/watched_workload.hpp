// SPDX-License-Identifier: MIT
#pragma once

#include "simulation/workloads/exclusive_workload.hpp"

#include "distlock/observer.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

/// What the engine adds to every lock: renewal by a watchdog, notices of a loss, fencing numbers and hand-over.
///
/// Clients live like those of the exclusive lock. In addition, they hold for longer than a lease lasts, work on a resource
/// that checks the numbers, and hand leases over to a second handle or to another client.
namespace distlock::simulation {

/// Something outside of Redis that a lock guards: a value to which every client adds. Refuses reads and writes with a
/// number below the highest that it has seen.
class fenced_resource {
public:
    std::optional<std::int64_t> read(std::uint64_t number) {
        return admits(number) ? std::optional{value_} : std::nullopt;
    }
    bool write(std::uint64_t number, std::int64_t next) {
        if (!admits(number)) {
            return false;
        }
        value_ = next;
        ++writes_;
        return true;
    }
    bool has_lost_an_update() const noexcept { return value_ != writes_; }

private:
    bool admits(std::uint64_t number) {
        highest_ = std::max(highest_, number);
        return number == highest_;
    }

    std::uint64_t highest_ = 0;
    std::int64_t value_ = 0;
    std::int64_t writes_ = 0;
};

/// Where a client leaves a lease for another client.
struct mailbox {
    std::string token;
    std::uint64_t number = 0;
};

/// May lock again at once when it is notified of a loss, if that happens on the client's own thread.
template <class Lock>
class relocking_observer final : public observer {
public:
    explicit relocking_observer(client& me)
        : me_{me} {}

    void lost(std::string_view /*key*/, loss_reason /*why*/) override {
        if (lock != nullptr && client::current() == &me_ && !me_.is_asked() && me_.dice().happens(0.5)) {
            std::error_code ec;
            const bool again = lock->try_lock(ec);
            me_.where().tell(me_.name(), again ? "has locked again" : "cannot lock again");
        }
    }

    Lock* lock = nullptr;

private:
    client& me_;
};

template <class Lock>
class watched_life final : public exclusive_life<Lock> {
    using base = exclusive_life<Lock>;
    using base::books_;
    using base::lock_;
    using base::me_;

public:
    /// `bounded`: max_hold limits the hold.
    watched_life(client& me, site& to, Lock& lock, Lock& second, bool bounded, fenced_resource& resource, mailbox& post)
        : base{me, to, lock}
        , other_{&second}
        , bounded_{bounded}
        , resource_{resource}
        , post_{post} {}

private:
    bool hold() override {
        begin_hold();
        const auto& drawn = me_.where().drawn();
        const auto longest = std::min(4 * drawn.ttl, 2 * parameters::s);
        for (auto parts = me_.dice().between(1, 4); parts > 0; --parts) {
            work();
            this->rest(std::max(longest / parts, 200 * parameters::us));
            check_loss();
        }
        if (me_.dice().happens(0.4)) {
            // (The watchdog does not look after the lease while extend() runs.)
            const auto watched = std::exchange(me_.ought_to_know, nullptr);
            extended_ = true; // perhaps to a very short ttl
            this->extend_at_times();
            me_.ought_to_know = watched;
            this->rest(longest); // the client does not ask, so it has to be notified
            check_loss();
        }
        if (me_.dice().happens(0.3)) {
            return hand_over();
        }
        end_hold();
        return true;
    }

    /// A watchdog may be paused while it holds its mutex.
    bool may_be_held_up() const override { return me_.where().drawn().pauses > 0; }

    void between_holds() override {
        if (!post_.token.empty() && me_.dice().happens(0.5)) {
            const auto taken = std::exchange(post_, {});
            if (adopt(*lock_, taken.token, taken.number) && hold()) {
                this->give_back();
            }
        }
    }

    void begin_hold() {
        lost_before_ = false;
        extended_ = false;
        told_ = me_.ask([&] { return lock_->stop_token(); });
        // Like owns_lock(), which we cannot call here: it would detect the loss itself, and hide a missing
        // notification. The 1 ms below gives the watchdog's thread time to wake up.
        me_.held_token = [this] {
            return !told_.stop_requested() && me_.clock() < lock_->valid_until() ? lock_->token() : std::string_view{};
        };
        me_.ought_to_know = [this] {
            return lock_->valid_until() + std::chrono::milliseconds{1} < me_.clock() && !told_.stop_requested();
        };
    }

    void end_hold() {
        me_.ought_to_know = nullptr;
        me_.held_token = [this] { return lock_->owns_lock() ? lock_->token() : std::string_view{}; };
    }

    void work() {
        const auto number = number_of(*lock_);
        if (number == 0 || !me_.ask([&] { return lock_->owns_lock(); })) {
            return;
        }
        const auto found = resource_.read(number);
        this->rest(2 * parameters::ms);
        if (found && resource_.write(number, *found + 1)) {
            this->say("writes under " + std::to_string(number));
        }
        if (resource_.has_lost_an_update() && !books_.numbers_are_void()) {
            me_.where().violated("an update of the fenced resource is lost");
        }
    }

    void check_loss() {
        const auto why = me_.ask([&] { return lock_->lost(); });
        if (lost_before_ && why == loss_reason::none) {
            me_.where().violated(me_.name() + " has again what was lost");
        }
        lost_before_ = why != loss_reason::none;
        const auto& drawn = me_.where().drawn();
        if (lost_before_ && !bounded_ && !extended_ && drawn.is_calm() && drawn.ttl > 20 * drawn.longest_trip) {
            me_.where().violated(me_.name() + " was not renewed, although nothing went wrong");
        }
        const bool before_its_time = me_.clock() < lock_->valid_until();
        const auto fate = books_.of(lock_->token());
        const bool by_a_reply = why == loss_reason::taken || (why == loss_reason::expired && before_its_time);
        if (by_a_reply && fate.granted && fate.ended == ledger::end::none && fate.epoch == books_.epoch()) {
            me_.where().violated(me_.name() + " was told of a loss that never was");
        }
        if (why != loss_reason::none && !told_.stop_requested()) {
            me_.where().violated(me_.name() + " has a stop_token that does not stop");
        }
    }

    bool hand_over() {
        std::error_code ec;
        end_hold(); // from here on, the client itself handles the lease
        auto token = lock_->detach(ec);
        const auto number = number_of(*lock_); // (after the notice of a loss, the client may have locked again)
        if (token.empty()) {
            return !lock_->token().empty(); // lost; there may be a new hold to release
        }
        if (me_.ask([&] { return lock_->owns_lock(); })) {
            me_.where().violated(me_.name() + " owns what it handed over");
        }
        this->say("hands over " + token.substr(0, 8));
        if (me_.dice().happens(0.5)) {
            post_ = {std::move(token), number};
            return false;
        }
        std::swap(lock_, other_);
        if (!adopt(*lock_, token, number)) {
            return false;
        }
        begin_hold();
        work();
        this->rest(me_.where().drawn().longest_hold);
        check_loss();
        end_hold();
        return true;
    }

    bool adopt(Lock& by, const std::string& token, std::uint64_t number) {
        const auto paused = me_.paused_for();
        std::error_code ec;
        books_.handed_over(token, me_.number());
        const bool got = by.adopt(token, ec);
        this->say(got ? "takes over" : "does not take over");
        if (got && !me_.ask([&] { return by.owns_lock(); }) && paused == me_.paused_for()) {
            me_.where().violated(me_.name() + " took over a lease with nothing left");
        }
        if (got && number_of(by) != number && books_.of(token).epoch == books_.epoch()) {
            me_.where().violated(me_.name() + " took over a lease, and got another number");
        }
        return got;
    }

    Lock* other_;
    bool bounded_;
    fenced_resource& resource_;
    mailbox& post_;
    std::stop_token told_;
    bool lost_before_ = false;
    bool extended_ = false;
};

/// Unless clients are paused, a loss is reported as soon as the lease has expired by the local clock.
inline void check_told(world& where) {
    if (where.drawn().pauses > 0) {
        return;
    }
    for (const auto& each : where.clients()) {
        if (each->ought_to_know && each->ask(each->ought_to_know)) {
            where.violated(each->name() + " has not been told that its lease is over");
        }
    }
}

} // namespace distlock::simulation
