// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/protocol/command.hpp"
#include "distlock/protocol/lua.hpp"
#include "distlock/protocol/not_ours.hpp"

/// The Lua script that keeps a lock and its waiting line on the server. queued.hpp describes the keys.
namespace distlock::protocol {

// KEYS     for each lock, sorted by name: the lock; for ask, its "waiting" and "asked" keys; if it is fenced, its fencing counter
// ARGV[1]  the operation: ask, extend, adopt or release
// ARGV[2]  our token
// ARGV[3]  the ttl in ms. release: for how long the lock has to stay taken in ms (min_hold), or 0
// ARGV[4]  ask: how many may hold the lock together, counting us: 1 for an exclusive lock, n for n permits, 1000000000 for readers
// ARGV[5]  ask: for how long we have been waiting in us. If we want no place: -1 minus that time
// ARGV[6]  ask: the time in ms within which we respond when we are called
// A release has each lock's "waiting" and "asked" keys from ARGV[4] on. They seldom exist, and while a cluster moves a slot, it refuses
// scripts that declare a missing key beside an existing one.
// If KEYS contain fencing counters, the last argument is "fenced". A release, and readers that ask or extend, bring no counters.
//
// ask      {1, fence or 0}: we hold all locks. {0, ms, i}: the i-th lock is busy. Wait for a call there for up to `ms`, then ask again.
//          {0, ms, i, hash}: the same, but we are first in line. The hash changes when the lock changes hands.
//          {0, ms, 1, 'gap'}: it is our turn, but the lock stays free for `ms`, for clients that poll.
// extend   1: extended, 0: the lease has expired, -1: somebody else holds the lock. With several locks: all are extended, or none.
// adopt    {its remaining ms, fence or 0}: the lease lasts for the ttl at least. 0 and -1 as for extend.
// release  1: it was ours and is free, or already the next client's. 0 and -1 as for extend. Also gives up a place in the line.
//
// A sorted set only counts as ours if its first score could be the end of a lease in ms. One over 1e14 (the year 5138) is a time in a smaller unit.
inline constexpr char line_source[] = R"(
local op, token, ms = ARGV[1], ARGV[2], tonumber(ARGV[3])
local call, pcall_ = redis.call, redis.pcall
local fenced = ARGV[#ARGV] == 'fenced'
-- A writer may have got its lock without the right to TIME. Then `now` is nil, and it is extended, adopted and released without.
local time = ((op == 'ask' or fenced) and call or pcall_)('time')
local us = time[1] and time[1] * 1000000 + time[2]
local now = us and math.floor(us / 1000)
local alone, any_token = math.huge, ('%x'):rep(32)
local step = (op == 'ask' and 3 or 1) + (fenced and 1 or 0)

-- The lock that we are working on, its value, how many hold it, and whether we do. An exclusive holder is a string, its token, and counts as
-- `alone`. Others are members of a zset, each with the time at which its lease ends.
local lock, waiting, asked, held, holders, ours

local function look_at(i)
  lock = KEYS[i]
  held = pcall_('get', lock)
  holders, ours = held and alone or 0, held == token
  if type(held) == 'table' then
    if not now then call('time') end
    -- Our zsets hold tokens with times in ms, and expire. Any other key belongs to another program: leave it alone, and fail with the error of
    -- GET. A release goes on, because it may have more locks to free. But the holder of a single lock has to hear if ZRANGE is forbidden.
    local first = pcall_('zrange', lock, 0, 0, 'withscores')
    if op ~= 'ask' and #KEYS == step and first.err and not first.err:find('WRONGTYPE') then call('zrange', lock, 0, 0) end
    local one = (first[1] or ''):sub(1, 50):gsub('^released%.', '') .. '|'
    local ends = tonumber(first[2] or 0)
    -- If somebody has taken its expiry away, only a holder knows that it is ours. Its renewal or release sets a new one.
    if one:find(any_token .. '|') ~= 1 or ends < now / 2 or ends > 1e14 or
        call('pttl', lock) < 0 and type(pcall_('zscore', lock, token)) ~= 'string' then
      return op == 'release' and held.err:find('WRONGTYPE') or call('get', lock)
    end
    call('zremrangebyscore', lock, '-inf', '(' .. now)
    holders, ours = call('zcard', lock), call('zscore', lock, token)
  end
end

-- The zset expires with its longest lease.
local function trim()
  local last = call('zrange', lock, -1, -1, 'withscores')[2]
  if last then call('pexpireat', lock, last) end
end

local function hold(who, together, ttl)
  if together == 1 then return call('set', lock, who, 'PX', ttl) end
  -- If we lack a right that it takes to end this lease, fail before it begins. These commands do no harm.
  if holders == 0 then call('pexpireat', lock, now + ttl) end
  if op == 'ask' and who == token then
    call('pexpireat', waiting, now + 2500)
    call('zrange', waiting, 0, 0)
    call('zrem', waiting, '')
    call('zscore', waiting, '')
    call('zremrangebyscore', waiting, 1, 0)
    call('zcard', waiting)
    call('pttl', waiting)
  end
  call('zadd', lock, now + ttl, who)
  trim()
end

local function leave(who, is_called)
  call('zrem', waiting, who)
  call('hdel', asked, who, (is_called or pcall_('exists', waiting) ~= 1) and 'seen' or who)
end

-- The first (0) or last (-1) in the line: its token, its limit, and how fast it responds. Removes clients that have stopped asking.
local function waiter(at)
  while true do
    local who = call('zrange', waiting, at, at)[1]
    if not who then return end
    local alive, together, responds = (call('hget', asked, who) or ''):match('(%d+) (%d+) (%d+)')
    if alive and tonumber(alive) > now then return who, tonumber(together), tonumber(responds) end
    leave(who)
  end
end

-- Wakes a waiting client, which asks again after `pause` ms. This list cannot be declared in KEYS, because only the script knows who is
-- next. Returns false if the server refuses such keys. Call PEXPIRE before: without the right to it, the list would stay for ever.
local function ring(who, pause)
  local bell = waiting .. '.' .. who
  pcall_('rpush', bell, pause)
  return pcall_('pexpire', bell, pause + 1000) == 1
end

-- Gives the lock to the first in the line, as long as there is room. Each gets it only for the time in which it responds; the real lease
-- begins when it asks. If a client cannot be woken, it enters when it asks by itself. A script may not take long: where many readers wait,
-- 50 are called here, and the others when those ask.
local function admit()
  for _ = 1, 50 do
    local who, together, responds = waiter(0)
    if not who or holders >= together then return end
    -- Without PEXPIRE we can wake nobody, so everybody keeps their place.
    if who ~= token and type(pcall_('pexpire', waiting, 2500)) == 'table' then return end
    leave(who, true)
    if who == token or ring(who, 0) then
      hold(who, together, responds)
      ours = ours or who == token
      holders = together == 1 and alone or holders + 1
    end
  end
end

if op == 'release' then
  local answer = 1
  for i = 1, #KEYS do
    waiting, asked = ARGV[2 * i + 2], ARGV[2 * i + 3]
    look_at(i)
    local was_ours, single = ours, holders == alone
    local keep = ours and ms > 0 and math.min(ms, tonumber(pcall_('pttl', lock)) or 0) or 0
    -- While a cluster moves the slot, it refuses commands on a key that is gone. So what keeps the lock taken is written first. (A server without
    -- memory allows that only after another write.)
    local is_kept = keep > 0 and pcall(function()
      call('pexpire', lock, call('pttl', lock))
      hold(single and 'released' or 'released.' .. token, single and 1 or 2, keep)
    end)
    if not ours then
      -- A replica has refused look_at() a zset already. On a master that may have emptied it, and then the SET in not_ours() would succeed.
      if type(held) ~= 'table' then not_ours(lock, held) end
      answer = math.min(answer, single and -1 or 0)
    elseif not single then
      call('zrem', lock, token)
      pcall(trim)
      pcall(look_at, i)
    elseif not is_kept then
      call('del', lock)
      holders = 0
    end
    pcall(function() -- whatever is wrong with the other keys, the lock is free
      if not was_ours then leave(token) end
      if not is_kept then return admit() end
      local who = waiter(0)
      -- A waiter does not listen during such a pause, and another holder may leave earlier.
      if who then ring(who, single and math.min(keep + 1, 1000) or 1) end
    end)
  end
  return answer
end

-- The highest number that was granted for one of the locks.
local fence, counters = 0, fenced and #KEYS or 0
for i = step, counters, step do
  local last = tonumber(call('get', KEYS[i]) or 0)
  if not last or not (last < 9007199254740991) then
    return redis.error_reply('ERR the fencing counter holds no usable number')
  end
  fence = math.max(fence, last)
end

-- A counter outlives the lease by an hour, and by as much as it is ahead of the clock.
local function keep_counters()
  for i = step, counters, step do
    call('set', KEYS[i], fence, 'PX', ms + 3600000 + math.max(0, math.ceil((fence - us) / 1000)))
  end
end

if op ~= 'ask' then
  for i = 1, #KEYS, step do
    look_at(i)
    if not ours then return type(held) == 'table' and 0 or not_ours(lock, held, op == 'adopt') end
    if op == 'adopt' then
      ms = math.max(ms, holders == alone and call('pttl', lock) or call('zscore', lock, token) - now)
    end
  end
  for i = 1, #KEYS, step do
    lock = KEYS[i]
    -- A server without memory allows the other writes only after this one. It must not shorten the key: if a later command is forbidden, the
    -- script is not rolled back, and the key would end before its holders expect it.
    if holders < alone then trim() else call('pexpire', lock, math.max(ms, call('pttl', lock))) end
    hold(token, holders == alone and 1 or 2, ms)
  end
  if holders < alone then return op == 'extend' and 1 or {ms, 0} end
  if counters > 0 and fence == 0 then fence = us end
  keep_counters()
  return op == 'extend' and 1 or {ms, fence}
end

-- Returns when the lock has changed hands although nobody was called, or 0. Then the holder has used SET NX, and may wake nobody.
-- If its value is no token, it may always be the same, so a later end of the lease counts as a change too.
local function overtaken_at(left)
  if type(held) ~= 'string' or held == 'released' then return 0 end
  local holder, ends = held:sub(1, 100), left < 0 and 0 or now + left
  local at, ended, before = (call('hget', asked, 'seen') or ''):match('(%d+) (%d+) (.*)')
  if at and (holder ~= before or ends > ended + 5 and (holder .. '|'):find(any_token .. '|') ~= 1) then at = now end
  call('hset', asked, 'seen', (at or 0) .. ' ' .. ends .. ' ' .. holder)
  return tonumber(at or 0)
end

-- On a key with a hash tag, the fair_lock of commit dd6492c takes our waiters for its own. It sets the lock to a new token, and pushes that to
-- a list. Whoever pops it is the owner, so until then there is none.
local function take_back()
  if holders < alone or ours or waiting:sub(-7) ~= 'waiting' then return end
  local grant = waiting:sub(1, -8) .. 'grant'
  local first = pcall_('exists', grant) == 1 and pcall_('lindex', grant, 0)
  if type(first) == 'string' and first:sub(1, #held + 1) == held .. ':' and pcall_('del', grant) == 1 then
    call('del', lock)
    held, holders = false, 0
  end
end

-- For the first in the line. If it loses an answer, the next one tells it whether its turn has come and gone meanwhile.
local function hash_of_holders()
  -- A call lasts for a second at most. A waiter that gives way is called again under the same token, so that is never the same holder.
  -- Too many holders to read are only counted. A sample would not do, because renewals change who is in it.
  local all = call('pttl', lock) <= 1000 and {us} or holders == alone and {call('get', lock)} or
              holders > 100 and {holders} or call('zrange', lock, 0, -1)
  table.sort(all) -- renewals change their order
  return tonumber(redis.sha1hex(table.concat(all)):sub(1, 12), 16)
end

local limit, waited, responds = tonumber(ARGV[4]), tonumber(ARGV[5]), tonumber(ARGV[6])
-- Without a place, we still go before those who began to wait after us.
local function is_ahead(who) return who and (waited >= -1 or tonumber(call('zscore', waiting, who)) <= us + waited) end
local function must_wait() return not ours and (holders >= limit or is_ahead(waiter(0))) end
for i = 1, #KEYS, step do
  waiting, asked = KEYS[i + 1], KEYS[i + 2]
  look_at(i)
  take_back()
  -- Clients that poll with SET NX need a chance too. So once a second, the first in the line does not get the lock when its turn comes, but
  -- leaves it free for 25 ms. Then 'free' is that time with a minus. The next second only begins with the next turn, so nobody gives way twice.
  -- A call lasts for a second at most. Anything longer is a lease, whose question a proxy has sent twice. After a min_hold there is no call.
  local yields = false
  if waited >= 0 and #KEYS == step and
      (ours and holders == alone and call('pttl', lock) <= 1000 or holders == 0 and limit == 1 and waiter(0) == token) then
    local last = tonumber(call('hget', asked, 'free') or -1)
    yields = last >= 0 and now - last > 1000
    if yields or last < 0 then
      -- If PEXPIRE is forbidden, fail before there is a key that would stay for ever.
      call('pexpire', asked, 2500)
      call('hset', asked, 'free', yields and -now or now)
      call('pexpire', asked, 2500)
    end
    if yields then call('del', lock) end
  end
  if yields or must_wait() then
    -- The last in the line asks five times a second, for all: everybody who asks also calls the first. The others ask once a second.
    local pause, last, first
    local function stay(time)
      pause = time
      call('hset', asked, token, now + time + responds + 250 .. ' ' .. limit .. ' ' .. responds)
    end
    if waited >= 0 then
      -- What an earlier line has seen says nothing about this one.
      if pcall_('exists', waiting) == 0 then call('hdel', asked, 'seen') end
      -- If one of these commands is forbidden, no key may stay for ever. So PEXPIRE comes first, and again if there was no key yet.
      local is_new = call('pexpire', asked, 2500) == 0
      call('zadd', waiting, 'NX', us - waited, token)
      call('pexpire', waiting, 2500)
      stay(200)
      if is_new then call('pexpire', asked, 2500) end
      if yields then
        call('hset', asked, 'seen', '0 0 ') -- whoever takes the lock now overtakes us
        return {0, 25, 1, 'gap'}
      end
      last = waiter(-1) == token
      if not last then stay(1000) end
    end
    local is_gap = holders == 0 and math.abs(now + (call('hget', asked, 'free') or now)) < 25
    if not is_gap or waiter(0) == token then admit() end
    if must_wait() then
      if waited < 0 then
        leave(token)
        if not is_gap then admit() end -- those behind us may enter where we could not
      else
        first = waiter(0) == token
        -- If we ask too late, others take the locks that we have, or join the holders ahead of us. So leave more time for late packets then.
        if i > 1 or holders < alone and first then
          stay(1000)
          pause = last and 200 or 600
        end
        -- The first and the last also ask when the next lease ends. Beside clients that wake nobody they poll: at uneven intervals,
        -- which grow slowly while the same client keeps the lock.
        if last or first then
          local left = call('pttl', lock)
          if holders < alone then
            local soonest = call('zrange', lock, 0, 0, 'withscores')
            left = (soonest[2] or 0) - now
            -- If that makes no room for us, there is no hurry. Readers with a min_hold can leave hundreds of leases a second.
            if holders > limit then left = math.max(left, 24) end
            -- Nobody calls when a min_hold ends, and an idle server ends a BLPOP up to 100 ms late. The client sleeps short pauses itself.
            if (soonest[1] or ''):find('^released') and first then pause = math.min(pause, math.max(left - 100, 25)) end
          end
          local at = overtaken_at(left)
          if at > 0 then pause = math.min(pause, 10 + now % 11 + math.floor(math.abs(now - at) / 4000)) end
          if left >= 0 then pause = math.min(pause, left + 1) end
        end
        -- An old call is of no use any more. If the server refuses this key, nobody can be woken, and everybody has to ask often.
        if type(pcall_('del', waiting .. '.' .. token)) == 'table' then pause = math.min(pause, 100) end
        -- During the min_hold of an exclusive lock nobody else can leave, so the first in the line sleeps all of it by its own clock.
        if held == 'released' and first then ring(token, pause) end
      end
      return {0, pause or 1000, (i - 1) / step + 1, first and hash_of_holders() or nil}
    end
  end
  -- If we were called, others may join us now. (Who releases an exclusive lock hands it over as one, also to a reader.) Our own
  -- lease begins last, so that an error does not leave it behind.
  if ours and limit > 1 then
    if holders == alone then
      call('del', lock)
      holders = 0
      hold(token, limit, 1000)
      holders = 1
    end
    admit()
  end
  -- With several locks, those that we have are kept while we wait for the others.
  if #KEYS > step and waited >= 0 then hold(token, limit, 1250 + responds) end
end
if counters > 0 then fence = math.max(us, fence + 1) end
keep_counters()
-- A script is not rolled back. If we may write only some of several locks, find that out while those are taken for 1 ms.
for _, ttl in ipairs(#KEYS > step and waited < 0 and {1, ms} or {ms}) do
  for i = 1, #KEYS, step do
    lock = KEYS[i]
    hold(token, limit, ttl)
  end
end
return {1, fence}
)";

inline constexpr lua line_text{not_ours_source, line_source};
inline constexpr script line_script{line_text.text(), "f542761f2a13b562dd869c92ab3d44987cfd1095"};

} // namespace distlock::protocol
