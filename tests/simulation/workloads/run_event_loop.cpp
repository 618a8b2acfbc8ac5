// SPDX-License-Identifier: MIT
#include "simulation/workloads/exclusive_workload.hpp"
#include "simulation/workloads/liveness.hpp"
#include "simulation/workloads/occupancy.hpp"
#include "simulation/workloads/run_lives.hpp"
#include "simulation/world/chance.hpp"
#include "simulation/world/ledger.hpp"
#include "simulation/world/site.hpp"
#include "simulation/world/wire.hpp"
#include "simulation/world/world.hpp"

#include "distlock/asio/waiting_room.hpp"
#include "distlock/engine/wait_limit.hpp"
#include "distlock/redis_lock.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <stop_token>
#include <string>
#include <system_error>
#include <utility>

namespace distlock::simulation {

namespace {

using namespace std::chrono_literals;

/// Runs jobs as fibers.hpp does for an Asio program.
class event_loop {
public:
    /// `most`: how many jobs may wait at the same time.
    event_loop(client& process, std::int64_t most)
        : process_{process} {
        for (; most > 0; --most) {
            workers_.emplace_back(*this);
        }
    }
    event_loop(const event_loop&) = delete;
    event_loop& operator=(const event_loop&) = delete;
    ~event_loop() {
        is_over_ = true;
        wake_idle();
        workers_.clear();
    }

    void start(std::function<void()> job, bool before_others = false) {
        jobs_.insert(before_others ? jobs_.begin() : jobs_.end(), std::move(job));
        wake_idle();
    }

    lease_clock::time_point now() const noexcept { return process_.clock(); }

    using alarm = std::shared_ptr<const std::function<void()>>;
    alarm call_at(lease_clock::time_point when, std::function<void()> what) {
        auto made = std::make_shared<const std::function<void()>>(std::move(what));
        process_.where().at(process_.true_time_of(when), [which = std::weak_ptr{made}] {
            if (const auto it = which.lock()) {
                (*it)();
            }
        });
        return made;
    }

    /// Continues a client's code as soon as the present event is over.
    static void wake(client& whom) {
        whom.where().at(whom.where().now(), [&whom] { whom.wake(); });
    }

private:
    struct worker {
        event_loop& of;
        client* idle = nullptr;
        virtual_clock::thread thread;

        explicit worker(event_loop& its)
            : of{its}
            , thread{[](void* self) -> void* {
                         static_cast<worker*>(self)->live(*client::current());
                         return nullptr;
                     },
                     this} {}
        worker(const worker&) = delete;
        worker& operator=(const worker&) = delete;
        ~worker() { thread.join(); }

        void live(client& me) {
            while (!of.is_over_) {
                if (of.jobs_.empty()) {
                    idle = &me;
                    me.wait(me.clock() + 1s);
                    idle = nullptr;
                    continue;
                }
                const auto job = std::move(of.jobs_.front());
                of.jobs_.pop_front();
                job();
            }
        }
    };

    void wake_idle() {
        for (const auto& each : workers_) {
            if (each.idle != nullptr) {
                wake(*each.idle);
            }
        }
    }

    client& process_;
    bool is_over_ = false;
    std::deque<std::function<void()>> jobs_;
    std::deque<worker> workers_;
};

/// A program with an event loop, in which several coroutines want the same lock, each with its own lock object. They
/// use the same waiting_room as the operations of an Asio program.
class event_driven {
    using connection = basic_hiredis_connection<virtual_clock>;
    using room = detail::waiting_room<event_loop>;
    struct handle : redis_lock<connection, retry::backoff, virtual_clock> {
        using redis_lock::acquire;
        using redis_lock::redis_lock;
    };

public:
    event_driven(client& me, site& to, const lock_options& options)
        : me_{me}
        , options_{options}
        , books_{to.books()}
        , redis_{endpoint{}, in_virtual_time(me, to)} {
        for (auto left = count_; left > 0; --left) {
            coroutines_.emplace_back(*this);
        }
    }

    void live() {
        for (auto& each : coroutines_) {
            threads_.emplace_back(*this, each);
        }
        while (!me_.where().closing()) {
            rest(me_, parameters::s);
            auto& impatient = coroutines_[static_cast<std::size_t>(me_.dice().between(0, count_ - 1))];
            impatient.stopped_at = me_.clock();
            me_.ask([&] { return impatient.stop.request_stop(); });
        }
        threads_.clear();
    }

private:
    struct coroutine : occupancy::member {
        handle lock;
        std::stop_source stop{};
        lease_clock::time_point stopped_at{};

        explicit coroutine(event_driven& home)
            : occupancy::member{home.all_}
            , lock{home.redis_, home.books_.key(), home.options_} {}
    };
    /// Runs a coroutine's code. (Its data has to live until no job uses it any more, also if the process is killed.)
    struct runner {
        event_driven& home;
        coroutine& whose;
        virtual_clock::thread thread;

        runner(event_driven& its, coroutine& one)
            : home{its}
            , whose{one}
            , thread{[](void* self) -> void* {
                         auto& me = *static_cast<runner*>(self);
                         me.home.live_as(me.whose, *client::current());
                         return nullptr;
                     },
                     this} {}
        runner(const runner&) = delete;
        runner& operator=(const runner&) = delete;
        ~runner() { thread.join(); }
    };

    void live_as(coroutine& one, client& me) {
        const auto& drawn = me.where().drawn();
        while (!me.where().closing()) {
            if (acquire(one, me)) {
                rest(me, drawn.longest_hold);
                all_.leaves(one);
                on_loop(me, [&one](const auto& done) {
                    one.lock.unlock();
                    done();
                });
            }
            rest(me, drawn.longest_rest / 2);
        }
    }

    bool acquire(coroutine& one, client& me) {
        one.stop = {};
        const std::chrono::nanoseconds wait{me.dice().scale(parameters::ms, me.where().drawn().longest_wait)};
        const auto limit = me.dice().happens(0.6) ? detail::wait_limit::after(me.clock(), wait) : detail::wait_limit{};
        const auto begun = me.clock();
        const auto got = std::make_shared<bool>(false);
        all_.waits(one);
        on_loop(me, [this, &one, limit, got](const auto& done) {
            const auto ask = [this, &one, got, done](const room::waiter& as, const detail::failure* others) {
                detail::failure met;
                if (others != nullptr) {
                    met = *others;
                } else {
                    *got = one.lock.acquire(as.limit, one.stop.get_token(), met.ec, nullptr);
                }
                if (*got) {
                    const std::string token{me_.ask([&] { return one.lock.token(); })};
                    all_.enters(one, one.lock, [&](const auto& other) {
                        // If the server lost the lock between two grants, either owner may learn of its grant first.
                        const auto epoch = books_.epoch();
                        return me_.clock() < other.valid_until && books_.of(other.token).epoch == epoch &&
                               books_.of(token).epoch == epoch;
                    });
                }
                done();
                return met;
            };
            waiting_.enter(
                std::shared_ptr<room::waiter>{new room::waiter{ask, books_.key(), options_.give_up_after, limit}},
                one.stop.get_token());
        });
        all_.waits_no_more(one);
        auto due = limit.deadline.value_or(lease_clock::time_point::max());
        if (one.stop.stop_requested()) {
            due = std::min(due, std::max(begun, one.stopped_at));
        }
        const auto& drawn = me.where().drawn();
        const auto exchanges = two_exchanges(drawn) + 270ms; // (as in fair_life)
        if (drawn.pauses == 0 && due < me.clock() - exchanges) {
            me_.where().violated(me.name() + " waited " + std::to_string((me.clock() - due) / 1us) + " us too long");
        }
        return *got;
    }

    /// Runs `what` on the loop, and waits until it has invoked the callback that it is given.
    template <class What>
    void on_loop(client& me, What what) {
        const auto is_done = std::make_shared<bool>(false);
        loop_.start([&me, is_done, what] {
            what([&me, is_done] {
                *is_done = true;
                event_loop::wake(me);
            });
        });
        while (!*is_done) {
            me.wait(me.clock() + 1s);
        }
    }

    static void rest(client& me, std::int64_t longest) {
        virtual_clock::sleep_until(me.clock() + std::chrono::nanoseconds{me.dice().scale(parameters::us, longest)}, {});
    }

    client& me_;
    lock_options options_;
    ledger& books_;
    connection redis_;
    occupancy all_{me_};
    const std::int64_t count_ = me_.dice().between(2, 5);
    std::deque<coroutine> coroutines_{};
    room waiting_{loop_};
    event_loop loop_{me_, count_ + 1};
    std::deque<runner> threads_{};
};

result run_event_loop(const parameters& chosen, bool tells) {
    auto drawn = chosen;
    drawn.with_peace_at_times();
    chance dice{drawn.seed, "event loop"};
    drawn.clients = static_cast<int>(dice.between(1, 3));
    drawn.kills_old_connections = true;
    world where{drawn, tells};
    ledger books{where, "lock", drawn.ttl};
    books.has_a_queue = true;
    site to{where, books};
    const lock_options options{.ttl = std::chrono::milliseconds{drawn.ttl / parameters::ms}, .give_up_after = 3s};
    const auto life = [&](client& me) { event_driven{me, to, options}.live(); };
    site* const only[] = {&to};
    liveness soon{where, only};
    const auto longest_pause = 1100 * parameters::ms; // as for fair_lock
    return run_exclusive_lives(where, to, longest_pause, life, [&] { soon.check(); });
}

const registered_workload event_loop_workload{{"event_loop", run_event_loop}};

} // namespace

} // namespace distlock::simulation
