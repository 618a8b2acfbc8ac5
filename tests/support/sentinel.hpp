// SPDX-License-Identifier: MIT
#pragma once

#include "support/admin.hpp"
#include "support/net.hpp"
#include "support/process.hpp"
#include "support/temp_dir.hpp"

#include <string>
#include <vector>

namespace distlock::test {

/// A real sentinel of the test's own (redis-server --sentinel) on a free port of 127.0.0.1, which watches a master
/// under the name "mymaster". It ends with this object.
class sentinel {
public:
    /// `quorum` sentinels have to agree that the master is down. `more` are further lines for the configuration.
    sentinel(int master_port, int quorum, const std::vector<std::string>& more = {});

    int port() const noexcept { return port_; }
    std::string url() const { return "redis://127.0.0.1:" + std::to_string(port_); }
    admin connect_admin() const { return admin{port_}; }
    void suspend() { process_.suspend(); }
    void resume() { process_.resume(); }
    void kill9() { process_.kill9(); }

private:
    temp_dir dir_;
    unique_fd reserved_; // keeps the port
    int port_ = 0;
    process process_;
};

} // namespace distlock::test
