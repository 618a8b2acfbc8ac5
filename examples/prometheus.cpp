// SPDX-License-Identifier: MIT
//
// An observer that counts events for Prometheus. The program locks a few times and prints the counters (text format,
// https://prometheus.io/docs/instrumenting/exposition_formats/).
#include <distlock/pool.hpp>
#include <distlock/redis_lock.hpp>

#include <chrono>
#include <cstdint>
#include <iomanip>
#include <iostream>
#include <map>
#include <mutex>
#include <ostream>
#include <string>
#include <string_view>

namespace {

/// Locks call it from any thread. Each key gets its own time series, so use it for a small number of keys.
class prometheus final : public distlock::observer {
public:
    void acquired(std::string_view key, duration waited, std::uint64_t attempts) override {
        add("distlock_acquired_total", key);
        add("distlock_wait_seconds_total", key, seconds(waited));
        add("distlock_attempts_total", key, static_cast<double>(attempts));
    }
    void contended(std::string_view key, duration waited, std::uint64_t attempts) override {
        add("distlock_contended_total", key);
        add("distlock_wait_seconds_total", key, seconds(waited));
        add("distlock_attempts_total", key, static_cast<double>(attempts));
    }
    void renewed(std::string_view key, duration) override { add("distlock_renewed_total", key); }
    void endangered(std::string_view key, duration) override { add("distlock_endangered_total", key); }
    void lost(std::string_view key, distlock::loss_reason) override { add("distlock_lost_total", key); }
    void released(std::string_view key, distlock::release_outcome, duration held) override {
        add("distlock_released_total", key);
        add("distlock_held_seconds_total", key, seconds(held));
    }

    friend std::ostream& operator<<(std::ostream& out, const prometheus& counts) {
        const std::lock_guard guard{counts.mutex_};
        for (const auto& [name, by_key] : counts.counters_) {
            out << "# TYPE " << name << " counter\n";
            for (const auto& [key, value] : by_key) {
                out << name << "{key=\"" << key << "\"} " << std::setprecision(15) << value << '\n';
            }
        }
        return out;
    }

private:
    static double seconds(duration time) { return std::chrono::duration<double>{time}.count(); }

    static std::string escaped(std::string_view label) {
        std::string out;
        for (const char c : label) {
            out += c == '\\' ? "\\\\" : c == '"' ? "\\\"" : c == '\n' ? "\\n" : std::string(1, c);
        }
        return out;
    }

    void add(const char* name, std::string_view key, double value = 1) {
        const std::lock_guard guard{mutex_};
        counters_[name][escaped(key)] += value;
    }

    mutable std::mutex mutex_;
    std::map<std::string, std::map<std::string, double>> counters_;
};

} // namespace

int main(int argc, char** argv) try {
    prometheus counts;
    distlock::pool redis{argc > 1 ? argv[1] : "redis://127.0.0.1:6379"};
    distlock::redis_lock lock{redis, "orders:\"42\"", {.observe = &counts}};
    distlock::redis_lock other{redis, "orders:\"42\"", {.observe = &counts}};
    for (int i = 0; i < 3; ++i) {
        lock.lock();
        if (other.try_lock()) {
            return 1;
        }
        lock.extend();
        lock.release();
    }
    std::cout << counts;
} catch (const std::exception& trouble) {
    std::cerr << trouble.what() << '\n';
    return 1;
}
