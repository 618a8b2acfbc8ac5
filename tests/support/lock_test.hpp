// SPDX-License-Identifier: MIT
#pragma once

#include "support/admin.hpp"
#include "support/eventually.hpp"
#include "support/redis_server.hpp"

#include <distlock/distlock.hpp>
#include <distlock/pool.hpp>
#include <distlock/quorum.hpp>

#include <gtest/gtest.h>

#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <future>
#include <mutex>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

/// What the tests of locks have in common.
namespace distlock::test {

using namespace std::chrono_literals;

/// What a busy machine may add to a time that the library promises.
inline constexpr std::chrono::milliseconds slack = 2s;

class stopwatch {
public:
    std::chrono::milliseconds elapsed() const {
        return std::chrono::ceil<std::chrono::milliseconds>(std::chrono::steady_clock::now() - start_);
    }

private:
    std::chrono::steady_clock::time_point start_ = std::chrono::steady_clock::now();
};

/// Returns true if `condition` holds whenever it is checked during this time.
template <class Condition>
bool throughout(std::chrono::milliseconds time, Condition condition) {
    return !eventually([&] { return !condition(); }, time);
}

/// Runs `work` on a thread of its own. The future's destructor waits for it.
template <class Work>
auto in_background(Work work) {
    return std::async(std::launch::async, std::move(work));
}

template <class Result>
bool is_done(const std::future<Result>& work, std::chrono::milliseconds within = 0ms) {
    return work.wait_for(within) == std::future_status::ready;
}

/// Runs `work(0)` to `work(count - 1)` on a thread each, and waits for them. Passes an exception on.
template <class Work>
void on_threads(int count, const Work& work) {
    std::vector<std::future<void>> threads;
    for (int i = 0; i < count; ++i) {
        threads.push_back(in_background([&work, i] { work(i); }));
    }
    for (auto& each : threads) {
        each.get();
    }
}

/// Succeeds if `call` throws a std::system_error with this code, whose message contains `words`.
template <class Code, class Call>
::testing::AssertionResult fails_with(Code code, std::string_view words, Call call) {
    try {
        static_cast<void>(call());
    } catch (const std::system_error& error) {
        const bool fits = error.code() == code && std::string_view{error.what()}.contains(words);
        return ::testing::AssertionResult{fits} << "it has thrown " << error.code() << ": " << error.what();
    }
    return ::testing::AssertionFailure() << "it has not failed";
}

template <class Code, class Call>
::testing::AssertionResult fails_with(Code code, Call call) {
    return fails_with(code, "", std::move(call));
}

/// What a lock protects. It counts how many threads were inside at once.
class section {
public:
    template <class Work>
    void visit(Work work) {
        const int now = ++inside_;
        for (int seen = most_; seen < now && !most_.compare_exchange_weak(seen, now);) {
        }
        work();
        ++visits_;
        --inside_;
    }
    void visit() {
        visit([] { std::this_thread::sleep_for(200us); }); // long enough for an intruder to be seen
    }
    int most_at_once() const { return most_; }
    int visits() const { return visits_; }

private:
    std::atomic<int> inside_;
    std::atomic<int> most_;
    std::atomic<int> visits_;
};

/// Records the order in which threads did something.
class sequence {
public:
    void add(int who) {
        const std::lock_guard guard{mutex_};
        all_.push_back(who);
    }
    std::vector<int> get() const {
        const std::lock_guard guard{mutex_};
        return all_;
    }

private:
    mutable std::mutex mutex_;
    std::vector<int> all_;
};

/// A user's connection class that has only the one required member. It shares no code with the library's own.
class bare_connection {
public:
    explicit bare_connection(admin client)
        : client_{std::move(client)} {}

    reply execute(std::span<const std::string_view> argv, lease_clock::time_point, std::error_code& ec) {
        try {
            ec.clear();
            return client_.command({argv.begin(), argv.end()});
        } catch (const std::runtime_error&) {
            ec = errc::unknown_outcome;
            return {};
        }
    }

private:
    admin client_;
};

/// How many places the waiting lines on this server have.
inline std::int64_t waiting(admin& server) {
    std::int64_t count = 0;
    for (const auto& line : server.keys("*:distlock.line*")) {
        count += server.command({"ZCARD", line}).as_integer();
    }
    return count;
}

/// Returns whether a redis_lock gets the key within this time, and releases it again.
template <class Conn>
bool gets(Conn& conn, const std::string& key, std::chrono::milliseconds within = patience) {
    redis_lock lock{conn, key};
    return lock.try_lock_for(within) && lock.release() == release_outcome::released;
}

/// A test with a server of its own, and two connections that stand for two processes. They connect at their first use.
class lock_test : public ::testing::Test {
protected:
    explicit lock_test(redis_server_options options = {})
        : server{std::move(options)} {}

    bool is_redis_6() { return redis.info("redis_version").starts_with("6."); }
    bool line_has(std::int64_t places) {
        return eventually([&] { return waiting(redis) == places; });
    }
    bool becomes_free(const std::string& key) {
        return eventually([&] { return !redis.exists(key); });
    }
    /// Lets the other process wait for the key.
    std::future<bool> rival(const std::string& key, std::chrono::milliseconds within = 2 * patience) {
        return in_background([this, key, within] { return gets(theirs, key, within); });
    }

    redis_server server;
    admin redis = server.connect_admin();
    pool<> mine{server.url_unix()};
    pool<> theirs{server.url_unix()};
};

/// The same with three independent masters.
class quorum_test : public ::testing::Test {
protected:
    std::vector<std::string> urls() const {
        return {servers[0].url_unix(), servers[1].url_unix(), servers[2].url_unix()};
    }
    /// On how many running masters the key has this value.
    int copies(const std::string& key, std::string_view value) {
        int count = 0;
        for (auto& each : servers) {
            count += each.is_running() && each.connect_admin().get(key) == value ? 1 : 0;
        }
        return count;
    }
    bool is_everywhere(const std::string& key, std::string_view value) {
        return eventually([&] { return copies(key, value) == 3; });
    }

    std::array<redis_server, 3> servers{redis_server{}, redis_server{}, redis_server{}};
    quorum<hiredis_connection> mine{urls()};
    quorum<hiredis_connection> theirs{urls()};
};

} // namespace distlock::test
