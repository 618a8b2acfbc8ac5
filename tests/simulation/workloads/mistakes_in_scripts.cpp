// SPDX-License-Identifier: MIT
//
// Mistakes in Lua: simulated servers run the library's scripts with one text replaced, so no build is needed for them.
#include "simulation/workloads/mistake.hpp"

namespace distlock::simulation {
namespace {

const registered_mistakes all{
    // Releasing and extending.
    {"delete_without_compare",
     "redis_lock",
     {"if held == ARGV[1] and redis.pcall('exists'", "if held and redis.pcall('exists'"}},
    {"extend_without_compare",
     "redis_lock",
     {"if held ~= ARGV[1] then return not_ours(KEYS[1], held) end\nlocal keep", "local keep"}},
    {"extend_creates",
     "redis_lock",
     {"if held ~= ARGV[1] then return not_ours(KEYS[1], held) end\nlocal keep",
      "if held and held ~= ARGV[1] then return -1 end\nredis.call('set', KEYS[1], ARGV[1], 'PX', ARGV[2])\nlocal "
      "keep"}},
    {"extend_adds",
     "redis_lock",
     {"return redis.call('pexpire', KEYS[1], ARGV[2])",
      "return redis.call('pexpire', KEYS[1], ARGV[2] + redis.call('pttl', KEYS[1]))"}},
    {"the_replica_check_writes", "redis_lock", {"held and 'NX' or 'XX'", "held and 'XX' or 'NX'"}},
    // Renewal, fencing and hand-over.
    {"renewal_acquires",
     "watched_lock",
     {"if held ~= ARGV[1] then return not_ours(KEYS[1], held) end\nlocal keep",
      "if held and held ~= ARGV[1] then return -1 end\nredis.call('set', KEYS[1], ARGV[1], 'PX', ARGV[2])\nlocal "
      "keep"}},
    {"fence_is_a_mere_counter",
     "watched_lock",
     {"local fence = math.max(now, last + 1)\n"
      "redis.call('set', KEYS[2], fence, 'PX', ARGV[2] + 3600000 + math.ceil((fence - now) / 1000))",
      "local fence = last + 1\nredis.call('set', KEYS[2], fence, 'PX', ARGV[2] + 3600000)"}},
    {"fence_is_the_mere_time", "watched_lock", {"local fence = math.max(now, last + 1)", "local fence = now"}},
    {"fence_counter_ends_with_the_lease",
     "watched_lock",
     {"fence, 'PX', ARGV[2] + 3600000 + math.ceil((fence - now) / 1000))", "fence, 'PX', ARGV[2])"}},
    {"fence_minted_on_hand_over",
     "watched_lock",
     {"local left = math.max(redis.call",
      "if fence > 0 then fence = redis.call('incr', KEYS[2]) end\nlocal left = math.max(redis.call"}},
    {"adopt_without_compare",
     "watched_lock",
     {"if held ~= ARGV[1] then return not_ours(KEYS[1], held, true) end\nlocal fence",
      "if not held then return 0 end\nlocal fence"}},
    {"adopt_cuts_the_lease", "watched_lock", {"local left = math.max(redis.call", "local left = math.min(redis.call"}},
    // The line. (Most mistakes there only make others wait a little longer. line/line.test.cpp finds those.)
    {"barges_in", "fair_lock", {"(holders >= limit or is_ahead(waiter(0)))", "holders >= limit"}},
    {"called_and_the_lock_kept_for_long", "fair_lock", {"hold(who, together, responds)", "hold(who, together, 60000)"}},
    {"handed_over_without_a_new_number",
     "fair_lock",
     {"fence = math.max(us, fence + 1)", "fence = fence > 0 and fence or us"}},
    {"does_not_leave",
     "fair_lock",
     {"try('zrem', line, me)\ntry('hdel', asked, me, try('exists', line) ~= 1 and 'seen' or me)", ""}},
    {"released_by_anybody", "fair_lock", {"if held == me then", "if held and not shared then"}},
    {"handed_to_nobody", "fair_lock", {"return call('set', lock, who, 'PX', responds)", "return"}},
    // Several owners, and several keys.
    {"one_too_many", "shared_locks", {"holders >= limit or", "holders > limit or"}},
    {"called_one_too_many", "shared_locks", {"holders >= together then", "holders > together then"}},
    {"a_writer_beside_readers", "shared_locks", {"holders, ours = call('zcard', lock)", "holders, ours = 0"}},
    {"extends_one_key",
     "shared_locks",
     {"if holders < alone then trim() else call('pexpire', lock, math.max(ms, call('pttl', lock))) end\n"
      "hold(token, holders == alone and 1 or 2, ms)",
      "if i == 1 then hold(token, holders == alone and 1 or 2, ms) end"}},
    // A quorum.
    {"granted_to_everybody",
     "redlock",
     {"if is_kept or not redis.call('set', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2])",
      "if is_kept or not redis.call('set', KEYS[1], ARGV[1], 'PX', ARGV[2])"}},
    {"confirmed_for_anybody",
     "redlock",
     {"if held ~= ARGV[1] then return -1 end\nlocal ttl = math",
      "redis.call('set', KEYS[1], ARGV[1], 'PX', ARGV[2])\nlocal ttl = math"}},
    {"a_late_extension_shortens",
     "redlock",
     {"'pexpire', KEYS[1], math.max(redis.call('pttl', KEYS[1]), ARGV[2]))", "'pexpire', KEYS[1], ARGV[2])"}},
};

} // namespace
} // namespace distlock::simulation
