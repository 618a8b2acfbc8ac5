// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/fork.hpp"

#include <atomic>
#include <functional>
#include <memory>
#include <utility>

namespace distlock::detail {

/// Holds an object that a forked child cannot use, because the parent's threads do not exist there, and mutexes that they held stay locked.
/// The child makes a new object when it first asks for it. It never destroys its parent's, which a thread may have been using during the fork.
template <class T>
class per_process {
public:
    using maker = std::function<std::unique_ptr<T>()>;

    explicit per_process(maker make)
        : make_{std::move(make)}
        , current_{new entry{new_object(), true}} {}
    per_process(const per_process&) = delete;
    per_process& operator=(const per_process&) = delete;
    ~per_process() { delete current_.load(); }

    /// Not after let_go().
    T& get() {
        const auto* const found = current_.load();
        return found->process.is_current() ? *found->kept : *share();
    }

    /// Returns the object of this process, and keeps it alive. A share that a child has inherited does not keep the child's object: the child may
    /// have to abandon whatever holds that share.
    std::shared_ptr<T> share() {
        for (auto* found = current_.load();;) {
            auto old = found->object.lock();
            if (old && found->process.is_current()) {
                return old;
            }
            auto made = new_object();
            if constexpr (requires { made->inherit(*old); }) {
                if (old) {
                    made->inherit(*old);
                }
            }
            auto fresh = std::make_unique<entry>(made, is_kept_.load());
            if (current_.compare_exchange_strong(found, fresh.get())) { // the old entry stays: others may be reading it
                static_cast<void>(fresh.release());
                if constexpr (requires { old->leave_to_parent(); }) {
                    if (old) {
                        old->leave_to_parent();
                    }
                }
                return made;
            }
        }
    }

    /// From now on, the object only lives for as long as this process has a share of it.
    void let_go() noexcept {
        is_kept_ = false;
        current_.load()->kept.reset();
    }

private:
    struct entry {
        entry(const std::shared_ptr<T>& made, bool is_kept) noexcept
            : object{made}
            , kept{is_kept ? made : nullptr} {}

        const std::weak_ptr<T> object;
        std::shared_ptr<T> kept;
        process_mark process{};
    };

    std::shared_ptr<T> new_object() const {
        return {make_().release(), [process = process_mark{}](T* made) {
                    if (process.is_current()) {
                        delete made;
                    }
                }};
    }

    maker make_;
    std::atomic<bool> is_kept_{true};
    std::atomic<entry*> current_;
};

} // namespace distlock::detail
