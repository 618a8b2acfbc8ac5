// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/library.hpp"
#include "distlock/clock.hpp"

#include <algorithm>
#include <memory>
#include <mutex>
#include <utility>
#include <vector>

namespace distlock::detail {

/// Tells all fibers of a context that it is being destroyed, while operations can still be finished, or that the process has forked.
/// (A template, because fibers.hpp includes this header.)
template <class Fibers>
class context_events final : public net::execution_context::service {
public:
    static inline net::execution_context::id id; // NOLINT(bugprone-throwing-static-initialization): Asio's

    explicit context_events(net::execution_context& of)
        : service{of} {}

    void add(const std::shared_ptr<Fibers>& one) {
        const std::lock_guard guard{mutex_};
        std::erase_if(all_, [](const auto& each) { return each.expired(); });
        all_.push_back(one);
    }

private:
    void shutdown() override {
        const auto all = present();
        auto limit = lease_clock::now();
        for (const auto now = limit; const auto& each : all) {
            limit = std::max(limit, now + each->farewell_.load());
        }
        for (const auto& each : all) {
            each->finish(limit);
        }
        // They take turns, so one that hangs delays no other one.
        const auto run = [](const auto& each) { return each->run_here() && each->wake_all(); };
        while (lease_clock::now() < limit && std::ranges::count_if(all, run) > 0) {
            Fibers::pause();
        }
        for (const auto& each : all) {
            each->go_on_alone();
        }
    }
    void notify_fork(net::execution_context::fork_event what) override {
        if (what == net::execution_context::fork_child) {
            for (const auto& each : present()) {
                each->abandon();
            }
        }
    }
    std::vector<std::shared_ptr<Fibers>> present() {
        std::vector<std::shared_ptr<Fibers>> all;
        const std::lock_guard guard{mutex_};
        for (const auto& each : all_) {
            if (auto one = each.lock()) {
                all.push_back(std::move(one));
            }
        }
        return all;
    }

    std::mutex mutex_;
    std::vector<std::weak_ptr<Fibers>> all_;
};

} // namespace distlock::detail
