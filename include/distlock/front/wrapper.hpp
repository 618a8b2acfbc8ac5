// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/fork.hpp"
#include "distlock/front/lockable.hpp"
#include "distlock/front/result.hpp"
#include "distlock/front/turnstile.hpp"
#include "distlock/outcome.hpp"

#include <cstdint>
#include <memory>
#include <stop_token>
#include <string_view>
#include <utility>

namespace distlock::inline v0_2::front {

/// What process_lock and recursive_lock have in common: another lock, and a turnstile in front of it. `Own` is what
/// belongs to the thread whose turn it is.
template <class Lock, class Own>
class wrapper : public lockable {
public:
    wrapper(wrapper&&) noexcept = default;
    wrapper& operator=(wrapper&& other) noexcept {
        if (this != &other) {
            close();
            state_ = std::move(other.state_);
        }
        return *this;
    }
    /// Unlocks.
    ~wrapper() override { close(); }

    /// As in Lock.
    /// @{
    duration remaining() const noexcept { return state_ ? wrapped().remaining() : duration{}; }
    time_point valid_until() const noexcept { return state_ ? wrapped().valid_until() : time_point{}; }
    std::uint64_t fence() const { return wrapped().fence(); }
    std::string_view token() const noexcept { return state_ ? wrapped().token() : std::string_view{}; }
    std::stop_token stop_token() const { return state_ ? wrapped().stop_token() : std::stop_token{}; }
    loss_reason lost() const noexcept { return state_ ? wrapped().lost() : loss_reason::none; }
    std::string_view key() const noexcept override { return state_ ? wrapped().key() : std::string_view{}; }
    /// @}

protected:
    struct in_process {
        turnstile turns{};
        Own own{};
    };

    explicit wrapper(Lock& lock)
        : state_{new state{nullptr, lock}} {}
    explicit wrapper(std::unique_ptr<Lock> own)
        : wrapper{*own} {
        state_->own = std::move(own);
    }

    /// False once it has been moved from.
    bool has_state() const noexcept { return state_ != nullptr; }
    Lock& wrapped() const noexcept { return state_->lock; }
    in_process& here() const { return state_->processes.get(); }
    in_process* if_used() const noexcept { return state_ ? state_->processes.find() : nullptr; }
    bool is_my_turn() const noexcept { return if_used() != nullptr && if_used()->turns.is_mine(); }

    template <class Acquire>
    result<bool> in_turn(const wish& wanted, Acquire acquire) {
        if (!state_) {
            return fail(errc::invalid_argument, {}, {}, "this lock object has been moved from");
        }
        return here().turns.pass(wanted, key(), acquire, [this] { return facts_of_lease().unanswered_since; });
    }

    lease_facts facts_of_lease() const { return inside::facts(wrapped()); }
    void take_lease_over() {
        here().turns.take_over();
        inside::take_over(wrapped());
    }

private:
    friend inside;

    struct state {
        std::unique_ptr<Lock> own;
        Lock& lock;
        detail::per_process<in_process> processes{};
    };

    void close() noexcept {
        if (in_process* const mine = if_used(); mine != nullptr && !mine->turns.try_enter()) {
            wrapped().unlock();
        }
    }

    std::unique_ptr<state> state_;
};

} // namespace distlock::inline v0_2::front
