// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/error.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/hiredis_api.hpp"

#include <cstddef>
#include <memory>
#include <new>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::transport {

/// The default for the maximum size of a reply, in octets.
inline constexpr std::size_t usual_largest_reply = std::size_t{64} * 1024;

/// hiredis' reader with limits: takes octets and returns replies. It fails for good if a reply is too large, too deeply
/// nested or not RESP2. The lengths that a server announces never make it allocate. Works with hiredis 0.14 to 1.x.
class hiredis_reader {
public:
    /// Throws errc::invalid_argument if the program's hiredis does not fit our header.
    hiredis_reader()
        : reader_{redisReaderCreateWithFunctions(&functions_), &redisReaderFree} {
        if (!reader_) {
            throw std::bad_alloc{};
        }
        if (!fits_our_header(*reader_)) {
            throw std::system_error{errc::invalid_argument,
                                    "distlock was compiled for another version of hiredis than this program uses; "
                                    "build it again with that one"};
        }
        functions_.createString = &on_string;
        functions_.createArray = &on_array;
        functions_.createInteger = [](const redisReadTask* task, long long value) {
            return of(task).add([value] { return reply::integer(value); });
        };
        functions_.createNil = [](const redisReadTask* task) { return of(task).add(&reply::nil); };
        reader_->privdata = this;
    }
    hiredis_reader(const hiredis_reader&) = delete; // hiredis holds its address
    hiredis_reader& operator=(const hiredis_reader&) = delete;
    ~hiredis_reader() = default;

    /// Call next() afterwards, which checks the size: these octets may belong to several replies.
    void feed(std::string_view octets) {
        unread_ += octets.size();
        if (!failed() && redisReaderFeed(reader_.get(), octets.data(), octets.size()) != REDIS_OK) {
            fail("hiredis' reader is out of memory");
        }
    }

    /// The next reply, of `largest` octets at most. Nothing if more octets are needed, or if the reader has failed().
    std::optional<reply> next(std::size_t largest) {
        if (failed() || unread_ == 0) {
            return std::nullopt;
        }
        largest_ = largest;
        void* whole = nullptr;
        if (redisReaderGetReply(reader_.get(), &whole) != REDIS_OK) {
            fail("the reply is not RESP");
        }
        const std::size_t behind = whole != nullptr ? reader_->len - reader_->pos : 0;
        if (unread_ - behind > largest) {
            fail("a reply on this connection is too large");
        }
        if (whole != nullptr && !made_) { // hiredis skips the types of RESP3 for which it has no function from us
            fail(unknown_type);
        }
        if (failed() || whole == nullptr) {
            return std::nullopt;
        }
        unread_ = behind;
        return std::exchange(made_, std::nullopt);
    }

    bool failed() const noexcept { return !failure_.empty(); }
    std::string_view failure() const noexcept { return failure_; }
    /// The number of octets behind the last reply.
    std::size_t unread() const noexcept { return unread_; }

private:
    /// A script may return what XREAD does, which has five. hiredis 0.14 refuses more than seven.
    static constexpr std::size_t most_levels = 7;
    static constexpr std::string_view unknown_type = "the reply has an unknown type";

    struct open_array {
        std::size_t size;
        std::vector<reply> elements{};
    };

    /// The reader's layout has changed behind `maxbuf` (read.h): hiredis 0.14 has an array of tasks there, all zero,
    /// and 1.0 a limit and other members. We only look at octets that both versions allocate.
    template <class Reader>
    static bool fits_our_header(const Reader& made) noexcept {
        if constexpr (requires { made.rstack; }) {
            return made.rstack[0].type == 0 && made.rstack[0].elements == 0;
        } else {
            return made.ridx == -1;
        }
    }

    static hiredis_reader& of(const redisReadTask* task) { return *static_cast<hiredis_reader*>(task->privdata); }

    static void* on_string(const redisReadTask* task, char* octets, std::size_t size) {
        const auto make = task->type == REDIS_REPLY_STATUS   ? &reply::status
                          : task->type == REDIS_REPLY_STRING ? &reply::string
                          : task->type == REDIS_REPLY_ERROR  ? &reply::error
                                                             : nullptr;
        return make == nullptr ? of(task).fail(unknown_type) : of(task).add([&] { return make({octets, size}); });
    }

    // `Count` is int up to hiredis 0.14 and size_t since 1.0; the type of the function pointer selects it.
    template <class Count>
    static void* on_array(const redisReadTask* task, Count count) {
        constexpr std::size_t smallest_element = 4; // ":1\r\n"
        auto& self = of(task);
        const auto size = static_cast<std::size_t>(count);
        if (task->type != REDIS_REPLY_ARRAY) {
            return self.fail(unknown_type);
        }
        if (self.depth_ == most_levels || size > self.largest_ / smallest_element) {
            return self.fail("an array in the reply is too long or too deep");
        }
        if (size == 0) {
            return self.add([] { return reply::array({}); });
        }
        self.arrays_[self.depth_++].size = size;
        return &self;
    }

    /// Puts a value into the innermost open array, and closes the arrays that are full then.
    template <class Make>
    void* add(Make make) noexcept {
        try {
            reply value = make();
            for (; depth_ > 0; --depth_) {
                auto& [size, elements] = arrays_[depth_ - 1];
                elements.push_back(std::move(value));
                if (elements.size() < size) {
                    return this;
                }
                value = reply::array(std::exchange(elements, {}));
            }
            made_ = std::move(value);
            return this;
        } catch (...) { // it must not pass through C
            return fail("out of memory");
        }
    }

    /// Returns what makes hiredis stop.
    void* fail(std::string_view why) noexcept {
        failure_ = failed() ? failure_ : why;
        return nullptr;
    }

    redisReplyObjectFunctions functions_{};
    std::unique_ptr<redisReader, decltype(&redisReaderFree)> reader_;
    open_array arrays_[most_levels]{};
    std::size_t depth_ = 0;
    std::optional<reply> made_;
    std::size_t largest_ = 0;
    std::size_t unread_ = 0;
    std::string_view failure_;
};

} // namespace distlock::inline v0_2::transport
