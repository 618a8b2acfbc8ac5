// SPDX-License-Identifier: MIT
#include "chaos/run.hpp"
#include "chaos/worker.hpp"
#include "support/child_process.hpp"

#include <CLI/CLI.hpp>

#include <chrono>
#include <cstdio>
#include <exception>
#include <map>
#include <memory>
#include <print>
#include <set>
#include <string>
#include <vector>

int main(int argc, char** argv) try {
    CLI::App app{"Processes share a lock while they and their servers are killed, stopped and cut off"};
    std::vector<std::string> chosen;
    std::uint64_t seed = 1;
    std::uint64_t seconds = 20;
    chaos::job job{};
    app.add_option("--lock", chosen, "which ones, side by side (default: all but no_lock, which has to fail)")
        ->check(CLI::IsMember(std::set<std::string>{chaos::locks.begin(), chaos::locks.end()}));
    app.add_option("--seed", seed, "of the plan of faults")->capture_default_str();
    app.add_option("--duration", seconds, "e.g. 60s, 10min or 1h (default: 20s)")
        ->transform(CLI::AsNumberWithUnit{std::map<std::string, std::uint64_t>{{"s", 1}, {"min", 60}, {"h", 3600}}});
    auto* const worker = app.add_option("--worker", job.number)->group(""); // how a run starts its workers
    app.add_option("--history", job.history)->group("");
    app.add_option("--server", job.servers)->group("");
    app.add_option("--ca-file", job.ca_file)->group("");
    CLI11_PARSE(app, argc, argv);

    if (*worker) {
        job.lock = chosen.front();
        job.seed = seed;
        chaos::work(job);
        return 0;
    }
    if (chosen.empty()) {
        chosen.assign(chaos::locks.begin(), chaos::locks.end() - 1);
    }
    const std::chrono::seconds duration{seconds};
    std::vector<std::unique_ptr<distlock::test::child_process>> runs;
    for (const auto& lock : chosen) {
        runs.push_back(std::make_unique<distlock::test::child_process>(
            [&](distlock::test::message_channel&) { return chaos::run(lock, seed, duration) ? 0 : 1; }));
    }
    // A longer run has a longer history to check, and all runs check theirs at the same time.
    const auto patience = duration + duration / 4 + std::chrono::minutes{2};
    int code = 0;
    for (std::size_t i = 0; i < runs.size(); ++i) {
        if (const auto status = runs[i]->wait(patience); status != 0) {
            std::println(stderr, "{}: {}", chosen[i], status ? "failed" : "crashed or did not end in time");
            code = 1;
        }
    }
    return code;
} catch (const std::exception& error) {
    std::println(stderr, "{}", error.what());
    return 1;
}
