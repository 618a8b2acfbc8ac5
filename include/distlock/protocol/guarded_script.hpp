// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/outcome.hpp"
#include "distlock/protocol/key_names.hpp"
#include "distlock/protocol/lua.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace distlock::inline v0_2::protocol {

/// One EVAL that checks that a token holds its keys, and then runs the user's script. That sees only its own KEYS and
/// ARGV, and its line numbers do not change.
class guarded_script {
public:
    /// Everything but `script` has to outlive this.
    guarded_script(std::string_view script, std::span<const key_names> locks, bool shares, std::string_view token,
                   std::span<const std::string_view> keys, std::span<const std::string_view> args)
        : locks_{std::to_string(shares ? 0 : locks.size())}
        , all_keys_{std::to_string((shares ? 2 : locks.size()) + keys.size())} {
        // A first line "#!lua flags=..." has to stay the first.
        const auto head = script.starts_with("#!") ? std::min(script.find('\n'), script.size() - 1) + 1 : 0;
        text_.append(script.substr(0, head)).append(guard.text());
        std::replace(text_.begin() + static_cast<std::ptrdiff_t>(head), text_.end(), '\n', ' ');
        text_ += script.substr(head);
        words_ = {"EVAL", text_, all_keys_};
        for (const auto& each : locks) {
            words_.emplace_back(each.lock);
        }
        if (shares) {
            words_.emplace_back(locks.front().sharers);
        }
        words_.insert(words_.end(), keys.begin(), keys.end());
        words_.insert(words_.end(), {locks_, token});
        words_.insert(words_.end(), args.begin(), args.end());
    }
    guarded_script(const guarded_script&) = delete; // it holds views of itself
    guarded_script& operator=(const guarded_script&) = delete;
    ~guarded_script() = default;

    std::span<const std::string_view> all() const noexcept { return words_; }

    /// Why the script was not run; `none` if it was.
    static loss_reason refusal(const reply& got) noexcept {
        return !got.is_error()                           ? loss_reason::none
               : got.text() == "DISTLOCKNOTHELD expired" ? loss_reason::expired
               : got.text() == "DISTLOCKNOTHELD taken"   ? loss_reason::taken
                                                         : loss_reason::none;
    }

private:
    // KEYS begins with the locks, or for a sharer with its lock and the sharers. ARGV begins with the number of locks
    // (0 for a sharer) and the token. A replica is found out as in scripts.hpp.
    static constexpr lua guard{R"(
do local locks, token = tonumber(table.remove(ARGV, 1)), table.remove(ARGV, 1)
for _ = 1, math.max(locks, 1) do
  local lock = table.remove(KEYS, 1)
  local value = redis.pcall('get', lock)
  local held = value
  if type(value) == 'table' and not value.err:find('WRONGTYPE') then return value end
  local sharers = locks == 0 and table.remove(KEYS, 1)
  if sharers and value == 'distlock.shared' then
    local ends, time = redis.call('zscore', sharers, token), redis.call('time')
    held = ends and ends - time[1] * 1000 >= math.floor(time[2] / 1000) and token
  end
  if held ~= token then
    local never = {'set', lock, '', value and 'nx' or 'xx', 'px', 1}
    local refusal = redis.pcall(unpack(never))
    if refusal and (refusal.err or ''):find('READONLY') then redis.call(unpack(never)) end
    return redis.error_reply(held and 'DISTLOCKNOTHELD taken' or 'DISTLOCKNOTHELD expired')
  end
end end
)"};

    std::string locks_;
    std::string all_keys_;
    std::string text_;
    std::vector<std::string_view> words_;
};

} // namespace distlock::inline v0_2::protocol
