// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/number.hpp"
#include "distlock/protocol/key_names.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/split_off.hpp"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

/// Which slot a key has, and what the nodes of a cluster say about the slots' masters.
/// (https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/)
namespace distlock::inline v0_2::transport {

inline constexpr std::uint16_t slot_count = 16384;

/// CRC-16/XMODEM of the key, or of its hash tag if it has one.
constexpr std::uint16_t slot_of(std::string_view key) noexcept {
    if (protocol::has_hash_tag(key)) {
        split_off(key, '{');
        key = key.substr(0, key.find('}'));
    }
    unsigned crc = 0;
    for (const char each : key) {
        crc ^= static_cast<unsigned>(static_cast<unsigned char>(each)) << 8U;
        for (int bit = 0; bit < 8; ++bit) {
            crc = (crc & 0x8000U) != 0 ? (crc << 1U) ^ 0x1021U : crc << 1U;
        }
    }
    return static_cast<std::uint16_t>(crc % slot_count);
}

/// It points into a reply. An empty host means that of the node that has sent it.
struct node_address {
    std::string_view host;
    std::uint16_t port = 0;
};

/// Reads the error "MOVED slot host:port" or "ASK slot host:port". Returns nullopt for any other.
inline std::optional<node_address> redirection_in(std::string_view error) {
    const auto code = split_off(error, ' ');
    split_off(error, ' ');
    const auto colon = error.rfind(':');
    const auto port = detail::number_in<std::uint16_t>(error.substr(colon + 1));
    if ((code != "MOVED" && code != "ASK") || colon == error.npos || !port) {
        return std::nullopt;
    }
    return node_address{error.starts_with('?') ? std::string_view{} : error.substr(0, colon), *port};
}

/// Reads a node in the reply to CLUSTER SLOTS: host, port, ID and metadata. The host is nil if the nodes are behind a
/// load balancer. A node that only lacks a name has "?" there, and its address in the metadata.
inline std::optional<node_address> node_in(const reply& node) {
    const auto& parts = node.elements();
    if (parts.size() < 2 || parts[1].as_integer() <= 0 || parts[1].as_integer() > 65535) {
        return std::nullopt;
    }
    node_address made{parts[0].text(), static_cast<std::uint16_t>(parts[1].as_integer())};
    if (parts[0].is_string() && (made.host.empty() || made.host == "?")) {
        made.host = {};
        for (std::size_t i = 0; parts.size() > 3 && i + 1 < parts[3].elements().size(); i += 2) {
            if (parts[3].elements()[i].text() == "ip") {
                made.host = parts[3].elements()[i + 1].text();
            }
        }
    }
    return made;
}

/// True for an element of the reply to CLUSTER SLOTS that has a first slot, a last one and a master. Replicas follow.
inline bool is_slot_range(const reply& range) {
    const auto& parts = range.elements();
    return parts.size() >= 3 && parts[0].is_integer() && parts[0].as_integer() >= 0 &&
           parts[0].as_integer() <= parts[1].as_integer() && parts[1].as_integer() < slot_count && node_in(parts[2]);
}

/// The highest config epoch in the reply to CLUSTER NODES, where it is the seventh field of each line. A master that
/// takes over slots gets an epoch above all others, so this dates a node's map.
inline std::uint64_t highest_epoch_in(std::string_view nodes) {
    std::uint64_t highest = 0;
    while (!nodes.empty()) {
        auto line = split_off(nodes, '\n');
        for (int i = 0; i < 6; ++i) {
            split_off(line, ' ');
        }
        highest = std::max(highest, detail::number_in<std::uint64_t>(split_off(line, ' ')).value_or(0));
    }
    return highest;
}

} // namespace distlock::inline v0_2::transport
