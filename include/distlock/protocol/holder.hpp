// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/protocol/command.hpp"
#include "distlock/reply.hpp"

#include <chrono>
#include <optional>
#include <string>
#include <string_view>

namespace distlock::protocol {

/// The holder of a lock, read from the server without changing anything.
struct holder {
    /// The key's value, its first 512 octets.
    std::string token;
    /// How long the lease still lasts by the server's clock; nullopt if the key never expires.
    std::optional<std::chrono::milliseconds> remaining;

    // KEYS[1] the lock. Returns {value, PTTL}, {false, -2} if there is no such key, or the error of GET. If several clients hold the lock
    // together, the value is the token whose lease ends last, or "released" if only a min_hold is left of them. The value is cut, so that
    // another program's large string under this name does not become a large reply. A sorted set is recognised as in line_script.hpp, if we may run
    // TIME. Only its last 2,000 members are searched, because the server does nothing else meanwhile.
    static constexpr script ask_script{R"(local held = redis.pcall('get', KEYS[1])
if type(held) == 'table' then
  local first = redis.pcall('zrange', KEYS[1], 0, 0, 'withscores')
  local one = (first[1] or ''):sub(1, 50):gsub('^released%.', '') .. '|'
  if one:find(('%x'):rep(32) .. '|') ~= 1 or redis.call('pttl', KEYS[1]) < 0 then return held end
  if tonumber(first[2]) < (redis.pcall('time')[1] or 0) * 500 or tonumber(first[2]) > 1e14 then return held end
  held = 'released'
  for last = -1, -2000, -100 do
    local some = redis.call('zrange', KEYS[1], last - 99, last)
    for _, each in ipairs(some) do
      if each:sub(1, 9) ~= 'released.' then held = each end
    end
    if held ~= 'released' or #some < 100 then break end
  end
end
return {held and string.sub(held, 1, 512), redis.call('pttl', KEYS[1])})",
                                       "3fcee08e89f262cf2bf052afa32a95821d6f288e"};

    static void ask(command& out, std::string_view key) { out.call(ask_script, {key}); }

    /// True where the reply is an answer to ask(): a holder, or nobody.
    static bool answers(const reply& answer) noexcept {
        const auto& elements = answer.elements();
        return elements.size() == 2 && (elements[0].is_string() || elements[0].is_nil()) && elements[1].is_integer();
    }

    /// Returns the holder in a reply to ask(); nullopt if the lock is free.
    static std::optional<holder> in(const reply& answer) {
        const auto& elements = answer.elements();
        if (!answers(answer) || !elements[0].is_string()) {
            return std::nullopt;
        }
        holder found{elements[0].text(), std::nullopt};
        if (const auto left = elements[1].as_integer(); left >= 0) {
            found.remaining = std::chrono::milliseconds{left};
        }
        return found;
    }
};

} // namespace distlock::protocol
