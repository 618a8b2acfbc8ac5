// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/endpoint.hpp"

#include <cstdint>
#include <optional>
#include <utility>

namespace distlock::detail {

/// Compares the addresses of two masters, as sentinels name them.
inline bool is_same_server(const endpoint& one, const endpoint& other) noexcept {
    return one.host == other.host && one.port == other.port;
}

/// How far a search for the master has come.
struct search_result {
    /// The search is over.
    search_result(std::optional<endpoint> found = std::nullopt) noexcept
        : master{std::move(found)} {}
    static search_result pending() noexcept {
        search_result result;
        result.is_pending = true;
        return result;
    }

    std::optional<endpoint> master;
    /// Grows with each failover, so it suggests which of two answers is out of date; nullopt if unknown.
    std::optional<std::uint64_t> epoch;
    bool is_pending = false;
};

} // namespace distlock::detail
