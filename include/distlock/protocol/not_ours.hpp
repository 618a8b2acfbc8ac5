// SPDX-License-Identifier: MIT
#pragma once

namespace distlock::protocol {

// A Lua function for the scripts that compare a token. `held` is the reply to GET, if that was not our token.
// Returns 0: the key is gone, -1: it holds another value; or the error of GET.
//
// A replica may not have caught up. It must not report a healthy lease as lost, or a release as done. It only says READONLY to a write, so this tries
// a SET whose condition is known to be false: keys do not expire while a script runs (keyIsExpired() in Redis's db.c). A master that refuses
// writes (NOREPLICAS, MISCONF, OOM) is still believed: an owner whose key is gone has to stop before writes go through again.
//
// But nobody works under a lease that is being adopted. And a master that lacks replicas may have been replaced by one that has granted it. So a script
// that `adopts` fails with NOREPLICAS.
inline constexpr char not_ours_source[] = R"(
local function not_ours(key, held, adopts)
  local failure = type(held) == 'table' and held
  if failure and not failure.err:find('WRONGTYPE') then return failure end
  local never = {'set', key, '', held and 'NX' or 'XX', 'PX', 1}
  local refusal = redis.pcall(unpack(never))
  -- Let the server raise the error itself: Redis 6.2 garbles one that a script passes on.
  local why = refusal and refusal.err or ''
  if why:find('READONLY You') or adopts and why:find('NOREPLICAS') then redis.call(unpack(never)) end
  return failure or held and -1 or 0
end
)";

} // namespace distlock::protocol
