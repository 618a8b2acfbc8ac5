// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/endpoint.hpp"

#include <netdb.h>
#include <pthread.h>
#include <sys/socket.h>

#include <algorithm>
#include <chrono>
#include <cstring>
#include <memory>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::detail {

/// An address that a socket can connect to.
struct socket_address {
    sockaddr_storage octets{};
    socklen_t size = 0;

    const sockaddr* get() const noexcept { return reinterpret_cast<const sockaddr*>(&octets); }
};

/// Looks up the addresses of a host name, each time anew because the server may have moved. The system's look-up has no deadline, so
/// it runs in a thread of its own. If it fails, or takes more than 100 ms, the last known addresses are used. Numeric addresses need
/// no thread.
class lookup {
public:
    using time_point = lease_clock::time_point;

    /// Returns the addresses that are known by `until`. If there are none, `why` has the reason, and `pending()` tells whether the
    /// look-up is still running.
    std::vector<socket_address> find(const endpoint& host, time_point until, std::string& why) {
        std::vector<socket_address> found;
        if (ask_system(host, AI_NUMERICHOST, found) == 0) {
            return found;
        }
        if (!process_.is_current()) { // the look-up thread only exists in the parent
            process_.renew();
            question_ = nullptr;
        }
        if (auto name = host.address(); name != name_) { // sentinels have named another master
            name_ = std::move(name);
            question_ = nullptr;
            known_.clear();
        }
        if (question_ && !known_.empty() && lease_clock::now() > takes_long_at_ + std::chrono::seconds{1}) {
            // An earlier connection did not wait for this answer, so it may be out of date.
            take_answer(lease_clock::time_point{}, why);
        }
        if (!question_) {
            try {
                question_ = begin(host);
            } catch (const std::system_error& no_thread) {
                why = "looking up " + host.host + ": " + no_thread.what();
                return known_;
            }
            takes_long_at_ = lease_clock::now() + std::chrono::milliseconds{100};
        }
        if (!known_.empty()) {
            until = std::min(until, takes_long_at_);
        }
        if (!take_answer(until, why)) {
            why = "looking up " + host.host;
            return lease_clock::now() < takes_long_at_ ? std::vector<socket_address>{} : known_;
        }
        return known_;
    }

    bool pending() const noexcept { return question_ != nullptr; }

private:
    /// Shared with the look-up thread, which may run longer than the connection exists.
    struct question {
        endpoint host;
        lease_clock::monitor monitor{};
        bool done = false;
        int code = 0;
        std::vector<socket_address> found{};
    };

    /// Returns false if the look-up is still running at `until`.
    bool take_answer(time_point until, std::string& why) {
        question_->monitor.lock();
        while (!question_->done && lease_clock::now() < until) {
            question_->monitor.wait_until(until);
        }
        const bool done = question_->done;
        question_->monitor.unlock();
        if (!done) {
            return false;
        }
        const auto answered = std::exchange(question_, nullptr);
        if (answered->code == 0) {
            known_ = std::move(answered->found);
        } else {
            why = ::gai_strerror(answered->code);
        }
        return true;
    }

    static int ask_system(const endpoint& host, int flags, std::vector<socket_address>& out) {
        addrinfo hints{};
        hints.ai_family = AF_UNSPEC;
        hints.ai_socktype = SOCK_STREAM;
        hints.ai_flags = flags;
        addrinfo* all = nullptr;
        const int code = ::getaddrinfo(host.host.c_str(), std::to_string(host.port).c_str(), &hints, &all);
        for (const auto* each = code == 0 ? all : nullptr; each != nullptr; each = each->ai_next) {
            socket_address address;
            std::memcpy(&address.octets, each->ai_addr, each->ai_addrlen);
            address.size = each->ai_addrlen;
            out.push_back(address);
        }
        if (code == 0) {
            ::freeaddrinfo(all);
        }
        return code;
    }

    static std::shared_ptr<question> begin(const endpoint& host) {
        auto made = std::make_shared<question>();
        made->host.host = host.host;
        made->host.port = host.port;
        const auto ask = [](void* raw) -> void* {
            const std::unique_ptr<std::shared_ptr<question>> mine{static_cast<std::shared_ptr<question>*>(raw)};
            auto& it = **mine;
            std::vector<socket_address> found;
            const int code = ask_system(it.host, 0, found);
            it.monitor.lock();
            it.code = code;
            it.found = std::move(found);
            it.done = true;
            it.monitor.notify_all();
            it.monitor.unlock();
            return nullptr;
        };
        auto for_the_thread = std::make_unique<std::shared_ptr<question>>(made);
        lease_clock::thread::run_detached(ask, for_the_thread.get());
        for_the_thread.release(); // NOLINT(bugprone-unused-return-value): the thread owns it now
        return made;
    }

    process_mark process_{};
    std::string name_; // the host and port that the members below are about
    std::shared_ptr<question> question_;
    time_point takes_long_at_{};
    std::vector<socket_address> known_;
};

} // namespace distlock::detail
