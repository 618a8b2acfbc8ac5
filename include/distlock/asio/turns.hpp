// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/fibers.hpp"

#include <functional>
#include <list>
#include <utility>

namespace distlock::detail {

/// Lets the operations of one lock object run one after the other. Unlike with a mutex, those that wait need no fiber. For use on fibers.
class turns {
public:
    explicit turns(fibers& on) noexcept
        : on_{on} {}

    /// Runs `job` now if nobody has the turn. Otherwise returns at once, and the job runs after the earlier ones. It has the turn until it, or a job
    /// that continues its work, calls unlock().
    void take(std::function<void()> job) {
        if (std::exchange(is_taken_, true)) {
            waiting_.push_back(std::move(job));
        } else {
            job();
        }
    }
    /// Ends the turn. Named for std::lock_guard with std::adopt_lock.
    void unlock() {
        is_taken_ = !waiting_.empty();
        if (is_taken_) {
            auto next = std::move(waiting_.front());
            waiting_.pop_front();
            on_.start(std::move(next), true);
        }
    }

private:
    fibers& on_;
    bool is_taken_ = false;
    std::list<std::function<void()>> waiting_;
};

} // namespace distlock::detail
