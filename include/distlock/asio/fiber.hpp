// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/fiber_alarm.hpp"
#include "distlock/asio/library.hpp"
#include "distlock/asio/stack.hpp"
#include "distlock/clock.hpp"

#include <functional>
#include <optional>

namespace distlock::detail {

class fibers;

/// What the engine uses as a thread: it has its own stack, and runs one job after the other. While it waits, the real thread does something
/// else.
class fiber {
public:
    using time_point = lease_clock::time_point;

    explicit fiber(fibers& among)
        : among_{among} {}

    /// The fiber that runs on this thread; nullptr if there is none. (Not inlined, so that the thread is looked up anew each time: a fiber
    /// may continue in another thread.)
    [[gnu::noinline]] static fiber* current() noexcept { return running(); }

    fibers& among() const noexcept { return among_; }

    /// Called on this fiber: sleeps until call(), at most until `wake`. May return early. With `in_background`, the context does not keep
    /// running for that time (see fiber_alarm).
    void sleep_until(time_point wake, bool in_background = false) noexcept;
    /// Ends the fiber's sleep, or its next one. May be called from any thread.
    void call() noexcept;

    /// True while it runs a job that lasts as long as the connection, so that the end of the context does not wait for it.
    bool is_resident = false;
    /// The socket for which it waits, if any.
    net::posix::stream_descriptor* waits_for = nullptr;

private:
    friend fibers;

    [[gnu::noinline]] static fiber*& running() noexcept {
        static thread_local fiber* it = nullptr;
        return it;
    }
    /// Sets the timer to `wake`, or cancels it for time_point::max().
    void set_alarm(time_point wake, bool in_background) noexcept;
    static void live(void* self) noexcept {
        for (auto& me = *static_cast<fiber*>(self);; me.stack_.leave()) {
            me.job_();
            me.job_ = nullptr; // destroying the job may wait too
            me.has_job_ = false;
        }
    }

    fibers& among_;
    std::function<void()> job_;
    bool has_job_ = false; // job_ does not say so: libc++ empties a function before it destroys its target
    bool sleeps_ = false;
    bool is_called_ = false;
    std::optional<fiber_alarm> alarm_;
    stack stack_{&fiber::live, this};
};

} // namespace distlock::detail
