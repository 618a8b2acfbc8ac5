// SPDX-License-Identifier: MIT
//
// The locks that ours are compared with.
#pragma once

#include "rig.hpp"

#include <hiredis/hiredis.h>
#include <poll.h>
#include <unistd.h>
#ifdef DISTLOCK_HAS_RED_MUTEX
#include <sw/redis++/patterns/redlock.h>
#include <sw/redis++/redis++.h>
#endif

#include <array>
#include <format>
#include <initializer_list>
#include <memory>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>

namespace distlock::bench {

/// hiredis with as little around it as possible, because any cost here would flatter the library.
class plain_client {
public:
    explicit plain_client(const std::string& url)
        : context_{url.starts_with("unix://") ? redisConnectUnix(url.substr(7).c_str())
                                              : redisConnect("127.0.0.1", std::stoi(url.substr(url.rfind(':') + 1))),
                   redisFree} {}

    /// Returns the reply if it is a text.
    std::string ask(std::initializer_list<const char*> words) const {
        const std::unique_ptr<redisReply, decltype(&freeReplyObject)> got{
            static_cast<redisReply*>(redisCommandArgv(context(), static_cast<int>(words.size()),
                                                      const_cast<const char**>(words.begin()), nullptr)),
            freeReplyObject};
        if (!got || got->type == REDIS_REPLY_ERROR) {
            throw std::runtime_error{got ? got->str : context_->errstr};
        }
        return got->str == nullptr ? "" : got->str;
    }
    redisContext* context() const { return context_.get(); }

private:
    std::unique_ptr<redisContext, decltype(&redisFree)> context_;
};

/// SET NX PX, again each millisecond, and a compare-and-delete.
class by_hand {
public:
    by_hand(const std::string& url, std::string key, const std::string& after_release = "")
        : redis_{url}
        , key_{std::move(key)}
        , script_{
              redis_.ask({"SCRIPT", "LOAD",
                          ("if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end redis.call('del', KEYS[1]) " +
                           after_release + " return 1")
                              .c_str()})} {}

    bool try_lock() { return redis_.ask({"SET", key_.c_str(), token_.c_str(), "NX", "PX", "30000"}) == "OK"; }
    void lock() {
        while (!try_lock()) {
            std::this_thread::sleep_for(1ms);
        }
    }
    void unlock() { redis_.ask({"EVALSHA", script_.c_str(), "1", key_.c_str(), token_.c_str()}); }

private:
    plain_client redis_;
    std::string key_;
    std::string token_ = std::format("{:032}", ::gettid());
    std::string script_;
};

/// Waits as Redisson does: the release publishes, and all who wait try again.
class wake_and_ask {
public:
    wake_and_ask(const std::string& url, const std::string& key)
        : lock_{url, key, "redis.call('publish', KEYS[1], 0)"}
        , ear_{url} {
        ear_.ask({"SUBSCRIBE", key.c_str()});
    }

    void lock() {
        while (!lock_.try_lock()) {
            pollfd news{ear_.context()->fd, POLLIN, 0};
            std::array<char, 4096> dropped;
            if (::poll(&news, 1, 1000) > 0 && ::read(news.fd, dropped.data(), dropped.size()) <= 0) {
                throw std::runtime_error{"the subscription has ended"};
            }
        }
    }
    void unlock() { lock_.unlock(); }

private:
    by_hand lock_;
    plain_client ear_;
};

#ifdef DISTLOCK_HAS_RED_MUTEX
struct red_mutex : sw::redis::RedMutex {
    red_mutex(const std::string& url, const std::string& key)
        : RedMutex{std::make_shared<sw::redis::Redis>(url), key} {}
};
#endif

} // namespace distlock::bench
