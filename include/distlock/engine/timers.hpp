// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/time.hpp"

#include <cstddef>
#include <limits>
#include <vector>

namespace distlock::inline v0_2::engine {

using detail::duration;
using detail::milliseconds;
using detail::never;
using detail::time_point;

/// Something that wants to be called at a time. It has to be set to `never` before it is destroyed, unless its timers
/// are not run any more.
class timer {
public:
    virtual void ring(time_point now) = 0;

protected:
    ~timer() = default;

private:
    friend class timers;
    static constexpr std::size_t unset = std::numeric_limits<std::size_t>::max();
    std::size_t position_ = unset;
};

/// A heap of timers, in which each knows its position, so that moving one allocates nothing. It reads no clock.
class timers {
public:
    void set(timer& one, time_point when) {
        if (one.position_ == timer::unset) {
            if (when != never) {
                heap_.push_back({when, &one});
                settle(heap_.size() - 1, heap_.back());
            }
        } else if (when != never) {
            settle(one.position_, {when, &one});
        } else {
            const entry last = heap_.back();
            heap_.pop_back();
            if (last.who != &one) {
                settle(one.position_, last);
            }
            one.position_ = timer::unset;
        }
    }

    time_point next() const noexcept { return heap_.empty() ? never : heap_.front().when; }

    /// Rings those that are due, and those that become due through that.
    void run(time_point now) {
        while (next() <= now) {
            timer& due = *heap_.front().who;
            set(due, never);
            due.ring(now);
        }
    }

private:
    struct entry {
        time_point when;
        timer* who;
    };

    /// Puts `moved` where it belongs, beginning at a position that is free.
    void settle(std::size_t at, entry moved) {
        for (; at > 0 && moved.when < heap_[(at - 1) / 2].when; at = (at - 1) / 2) {
            put(at, heap_[(at - 1) / 2]);
        }
        for (std::size_t child = 2 * at + 1; child < heap_.size(); at = child, child = 2 * at + 1) {
            child += child + 1 < heap_.size() && heap_[child + 1].when < heap_[child].when ? 1U : 0U;
            if (moved.when <= heap_[child].when) {
                break;
            }
            put(at, heap_[child]);
        }
        put(at, moved);
    }

    void put(std::size_t at, entry one) {
        heap_[at] = one;
        one.who->position_ = at;
    }

    std::vector<entry> heap_;
};

} // namespace distlock::inline v0_2::engine
