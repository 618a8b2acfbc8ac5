// SPDX-License-Identifier: MIT
#include "chaos/plan.hpp"

#include "chaos/dice.hpp"
#include "chaos/worker.hpp"

#include <algorithm>
#include <map>
#include <utility>

namespace chaos {

using namespace std::chrono_literals;

std::vector<step> plan_faults(std::uint64_t seed, std::chrono::seconds duration, int workers, int servers) {
    dice random{seed};
    std::vector<step> plan;
    std::map<std::pair<bool, int>, std::chrono::microseconds> busy_until;
    const auto last = std::min(duration, round_length) - 3s;
    // Some faults come in quick succession. Others are followed by a pause that shows whether the lock can be acquired
    // again.
    for (auto at = random.between(50ms, 1s); at < last;
         at += random.once_in(6) ? random.between(3s, 5s) : random.between(20ms, 1s)) {
        const auto what = static_cast<fault>(random.below(fault_names.size()));
        const bool hits_server = what >= fault::cut_clients;
        const auto target = random.below(hits_server ? servers : workers);
        const auto end = std::min<std::chrono::microseconds>(last, at + random.between(1ms, hits_server ? 3s : 6s));
        // A dead owner keeps the lock for its lease, and the rest of a short run would show nothing.
        if (what == fault::kill_worker && 4 * lease_of(target).ttl > duration) {
            continue;
        }
        if (auto& until = busy_until[{hits_server, target}]; until <= at) {
            until = end;
            plan.push_back({at, what, target, true});
            plan.push_back({end, what, target, false});
        }
    }
    std::ranges::stable_sort(plan, {}, &step::at);
    return plan;
}

} // namespace chaos
