// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/errand.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/detail/scope_exit.hpp"
#include "distlock/endpoint.hpp"

#include <netdb.h>
#include <sys/socket.h>

#include <algorithm>
#include <chrono>
#include <cstring>
#include <optional>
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
            question_.reset();
        }
        if (auto name = host.address(); name != name_) { // sentinels have named another master
            name_ = std::move(name);
            question_.reset();
            known_.clear();
        }
        if (question_ && !known_.empty() && lease_clock::now() > takes_long_at_ + std::chrono::seconds{1}) {
            // An earlier connection did not wait for this answer, so it may be out of date.
            take_answer(lease_clock::time_point{}, why);
        }
        if (!question_) {
            try {
                question_.emplace([of = endpoint{.host = host.host, .port = host.port}] {
                    answer got;
                    got.code = ask_system(of, 0, got.found);
                    return got;
                });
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

    bool pending() const noexcept { return question_.has_value(); }

private:
    struct answer {
        int code = EAI_MEMORY;
        std::vector<socket_address> found{};
    };

    /// Returns false if the look-up is still running at `until`.
    bool take_answer(time_point until, std::string& why) {
        auto* const got = question_ ? question_->wait_until(until) : nullptr;
        if (got == nullptr) {
            return false;
        }
        if (got->code == 0) {
            known_ = std::move(got->found);
        } else {
            why = ::gai_strerror(got->code);
        }
        question_.reset();
        return true;
    }

    static int ask_system(const endpoint& host, int flags, std::vector<socket_address>& out) {
        addrinfo hints{};
        hints.ai_family = AF_UNSPEC;
        hints.ai_socktype = SOCK_STREAM;
        hints.ai_flags = flags;
        addrinfo* all = nullptr;
        const int code = ::getaddrinfo(host.host.c_str(), std::to_string(host.port).c_str(), &hints, &all);
        if (code != 0) {
            return code;
        }
        const scope_exit at_the_end{[all] { ::freeaddrinfo(all); }};
        for (const auto* each = all; each != nullptr; each = each->ai_next) {
            socket_address address;
            std::memcpy(&address.octets, each->ai_addr, each->ai_addrlen);
            address.size = each->ai_addrlen;
            out.push_back(address);
        }
        return 0;
    }

    process_mark process_{};
    std::string name_; // the host and port that the members below are about
    std::optional<errand<answer>> question_;
    time_point takes_long_at_{};
    std::vector<socket_address> known_;
};

} // namespace distlock::detail
