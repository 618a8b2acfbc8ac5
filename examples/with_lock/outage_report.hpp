// SPDX-License-Identifier: MIT
#pragma once

#include "complain.hpp"
#include "options.hpp"
#include "text.hpp"

#include <distlock/observer.hpp>

#include <atomic>
#include <string_view>

namespace with_lock {

/// Says why renewals fail. It does so on a thread of the library, so a stderr that blocks delays no renewal.
class outage_report final : public distlock::observer {
public:
    explicit outage_report(const options& chosen)
        : chosen_{chosen} {}

    void outage(std::string_view /*key*/, std::string_view reason) override {
        if (command_runs) {
            complain(chosen_, "renewals fail, and are tried again: " + escaped(reason));
        }
    }

    /// A wait and a release outlast an outage in silence, and have their own messages if they give up.
    std::atomic<bool> command_runs = false;

private:
    const options& chosen_;
};

} // namespace with_lock
