// SPDX-License-Identifier: MIT
#include "chaos/run.hpp"

#include "chaos/arena.hpp"
#include "chaos/checker.hpp"
#include "chaos/history.hpp"
#include "chaos/plan.hpp"

#include <algorithm>
#include <functional>
#include <iostream>
#include <iterator>
#include <limits>
#include <sstream>
#include <thread>
#include <vector>

namespace chaos {
namespace {

/// Prints the events around a violation, and leaves out the middle if there are many.
void print(std::ostream& out, const std::vector<event>& history, const violation& found) {
    constexpr std::size_t most = 30;
    std::vector<event> then;
    std::ranges::copy_if(history, std::back_inserter(then), [&](const event& each) {
        const bool is_trifle = each.what == what::late && each.at - each.until < 20ms;
        return !is_trifle && found.from - 10ms <= each.at && each.at <= found.to + 10ms;
    });
    out << found.text << ":\n";
    for (std::size_t i = 0; i < then.size(); ++i) {
        if (i < most || i + most >= then.size()) {
            out << "  " << to_text(then[i], history.front().at) << '\n';
        } else if (i == most) {
            out << "  ...\n";
        }
    }
}

} // namespace

bool run(const std::string& lock, std::uint64_t seed, std::chrono::seconds duration) {
    arena here{lock, seed};
    std::array<int, fault_names.size()> faults{};
    std::array<int, upheaval_names.size()> upheavals{};
    const auto own_seed = seed * 1'000'000 + std::hash<std::string>{}(lock); // each lock gets different faults
    const auto end = now() + duration;
    for (std::size_t round = 0; round == 0 || now() + round_length < end; ++round) {
        const auto start = now();
        for (const auto& next : plan_faults(own_seed + round, duration, here.workers(), here.servers())) {
            if (here.can_cause(next.what)) {
                std::this_thread::sleep_for(start + next.at - now());
                here.carry_out(next);
                faults.at(static_cast<std::size_t>(next.what)) += next.begins ? 1 : 0;
            }
        }
        std::this_thread::sleep_for(start + std::min(duration, round_length) - now());
        const auto possible = here.upheavals();
        const upheaval next = possible[(seed + round) % possible.size()];
        here.undergo(next, static_cast<int>(round) % here.servers());
        ++upheavals.at(static_cast<std::size_t>(next));
    }
    std::this_thread::sleep_for(end - now());
    here.end();

    const auto history = read_history(here.history());
    const int together = lock == "semaphore"         ? permits
                         : lock == "read_write_lock" ? std::numeric_limits<int>::max()
                                                     : 1;
    const auto found = check(history, {.ttl_of = [](int worker) { return lease_of(worker).ttl; },
                                       .servers = here.servers(),
                                       .together = together,
                                       .threads = threads,
                                       .is_fenced = is_fenced(lock),
                                       .passes_leases_on = lock == "process_lock"});
    const bool is_well = found.empty() && here.complaints().empty();
    std::ostringstream out;
    out << lock << ": held " << std::ranges::count(history, what::got, &event::what) << " times in " << duration.count()
        << " s";
    for (std::size_t i = 0; i < faults.size(); ++i) {
        out << ", " << faults.at(i) << ' ' << fault_names.at(i);
    }
    for (std::size_t i = 0; i < upheavals.size(); ++i) {
        out << ", " << upheavals.at(i) << ' ' << upheaval_names.at(i);
    }
    out << "; " << found.size() << " violations\n";
    for (std::size_t i = 0; i < std::min<std::size_t>(found.size(), 3); ++i) {
        print(out, history, found[i]);
    }
    out << here.complaints();
    if (!is_well) {
        out << "again: chaos --lock " << lock << " --seed " << seed << " --duration " << duration.count() << "s\n";
    }
    std::cout << out.str() << std::flush; // in one piece, because others may print too
    return is_well;
}

} // namespace chaos
