// SPDX-License-Identifier: MIT
//
// Runs the rows that --benchmark_filter selects, and prints them as Markdown tables.
#include "rig.hpp"

#include <benchmark/benchmark.h>
#include <sys/resource.h>

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <exception>
#include <format>
#include <map>
#include <print>
#include <utility>

namespace distlock::bench {
namespace {

std::string table_of(const std::string& name) { return name.substr(0, name.rfind('/')); }

/// Google Benchmark sorts counters by name, so the order of the columns is kept here.
std::vector<std::string>& columns_of(const std::string& table) {
    static std::map<std::string, std::vector<std::string>> all;
    return all[table];
}

void note_columns(const std::string& table, const figures& row) {
    auto& columns = columns_of(table);
    auto place = columns.begin();
    for (const auto& each : row) {
        const auto known = std::ranges::find(columns, each.column);
        place = (known == columns.end() ? columns.insert(place, each.column) : known) + 1;
    }
}

class tables final : public benchmark::BenchmarkReporter {
public:
    bool ReportContext(const Context&) override { return true; }

    void ReportRuns(const std::vector<Run>& runs) override {
        for (const auto& run : runs) {
            if (run.repetitions > 1 && run.aggregate_name != "median") {
                continue;
            }
            if (const auto table = table_of(run.run_name.function_name); table != table_) {
                Finalize();
                table_ = table;
            }
            rows_.push_back(run);
        }
    }

    void Finalize() override {
        if (rows_.empty()) {
            return;
        }
        std::vector<std::string> lines(rows_.size() + 2, "|");
        append(lines, table_, [&](const Run& row) { return row.run_name.function_name.substr(table_.size() + 1); });
        for (const auto& column : columns_of(table_)) {
            append(lines, column, [&](const Run& row) {
                return row.counters.contains(column) ? rounded(row.counters.at(column)) : "";
            });
        }
        for (const auto& line : lines) {
            std::println("{}", line);
        }
        std::println();
        std::fflush(stdout);
        rows_.clear();
    }

private:
    static std::string rounded(double value) {
        return std::format("{:.{}f}", value, std::abs(value) >= 100 ? 0 : std::abs(value) >= 10 ? 1 : 2);
    }

    void append(std::vector<std::string>& lines, const std::string& head,
                const std::function<std::string(const Run&)>& cell_of) const {
        std::vector<std::string> cells{head, "---"};
        for (const auto& row : rows_) {
            cells.push_back(cell_of(row));
        }
        const auto width = std::ranges::max(cells, {}, &std::string::size).size();
        for (std::size_t i = 0; i < lines.size(); ++i) {
            lines[i] += std::format(" {:{}} |", cells[i], width);
        }
    }

    std::string table_;
    std::vector<Run> rows_;
};

} // namespace

void add(const std::string& name, measurement measure) {
    benchmark::RegisterBenchmark(name.c_str(), [name, measure = std::move(measure)](benchmark::State& state) {
        for (const auto& each : masters()) {
            each.connect_admin().flushall();
        }
        while (state.KeepRunning()) {
            const figures row = measure();
            note_columns(table_of(name), row);
            for (const auto& [column, value] : row) {
                state.counters[column] = value;
            }
        }
    })->Iterations(1);
}

} // namespace distlock::bench

int main(int argc, char** argv) try {
    using namespace distlock::bench;
    benchmark::Initialize(&argc, argv);
    if (benchmark::ReportUnrecognizedArguments(argc, argv)) {
        return 2;
    }
    if (rlimit files{}; ::getrlimit(RLIMIT_NOFILE, &files) == 0) { // 256 pools need more than the usual 1,024
        files.rlim_cur = files.rlim_max;
        ::setrlimit(RLIMIT_NOFILE, &files);
    }

    add_free();
    add_threads();
    add_turns();
    add_policies();
    add_scale();
    if (benchmark::GetBenchmarkFilter().contains("picture")) {
        add_picture();
    }
    tables reporter;
    return benchmark::RunSpecifiedBenchmarks(&reporter) == 0 ? 2 : 0;
} catch (const std::exception& error) {
    std::println(stderr, "benchmarks: {}", error.what());
    return 1;
}
