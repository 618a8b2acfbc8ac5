// SPDX-License-Identifier: MIT
#pragma once

#include "chaos/plan.hpp"
#include "support/cluster.hpp"
#include "support/eventually.hpp"
#include "support/redis_server.hpp"
#include "support/sentinel.hpp"

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

namespace chaos {

/// Servers whose master can change.
class replicated {
public:
    virtual ~replicated() = default;

    virtual std::string url() const = 0;
    /// Of the lock's key.
    virtual distlock::test::redis_server& master() = 0;
    virtual std::vector<upheaval> upheavals() const = 0;
    /// Returns when the master has changed, and has a replica again.
    virtual void undergo(upheaval what) = 0;

protected:
    /// A failover closes connections, so a question that fails is asked again.
    static void await(const char* what, const auto& condition) {
        const auto holds = [&] {
            try {
                return condition();
            } catch (const std::runtime_error&) {
                return false;
            }
        };
        if (!distlock::test::eventually(holds, std::chrono::minutes{1})) {
            throw std::runtime_error{std::string{"waited in vain for "} + what};
        }
    }
    static bool follows(const distlock::test::redis_server& replica) {
        return replica.connect_admin().command({"INFO", "replication"}).text().contains("master_link_status:up");
    }
};

/// A master, its replica and a sentinel.
class watched_pair final : public replicated {
public:
    watched_pair() {
        servers_[1].connect_admin().command({"REPLICAOF", "127.0.0.1", std::to_string(servers_[0].port())});
        await("the replica", [&] { return follows(servers_[1]); });
        // A busy machine must not start a failover beside other faults.
        sentinel_.emplace(servers_[0].port(), 1,
                          std::vector<std::string>{"sentinel down-after-milliseconds mymaster 3000"});
    }

    std::string url() const override {
        return "redis+sentinel://127.0.0.1:" + std::to_string(sentinel_->port()) + "/mymaster";
    }
    distlock::test::redis_server& master() override {
        const auto named = sentinel_->connect_admin().command({"SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"});
        return servers_.at(named.elements().at(1).text() == std::to_string(servers_[0].port()) ? 0 : 1);
    }
    std::vector<upheaval> upheavals() const override { return {upheaval::fail_over, upheaval::crash_master}; }

    void undergo(upheaval what) override {
        await("the sentinel to see the replica", [&] { return sees_replica(); });
        auto& old = master();
        if (what == upheaval::fail_over) {
            await("a failover", [&] {
                return sentinel_->connect_admin().command({"SENTINEL", "FAILOVER", "mymaster"}).is_status("OK");
            });
        } else {
            old.kill9();
        }
        await("another master", [&] { return &master() != &old; });
        if (!old.is_running()) {
            old.start();
        }
        await("the old master to follow", [&] { return follows(old); });
    }

private:
    bool sees_replica() const {
        const auto replicas = sentinel_->connect_admin().command({"SENTINEL", "REPLICAS", "mymaster"});
        return !replicas.elements().empty() &&
               std::ranges::contains(replicas.elements()[0].elements(), distlock::reply::string("ok"));
    }

    std::array<distlock::test::redis_server, 2> servers_;
    std::optional<distlock::test::sentinel> sentinel_;
};

/// A cluster of three masters with a replica each.
class shards final : public replicated {
public:
    explicit shards(std::string_view name)
        : slot_{static_cast<std::uint16_t>(
              nodes_.connect_admin(0).command({"CLUSTER", "KEYSLOT", std::string{name}}).as_integer())} {
        for (std::size_t i = 0; i < count; ++i) { // a busy machine must not start a failover beside other faults
            nodes_.connect_admin(i).command({"CONFIG", "SET", "cluster-node-timeout", "3000"});
        }
    }

    std::string url() const override {
        std::string hosts;
        for (const auto& each : nodes_.urls()) {
            hosts.append(hosts.empty() ? "" : ",").append(each.substr(each.rfind('/') + 1));
        }
        return "redis+cluster://" + hosts;
    }
    distlock::test::redis_server& master() override { return nodes_.node(nodes_.master_of(slot_)); }
    std::vector<upheaval> upheavals() const override {
        return {upheaval::move_slot, upheaval::fail_over, upheaval::crash_master};
    }

    void undergo(upheaval what) override {
        const std::size_t old = nodes_.master_of(slot_);
        std::size_t next = partner_of(old);
        if (what == upheaval::move_slot) {
            next = (old + 1) % count;
            next = follows(nodes_.node(next)) ? partner_of(next) : next;
            nodes_.migrate(slot_, old, next);
        } else if (what == upheaval::fail_over) {
            nodes_.connect_admin(next).command({"CLUSTER", "FAILOVER"});
        } else {
            nodes_.node(old).kill9();
            await("another master", [&] { return nodes_.master_of(slot_, next) == next; });
            nodes_.node(old).start();
            nodes_.connect_admin(old).command({"CONFIG", "SET", "cluster-node-timeout", "3000"});
        }
        for (std::size_t i = 0; i < count; ++i) {
            await("all nodes to agree", [&] { return nodes_.master_of(slot_, i) == next; });
        }
        await("a replica", [&] { return follows(nodes_.node(partner_of(next))); });
    }

private:
    static constexpr std::size_t count = 6;
    static std::size_t partner_of(std::size_t node) { return (node + count / 2) % count; }

    distlock::test::cluster nodes_;
    std::uint16_t slot_;
};

} // namespace chaos
