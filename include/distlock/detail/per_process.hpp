// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/fork.hpp"

#include <atomic>
#include <functional>
#include <memory>
#include <utility>

namespace distlock::detail {

/// Holds an object that a forked child cannot use, because the parent's threads do not exist there, and mutexes that they held stay locked.
/// The child makes a new object when it first calls get().
template <class T>
class per_process {
public:
    using maker = std::function<std::unique_ptr<T>()>;

    explicit per_process(maker make)
        : make_{std::move(make)}
        , current_{new entry{make_()}} {}
    per_process(const per_process&) = delete;
    per_process& operator=(const per_process&) = delete;
    /// A child does not destroy its parent's object, because a thread of the parent may have been using it during the fork.
    ~per_process() {
        if (const std::unique_ptr<entry> mine{current_.load()}; !mine->is_ours()) {
            static_cast<void>(mine->object.release());
        }
    }

    T& get() {
        auto* found = current_.load();
        if (!found->is_ours()) {
            auto fresh = std::make_unique<entry>(make_());
            if constexpr (requires { fresh->object->inherit(*found->object); }) {
                fresh->object->inherit(*found->object);
            }
            if (auto* const parents = found; current_.compare_exchange_strong(found, fresh.get())) {
                found = fresh.release();
                if constexpr (requires { parents->object->leave_to_parent(); }) {
                    parents->object->leave_to_parent();
                }
            } // else another thread of this process was faster
        }
        return *found->object;
    }

private:
    struct entry {
        explicit entry(std::unique_ptr<T> made) noexcept
            : object{std::move(made)} {}
        bool is_ours() const noexcept { return process.is_current(); }

        std::unique_ptr<T> object;
        process_mark process{};
    };

    maker make_;
    std::atomic<entry*> current_;
};

} // namespace distlock::detail
