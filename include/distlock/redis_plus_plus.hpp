// SPDX-License-Identifier: MIT
#pragma once

/// Locks over the `sw::redis::Redis` that a program already has. Link redis-plus-plus and hiredis.

#include "distlock/connection.hpp"
#include "distlock/error.hpp"
#include "distlock/front/connection_definition.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/blocking_link.hpp"

#include <sw/redis++/redis++.h>

#include <cstddef>
#include <exception>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::inline v0_2 {

/// A connection that a `sw::redis::Redis` makes, with its server or Sentinel, login and TLS. It takes none from the
/// pool of redis-plus-plus. All threads may use it at any time; a thread of its own sends their commands, one at a
/// time, and renews leases.
///
///     sw::redis::Redis yours{"redis://127.0.0.1:6379?connect_timeout=1s&socket_timeout=2s"};
///     distlock::redis_plus_plus connection{yours};
///     distlock::redis_lock lock{connection, "orders:42"};
///
/// **Set both time-outs.** They are unlimited by default. Then a connection that has gone silent is never replaced, and
/// the destructor waits for it for ever.
///
/// Waiters are not called, so they ask more often, and lock_options::replicas is not possible.
class redis_plus_plus : public front::connection_base {
public:
    /// No I/O. `redis` must outlive this object and its locks, and must have a pool. One that a transaction or a
    /// pipeline has returned has none.
    explicit redis_plus_plus(sw::redis::Redis& redis, adapter_options options = {})
        : connection_base{transport::blocking_blueprint([&redis] { return std::make_shared<adapter>(redis); },
                                                        "a sw::redis::Redis", true, options)} {}

    /// One more connection to the same server.
    redis_plus_plus another() const { return redis_plus_plus{home()->plan}; }

protected:
    /// For another() and pool.
    explicit redis_plus_plus(engine::blueprint plan)
        : connection_base{std::move(plan)} {}

private:
    /// hiredis does not suppress SIGPIPE, but this only runs on a thread that blocks all signals.
    class adapter final : public transport::blocking_transport {
    public:
        explicit adapter(sw::redis::Redis& redis) noexcept
            : redis_{redis} {}

        reply execute(std::span<const std::string_view> argv, time_point /*deadline*/, std::error_code& ec) override {
            ec = errc::unreachable;
            try {
                if (!own_) {
                    own_.emplace(redis_.pipeline().redis());
                }
                ec = errc::unknown_outcome;
                if (auto answer = converted(*own_->command(argv.begin(), argv.end()))) {
                    ec.clear();
                    return std::move(*answer);
                }
                ec = errc::protocol;
                reason_ = "the reply has an unknown type";
            } catch (const sw::redis::MovedError& answer) { // its text lacks the code
                return refusal("MOVED ", answer.what(), ec);
            } catch (const sw::redis::AskError& answer) {
                return refusal("ASK ", answer.what(), ec);
            } catch (const sw::redis::ReplyError& answer) {
                return refusal("", answer.what(), ec);
            } catch (const sw::redis::Error& trouble) {
                constexpr std::string_view one_word = "No Error Prefix: "; // see parse_error() in its errors.cpp
                reason_ = trouble.what();
                if (reason_.starts_with(one_word)) {
                    return refusal("", reason_.substr(one_word.size()), ec);
                }
            } catch (...) { // out of memory: the reply may still come
                drop();
                throw;
            }
            drop();
            return {};
        }

        std::string last_error() const override { return reason_; }
        void drop() override { own_.reset(); }

    private:
        /// The server's error reply, to the login or to the command.
        static reply refusal(const char* code, const std::string& text, std::error_code& ec) {
            ec.clear();
            return reply::error(code + text);
        }

        /// Nothing for the types that only RESP3 has.
        static std::optional<reply> converted(const redisReply& raw) {
            switch (raw.type) {
            case REDIS_REPLY_NIL:
                return reply::nil();
            case REDIS_REPLY_INTEGER:
                return reply::integer(raw.integer);
            case REDIS_REPLY_STATUS:
                return reply::status({raw.str, raw.len});
            case REDIS_REPLY_STRING:
                return reply::string({raw.str, raw.len});
            case REDIS_REPLY_ERROR:
                return reply::error({raw.str, raw.len});
            case REDIS_REPLY_ARRAY:
                break;
            default:
                return std::nullopt;
            }
            std::vector<reply> elements;
            for (const redisReply* const each : std::span{raw.element, raw.elements}) {
                auto element = converted(*each);
                if (!element) {
                    return std::nullopt;
                }
                elements.push_back(std::move(*element));
            }
            return reply::array(std::move(elements));
        }

        sw::redis::Redis& redis_;
        std::optional<sw::redis::Redis> own_; // has one connection, which it owns
        std::string reason_;
    };
};

static_assert(connection<redis_plus_plus>);

} // namespace distlock::inline v0_2
