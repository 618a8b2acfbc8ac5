// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/fibers.hpp"
#include "distlock/clock.hpp"

#include <cstddef>
#include <memory>
#include <mutex>
#include <span>
#include <stop_token>
#include <vector>

namespace distlock::detail {

/// The engine's clock (clock.hpp) for fibers: a fiber that waits does not block its thread.
struct fiber_clock {
    using time_point = lease_clock::time_point;
    static constexpr bool is_event_loop = true;

    static time_point now() noexcept {
        const auto* const me = fiber::current();
        return me != nullptr ? me->among().now() : lease_clock::now();
    }
    static void sleep_until(time_point wake, const std::stop_token& stop) {
        auto& me = *fiber::current();
        const auto call = [&me] { me.call(); };
        const std::stop_callback<decltype(call)> on_stop{stop, call};
        while (now() < wake && !stop.stop_requested()) {
            me.sleep_until(wake);
        }
    }
    static void yield() { fiber::current()->sleep_until(now()); }
    static void random_octets(std::span<std::byte> out) { lease_clock::random_octets(out); }

    /// Only one fiber runs at a time, and it is only interrupted where it waits. The monitor goes to fibers first come,
    /// first served.
    class monitor {
    public:
        void lock() noexcept {
            auto* const me = fiber::current();
            if (!is_taken_) {
                is_taken_ = true;
                return;
            }
            wanting_.push_back(me);
            while (next_ != me) {
                me->sleep_until(time_point::max());
            }
            next_ = nullptr;
        }
        void unlock() noexcept {
            if (wanting_.empty()) {
                is_taken_ = false;
                return;
            }
            next_ = wanting_.front();
            wanting_.erase(wanting_.begin());
            next_->call();
        }
        void notify_all() noexcept {
            for (auto* const each : waiting_) {
                each->call();
            }
        }
        /// See fiber::sleep_until().
        void wait_until(time_point wake, bool in_background = false) noexcept {
            auto* const me = fiber::current();
            waiting_.push_back(me);
            unlock();
            me->sleep_until(wake, in_background);
            std::erase(waiting_, me);
            lock();
        }

    private:
        bool is_taken_ = false;
        fiber* next_ = nullptr; // has the monitor, but has not woken yet
        std::vector<fiber*> wanting_;
        std::vector<fiber*> waiting_;
    };

    /// Has to be created while `home` is set, or on a fiber. join() has to be called on a fiber.
    class thread {
    public:
        using function = void* (*)(void*);

        thread(function body, void* with) {
            (home != nullptr ? *home : fiber::current()->among()).start([its = its_, body, with] {
                auto* const me = fiber::current();
                its->on = me;
                me->is_resident = true;
                body(with);
                me->is_resident = false;
                its->on = nullptr;
                its->is_done = true;
                its->done.notify_all();
            });
        }
        void join() noexcept {
            const std::lock_guard guard{its_->done};
            while (!its_->is_done) {
                its_->done.wait_until(time_point::max());
            }
        }
        bool is_current() const noexcept { return its_->on != nullptr && its_->on == this_thread(); }

        static inline thread_local fibers* home = nullptr;

    private:
        struct state {
            const fiber* on = nullptr;
            bool is_done = false;
            monitor done{};
        };
        std::shared_ptr<state> its_ = std::make_shared<state>();
    };
    static const fiber* this_thread() noexcept { return fiber::current(); }
};

static_assert(threading_clock<fiber_clock>);

} // namespace distlock::detail
