// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/number.hpp"
#include "distlock/transport/slot_map.hpp"

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

namespace distlock::detail {

/// Recognises a node whose slot map is older than one that we have used. Such a node may be cut off, and name a master that has been replaced.
///
/// A master that takes over slots gets a config epoch above all others, so the highest epoch dates a map. CLUSTER NODES lists the epochs
/// (https://redis.io/commands/cluster-nodes).
class map_order {
public:
    /// Takes a node's reply to CLUSTER NODES. Returns false if its map is out of date. Otherwise later maps are compared with this one.
    bool accepts(std::string_view nodes) {
        listed newest;
        std::uint64_t highest = 0; // including masters whose slots were taken away by hand
        bool should_know_ours = false;
        while (!nodes.empty()) {
            const auto node = listed_in(split_off(nodes, '\n'));
            highest = std::max(highest, node.epoch);
            if (node.has_slots && node.epoch > newest.epoch) {
                newest = node;
            }
            // Epochs can fall: if the cluster is made anew, or if the node with the highest one is removed or becomes a replica. So a map
            // counts if it does not list that node, or comes from that node itself.
            should_know_ours = should_know_ours || (node.id == newest_id_ && !node.is_myself);
        }
        if (should_know_ours && highest < epoch_) {
            return false;
        }
        if (newest.has_slots) {
            newest_id_ = newest.id;
            epoch_ = newest.epoch;
        }
        return true;
    }

private:
    struct listed {
        std::string_view id{};
        bool is_myself = false;
        std::uint64_t epoch = 0;
        bool has_slots = false;
    };

    /// Reads "id address flags master ping-sent pong-received config-epoch link-state slots...". A slot in brackets is only on its way.
    static listed listed_in(std::string_view line) {
        const auto field_after = [&](int skipped) {
            for (; skipped > 0; --skipped) {
                split_off(line, ' ');
            }
            return split_off(line, ' ');
        };
        listed node{.id = field_after(0)};
        node.is_myself = field_after(1).find("myself") != line.npos;
        node.epoch = number_in<std::uint64_t>(field_after(3)).value_or(0);
        const auto slots = field_after(1);
        node.has_slots = !slots.empty() && slots.front() != '[';
        return node;
    }

    std::string newest_id_; // of the master that has epoch_
    std::uint64_t epoch_ = 0;
};

} // namespace distlock::detail
