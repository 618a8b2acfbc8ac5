// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/scope_exit.hpp"
#include "distlock/detail/threads.hpp"
#include "distlock/engine/timers.hpp"

#include <algorithm>
#include <cerrno>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

namespace distlock::inline v0_2::engine {

/// The one place that waits: for sockets, for timers, and for other threads. Everything of one connection object runs
/// under its mutex, and nothing there blocks or calls the user's code.
///
/// A thread that has to wait runs the loop itself unless another one does, so its reply needs no second thread to wake
/// it. The background thread runs the loop when no caller has done so for a moment. A loop without that thread has no
/// sockets, and only runs inside calls.
///
/// Whoever has changed something calls flush() or wait() before letting go of the mutex.
class loop {
public:
    using guard = std::unique_lock<std::mutex>;

    /// A socket, or a transport that blocks.
    class channel {
    public:
        /// What to poll for; an `fd` of -1 for nothing.
        virtual pollfd interest() const = 0;
        /// Nobody polls during this, nor while a timer rings. So only then may a socket be closed.
        virtual void ready(short events, time_point now) = 0;
        /// Writes what has been queued. May let go of the mutex meanwhile, and may be called by several threads then.
        virtual void flush(guard& held) = 0;

    protected:
        ~channel() = default;
    };

    /// What one waiting thread sleeps on. It is shared because it is rung outside the mutex.
    class bell {
        friend loop;
        std::condition_variable condition_;
        std::size_t position_ = 0; // among the sleepers
        bool is_asleep_ = false;
    };

    /// Lets a thread that may outlive the loop bring a result to it.
    class door {
    public:
        /// Runs `job` under the loop's mutex, unless the loop has been stopped.
        void visit(const std::function<void(time_point now)>& job) {
            const std::lock_guard outside{mutex_};
            if (loop_ != nullptr) {
                guard held = loop_->enter();
                job(lease_clock::now());
                loop_->flush(held);
            }
        }

    private:
        friend loop;
        std::mutex mutex_;
        loop* loop_ = nullptr;
    };

    explicit loop(bool has_thread)
        : has_thread_{has_thread} {
        door_->loop_ = this;
    }
    loop(const loop&) = delete;
    loop& operator=(const loop&) = delete;
    ~loop() {
        stop();
        if (wake_ >= 0) {
            ::close(wake_);
        }
    }

    bool has_thread() const noexcept { return has_thread_; }
    const std::shared_ptr<door>& its_door() const noexcept { return door_; }
    engine::timers& timers() noexcept { return timers_; }
    guard enter() { return guard{mutex_}; }

    /// Before the first command. Throws std::system_error if the process has no thread or descriptor left.
    void start() {
        if (has_thread_ && !background_.joinable()) {
            wake_ = wake_ < 0 ? ::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC) : wake_;
            if (wake_ < 0) {
                throw std::system_error{errno, std::generic_category(), "eventfd"};
            }
            background_ = detail::start_thread([this] { stand_by(); });
        }
    }

    /// Ends the background thread, and closes the door. Not under the mutex.
    void stop() {
        if (const std::lock_guard outside{door_->mutex_}; door_->loop_ != nullptr) {
            door_->loop_ = nullptr;
        }
        if (background_.joinable()) {
            guard held = enter();
            is_stopping_ = true;
            interrupt();
            resting_.notify_one();
            held.unlock();
            background_.join();
        }
    }

    void add(channel& one) {
        const auto free = std::find(channels_.begin(), channels_.end(), nullptr);
        (free != channels_.end() ? *free : channels_.emplace_back()) = &one;
    }
    /// Leaves a gap, because other threads may be going through the channels.
    void remove(channel& one) noexcept {
        std::replace(channels_.begin(), channels_.end(), &one, static_cast<channel*>(nullptr));
    }

    /// Makes the thread that polls ask the channels for their interest again.
    void interrupt() noexcept {
        if (is_polling_ && std::exchange(polls_until_, time_point::min()) != time_point::min()) {
            ::eventfd_write(wake_, 1);
        }
    }

    /// Makes the thread that waits with this bell look at its condition. It would only run into the mutex now, so that
    /// is left to flush().
    void wake(const std::shared_ptr<bell>& whom) {
        if (whom->is_asleep_) {
            to_wake_.push_back(whom);
        } else if (whom.get() == poller_) {
            interrupt();
        }
    }

    /// The same at once, for a thread that must not flush.
    void alert(bell& whom) noexcept { &whom == poller_ ? interrupt() : whom.condition_.notify_one(); }

    /// Sends what is queued, and wakes who is to be woken. May let go of the mutex meanwhile.
    void flush(guard& held) {
        for (std::size_t i = 0; i < channels_.size(); ++i) { // NOLINT(modernize-loop-convert): it may grow meanwhile
            if (channels_[i] != nullptr) {
                channels_[i]->flush(held);
            }
        }
        if (timers_.next() < polls_until_) {
            interrupt();
        }
        if (!to_wake_.empty()) {
            const auto bells = std::exchange(to_wake_, {});
            held.unlock();
            for (const auto& each : bells) {
                each->condition_.notify_one();
            }
            held.lock();
        }
    }

    /// Returns `done()`, as soon as that is true or at `deadline`. Whoever makes it true calls wake().
    template <class Done>
    bool wait(guard& held, bell& mine, time_point deadline, const Done& done) {
        flush(held);
        for (auto now = lease_clock::now(); !done() && now < deadline; now = lease_clock::now()) {
            if (has_thread_ && !is_polling_) {
                turn(held, &mine, deadline, now);
            } else if (!has_thread_ && timers_.next() <= now) {
                timers_.run(now);
                flush(held);
            } else {
                sleep(held, mine, has_thread_ ? deadline : std::min(deadline, timers_.next()), now);
            }
        }
        ++waits_;
        pass_on();
        if (std::exchange(is_dormant_, false)) {
            resting_.notify_one();
        }
        return done();
    }

private:
    void sleep(guard& held, bell& mine, time_point until, time_point now) {
        mine.position_ = sleepers_.size();
        sleepers_.push_back(&mine);
        mine.is_asleep_ = true;
        if (until == never) {
            mine.condition_.wait(held);
        } else {
            mine.condition_.wait_for(held, detail::sleep_for(until, now));
        }
        mine.is_asleep_ = false;
        sleepers_.back()->position_ = mine.position_;
        sleepers_[mine.position_] = sleepers_.back();
        sleepers_.pop_back();
    }

    void turn(guard& held, const bell* mine, time_point deadline, time_point now) {
        polled_.assign(1, {wake_, POLLIN, 0});
        for (const channel* const each : channels_) {
            polled_.push_back(each != nullptr ? each->interest() : pollfd{-1, 0, 0});
        }
        polls_until_ = std::min(deadline, timers_.next());
        const auto left = detail::sleep_for(polls_until_, now).count();
        const timespec timeout{left / std::nano::den, left % std::nano::den};

        is_polling_ = true;
        poller_ = mine;
        held.unlock();
        ::ppoll(polled_.data(), polled_.size(), &timeout, nullptr);
        held.lock();
        poller_ = nullptr;
        is_polling_ = false;

        if (eventfd_t ignored = 0; polled_[0].revents != 0) {
            ::eventfd_read(wake_, &ignored);
        }
        now = lease_clock::now();
        for (std::size_t i = 1; i < polled_.size(); ++i) {
            if (channel* const each = channels_[i - 1];
                polled_[i].revents != 0 && each != nullptr && each->interest().fd == polled_[i].fd) {
                each->ready(polled_[i].revents, now);
            }
        }
        timers_.run(now);
        flush(held);
    }

    void stand_by() {
        guard held = enter();
        for (auto seen = waits_; !is_stopping_;) {
            if (std::exchange(seen, waits_) != waits_) {
                pass_on();
                resting_.wait_for(held, milliseconds{10}); // the next call will probably come sooner
            } else if (is_polling_ || !sleepers_.empty()) {
                pass_on();
                is_dormant_ = true; // looking every 10 ms would add up in a process with many connections
                resting_.wait(held);
            } else {
                turn(held, nullptr, never, lease_clock::now());
            }
        }
    }

    /// Somebody has to run the loop for those who sleep.
    void pass_on() {
        if (!is_polling_ && !sleepers_.empty()) {
            sleepers_.back()->condition_.notify_one();
        }
    }

    const bool has_thread_;
    std::mutex mutex_;
    engine::timers timers_;
    std::vector<channel*> channels_;
    std::vector<pollfd> polled_;
    std::vector<bell*> sleepers_;
    std::vector<std::shared_ptr<bell>> to_wake_;
    std::shared_ptr<door> door_ = std::make_shared<door>();
    int wake_ = -1;
    const bell* poller_ = nullptr;
    time_point polls_until_; // min() once the poll has been interrupted
    std::uint64_t waits_ = 0;
    bool is_polling_ = false;
    bool is_dormant_ = false;
    bool is_stopping_ = false;
    std::condition_variable resting_;
    std::thread background_;
};

/// The threads that wait for one thing to change. Under the loop's mutex.
class waiters {
public:
    template <class Done>
    bool wait(loop& events, loop::guard& held, time_point deadline, const Done& done) {
        if (done()) {
            events.flush(held);
            return true;
        }
        const auto mine = bells_.emplace_back(spare_ ? std::move(spare_) : std::make_shared<loop::bell>());
        const detail::scope_exit leave{[&] {
            std::erase(bells_, mine);
            spare_ = mine;
        }};
        return events.wait(held, *mine, deadline, done);
    }

    void wake(loop& events) const {
        for (const auto& each : bells_) {
            events.wake(each);
        }
    }
    void alert(loop& events) const noexcept {
        for (const auto& each : bells_) {
            events.alert(*each);
        }
    }

private:
    std::vector<std::shared_ptr<loop::bell>> bells_;
    std::shared_ptr<loop::bell> spare_;
};

} // namespace distlock::inline v0_2::engine
