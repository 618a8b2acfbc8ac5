// SPDX-License-Identifier: MIT
#pragma once

#include <memory>
#include <string>

namespace distlock {

struct lock_options;

namespace protocol {
class exclusive;
} // namespace protocol

namespace detail {
class hold;
class notices;

inline constexpr auto complaint_about_fork = "the watchdog was made before a fork, and its transport has no another()";

/// A lock's lease as its renewer sees it. The lock owns all of it.
struct watched_lease {
    const protocol::exclusive& protocol;
    const std::string& key;
    const std::string& token;
    hold& held;
    const notices& observer;
    const lock_options& options;
};
} // namespace detail

/// One lock's registration with a renewer. Destroying it waits until the renewer has forgotten the lock.
class renewal_registration {
public:
    renewal_registration(const renewal_registration&) = delete;
    renewal_registration& operator=(const renewal_registration&) = delete;
    virtual ~renewal_registration() = default;

    /// Starts to renew the lock's lease. No I/O. Throws errc::invalid_argument in a forked child if the renewer cannot start anew there.
    virtual void start() = 0;
    /// Stops renewing it. Waits until a renewal in progress is finished, unless the renewer's own thread calls this. Does nothing if it
    /// was not started.
    virtual void stop() = 0;
    /// The same for a lease that goes on. It is worth waiting longer for the answer to a renewal then.
    virtual void pause() { stop(); }
    /// Called when the lock has left it to its connection to undo an attempt or extension without an answer. The renewer may see to it that this gets done.
    virtual void look_after_undo() {}

protected:
    renewal_registration() = default;
};

class renewable;

/// Renews leases while they are held. lock_options::watchdog points to one. watchdog.hpp has one, and renewer.hpp says how to write
/// another. (This is an interface, so that programs without a watchdog do not compile its implementation.)
class renewer {
public:
    renewer(const renewer&) = delete;
    renewer& operator=(const renewer&) = delete;

    /// Called for a lock that was just constructed, or that is used for the first time in a forked child.
    virtual std::unique_ptr<renewal_registration> make_registration(const detail::watched_lease& lease) {
        return register_with_own_(*this, lease);
    }

    /// Starts to renew the lease. No I/O.
    virtual void add(renewable& /*lease*/) {}
    /// Stops renewing the lease. Does nothing if it was not added.
    virtual void remove(renewable& /*lease*/) {}
    /// As remove(), for a lease that is about to be destroyed.
    virtual void forget(renewable& /*lease*/) {}

    /// Whether it renews on several independent masters, as a redlock needs, or on one server.
    bool asks_several() const noexcept { return asks_several_; }
    /// Whether it belongs to an asio_pool.
    virtual bool is_on_event_loop() const noexcept { return false; }
    /// The stream that its thread has to have to itself, or nullptr (see connection.hpp). A renewer that passes its leases on forwards this.
    virtual const void* unshared() const noexcept { return nullptr; }
    /// False in a forked child where it cannot start anew.
    virtual bool works_here() const noexcept { return true; }
    /// Whether it can renew a lock on several masters (`several`) or on one server.
    bool serves(bool several) const noexcept { return register_with_own_ != nullptr || several == asks_several_; }

protected:
    /// For a renewer that the program defines itself. Implemented in renewer.hpp.
    inline renewer() noexcept;
    explicit renewer(bool asks_several) noexcept
        : asks_several_{asks_several} {}
    ~renewer() = default;

private:
    std::unique_ptr<renewal_registration> (*register_with_own_)(renewer&, const detail::watched_lease&) = nullptr;
    bool asks_several_ = false;
};

} // namespace distlock
