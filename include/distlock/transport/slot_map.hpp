// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/number.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/slot.hpp"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

/// Reads what the nodes of a cluster say about which master serves which slot. All of it comes from servers, so it may contain anything.
namespace distlock::detail {

struct node_address {
    std::string host;
    std::uint16_t port = 0;

    std::string text() const { return host + ':' + std::to_string(port); }
    friend bool operator==(const node_address&, const node_address&) = default;
};

/// Removes the text up to the first `separator` from `rest`, and the separator too. Returns that text.
inline std::string_view split_off(std::string_view& rest, char separator) {
    const auto first = rest.substr(0, rest.find(separator));
    rest.remove_prefix(std::min(first.size() + 1, rest.size()));
    return first;
}

/// Reads "host:port@busport,name", where "@busport" and ",name" may be missing. A node that does not know its own address sends no host or "?"; then
/// the host is `asked`, the one that we have asked.
inline std::optional<node_address> node_address_in(std::string_view text, std::string_view asked) {
    text = text.substr(0, text.find_first_of("@,"));
    const auto colon = text.rfind(':');
    if (colon == text.npos) {
        return std::nullopt;
    }
    const auto port = number_in<std::uint16_t>(text.substr(colon + 1));
    const auto host = text.substr(0, colon);
    return port ? std::optional{node_address{std::string{host.empty() || host == "?" ? asked : host}, *port}}
                : std::nullopt;
}

/// The reply "MOVED slot host:port" or "ASK slot host:port".
struct slot_redirection {
    std::uint16_t slot = 0;
    node_address to;
    bool is_ask = false; ///< the slot is still being moved, so the command needs ASKING in front of it
};
/// Returns nullopt for any other error. `asked` is the host that has answered.
inline std::optional<slot_redirection> slot_redirection_in(std::string_view text, std::string_view asked) {
    const auto code = split_off(text, ' ');
    const auto slot = number_in<std::uint16_t>(split_off(text, ' '));
    auto to = node_address_in(text, asked);
    if ((code != "MOVED" && code != "ASK") || !slot || *slot >= slots_of_a_cluster || !to) {
        return std::nullopt;
    }
    return slot_redirection{*slot, *std::move(to), code == "ASK"};
}

/// Consecutive slots of one master, from `first` to `last` inclusive.
struct slot_range {
    std::uint16_t first;
    std::uint16_t last;
    node_address master;
    std::vector<node_address> replicas{};
};

/// Returns the host of a node that does not say it in its first field. Nil there means `asked`, the host that we have asked: the nodes are behind a
/// load balancer. A node that only lacks a name has its address in the metadata, as "ip" and a value.
inline std::string unnamed_host_in(const reply& node, std::string_view asked) {
    constexpr std::size_t metadata = 3;
    if (node.elements().size() > metadata && !node.elements()[0].is_nil()) {
        const auto& pairs = node.elements()[metadata].elements();
        for (std::size_t i = 0; i + 1 < pairs.size(); i += 2) {
            if (pairs[i] == reply::string("ip") && pairs[i + 1].is_string() && !pairs[i + 1].text().empty()) {
                return pairs[i + 1].text();
            }
        }
    }
    return std::string{asked};
}

inline std::optional<std::uint16_t> number_up_to(std::int64_t most, const reply& number) {
    return number.is_integer() && number.as_integer() >= 0 && number.as_integer() <= most
               ? std::optional{static_cast<std::uint16_t>(number.as_integer())}
               : std::nullopt;
}

/// Reads one node in the reply to CLUSTER SLOTS.
inline std::optional<node_address> listed_node_in(const reply& node, std::string_view asked) {
    if (node.elements().size() < 2) {
        return std::nullopt;
    }
    const auto& host = node.elements()[0];
    const auto port = number_up_to(65535, node.elements()[1]);
    if (!port || !(host.is_string() || host.is_nil())) {
        return std::nullopt;
    }
    const bool named = host.is_string() && !host.text().empty() && host.text() != "?";
    return node_address{named ? host.text() : unnamed_host_in(node, asked), *port};
}

/// Reads the reply to CLUSTER SLOTS: arrays of a first slot, a last slot, the master and its replicas, where a node is an array of a host, a port and
/// more (https://redis.io/docs/latest/commands/cluster-slots/). Returns an empty vector if there is no master with slots in it.
inline std::vector<slot_range> slot_ranges_in(const reply& answer, std::string_view asked) {
    std::vector<slot_range> found;
    for (const auto& range : answer.elements()) {
        const auto& parts = range.elements();
        if (parts.size() < 3) {
            continue;
        }
        const auto first = number_up_to(slots_of_a_cluster - 1, parts[0]);
        const auto last = number_up_to(slots_of_a_cluster - 1, parts[1]);
        const auto master = listed_node_in(parts[2], asked);
        if (first && last && *first <= *last && master) {
            found.push_back({*first, *last, *master});
            for (std::size_t i = 3; i < parts.size(); ++i) {
                if (const auto replica = listed_node_in(parts[i], asked)) {
                    found.back().replicas.push_back(*replica);
                }
            }
        }
    }
    return found;
}

/// Reads the reply to CLUSTER NODES, and returns its highest config epoch; 0 if it has none. A master that takes over slots gets an epoch above
/// all others, so this dates a node's slot map. It is the seventh field of each line (https://redis.io/commands/cluster-nodes).
inline std::uint64_t highest_epoch_in(std::string_view nodes) {
    constexpr int fields_before = 6;
    std::uint64_t highest = 0;
    while (!nodes.empty()) {
        auto line = split_off(nodes, '\n');
        for (int i = 0; i < fields_before; ++i) {
            split_off(line, ' ');
        }
        highest = std::max(highest, number_in<std::uint64_t>(split_off(line, ' ')).value_or(0));
    }
    return highest;
}

/// Reads the reply to CLUSTER INFO, and returns the node's config epoch or, for a replica, that of its master; 0 if it has none
/// (cluster_my_epoch in Redis's cluster.c).
inline std::uint64_t own_epoch_in(std::string_view info) {
    while (!info.empty()) {
        if (auto line = split_off(info, '\n'); split_off(line, ':') == "cluster_my_epoch") {
            return number_in<std::uint64_t>(split_off(line, '\r')).value_or(0);
        }
    }
    return 0;
}

} // namespace distlock::detail
