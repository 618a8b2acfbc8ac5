// SPDX-License-Identifier: MIT
//
// The functions that locks.py calls: our locks, and hiredis for the recipes that consist of a few commands. This way
// all of them have the same Python overhead. Any error ends the process with the exception's message.
#include <distlock/pool.hpp>
#include <distlock/redis_lock.hpp>

#include <hiredis/hiredis.h>
#ifdef DISTLOCK_HAS_RED_MUTEX
#include <sw/redis++/patterns/redlock.h>
#include <sw/redis++/redis++.h>
#endif

#include <chrono>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>

namespace {

struct any_lock {
    virtual ~any_lock() = default;
    virtual void lock() = 0;
    virtual bool release() = 0;
};

template <class Lock>
class ours : public any_lock {
public:
    ours(const char* url, const char* key, long long ttl_ms)
        : redis_{url}
        , lock_{redis_, key, {.ttl = std::chrono::milliseconds{ttl_ms}}} {}

    void lock() override { lock_.lock(); }
    bool release() override { return lock_.release() == distlock::release_outcome::released; }

private:
    distlock::pool<> redis_;
    Lock lock_;
};

#ifdef DISTLOCK_HAS_RED_MUTEX
class red_mutex : public any_lock {
public:
    red_mutex(const char* path, const char* key, long long ttl_ms)
        : mutex_{std::make_shared<sw::redis::Redis>(std::string{path}), key, nullptr, with(ttl_ms)} {}

    void lock() override { mutex_.lock(); }
    bool release() override {
        try {
            mutex_.unlock();
            return true;
        } catch (const sw::redis::Error&) { // the lease was lost
            return false;
        }
    }

private:
    static sw::redis::RedMutexOptions with(long long ttl_ms) {
        sw::redis::RedMutexOptions options;
        options.ttl = std::chrono::milliseconds{ttl_ms};
        return options;
    }

    sw::redis::RedMutex mutex_;
};
#endif

std::optional<std::string> ask(redisContext* redis, int count, const char** words) {
    const std::unique_ptr<redisReply, decltype(&freeReplyObject)> reply{
        static_cast<redisReply*>(redisCommandArgv(redis, count, words, nullptr)), freeReplyObject};
    if (!reply || reply->type == REDIS_REPLY_ERROR) {
        throw std::runtime_error{reply ? reply->str : redis->errstr};
    }
    if (reply->type == REDIS_REPLY_NIL) {
        return std::nullopt;
    }
    return reply->type == REDIS_REPLY_INTEGER ? std::to_string(reply->integer) : std::string{reply->str, reply->len};
}

} // namespace

// These objects are never deleted: they live until the worker's process ends.
extern "C" {

any_lock* make_redis_lock(const char* url, const char* key, long long ttl_ms) noexcept {
    return std::make_unique<ours<distlock::redis_lock<distlock::pool<>>>>(url, key, ttl_ms).release();
}

#ifdef DISTLOCK_HAS_RED_MUTEX
any_lock* make_red_mutex(const char* url, const char* key, long long ttl_ms) noexcept {
    return std::make_unique<red_mutex>(url, key, ttl_ms).release();
}
#endif

void lock(any_lock* which) noexcept { which->lock(); }

/// Returns false if the lease had already been lost.
int release(any_lock* which) noexcept { return which->release() ? 1 : 0; }

redisContext* connect_to(const char* path) noexcept { return redisConnectUnix(path); }

/// Returns the reply as text, which stays valid until the next call, or null for a nil reply.
const char* command(redisContext* redis, int count, const char** words) noexcept {
    static std::string text;
    const auto answer = ask(redis, count, words);
    text = answer.value_or("");
    return answer ? text.c_str() : nullptr;
}

} // extern "C"
