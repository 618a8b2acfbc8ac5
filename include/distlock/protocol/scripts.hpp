// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/protocol/lua.hpp"

#include <array>
#include <cstdint>
#include <string_view>

/// What the server does. Each script is one atomic step, and may run twice without harm. ARGV[1] is always the token,
/// and key_names.hpp describes the keys. Times are in ms unless they are called us.
namespace distlock::inline v0_2::protocol {

/// What the lock's key holds instead of a token.
inline constexpr std::string_view shared_value = "distlock.shared";
inline constexpr std::string_view released_value = "released";

/// The answers of the scripts that compare the token.
inline constexpr std::int64_t is_ours = 1;
inline constexpr std::int64_t is_gone = 0;
inline constexpr std::int64_t is_taken = -1;
inline constexpr std::int64_t is_shared = -2;

namespace part {

// Whatever writes the lock's key keeps `value` true, because each call of the server costs as much as a whole command.
inline constexpr char head[] = R"(
local call, try, lock, token, shared = redis.call, redis.pcall, KEYS[1], ARGV[1], 'distlock.shared'
local value = call('get', lock)
)";

// A replica may be behind, and must not report a healthy lease as lost. It only says READONLY to a write, so this tries
// one whose condition is known to be false. A master that refuses writes is believed: its owner has to stop all the same.
inline constexpr char not_ours[] = R"(
local function not_ours()
  local never = {'set', lock, '', value and 'nx' or 'xx', 'px', 1}
  local refusal = try(unpack(never))
  -- Let the server raise the error itself: Redis 6.2 garbles one that a script passes on.
  if refusal and (refusal.err or ''):find('READONLY') then call(unpack(never)) end
  return value == shared and -2 or value and -1 or 0
end
)";

// A number is above the last one, and not below the server's time in us, so it grows even if the counter is lost. The
// counter stays for an hour beyond the lease, and beyond the time that it stands for. Lua counts exactly up to 2^53.
inline constexpr char fencing[] = R"(
local function number(counter, ttl, is_new, least)
  if not counter then return 0 end
  local time, last = call('time'), tonumber(call('get', counter) or 0)
  if not (last and last < 2^53 - 1) then error({err = 'ERR the fencing counter holds no usable number'}) end
  local us = time[1] * 1000000 + time[2]
  local fence = math.max(least or 0, (is_new or last < 1) and math.max(us, last + 1) or last)
  call('set', counter, fence, 'px', ttl + 3600000 + math.ceil(math.max(fence - us, 0) / 1000))
  return fence
end
)";

// Ends an exclusive lease. A server without memory refuses SET as a script's first write, but not PEXPIRE.
inline constexpr char free_it[] = R"(
local ours = value == token
if ours and ARGV[2] then
  value = 'released'
  call('pexpire', lock, ARGV[2])
  call('set', lock, value, 'px', ARGV[2])
elseif ours then
  value = false
  call('del', lock)
end
)";

inline constexpr char sharing[] = R"(
local sharers, time = KEYS[2], call('time')
local us = time[1] * 1000000 + time[2]
local now = math.floor(us / 1000)
if value == shared then call('zremrangebyscore', sharers, '-inf', now - 1) end

local function is_ours()
  return value == token or value == shared and call('zscore', sharers, token)
end

local function end_with_last_sharer()
  local last = call('zrange', sharers, -1, -1, 'withscores')[2]
  value = last and shared or false
  if not last then return call('del', lock) end
  call('pexpireat', sharers, last)
  call('set', lock, shared, 'pxat', last)
end
)";

// A place is "ends ready room ttl stamp inbox". A call is "fence stamp token"; a fence of -1 means "ask".
inline constexpr char line[] = R"(
local line, places, counter = KEYS[3], KEYS[4], KEYS[5]

-- An exclusive owner fills every room.
local function holders()
  return value == shared and call('zcard', sharers) or value and math.huge or 0
end

-- Never shortens a lease, so a late copy of a command does no harm.
local function hold(who, room, ends)
  if room == 1 then
    if value then ends = math.max(ends, now + call('pttl', lock)) end
    value = who
    return call('set', lock, who, 'pxat', ends)
  end
  -- Whoever deletes the key ends the leases of its sharers too.
  if not value then call('del', sharers) end
  call('zadd', sharers, 'gt', ends, who)
  end_with_last_sharer()
end

-- PUBLISH cannot tell: it counts patterns too, and in a cluster it returns 0 for a message that is delivered.
local function listens(inbox)
  return (try('pubsub', 'numsub', inbox)[2] or 0) > 0
end

local function first()
  return call('zrange', line, 0, 0)[1]
end

local function leave(who)
  call('zrem', line, who)
  call('hdel', places, who)
end

-- Gives the lock to the first in line while there is room. One that is ready gets its whole lease, and enters on our
-- word. Any other gets the lock for a second, and has to ask. The next one is told to ask too, which makes it ready.
local function admit(has_moved)
  for who in first do
    local place = call('hget', places, who) or ''
    local ends, ready, room, ttl, stamp, inbox = place:match('(%d+) (%d+) (%d+) (%d+) (%S+) (.*)')
    local function tell(fence)
      if inbox ~= '' and who ~= token then try('publish', inbox, string.format('%d %s %s', fence, stamp, who)) end
    end
    if ends and tonumber(ends) > now and (inbox == '' or who == token or listens(inbox)) then
      room = tonumber(room)
      if holders() >= room then return has_moved and tell(-1) end
      local is_ready = inbox ~= '' and who ~= token and tonumber(ready) > now
      local fence = is_ready and number(room == 1 and counter, ttl, true) or -1
      hold(who, room, now + (is_ready and ttl or math.min(1000, ttl)))
      tell(fence)
    end
    leave(who)
    has_moved = true
  end
end
)";

} // namespace part

/// The first element of an answer to `take` or `ask`.
inline constexpr std::int64_t busy = 0;     ///< then: holder's time left, waiters ahead, 1 if we will be called, holder
inline constexpr std::int64_t granted = 1;  ///< then: the fencing number, or 0
inline constexpr std::int64_t vanished = 2; ///< our place is gone before its time, and so is the lock

/// SET NX PX for a token that may have the key already. KEYS: lock, and the counter if fenced. ARGV: token, ttl.
inline constexpr lua take_text{part::head, part::not_ours, part::fencing, R"(
local left = call('pttl', lock)
if value and value ~= token then
  not_ours()
  return {0, left, 0, 0, value:sub(1, 8)}
end
local fence = number(KEYS[2], ARGV[2], true)
call('set', lock, token, 'px', math.max(ARGV[2], left))
return {1, fence}
)"};
inline constexpr script take{take_text.text(), "1501cf9f626e03e3203d7f6f1c495696d3293f2d"};

/// Takes the lock if it is our turn, and otherwise a place in line. KEYS: lock, sharers, line, places, and the counter
/// if fenced. ARGV: token, ttl, room, how long the place lasts (0: we want none), ticket (or minus the us that we have
/// waited), stamp, inbox, 1 if we should still have a place.
inline constexpr lua ask_text{part::head, part::fencing, part::sharing, part::line, R"(
local ttl, room, place, ticket = tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4]), tonumber(ARGV[5])
local taken = holders()
if taken == 0 and ARGV[8] == '1' and not call('zscore', line, token) then return {2} end
if not is_ours() and (taken >= room or call('exists', line) == 1) then
  -- If we cannot see the asker listen even now (a proxy, a missing right), its silence will mean nothing later.
  local inbox = ARGV[7] ~= '' and listens(ARGV[7]) and ARGV[7] or ''
  local is_new = 1 == call('zadd', line, ticket == 1 and 'lt' or 'nx', ticket > 0 and ticket or us + ticket, token)
  call('pexpire', line, 15000)
  local ahead = tonumber(try('zrank', line, token)) or first() == token and 0 or math.min(call('zcard', line) - 1, 10)
  -- Who asks while it is first has just proved that it is alive. For a moment that is as good as a SET on its way.
  local ready = ahead == 0 and now + 50 or 0
  -- Those far back ask less often, or a long line would keep the server from serving it.
  local ends = now + (place > 0 and place + math.min(20 * ahead, 9000) or 1)
  call('hset', places, token, string.format('%d %d %d %d %s %s', ends, ready, room, ttl, ARGV[6], inbox))
  call('pexpire', places, 15000)
  -- Without room there is nothing to do but drop the dead, which is left to those who have waited for a while.
  if taken < room or ahead > 0 and not is_new then
    admit(false)
    if first() == token then ahead = 0 end
  end
  if taken >= room or not is_ours() then
    if place == 0 then leave(token) end
    local left = call('pttl', lock)
    if value == shared and room > 1 then
      left = (call('zrange', sharers, 0, 0, 'withscores')[2] or now) - now
    end
    -- Other libraries release without a word.
    local holder = value or ''
    local calls = ahead > 0 or holder == shared or holder == 'released' or holder:sub(1, 400):find('^%x+|.*@%d+$')
    return {0, left, ahead, inbox ~= '' and calls and 1 or 0, holder:sub(1, 8)}
  end
end
local fence = number(counter, ttl, true)
hold(token, room, now + ttl)
return {1, fence}
)"};
inline constexpr script ask{ask_text.text(), "ea2abc427e016c66f7bf90f77e696738a96297fe"};

/// Makes the lease last for at least the ttl. Never acquires. KEYS: lock, and for a sharer the sharers. ARGV: token,
/// ttl, and anything more to cut a longer lease down to it.
inline constexpr lua renew_text{part::head, R"(
if value == token then
  return call('pexpire', lock, ARGV[3] and ARGV[2] or math.max(ARGV[2], call('pttl', lock)))
end
)", part::not_ours, R"(
if value ~= shared or not KEYS[2] then return not_ours() end
)", part::sharing, R"(
if not is_ours() then return not_ours() end
call('zadd', sharers, ARGV[3] and 'xx' or 'gt', now + ARGV[2], token)
end_with_last_sharer()
return 1
)"};
inline constexpr script renew{renew_text.text(), "363206b6cd37811ba58c49758cb38a6c9d9f336b"};

/// Raises the counter to a number if we hold the key, and answers as `take` does with what it holds then.
/// KEYS: lock, counter. ARGV: token, ttl, the number.
inline constexpr lua raise_text{part::head, part::not_ours, part::fencing, R"(
if value ~= token then return not_ours() end
return {1, number(KEYS[2], ARGV[2], false, ARGV[3])}
)"};
inline constexpr script raise{raise_text.text(), "8941ec7f1b15ab6754e1b1e0ae72e14b7e074eb3"};

/// Compare-and-delete. KEYS: lock. ARGV: token, and the rest of a min_hold if there is one.
inline constexpr lua drop_text{part::head, part::not_ours, part::free_it, R"(
return ours and 1 or not_ours()
)"};
inline constexpr script drop{drop_text.text(), "9a0097c8d39177119a8dad58b332a94f011d4245"};

/// Removes whatever the token has, the lock or a place, and lets the next in. KEYS: as for `ask`, or for a sharer only
/// the first two. ARGV: as for `drop`.
inline constexpr lua release_text{part::head, part::free_it, R"(
if ours and try('exists', KEYS[3] or lock) ~= 1 then return 1 end
)", part::fencing, part::sharing, part::line, R"(
local has_moved, outcome = ours, ours and 1 or value == shared and -2 or value and -1 or 0
if value == shared and call('zrem', sharers, token) == 1 then
  outcome = 1
  if ARGV[2] then
    call('zadd', sharers, now + ARGV[2], 'released.' .. token)
    has_moved = true -- nobody calls when a min_hold ends, so the first in line has to learn its time
  end
  end_with_last_sharer()
elseif not ours and line then
  has_moved = first() == token
  leave(token)
end
-- Whatever is wrong with the line, the lock is released. An owner that has come in by `take` may still have a place.
if line then pcall(function()
  if outcome == 1 and call('zscore', line, token) then leave(token) end
  admit(has_moved)
end) end
return outcome
)"};
inline constexpr script release{release_text.text(), "17ce3a526ca09d9f28b935980108f6822d10bbad"};

/// Changes nothing. KEYS: as for `ask`, or the first four, or the first. ARGV: the scores at which the pages of sharers
/// and of waiters begin; 1 to answer nil unless the value is certainly a lock's. Returns nil if the key is free, otherwise
/// {its value, its time left, the counter, {the next two scores, unless this is all}, {sharer, its time left, ...},
/// {waiter, ...}}. Pages overlap. They go by score, because ranks shift as leases are renewed and the line moves, and
/// they fit into a reply of 64 KiB.
inline constexpr lua holder_text{R"(
local call, lock, only_locks = redis.call, KEYS[1], ARGV[3] == '1'
local left = call('pttl', lock)
if only_locks and (left < 0 or call('strlen', lock) > 512) then return false end
local value = call('get', lock)
local is_shared = value == 'distlock.shared'
if not value or only_locks and not (is_shared or value == 'released' or value:find('^' .. ('%x'):rep(32) .. '|')) then
  return false
end
local function page(key, from)
  local some = call('zrange', key, from, '+inf', 'byscore', 'limit', 0, 75, 'withscores')
  return some, some[150] and (some[2] == some[150] and '(' or '') .. some[150] or '+inf'
end
local sharers, waiters, more = {}, {}, {}
if KEYS[2] then
  local time = call('time')
  local now = time[1] * 1000 + math.floor(time[2] / 1000)
  local some, next_sharer = page(KEYS[2], is_shared and ARGV[1] or '+inf')
  for i = 1, #some, 2 do
    if some[i + 1] - now >= 0 and some[i]:sub(1, 9) ~= 'released.' then
      table.insert(sharers, some[i])
      table.insert(sharers, some[i + 1] - now)
    end
  end
  local line, next_waiter = page(KEYS[3], ARGV[2])
  for i = 1, #line, 2 do
    local ends = (call('hget', KEYS[4], line[i]) or ''):match('^%d+')
    if ends and tonumber(ends) > now then table.insert(waiters, line[i]) end
  end
  if some[150] or line[150] then more = {next_sharer, next_waiter} end
end
local fence = KEYS[5] and tonumber(call('get', KEYS[5])) or 0
return {value:sub(1, 512), left, fence, more, sharers, waiters}
)"};
inline constexpr script holder{holder_text.text(), "81dcf30846d571129cbf5fbeed85fe6e2d4905c6"};

inline constexpr std::array all_scripts{&take, &ask, &renew, &raise, &drop, &release, &holder};

} // namespace distlock::inline v0_2::protocol
