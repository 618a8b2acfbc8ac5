// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/number.hpp"
#include "distlock/reply.hpp"

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace distlock::inline v0_2::transport {

/// What a sentinel says of its master.
struct sentinel_word {
    std::string host;
    std::uint16_t port = 0; ///< 0: nothing
    std::uint64_t epoch = 0;
    bool is_promoting = false; ///< a replica is being made the master, and is not named yet
};

/// Reads the replies to SENTINEL MASTER and to SENTINEL GET-MASTER-ADDR-BY-NAME.
inline sentinel_word word_in(const reply& state, const reply& address) {
    sentinel_word made;
    if (const auto& parts = address.elements(); parts.size() == 2 && !parts[0].text().empty()) {
        made.host = parts[0].text();
        made.port = detail::number_in<std::uint16_t>(parts[1].text()).value_or(0);
    }
    const auto& fields = state.elements();
    for (std::size_t i = 0; i + 1 < fields.size(); i += 2) {
        const std::string_view value = fields[i + 1].text();
        if (fields[i].text() == "config-epoch") {
            made.epoch = detail::number_in<std::uint64_t>(value).value_or(0);
        } else if (fields[i].text() == "failover-state") { // not wait_start: that sentinel may never be elected
            made.is_promoting = value == "select_slave" || value == "send_slaveof_noone" || value == "wait_promotion";
        }
    }
    return made;
}

} // namespace distlock::inline v0_2::transport
