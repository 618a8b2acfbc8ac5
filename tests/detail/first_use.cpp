// SPDX-License-Identifier: MIT
//
// If one thread forks while another initialises a function's static variable, the child waits for that variable for ever. So the library's have to
// be ready when main() begins. This is a program of its own, because other tests would have used them already.
#include <distlock/detail/fork.hpp>
#include <distlock/error.hpp>

#include <cstdint>

namespace {
int initialisations = 0;
} // namespace

// The compiler calls __cxa_guard_acquire() before it initialises such a variable (Itanium C++ ABI, "One-time Construction API").
// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the names that the linker's --wrap uses
extern "C" int __real___cxa_guard_acquire(std::int64_t* guard);
extern "C" int __wrap___cxa_guard_acquire(std::int64_t* guard) {
    ++initialisations;
    return __real___cxa_guard_acquire(guard);
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

int main() {
    const int before = initialisations;
    const bool works = distlock::detail::process_mark{}.is_current() && make_error_code(distlock::errc::refused);
    return works && before > 0 && initialisations == before ? 0 : 1;
}
