// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/transport/timeout.hpp"

#include <optional>
#include <string>
#include <string_view>

namespace distlock::inline v0_2::transport {

/// Whether our user may release a lock. One who may only SET would take locks that stay for their whole ttl.
class release_rights {
public:
    /// Takes a lock's key as its one argument. Returns 0 if the user may not even SET that, which says nothing about
    /// other keys. Redis 6.2 only shows whether we may run scripts.
    static constexpr std::string_view script = R"(local may, key = redis.acl_check_cmd, ARGV[1]
if not may or may('get', key) and may('del', key) then return 1 end
return may('set', key, '') and redis.error_reply('NOPERM this user may not run GET and DEL') or 0)";

    void hear(const reply& answer, time_point now) {
        const std::string_view error = answer.is_error() ? answer.text() : std::string_view{};
        const bool is_forbidden = protocol::has_code(error, "NOPERM") || protocol::lacks_command(error, "EVAL") ||
                                  error.starts_with("ERR Could not find scripting engine");
        refusal_.reset();
        if (is_forbidden) {
            refusal_ = engine::failure::from_reply(error);
            refusal_->reason += ", so no lock could be released";
            refusal_->may_have_run = false;
        }
        is_settled_ = !is_forbidden && !answer.is_integer(0) && protocol::remedy_for(error) == protocol::remedy::report;
        heard_at_ = now;
    }

    /// True if an attempt has to wait for the script's answer. Rights that are missing may have been given since.
    bool is_in_doubt(time_point now) const noexcept { return !is_settled_ && now > heard_at_; }
    const std::optional<engine::failure>& refusal() const noexcept { return refusal_; }

private:
    std::optional<engine::failure> refusal_;
    time_point heard_at_;
    bool is_settled_ = false;
};

} // namespace distlock::inline v0_2::transport
