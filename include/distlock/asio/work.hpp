// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/fiber_clock.hpp"
#include "distlock/asio/fibers.hpp"
#include "distlock/asio/operation.hpp"
#include "distlock/asio/server.hpp"
#include "distlock/asio/turns.hpp"
#include "distlock/asio/waiting_room.hpp"
#include "distlock/clock.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/detail/message.hpp"
#include "distlock/engine/replica_count.hpp"
#include "distlock/engine/wait_limit.hpp"
#include "distlock/error.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/outcome.hpp"

#include <algorithm>
#include <atomic>
#include <bit>
#include <chrono>
#include <cstdint>
#include <exception>
#include <functional>
#include <memory>
#include <mutex>
#include <stop_token>
#include <string>
#include <system_error>
#include <type_traits>
#include <utility>
#include <vector>

namespace distlock::detail {

/// What the program knows of its lock. It changes only in the program's own calls and handlers, which may outlive the lock's context.
struct asio_view {
    std::uint64_t known = 0;    // the attempt whose lease the program has heard of, and has not released
    std::weak_ptr<void> term{}; // alive while a while_held() uses the lock
    std::string why{};
    std::atomic<std::uint64_t> unlocks{0}; // how often the program has begun to release it
    process_mark process{};

    /// The program does not want the lock any more. Returns the attempt whose lease it has heard of.
    std::uint64_t forget() noexcept {
        ++unlocks;
        return std::exchange(known, 0);
    }
};

class asio_term; // see while_held.hpp

/// A lock and the data that its operations share.
template <class Lock>
struct asio_state {
    struct engine : Lock {
        using Lock::acquire;
        using Lock::extend_unless_stopped;
        using Lock::give_back;
        using Lock::latest_answer;
        using Lock::Lock;
        using Lock::longest_stay;
        using Lock::unlock_without_waiting;
        using typename Lock::connection_type;
    };
    using server_type = asio_server<typename engine::connection_type>;

    /// `options` are the last argument of the lock's constructor, after `what`.
    template <class... What>
    asio_state(std::shared_ptr<server_type> over, bool is_for_several, const lock_options& options, What... what)
        : server{std::move(over)}
        , is_shared{is_for_several}
        , gives_up_after{options.give_up_after}
        , asks_for{kind_of(options, (std::is_same_v<What, std::vector<std::string>> || ...))}
        , keys{(text_of(what) + ...) + (options.fenced ? " and their counters" : "")}
        , lock{server->conn, std::move(what)..., options} {
        asks_for += lock.key();
        if (options.replicas > 0) { // the server drops the releases behind a WAIT if their connection is closed
            server->on->prolong_farewell(std::clamp(longest_count(options), longest_blocking, longest_backlog));
        }
    }

    /// Only locks of one kind wait behind each other, because the others may get a lock that these cannot: a ttl can be shorter than the way to the
    /// server, a replica_timeout shorter than the way to the replicas, and a cluster refuses several keys while it moves their slot.
    static std::string kind_of(const lock_options& options, bool has_several_keys) {
        constexpr std::chrono::milliseconds always_enough{2048};
        const auto about_ttl = std::bit_floor(static_cast<unsigned>(std::min(options.ttl, always_enough).count()));
        const auto replica_timeout = options.replicas > 0 ? options.replica_timeout.count() : 0;
        return text_of(options.replicas) + text_of(replica_timeout) + text_of(options.give_up_after.count()) +
               text_of(about_ttl) + (has_several_keys ? '+' : ' ');
    }

    static std::string text_of(std::int64_t number) { return ' ' + std::to_string(number); }
    static std::string text_of(const std::string& key) { return text_of(std::ssize(key)) + ' ' + key; }
    static std::string text_of(const std::vector<std::string>& keys) {
        std::string all;
        for (const auto& each : keys) {
            all += text_of(each);
        }
        return all;
    }

    const std::shared_ptr<server_type> server;
    const bool is_shared; // several owners can hold the lock at once
    const std::chrono::milliseconds gives_up_after;
    std::string asks_for;   // its kind, and the first key
    const std::string keys; // all of them
    engine lock;
    turns turn{*server->on};
    fiber_clock::monitor lease{};           // notified when the lease is released or its end changes
    std::atomic<std::uint64_t> attempts{0}; // the last one has the present lease, if there is one
    std::stop_source gone{};                // stopped when the program destroys its lock object
    const std::shared_ptr<asio_view> seen = std::make_shared<asio_view>();
};

/// What the operations of an Asio lock do on fibers.
template <class Lock>
struct asio_work {
    using state = asio_state<Lock>;
    using handle = std::shared_ptr<state>;
    template <class... Results>
    using started = std::shared_ptr<operation<Results...>>;
    /// Runs on a fiber when it has the turn. Ends the turn, and finishes the operation that it is given. The type does not depend on the completion
    /// token, so that it is compiled only once.
    template <class... Results>
    using body = std::function<void(const handle&, const started<Results...>&)>;

    template <class... Results>
    static void begin(const handle& its, const started<Results...>& op, const body<Results...>& what) {
        if (its->server->on->is_parents()) {
            const auto show = [seen = its->seen, key = its->lock.key()](bool /*is_unwanted*/) {
                seen->why = in_quotes(key) + ": a forked child has to make its own asio_pool";
                return true;
            };
            op->finish(errc::invalid_argument, show, Results{}...);
            return;
        }
        op->unlocks_before = its->seen->unlocks;
        // A forked child has to cancel it even if no fiber has begun it. But the handler must not be destroyed inside the program's call.
        if (!its->server->on->is_over()) {
            op->end_with_context();
        }
        its->server->on->start([its, op, what] {
            op->end_with(its->gone.get_token());
            op->end_with_context();
            its->turn.take([its, op, what] { what(its, op); });
        });
    }

    template <class... Results>
    static body<Results...> acquiring(const wait_limit& limit) {
        return [limit](const handle& its, const started<Results...>& op) {
            using waiter = waiting_room<fibers>::waiter;
            const auto ask = [its, op](const waiter& me, const failure* others) {
                const auto work = [&](std::error_code& ec) {
                    if (!its->lock.owns_lock()) {
                        ++its->attempts;
                    }
                    const bool is_ours = others == nullptr && its->lock.acquire(me.limit, op->stop(), ec, nullptr);
                    if (is_ours && op->stop().stop_requested()) { // cancelled meanwhile
                        its->lock.give_back();
                    }
                    return is_ours;
                };
                return conclude<Results...>(its, *op, work, others);
            };
            const auto me = std::make_shared<waiter>(ask, its->asks_for, its->gives_up_after, limit, its->keys);
            // Owners that can share the lock ask the server at once, and do not wait for each other's answers. Nor does the owner itself
            // wait for its error, because the others wait for the owner.
            if (limit.waits && limit.is_valid() && !limit.shares && !its->is_shared && !its->lock.owns_lock()) {
                // The key of a lost lease may live on, and those in front would wait for it.
                its->lock.unlock_without_waiting();
                its->server->waiting.enter(me, op->stop());
            } else {
                ask(*me, nullptr);
            }
        };
    }

    static body<release_outcome> releasing(state& the_lock) {
        return [known = the_lock.seen->forget()](const handle& its, const started<release_outcome>& op) {
            conclude<release_outcome>(its, *op, [&its, known](std::error_code& ec) {
                if (its->attempts != known) {
                    its->lock.give_back(); // release() below returns its outcome
                }
                const auto outcome = its->lock.release(ec);
                its->lease.notify_all();
                return outcome;
            });
        };
    }

    static body<bool> extending(std::chrono::milliseconds ttl) {
        return [ttl](const handle& its, const started<bool>& op) {
            conclude<bool>(its, *op, [&](std::error_code& ec) {
                its->lease.notify_all(); // an extension may shorten the lease before it is answered
                // The release of a destroyed lock must not wait until the connection is given up, as it is at the end of the context.
                const bool is_ours = its->lock.extend_unless_stopped(ttl, its->gone.get_token(), ec);
                its->lease.notify_all();
                return is_ours;
            });
        };
    }

    static body<loss_reason> losing() {
        return [](const handle& its, const started<loss_reason>& op) {
            std::unique_lock turn{its->turn, std::adopt_lock};
            const auto attempt = its->attempts.load();
            const bool was_held = its->lock.owns_lock();
            const auto call = [&me = *fiber::current()] { me.call(); };
            std::atomic why = loss_reason::none; // the lock may have a new lease before this fiber goes on
            const auto note = [&] {
                why = its->lock.lost();
                call();
            };
            const std::stop_callback<decltype(note)> on_loss{its->lock.stop_token(), note};
            const std::stop_callback<decltype(call)> on_cancel{op->stop(), call};
            turn.unlock();
            const std::lock_guard lease{its->lease};
            while (!op->stop().stop_requested() && its->attempts == attempt && its->lock.owns_lock()) {
                its->lease.wait_until(its->lock.valid_until());
            }
            const auto reason = its->attempts == attempt ? its->lock.lost() : why.load();
            if (!was_held || reason != loss_reason::none) {
                op->finish({}, nullptr, reason);
            } else {
                op->cancel();
            }
        };
    }

    /// Releases the lock without waiting. `for_good`: the program has destroyed it.
    static void release_soon(const handle& its, bool for_good) noexcept {
        try {
            its->server->on->start([its, for_good, known = its->seen->forget()] {
                if (for_good) {
                    its->gone.request_stop(); // ends the operations that are running
                }
                its->turn.take([its, known] {
                    const std::lock_guard turn{its->turn, std::adopt_lock};
                    release(*its, known);
                });
            });
        } catch (...) { // out of memory: the key stays until its ttl ends
        }
    }

private:
    /// `known`: the attempt whose lease the program has heard of.
    static void release(state& its, std::uint64_t known) {
        its.attempts == known ? its.lock.unlock() : its.lock.give_back();
        its.lease.notify_all();
        its.server->dog->look_after_releases(its.lock.longest_stay());
    }

    /// Gives back the lease of this attempt, which the program has cancelled. Ends the turn.
    static void undo(state& its, std::uint64_t attempt) {
        const std::lock_guard turn{its.turn, std::adopt_lock};
        if (its.attempts == attempt) { // else the program has locked again
            ++its.attempts;
            release(its, 0);
        }
    }

    /// Runs `work` and passes its result to the program. If `others` is set, the operation fails like another one
    /// that waited for the same lock. Ends the turn.
    template <class... Results, class Work>
    static failure conclude(const handle& its, operation<Results...>& op, Work work, const failure* others = nullptr) {
        const std::lock_guard turn{its->turn, std::adopt_lock};
        const bool had_it = its->lock.owns_lock();
        failure met;
        decltype(work(met.ec)) result{};
        try {
            result = work(met.ec);
            // At the end of the context a release may have to wait for an earlier command, its repetition and the release before that.
            its->server->on->prolong_farewell(3 * its->lock.latest_answer());
            if (others != nullptr) { // its text may name other keys
                met = {others->ec, others->why + " (the error of a lock that waited in front of this one)"};
            } else if (met.ec) {
                met.why = its->lock.last_error();
            }
        } catch (const std::exception& error) { // out of memory, or no random numbers from the system
            met = {std::make_error_code(std::errc::not_enough_memory), error.what()};
        }
        const bool has_it = its->lock.owns_lock() && !met.ec;
        const bool is_new = has_it && !had_it;
        if (!has_it) { // a release or an undo may be left to the connection
            its->server->dog->look_after_releases(its->lock.longest_stay());
        }
        const auto attempt = its->attempts.load();
        if (is_new) {
            op.undo_with([which = std::weak_ptr<state>{its}, attempt] {
                if (const auto found = which.lock()) {
                    found->turn.take([found, attempt] { undo(*found, attempt); });
                }
            });
        }
        const auto show = [seen = its->seen, has_it, is_new, attempt, why = met.why,
                           unlocks = op.unlocks_before](bool is_unwanted) {
            // The lock may have been released before the program could hear of it.
            const bool is_over = is_new ? is_unwanted || seen->unlocks != unlocks : seen->known != attempt;
            if (has_it && (is_over || !seen->process.is_current())) {
                return false;
            }
            if (is_new) {
                seen->known = attempt;
            }
            seen->why = why;
            return true;
        };
        if constexpr (sizeof...(Results) == 0) {
            op.finish(met.ec, show);
        } else {
            op.finish(met.ec, show, result);
        }
        return met;
    }
};

} // namespace distlock::detail
