// SPDX-License-Identifier: MIT
#pragma once

#include "text.hpp"

#include <distlock/lock_info.hpp>

#include <string>

namespace with_lock {

/// False for another library's lock, and for a user's data.
inline bool has_label(const distlock::party& who) { return who.since || !who.owner.empty(); }

/// A token as it is shown, and as --token takes it. People paste it into a shell, so ours comes without its label, and
/// any other can stand between single quotes.
inline std::string shown_token(const distlock::party& who) {
    if (has_label(who)) {
        return who.token.substr(0, who.token.find('|'));
    }
    auto shown = escaped(who.token);
    for (auto at = shown.find('\''); at != shown.npos; at = shown.find('\'', at)) {
        shown.replace(at, 1, "\\u{27}");
    }
    return shown;
}

} // namespace with_lock
