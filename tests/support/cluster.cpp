// SPDX-License-Identifier: MIT
#include "support/cluster.hpp"

#include "support/eventually.hpp"
#include "support/net.hpp"

#include <algorithm>
#include <chrono>
#include <stdexcept>

namespace distlock::test {
namespace {

constexpr std::size_t masters = 3;
constexpr std::size_t all = 2 * masters;

void must(bool condition, const char* what) {
    if (!condition) {
        throw std::runtime_error{std::string{"the cluster does not come up: "} + what};
    }
}

/// Returns a field of CLUSTER INFO.
std::uint64_t epoch(admin& node, const std::string& field) {
    const auto info = node.command({"CLUSTER", "INFO"}).text();
    return std::stoull(std::string{info.substr(info.find(field + ':') + field.size() + 1)});
}

} // namespace

cluster::cluster() {
    std::vector<admin> admins;
    for (std::size_t i = 0; i < all; ++i) {
        nodes_.push_back(std::make_unique<redis_server>(redis_server_options{
            .args = {"--cluster-node-timeout", "1000", "--cluster-replica-validity-factor", "0"}, .cluster = true}));
        admins.push_back(nodes_.back()->connect_admin());
        ids_.push_back(admins.back().command({"CLUSTER", "MYID"}).text());
    }
    nodes_[0]->serve_slots(0, 5460);
    nodes_[1]->serve_slots(5461, 10922);
    nodes_[2]->serve_slots(10923, 16383);
    for (std::size_t i = 0; i < masters; ++i) {
        admins[i].command({"CLUSTER", "SET-CONFIG-EPOCH", std::to_string(i + 1)});
    }
    for (std::size_t i = 1; i < all; ++i) {
        admins[0].command({"CLUSTER", "MEET", "127.0.0.1", std::to_string(nodes_[i]->port())});
    }
    for (std::size_t i = masters; i < all; ++i) {
        must(eventually([&] { return admins[i].command({"CLUSTER", "REPLICATE", ids_[i - masters]}).is_status("OK"); },
                        std::chrono::seconds{20}),
             "replicas");
    }
    for (auto& each : admins) {
        must(eventually(
                 [&] {
                     const auto info = each.command({"CLUSTER", "INFO"}).text();
                     const auto nodes = each.command({"CLUSTER", "NODES"}).text();
                     std::size_t replicas = 0;
                     for (auto at = nodes.find("slave"); at != nodes.npos; at = nodes.find("slave", at + 1)) {
                         ++replicas;
                     }
                     return info.contains("cluster_state:ok") && replicas == masters;
                 },
                 std::chrono::seconds{30}),
             "a node does not know all");
    }
    for (std::size_t i = masters; i < all; ++i) {
        must(eventually([&] { return admins[i].info("master_link_status") == "up"; }, std::chrono::seconds{20}),
             "links");
    }
}

std::vector<std::string> cluster::urls() const {
    std::vector<std::string> made;
    for (const auto& each : nodes_) {
        made.push_back(each->url_tcp());
    }
    return made;
}

std::size_t cluster::master_of(std::uint16_t slot, std::size_t asked) const {
    const auto slots = nodes_[asked]->connect_admin().command({"CLUSTER", "SLOTS"});
    for (const auto& range : slots.elements()) {
        const auto& parts = range.elements();
        if (parts[0].as_integer() <= slot && slot <= parts[1].as_integer()) {
            const auto id = parts[2].elements()[2].text();
            return static_cast<std::size_t>(std::ranges::find(ids_, id) - ids_.begin());
        }
    }
    return all;
}

void cluster::migrate(std::uint16_t slot, std::size_t from, std::size_t to) {
    auto source = connect_admin(from);
    auto target = connect_admin(to);
    const auto number = std::to_string(slot);
    // If both nodes claimed a slot in the same epoch, one of them would give it up later.
    must(eventually([&] { return epoch(target, "cluster_current_epoch") >= epoch(source, "cluster_my_epoch"); }),
         "the target does not hear of the source's epoch");
    must(target.command({"CLUSTER", "SETSLOT", number, "IMPORTING", ids_[from]}).is_status("OK"), "importing");
    must(source.command({"CLUSTER", "SETSLOT", number, "MIGRATING", ids_[to]}).is_status("OK"), "migrating");
    for (;;) {
        const auto keys = source.command({"CLUSTER", "GETKEYSINSLOT", number, "100"});
        if (keys.elements().empty()) {
            break;
        }
        for (const auto& key : keys.elements()) {
            source.command({"MIGRATE", "127.0.0.1", std::to_string(nodes_[to]->port()), key.text(), "0", "5000"});
        }
    }
    for (auto* const each : {&target, &source}) {
        must(each->command({"CLUSTER", "SETSLOT", number, "NODE", ids_[to]}).is_status("OK"), "node");
    }
}

} // namespace distlock::test
