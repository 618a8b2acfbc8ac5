// SPDX-License-Identifier: MIT
#pragma once

#include <cstdint>
#include <iosfwd>
#if __cplusplus >= 202002L
#include <concepts>
#include <format>
#endif

namespace distlock { // NOLINT(modernize-concat-nested-namespaces): mutex.hpp is C++11
inline namespace v0_2 {

/// The outcome of a release.
enum class release_outcome : std::uint8_t {
    /// The lock was ours, and is released.
    released,
    /// The key was gone already: the lease had run out, or somebody had deleted it.
    expired,
    /// Another owner has the key, which was left alone.
    taken,
    /// The server has not answered, so the key may still be taken; release(ec) sets an error code for that. Or the key is
    /// not ours any more, but a lost answer hides whether it still was.
    unknown,
};

/// Why a lease was lost.
enum class loss_reason : std::uint8_t {
    /// It is not lost.
    none,
    /// It has run out, or the server no longer had the key.
    expired,
    /// Another owner has the key.
    taken,
    /// It has run out while the server did not answer, or refused the renewals.
    unreachable,
};

/// The enumerator's name, which `<<` and std::format print too.
/// @{
constexpr const char* name_of(release_outcome outcome) noexcept {
    return outcome == release_outcome::released  ? "released"
           : outcome == release_outcome::expired ? "expired"
           : outcome == release_outcome::taken   ? "taken"
                                                 : "unknown";
}
constexpr const char* name_of(loss_reason why) noexcept {
    return why == loss_reason::none      ? "none"
           : why == loss_reason::expired ? "expired"
           : why == loss_reason::taken   ? "taken"
                                         : "unreachable";
}
/// @}

/// These are templates, so that a program's own operator is preferred.
/// @{
template <class Char, class Traits>
std::basic_ostream<Char, Traits>& operator<<(std::basic_ostream<Char, Traits>& out, release_outcome outcome) {
    return out << distlock::name_of(outcome);
}
template <class Char, class Traits>
std::basic_ostream<Char, Traits>& operator<<(std::basic_ostream<Char, Traits>& out, loss_reason why) {
    return out << distlock::name_of(why);
}
/// @}

} // namespace v0_2
} // namespace distlock

#if __cplusplus >= 202002L
/// @cond
// A partial specialisation, so that a program's own one is preferred.
template <class Outcome, class Char>
    requires std::same_as<Char, char> &&
             (std::same_as<Outcome, distlock::release_outcome> || std::same_as<Outcome, distlock::loss_reason>)
// NOLINTNEXTLINE(bugprone-std-namespace-modification): it is for our two types only
struct std::formatter<Outcome, Char> : std::formatter<const Char*, Char> {
    template <class Context>
    auto format(Outcome outcome, Context& out) const {
        return std::formatter<const Char*, Char>::format(distlock::name_of(outcome), out);
    }
};
/// @endcond
#endif
