// SPDX-License-Identifier: MIT
#pragma once

#include <array>
#include <cstddef>
#include <memory>
#include <new>

namespace distlock::detail {

/// Returns what per_thread() has made for the calling thread, or nullptr. For code that must not fail: the first per_thread() registers a destructor, and
/// glibc ends the process if it has no memory for that (__cxa_thread_atexit_impl).
template <class T>
T*& per_thread_if_made() noexcept {
    static thread_local T* its = nullptr;
    return its;
}

/// Returns the calling thread's own T. Unlike a plain thread_local, it may be used by the destructors of static objects, which run later than those
/// of thread_local ones. They find a fresh T, which is never destroyed.
template <class T>
T& per_thread() {
    alignas(T) static thread_local std::array<std::byte, sizeof(T)> room;
    auto*& its = per_thread_if_made<T>();
    if (its == nullptr) {
        its = ::new (room.data()) T{};
        static thread_local const struct at_end {
            ~at_end() {
                std::destroy_at(per_thread_if_made<T>());
                per_thread_if_made<T>() = ::new (room.data()) T{};
            }
        } resets;
    }
    return *its;
}

} // namespace distlock::detail
