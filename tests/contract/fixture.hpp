// SPDX-License-Identifier: MIT
#pragma once

#include "contract/subject.hpp"
#include "support/lock_test.hpp"

#include <algorithm>

namespace distlock::test {

class Contract : public ::testing::TestWithParam<subject> {
protected:
    std::unique_ptr<any_lock> make(const lock_options& options = {}) const { return make("k", options); }
    std::unique_ptr<any_lock> make(const std::string& key, const lock_options& options) const {
        return site_->make_lock(key, options);
    }

    /// Waits until the key has this value on all masters: a lock does not wait for the slowest one.
    bool key_is(const std::optional<std::string>& value, const std::string& key = "k") {
        return eventually(
            [&] { return std::ranges::all_of(masters_, [&](admin& each) { return each.get(key) == value; }); });
    }
    /// Changes the key behind its owner's back.
    void tamper(const any_lock& owner, const std::vector<std::string>& command) {
        ASSERT_TRUE(key_is(owner.token()));
        everywhere(command);
    }
    void everywhere(const std::vector<std::string>& command) {
        for (auto& each : masters_) {
            each.command(command);
        }
    }
    /// How long a majority of the masters keeps the key.
    std::chrono::milliseconds time_on_server() {
        std::vector<std::int64_t> times;
        for (auto& each : masters_) {
            times.push_back(each.pttl("k"));
        }
        std::ranges::sort(times);
        return std::chrono::milliseconds{times[times.size() / 2]};
    }
    /// Grows with each attempt to lock, whichever command it uses.
    std::uint64_t attempts() {
        auto calls = masters_.front().calls();
        return calls["set"] + calls["eval"] + calls["evalsha"];
    }
    bool somebody_waits_since(std::uint64_t attempts_before) {
        return eventually([&] { return attempts() >= attempts_before + 2; });
    }

private:
    std::unique_ptr<site> site_ = GetParam().start();
    std::vector<admin> masters_ = site_->masters();
};

} // namespace distlock::test
