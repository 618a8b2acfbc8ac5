// SPDX-License-Identifier: MIT
//
// A watchdog sends all renewals that are due before it waits for the first reply. Otherwise servers that are far away would cost leases.
#include "support/eventually.hpp"
#include "support/fault_proxy.hpp"
#include "support/redis_server.hpp"

#include <distlock/hiredis.hpp>
#include <distlock/redis_lock.hpp>
#include <distlock/redlock.hpp>
#include <distlock/watchdog.hpp>

#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <deque>
#include <set>
#include <string>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

constexpr std::size_t many = 20;

bool extends(const resp::argv& argv) {
    const protocol::script& script = protocol::exclusive::extend_script;
    return argv.size() > 3 && (argv[1] == script.text || argv[1] == script.sha1);
}

/// Takes many locks, and returns whether the proxy sees the renewals of all of them while it holds the first one back.
template <class Lock, class To>
bool renews_together(To& to, fault_proxy& way, const std::string& held) {
    watchdog dog{to};
    std::deque<Lock> locks;
    for (std::size_t i = 0; i < many; ++i) {
        locks.emplace_back(to, "k" + std::to_string(i), lock_options{.ttl = 3s, .watchdog = &dog}).lock();
    }
    way.on({[&](const resp::argv& argv) { return extends(argv) && argv[0] == held; }}, fault::hold_request());
    const bool all = way.wait_for([&](const proxy_traffic& traffic) {
        std::set<std::string> renewed;
        for (const auto& each : traffic.commands) {
            if (extends(each) && each[0] == held) {
                renewed.insert(each[3]);
            }
        }
        return renewed.size() == many;
    });
    way.clear();
    way.deliver_held();
    return all;
}

TEST(RenewalsTogether, a_server_that_does_not_know_the_script_gets_its_text_for_all) {
    redis_server server;
    fault_proxy way{server};
    hiredis_connection redis{way.url_unix()};
    EXPECT_TRUE(renews_together<redis_lock<hiredis_connection>>(redis, way, "EVAL"));
}

TEST(RenewalsTogether, a_quorum_is_asked_for_all) {
    std::deque<redis_server> servers(2);
    fault_proxy way{servers[0]};
    quorum<hiredis_connection> masters{{way.url_unix(), servers[1].url_unix()}, {.patience = 5s}};
    EXPECT_TRUE(renews_together<redlock<hiredis_connection>>(masters, way, "EVAL"));
}

} // namespace
} // namespace distlock::test
