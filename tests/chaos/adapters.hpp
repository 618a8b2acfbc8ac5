// SPDX-License-Identifier: MIT
//
// Gives distlock::mutex and asio_lock the members that a worker calls on the other locks.
#pragma once

#include "distlock/clock.hpp"
#include "distlock/mutex.hpp"
#ifdef CHAOS_WITH_ASIO
#include "distlock/asio.hpp"

#include <asio/executor_work_guard.hpp>
#include <asio/io_context.hpp>
#include <asio/redirect_error.hpp>
#include <asio/use_future.hpp>
#endif

#include <chrono>
#include <cstdint>
#include <system_error>

namespace chaos {

/// One thread's view of a mutex that several threads share.
class mutex_adapter {
public:
    explicit mutex_adapter(distlock::mutex& shared)
        : mutex_{shared} {}

    bool try_lock_for(std::chrono::microseconds patience, std::error_code& ec) {
        try {
            if (mutex_.try_lock_for(patience)) {
                fence_ = mutex_.fence(); // throws if this process was stopped until the lease was over
                return true;
            }
        } catch (const std::system_error& error) {
            ec = error.code();
            mutex_.unlock();
        }
        return false;
    }
    void unlock() { mutex_.unlock(); }
    void release(std::error_code& /*ec*/) { mutex_.unlock(); }
    bool owns_lock() const { return mutex_.owns_lock(); }
    std::uint64_t fence() const { return fence_; }
    distlock::lease_clock::time_point valid_until() const {
        const auto now = distlock::lease_clock::now(); // first, so that a pause cannot make the lease look longer
        return now + mutex_.remaining();
    }

private:
    distlock::mutex& mutex_;
    std::uint64_t fence_ = 0;
};

#ifdef CHAOS_WITH_ASIO
/// An asio_lock whose event loop runs in another thread. Errors come as codes, not as exceptions in the future: libstdc++ counts the references to an
/// exception in code that ThreadSanitizer does not see, so it reports a race if the loop's thread frees one that we have read.
class asio_adapter : public distlock::asio_lock {
public:
    using distlock::asio_lock::basic_asio_lock;

    bool try_lock_for(std::chrono::microseconds patience, std::error_code& ec) {
        return async_try_lock_for(patience, asio::redirect_error(asio::use_future, ec)).get();
    }
    void release(std::error_code& ec) { async_release(asio::redirect_error(asio::use_future, ec)).wait(); }
};
#endif

} // namespace chaos
