// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/outcome.hpp"
#include "distlock/protocol/lua.hpp"
#include "distlock/protocol/not_ours.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <iterator>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace distlock::protocol {

/// A single EVAL (https://redis.io/docs/latest/commands/eval/) that checks that a token holds one or several locks, and then runs the
/// user's script. The script sees only its own KEYS and ARGV, and its line numbers do not change.
class guarded_script {
public:
    /// Everything but `script` has to outlive this.
    guarded_script(std::string_view script, const std::vector<std::string_view>& locks, std::string_view token,
                   const std::vector<std::string_view>& keys, const std::vector<std::string_view>& args) {
        // A first line "#!lua flags=..." has to stay the first.
        const auto head = script.starts_with("#!") ? std::min(script.find('\n'), script.size() - 1) + 1 : 0;
        text_ = script.substr(0, head);
        std::ranges::replace_copy(guard.text(), std::back_inserter(text_), '\n', ' ');
        text_ += script.substr(head);
        count_ = std::to_string(locks.size());
        all_keys_ = std::to_string(locks.size() + keys.size());
        argv_.reserve(locks.size() + keys.size() + args.size() + 5);
        argv_ = {"EVAL", text_, all_keys_};
        argv_.insert(argv_.end(), locks.begin(), locks.end());
        argv_.insert(argv_.end(), keys.begin(), keys.end());
        argv_.insert(argv_.end(), {count_, token});
        argv_.insert(argv_.end(), args.begin(), args.end());
    }
    guarded_script(const guarded_script&) = delete; // it holds views of itself
    guarded_script& operator=(const guarded_script&) = delete;

    std::span<const std::string_view> argv() const noexcept { return argv_; }

    /// Returns why the script was not run; `none` if it was.
    static loss_reason refusal(const reply& answer) noexcept {
        return !answer.is_error()                ? loss_reason::none
               : answer.text() == expired_answer ? loss_reason::expired
               : answer.text() == taken_answer   ? loss_reason::taken
                                                 : loss_reason::none;
    }

private:
    static constexpr std::string_view expired_answer = "DISTLOCKNOTHELD expired";
    static constexpr std::string_view taken_answer = "DISTLOCKNOTHELD taken";
    // KEYS[1] and following: the locks, ARGV[1]: how many there are, ARGV[2]: their token. All of these are removed before the user's
    // script runs. (If several clients hold a lock together, it is a zset of their tokens, each with the time at which its lease ends.)
    static constexpr lua guard{"do local locks, token = table.remove(ARGV, 1), table.remove(ARGV, 1)\n",
                               not_ours_source, R"(
for _ = 1, tonumber(locks) do
  local lock = table.remove(KEYS, 1)
  local value = redis.pcall('get', lock)
  local held = value
  if type(held) == 'table' then
    if not held.err:find('WRONGTYPE') then return held end
    local ends = redis.pcall('zscore', lock, token)
    if type(ends) ~= 'table' then
      local time = redis.call('time')
      held = ends and ends - time[1] * 1000 >= math.floor(time[2] / 1000) and token
    elseif not ends.err:find('WRONGTYPE') then
      return ends
    end
  end
  if held ~= token then
    not_ours(lock, value)
    return redis.error_reply(held and 'DISTLOCKNOTHELD taken' or 'DISTLOCKNOTHELD expired')
  end
end end
)"};

    std::string text_;
    std::string count_;    // the number of locks
    std::string all_keys_; // the number of all keys
    std::vector<std::string_view> argv_;
};

} // namespace distlock::protocol
