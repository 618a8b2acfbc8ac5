// SPDX-License-Identifier: MIT
#pragma once

namespace distlock::test {

/// Returns how often to repeat a step. Sanitizers make each round several times slower, and need few rounds to see the same code.
template <class Count>
constexpr Count rounds(Count usual) noexcept {
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    return (usual + 5) / 6;
#else
    return usual;
#endif
}

} // namespace distlock::test
