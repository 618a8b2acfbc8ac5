// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/number.hpp"
#include "distlock/engine/link.hpp"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace distlock::inline v0_2::transport {

/// What we want to know of INFO. All of it may be missing.
struct server_info {
    /// Takes the fields that this reply has. Any other reply changes nothing.
    void read(const reply& answer) {
        for (std::string_view text = answer.is_string() ? answer.text() : std::string_view{}; !text.empty();) {
            const auto line = text.substr(0, text.find_first_of("\r\n"));
            text.remove_prefix(std::min(line.size() + 1, text.size()));
            if (const auto colon = line.find(':'); colon != line.npos) {
                take(line.substr(0, colon), line.substr(colon + 1));
            }
        }
    }

    /// Why this server is not the one to ask now, in the words with which it would refuse a write.
    std::optional<engine::failure> unfit() const {
        if (!is_replica && !is_loading) {
            return std::nullopt;
        }
        return engine::failure{errc::refused,
                               is_replica ? "READONLY the server is a replica: name its master, or the sentinels"
                                          : "LOADING the server is loading its data"};
    }

    std::string run_id;
    std::string maxmemory_policy;
    std::optional<std::uint32_t> uptime_in_seconds;
    std::optional<std::uint64_t> evicted_keys;
    std::uint64_t used_memory = 0;
    std::uint64_t maxmemory = 0;
    bool is_replica = false;
    bool is_loading = false;

private:
    void take(std::string_view name, std::string_view value) {
        if (name == "run_id") {
            run_id = value;
        } else if (name == "maxmemory_policy") {
            maxmemory_policy = value.substr(0, 32); // it may end up in a message
        } else if (name == "uptime_in_seconds") {
            uptime_in_seconds = detail::number_in<std::uint32_t>(value);
        } else if (name == "evicted_keys") {
            evicted_keys = detail::number_in<std::uint64_t>(value);
        } else if (name == "used_memory") {
            used_memory = detail::number_in<std::uint64_t>(value).value_or(0);
        } else if (name == "maxmemory") {
            maxmemory = detail::number_in<std::uint64_t>(value).value_or(0);
        } else if (name == "role") {
            is_replica = value == "slave" || value == "replica";
        } else if (name == "loading") {
            is_loading = value == "1";
        }
    }
};

/// Returns the lines of INFO that server_info reads, for a transport that may not be able to send INFO itself.
inline constexpr std::string_view info_script = R"(local info, lines = redis.pcall('info'), ''
if type(info) ~= 'string' then return lines end
local names = 'run_id maxmemory_policy uptime_in_seconds evicted_keys used_memory maxmemory role loading'
for name in names:gmatch('%S+') do
local from = info:find('\n' .. name .. ':', 1, true)
if from then lines = lines .. info:match('^\n[^\r]*', from) end
end
return lines)";

} // namespace distlock::inline v0_2::transport
