// SPDX-License-Identifier: MIT
#include "simulation/workloads/mistake.hpp"
#include "simulation/workloads/planted_in_headers.hpp"
#include "simulation/workloads/run.hpp"
#include "simulation/world/parameters.hpp"

#include <CLI/CLI.hpp>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <map>
#include <mutex>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include <sys/wait.h>
#include <unistd.h>

namespace distlock::simulation {
std::vector<workload>& workloads() {
    static std::vector<workload> all;
    return all;
}
std::vector<mistake>& mistakes() {
    static std::vector<mistake> all;
    return all;
}
} // namespace distlock::simulation

/// Runs the library in virtual time: many seeds at once, or one again with its trace.
namespace {

using namespace distlock::simulation;

struct totals {
    std::uint64_t runs = 0, grants = 0, events = 0;
    std::int64_t simulated_ns = 0;
    std::map<std::uint64_t, std::string> violations; // by seed, so the first does not depend on the threads
};

totals run_many(const workload& what, std::uint64_t first, std::uint64_t runs, unsigned threads,
                const std::set<std::string, std::less<>>& without, std::uint64_t most_violations) {
    totals all;
    std::mutex mutex;
    std::atomic<std::uint64_t> next{first};
    const auto work = [&] {
        for (std::uint64_t seed = next++; seed < first + runs; seed = next++) {
            const auto one = what.run(parameters{seed, without}, false);
            const std::lock_guard guard{mutex};
            ++all.runs;
            all.grants += one.grants;
            all.events += one.events;
            all.simulated_ns += one.simulated_ns;
            if (one.violation) {
                all.violations.emplace(seed, *one.violation);
                if (all.violations.size() >= most_violations) {
                    next = first + runs;
                }
            }
        }
    };
    std::vector<std::jthread> workers;
    for (unsigned i = 0; i < threads; ++i) {
        workers.emplace_back(work);
    }
    workers.clear();
    return all;
}

/// Switches off every kind of fault that the violation does not need.
std::set<std::string, std::less<>> cut_down(const workload& what, std::uint64_t seed,
                                            std::set<std::string, std::less<>> without) {
    for (const auto name : fault_names) {
        auto fewer = without;
        if (fewer.emplace(name).second && what.run(parameters{seed, fewer}, false).violation) {
            without = std::move(fewer);
        }
    }
    return without;
}

int replay(const workload& what, std::uint64_t seed, const std::set<std::string, std::less<>>& without) {
    const auto one = what.run(parameters{seed, without}, true);
    std::printf("%s\n", one.violation ? one.violation->c_str() : "no violation");
    return one.violation ? 1 : 0;
}

void plant(const mistake& which) {
    plant(which.in_scripts);
    planted_in_headers = which.in_scripts.text.empty() ? mistake_id(which.name) : 0;
}

/// Asks `question` in a process of its own, because a mistake may crash it. A crash counts as true.
template <class Question>
bool is_true_or_crashes(Question question) {
    std::fflush(stdout);
    const pid_t child = ::fork();
    if (child == 0) {
        const bool answer = question();
        std::fflush(stdout);
        std::_Exit(answer ? 0 : 1);
    }
    int status = 0;
    if (child < 0 || ::waitpid(child, &status, 0) != child) {
        std::perror("fork");
        return false;
    }
    if (WIFSIGNALED(status)) {
        std::printf("the program has crashed: found\n");
        return true;
    }
    return WIFEXITED(status) && WEXITSTATUS(status) == 0;
}

/// Returns true if the workload finds the mistake, as it should.
bool finds(const mistake& which, unsigned threads) {
    plant(which);
    const auto what = std::ranges::find(workloads(), which.workload, &workload::name);
    const auto all = run_many(*what, 1, which.seeds, threads, {}, 1);
    const bool found = was_planted() && !all.violations.empty();
    std::printf("%.*s: %s\n", static_cast<int>(which.workload.size()), which.workload.data(),
                found           ? ("found by seed " + std::to_string(all.violations.begin()->first)).c_str()
                : was_planted() ? "NOT FOUND"
                                : "NOT PLANTED: no script has its text");
    return found;
}

} // namespace

int main(int argc, char** argv) {
    CLI::App app{
        "Runs the locks in virtual time against a simulated Redis, under faults, and checks what they promise"};
    std::uint64_t runs = 2000;
    std::uint64_t first = 1;
    std::uint64_t seed = 0;
    std::uint64_t most = 1;
    unsigned threads = std::max(1U, std::thread::hardware_concurrency());
    std::string chosen = "all";
    std::set<std::string, std::less<>> without;
    app.add_option("--runs", runs, "how many seeds to run of each workload")->capture_default_str();
    app.add_option("--first", first, "the first seed")->capture_default_str();
    auto* const one_seed = app.add_option("--seed", seed, "run this seed alone, and print its trace");
    app.add_option("--most-violations", most, "stop after so many")->capture_default_str();
    app.add_option("--threads", threads, "how many seeds to run at a time")
        ->capture_default_str()
        ->check(CLI::Range(1, 256));
    std::set<std::string> names{"all"};
    for (const auto& each : workloads()) {
        names.emplace(each.name);
    }
    app.add_option("--workload", chosen, "which lock")->capture_default_str()->check(CLI::IsMember(names));
    std::vector<std::string> allowed;
    app.add_option("--faults", allowed,
                   "only these kinds of faults: loss cut delay pause kill crash wipe failover step "
                   "drift flush evict refuse, or none (default: all)")
        ->delimiter(',');
    bool planted = false;
    app.add_flag("--planted", planted, "plants every mistake in turn: each has to be found");
    std::string one_mistake;
    std::set<std::string> known;
    for (const auto& each : mistakes()) {
        known.emplace(each.name);
    }
    app.add_option("--plant", one_mistake, "plants this one, to see what comes of it")->check(CLI::IsMember(known));
    CLI11_PARSE(app, argc, argv);

    if (planted) {
        int missed = 0;
        for (const auto& each : mistakes()) {
            std::printf("%.*s, ", static_cast<int>(each.name.size()), each.name.data());
            missed += is_true_or_crashes([&] { return finds(each, threads); }) ? 0 : 1;
        }
        return missed == 0 ? 0 : 1;
    }
    if (!one_mistake.empty()) {
        plant(*std::ranges::find(mistakes(), one_mistake, &mistake::name));
    }

    if (!allowed.empty()) {
        without.insert(std::begin(fault_names), std::end(fault_names));
        for (const auto& name : allowed) {
            if (name != "none" && without.erase(name) == 0) {
                std::fprintf(stderr, "--faults: there is no fault called %s\n", name.c_str());
                return 2;
            }
        }
    }

    int code = 0;
    for (const auto& what : workloads()) {
        if (chosen == "all" ? what.is_wrong : chosen != what.name) {
            continue;
        }
        if (*one_seed) {
            code |= replay(what, seed, without);
            continue;
        }
        const auto begun = std::chrono::steady_clock::now();
        const auto all = run_many(what, first, runs, threads, without, most);
        const std::chrono::duration<double> took = std::chrono::steady_clock::now() - begun;
        std::printf(
            "%.*s: %llu seeds, %.1f simulated hours, %llu grants, %llu events, %zu violations; %.1f s, %.0f seeds/s\n",
            static_cast<int>(what.name.size()), what.name.data(), static_cast<unsigned long long>(all.runs),
            static_cast<double>(all.simulated_ns) / 3.6e12, static_cast<unsigned long long>(all.grants),
            static_cast<unsigned long long>(all.events), all.violations.size(), took.count(),
            static_cast<double>(all.runs) / took.count());
        for (const auto& [bad, why] : all.violations) {
            code = 1;
            std::printf("%s\n  again, with its trace: --workload %.*s --seed %llu --faults ", why.c_str(),
                        static_cast<int>(what.name.size()), what.name.data(), static_cast<unsigned long long>(bad));
            const auto needless = cut_down(what, bad, without);
            std::string needed;
            for (const auto name : fault_names) {
                if (!needless.contains(name)) {
                    needed.append(needed.empty() ? "" : ",").append(name);
                }
            }
            std::printf("%s\n", needed.empty() ? "none" : needed.c_str());
        }
    }
    return code;
}
