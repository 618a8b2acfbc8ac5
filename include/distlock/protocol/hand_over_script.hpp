// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/protocol/command.hpp"
#include "distlock/protocol/lua.hpp"
#include "distlock/protocol/not_ours.hpp"

/// The Lua script that releases one exclusive lock and calls the next client in its line. queued.hpp describes the keys.
namespace distlock::protocol {

// KEYS[1] the lock, ARGV[1] our token, ARGV[2] the lock's "waiting" key, ARGV[3] its "asked" key.
// Returns the same as exclusive::release_script. Whoever is first in the line has the lock then, for the time in which it responds. If readers hold the
// lock, and we have given up our place, the first in the line asks again.
//
// The user may have no right to the other keys, or they may hold anything: the lock is free all the same. So they are not declared in KEYS.
inline constexpr lua hand_over_text{not_ours_source, R"(
local held = redis.pcall('get', KEYS[1])
if held == ARGV[1] and redis.pcall('exists', ARGV[2]) == 0 then return redis.call('del', KEYS[1]) end
local call, try, lock, me, line, asked = redis.call, redis.pcall, KEYS[1], ARGV[1], ARGV[2], ARGV[3]
local answer, shared = 1, type(held) == 'table'
if held == me then call('del', lock) end
if held ~= me and (not shared or try('zrem', lock, me) ~= 1) then
  -- If our token is among the readers, the server has refused to remove it. Let it say so.
  if shared and type(try('zscore', lock, me)) == 'string' then call('zrem', lock, me) end
  answer = not_ours(lock, held)
  try('zrem', line, me)
  try('hdel', asked, me, try('exists', line) ~= 1 and 'seen' or me)
elseif shared then
  local last = try('zrange', lock, -1, -1, 'withscores')[2]
  if last then try('pexpireat', lock, last) end
end
if answer == -1 then return -1 end
pcall(function()
  -- (If we have no right to PEXPIRE, this fails before there is a key that would stay for ever.)
  call('pexpire', line, 2500)
  local time = call('time')
  for _, who in ipairs(call('zrange', line, 0, 50)) do
    local alive, responds = (call('hget', asked, who) or ''):match('(%d+) %d+ (%d+)')
    alive = alive and tonumber(alive) > time[1] * 1000 + time[2] / 1000
    if alive then
      call('rpush', line .. '.' .. who, shared and 1 or 0)
      call('pexpire', line .. '.' .. who, 1000)
      if shared then return end
    end
    call('zrem', line, who)
    call('hdel', asked, who, 'seen')
    if alive then return call('set', lock, who, 'PX', responds) end
  end
end)
return answer
)"};
inline constexpr script hand_over_script{hand_over_text.text(), "3035edbf2e3add1ea59f643426f34a88549f7849"};

} // namespace distlock::protocol
