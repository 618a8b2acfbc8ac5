// SPDX-License-Identifier: MIT
#pragma once

#include <cstdint>
#include <iosfwd>

namespace distlock {

/// The outcome of a release.
enum class release_outcome : std::uint8_t {
    /// The key held our token and was deleted. This is also the result if the first try, within the lease, was not answered and the second one
    /// finds the key gone, or finds another owner before our lease is over. A refused try counts too, because the connection repeats it by itself.
    /// (That is wrong if the server has lost the key, or somebody has deleted it, and the lock has not noticed.)
    released,
    /// The key was gone already: the lease had run out, or somebody deleted the key. Readers or holders of permits may have it by now.
    expired,
    /// The key holds another owner's token, and was left alone. An exclusive lock on one key also says so if readers or holders of permits have it,
    /// except for a writer within its min_hold.
    taken,
    /// With an error code: the server has not answered. Call release() again, or let the ttl free the key. Without one: only the second try was
    /// answered, and the lease was over by then. The key is not ours any more, but nobody can tell whether the first try has freed it.
    unknown,
};

/// Why a lease was lost.
enum class loss_reason : std::uint8_t {
    /// It is not lost.
    none,
    /// It ran out by the local clock, or the server no longer had the key. Readers or holders of permits may have it by now.
    expired,
    /// Another owner has the key.
    taken,
    /// It ran out by the local clock while the server could not be reached to extend it, or refused the watchdog's renewals. To learn the
    /// reason, call extend() before that, for example after observer::endangered().
    unreachable,
};

/// Prints the enumerator's name. (These are templates, so that a program's own operator is preferred.)
/// @{
template <class Char, class Traits>
std::basic_ostream<Char, Traits>& operator<<(std::basic_ostream<Char, Traits>& out, release_outcome outcome) {
    return out << (outcome == release_outcome::released  ? "released"
                   : outcome == release_outcome::expired ? "expired"
                   : outcome == release_outcome::taken   ? "taken"
                                                         : "unknown");
}
template <class Char, class Traits>
std::basic_ostream<Char, Traits>& operator<<(std::basic_ostream<Char, Traits>& out, loss_reason why) {
    return out << (why == loss_reason::none      ? "none"
                   : why == loss_reason::expired ? "expired"
                   : why == loss_reason::taken   ? "taken"
                                                 : "unreachable");
}
/// @}

} // namespace distlock
