// SPDX-License-Identifier: MIT
#include "simulation/planted.hpp"
#include "simulation/run.hpp"
#include "simulation/workloads.hpp"

#include <algorithm>
#include <cstdint>
#include <exception>
#include <iostream>
#include <map>
#include <string>
#include <string_view>

namespace distlock::simulation {
namespace {

constexpr std::string_view usage =
    R"(Steps the locks' claims and scripts in virtual time, with faults, and checks what they promise.

  simulation [--workload W] [--runs N]    seeds 1 to N (100) of one workload, or of all
  simulation --workload W --seed S        one run, with its trace
  --breach B                              with this breach of breaches.cmake; succeeds if it is found
)";

/// Returns how many seeds have failed. It stops at the third, or at the first with a breach.
int run_seeds(const workload& load, std::uint64_t first, std::uint64_t last, bool is_traced) {
    int failures = 0;
    std::uint64_t entries = 0;
    std::uint64_t commands = 0;
    std::uint64_t seed = first;
    for (; seed <= last && failures < (planted_breach.empty() ? 3 : 1); ++seed) {
        run one{load, seed, is_traced};
        try {
            one.play();
        } catch (const violation& found) {
            ++failures;
            std::cout << found.what() << ": simulation --workload " << load.name << " --seed " << seed
                      << (planted_breach.empty() ? "" : " --breach ") << planted_breach << '\n';
        }
        entries += one.entries();
        commands += one.commands();
    }
    std::cout << load.name << ": " << seed - first << " runs, " << entries << " leases, " << commands << " commands, "
              << failures << " failures" << std::endl; // NOLINT(performance-avoid-endl): the next one may take long
    return failures;
}

int simulate(std::map<std::string_view, std::string> options) {
    const auto take = [&](std::string_view name) {
        const auto found = options.extract(name);
        return found ? found.mapped() : std::string{};
    };
    const std::string chosen = take("--workload");
    const std::string seed = take("--seed");
    const std::string runs = take("--runs");
    const std::string breach = take("--breach");
    if (!options.empty() || (!chosen.empty() && !std::ranges::contains(workloads, chosen, &workload::name))) {
        std::cerr << usage << "\nWorkloads:";
        for (const workload& each : workloads) {
            std::cerr << ' ' << each.name;
        }
        std::cerr << '\n';
        return 2;
    }
    planted_breach = breach;
    const std::uint64_t first = seed.empty() ? 1 : std::stoull(seed);
    const std::uint64_t last = !seed.empty() ? first : runs.empty() ? 100 : std::stoull(runs);
    int failures = 0;
    for (const workload& each : workloads) {
        failures += chosen.empty() || chosen == each.name ? run_seeds(each, first, last, !seed.empty()) : 0;
    }
    return (failures > 0) == breach.empty() ? 1 : 0;
}

} // namespace
} // namespace distlock::simulation

int main(int argc, char** argv) try {
    std::map<std::string_view, std::string> options;
    for (int i = 1; i < argc; i += 2) {
        options[i + 1 < argc ? argv[i] : "--help"] = i + 1 < argc ? argv[i + 1] : "";
    }
    return distlock::simulation::simulate(std::move(options));
} catch (const std::exception& error) {
    std::cerr << error.what() << '\n';
    return 2;
}
