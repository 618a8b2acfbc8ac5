// SPDX-License-Identifier: MIT
#pragma once

#include <cxxabi.h>
#include <sys/mman.h>
#include <ucontext.h>
#include <unistd.h>

#include <csignal>
#include <cstddef>
#include <cstdint>
#include <new>
#include <utility>

// The sanitizers have to be told of each change of the stack.
#ifdef __has_feature
#if __has_feature(address_sanitizer)
#define DISTLOCK_HAS_ASAN
#endif
#if __has_feature(thread_sanitizer)
#define DISTLOCK_HAS_TSAN
#endif
#endif
#if defined(__SANITIZE_ADDRESS__) || defined(DISTLOCK_HAS_ASAN)
#include <sanitizer/common_interface_defs.h>
#define DISTLOCK_ASAN(...) __VA_ARGS__
#else
#define DISTLOCK_ASAN(...)
#endif
#if defined(__SANITIZE_THREAD__) || defined(DISTLOCK_HAS_TSAN)
#include <sanitizer/tsan_interface.h>
#define DISTLOCK_TSAN(...) __VA_ARGS__
#else
#define DISTLOCK_TSAN(...)
#endif

#ifdef _LIBCPPABI_VERSION
// libc++abi has this function of the Itanium C++ ABI too, but its <cxxabi.h> does not declare it.
// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
namespace __cxxabiv1 {
struct __cxa_eh_globals;
extern "C" __cxa_eh_globals* __cxa_get_globals();
} // namespace __cxxabiv1
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)
#endif

namespace distlock::detail {

/// A stack of its own for a function, which runs from each enter() until it calls leave().
class stack {
public:
    /// Only pages that are used take memory. The next page is inaccessible, so that an overflow crashes.
    static constexpr std::size_t size = std::size_t{256} * 1024;
    using function = void (*)(void*);

    /// The first enter() calls `body(with)`, which must neither return nor throw. Throws std::bad_alloc.
    stack(function body, void* with)
        : body_{body}
        , with_{with}
        , guard_{static_cast<std::size_t>(::sysconf(_SC_PAGESIZE))}
        , room_{
              ::mmap(nullptr, guard_ + size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0)} {
        if (room_ == MAP_FAILED) { // NOLINT(performance-no-int-to-ptr): the system's own macro
            throw std::bad_alloc{};
        }
        ::mprotect(room_, guard_, PROT_NONE);
        ::getcontext(&inside_);
        inside_.uc_stack.ss_sp = bottom();
        inside_.uc_stack.ss_size = size;
        inside_.uc_link = nullptr;
        const auto self = std::uint64_t{reinterpret_cast<std::uintptr_t>(this)}; // a pointer may have only 32 bits
        ::makecontext(&inside_, reinterpret_cast<void (*)()>(&stack::run), 2, static_cast<unsigned>(self >> 32U),
                      static_cast<unsigned>(self));
        DISTLOCK_TSAN(thread_inside_ = __tsan_create_fiber(0);)
    }
    stack(const stack&) = delete;
    stack& operator=(const stack&) = delete;
    /// Does not destroy the objects that the function has on the stack.
    ~stack() {
        DISTLOCK_TSAN(__tsan_destroy_fiber(thread_inside_);)
        ::munmap(room_, guard_ + size);
    }

    /// Called from outside: continues the function until it calls leave().
    void enter() noexcept {
        swap_exceptions();
        // swapcontext() installs the signal mask of the context. That has to be the one that this thread has now.
        ::pthread_sigmask(SIG_SETMASK, nullptr, &inside_.uc_sigmask);
        DISTLOCK_ASAN(void* fake = nullptr; __sanitizer_start_switch_fiber(&fake, bottom(), size);)
        DISTLOCK_TSAN(thread_outside_ = __tsan_get_current_fiber(); __tsan_switch_to_fiber(thread_inside_, 0);)
        ::swapcontext(&outside_, &inside_);
        DISTLOCK_ASAN(__sanitizer_finish_switch_fiber(fake, nullptr, nullptr);)
        swap_exceptions();
    }
    /// Called by the function: returns to the caller of enter(). The next enter() may come from another thread.
    void leave() noexcept {
        DISTLOCK_ASAN(void* fake = nullptr; __sanitizer_start_switch_fiber(&fake, under_outside_, size_outside_);)
        DISTLOCK_TSAN(__tsan_switch_to_fiber(thread_outside_, 0);)
        ::swapcontext(&inside_, &outside_);
        DISTLOCK_ASAN(__sanitizer_finish_switch_fiber(fake, &under_outside_, &size_outside_);)
    }

private:
    static void run(unsigned high, unsigned low) noexcept {
        const std::uint64_t address = std::uint64_t{high} << 32U | low;
        auto& self = *reinterpret_cast<stack*>(address); // NOLINT(performance-no-int-to-ptr)
        DISTLOCK_ASAN(__sanitizer_finish_switch_fiber(nullptr, &self.under_outside_, &self.size_outside_);)
        self.body_(self.with_);
    }
    void* bottom() const noexcept { return static_cast<std::byte*>(room_) + guard_; }

    /// What the C++ runtime stores for each thread about exceptions in flight (Itanium C++ ABI, 2.2.2). Each stack needs its
    /// own.
    struct exceptions {
        void* caught = nullptr;
        unsigned uncaught = 0;
    };
    void swap_exceptions() noexcept {
        auto* const now = reinterpret_cast<exceptions*>(abi::__cxa_get_globals());
        std::swap(now->caught, exceptions_.caught);
        std::swap(now->uncaught, exceptions_.uncaught);
    }

    function body_;
    void* with_;
    std::size_t guard_;
    void* room_;
    ucontext_t inside_{};
    ucontext_t outside_{};
    exceptions exceptions_;
    DISTLOCK_ASAN(const void* under_outside_ = nullptr; std::size_t size_outside_ = 0;)
    DISTLOCK_TSAN(void* thread_inside_ = nullptr; void* thread_outside_ = nullptr;)
};

} // namespace distlock::detail
