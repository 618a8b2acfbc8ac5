// SPDX-License-Identifier: MIT
#pragma once

#include <array>
#include <cstddef>
#include <memory>
#include <new>

namespace distlock::detail {

/// Returns the calling thread's own T. Unlike a plain thread_local, it may be used by the destructors of static objects, which run later than those
/// of thread_local ones. They find a fresh T, which is never destroyed.
template <class T>
T& per_thread() {
    alignas(T) static thread_local std::array<std::byte, sizeof(T)> room;
    static thread_local T* its = nullptr;
    if (its == nullptr) {
        its = ::new (room.data()) T{};
        static thread_local const struct at_end {
            ~at_end() {
                std::destroy_at(its);
                its = ::new (room.data()) T{};
            }
        } resets;
    }
    return *its;
}

} // namespace distlock::detail
