// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/threads.hpp"

#include <condition_variable>
#include <cstddef>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <utility>

namespace distlock::inline v0_2::front {

/// Runs the user's code, and ignores what it throws.
template <class Callback>
void call_user(const Callback& callback) noexcept {
    try {
        callback();
    } catch (...) { // an observer has no say in what the lock does
    }
}

/// Callbacks of one lock that are due. They run in order, one at a time, and never under the loop's mutex.
class notices : public std::enable_shared_from_this<notices> {
public:
    /// Without `threads`, it waits for deliver().
    void post(std::function<void()> callback, detail::workers* threads) {
        const std::lock_guard held{mutex_};
        due_.push_back(std::move(callback));
        if (threads != nullptr && !is_scheduled_ && runner_ == detail::nobody) {
            is_scheduled_ = threads->run([self = shared_from_this()] { self->deliver(); });
        }
    }

    std::size_t backlog() {
        const std::lock_guard held{mutex_};
        return due_.size();
    }

    /// Runs them here, unless a thread is doing so already.
    void deliver() noexcept {
        std::unique_lock held{mutex_};
        is_scheduled_ = false;
        if (runner_ != detail::nobody) {
            return;
        }
        runner_ = detail::this_thread();
        while (!due_.empty()) {
            const auto next = std::move(due_.front());
            due_.pop_front();
            held.unlock();
            call_user(next);
            held.lock();
        }
        runner_ = detail::nobody;
        is_idle_.notify_all();
    }

    /// Returns when none is due or running, other than the one that calls this.
    void finish() noexcept {
        deliver();
        std::unique_lock held{mutex_};
        is_idle_.wait(held, [this] { return runner_ == detail::nobody || runner_ == detail::this_thread(); });
        due_.clear();
    }

private:
    std::mutex mutex_;
    std::condition_variable is_idle_;
    std::list<std::function<void()>> due_;
    detail::thread_number runner_ = detail::nobody;
    bool is_scheduled_ = false;
};

} // namespace distlock::inline v0_2::front
