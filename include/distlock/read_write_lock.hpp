// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/no_connection.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/engine/acquirer.hpp"
#include "distlock/engine/basic_lock.hpp"
#include "distlock/engine/lockable.hpp"
#include "distlock/engine/queue.hpp"
#include "distlock/engine/wait_limit.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/protocol/queued.hpp"
#include "distlock/retry.hpp"

#include <chrono>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock {

/// A lock that many readers hold at once, or one writer alone.
///
///     distlock::read_write_lock catalog{redis, "catalog"};
///     { std::shared_lock reading{catalog}; }
///     { std::unique_lock writing{catalog}; }
///
/// A writer excludes readers, other writers, and every redis_lock on the key. First come, first served: new readers
/// wait behind a waiting writer, once it is the first of the threads that share its connection.
///
/// Give each thread its own handle, as with a redis_lock. lock(), try_lock() and so on acquire the lock for writing.
/// All other members are those of redis_lock too. Each reader has its own lease but no fencing number: with `fenced`, its fence()
/// returns 0. A key that contains a `}` needs a hash tag.
template <connection Conn, clock_source Clock = lease_clock>
class read_write_lock : public detail::basic_lock<detail::acquirer<protocol::queued, Conn, retry::backoff, Clock>> {
    using base = detail::basic_lock<detail::acquirer<protocol::queued, Conn, retry::backoff, Clock>>;

public:
    /// As redis_lock's constructor.
    read_write_lock(Conn& conn, std::string key, lock_options options = {})
        : base{conn, protocol::queued{key, options, protocol::queued::alone}, std::move(key), std::move(options)} {}
    /// Only a multi_lock takes several keys.
    read_write_lock(Conn&, detail::several_keys, lock_options = {}) = delete;

    /// As lock(), for a reader. Takes nothing, a std::stop_token, a std::error_code&, or both.
    template <class... Arguments>
    void lock_shared(Arguments&&... more) {
        readers_.lock(std::forward<Arguments>(more)...);
    }
    /// As try_lock(), for a reader.
    /// @{
    [[nodiscard]] bool try_lock_shared() { return readers_.try_lock(); }
    [[nodiscard]] bool try_lock_shared(const std::stop_token& stop) { return readers_.try_lock(stop); }
    bool try_lock_shared(std::error_code& ec) { return readers_.try_lock(ec); }
    bool try_lock_shared(const std::stop_token& stop, std::error_code& ec) { return readers_.try_lock(stop, ec); }
    /// @}
    /// As try_lock_for(), for a reader; a std::stop_token and a std::error_code& may follow.
    template <class Rep, class Period, class... Arguments>
    bool try_lock_shared_for(const std::chrono::duration<Rep, Period>& wait, Arguments&&... more) {
        return readers_.try_lock_for(wait, std::forward<Arguments>(more)...);
    }
    /// As try_lock_until(), for a reader; a std::stop_token and a std::error_code& may follow.
    template <class Source, class Duration, class... Arguments>
    bool try_lock_shared_until(const std::chrono::time_point<Source, Duration>& deadline, Arguments&&... more) {
        return readers_.try_lock_until(deadline, std::forward<Arguments>(more)...);
    }
    /// The same as unlock(): releases what this handle holds.
    void unlock_shared() noexcept { this->unlock(); }

private:
    class reader : public detail::lockable<reader, Clock> {
        friend detail::lockable<reader, Clock>;

    public:
        explicit reader(read_write_lock& of) noexcept
            : of_{of} {}

        std::string_view key() const noexcept { return of_.key(); }
        lease_clock::duration remaining() const noexcept { return of_.remaining(); }

    private:
        bool acquire(detail::wait_limit limit, const std::stop_token& stop, std::error_code& ec, std::string* why) {
            limit.shares = true;
            return of_.acquire(limit, stop, ec, why);
        }

        read_write_lock& of_;
    };

    reader readers_{*this};
};

/// Gives a readable compile error if, for example, a URL is passed instead of a connection.
template <detail::not_a_connection Other>
read_write_lock(Other&&, std::string, lock_options = {}) -> read_write_lock<const detail::no_connection>;

} // namespace distlock
