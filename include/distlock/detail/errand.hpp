// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"

#include <memory>
#include <mutex>
#include <new>
#include <optional>
#include <utility>

namespace distlock::detail {

/// True on a thread that has to keep its deadlines even if a function of the program hangs. A watchdog's does, because it reports losses.
/// So does an owner's while extend() has paused the watchdog.
inline thread_local bool keeps_deadlines = false;

/// Sets keeps_deadlines for its lifetime, if that is `wanted`. Fibers must not want it, because they share their thread.
class deadline_keeper {
public:
    explicit deadline_keeper(bool wanted) noexcept
        : has_set_it_{wanted && !std::exchange(keeps_deadlines, true)} {}
    deadline_keeper(const deadline_keeper&) = delete;
    deadline_keeper& operator=(const deadline_keeper&) = delete;
    ~deadline_keeper() {
        if (has_set_it_) {
            keeps_deadlines = false;
        }
    }

private:
    bool has_set_it_;
};

/// Runs a call that has no deadline in a thread of its own, so that the caller can stop waiting for it. The call may outlive this object.
template <class Result>
class errand {
public:
    /// `call` may only throw std::bad_alloc, which gives `Result{}`. Throws std::system_error if the system cannot start another thread.
    template <class Call>
    explicit errand(Call call) {
        struct job {
            Call call;
            std::shared_ptr<state> its;
        };
        const auto run = [](void* raw) -> void* {
            const std::unique_ptr<job> mine{static_cast<job*>(raw)};
            Result result{};
            try {
                result = mine->call();
            } catch (const std::bad_alloc&) { // nobody could catch it on this thread
            }
            const std::lock_guard guard{mine->its->monitor};
            mine->its->result = std::move(result);
            mine->its->monitor.notify_all();
            return nullptr;
        };
        auto made = std::make_unique<job>(job{std::move(call), its_});
        lease_clock::thread::run_detached(run, made.get());
        made.release(); // NOLINT(bugprone-unused-return-value): the thread owns it now
    }

    /// Returns the call's result, or nullptr if it is still running at `until`.
    Result* wait_until(lease_clock::time_point until) const noexcept {
        const std::lock_guard guard{its_->monitor};
        while (!its_->result && lease_clock::now() < until) {
            its_->monitor.wait_until(until);
        }
        return its_->result ? &*its_->result : nullptr;
    }

private:
    struct state {
        lease_clock::monitor monitor{};
        std::optional<Result> result{};
    };
    std::shared_ptr<state> its_ = std::make_shared<state>();
};

} // namespace distlock::detail
