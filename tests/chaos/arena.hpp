// SPDX-License-Identifier: MIT
#pragma once

#include "chaos/history.hpp"
#include "chaos/plan.hpp"
#include "chaos/replicated.hpp"
#include "chaos/worker.hpp"
#include "support/certificates.hpp"
#include "support/fault_proxy.hpp"
#include "support/process.hpp"
#include "support/redis_server.hpp"
#include "support/sentinel.hpp"
#include "support/temp_dir.hpp"

#include <algorithm>
#include <array>
#include <chrono>
#include <csignal>
#include <fstream>
#include <iterator>
#include <memory>
#include <optional>
#include <stdexcept>
#include <stop_token>
#include <string>
#include <thread>
#include <vector>

namespace chaos {

using namespace std::chrono_literals;

/// Servers, and workers that share a lock on them. Each worker reaches each server through its own proxy. There is no
/// proxy for the arenas named `over_...`: it cannot read TLS, and sentinels and clusters name the server itself.
class arena {
    using fault_proxy = distlock::test::fault_proxy;
    using redis_server = distlock::test::redis_server;

public:
    arena(std::string lock, std::uint64_t seed)
        : lock_{std::move(lock)}
        , seed_{seed} {
        auto options = lock_ == "over_tls" ? authority_.server() : distlock::test::redis_server_options{};
        options.cluster = lock_ == "over_cluster";
        // Acknowledged writes survive a kill, as the locks assume.
        options.args.insert(options.args.end(), {"--appendonly", "yes", "--appendfsync", "always"});
        for (int i = 0; i < (lock_ == "redlock" ? 3 : 1); ++i) {
            servers_.push_back(std::make_unique<redis_server>(options));
        }
        if (options.cluster) {
            servers_.front()->serve_slots();
        } else if (lock_ == "over_sentinel") {
            sentinel_.emplace(servers_.front()->port(), 2); // it starts no failover, which could lose writes
        } else if (lock_ == "over_replicas") { // here and below, our own server only shows how slow the machine is
            replicated_ = std::make_unique<watched_pair>();
        } else if (lock_ == "over_shards") {
            replicated_ = std::make_unique<shards>(key);
        }
        for (std::size_t i = 0; i < servers_.size(); ++i) {
            watchers_.emplace_back([this, i](const std::stop_token& stop) {
                const auto number = static_cast<int>(i);
                watch(*servers_[i], {dir_.path() / ("server" + std::to_string(i) + ".history"), number}, stop);
            });
        }
        for (int number = 0; auto& each : workers_) {
            each.number = number++;
            start(each);
        }
    }

    int workers() const { return static_cast<int>(workers_.size()); }
    int servers() const { return static_cast<int>(servers_.size()); }
    const std::filesystem::path& history() const { return dir_.path(); }
    /// The output of workers that did not end as they should.
    const std::string& complaints() const { return complaints_; }

    /// Returns false if the fault needs a proxy and this run has none, or if it would start a failover.
    bool can_cause(fault what) const {
        return what >= fault::pause_server ? !replicated_
                                           : has_proxies() || what < fault::cut_worker || what > fault::lose_answer;
    }

    std::vector<upheaval> upheavals() const {
        return replicated_ ? replicated_->upheavals() : std::vector{upheaval::restart_empty};
    }

    /// Returns when the owners have had their time to speak up.
    void undergo(upheaval what, int server) {
        const auto since = now();
        replicated_ ? replicated_->undergo(what) : server_at(server).restart(redis_server::data::lose);
        log_about(server)(what::forgot, 0, since);
        std::this_thread::sleep_for(3s);
    }

    void carry_out(const step& next) {
        switch (next.what) {
        case fault::kill_worker:
            next.begins ? kill(worker_at(next.target)) : start(worker_at(next.target));
            break;
        case fault::stop_worker:
            next.begins ? worker_at(next.target).process.suspend() : worker_at(next.target).process.resume();
            note_absence(worker_at(next.target), next.begins);
            break;
        case fault::cut_worker:
        case fault::lose_command:
        case fault::lose_answer:
            for (auto& way : worker_at(next.target).ways) {
                next.begins ? damage(*way, next.what) : mend(*way);
            }
            note_absence(worker_at(next.target), next.begins);
            break;
        case fault::cut_clients:
            if (next.begins) {
                distlock::test::admin{master_at(next.target).socket_path(), 1min}
                    .kill_clients(); // it may wait for its disk
                for (const auto& each : workers_) {
                    log_about(each.number)(what::away, 0, now());
                }
            }
            break;
        case fault::pause_server:
            next.begins ? server_at(next.target).suspend() : server_at(next.target).resume();
            break;
        case fault::restart_server:
            restart(next.target, next.begins);
            break;
        }
    }

    /// Ends all workers, and waits for the servers to forget the lock.
    void end() {
        for (auto& each : workers_) {
            each.process.signal(SIGTERM);
        }
        for (auto& each : workers_) {
            const auto status = each.process.wait(1min);
            if (status != 0 && status != SIGTERM) { // SIGTERM kills a worker that has only just started
                complain(each);
            }
        }
        const auto patience = now() + std::ranges::max(leases, {}, &lease::ttl).ttl + 5s;
        while (note_leftovers() && now() < patience) {
            std::this_thread::sleep_for(200ms);
        }
        watchers_.clear();
    }

private:
    struct worker {
        int number = 0;
        time away_since{};
        std::vector<std::unique_ptr<fault_proxy>> ways{}; // to the servers
        distlock::test::process process{};
    };

    /// Sends a command to a server every 20 ms, as workers do, and records when the server, or this machine, was late.
    static void watch(const redis_server& which, const recorder& log, const std::stop_token& stop) {
        auto server = which.connect_admin();
        while (!stop.stop_requested()) {
            const auto due = now() + 20ms;
            std::this_thread::sleep_for(20ms);
            for (bool answered = false; !answered && !stop.stop_requested();) {
                try {
                    answered = !server.command({"SET", "beat", "1"}).is_error();
                } catch (const std::runtime_error&) { // it is down
                }
                std::this_thread::sleep_for(answered ? 0ms : 1ms);
            }
            if (now() - due > 1ms) {
                log(what::late, 0, due);
            }
        }
    }

    bool has_proxies() const { return !lock_.starts_with("over_"); }
    worker& worker_at(int place) { return workers_.at(static_cast<std::size_t>(place)); }
    redis_server& server_at(int place) { return *servers_.at(static_cast<std::size_t>(place)); }
    redis_server& master_at(int place) { return replicated_ ? replicated_->master() : server_at(place); }
    recorder log_about(int who) const { return {dir_.path() / "run.history", who}; }
    std::filesystem::path output(const worker& of) const {
        return dir_.path() / (std::to_string(of.number) + ".output");
    }

    std::string direct_url(const redis_server& of) const {
        if (replicated_) {
            return replicated_->url();
        }
        if (sentinel_) {
            return "redis+sentinel://127.0.0.1:" + std::to_string(sentinel_->port()) + "/mymaster";
        }
        return lock_ == "over_cluster" ? "redis+cluster://127.0.0.1:" + std::to_string(of.port()) : of.url_tcp();
    }

    void start(worker& place) {
        place.ways.clear();
        std::vector<std::string> command{"/proc/self/exe",
                                         "--worker",
                                         std::to_string(place.number),
                                         "--lock",
                                         lock_,
                                         "--seed",
                                         std::to_string(seed_),
                                         "--history",
                                         dir_.path().string(),
                                         "--ca-file",
                                         authority_.ca_file()};
        for (const auto& each : servers_) {
            const auto url = has_proxies() ? place.ways.emplace_back(std::make_unique<fault_proxy>(*each))->url_unix()
                                           : direct_url(*each);
            command.insert(command.end(), {"--server", url});
        }
        place.process = distlock::test::process{command, output(place)};
    }

    void kill(worker& which) {
        if (!which.process.is_running()) {
            complain(which);
        }
        which.process.kill9();
        log_about(which.number)(what::killed);
        which.number += workers();
    }

    void restart(int server, bool begins) {
        time& since = down_since_.at(static_cast<std::size_t>(server));
        if (begins) {
            since = now();
            server_at(server).kill9();
        } else {
            server_at(server).start();
            log_about(server)(what::restarted, 0, since);
        }
    }

    static void damage(fault_proxy& way, fault what) {
        using harm = distlock::test::fault;
        if (what == fault::cut_worker) {
            way.set_mode(fault_proxy::mode::refuse);
            way.cut_all();
        } else {
            way.on(distlock::test::at_command::nth(1),
                   what == fault::lose_command ? harm::lose_request() : harm::lose_reply());
        }
    }
    static void mend(fault_proxy& way) {
        way.clear();
        way.set_mode(fault_proxy::mode::pass);
    }

    void note_absence(worker& of, bool begins) {
        if (begins) {
            of.away_since = now();
        } else {
            log_about(of.number)(what::away, 0, of.away_since);
        }
    }

    void complain(const worker& about) {
        std::ifstream in{output(about)};
        complaints_ += "worker " + std::to_string(about.number) + " failed or hangs: ";
        complaints_.append(std::istreambuf_iterator<char>{in}, {}).append("\n");
    }

    /// Records the lock's keys that are still on the servers. Returns false if there are none.
    bool note_leftovers() {
        bool some = false;
        for (int i = 0; i < servers(); ++i) {
            auto admin = master_at(i).connect_admin();
            for (const auto& name : admin.keys("*chaos*")) {
                const auto left = admin.pttl(name);
                const bool may_outlive_it = left != -1 && name.contains(":distlock."); // side keys expire later
                if (left != -2 && !may_outlive_it) {
                    log_about(i)(what::left, 0, left == -1 ? time{0} : now() + std::chrono::milliseconds{left});
                    some = true;
                }
            }
        }
        return some;
    }

    std::string lock_;
    std::uint64_t seed_;
    distlock::test::temp_dir dir_;
    distlock::test::authority authority_;
    std::vector<std::unique_ptr<redis_server>> servers_;
    std::optional<distlock::test::sentinel> sentinel_;
    std::unique_ptr<replicated> replicated_;
    std::array<time, 3> down_since_{};
    std::array<worker, leases.size()> workers_;
    std::string complaints_;
    std::vector<std::jthread> watchers_; // last, so that they end first
};

} // namespace chaos
