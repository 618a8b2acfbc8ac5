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

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <deque>
#include <set>
#include <string>
#include <string_view>

namespace distlock::test {
namespace {

using namespace std::chrono_literals;

constexpr std::size_t many = 20;

bool is_renewal(const resp::argv& argv) {
    return argv.size() > 3 && argv[0].starts_with("EVAL") && argv[3].starts_with('k');
}
bool renews_with_text(const resp::argv& argv) { return is_renewal(argv) && argv[0] == "EVAL"; }

/// Keeps a watchdog's thread in a callback until `may_go_on` is set.
struct brake : observer {
    void renewed(std::string_view /*key*/, duration /*remaining*/) override {
        is_engaged = true;
        eventually([&] { return may_go_on.load(); });
    }
    std::atomic<bool> is_engaged{false};
    std::atomic<bool> may_go_on{false};
};

/// Takes many locks, and returns whether the proxy sees the renewals of all of them behind the first with a script's text, which it holds back. The
/// watchdog is stopped until all are due. Otherwise they would fall into several batches on a busy machine.
template <class Lock, class To>
bool renews_together(To& to, fault_proxy& way, const redis_server& behind) {
    brake stopped;
    watchdog dog{to};
    Lock first{to, "brake", {.ttl = 1500ms, .watchdog = &dog, .observe = &stopped}};
    first.lock();
    EXPECT_TRUE(eventually([&] { return stopped.is_engaged.load(); }));
    behind.connect_admin().command({"SCRIPT", "FLUSH"});
    std::deque<Lock> locks;
    for (std::size_t i = 0; i < many; ++i) {
        locks.emplace_back(to, "k" + std::to_string(i), lock_options{.ttl = 6s, .watchdog = &dog}).lock();
    }
    const auto before = static_cast<std::ptrdiff_t>(way.traffic().commands.size());
    way.on({renews_with_text}, fault::hold_request());
    EXPECT_TRUE(eventually([&] { return locks.back().remaining() < 3900ms; }));
    stopped.may_go_on = true;
    const bool all = way.wait_for([&](const proxy_traffic& traffic) {
        std::set<std::string> renewed;
        const auto end = traffic.commands.end();
        for (auto each = std::find_if(traffic.commands.begin() + before, end, renews_with_text); each != end; ++each) {
            if (is_renewal(*each)) {
                renewed.insert((*each)[3]);
            }
        }
        return renewed.size() == many;
    });
    way.clear();
    way.deliver_held();
    return all;
}

TEST(RenewalsTogether, a_server_that_does_not_know_the_script_is_asked_again_for_all) {
    redis_server server;
    fault_proxy way{server};
    hiredis_connection redis{way.url_unix()};
    EXPECT_TRUE(renews_together<redis_lock<hiredis_connection>>(redis, way, server));
}

TEST(RenewalsTogether, a_quorum_is_asked_for_all) {
    std::deque<redis_server> servers(2);
    fault_proxy way{servers[0]};
    quorum<hiredis_connection> masters{{way.url_unix(), servers[1].url_unix()}, {.patience = 5s}};
    EXPECT_TRUE(renews_together<redlock<hiredis_connection>>(masters, way, servers[0]));
}

} // namespace
} // namespace distlock::test
