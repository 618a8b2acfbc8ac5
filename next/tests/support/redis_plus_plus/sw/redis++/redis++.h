// SPDX-License-Identifier: MIT
#pragma once

#include <hiredis/hiredis.h>

#include <cerrno>
#include <chrono>
#include <cstddef>
#include <memory>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

/// A small stand-in for redis-plus-plus, used if that is not installed. It implements, over hiredis, the names that
/// <distlock/redis_plus_plus.hpp> and its tests use.
namespace sw::redis {

struct Error : std::runtime_error {
    using std::runtime_error::runtime_error;
};
struct IoError : Error {
    using Error::Error;
};
struct TimeoutError : IoError {
    using IoError::IoError;
};
struct ClosedError : Error {
    using Error::Error;
};
struct ProtoError : Error {
    using Error::Error;
};
struct ReplyError : Error {
    using Error::Error;
};
struct MovedError : ReplyError {
    using ReplyError::ReplyError;
};
struct AskError : ReplyError {
    using ReplyError::ReplyError;
};

struct FreeReply {
    void operator()(redisReply* raw) const { freeReplyObject(raw); }
};
using ReplyUPtr = std::unique_ptr<redisReply, FreeReply>;

class Pipeline;

/// The real class has a pool. This one has a single connection, which the first command opens.
class Redis {
public:
    /// redis://host:port or unix://path, with ?socket_timeout=<n>ms or ?password=<it>.
    explicit Redis(const std::string& uri) {
        const auto scheme = uri.find("://");
        const auto query = uri.find('?');
        place_ = uri.substr(scheme + 3, query - scheme - 3);
        is_unix_ = uri.starts_with("unix");
        const auto option = query == uri.npos ? std::string{} : uri.substr(query + 1);
        const auto value = option.substr(option.find('=') + 1);
        if (option.starts_with("socket_timeout=")) {
            time_out_ = std::chrono::milliseconds{std::stol(value)};
        } else if (option.starts_with("password=")) {
            password_ = value;
        } else if (!option.empty()) {
            throw Error{"the stand-in does not know " + option};
        }
    }

    template <class Iterator>
    ReplyUPtr command(Iterator first, Iterator last) {
        if (!context_ || (context_->err != 0 && !is_single_)) {
            connect();
        }
        if (context_->err != 0) {
            throw Error{"Connection is broken"};
        }
        std::vector<const char*> words;
        std::vector<std::size_t> sizes;
        for (; first != last; ++first) {
            const std::string_view word{*first};
            words.push_back(word.data());
            sizes.push_back(word.size());
        }
        errno = 0;
        ReplyUPtr answer{static_cast<redisReply*>(
            redisCommandArgv(context_.get(), static_cast<int>(words.size()), words.data(), sizes.data()))};
        if (!answer) {
            fail("Failed to get reply");
        }
        if (answer->type == REDIS_REPLY_ERROR) {
            const std::string text{answer->str, static_cast<std::size_t>(answer->len)};
            if (text.find_first_of(" \n") == text.npos) {
                throw ProtoError{"No Error Prefix: " + text};
            }
            if (text.starts_with("MOVED ")) {
                throw MovedError{text.substr(6)};
            }
            if (text.starts_with("ASK ")) {
                throw AskError{text.substr(4)};
            }
            throw ReplyError{text};
        }
        return answer;
    }

    Pipeline pipeline();

private:
    friend class Pipeline;

    void connect() {
        const auto colon = place_.find(':');
        context_.reset(is_unix_ ? redisConnectUnix(place_.c_str())
                                : redisConnect(place_.substr(0, colon).c_str(), std::stoi(place_.substr(colon + 1))),
                       &redisFree);
        if (context_->err != 0) {
            fail("failed to connect to Redis (" + place_ + ")");
        }
        if (time_out_.count() > 0) {
            timeval limit{};
            limit.tv_sec = time_out_.count() / 1000;
            limit.tv_usec = time_out_.count() % 1000 * 1000;
            redisSetTimeout(context_.get(), limit);
        }
        if (!password_.empty()) {
            const std::vector<std::string> login{"AUTH", password_};
            command(login.begin(), login.end());
        }
    }

    [[noreturn]] void fail(const std::string& what) const {
        const auto text = what + ": " + context_->errstr;
        if (context_->err == REDIS_ERR_EOF) {
            throw ClosedError{text};
        }
        if (errno == EAGAIN) {
            throw TimeoutError{text};
        }
        throw IoError{text};
    }

    std::string place_;
    bool is_unix_ = false;
    bool is_single_ = false; // made by a pipeline: keeps its connection even if that breaks
    std::chrono::milliseconds time_out_{0};
    std::string password_;
    std::shared_ptr<redisContext> context_;
};

/// Supports only redis(), which is how a caller gets a connection of its own.
class Pipeline {
public:
    explicit Pipeline(Redis options)
        : redis_{std::move(options)} {}
    Redis redis() {
        redis_.connect();
        redis_.is_single_ = true;
        return redis_;
    }

private:
    Redis redis_;
};

inline Pipeline Redis::pipeline() { return Pipeline{*this}; }

} // namespace sw::redis
