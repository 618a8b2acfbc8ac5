// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/definition.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/front/basic_lock.hpp"
#include "distlock/front/owner.hpp"
#include "distlock/front/settings.hpp"
#include "distlock/transport/blocking_link.hpp" // for a transport of the user's

#include <memory>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>

/// Leads each call on a lock object to this process's `owner`.
namespace distlock::inline v0_2::front {

struct basic_lock::state {
    settings lock;
    detail::per_process<owner> owners{};

    static owner* if_used(const state* self) noexcept { return self != nullptr ? self->owners.find() : nullptr; }

    template <class T, class... Parameters, class... Arguments>
    static result<T> call(const state* self, result<T> (owner::*operation)(Parameters...),
                          const Arguments&... arguments) {
        if (self == nullptr) {
            return fail(errc::invalid_argument, {}, {}, "this lock object has been moved from");
        }
        return (self->owners.get(self->lock).*operation)(arguments...);
    }
};

DISTLOCK_DEFINITION void basic_lock::state_deleter::operator()(state* made) const noexcept { delete made; }

DISTLOCK_DEFINITION basic_lock::state* basic_lock::make_state(const std::shared_ptr<const engine::home>& home,
                                                              const void* conn, recipe kind,
                                                              const lock_options& options) {
    return new state{settings{home, conn, std::move(kind), options}};
}

DISTLOCK_DEFINITION basic_lock::constants basic_lock::its() const noexcept {
    if (!state_) {
        return {};
    }
    const auto& usual = *state_->lock.usual;
    return {state_->lock.key(), usual.ttl, usual.min_hold, usual.is_fenced};
}

DISTLOCK_DEFINITION lease_facts basic_lock::facts_of_lease() const noexcept {
    owner* const mine = state::if_used(state_.get());
    return mine != nullptr ? mine->facts() : lease_facts{};
}

DISTLOCK_DEFINITION std::stop_token basic_lock::stop_token() const {
    return state_ ? state_->owners.get(state_->lock).stop_token() : std::stop_token{};
}

DISTLOCK_DEFINITION std::string basic_lock::last_error() const {
    owner* const mine = state::if_used(state_.get());
    return mine != nullptr ? mine->last_error() : std::string{};
}

DISTLOCK_DEFINITION result<bool> basic_lock::acquire_lease(const wish& wanted) {
    return state::call(state_.get(), &owner::acquire, wanted);
}

DISTLOCK_DEFINITION result<bool> basic_lock::adopt_lease(const std::string& token) {
    return state::call(state_.get(), &owner::adopt, token);
}

DISTLOCK_DEFINITION result<bool> basic_lock::extend_lease(milliseconds ttl) {
    return state::call(state_.get(), &owner::extend, ttl);
}

DISTLOCK_DEFINITION result<std::string> basic_lock::detach_lease() { return state::call(state_.get(), &owner::detach); }

DISTLOCK_DEFINITION result<reply> basic_lock::run_script(std::string_view script,
                                                         std::span<const std::string_view> keys,
                                                         std::span<const std::string_view> args) {
    return state::call(state_.get(), &owner::eval_if_held, script, keys, args);
}

DISTLOCK_DEFINITION void basic_lock::take_lease_over() {
    if (owner* const mine = state::if_used(state_.get())) {
        mine->take_lease_over();
    }
}

DISTLOCK_DEFINITION void basic_lock::unlock() noexcept {
    lock_order::of_this_thread().note_unlock();
    if (owner* const mine = state::if_used(state_.get())) {
        mine->unlock();
    }
}

DISTLOCK_DEFINITION result<release_outcome> basic_lock::release_lease() {
    lock_order::of_this_thread().note_unlock();
    return state::call(state_.get(), &owner::release);
}

DISTLOCK_DEFINITION release_outcome basic_lock::last_release() const noexcept {
    owner* const mine = state::if_used(state_.get());
    return mine != nullptr ? mine->last_release() : release_outcome::unknown;
}

DISTLOCK_DEFINITION void basic_lock::close() noexcept {
    if (owner* const mine = state::if_used(state_.get())) {
        mine->close();
    }
}

} // namespace distlock::inline v0_2::front
