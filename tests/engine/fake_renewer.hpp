// SPDX-License-Identifier: MIT
#pragma once

#include "support/manual_clock.hpp"

#include "distlock/engine/renewal.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/renewer.hpp"
#include "distlock/reply.hpp"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <system_error>
#include <vector>

namespace distlock::test {

/// A watchdog that records what a lock asks of it, and renews when the test says so.
class fake_renewer final : public renewer {
public:
    std::unique_ptr<renewal_registration> make_registration(const detail::watched_lease& lease) override {
        return std::make_unique<registration>(*this, lease);
    }

    /// Sends a renewal now and gives `answer` to the lease. Returns the command, which is empty if no renewal was due
    /// any more.
    std::vector<std::string> renew(const reply& answer) {
        auto sent = write();
        if (!sent.empty()) {
            watched->answered(answer, manual_clock::now());
        }
        return sent;
    }
    std::vector<std::string> renew_in_vain(std::error_code why) {
        auto sent = write();
        if (!sent.empty()) {
            watched->failed(why, manual_clock::now());
        }
        return sent;
    }
    /// Delivers the pending notices to the owner.
    void tell() const {
        if (watched == nullptr) {
            ADD_FAILURE() << "nothing is registered";
            return;
        }
        auto& lease = *watched; // the owner's callback may unlock, which resets `watched`
        lease.deliver(lease.take_news(manual_clock::now()));
    }

    bool watches() const noexcept { return watched != nullptr; }

    bool fails = false;
    int undos = 0;
    detail::renewal* watched = nullptr;
    std::vector<std::string> log;

private:
    class registration final : public renewal_registration {
    public:
        registration(fake_renewer& with, const detail::watched_lease& lease)
            : with_{with}
            , renewal_{lease} {}
        ~registration() override {
            stop();
            with_.log.emplace_back("forget");
        }
        void start() override {
            if (with_.fails) {
                with_.log.emplace_back("add fails");
                throw std::system_error{make_error_code(std::errc::not_enough_memory)};
            }
            EXPECT_EQ(with_.watched, nullptr) << "added twice";
            renewal_.begin();
            with_.log.emplace_back("add");
            with_.watched = &renewal_;
        }
        void look_after_undo() override { ++with_.undos; }
        void stop() override {
            if (with_.watched == &renewal_) { // otherwise stop() does nothing, as promised
                with_.log.emplace_back("remove");
                with_.watched = nullptr;
            }
        }

    private:
        fake_renewer& with_;
        detail::renewal renewal_;
    };

    std::vector<std::string> write() const {
        if (watched == nullptr) {
            ADD_FAILURE() << "nothing is registered";
            return {};
        }
        protocol::command command;
        return watched->write(command, manual_clock::now())
                   ? std::vector<std::string>{command.argv().begin(), command.argv().end()}
                   : std::vector<std::string>{};
    }
};

} // namespace distlock::test
