// SPDX-License-Identifier: MIT
//
// Redis does not roll a script back: if one of its commands is forbidden, those before it stay done. Here random clients share two locks, and in
// every other step the server forbids some of the commands that the scripts use.
#include "distlock/lock_options.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/line_script.hpp"
#include "distlock/protocol/queued.hpp"

#include "simulation/redis/server.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <random>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

namespace distlock::simulation {
namespace {

class clients_without_rights {
public:
    clients_without_rights(std::uint64_t seed, std::string_view line)
        : random_{seed}
        , line_{line, {}} {}

    /// Returns what went wrong, with the steps before it, or an empty string.
    std::string run() {
        try {
            for (int step = 0; step < 60; ++step) {
                redis_.advance(1000 * pick({0, 0, 0, 1, 20, 300, 1100}));
                forbid_some();
                act(users_[random_() % users_.size()]);
                check_keys();
            }
            return {};
        } catch (const std::runtime_error& wrong) {
            return log_ + wrong.what();
        }
    }

private:
    using milliseconds = std::chrono::milliseconds;
    using queued = protocol::queued;
    using verdict = protocol::verdict;

    struct user {
        std::optional<queued> lock; // empty: it wants nothing
        std::string token;
        std::int64_t ends = 0; // when its lease ends, as far as it knows (ms); 0: it has none
    };

    static constexpr std::string_view key = "a";
    static constexpr milliseconds responds{50};
    static constexpr std::int64_t longest_call = 1250 + responds.count(); // for which one of several locks is kept

    template <class T>
    T pick(std::initializer_list<T> from) {
        return from.begin()[random_() % from.size()];
    }
    bool happens() { return random_() % 2 == 0; }
    std::int64_t now() const { return redis_.now_us() / 1000; }
    static void expect(bool is_true, const std::string& otherwise) {
        if (!is_true) {
            throw std::runtime_error{otherwise};
        }
    }

    void forbid_some() {
        redis_.trouble.denied.clear();
        for (int left = pick({0, 0, 0, 1, 1, 3}); left > 0; --left) {
            // PEXPIRE matters most, because only it ends the side keys.
            const std::string name =
                random_() % 4 == 0
                    ? "pexpire"
                    : pick({"time", "get", "set", "del", "exists", "pttl", "pexpireat", "zadd", "zrem", "zrange",
                            "zcard", "zscore", "zremrangebyscore", "hget", "hset", "hdel", "rpush"});
            redis_.trouble.denied.insert(name);
            log_ += "without " + name + ": ";
        }
    }

    void act(user& who) {
        if (!who.lock) {
            begin(who);
            ask(who);
        } else if (random_() % 3 == 0) {
            release(who);
        } else if (who.ends > 0) {
            extend(who);
        } else {
            ask(who);
        }
    }

    void begin(user& who) {
        const auto digits = std::to_string(++tokens_);
        who.token = std::string(32 - digits.size(), 'f') + digits;
        const lock_options options{.fenced = happens()};
        const std::string kind = pick({"writer", "reader", "reader", "permit", "both"});
        log_ += kind + (options.fenced ? ", fenced, " : " ");
        if (kind == "both") {
            who.lock.emplace(std::vector<std::string>{"a", "b"}, options);
        } else if (kind == "permit") {
            who.lock.emplace(key, lock_options{}, 3);
        } else {
            who.lock.emplace(key, options, queued::alone);
            who.lock->share(kind == "reader");
        }
    }

    reply send(const user& who, const std::string& what, protocol::command& out) {
        if (out.is(protocol::line_script)) {
            out.replace_script(line_);
        }
        out.send_whole_text();
        auto answer = *redis_.execute(session_, out.argv());
        log_ += who.token.substr(30) + ' ' + what + " at " + std::to_string(now() % 1'000'000) + ": " +
                (answer.is_integer() ? std::to_string(answer.as_integer()) : answer.text()) + '\n';
        return answer;
    }

    void ask(user& who) {
        const auto ttl = pick({300, 5000, 60'000});
        protocol::command out;
        who.lock->ask(out, key, who.token, milliseconds{ttl}, std::chrono::microseconds{pick({-1, 0, 0})}, responds);
        if (who.lock->acquired(send(who, "asks for " + std::to_string(ttl), out)) == verdict::yes) {
            who.ends = now() + ttl;
            return;
        }
        for (const auto each : who.lock->locks(key)) {
            expect(ends_at_server(each, who.token) <= now() + longest_call, "it has a lease, and was not told");
        }
    }

    void extend(user& who) {
        const bool adopts = random_() % 4 == 0;
        const auto ttl = pick({1, 300, 5000});
        protocol::command out;
        if (adopts) {
            who.lock->adopt(out, key, who.token, milliseconds{ttl});
        } else {
            who.lock->extend(out, key, who.token, milliseconds{ttl});
        }
        const auto answer = send(who, (adopts ? "adopts for " : "extends by ") + std::to_string(ttl), out);
        const auto found = adopts ? who.lock->adopted(answer).what : queued::compared(answer);
        expect_true_verdict(who, found);
        // After an error, the lease may have either length.
        who.ends = found == verdict::yes ? now() + ttl : std::min(who.ends, now() + ttl);
    }

    void release(user& who) {
        protocol::command out;
        const auto keep = pick({0, 0, 40, 1500});
        who.lock->release(out, key, who.token, milliseconds{keep});
        const auto found = queued::compared(send(who, "releases, and keeps " + std::to_string(keep), out));
        expect_true_verdict(who, found);
        for (const auto each : who.lock->locks(key)) {
            expect(found != verdict::yes || ends_at_server(each, who.token) == 0,
                   "it was told that it has released, and has not");
        }
        who = {};
    }

    void expect_true_verdict(const user& who, verdict found) const {
        expect(who.ends <= now() || found == verdict::yes || found == verdict::refused,
               "it was told of a loss, and had none");
    }

    /// Until when the server keeps the lock for this token (ms); 0 if it does not.
    std::int64_t ends_at_server(std::string_view lock, const std::string& token) const {
        const auto* const found = redis_.peek(lock);
        if (found == nullptr) {
            return 0;
        }
        if (const auto* const several = std::get_if<zset>(&found->data)) {
            const auto at = several->rank(token);
            return at < several->items.size()
                       ? std::min(found->expires, static_cast<std::int64_t>(several->items[at].score))
                       : 0;
        }
        return std::get<std::string>(found->data) == token ? found->expires : 0;
    }

    void check_keys() const {
        for (const auto& each : redis_.live_keys()) {
            expect(redis_.peek(each)->expires != entry::never, each + " stays for ever");
        }
        for (const auto& each : users_) {
            if (each.ends > now()) {
                for (const auto lock : each.lock->locks(key)) {
                    expect(ends_at_server(lock, each.token) >= each.ends,
                           "the lease of " + each.token.substr(30) + " ends early");
                }
            }
        }
    }

    std::mt19937_64 random_;
    protocol::script line_;
    server redis_;
    session session_{redis_};
    std::array<user, 4> users_;
    int tokens_ = 0;
    std::string log_;
};

std::string first_harm_by_half_of(std::string_view line) {
    for (std::uint64_t seed = 1; seed <= 1000; ++seed) {
        if (const auto wrong = clients_without_rights{seed, line}.run(); !wrong.empty()) {
            return "seed " + std::to_string(seed) + ":\n" + wrong;
        }
    }
    return {};
}

TEST(HalfDoneScripts, cut_no_lease_short_tell_no_lie_and_leave_no_key_for_ever) {
    EXPECT_EQ(first_harm_by_half_of(protocol::line_script.text), "");
}

TEST(HalfDoneScripts, show_planted_mistakes) {
    for (const auto& [text, mistake] : std::initializer_list<std::pair<std::string_view, std::string_view>>{
             {"if holders < alone then trim() else", "if holders < alone then call('pexpire', lock, ms) else"},
             {"if holders == 0 then call('pexpireat', lock, now + ttl) end", ""},
             {"last < 0 then\ncall('pexpire', asked, 2500)", "last < 0 then"},
             {"local is_new = call('pexpire', asked, 2500) == 0", "local is_new = true"},
             {"if who ~= token and type(pcall_('pexpire', waiting, 2500)) == 'table' then return end", ""},
         }) {
        std::string line{protocol::line_script.text};
        ASSERT_NE(line.find(text), line.npos) << text;
        line.replace(line.find(text), text.size(), mistake);
        EXPECT_NE(first_harm_by_half_of(line), "") << "not noticed: " << text;
    }
}

} // namespace
} // namespace distlock::simulation
