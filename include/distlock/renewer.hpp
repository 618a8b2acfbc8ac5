// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/blueprint.hpp"

#include <chrono>
#include <memory>
#include <utility>

namespace distlock::inline v0_2 {

/// What lock_options::watchdog points to: a connection with a thread. A watchdog is one, and our connections have one.
class renewer {
public:
    /// For the library's own use. `unshared` is a transport that a lock must not use beside the thread.
    explicit renewer(std::shared_ptr<const engine::home> home, const void* unshared = nullptr) noexcept
        : home_{std::move(home)}
        , unshared_{unshared} {}
    renewer(const renewer&) = delete;
    renewer& operator=(const renewer&) = delete;
    ~renewer() = default;

    /// Waits until all releases are through, and returns false if `timeout` ends first. unlock() does not wait for the
    /// server, so call this before a program ends without destroying the connection.
    bool flush(std::chrono::milliseconds timeout) const { return engine::wait_for_releases(*home_, timeout); }

    /// For the library's own use.
    /// @{
    const std::shared_ptr<const engine::home>& home() const noexcept { return home_; }
    const void* unshared() const noexcept { return unshared_; }
    /// @}

private:
    std::shared_ptr<const engine::home> home_;
    const void* unshared_;
};

} // namespace distlock::inline v0_2
