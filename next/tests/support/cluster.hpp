// SPDX-License-Identifier: MIT
#pragma once

#include "support/admin.hpp"
#include "support/redis_server.hpp"

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

namespace distlock::test {

/// A real cluster of three masters, each with a replica. At first nodes 0 to 2 are the masters, and node i + 3 is the
/// replica of node i. The constructor returns when the cluster works.
class cluster {
public:
    cluster();

    std::vector<std::string> urls() const;
    redis_server& node(std::size_t i) { return *nodes_[i]; }
    admin connect_admin(std::size_t i) const { return nodes_[i]->connect_admin(); }
    std::string id(std::size_t i) const { return ids_[i]; }
    /// Returns which node is the master of this slot, according to node `asked`; 6 if there is none.
    std::size_t master_of(std::uint16_t slot, std::size_t asked = 0) const;
    /// Moves the slot with all its keys.
    void migrate(std::uint16_t slot, std::size_t from, std::size_t to);

private:
    std::vector<std::unique_ptr<redis_server>> nodes_;
    std::vector<std::string> ids_;
};

} // namespace distlock::test
