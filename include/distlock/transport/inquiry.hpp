// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/number.hpp"
#include "distlock/detail/sleeper.hpp"
#include "distlock/endpoint.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/connections.hpp"
#include "distlock/transport/conversation.hpp"
#include "distlock/transport/question.hpp"
#include "distlock/transport/session.hpp"

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

namespace distlock::detail {

/// Reads the reply to SENTINEL get-master-addr-by-name: a host and a port.
inline std::optional<endpoint> master_in(const reply& answer) {
    const auto& parts = answer.elements();
    if (parts.size() != 2 || !parts[0].is_string() || !parts[1].is_string()) {
        return std::nullopt;
    }
    const auto port = number_in<std::uint16_t>(parts[1].text());
    return port ? std::optional{endpoint{.host = parts[0].text(), .port = *port}} : std::nullopt;
}

/// Reads a value from the reply to SENTINEL MASTER, which lists names and values in turn. Empty if there is none of that name.
inline std::string_view value_in(const reply& details, std::string_view name) {
    const auto& parts = details.elements();
    for (std::size_t i = 1; i < parts.size(); i += 2) {
        if (parts[i - 1].text() == name) {
            return parts[i].text();
        }
    }
    return {};
}

inline std::optional<std::uint64_t> epoch_in(const reply& details) {
    return number_in<std::uint64_t>(value_in(details, "config-epoch"));
}

/// True if this sentinel has begun a failover, and does not name the new master yet (sentinelFailoverStateMachine() in Redis's sentinel.c).
inline bool is_promoting(const reply& details) {
    const auto state = value_in(details, "failover-state");
    return !state.empty() && state != "reconf_slaves" && state != "update_config";
}

/// The question for the master to one sentinel.
template <threading_clock Clock>
class inquiry {
public:
    using time_point = lease_clock::time_point;

    inquiry(server_access<Clock>& sentinel, std::string_view name, time_point until)
        : over_{sentinel.here().common} {
        // During a failover only the second question names the new master. Its reply comes last, so we only wait for that one.
        for (const auto& [each, what] : {std::pair{details_, "MASTER"}, {asked_, "get-master-addr-by-name"}}) {
            each->write(std::array<std::string_view, 3>{"SENTINEL", what, name}, sentinel.to.options().command_timeout);
            over_.ask(each, until);
        }
    }
    inquiry(const inquiry&) = delete;
    inquiry& operator=(const inquiry&) = delete;
    ~inquiry() {
        over_.give_up(*details_);
        over_.give_up(*asked_);
    }

    /// Returns the master if the sentinel names one by `until`.
    search_result wait(time_point until) {
        // If the command times out, wait() returns before `until`.
        is_over_ = is_over_ || over_.wait(*asked_, bell_, until) || Clock::now() < until;
        search_result found{has_answer() ? master_in(asked_->answer) : std::nullopt};
        if (found.master) {
            found.epoch = epoch_in(details_->answer);
        }
        return found;
    }
    bool is_over() const noexcept { return is_over_; }
    /// Needs both replies: a connection may break between them, and without its epoch an old answer would count.
    bool has_answer() const noexcept { return is_over_ && is_answered(*details_) && is_answered(*asked_); }
    bool is_promoting() const { return has_answer() && detail::is_promoting(details_->answer); }
    bool is_refused() const {
        const auto& answer = asked_->answer;
        return has_answer() && (answer.is_nil() ||
                                (answer.is_error() && protocol::remedy_for(answer.text()) == protocol::remedy::report));
    }
    /// Why the sentinel has named no master so far.
    std::string why() const {
        const auto who = over_.address() + ": ";
        if (!has_answer()) {
            return who + (asked_->is_settled() && asked_->reason ? *asked_->reason : "no reply in time");
        }
        const auto& answer = asked_->answer;
        if (master_in(answer)) {
            return who + "has missed a failover (if the sentinels were set up anew, all of them have to answer, or "
                         "most of them for 10 s)";
        }
        return who + (answer.is_error() ? answer.text()
                      : answer.is_nil() ? "does not know this master"
                                        : "unexpected reply");
    }

private:
    static bool is_answered(const question<Clock>& one) noexcept { return one.is_settled() && !one.failure; }

    conversation<Clock>& over_;
    std::shared_ptr<question<Clock>> details_ = std::make_shared<question<Clock>>();
    std::shared_ptr<question<Clock>> asked_ = std::make_shared<question<Clock>>();
    std::shared_ptr<sleeper<Clock>> bell_ = std::make_shared<sleeper<Clock>>();
    bool is_over_ = false;
};

} // namespace distlock::detail
