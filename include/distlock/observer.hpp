// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/needs_cxx20.hpp"
#include "distlock/outcome.hpp"

#include <chrono>
#include <cstdint>
#include <string_view>

namespace distlock {

/// Is notified of what happens to a lock, for logs and metrics. Derive from it, override what you need, and put its address into
/// lock_options::observe. It must outlive the locks that name it, and for an asio_lock the io_context.
///
/// Members are called on the thread that uses the lock; `renewed`, `endangered` and `lost` also on the watchdog's thread.
/// Exceptions are ignored. Do not destroy the lock from here. (exit() does that to a static lock.) Nor lock a
/// process_lock or recursive_lock that wraps it: that hold would never be released.
///
/// A member may use this lock or another one, and so cause further callbacks. If your observer has a mutex, make it recursive, and do not hold it
/// while you use the lock from outside a callback.
///
/// A member's call on a lock waits for another thread's call on it. If that thread runs a callback too, the two may be waiting for each other. So
/// the wait ends after 3 s: the call fails with errc::invalid_argument, and unlock() leaves the lock held. The same goes for any call during acquired().
/// If the other thread is waiting for the lock, the call fails at once.
///
/// Keep the members short. While one runs, the other threads of a process_lock wait, even if the lock is free.
///
/// A lock's destructor waits for a member that is running. So a member must not wait for anything that a thread holds while it destroys the lock.
class observer {
public:
    /// The unit of all times here.
    using duration = std::chrono::nanoseconds;

    observer() = default;
    observer(const observer&) = delete;
    observer& operator=(const observer&) = delete;
    virtual ~observer() = default;

    /// The lock was acquired, after `waited` and this many attempts. adopt() does not call this, nor does detach() call released().
    /// Do not release from here: the call that has acquired the lock would fail with errc::invalid_argument.
    virtual void acquired(std::string_view /*key*/, duration /*waited*/, std::uint64_t /*attempts*/) {}
    /// The caller gave up, because another owner held the lock all that time. Its try returns false even if you lock from here.
    virtual void contended(std::string_view /*key*/, duration /*waited*/, std::uint64_t /*attempts*/) {}
    /// The lease was extended, and `remaining` is left. Do not call extend() from here: it triggers renewed() again and never ends.
    virtual void renewed(std::string_view /*key*/, duration /*remaining*/) {}
    /// The watchdog has not been able to renew the lease so far, and only `remaining` is left (lock_options::danger_zone).
    virtual void endangered(std::string_view /*key*/, duration /*remaining*/) {}
    /// The lease was lost. Called once for each lease, after its stop token is stopped. So the owner may have begun its next lease
    /// by now: if it locks again after a loss, do not unlock from here, and do not take this for the state of the lock. Nor read
    /// token() or last_error() then, whose texts the owner may be changing.
    virtual void lost(std::string_view /*key*/, loss_reason /*why*/) {}
    /// The lock was released after it had been held for `held`. unlock() does not wait for the server, so this is
    /// called during the next call on the lock, or when the lock is destroyed. `unknown`: the server's answer was lost.
    /// If that call acquires, the next lease has begun by now. So do not release from here: the call would fail with errc::invalid_argument.
    virtual void released(std::string_view /*key*/, release_outcome /*outcome*/, duration /*held*/) {}
};

} // namespace distlock
