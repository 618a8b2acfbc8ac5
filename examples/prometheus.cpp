// SPDX-License-Identifier: MIT
//
// An observer that counts events for Prometheus. The program locks a few times and prints the counters (text format,
// https://prometheus.io/docs/instrumenting/exposition_formats/). What to alert on:
//
//     increase(distlock_lost_total[5m]) > 0                                 work went on without its lock
//     increase(distlock_released_total{outcome=~"expired|taken"}[5m]) > 0   the same, seen only at the release
//     rate(distlock_failed_total[5m]) > 0                                   calls end with errors
//     rate(distlock_outages_total[5m]) > 0                                  the server is away, or refuses
//     rate(distlock_wait_seconds_total[5m]) > 1                             on average, more than one caller waits
#include <distlock/pool.hpp>
#include <distlock/redis_lock.hpp>

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <format>
#include <iostream>
#include <map>
#include <mutex>
#include <ostream>
#include <string>
#include <string_view>
#include <system_error>

namespace {

/// Locks call it from any thread. Each key gets its own time series, so use it for a small number of keys.
class prometheus final : public distlock::observer {
public:
    /// Sets the counters for alerts to 0. Otherwise increase() would miss the first event, which creates its series.
    void announce(std::string_view key) {
        using distlock::loss_reason, distlock::release_outcome;
        for (const auto why : {loss_reason::expired, loss_reason::taken, loss_reason::unreachable}) {
            add("distlock_lost_total", labels(key, "reason", name_of(why)), 0);
        }
        for (const auto outcome : {release_outcome::expired, release_outcome::taken}) {
            add("distlock_released_total", labels(key, "outcome", name_of(outcome)), 0);
        }
        for (const auto* const code : codes) {
            add("distlock_failed_total", labels(key, "code", code), 0);
        }
        add("distlock_outages_total", labels(key), 0);
    }

    void acquired(std::string_view key, duration waited, std::uint64_t attempts) override {
        add("distlock_acquired_total", labels(key));
        add_wait(key, waited, attempts);
    }
    void contended(std::string_view key, duration waited, std::uint64_t attempts) override {
        add("distlock_contended_total", labels(key));
        add_wait(key, waited, attempts);
    }
    // The texts belong in a log: as labels, they would make ever more series.
    void failed(std::string_view key, std::error_code error, std::string_view) override {
        add("distlock_failed_total", labels(key, "code", code_of(error)));
    }
    void outage(std::string_view key, std::string_view) override { add("distlock_outages_total", labels(key)); }
    void renewed(std::string_view key, duration) override { add("distlock_renewed_total", labels(key)); }
    void endangered(std::string_view key, duration) override { add("distlock_endangered_total", labels(key)); }
    void lost(std::string_view key, distlock::loss_reason why) override {
        add("distlock_lost_total", labels(key, "reason", name_of(why)));
    }
    void released(std::string_view key, distlock::release_outcome outcome, duration held) override {
        add("distlock_released_total", labels(key, "outcome", name_of(outcome)));
        add("distlock_held_seconds_total", labels(key), seconds(held));
    }

    friend std::ostream& operator<<(std::ostream& out, const prometheus& counts) {
        const std::lock_guard guard{counts.mutex_};
        for (const auto& [name, series] : counts.counters_) {
            out << "# TYPE " << name << " counter\n";
            for (const auto& [which, value] : series) {
                out << std::format("{}{{{}}} {}\n", name, which, value);
            }
        }
        return out;
    }

private:
    static constexpr std::array codes{"unreachable",      "unknown_outcome", "refused",        "protocol",
                                      "invalid_argument", "lease_too_short", "not_replicated", "other"};

    static const char* code_of(std::error_code error) {
        using enum distlock::errc;
        constexpr std::array named{unreachable,      unknown_outcome, refused,       protocol,
                                   invalid_argument, lease_too_short, not_replicated};
        static_assert(named.size() + 1 == codes.size());
        std::size_t i = 0;
        while (i < named.size() && error != named[i]) {
            ++i;
        }
        return codes[i];
    }

    static double seconds(duration time) { return std::chrono::duration<double>{time}.count(); }

    static std::string labels(std::string_view key) {
        std::string out = "key=\"";
        for (const char c : key) {
            out += c == '\\' ? "\\\\" : c == '"' ? "\\\"" : c == '\n' ? "\\n" : std::string(1, c);
        }
        return out + '"';
    }
    static std::string labels(std::string_view key, const char* name, const char* value) {
        return std::format(R"({},{}="{}")", labels(key), name, value);
    }

    void add_wait(std::string_view key, duration waited, std::uint64_t attempts) {
        add("distlock_wait_seconds_total", labels(key), seconds(waited));
        add("distlock_attempts_total", labels(key), static_cast<double>(attempts));
    }

    void add(const char* name, const std::string& which, double value = 1) {
        const std::lock_guard guard{mutex_};
        counters_[name][which] += value;
    }

    mutable std::mutex mutex_;
    std::map<std::string, std::map<std::string, double>> counters_;
};

void work(distlock::pool<>& redis, const std::string& key, prometheus& counts) {
    distlock::redis_lock lock{redis, key, {.observe = &counts}};
    distlock::redis_lock other{redis, key, {.observe = &counts}};
    for (int i = 0; i < 3; ++i) {
        lock.lock();
        if (other.try_lock()) { // it is contended, unless the lease was lost
            other.release();
        }
        lock.extend();
        lock.release();
    }
}

} // namespace

int main(int argc, char** argv) {
    const std::string key = "orders:\"42\"";
    prometheus counts;
    counts.announce(key);
    int code = 0;
    try {
        distlock::pool redis{argc > 1 ? argv[1] : "redis://127.0.0.1:6379"};
        work(redis, key, counts);
    } catch (const std::exception& trouble) {
        std::cerr << trouble.what() << '\n';
        code = 1;
    }
    std::cout << counts;
    return code;
}
