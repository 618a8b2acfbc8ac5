// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/scope_exit.hpp"

#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <system_error>
#include <thread>
#include <utility>

#include <signal.h> // NOLINT(modernize-deprecated-headers): POSIX has more in it than <csignal>
#include <unistd.h>

namespace distlock::inline v0_2::detail {

/// Names a thread. Unlike a std::thread::id, it is not given to the next thread as soon as this one has ended.
using thread_number = ::pid_t;
inline constexpr thread_number nobody = 0;

inline thread_number this_thread() noexcept {
    thread_local const thread_number number = ::gettid();
    return number;
}

/// Starts a thread that never gets the program's signals.
inline std::thread start_thread(std::function<void()> body) {
    sigset_t all;
    sigset_t before;
    ::sigfillset(&all);
    ::pthread_sigmask(SIG_SETMASK, &all, &before);
    const scope_exit restore{[&] { ::pthread_sigmask(SIG_SETMASK, &before, nullptr); }};
    return std::thread{std::move(body)};
}

/// Threads for work that may block: callbacks, name look-ups. They start when they are needed, and end when they have
/// had nothing to do for a while. A job may outlive this object.
class workers {
public:
    explicit workers(std::size_t most)
        : most_{most} {}
    workers(const workers&) = delete;
    workers& operator=(const workers&) = delete;
    ~workers() {
        const std::lock_guard held{shared_->mutex};
        shared_->is_closed = true;
        shared_->has_work.notify_all();
    }

    /// Jobs begin in the order of these calls. They must not throw. Returns false, and drops the job, if no thread is to be had.
    bool run(std::function<void()> job) {
        const std::lock_guard held{shared_->mutex};
        shared_->jobs.push_back(std::move(job));
        shared_->has_work.notify_one();
        if (shared_->jobs.size() > shared_->idle && shared_->threads < most_) {
            try {
                start_thread([mine = shared_] { work(*mine); }).detach();
                ++shared_->threads;
                ++shared_->idle;
            } catch (const std::system_error&) {
                if (shared_->threads == 0) {
                    shared_->jobs.pop_back();
                    return false;
                }
            }
        }
        return true;
    }

    /// Drops the jobs that have not begun, and waits for the others. Not from a job.
    void finish() {
        std::unique_lock held{shared_->mutex};
        const auto dropped = std::exchange(shared_->jobs, {});
        shared_->has_ended.wait(held, [this] { return shared_->idle == shared_->threads; });
    }

private:
    struct state {
        std::mutex mutex;
        std::condition_variable has_work;
        std::condition_variable has_ended;
        std::deque<std::function<void()>> jobs;
        std::size_t threads = 0;
        std::size_t idle = 0;
        bool is_closed = false;
    };

    static void work(state& ours) {
        constexpr std::chrono::seconds patience{3};
        std::unique_lock held{ours.mutex};
        while (ours.has_work.wait_for(held, patience, [&] { return !ours.jobs.empty() || ours.is_closed; }) &&
               !ours.jobs.empty()) {
            auto job = std::move(ours.jobs.front());
            ours.jobs.pop_front();
            --ours.idle;
            held.unlock();
            std::exchange(job, nullptr)();
            held.lock();
            ++ours.idle;
            ours.has_ended.notify_all();
        }
        --ours.idle;
        --ours.threads;
    }

    std::size_t most_;
    std::shared_ptr<state> shared_ = std::make_shared<state>();
};

} // namespace distlock::inline v0_2::detail
