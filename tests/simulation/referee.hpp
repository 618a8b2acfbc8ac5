// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/registry.hpp"

#include "simulation/ledger.hpp"
#include "simulation/process.hpp"
#include "simulation/site.hpp"
#include "simulation/workloads.hpp"

#include <algorithm>
#include <deque>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

namespace distlock::simulation {

/// What the referee sees of a user.
struct player : engine::claimant {
    enum class doing : std::uint8_t { nothing, waiting, working, releasing };

    player(process& its_home, engine::terms its_kind)
        : home{its_home}
        , kind{std::make_shared<const engine::terms>(std::move(its_kind))} {}

    const std::string& name() const noexcept { return kind->owner; }
    bool is(doing what) const noexcept { return home.is_alive() && state == what; }
    /// Inside, and not beyond the end of the last lease that it knows of.
    bool is_inside() const { return is(doing::working) && current->valid_until() > home.now(); }
    /// What owns_lock() would say, without the effect that asking has.
    bool owns() const { return is_inside() && current->lost() == loss_reason::none; }

    process& home;
    const std::shared_ptr<const engine::terms> kind;
    doing state = doing::nothing;
    instant began{};
    bool has_lost = false;
    std::set<std::size_t> left_masters; ///< that had its key when it began to release

protected:
    ~player() = default;
};

/// Knows what the locks promise, and throws a violation if they break it.
class referee {
public:
    referee(world& all, ledger& book, std::deque<site>& sites)
        : world_{all}
        , ledger_{book}
        , sites_{sites} {
        book.on_script = [this](std::string_view argument) { check_script(argument); };
    }

    void after_event() {
        if (std::exchange(is_at_work_, false)) {
            busy_until_ = std::max(busy_until_, world_.now());
        }
        for (player* const each : players) {
            if (each->is(player::doing::working)) {
                check_owner(*each);
                is_at_work_ = true;
            }
        }
        check_progress();
    }

    void entered(player& who) {
        ++entries;
        const engine::claim& lease = *who.current;
        const bool is_adopted = lease.asked().how == engine::manner::adopt;
        // (After a fault, a late copy of an attempt may have given a released token the key again.)
        require(!is_adopted || world_.sky != weather::calm || ledger_.freed(lease.token()) < needed(who),
                "a released token was adopted");
        ledger_.forget_releases(lease.token());
        for (const auto& key : who.kind->keys) {
            const auto is_kept = [&](const kept_key& each) {
                return each.key == key.lock && each.until > world_.now();
            };
            require(!is_sure() || std::ranges::count_if(kept_, is_kept) < who.kind->room, "a min_hold was not kept");
            if (who.kind->is_fenced) {
                const auto last = std::exchange(fences_[key.lock], lease.fence());
                require(lease.fence() > last || (is_adopted && lease.fence() == last),
                        "a fencing number has not risen");
            }
            site& first = sites_.front();
            require(who.kind->replicas == 0 || !is_sure() ||
                        first.lease_ends(first.replica(), key, lease.token()) > world_.now(),
                    "the replica lacks a lock that it is said to have");
        }
        if (world_.sky == weather::calm && !is_adopted) {
            check_order(who);
        }
    }

    void turned_away(const player& who) {
        const engine::claim& wait = *who.current;
        if (wait.error() != nullptr) {
            require(world_.sky != weather::calm, "a call has failed without a fault");
        } else if (wait.asked().how != engine::manner::adopt) {
            require(ledger_.has_met_rival(who.name(), who.began), "a free lock is said to be busy");
            require(wait.asked().how == engine::manner::once || who.home.now() >= wait.asked().deadline,
                    "a wait has ended early");
        }
    }

    void leaves(player& who) {
        const engine::claim& lease = *who.current;
        who.has_lost = !who.owns();
        who.left_masters.clear();
        for (site& each : sites_) {
            if (each.lease_ends(each.master(), who.kind->keys.front(), lease.token()) > world_.now()) {
                who.left_masters.insert(each.number);
            }
        }
        if (who.owns()) {
            const auto promised = lease.entered_at() + who.kind->min_hold * 98 / 100;
            const bool is_in_time = world_.sky == weather::calm && lease.valid_until() > who.home.now() + 100ms;
            const auto until = is_in_time ? promised : std::min(promised, lease.valid_until());
            std::erase_if(kept_, [this](const kept_key& each) { return each.until <= world_.now(); });
            kept_.push_back({who.kind->keys.front().lock, who.home.in_true_time(until) - 1ms});
        }
        const instant min_hold_ends = who.home.in_true_time(lease.entered_at() + who.kind->min_hold);
        busy_until_ = std::max(busy_until_, min_hold_ends);
        lapses_at_ = min_hold_ends > world_.now() ? std::max(lapses_at_, min_hold_ends) : lapses_at_;
    }

    void released(const player& who) {
        const release_outcome told = who.current->outcome();
        const std::string& token = who.current->token();
        const bool has_freed = ledger_.freed(token) >= needed(who);
        if (!is_sure()) {
            return;
        }
        if (told == release_outcome::released) {
            // A quorum does not wait for its slowest masters.
            const auto had_it = [&](const site& each) {
                return who.left_masters.contains(each.number) ||
                       ledger_.has_freed(token, each, who.kind->keys.front().lock);
            };
            require(has_freed || (sites_.size() > 1 && std::ranges::count_if(sites_, had_it) > std::ssize(sites_) / 2),
                    "a lease that had ended is said to be released");
        } else if (told == release_outcome::unknown) {
            require(world_.sky != weather::calm, "the outcome of a release is unknown without a fault");
        } else {
            // A quorum's lease can run out during its release, whatever a master does that has never answered.
            const bool has_run_out = sites_.size() > 1 && who.current->valid_until() <= who.home.now();
            require(!has_freed || who.has_lost || has_run_out,
                    "a lease that was released is said to have ended before");
        }
    }

    void at_the_end(const std::deque<process>& processes) {
        for (const process& each : processes) {
            require(!each.is_alive() || (each.claims.empty() && each.seats == 0 && each.releases.empty() &&
                                         each.repeated_releases.empty()),
                    "a claim is left in a registry");
        }
        for (site& each : sites_) {
            const database& data = each.data_of(each.master());
            for (const auto& [key, entry] : data.keys) {
                const bool is_counter = key.ends_with(":distlock.fence") && entry.expires != database::for_ever;
                require(is_counter || data.find(key) == nullptr, "a key is left on a server");
            }
        }
    }

    std::vector<player*> players;
    std::uint64_t entries = 0;

private:
    struct kept_key {
        std::string key;
        instant until;
    };

    /// True if no master loses what it has acknowledged.
    bool is_sure() const noexcept { return world_.sky <= weather::rough; }
    std::size_t needed(const player& who) const { return who.kind->keys.size() * (sites_.size() / 2 + 1); }

    static bool wants(const player& who, const std::string& key) {
        return std::ranges::contains(who.kind->keys, key, &protocol::key_names::lock);
    }

    void check_owner(player& who) {
        require(!who.owns() || !who.has_lost, "a lease that was lost is valid again");
        if (!who.owns() && !std::exchange(who.has_lost, true)) {
            // Nobody calls the first in line now, and it takes up to a second to learn of a cut.
            lapses_at_ = std::max(lapses_at_, world_.now() + 1s);
            busy_until_ = std::max(busy_until_, lapses_at_);
        }
        if (!who.is_inside()) {
            require(world_.sky != weather::calm || who.kind->max_hold != milliseconds::max(),
                    "a renewed lease was lost without a fault");
            return;
        }
        require(who.owns() || !is_sure(), "a healthy lease is said to be lost");
        for (const auto& key : who.kind->keys) {
            // After an empty restart, even an owner that ignores its loss stays alone, if its claim can speak.
            const auto counts = [&](const player& one) {
                return wants(one, key.lock) && (world_.sky == weather::forgetful ? one.is_inside() : one.owns());
            };
            const auto together = std::ranges::count_if(players, [&](const player* each) { return counts(*each); });
            require(!counts(who) || together <= who.kind->room, "too many own the lock");
            const instant valid_until = who.home.in_true_time(who.current->valid_until());
            const auto agrees = [&](site& each) {
                return world_.now() < each.forgetful_until ||
                       each.lease_ends(each.master(), key, who.current->token()) >= valid_until;
            };
            require(!who.owns() || std::ranges::count_if(sites_, agrees) > std::ssize(sites_) / 2,
                    "an owner trusts its lease for longer than the servers keep it");
        }
    }

    void check_script(std::string_view argument) {
        const std::string_view name = argument.substr(0, argument.find(' '));
        const player& sender = **std::ranges::find(players, name, &player::name);
        for (const player* const each : players) {
            const bool is_rival = each != &sender && wants(*each, sender.kind->keys.front().lock) &&
                                  std::min(each->kind->room, sender.kind->room) == 1;
            require(!is_sure() || !is_rival || !each->owns(), "a user's script has run during another's lease");
        }
    }

    /// Without faults, nobody enters while one that came clearly earlier still stands in line. Only a plain SET NX
    /// knows no line, so it gets a key that has expired if the first waiter has not asked again yet.
    void check_order(const player& who) {
        const instant clearly = 10 * world_.distance + 5ms;
        if (who.current->asked().begins_with_set && world_.now() < who.began + clearly &&
            who.began < lapses_at_ + 100ms) {
            return;
        }
        const auto& key = who.kind->keys.front();

        for (const player* const each : players) {
            if (each->is(player::doing::waiting) && each->current->asked().how == engine::manner::in_line &&
                each->current->state() == engine::claim::phase::waiting && each->began + clearly < who.began &&
                each->kind->keys.size() == 1 && wants(*each, key.lock)) {
                site& first = sites_.front();
                require(first.lease_ends(first.master(), key, each->current->token()) > world_.now(),
                        "a waiter was overtaken");
            }
        }
    }

    /// A lock that nobody owns goes to a waiter: soon, or after faults within a lease.
    void check_progress() {
        const bool is_calm = world_.sky == weather::calm;
        const instant since = std::max(busy_until_, is_calm ? instant{} : world::faults_end + world::longest_delay);
        const instant allowed = is_calm ? 300ms + 30 * world_.distance : workload::longest_lease + 2s;
        for (const player* const each : players) {
            require(!each->is(player::doing::waiting) || world_.now() < std::max(since, each->began) + allowed,
                    "a waiter does not get a lock that nobody owns");
        }
    }

    world& world_;
    ledger& ledger_;
    std::deque<site>& sites_;
    std::map<std::string, std::uint64_t> fences_;
    std::vector<kept_key> kept_;
    instant busy_until_{};
    instant lapses_at_{}; // until then a key may be missing because it has expired
    bool is_at_work_ = false;
};

} // namespace distlock::simulation
