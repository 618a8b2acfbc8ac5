// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/needs_cxx23.hpp"
#include "distlock/outcome.hpp"

#include <chrono>
#include <cstdint>
#include <string_view>
#include <system_error>

namespace distlock::inline v0_2 {

/// Hears what happens to a lock, for logs and metrics. Derive from it, override what you need, and put its address into
/// lock_options::observe. It must outlive the locks that name it.
///
/// `acquired`, `contended`, `failed` and `released` are called on the thread that uses the lock, the others also on a thread of
/// the library. A slow member never delays a renewal. A member may use the lock, but not destroy it; and the lock's
/// destructor waits for a member that is running. Exceptions are ignored.
class observer {
public:
    /// The unit of all times here.
    using duration = std::chrono::nanoseconds;

    observer() = default;
    observer(const observer&) = delete;
    observer& operator=(const observer&) = delete;
    virtual ~observer() = default;

    /// The lock was acquired, after `waited` and this many attempts. Not called by adopt().
    virtual void acquired(std::string_view /*key*/, duration /*waited*/, std::uint64_t /*attempts*/) {}
    /// The caller gave up, because another owner held the lock all that time.
    virtual void contended(std::string_view /*key*/, duration /*waited*/, std::uint64_t /*attempts*/) {}
    /// A call has failed, with this error and this text. Not called for errc::cancelled and errc::not_held.
    virtual void failed(std::string_view /*key*/, std::error_code /*error*/, std::string_view /*text*/) {}
    /// The server has given no useful answer for a second, to a wait, a renewal or a release. That keeps trying, and
    /// tells again only after it has had an answer.
    virtual void outage(std::string_view /*key*/, std::string_view /*reason*/) {}
    /// The lease was extended, and `remaining` is left.
    virtual void renewed(std::string_view /*key*/, duration /*remaining*/) {}
    /// The lease has not been renewed so far, and only `remaining` is left (lock_options::danger_zone).
    virtual void endangered(std::string_view /*key*/, duration /*remaining*/) {}
    /// The lease was lost. Called once, after its stop token is stopped, so the owner may have locked again by now.
    virtual void lost(std::string_view /*key*/, loss_reason /*why*/) {}
    /// The lock was released after it had been held for `held`. unlock() does not wait for the server, so this is
    /// called in a later call on the lock, or in its destructor. Not called by detach().
    virtual void released(std::string_view /*key*/, release_outcome /*outcome*/, duration /*held*/) {}
};

} // namespace distlock::inline v0_2
