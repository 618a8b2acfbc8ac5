// SPDX-License-Identifier: MIT
//
// Threads with a key each that share one pool, beside threads that lock by hand over a connection each.
#include "contest.hpp"
#include "rivals.hpp"

#include <distlock/redis_lock.hpp>

namespace distlock::bench {

void add_threads() {
    for (const int count : {8, 64}) {
        add(std::format("threads/{} with a key each", count), [count] {
            const std::string url = the_server().url_tcp();
            pool redis{url};
            const auto batch_of = [count](const std::function<contender(int)>& make) -> measurement {
                return [rules = contest{.make = make, .contenders = count, .room = count, .length = 400ms}] {
                    return rules.run({column::turns, column::client_cpu, column::server_cpu});
                };
            };
            const auto plain = [&](int i) { return contender_with<by_hand>(url, std::format("by hand {}", i)); };
            const auto ours = [&](int i) { return contender_with<redis_lock<pool<>>>(redis, std::to_string(i)); };
            return compare(5, batch_of(plain), batch_of(ours), {{"x by hand", column::turns}});
        });
    }
}

} // namespace distlock::bench
