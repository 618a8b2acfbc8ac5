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

namespace distlock::detail {

/// The default for the maximum size of a reply, in octets. A larger one is an error.
inline constexpr std::size_t largest_reply = std::size_t{64} * 1024;

/// hiredis' reader with limits: takes octets and returns replies. failed() becomes true if a reply is too large, too
/// deeply nested or not RESP2. The lengths that a server announces never make it allocate memory in advance. The same
/// source works with hiredis 0.14 to 1.x.
class hiredis_reader {
public:
    /// A script may return what XREAD does, which has five. hiredis 0.14 refuses a depth above seven (processMultiBulkItem() in its read.c).
    static constexpr int most_levels = 7;

    /// `largest`: the maximum size of a reply, in octets. Throws errc::invalid_argument if the program's hiredis does not fit our header.
    explicit hiredis_reader(std::size_t largest)
        : largest_{largest}
        , reader_{redisReaderCreate(), &redisReaderFree} {
        if (!reader_) {
            throw std::bad_alloc{};
        }
        if (!fits_our_header(*reader_)) {
            throw std::system_error{errc::invalid_argument,
                                    "distlock was compiled for another version of hiredis than this program uses; "
                                    "build it again with that one"};
        }
        functions_ = *reader_->fn;
        make_array_ = functions_.createArray;
        functions_.createArray = &bounded_array;
        reader_->fn = &functions_;
        reader_->privdata = this;
    }
    hiredis_reader(const hiredis_reader&) = delete; // hiredis holds its address
    hiredis_reader& operator=(const hiredis_reader&) = delete;

    /// Call next() afterwards, which checks the size: these octets may belong to several replies.
    void feed(std::string_view octets) {
        unread_ += octets.size();
        if (!failed() && redisReaderFeed(reader_.get(), octets.data(), octets.size()) != REDIS_OK) {
            failure_ = "hiredis' reader is out of memory";
        }
    }

    /// Returns the next whole reply, or nullopt if more octets are needed or the reader has failed().
    std::optional<reply> next() {
        if (failed()) {
            return std::nullopt;
        }
        void* raw = nullptr;
        if (redisReaderGetReply(reader_.get(), &raw) != REDIS_OK) {
            failure_ = too_big_ ? "an array in the reply is too long or too deep" : "the reply is not RESP";
            return std::nullopt;
        }
        const std::unique_ptr<void, decltype(&freeReplyObject)> owned{raw, &freeReplyObject};
        const std::size_t behind = owned ? reader_->len - reader_->pos : 0;
        if (unread_ - behind > largest_) {
            failure_ = "a reply on this connection is too large";
            return std::nullopt;
        }
        if (!owned) {
            return std::nullopt;
        }
        unread_ = behind;
        // Until the conversion below succeeds: if it throws, this reply is lost, and later ones would go to the wrong commands.
        failure_ = "out of memory";
        auto made = converted(*static_cast<redisReply*>(raw));
        failure_ = made ? std::string_view{} : "the reply has an unknown type";
        return made;
    }

    bool failed() const noexcept { return !failure_.empty(); }
    std::string_view failure() const noexcept { return failure_; }
    /// The number of octets behind the last reply.
    std::size_t unread() const noexcept { return unread_; }

    /// True if a new reader has the layout that we were compiled for. That has changed behind `maxbuf` (read.h): hiredis 0.14 has an array of tasks
    /// there, all zero, and 1.0 a limit and other members. We only look at octets that both versions allocate.
    template <class Reader>
    static bool fits_our_header(const Reader& made) noexcept {
        if constexpr (requires { made.rstack; }) {
            return made.rstack[0].type == 0 && made.rstack[0].elements == 0;
        } else {
            return made.ridx == -1;
        }
    }

    /// Converts a reply that hiredis has read. Returns nullopt for types that only RESP3 has.
    static std::optional<reply> converted(const redisReply& raw) {
        switch (raw.type) {
        case REDIS_REPLY_NIL:
            return reply::nil();
        case REDIS_REPLY_INTEGER:
            return reply::integer(raw.integer);
        case REDIS_REPLY_STATUS:
            return reply::status(text_of(raw));
        case REDIS_REPLY_STRING:
            return reply::string(text_of(raw));
        case REDIS_REPLY_ERROR:
            return reply::error(text_of(raw));
        case REDIS_REPLY_ARRAY: {
            std::vector<reply> elements;
            elements.reserve(raw.elements);
            for (std::size_t i = 0; i < raw.elements; ++i) {
                auto element = converted(*raw.element[i]); // hiredis limits the depth
                if (!element) {
                    return std::nullopt;
                }
                elements.push_back(std::move(*element));
            }
            return reply::array(std::move(elements));
        }
        default: // RESP3, which nobody asked for
            return std::nullopt;
        }
    }

private:
    // `Count` is int up to hiredis 0.14 and size_t since 1.0; the type of the function pointer selects it.
    template <class Count>
    static void* bounded_array(const redisReadTask* task, Count count) {
        int level = 1;
        for (const auto* parent = task->parent; parent != nullptr; parent = parent->parent) {
            ++level;
        }
        auto& self = *static_cast<hiredis_reader*>(task->privdata);
        constexpr auto smallest_element = std::size_t{4}; // ":1\r\n"
        if (level > most_levels || static_cast<std::size_t>(count) > self.largest_ / smallest_element) {
            self.too_big_ = true;
            return nullptr; // as if out of memory: hiredis stops
        }
        return self.make_array_(task, count);
    }

    static std::string text_of(const redisReply& raw) { return {raw.str, static_cast<std::size_t>(raw.len)}; }

    std::size_t largest_;
    std::unique_ptr<redisReader, decltype(&redisReaderFree)> reader_;
    redisReplyObjectFunctions functions_{};
    decltype(redisReplyObjectFunctions::createArray) make_array_ = nullptr;
    std::size_t unread_ = 0;
    bool too_big_ = false;
    std::string_view failure_;
};

} // namespace distlock::detail
