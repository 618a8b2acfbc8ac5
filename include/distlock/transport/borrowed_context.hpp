// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/error.hpp"
#include "distlock/transport/blocking_link.hpp"
#include "distlock/transport/hiredis_api.hpp"
#include "distlock/transport/hiredis_reader.hpp"
#include "distlock/transport/resp.hpp"
#include "distlock/transport/socket.hpp"
#include "distlock/transport/timeout.hpp"

#include <array>
#include <atomic>
#include <cerrno>
#include <cstddef>
#include <cstring>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include <poll.h>
#include <sys/socket.h>

namespace distlock::inline v0_2::transport {

/// Commands over the socket of the program's redisContext. They do not go through hiredis' own calls, which raise
/// SIGPIPE, and whose time-out begins anew at each signal.
class borrowed_context final : public blocking_transport {
public:
    explicit borrowed_context(milliseconds timeout)
        : timeout_{timeout} {
        check_timeout(timeout);
    }

    void use(redisContext* context) {
        if (context == nullptr) {
            throw std::system_error{errc::invalid_argument, "the redisContext is null"};
        }
#if HIREDIS_MAJOR >= 1
        if (context->privctx != nullptr) {
            throw std::system_error{errc::invalid_argument, "the redisContext uses TLS"};
        }
#endif
        const std::lock_guard held{mutex_};
        reader_.emplace();
        has_changed_ = std::exchange(context_, context) != nullptr || !reason_.empty();
        socket_ = context->fd;
        process_ = {};
        reason_.clear();
    }

    /// From now on nothing touches the context.
    void let_go() {
        const std::lock_guard held{mutex_};
        context_ = nullptr;
        reason_ = "the hiredis_ref has been destroyed";
    }

    reply execute(std::span<const std::string_view> argv, time_point /*deadline*/, std::error_code& ec) override {
        const std::lock_guard held{mutex_};
        ec = errc::unreachable;
        if (!is_usable()) {
            return {};
        }
        const time_point until = lease_clock::now() + timeout_;
        command_.clear();
        append_command(command_, argv);
        for (std::string_view rest = command_; !rest.empty();) {
            if (const auto count = ::send(socket_, rest.data(), rest.size(), MSG_NOSIGNAL | MSG_DONTWAIT); count > 0) {
                ec = errc::unknown_outcome;
                rest.remove_prefix(static_cast<std::size_t>(count));
            } else if (errno != EAGAIN || !wait_for(POLLOUT, until)) {
                return break_it(errno == EAGAIN ? "the server does not read" : system_message(errno));
            }
        }
        return receive(until, ec);
    }

    std::string last_error() const override {
        const std::lock_guard held{mutex_};
        return reason_;
    }
    bool is_broken() const override {
        const std::lock_guard held{mutex_};
        return context_ == nullptr;
    }
    bool has_changed() noexcept override { return has_changed_.exchange(false); }

private:
    using buffer = std::array<char, 4096>;

    bool is_usable() {
        if (context_ == nullptr) {
            return false;
        }
        buffer octets; // not initialised: recv() fills what is used
        if (!process_.is_current()) {
            forget("the redisContext belongs to the parent process");
        } else if (context_->err != 0 || (context_->reader != nullptr && context_->reader->err != 0)) {
            forget(std::string{"the redisContext is broken: "} + context_->errstr); // a late reply may still come
        } else if (context_->fd != socket_) { // the old number may belong to any other socket by now
            forget("the program has reconnected the redisContext");
        } else if (const auto count = ::recv(socket_, octets.data(), octets.size(), MSG_DONTWAIT);
                   count >= 0 || errno != EAGAIN) {
            // Only this refusal is shown, because anything else may be the program's data.
            constexpr std::string_view full = "-ERR max number of clients reached";
            const bool is_full =
                count > 0 && std::string_view{octets.data(), static_cast<std::size_t>(count)}.starts_with(full);
            break_it(std::string{is_full ? full.substr(1) : "the connection was closed, or holds an unexpected reply"});
        }
        return context_ != nullptr;
    }

    reply receive(time_point until, std::error_code& ec) {
        buffer octets; // as above
        while (wait_for(POLLIN, until)) {
            const auto count = ::recv(socket_, octets.data(), octets.size(), MSG_DONTWAIT);
            if (count == 0 || (count < 0 && errno != EAGAIN)) {
                return break_it(count == 0 ? "the server closed the connection" : system_message(errno));
            }
            reader_->feed({octets.data(), count > 0 ? static_cast<std::size_t>(count) : 0});
            auto answer = reader_->next(usual_largest_reply);
            if (answer && reader_->unread() == 0) {
                ec.clear();
                return std::move(*answer);
            }
            if (answer || reader_->failed()) {
                ec = errc::protocol;
                return break_it(std::string{answer ? "unexpected data after the reply" : reader_->failure()});
            }
        }
        discard_on_close(socket_);
        return break_it("no reply in time");
    }

    /// Looks once more when the time is up, because it may be this process that was late.
    bool wait_for(short events, time_point until) const noexcept {
        for (pollfd asked{socket_, events, 0};;) {
            const auto left = detail::sleep_for(until, lease_clock::now()).count();
            const timespec timeout{left / std::nano::den, left % std::nano::den};
            if (::ppoll(&asked, 1, &timeout, nullptr) > 0) {
                return true;
            }
            if (left == 0) {
                errno = EAGAIN;
                return false;
            }
        }
    }

    /// Marks the context, so that the program does not get our late reply. If it only clears `err`, the reader stops
    /// it: redisGetReply() asks that first, and redisReconnect() makes a new one (hiredis.c).
    reply break_it(std::string why) {
        mark(*context_);
        if (context_->reader != nullptr) {
            mark(*context_->reader);
        }
        forget(std::move(why));
        return {};
    }

    template <class Part>
    static void mark(Part& broken) noexcept {
        constexpr std::string_view text = "dropped by distlock after a failed command";
        static_assert(text.size() < sizeof broken.errstr);
        broken.err = REDIS_ERR_IO;
        std::memcpy(broken.errstr, text.data(), text.size() + 1);
    }

    /// The program may free the context as soon as it sees the error.
    void forget(std::string why) {
        context_ = nullptr;
        reason_ = std::move(why) + "; reconnect the redisContext and call reset()";
    }

    const milliseconds timeout_;
    std::atomic<bool> has_changed_{false};
    mutable std::mutex mutex_; // for the members below
    redisContext* context_ = nullptr;
    int socket_ = -1;
    detail::process_mark process_;
    std::optional<hiredis_reader> reader_;
    std::string command_;
    std::string reason_;
};

} // namespace distlock::inline v0_2::transport
