// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/lock_options.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/exclusive.hpp"
#include "distlock/protocol/lua.hpp"
#include "distlock/protocol/not_ours.hpp"
#include "distlock/protocol/side_key.hpp"
#include "distlock/protocol/verdict.hpp"
#include "distlock/reply.hpp"

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>

namespace distlock::protocol {

/// The exclusive lock on one of several independent masters, of which a quorum has to agree. Each master gets the commands of the
/// exclusive lock. The differences are that waiters poll in turn, and where a fencing number comes from, because each master has its own
/// counter.
class redlock : public exclusive {
public:
    redlock() = default;
    redlock(std::string_view key, const lock_options& options)
        : exclusive{key, options}
        , next_key_{detail::has_side_keys(key) ? detail::own_side_key(key, "next") : std::string{}} {}

    static std::string_view complaint_about(std::string_view key, const lock_options& options) noexcept {
        return options.replicas > 0 ? "replicas cannot be combined with a quorum of masters"
                                    : exclusive::complaint_about(key, options);
    }

    // KEYS[1] the lock, KEYS[2] the fencing counter or the lock again, KEYS[3] who is next (if the key has side keys), ARGV[1] our token,
    // ARGV[2] the ttl in ms, ARGV[3] the name under which we wait, ARGV[4] our rank, or -1 if we do not wait, ARGV[5] how long to keep our place in ms,
    // ARGV[6] 1 if fenced, ARGV[7] our obstacle, if we have one.
    // Returns the same as SET or, if fenced, the highest number that this master knows, not below its time in us. If another owner has the key,
    // returns a negative number instead of nil: a hash of that owner's token, which is the same at all masters. All readers and permits
    // count as one owner. But a waiter who is not next gets nil, so that it can ask less often, unless it or the next one has an
    // obstacle ('!' in KEYS[3]).
    // A master that would refuse our vote has to refuse while we wait too, or we would count on it and keep our turn in vain. That is what the
    // SET of the existing KEYS[3] is for.
    // Each attempt has a new token. So a master that has ours already has been asked under another name. A key that is neither a string
    // nor a sorted set (of readers or permits) is no lock, so that master returns WRONGTYPE.
    // No client can be woken here, so waiters poll. But the lock is kept for the waiter with the highest rank, as long as it asks often enough.
    // Among equals the first name in the alphabet counts. All masters have to agree on who is next: otherwise each could vote for the client
    // nearest to it, again and again. So the rank comes from the client, and not from the time at which its question arrives.
    static constexpr script acquire_in_turn_script{R"(local last = 0
if ARGV[6] == '1' then last = tonumber(redis.call('get', KEYS[2]) or 0) end
if not last or not (last < 9007199254740991) then
  return redis.error_reply('ERR the fencing counter holds no usable number')
end
local time = ARGV[6] == '1' and redis.call('time')
local function holder()
  local held = redis.pcall('get', KEYS[1])
  return held and -tonumber(redis.sha1hex(type(held) == 'string' and held or 'shared'):sub(1, 12), 16)
end
local mine = tonumber(ARGV[4])
if ARGV[7] and holder() ~= tonumber(ARGV[7]) then mine = -1 end
local mark, rank, first = (KEYS[3] and redis.call('get', KEYS[3]) or ''):match('(!?)(%d+) (.+)')
rank = tonumber(rank or -1)
local is_kept = first and first ~= ARGV[3] and (mine < rank or mine == rank and first < ARGV[3])
if is_kept then redis.call('set', KEYS[3], '', 'NX', 'PX', 1) end
if is_kept and mine >= 0 then return (ARGV[7] or mark == '!') and holder() or false end
if is_kept or not redis.call('set', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then
  local held = redis.pcall('get', KEYS[1])
  if held == ARGV[1] then return redis.error_reply('ERR the quorum lists this master more than once') end
  if type(held) == 'table' and type(redis.pcall('zcard', KEYS[1])) == 'table' then return held end
  if mine >= 0 then
    redis.call('set', KEYS[3], (ARGV[7] and '!' or '') .. ARGV[4] .. ' ' .. ARGV[3], 'PX', ARGV[5])
  elseif first == ARGV[3] then
    redis.call('del', KEYS[3])
  end
  return holder()
end
if first then redis.call('del', KEYS[3]) end
if ARGV[6] ~= '1' then return redis.status_reply('OK') end
return math.max(time[1] * 1000000 + time[2], last))",
                                                   "7208e26364468891ce33651b54cca9071e684683"};

    /// A waiting client, as the masters see it.
    struct waiter {
        std::string_view name;  ///< not copied: the text must outlive the commands and the staying_next that use it
        std::int64_t rank = -1; ///< the same at all masters; -1: does not wait
        milliseconds moment{1}; ///< how long its place is kept between two questions
        /// If not 0, the hash of a key that keeps this waiter from a quorum. Only masters that have this key keep its place: the others may give
        /// their votes to clients that can win, and if the key is a live owner's, this waiter is still next when it goes.
        std::int64_t obstacle = 0;
    };

    void acquire_in_turn(command& out, std::string_view key, std::string_view token, milliseconds ttl,
                         const waiter& who) const {
        if (next_key_.empty()) {
            out.call(acquire_in_turn_script, {key, key});
        } else {
            out.call(acquire_in_turn_script, {key, fenced() ? std::string_view{fence_key()} : key, next_key_});
        }
        out.add(token).add(ttl.count()).add(who.name).add(next_key_.empty() ? -1 : who.rank);
        out.add(who.moment.count()).add(fenced() ? 1 : 0);
        if (who.obstacle != 0) {
            out.add(who.obstacle);
        }
    }

    // KEYS[1] the lock, KEYS[2] who is next, ARGV[1] our token, ARGV[2] the name under which we wait, ARGV[3] our rank, or -1 if we do not wait any
    // more, ARGV[4] how long to keep our place in ms.
    // Returns the same as release_script. Only waiters who come before us are let in between this command and our next attempt, also at masters
    // that did not vote for us. Otherwise several waiters could each get a part of the votes again and again.
    static constexpr script give_back_script{R"(local held = redis.pcall('get', KEYS[1])
if held == ARGV[1] then redis.call('del', KEYS[1]) end
local mine = tonumber(ARGV[3])
local rank, first = (redis.call('get', KEYS[2]) or ''):match('(%d+) (.+)')
rank = tonumber(rank or -1)
if mine < 0 and first == ARGV[2] then redis.call('del', KEYS[2]) end
if type(held) == 'table' then return held end
if mine >= 0 and (mine > rank or mine == rank and ARGV[2] <= first) then
  redis.pcall('set', KEYS[2], ARGV[3] .. ' ' .. ARGV[2], 'PX', ARGV[4])
end
if not held then return 0 end
return held == ARGV[1] and 1 or -1)",
                                             "6be569168a081e1c1a6cb1685e74517704752931"};

    /// While this object exists, releases also tell the masters about this waiter, unless it has an obstacle.
    class [[nodiscard]] staying_next {
    public:
        staying_next(redlock& its, const waiter& who) noexcept
            : its_{its} {
            its_.next_ = its_.next_key_.empty() || who.obstacle != 0 ? waiter{} : who;
        }
        staying_next(const staying_next&) = delete;
        staying_next& operator=(const staying_next&) = delete;
        ~staying_next() { its_.next_ = {}; }

    private:
        redlock& its_;
    };
    void release(command& out, std::string_view key, std::string_view token, milliseconds keep = {}) const {
        if (next_.name.empty() || keep > keep.zero()) {
            exclusive::release(out, key, token, keep);
        } else {
            out.call(give_back_script, {key, next_key_})
                .add(token)
                .add(next_.name)
                .add(next_.rank)
                .add(next_.moment.count());
        }
    }

    verdict acquired(const reply& answer) const noexcept {
        return answer.is_integer() && answer.as_integer() < 0 ? verdict::busy : exclusive::acquired(answer);
    }

    /// Whether this answer to acquire_in_turn() says that another waiter comes first.
    bool is_kept_for_another(const reply& answer) const noexcept { return answer.is_nil() && !next_key_.empty(); }

    /// Returns one more than the highest number that the quorum knows; 0 without fencing. It counts once a quorum has confirmed that it
    /// is above their counters. Any two quorums have a master in common, so it is higher than all numbers before.
    std::uint64_t fence(const reply& granted) const noexcept {
        return fenced() ? static_cast<std::uint64_t>(granted.as_integer()) + 1 : 0;
    }

    // KEYS[1] the lock, KEYS[2] its fencing counter or the lock again, ARGV[1] our token, ARGV[2] the ttl in ms, ARGV[3] the fencing number or 0,
    // ARGV[4] present if the lease is adopted, so that its number is not new.
    // Returns 1: the lock is ours for at least the ttl, and the counter is not below the number; otherwise the same as release_script. A new number
    // gets 0 unless it is above the counter: this master's vote may have come too late to count, and after another client's whole lease.
    // The counter is written only while the lock is ours, so that a delayed command cannot change it for the next owner. It lives as long as the
    // exclusive lock's counter. A full server refuses SET only as a script's first write, so PEXPIRE comes first if the user may run it.
    static constexpr script confirm_script{R"(local held = redis.pcall('get', KEYS[1])
if held == false then return 0 end
if type(held) == 'table' then return held end
if held ~= ARGV[1] then return -1 end
local ttl = math.max(redis.call('pttl', KEYS[1]), ARGV[2])
if redis.pcall('pexpire', KEYS[1], ttl) ~= 1 then redis.call('set', KEYS[1], ARGV[1], 'PX', ttl) end
local number = tonumber(ARGV[3])
if number == 0 then return 1 end
if (tonumber(redis.call('get', KEYS[2]) or 0) or 0) >= number then return ARGV[4] and 1 or 0 end
local time = redis.call('time')
local ahead = math.max(0, math.ceil((number - time[1] * 1000000 - time[2]) / 1000))
redis.call('set', KEYS[2], ARGV[3], 'PX', ARGV[2] + 3600000 + ahead)
return 1)",
                                           "8df526c3efb89d2a6872fd7944729096f9b27474"};

    void confirm(command& out, std::string_view key, std::string_view token, milliseconds ttl,
                 std::uint64_t number) const {
        out.call(confirm_script, {key, fenced() ? std::string_view{fence_key()} : key})
            .add(token)
            .add(ttl.count())
            .add(static_cast<std::int64_t>(number));
    }
    void confirm_adopted(command& out, std::string_view key, std::string_view token, milliseconds ttl,
                         std::uint64_t number) const {
        confirm(out, key, token, ttl, number);
        out.add("adopted");
    }

    // The same as the exclusive lock's, but it never shortens the lease. An extension counts as finished once a quorum has confirmed it, so it may
    // reach another master after a later and longer one. Only shorten() can cut a key short.
    static constexpr lua extend_text{not_ours_source, extend_checks, R"(
return redis.call('pexpire', KEYS[1], math.max(redis.call('pttl', KEYS[1]), ARGV[2]))
)"};
    static constexpr script extend_script{extend_text.text(), "0bad7011d20e6680fba8af73e95162e4e45cecb8"};

    void extend(command& out, std::string_view key, std::string_view token, milliseconds ttl) const override {
        exclusive::extend(out, key, token, ttl);
        out.replace_script(extend_script);
    }
    /// For an extension that is meant to shorten the lease. It is only finished once every master has answered it.
    void shorten(command& out, std::string_view key, std::string_view token, milliseconds ttl) const {
        exclusive::extend(out, key, token, ttl);
    }

    /// Whether the command acquires the lock. If it fails, some masters may still hold the lock for us.
    static bool grants(const command& asked) noexcept {
        const auto words = asked.argv();
        return asked.is(acquire_in_turn_script) || (!words.empty() && words.front() == "SET");
    }

    /// Whether the command is the second round of a grant.
    static bool confirms_grant(const command& asked) noexcept {
        return asked.is(confirm_script) && asked.argv().back() != "adopted";
    }

    /// Whether the command releases the lock. A master that has answered it does not hold the lock for us any more.
    static bool gives_back(const command& asked) noexcept {
        return asked.is(release_script) || asked.is(keep_script) || asked.is(give_back_script);
    }

    // KEYS[1] the lock, KEYS[2] its fencing counter if it has one, ARGV[1] our token, ARGV[2] the ttl in ms, ARGV[3] the longest time in ms for which
    // the key may live.
    // Restores the key on a master that has lost it, after a quorum has confirmed an extension. Returns 2 if it did, otherwise 0. This
    // command may be delayed, and the lock may have been released over another connection by then. So the key lives only for a moment,
    // until an extension follows, which cannot create it. The master may have an earlier lease's number, which adopt() would
    // take for this one's. So the counter is raised to the server's time.
    static constexpr script rejoin_script{
        R"(if not redis.call('set', KEYS[1], ARGV[1], 'NX', 'PX', math.min(ARGV[2], ARGV[3])) then return 0 end
if KEYS[2] then
  local time = redis.call('time')
  local now = time[1] * 1000000 + time[2]
  if (tonumber(redis.pcall('get', KEYS[2]) or now) or now) < now then redis.call('set', KEYS[2], now, 'PX', ARGV[2] + 3600000) end
end
return 2)",
        "47f83dd62fdd417a1b26abe1790c7174a2b12214"};

    static bool extends(const command& asked) noexcept {
        return asked.is(extend_script) || asked.is(exclusive::extend_script);
    }
    /// Whether the command is about a lease that exists already, and is to go on.
    static bool keeps(const command& asked) noexcept { return extends(asked) || asked.is(adopt_script); }
    /// Whether the command only succeeds where the key holds our token.
    static bool seeks_token(const command& asked) noexcept {
        return gives_back(asked) || keeps(asked) || asked.is(confirm_script);
    }
    /// Gives a confirmed extension the argument that rejoin_script needs as well.
    static void allow_rejoining(command& confirmed, milliseconds longest) { confirmed.add(longest.count()); }

private:
    std::string next_key_; // empty if the key cannot have side keys; then waiters have no order
    waiter next_{};        // see staying_next
};

} // namespace distlock::protocol
