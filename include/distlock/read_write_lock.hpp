// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/connection.hpp"
#include "distlock/detail/two_literals.hpp"
#include "distlock/front/basic_lock_definition.hpp"
#include "distlock/front/lockable.hpp"
#include "distlock/lock_options.hpp"

#include <array>
#include <chrono>
#include <stop_token>
#include <string_view>
#include <system_error>
#include <utility>

namespace distlock::inline v0_2 {

/// A lock that many readers hold at once, or one writer alone.
///
///     distlock::read_write_lock catalogue{redis, "catalogue"};
///     { std::shared_lock reading{catalogue}; }
///     { std::unique_lock writing{catalogue}; }
///
/// A writer is a redis_lock, with all its members. First come, first served, so readers cannot keep a writer out. Each
/// reader has a lease of its own, and no fencing number. One object holds one lease at a time: threads that are to read
/// side by side need an object each.
template <connection Conn>
class read_write_lock : public front::basic_lock {
public:
    /// As for a redis_lock.
    read_write_lock(Conn& conn, const front::key_argument& key, const lock_options& options = {})
        : basic_lock{conn, {.keys = std::array{key.text()}, .has_readers = true}, options} {}
    /// Only a multi_lock takes several keys.
    read_write_lock(Conn&, detail::several_keys, const lock_options& = {}) = delete;

    /// As lock(), try_lock() and so on, for a reader. A std::stop_token, a std::error_code& or both may follow.
    /// @{
    template <class... More>
    void lock_shared(More&&... more) {
        reader{*this}.lock(std::forward<More>(more)...);
    }
    [[nodiscard]] bool try_lock_shared(const std::stop_token& stop = {}) { return reader{*this}.try_lock(stop); }
    bool try_lock_shared(std::error_code& ec) { return reader{*this}.try_lock(ec); }
    bool try_lock_shared(const std::stop_token& stop, std::error_code& ec) { return reader{*this}.try_lock(stop, ec); }
    template <class Rep, class Period, class... More>
    bool try_lock_shared_for(const std::chrono::duration<Rep, Period>& wait, More&&... more) {
        return reader{*this}.try_lock_for(wait, std::forward<More>(more)...);
    }
    template <class Clock, class Duration, class... More>
    bool try_lock_shared_until(const std::chrono::time_point<Clock, Duration>& deadline, More&&... more) {
        return reader{*this}.try_lock_until(deadline, std::forward<More>(more)...);
    }
    /// @}

    /// The same as unlock().
    void unlock_shared() noexcept { unlock(); }

private:
    class reader final : public front::lockable {
    public:
        explicit reader(front::lockable& of) noexcept
            : of_{of} {}
        std::string_view key() const noexcept override { return of_.key(); }

    private:
        front::result<bool> acquire_lock(const front::wish& wanted) override {
            front::wish shared = wanted;
            shared.shares = true;
            return front::inside::acquire(of_, shared);
        }

        front::lockable& of_;
    };
};

/// Gives a readable compile error if, for example, a URL is passed instead of a connection.
template <front::not_a_connection Other>
read_write_lock(Other&&, const front::key_argument&, const lock_options& = {})
    -> read_write_lock<const front::no_connection>;

} // namespace distlock::inline v0_2
